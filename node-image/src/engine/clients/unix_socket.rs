//! The Unix socket listener (`unixsocket`).
//!
//! Anyone who may write the file may connect. `unixsocketperm` protects it, and protected mode does
//! not apply.

use std::fs;
use std::io;
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::{Path, PathBuf};

use mio::net::UnixListener;
use mio::{Interest, Token};

use crate::config::{Config, Name};
use crate::disk::path_in_dir;
use crate::engine::core::Core;
use crate::net::tokens::LISTENERS;

/// The listener and its socket file.
#[derive(Debug)]
pub(crate) struct UnixSocket {
    pub(crate) listener: UnixListener,
    /// The file, as clients see it in CLIENT LIST.
    pub(crate) path: PathBuf,
}

impl Drop for UnixSocket {
    fn drop(&mut self) {
        remove_socket(&self.path);
    }
}

/// Listens at the configured path. Returns `None` if no path is configured.
pub(crate) fn listen_unix(config: &Config) -> io::Result<Option<UnixSocket>> {
    let name = config.text(Name::Unixsocket);
    if name.is_empty() {
        return Ok(None);
    }
    let path = path_in_dir(config, name);
    // A socket file left by an earlier run would make `bind` fail.
    remove_socket(&path);
    let listener = UnixListener::bind(&path)?;
    let socket = UnixSocket { listener, path };
    let mode = config.int(Name::Unixsocketperm) as u32;
    if mode != 0 {
        fs::set_permissions(&socket.path, fs::Permissions::from_mode(mode))?;
    }
    Ok(Some(socket))
}

/// Registers the listener, so that it accepts clients from the next turn on.
pub(crate) fn serve_unix(core: &mut Core, socket: Option<UnixSocket>) -> io::Result<()> {
    let Some(mut socket) = socket else { return Ok(()) };
    let token = Token(LISTENERS.end - 1);
    core.registry.register(&mut socket.listener, token, Interest::READABLE)?;
    core.unix_socket = Some(socket);
    Ok(())
}

/// Removes a socket, and never a file of another kind.
fn remove_socket(path: &Path) {
    let is_socket = fs::symlink_metadata(path).is_ok_and(|found| found.file_type().is_socket());
    if is_socket && let Err(error) = fs::remove_file(path) {
        tracing::warn!("failed to remove the socket {}: {error}", path.display());
    }
}
