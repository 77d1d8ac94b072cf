//! The Unix socket for local operators, `ctl.sock` in `raft.data_dir`. The kernel authenticates
//! clients that connect as root or as the daemon's OS user, so they need no password (SEC-24).
use std::io;
use std::os::unix::net::UnixListener;
use std::path::Path;

use actix_http::Extensions;
use actix_web::rt::net::UnixStream;
use rustix::fs::{Mode, fchmod, unlink};
use rustix::net::{
    AddressFamily, SocketAddrUnix, SocketFlags, SocketType, bind, listen, socket_with,
};

use surus_pure::api::auth::admission::is_privileged;
use surus_pure::config::Config;

/// Name of the socket in `raft.data_dir`.
pub const NAME: &str = crate::state_files::SOCKET;
const BACKLOG: i32 = 64;

/// Marks a connection on the Unix socket with the UID of its client.
pub struct Local(pub u32);

/// Opens the socket. On failure, warns and returns `None`; local operators then need the password.
pub fn open(config: &Config) -> Option<UnixListener> {
    let dir = Some(&config.raft.data_dir).filter(|dir| dir.is_dir())?;
    let path = dir.join(NAME);
    let log_failure = |error: &io::Error| {
        let place = path.display();
        tracing::warn!(
            "{place}: {error}; without this socket, `surus ctl` on this host needs the REST \
             password"
        );
    };
    open_at(&path).inspect_err(log_failure).ok()
}

/// Creates the socket and sets its mode before binding. The directory may belong to another OS
/// user, who could replace the path with a symlink before a later chmod.
fn open_at(path: &Path) -> io::Result<UnixListener> {
    match unlink(path) {
        Err(error) if error != rustix::io::Errno::NOENT => return Err(error.into()),
        _ => {}
    }
    let socket = socket_with(AddressFamily::UNIX, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
    fchmod(&socket, Mode::from_raw_mode(0o600))?;
    bind(&socket, &SocketAddrUnix::new(path)?)?;
    listen(&socket, BACKLOG)?;
    Ok(socket.into())
}

/// Marks the connection as local if its OS user has full access.
pub fn identify(stream: &UnixStream, extensions: &mut Extensions) {
    let own = rustix::process::geteuid().as_raw();
    if let Some(uid) =
        stream.peer_cred().ok().map(|peer| peer.uid()).filter(|uid| is_privileged(*uid, own))
    {
        extensions.insert(Local(uid));
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{FileTypeExt, PermissionsExt, symlink};

    use super::*;

    /// Spec: SEC-24.
    #[test]
    fn socket_is_restricted_to_root_and_daemon_user() {
        let place = tempfile::tempdir().expect("a directory");
        let path = place.path().join(NAME);
        std::fs::write(place.path().join("theirs"), "").expect("written");
        symlink(place.path().join("theirs"), &path).expect("planted");
        for run in 0..2 {
            let _listener = open_at(&path).expect("open succeeds");
            let meta = std::fs::symlink_metadata(&path).expect("the socket exists");
            assert!(meta.file_type().is_socket(), "in run {run}");
            assert_eq!(meta.permissions().mode() & 0o777, 0o600);
        }
    }
}
