//! Creates the file of a Unix socket.

use std::fs::{self, Permissions};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::Path;

use mio::net::UnixListener;
use socket2::{Domain, SockAddr, Socket, Type};

/// Listens at this path. Replaces the file of a socket on which no process listens. Without a `mode`, the
/// umask decides the permissions of the file.
pub(super) fn listen(path: &Path, mode: Option<u32>) -> io::Result<UnixListener> {
    let is_socket = fs::symlink_metadata(path).is_ok_and(|found| found.file_type().is_socket());
    // After any other error, such as a missing permission, a process may still listen.
    if is_socket
        && let Err(error) = std::os::unix::net::UnixStream::connect(path)
        && error.kind() == io::ErrorKind::ConnectionRefused
    {
        fs::remove_file(path)?;
    }
    let Some(mode) = mode else { return UnixListener::bind(path) };
    let socket = bind(path, mode)?;
    // The umask may have removed permissions. No client can connect before `listen`.
    fs::set_permissions(path, Permissions::from_mode(mode))?;
    // The operating system reduces the backlog to its limit.
    socket.listen(i32::MAX)?;
    Ok(UnixListener::from_std(OwnedFd::from(socket).into()))
}

/// Creates the file. On Linux, it has at most these permissions from the beginning.
fn bind(path: &Path, mode: u32) -> io::Result<Socket> {
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    quorate_system::socket::limit_file_mode(&socket, mode)?;
    socket.bind(&SockAddr::unix(path)?)?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_is_never_more_open_than_its_mode() {
        let path = std::env::temp_dir().join(format!("quorate-mode-{}", std::process::id()));
        let mode = || fs::metadata(&path).unwrap().permissions().mode() & 0o777;
        drop(bind(&path, 0o600).unwrap());
        assert!(mode() == 0o600 || !cfg!(target_os = "linux"), "{:o}", mode());
        for wanted in [0o600, 0o777] {
            let _listener = listen(&path, Some(wanted)).unwrap();
            assert_eq!(mode(), wanted);
            std::os::unix::net::UnixStream::connect(&path).unwrap();
        }
        fs::remove_file(path).unwrap();
    }
}
