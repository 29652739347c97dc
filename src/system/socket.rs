//! Options and types of sockets.

use std::fs::{File, Permissions};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::SocketAddr;
use std::time::Duration;

use rustix::io::Errno;
use socket2::{Domain, SockAddr, Socket, Type};

use crate::is_linux;

/// On Linux, closes a TCP connection if sent data is not acknowledged in this time (`TCP_USER_TIMEOUT`).
///
/// # Errors
///
/// Those of the operating system.
pub fn set_user_timeout(socket: &impl AsFd, timeout: Duration) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    if is_linux() {
        return socket2::SockRef::from(socket).set_tcp_user_timeout(Some(timeout));
    }
    Ok(())
}

/// Asks Linux to acknowledge the data that a TCP socket has received (`TCP_QUICKACK`).
pub fn acknowledge(socket: &impl AsFd) {
    #[cfg(target_os = "linux")]
    if is_linux() {
        let _ = socket2::SockRef::from(socket).set_tcp_quickack(true);
    }
}

/// Asks Linux to hold at most this many unsent bytes for a TCP socket (`TCP_NOTSENT_LOWAT`).
pub fn limit_unsent(socket: &impl AsFd, bytes: u32) {
    #[cfg(target_os = "linux")]
    if is_linux() {
        let _ = socket2::SockRef::from(socket).set_tcp_notsent_lowat(bytes);
    }
}

/// Handles the error of setting an option. macOS rejects options as invalid after a connection was refused or
/// reset. That is ignored, because the next use of the socket reports the real cause.
///
/// # Errors
///
/// `error` in any other case.
pub fn ignore_if_closed(error: io::Error) -> io::Result<()> {
    if !is_linux() && error.kind() == io::ErrorKind::InvalidInput { Ok(()) } else { Err(error) }
}

/// On Linux, limits the permissions of the file that `bind` creates for a Unix socket.
///
/// # Errors
///
/// Those of the operating system.
pub fn limit_file_mode(socket: &impl AsFd, mode: u32) -> io::Result<()> {
    if is_linux() {
        File::from(socket.as_fd().try_clone_to_owned()?).set_permissions(Permissions::from_mode(mode))?;
    }
    Ok(())
}

/// Lets a UDP socket send datagrams of this size. On macOS, its buffer limits them to 9,216 bytes.
///
/// # Errors
///
/// Those of the operating system.
pub fn allow_datagrams(socket: &Socket, bytes: usize) -> io::Result<()> {
    if is_linux() { Ok(()) } else { socket.set_send_buffer_size(bytes) }
}

/// Connects to a Unix socket of the type `SOCK_SEQPACKET`. `None` if the socket has another type, as it
/// always has on macOS.
///
/// # Errors
///
/// Those of the operating system.
pub fn connect_seqpacket(address: &SockAddr) -> io::Result<Option<Socket>> {
    if !is_linux() {
        return Ok(None);
    }
    let socket = Socket::new(Domain::UNIX, Type::SEQPACKET, None)?;
    match socket.connect(address) {
        Err(error) if Errno::from_io_error(&error) == Some(Errno::PROTOTYPE) => Ok(None),
        connected => connected.map(|()| Some(socket)),
    }
}

/// The address of a Unix socket without a file.
///
/// # Errors
///
/// If the name is too long, or the system is not Linux.
pub fn abstract_address(name: &[u8]) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if is_linux() {
        use std::os::linux::net::SocketAddrExt;

        return SocketAddr::from_abstract_name(name);
    }
    Err(io::Error::new(io::ErrorKind::Unsupported, "only Linux has abstract sockets"))
}

/// Whether a listener can use the address of a socket that is only bound, if both have `SO_REUSEADDR`.
pub fn can_share_bound_port() -> bool {
    is_linux()
}
