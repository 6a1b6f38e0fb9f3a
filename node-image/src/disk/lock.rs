//! Ensures that only one process uses a nodes.conf.
//!
//! Two processes would both own the node's slots and cast its votes. The kernel releases the lock
//! however the process ends. It is on a separate file, because nodes.conf is replaced by renaming.
//! Processes on *copies* of a directory are detected by peers (`cluster/src/incarnations.rs`).

use std::fs::{File, TryLockError};
use std::path::PathBuf;

use super::path_in_dir;
use crate::config::{Config, Name};

/// Another process has the lock.
#[derive(Debug, thiserror::Error)]
#[error(
    "the data directory {directory} is in use: another process holds the lock on {nodes_conf}; \
     stop that process, or give this one its own `dir`"
)]
pub(crate) struct LockError {
    directory: String,
    nodes_conf: String,
}

/// Takes the lock for as long as the returned file is open. There is no lock outside cluster mode,
/// as in Redis, or if the file system does not support locks.
///
/// # Errors
/// Another process holds the lock.
pub(crate) fn take(config: &Config) -> Result<Option<File>, LockError> {
    if !config.cluster_enabled() {
        return Ok(None);
    }
    let nodes_conf = config.text(Name::ClusterConfigFile);
    let path: PathBuf = path_in_dir(config, &format!("{nodes_conf}.lock"));
    let opened = File::options().create(true).truncate(false).write(true).open(&path);
    let locked = opened.map_err(TryLockError::Error).and_then(|file| {
        file.try_lock()?;
        Ok(file)
    });
    match locked {
        Ok(file) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => Err(LockError {
            directory: config.text(Name::Dir).to_owned(),
            nodes_conf: nodes_conf.to_owned(),
        }),
        Err(TryLockError::Error(error)) => {
            tracing::warn!(
                "Failed to lock {}: {error}. A second process using this directory would not be \
                 detected.",
                path.display()
            );
            Ok(None)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_process_learns_which_directory_is_taken_and_the_next_one_gets_it() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path().to_str().unwrap();
        let mut config = Config::default();
        for (name, value) in [("dir", dir), ("cluster-enabled", "yes")] {
            config.set(crate::config::table::find(name).unwrap(), &[value]).unwrap();
        }
        let first = take(&config).unwrap();
        let refused = take(&config).unwrap_err().to_string();
        assert!(refused.contains(dir) && refused.contains("nodes.conf"), "{refused}");
        drop(first);
        let next = take(&config).unwrap();
        assert!(next.is_some());
        config.set(crate::config::table::find("cluster-config-file").unwrap(), &["b"]).unwrap();
        assert!(take(&config).unwrap().is_some(), "another node of the same directory");
    }
}
