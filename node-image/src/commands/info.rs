//! The INFO command. The persistence and replication modules write their own sections.

mod memory;
mod stats;

use std::fmt::Write as _;
use std::sync::atomic::Ordering::Relaxed;

use super::{Categories, Command, CommandError, Ctx, Flags, Group, Outcome};
use crate::base::clock;
use crate::base::proc_file::processor_times;
use crate::config::Name;
use crate::engine::clients::pause::Pauses;
use crate::engine::core::Core;
use crate::engine::idle;
use crate::engine::search;
use crate::engine::{dispatch, persistence, replication};
use crate::net::tls;
use crate::{REDIS_VERSION, VERSION};

/// The commands of this file.
pub(crate) const COMMANDS: &[Command] = &[Command {
    name: "info",
    arity: -1,
    flags: Flags::LOADING.and(Flags::STALE),
    extra_categories: Categories::DANGEROUS,
    since: "1.0.0",
    summary: "Returns server information and statistics, by section.",
    group: Group::Server,
    complexity: "O(1)",
    handler: info,
    ..Command::BLANK
}];

/// A section's title, and the function that writes it.
type Section = (&'static str, fn(&mut Core, &mut String));

const SECTIONS: &[Section] = &[
    ("Server", |core, out| server(core, out)),
    ("Clients", |core, out| clients(core, out)),
    ("Memory", memory::write),
    ("Persistence", |core, out| persistence::append_info(core, out)),
    ("Stats", |core, out| stats::write(core, out)),
    ("Replication", |core, out| replication::append_info(core, out)),
    ("CPU", |_, out| cpu(out)),
    ("Hotkeys", |core, out| core.hot_keys.append_info(out)),
    ("Modules", |_, out| modules(out)),
    ("Search", search::append_info),
    ("Commandstats", |core, out| stats::commands(core, out)),
    ("Errorstats", |core, out| stats::errors(core, out)),
    ("Latencystats", |core, out| stats::latencies(core, out)),
    ("Cluster", |core, out| cluster(core, out)),
    ("Keyspace", |core, out| keyspace(core, out)),
];
const NOT_BY_DEFAULT: [&str; 4] = ["Hotkeys", "Search", "Commandstats", "Latencystats"];

fn info(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let asked = args.get(1..).unwrap_or_default();
    let is_asked = |name: &str| asked.iter().any(|arg| arg.eq_ignore_ascii_case(name.as_bytes()));
    let by_default = asked.is_empty() || is_asked("default");
    let all = is_asked("all") || is_asked("everything");
    let wanted = |title| all || (by_default && !NOT_BY_DEFAULT.contains(&title)) || is_asked(title);
    let mut text = String::new();
    for (title, append) in SECTIONS.iter().filter(|(title, _)| wanted(*title)) {
        if !text.is_empty() {
            text.push_str("\r\n");
        }
        let _ = write!(text, "# {title}\r\n");
        append(ctx.core, &mut text);
    }
    ctx.reply.verbatim(*b"txt", text.as_bytes());
    Ok(Outcome::Done)
}

fn modules(out: &mut String) {
    for module in super::types::modules() {
        let _ = write!(
            out,
            "module:name={},ver={},api=1,filters=0,usedby=[],using=[],options=[]\r\n",
            module.name, module.version
        );
    }
}

/// The LRU clock, in seconds, wraps around after this value.
const LRU_CLOCK_MAX: i64 = (1 << 24) - 1;

/// The value of the LRU clock at a time.
pub(super) fn lru_clock(at_ms: i64) -> i64 {
    (at_ms / 1000) & LRU_CLOCK_MAX
}

fn server(core: &Core, out: &mut String) {
    let shared = &core.shared;
    let uptime_s = (core.now_ms as u64).saturating_sub(shared.started_ms) / 1000;
    let mode = if core.is_sharded() && !core.answers_stream() { "cluster" } else { "standalone" };
    let config_file = core.config.path.as_ref().map(|path| path.display().to_string());
    let executable = std::env::current_exe().map(|path| path.display().to_string());
    let _ = write!(
        out,
        "redis_version:{REDIS_VERSION}\r\nholdfast_version:{VERSION}\r\nredis_git_sha1:00000000\
         \r\nredis_git_dirty:0\r\nredis_mode:{mode}\r\nos:{}\r\narch_bits:{}\r\n\
         multiplexing_api:epoll\r\nprocess_id:{}\r\nrun_id:{}\r\nboot_id:{}\r\ntcp_port:{}\r\n\
         server_time_usec:{}\r\nuptime_in_seconds:{uptime_s}\r\nuptime_in_days:{}\r\nhz:{}\r\n\
         configured_hz:{}\r\nlru_clock:{}\r\nmonotonic_clock:POSIX clock_gettime\r\n\
         process_supervised:{}\r\nio_threads_active:{}\r\nexecutable:{}\r\nconfig_file:{}\r\n",
        std::env::consts::OS,
        usize::BITS,
        std::process::id(),
        shared.run_id,
        shared.boot_id,
        core.config.int(Name::Port),
        clock::unix_us(),
        uptime_s / 86_400,
        core.config.int(Name::Hz),
        core.config.int(Name::Hz),
        lru_clock(core.now_ms),
        core.config.text(Name::Supervised),
        u8::from(core.config.int(Name::IoThreads) > 1),
        executable.unwrap_or_default(),
        config_file.unwrap_or_default(),
    );
    let _ = write!(out, "availability_zone:{}\r\n", core.config.text(Name::AvailabilityZone));
    let _ = write!(out, "holdfast_quiet:{}\r\n", u8::from(shared.idle.is_quiet.load(Relaxed)));
    if let Some(remaining_ms) = core.shutdown.remaining_ms(core.now_ms) {
        let _ = write!(out, "shutdown_in_milliseconds:{remaining_ms}\r\n");
    }
    if tls::is_wanted(&core.config) {
        let (port, revision) = (core.config.int(Name::TlsPort), shared.tls.revision());
        let _ = write!(out, "tls_port:{port}\r\ntls_revision:{revision}\r\n");
    }
}

fn clients(core: &Core, out: &mut String) {
    let (input, output) = core.clients.iter().fold((0, 0), |(input, output), client| {
        (client.input_peak.max(input), client.output.peak_bytes().max(output))
    });
    let _ = write!(
        out,
        "connected_clients:{}\r\ncluster_connections:{}\r\nmaxclients:{}\r\n\
         client_recent_max_input_buffer:{input}\r\nclient_recent_max_output_buffer:{output}\r\n\
         blocked_clients:{}\r\ntracking_clients:{}\r\nclients_in_timeout_table:{}\r\n\
         relayed_clients:{}\r\n",
        core.clients.len().saturating_sub(core.replication.feed.len())
            + core.gateways.client_count(),
        core.shared.bus.links(),
        core.config.int(Name::Maxclients),
        dispatch::count_waiting(core) + core.count_paused() + core.shutdown.asked(),
        core.tracking.client_count(),
        core.blocked.deadlines(),
        core.standalone.relayed(),
    );
    let pauses = if idle::is_settled(core) { &Pauses::default() } else { &core.pauses };
    let (reason, actions, remaining_ms) = pauses.describe(core.now_ms);
    let _ = write!(
        out,
        "pubsub_clients:{}\r\nwatching_clients:{}\r\ntotal_watched_keys:{}\r\n\
         total_blocking_keys:{}\r\ntotal_blocking_keys_on_nokey:{}\r\npaused_reason:{reason}\r\n\
         paused_actions:{actions}\r\npaused_timeout_milliseconds:{remaining_ms}\r\n",
        core.clients.iter().filter(|client| !client.subscriptions.is_empty()).count(),
        core.clients.iter().filter(|client| !client.watching.is_empty()).count(),
        core.watched.key_count(),
        core.blocked.keys().count(),
        core.blocked.group_key_count(),
    );
}

/// A human-readable size.
pub(super) fn human(bytes: u64) -> String {
    let mut value = bytes as f64;
    for unit in ["B", "K", "M", "G", "T", "P"] {
        if value < 1024.0 || unit == "P" {
            return if unit == "B" { format!("{bytes}B") } else { format!("{value:.2}{unit}") };
        }
        value /= 1024.0;
    }
    String::new()
}

fn cpu(out: &mut String) {
    let own = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    let [user, system, child_user, child_system] = processor_times("/proc/self/stat");
    let [core_user, core_system, ..] = processor_times("/proc/thread-self/stat");
    let _ = write!(
        out,
        "used_cpu_sys:{:.6}\r\nused_cpu_user:{:.6}\r\nused_cpu_sys_children:{:.6}\r\n\
         used_cpu_user_children:{:.6}\r\nused_cpu_sys_main_thread:{core_system:.6}\r\n\
         used_cpu_user_main_thread:{core_user:.6}\r\nused_cpu_total:{}.{:06}\r\n",
        system,
        user,
        child_system,
        child_user,
        own.tv_sec,
        own.tv_nsec / 1000,
    );
}

fn cluster(core: &Core, out: &mut String) {
    let is_enabled = core.is_sharded() && !core.answers_stream();
    let _ = write!(out, "cluster_enabled:{}\r\n", u8::from(is_enabled));
}

fn keyspace(core: &Core, out: &mut String) {
    for db in 0..core.store.config().databases {
        let keys = core.store.visible_len(db);
        if keys > 0 {
            let expires = core.store.visible_expiring(db);
            let ttl_ms = core.store.mean_ttl_ms(db, core.now_ms);
            let _ = write!(out, "db{db}:keys={keys},expires={expires},avg_ttl={ttl_ms}");
            // Valkey's and Redis' names for hashes with fields that expire.
            let with_fields = core.store.with_expiring_fields(db);
            if with_fields > 0 {
                let _ =
                    write!(out, ",keys_with_volatile_items={with_fields},subexpiry={with_fields}");
            }
            out.push_str("\r\n");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_shown_with_two_decimals() {
        assert_eq!(human(512), "512B");
        assert_eq!(human(1536), "1.50K");
        assert_eq!(human(3 << 30), "3.00G");
    }
}
