//! The `memory` section of INFO.
//!
//! The allocator's reserves are not reported. The resident set size from the kernel is shown next
//! to the node's own accounting instead.

use std::fmt::Write as _;

use super::human;
use crate::base::proc_file;
use crate::config::Name;
use crate::engine::core::Core;
use crate::engine::keyspace::memory::{Usage, kernel_bytes};

/// `part` as a percentage of `whole`.
fn share(part: usize, whole: usize) -> f64 {
    part as f64 * 100.0 / whole.max(1) as f64
}

pub(super) fn write(core: &mut Core, out: &mut String) {
    core.measure_memory();
    let usage = Usage::of(core);
    let used = usage.total();
    let peak = core.shared.stats.used_bytes_peak.get().max(used as i64) as usize;
    let resident = kernel_bytes("/proc/self/status", "VmRSS:");
    let system = proc_file::system_bytes();
    let mut number = |name: &str, bytes: usize| {
        let _ = write!(out, "{name}:{bytes}\r\n{name}_human:{}\r\n", human(bytes as u64));
    };
    number("used_memory", used);
    number("used_memory_rss", resident as usize);
    number("used_memory_peak", peak);
    // Excludes the memory that the node uses at startup.
    let net = used.saturating_sub(usage.startup);
    let _ = write!(
        out,
        "used_memory_peak_perc:{:.2}%\r\nused_memory_overhead:{}\r\nused_memory_startup:{}\r\n\
         used_memory_dataset:{}\r\nused_memory_dataset_perc:{:.2}%\r\n",
        share(used, peak),
        usage.overhead(),
        usage.startup,
        usage.data,
        share(usage.data, net),
    );
    let mut number = |name: &str, bytes: usize| {
        let _ = write!(out, "{name}:{bytes}\r\n{name}_human:{}\r\n", human(bytes as u64));
    };
    number("total_system_memory", system as usize);
    scripts(core, out);
    limits(core, &usage, resident as usize, out);
    core.memory.defrag.append_info(out);
}

fn scripts(core: &Core, out: &mut String) {
    let (eval, functions) = (core.scripts.lua_bytes(), core.functions.lua_bytes());
    let (cached, loaded) = (core.scripts.cached_bytes(), core.functions.cached_bytes());
    let _ = write!(
        out,
        "used_memory_lua:{eval}\r\nused_memory_vm_eval:{eval}\r\nused_memory_lua_human:{}\r\n\
         used_memory_scripts_eval:{cached}\r\nnumber_of_cached_scripts:{}\r\n\
         number_of_functions:{}\r\nnumber_of_libraries:{}\r\n\
         used_memory_vm_functions:{functions}\r\nused_memory_vm_total:{}\r\n\
         used_memory_vm_total_human:{}\r\nused_memory_functions:{loaded}\r\n\
         used_memory_scripts:{}\r\nused_memory_scripts_human:{}\r\n",
        human(eval as u64),
        core.scripts.len(),
        core.functions.len(),
        core.functions.libraries().len(),
        eval + functions,
        human((eval + functions) as u64),
        cached + loaded,
        human((cached + loaded) as u64),
    );
}

fn limits(core: &Core, usage: &Usage, resident: usize, out: &mut String) {
    let limit = core.memory.limit;
    let used = usage.total();
    let _ = write!(
        out,
        "maxmemory:{limit}\r\nmaxmemory_human:{}\r\nmaxmemory_policy:{}\r\n\
         mem_fragmentation_ratio:{:.2}\r\nmem_fragmentation_bytes:{}\r\n\
         mem_not_counted_for_evict:{}\r\nmem_replication_backlog:{}\r\n\
         mem_total_replication_buffers:{}\r\nmem_clients_slaves:{}\r\n\
         mem_clients_normal:{}\r\nmem_cluster_links:{}\r\nmem_aof_buffer:{}\r\n\
         mem_allocator:mimalloc\r\n\
         lazyfree_pending_objects:{}\r\nlazyfreed_objects:{}\r\n\
         holdfast_lazyfree_pending_bytes:{}\r\nholdfast_tracking_bytes:{}\r\n\
         holdfast_memory_limit:{}\r\nholdfast_maxmemory_reduction:{}\r\n",
        human(limit as u64),
        core.config.text(Name::MaxmemoryPolicy),
        resident as f64 / used.max(1) as f64,
        resident as i64 - used as i64,
        usage.not_counted(),
        usage.backlog + usage.log_surplus,
        usage.backlog + usage.log_surplus + usage.replicas,
        usage.replicas,
        usage.clients,
        core.shared.bus.link_bytes(),
        usage.file,
        core.store.buried_objects(),
        core.store.freed_later(),
        usage.buried,
        usage.tracking,
        core.memory.resident.limit().unwrap_or(0),
        core.memory.resident.reduction(),
    );
}
