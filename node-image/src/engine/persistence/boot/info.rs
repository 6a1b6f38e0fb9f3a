//! The fields of INFO about the load.

use std::fmt::Write;

use super::is_loading;
use crate::config::Name;
use crate::engine::core::Core;
use crate::engine::standalone::is_unavailable_to;

pub(crate) fn append_info(core: &Core, out: &mut String) {
    let boot = &core.persistence.boot;
    // Client libraries wait for `loading:0` before they send their first command.
    let is_refused = core
        .executing
        .id
        .is_some_and(|id| core.config.yes(Name::HoldfastBootstrap) || is_unavailable_to(core, id));
    let _ = write!(
        out,
        "loading:{}\r\nasync_loading:{}\r\nrdb_last_load_keys_expired:{}\r\n\
         rdb_last_load_keys_loaded:{}\r\n",
        u8::from(is_loading(core) || is_refused),
        u8::from(core.replication.serves_old_copy()),
        boot.expired,
        boot.keys,
    );
    if boot.is_loading {
        let (read, total) = boot.progress;
        let percent = read as f64 * 100.0 / total.max(1) as f64;
        let _ = write!(
            out,
            "loading_start_time:{}\r\nloading_total_bytes:{total}\r\n\
             loading_loaded_bytes:{read}\r\nloading_loaded_perc:{percent:.2}\r\n",
            boot.began_ms / 1000,
        );
    }
}
