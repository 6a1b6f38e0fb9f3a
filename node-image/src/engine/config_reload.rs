//! Applies changes to the configuration file at run time (`follow-config-file`).
//!
//! Kubernetes updates a mounted file in place, and `acl/mounted.rs` watches it. Directives that can
//! change at run time take the file's new value. A value set with CONFIG SET remains until the file
//! sets that directive. A change that fails is retried when the file changes again.

use std::sync::Arc;

use crate::config::{Config, Directive, Name, TABLE, When};
use crate::engine::core::Core;
use crate::engine::reconfigure::set_as_one;
use crate::engine::runtime_catalog::settings;
use crate::messages::mounted::FileReport;

/// The cause of a failure, such as a bad certificate, can go away while the file stays the same.
const RETRY_MS: i64 = 5000;

/// The last contents of the configuration file.
#[derive(Debug)]
pub struct ConfigReload {
    /// The file's values that have been applied; initially the startup configuration.
    last: Config,
    /// A change that arrived while data was loading, or that failed in part.
    waiting: Option<(String, Box<Config>)>,
    /// When to try it.
    due_ms: i64,
}

impl ConfigReload {
    /// Starts from the configuration that the node started with.
    pub(crate) fn new(at_start: &Config) -> Self {
        ConfigReload { last: at_start.clone(), waiting: None, due_ms: 0 }
    }

    pub(crate) fn file(&self) -> &Config {
        &self.last
    }
}

/// Applies the file's new contents. `revision` is the revision named in the file.
pub(crate) fn on_change(core: &mut Core, revision: String, fresh: Box<Config>) {
    (core.followed.waiting, core.followed.due_ms) = (None, 0);
    if core.shared.stats.loading.get() != 0 {
        core.followed.waiting = Some((revision, fresh));
        return;
    }
    let mut last = core.followed.last.clone();
    // The changes that begin and end a transition are part of it.
    let is_in_transition = fresh.yes(Name::TlsTransition) || last.yes(Name::TlsTransition);
    // A new line takes effect even if it has the default value.
    let is_new = |id| {
        fresh.named.contains(&id) && !last.named.contains(&id) && fresh.differs(&core.config, id)
    };
    // Passwords have files of their own.
    let differs = |row: &&Directive| match row.id {
        Name::TlsPort | Name::TlsCluster | Name::TlsReplication => {
            is_in_transition && fresh.differs(&core.config, row.id)
        }
        _ => {
            row.when == When::Live
                && !row.is_secret()
                && (fresh.differs(&last, row.id) || is_new(row.id))
        }
    };
    let rows: Vec<&Directive> = TABLE.iter().filter(differs).collect();
    let news: Vec<(Name, String)> = rows.iter().map(|row| (row.id, fresh.shown(row))).collect();
    let mut faults = Vec::new();
    // Some directives are only valid together, such as a certificate and its key.
    if news.is_empty() || set_as_one(core, &news).is_ok() {
        last = *fresh;
    } else {
        last.named.clone_from(&fresh.named);
        for (row, one) in rows.iter().zip(&news) {
            match set_as_one(core, std::slice::from_ref(one)) {
                Ok(()) => drop(last.replace(row, &one.1)),
                Err(why) => faults.push(format!("{}: {why}", row.name)),
            }
        }
        if !faults.is_empty() {
            core.followed.waiting = Some((revision.clone(), fresh));
            core.followed.due_ms = core.now_ms + RETRY_MS;
        }
    }
    let fault = faults.join("; ");
    if !fault.is_empty() && fault != core.shared.config_file.load().fault {
        tracing::warn!("Failed to reload the configuration file: {fault}.");
    }
    core.followed.last = last;
    settings::follow_spec(core);
    core.shared.config_file.store(Arc::new(FileReport { revision, fault }));
}

/// Applies a change that was waiting for loading to end, or retries one that failed.
pub(crate) fn cron(core: &mut Core) {
    if core.shared.stats.loading.get() == 0
        && core.now_ms >= core.followed.due_ms
        && let Some((revision, fresh)) = core.followed.waiting.take()
    {
        on_change(core, revision, fresh);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::core::tests::core;
    use crate::engine::reconfigure::set_as_one;

    fn file(lines: &[&str]) -> Box<Config> {
        let args: Vec<String> = lines.iter().map(|line| format!("--{line}")).collect();
        Box::new(crate::cli::read_config(&args).unwrap())
    }

    /// A partly applied change must replace the remembered save points, not add to them.
    #[test]
    fn save_points_set_by_hand_stay_although_a_change_before_could_be_taken_over_only_in_part() {
        let mut core = core();
        let mut says = |lines: &[&str]| {
            on_change(&mut core, String::new(), file(lines));
            let seen = (core.config.save_points(), core.config.int(Name::Hz));
            let by_hand = [(Name::Save, "300 3".to_owned())];
            set_as_one(&mut core, &by_hand).unwrap();
            seen
        };
        // More clients than any system has file descriptors for.
        let in_part = ["save 200 2", "maxclients 2147483647"];
        assert_eq!(says(&in_part), (vec![(200, 2)], 10));
        assert_eq!(says(&["save 200 2", "hz 33"]), (vec![(300, 3)], 33));
    }

    #[test]
    fn a_change_that_failed_is_retried_until_the_file_changes() {
        let mut core = core();
        let fault = |core: &Core| core.shared.config_file.load().fault.clone();
        on_change(&mut core, String::new(), file(&["maxclients 2147483647"]));
        core.shared.config_file.store(Arc::new(FileReport::default()));
        cron(&mut core);
        assert_eq!(fault(&core), "");
        core.now_ms += RETRY_MS;
        cron(&mut core);
        assert!(fault(&core).starts_with("maxclients"));
        on_change(&mut core, String::new(), file(&["hz 33"]));
        core.now_ms += RETRY_MS;
        cron(&mut core);
        assert_eq!((fault(&core).as_str(), core.config.int(Name::Hz)), ("", 33));
    }

    /// Outside a transition (`tls-transition`), the certificates may not be mounted, and a node
    /// that uses TLS on the bus cannot talk to one that does not.
    #[test]
    fn whether_a_node_speaks_tls_does_not_change_with_the_file() {
        let mut core = core();
        on_change(&mut core, String::new(), file(&["tls-port 7000", "tls-cluster yes", "hz 33"]));
        assert_eq!((core.config.int(Name::TlsPort), core.config.int(Name::Hz)), (0, 33));
        assert!(!core.config.yes(Name::TlsCluster));
        assert!(core.shared.config_file.load().fault.is_empty());
    }
}
