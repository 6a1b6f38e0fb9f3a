//! Applies changes to the configuration file at run time (`follow-config-file`).
//!
//! Kubernetes updates a mounted file in place, and `acl/mounted.rs` watches it. Directives that can
//! change at run time take the file's new value. A value set with CONFIG SET remains until the file
//! changes that directive. A change that fails is retried when the file changes again.

use std::sync::Arc;

use crate::config::{Config, Directive, Name, TABLE, When};
use crate::engine::core::Core;
use crate::engine::reconfigure::set_as_one;
use crate::messages::mounted::FileReport;

/// What the file said last.
#[derive(Debug)]
pub struct ConfigReload {
    /// As far as it was taken over; at first what the node has started with.
    last: Config,
    /// It came while data was being read, and waits until that is over.
    waiting: Option<(String, Box<Config>)>,
}

impl ConfigReload {
    /// Nothing has changed since the start.
    pub fn new(at_start: &Config) -> Self {
        ConfigReload { last: at_start.clone(), waiting: None }
    }
}

/// The file says this now, under a revision that it names.
pub fn on_change(core: &mut Core, revision: String, fresh: Box<Config>) {
    if core.shared.stats.loading.get() != 0 {
        core.followed.waiting = Some((revision, fresh));
        return;
    }
    let mut last = core.followed.last.clone();
    // Passwords have files of their own.
    let differs = |row: &&Directive| {
        row.when == When::Live && !row.is_secret() && fresh.differs(&last, row.id)
    };
    let rows: Vec<&Directive> = TABLE.iter().filter(differs).collect();
    let news: Vec<(Name, String)> = rows.iter().map(|row| (row.id, fresh.shown(row))).collect();
    let mut faults = Vec::new();
    // Some only fit together, such as a certificate and its key.
    if news.is_empty() || set_as_one(core, &news).is_ok() {
        last = *fresh;
    } else {
        for (row, one) in rows.iter().zip(&news) {
            match set_as_one(core, std::slice::from_ref(one)) {
                Ok(()) => drop(last.replace(row, &one.1)),
                Err(why) => faults.push(format!("{}: {why}", row.name)),
            }
        }
    }
    let fault = faults.join("; ");
    if !fault.is_empty() {
        tracing::warn!("Failed to reload the configuration file: {fault}.");
    }
    core.followed.last = last;
    core.shared.config_file.store(Arc::new(FileReport { revision, fault }));
}

/// Does what has waited for the end of loading.
pub fn cron(core: &mut Core) {
    if core.shared.stats.loading.get() == 0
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

    /// What the file had said before was thought to be what it says now and before together.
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
        // More clients than any system has files for.
        let in_part = ["save 200 2", "maxclients 2147483647"];
        assert_eq!(says(&in_part), (vec![(200, 2)], 10));
        assert_eq!(says(&["save 200 2", "hz 33"]), (vec![(300, 3)], 33));
    }

    /// The operator adds TLS to a cluster by a restart of each pod: until then the certificates are
    /// not there, and two nodes of which one speaks TLS on the bus do not understand each other.
    #[test]
    fn whether_a_node_speaks_tls_does_not_change_with_the_file() {
        let mut core = core();
        on_change(&mut core, String::new(), file(&["tls-port 7000", "tls-cluster yes", "hz 33"]));
        assert_eq!((core.config.int(Name::TlsPort), core.config.int(Name::Hz)), (0, 33));
        assert!(!core.config.yes(Name::TlsCluster));
        assert!(core.shared.config_file.load().fault.is_empty());
    }
}
