//! DEBUG LOADAOF: replaces the dataset with the contents of the append-only file.

use std::time::Duration;

use super::{boot, names};
use crate::config::Name;
use crate::disk::{ToDisk, aof_files};
use crate::engine::clients::ClientId;
use crate::engine::core::Core;
use crate::messages::reply::{AnswerToken, CommandError};

/// DEBUG LOADAOF: schedules a reload for the end of this turn or of a running rewrite. At that
/// point the AOF contains every acknowledged write and no command is executing.
pub(crate) fn want_reload(core: &mut Core, id: ClientId) -> Result<AnswerToken, CommandError> {
    // BGREWRITEAOF creates a file even with the AOF disabled. That file can be loaded too.
    let will_be = core.persistence.aof.open || core.persistence.aof.wanted;
    if !core.config.yes(Name::Appendonly) && !will_be && !aof_files::exists(&names(&core.config)) {
        return Err(CommandError::new("ERR there is no append only file to load"));
    }
    let token = core.new_answer_token(id);
    core.persistence.aof.reload.push(token);
    Ok(token)
}

pub(super) fn reload(core: &mut Core, asked: Vec<AnswerToken>) {
    const TIMEOUT: Duration = Duration::from_secs(10);
    let (answer, written) = std::sync::mpsc::channel();
    if core.persistence.aof.open {
        core.to_disk.send(ToDisk::Write { answer });
    } else {
        // The AOF is closed, so no appends are pending.
        let _ = answer.send(true);
    }
    let result = if !aof_files::exists(&names(&core.config)) {
        // The AOF was deleted. Do not replace the data with an empty dataset.
        Err("there is no append only file to load".to_owned())
    } else if written.recv_timeout(TIMEOUT) == Ok(true) {
        core.flush_keys(None);
        let libraries = std::mem::take(&mut core.functions);
        let catalog = core.replace_search_catalog(holdfast_search::Catalog::default());
        let result = boot::reload_set(core).map_err(|error| error.to_string());
        if result.is_err() {
            core.functions = libraries;
            core.replace_search_catalog(catalog);
        }
        result
    } else {
        Err("the append only file could not be written".to_owned())
    };
    for token in asked {
        core.answer(token, |reply| match &result {
            Ok(()) => reply.ok(),
            Err(error) => reply.error(&format!("ERR {error}")),
        });
    }
}
