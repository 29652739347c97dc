//! Addresses of Unix sockets and TCP ports, and sockets of both types.

use std::borrow::Cow;
use std::io::{
    IoSlice, Read, Write, {self},
};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, Shutdown, SocketAddr};
use std::os::fd::{AsFd, BorrowedFd};
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;
use std::{fmt, fs};

use mio::event::Source;
use mio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use mio::{Interest, Registry, Token};
use quorate_base::escape::is_printable;
use quorate_system::socket::ignore_if_closed;

use super::keepalive::Keepalive;
use super::socket_file;
use super::tls::{TlsAcceptor, TlsConnector, TlsStream};

/// An address to listen on or to connect to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Address {
    /// `unix:PATH`, or a path with a slash.
    Unix(PathBuf),
    /// `tcp:HOST:PORT` or `HOST:PORT`.
    Tcp(Endpoint),
    /// `tls:HOST:PORT`. Clients check that the server's certificate is valid for the host.
    Tls(Endpoint),
}

/// A port of a host.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Endpoint {
    /// An IP address or a name.
    host: Box<str>,
    port: u16,
    /// The first address of the host; `None` if a name was not looked up.
    resolved: Option<SocketAddr>,
    /// The other addresses of a name.
    others: Box<[SocketAddr]>,
}

impl From<SocketAddr> for Endpoint {
    fn from(address: SocketAddr) -> Endpoint {
        let host = address.ip().to_string().into();
        Endpoint { host, port: address.port(), resolved: Some(address), others: Box::default() }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Endpoint { host, port, .. } = self;
        if host.contains(':') {
            write!(formatter, "[{host}]:{port}")
        } else {
            write!(formatter, "{host}:{port}")
        }
    }
}

impl Endpoint {
    /// Parses `HOST:PORT`. A name is not looked up.
    fn parse(text: &str) -> Result<Endpoint, String> {
        if let Ok(address) = text.parse::<SocketAddr>() {
            return Ok(address.into());
        }
        let is_port = |text: &str| text.parse::<u16>().is_ok();
        if is_port(text) {
            return Err("it has no host".into());
        }
        let (host, port) = text.rsplit_once(':').ok_or("it has no port")?;
        let port = port.parse().map_err(|_| format!("the port {port:?} is not valid"))?;
        match host {
            "" | "*" => Err("the host is missing; 0.0.0.0 stands for all interfaces".into()),
            _ if host.contains(':') => Err(format!(
                "an IPv6 address needs brackets, as in [{}]:{port}",
                host.trim_matches(['[', ']'])
            )),
            _ if host.bytes().all(|byte| byte.is_ascii_graphic() && !b"/@?#".contains(&byte)) => {
                Ok(Endpoint { host: host.into(), port, resolved: None, others: Box::default() })
            }
            _ => Err("the host is not valid".into()),
        }
    }

    /// The IP address or the name.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// The port.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// The first address of the host.
    ///
    /// # Errors
    ///
    /// If the host was not looked up.
    pub fn socket(&self) -> io::Result<SocketAddr> {
        self.resolved
            .ok_or_else(|| io::Error::other(format!("the address of {} is not known yet", self.host)))
    }

    /// All addresses of the host; none if a name was not looked up.
    pub fn sockets(&self) -> impl Iterator<Item = SocketAddr> {
        self.resolved.iter().chain(&self.others).copied()
    }

    /// Opens a blocking connection to the first address of the host that accepts it within `timeout`.
    ///
    /// # Errors
    ///
    /// That of the first address, if all fail.
    pub fn connect_blocking(&self, timeout: Duration) -> io::Result<std::net::TcpStream> {
        let connect = |address: &SocketAddr| std::net::TcpStream::connect_timeout(address, timeout);
        connect(&self.socket()?)
            .or_else(|error| self.others.iter().find_map(|other| connect(other).ok()).ok_or(error))
    }

    fn set_sockets(&mut self, found: &[SocketAddr]) {
        (self.resolved, self.others) = (found.first().copied(), found.iter().skip(1).copied().collect());
    }
}

/// Whether a text has only the characters of host names and IPv4 addresses.
pub fn is_host_name(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
}

/// Looks up the first IP address of the host in `HOST:PORT`; see [`look_up_all`].
///
/// # Errors
///
/// Why the host has no address.
pub fn look_up(host_and_port: &str) -> Result<SocketAddr, String> {
    look_up_all(host_and_port).map(|found| found[0])
}

/// Maximum number of IP addresses of a host name that are used.
const HOST_ADDRESSES_MAX: usize = 32;

/// Looks up the IP addresses of the host in `HOST:PORT`, in the order in which to try them. There is at least
/// one. This can take seconds.
///
/// # Errors
///
/// Why the host has no address.
pub fn look_up_all(host_and_port: &str) -> Result<Vec<SocketAddr>, String> {
    // Minimal containers have no file that contains this name.
    if let Some(Ok(port)) = host_and_port.strip_prefix("localhost:").map(str::parse::<u16>) {
        return Ok(vec![(Ipv4Addr::LOCALHOST, port).into(), (Ipv6Addr::LOCALHOST, port).into()]);
    }
    let mut found = Vec::new();
    for address in quorate_system::hosts::look_up(host_and_port).map_err(|error| error.to_string())? {
        if found.len() < HOST_ADDRESSES_MAX && !found.contains(&address) {
            found.push(address);
        }
    }
    // Nodes listen at 127.0.0.1 by default, so `::1` comes last.
    found.sort_by_key(|found| found.ip() == IpAddr::V6(Ipv6Addr::LOCALHOST));
    if found.is_empty() { Err("the host has no address".to_owned()) } else { Ok(found) }
}

/// The forms of an address, for errors.
pub const ADDRESS_FORMS: &str = "use unix:PATH, tcp:HOST:PORT or tls:HOST:PORT";

/// Which URLs stand for an address, in addition to `tcp://HOST:PORT`, `tls://HOST:PORT` and `unix://PATH`.
/// This depends on the protocol at the address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Url {
    /// `redis://HOST:PORT`, and `rediss://HOST:PORT` for TLS.
    Redis,
    /// `http://HOST:PORT`, and `https://HOST:PORT` for TLS.
    Http,
    /// None: nodes have their own protocol between each other.
    Peer,
}

impl Url {
    /// Parses the part of a URL after `SCHEME://`.
    fn parse(self, scheme: &str, rest: &str) -> Result<Address, String> {
        let scheme = scheme.to_ascii_lowercase();
        let (is_tls, is_accepted) = match scheme.as_str() {
            "tcp" => (false, true),
            "tls" => (true, true),
            "redis" | "valkey" => (false, self == Url::Redis),
            "rediss" | "valkeys" => (true, self == Url::Redis),
            "http" => (false, self == Url::Http),
            "https" => (true, self == Url::Http),
            _ => return Err(format!("{scheme}:// is not supported")),
        };
        if !is_accepted {
            let protocol = match self {
                Url::Redis => "the Redis protocol",
                Url::Http => "HTTP",
                Url::Peer => "the protocol between nodes",
            };
            return Err(format!("this address is for {protocol}, not for {scheme}://"));
        }
        if rest.contains('@') {
            return Err(
                "an address cannot contain a user or a password; use --user and --password-file".into()
            );
        }
        let (host, path) = rest.split_once('/').unwrap_or((rest, ""));
        // Database 0 is the default.
        if !(path.is_empty() || path == "0" && self == Url::Redis) {
            return Err(format!("\"/{path}\" after the port is not supported"));
        }
        let has_port = host.rsplit(']').next().is_some_and(|end| end.contains(':'));
        let endpoint = match self {
            Url::Redis if !has_port => Endpoint::parse(&format!("{host}:{REDIS_PORT}")),
            _ => Endpoint::parse(host),
        };
        endpoint.map(if is_tls { Address::Tls } else { Address::Tcp })
    }
}

/// The port in a URL such as `redis://HOST`.
const REDIS_PORT: u16 = 6379;

/// Quotes an invalid address for an error message. The message may be logged, so the user and password that a
/// URL can contain are replaced by `...`.
pub fn quote_address(text: &str) -> String {
    match (text.find("://"), text.rfind('@')) {
        (Some(start), Some(end)) if start < end => {
            format!("{:?}", format!("{}...{}", &text[..start + 3], &text[end..]))
        }
        _ => format!("{text:?}"),
    }
}

/// Longest path of a Unix socket in bytes: the operating system's limit, without the terminating zero.
const SOCKET_PATH_BYTES_MAX: usize = 107;

/// Accepts connections.
#[derive(Debug)]
pub enum Listener {
    /// Listens on a Unix socket, whose file is deleted when the listener is dropped.
    Unix(UnixListener, PathBuf),
    /// Listens on a TCP port.
    Tcp(TcpListener),
    /// Listens on a TCP port for connections with TLS. The text is the host in the address.
    Tls(TcpListener, Box<str>),
}

/// A connection.
#[derive(Debug)]
pub enum Stream {
    /// A Unix socket.
    Unix(UnixStream),
    /// A TCP socket.
    Tcp(TcpStream),
    /// A TCP socket with TLS.
    Tls(Box<TlsStream<TcpStream>>),
}

#[doc(hidden)]
impl Address {
    /// The name of `from_str` in release 0.2.0.
    pub fn parse(text: &str) -> Result<Address, String> {
        text.parse()
    }
}

impl FromStr for Address {
    type Err = String;

    fn from_str(text: &str) -> Result<Address, String> {
        let parse = || {
            let mut address = Address::parse_only(text, Url::Redis)?;
            address.resolve()?;
            Ok(address)
        };
        parse().map_err(|reason: String| {
            format!("invalid address {} ({reason}): {ADDRESS_FORMS}", quote_address(text))
        })
    }
}

impl fmt::Display for Address {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Address::Unix(path) => write!(formatter, "unix:{}", path.display()),
            // Shows the IP address, because other nodes may not be able to look up the name. With TLS, shows
            // the name, because the certificate is for it.
            Address::Tcp(Endpoint { resolved: Some(address), .. }) => write!(formatter, "tcp:{address}"),
            Address::Tcp(endpoint) => write!(formatter, "tcp:{endpoint}"),
            Address::Tls(endpoint) => write!(formatter, "tls:{endpoint}"),
        }
    }
}

impl Address {
    /// Looks up the host if it is a name whose address is not known yet.
    ///
    /// # Errors
    ///
    /// Why the host has no address.
    pub fn resolve(&mut self) -> Result<(), String> {
        if let Address::Tcp(endpoint) | Address::Tls(endpoint) = self
            && endpoint.resolved.is_none()
        {
            endpoint.set_sockets(&look_up_all(&endpoint.to_string())?);
        }
        Ok(())
    }

    /// Parses an address without looking up its host, which would take time.
    ///
    /// # Errors
    ///
    /// Why the text is not an address.
    pub fn parse_only(text: &str, url: Url) -> Result<Address, String> {
        let text = text.trim();
        if let Some(path) = text.strip_prefix("unix:") {
            return parse_path(path);
        }
        if let Some((scheme, rest)) = text.split_once("://") {
            return url.parse(scheme, rest);
        }
        if let Some(host_and_port) = text.strip_prefix("tls:") {
            return Endpoint::parse(host_and_port).map(Address::Tls);
        }
        if let Some(host_and_port) = text.strip_prefix("tcp:") {
            return Endpoint::parse(host_and_port).map(Address::Tcp);
        }
        match text.split_once('/') {
            // `127.0.0.1:6379/0` is not a path.
            Some((start, _)) if !start.contains(':') => parse_path(text),
            _ => Endpoint::parse(text).map(Address::Tcp),
        }
    }

    /// `HOST:PORT` if the host is a name, whose IP address has to be looked up. `None` for an IP address and
    /// for a Unix socket.
    pub fn name(&self) -> Option<String> {
        let (Address::Tcp(endpoint) | Address::Tls(endpoint)) = self else { return None };
        endpoint.host.parse::<IpAddr>().is_err().then(|| endpoint.to_string())
    }

    /// The same address, with `found` as the result of looking up its host. The name is kept, because TLS
    /// checks the certificate against it. The address of a Unix socket does not change.
    #[must_use]
    pub fn at(self, found: SocketAddr) -> Address {
        self.at_all(&[found])
    }

    /// Like [`Address::at`], for a name with several addresses.
    #[must_use]
    pub fn at_all(mut self, found: &[SocketAddr]) -> Address {
        if let Address::Tcp(endpoint) | Address::Tls(endpoint) = &mut self {
            endpoint.set_sockets(found);
        }
        self
    }

    /// The known IP addresses of the host; none for a Unix socket.
    pub fn sockets(&self) -> Vec<SocketAddr> {
        match self {
            Address::Unix(_) => Vec::new(),
            Address::Tcp(endpoint) | Address::Tls(endpoint) => endpoint.sockets().collect(),
        }
    }

    /// If the host has several addresses, selects the first one that accepts a connection within `timeout`.
    /// For callers of [`Address::connect`], which uses only one.
    #[must_use]
    pub fn at_reachable(self, timeout: Duration) -> Address {
        let (Address::Tcp(endpoint) | Address::Tls(endpoint)) = &self else { return self };
        if endpoint.others.is_empty() {
            return self;
        }
        match endpoint.connect_blocking(timeout).and_then(|stream| stream.peer_addr()) {
            Ok(reached) => self.at(reached),
            // The connection of the caller reports the error.
            Err(_) => self,
        }
    }

    /// Starts to listen. Replaces the file of a Unix socket if no process listens on it.
    ///
    /// # Errors
    ///
    /// Those of the operating system.
    pub fn listen(&self) -> io::Result<Listener> {
        self.listen_beside(&[])
    }

    /// Like [`Address::listen`], for a process that also listens on `others`. The IPv6 address `[::]` usually
    /// accepts IPv4 connections, too. It does not if `others` contain an IPv4 address with the same port.
    ///
    /// # Errors
    ///
    /// Those of the operating system.
    pub fn listen_beside(&self, others: &[Address]) -> io::Result<Listener> {
        let bind = |endpoint: &Endpoint| {
            let address = endpoint.socket()?;
            let is_same_port = |other: &Address| {
                let (Address::Tcp(other) | Address::Tls(other)) = other else { return false };
                other.socket().is_ok_and(|other| other.is_ipv4() && other.port() == address.port())
            };
            listen_tcp(address, address.is_ipv6() && others.iter().any(is_same_port))
        };
        match self {
            Address::Tcp(endpoint) => Ok(Listener::Tcp(bind(endpoint)?)),
            Address::Tls(endpoint) => Ok(Listener::Tls(bind(endpoint)?, endpoint.host.clone())),
            Address::Unix(path) => Ok(Listener::Unix(socket_file::listen(path, None)?, path.clone())),
        }
    }

    /// Like [`Address::listen_beside`]. If there is a `mode`, a Unix socket gets these permissions.
    ///
    /// # Errors
    ///
    /// Those of the operating system.
    pub fn listen_with_mode(&self, others: &[Address], mode: Option<u32>) -> io::Result<Listener> {
        match self {
            Address::Unix(path) => Ok(Listener::Unix(socket_file::listen(path, mode)?, path.clone())),
            Address::Tcp(_) | Address::Tls(_) => self.listen_beside(others),
        }
    }

    /// Starts to connect to the first address of the host. When the stream becomes writable,
    /// [`Stream::check`] returns the result; with TLS, a handshake follows.
    ///
    /// # Errors
    ///
    /// Those of the operating system, or that `tls` has no trusted CA.
    pub fn connect(&self, tls: &TlsConnector) -> io::Result<Stream> {
        let stream = match self {
            Address::Unix(path) => Stream::Unix(UnixStream::connect(path)?),
            Address::Tcp(endpoint) => Stream::Tcp(configure_tcp(TcpStream::connect(endpoint.socket()?)?)?),
            Address::Tls(endpoint) => {
                let stream = configure_tcp(TcpStream::connect(endpoint.socket()?)?)?;
                Stream::Tls(Box::new(tls.connect(stream, &endpoint.host)?))
            }
        };
        stream.set_keepalive(Keepalive::QUICK)?;
        Ok(stream)
    }
}

/// Parses the path of a Unix socket.
fn parse_path(path: &str) -> Result<Address, String> {
    // A shell does not replace the `~` in `unix:~/socket`. Earlier releases took it for a directory.
    let in_home = path.strip_prefix("~/").filter(|_| !Path::new("~").is_dir());
    let in_home = in_home.and_then(|rest| Some(std::env::home_dir()?.join(rest)));
    let path = in_home.as_deref().and_then(Path::to_str).unwrap_or(path);
    // Addresses are shown in INFO, in logs and on terminals.
    if !path.chars().all(is_printable) {
        return Err("the path contains a control character".into());
    }
    // In `unix:///run/socket`, the first two slashes are not a part of the path.
    let path = path
        .strip_prefix("//")
        .map_or(path.into(), |path| Cow::from(format!("/{}", path.trim_start_matches('/'))));
    if (1..=SOCKET_PATH_BYTES_MAX).contains(&path.len()) {
        Ok(Address::Unix(PathBuf::from(&*path)))
    } else {
        Err(format!("a path has 1 to {SOCKET_PATH_BYTES_MAX} bytes"))
    }
}

/// Like [`TcpListener::bind`], whose queue holds only 128 connections. With `is_ipv6_only`, an IPv6 address
/// accepts no IPv4 connections.
fn listen_tcp(address: SocketAddr, is_ipv6_only: bool) -> io::Result<TcpListener> {
    let socket = socket2::Socket::new(socket2::Domain::for_address(address), socket2::Type::STREAM, None)?;
    if is_ipv6_only {
        socket.set_only_v6(true)?;
    }
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(LISTEN_BACKLOG)?;
    Ok(TcpListener::from_std(socket.into()))
}

/// How many TCP connections can wait until they are accepted, unless the operating system has a lower limit.
pub const LISTEN_BACKLOG: i32 = 1024;

/// Disables Nagle's algorithm, because the application already combines messages.
fn configure_tcp(stream: TcpStream) -> io::Result<TcpStream> {
    stream.set_nodelay(true).or_else(ignore_if_closed)?;
    Ok(stream)
}

/// A connection between nodes is closed if sent data is not acknowledged within this time.
const USER_TIMEOUT: Duration = Duration::from_secs(5);

impl Listener {
    /// Accepts the next connection. With TLS, a handshake follows.
    ///
    /// # Errors
    ///
    /// `WouldBlock` if there is no new connection, and errors of the operating system.
    ///
    /// # Panics
    ///
    /// If this listener requires TLS and `tls` is `None`.
    pub fn accept(&self, tls: Option<&TlsAcceptor>) -> io::Result<Stream> {
        match self {
            Listener::Unix(listener, _) => Ok(Stream::Unix(listener.accept()?.0)),
            Listener::Tcp(listener) => Ok(Stream::Tcp(configure_tcp(listener.accept()?.0)?)),
            Listener::Tls(listener, _) => {
                let stream = configure_tcp(listener.accept()?.0)?;
                let tls = tls.expect("the settings require a certificate for this address");
                Ok(Stream::Tls(Box::new(tls.accept(stream)?)))
            }
        }
    }

    /// The address, with the actual port if port 0 was requested.
    ///
    /// # Errors
    ///
    /// Those of the operating system.
    pub fn address(&self) -> io::Result<Address> {
        match self {
            Listener::Unix(_, path) => Ok(Address::Unix(path.clone())),
            Listener::Tcp(listener) => Ok(Address::Tcp(listener.local_addr()?.into())),
            Listener::Tls(listener, host) => {
                let address = listener.local_addr()?;
                Ok(Address::Tls(Endpoint { host: host.clone(), ..address.into() }))
            }
        }
    }

    /// Registers for notifications about new connections.
    ///
    /// # Errors
    ///
    /// Those of the operating system.
    pub fn register(&mut self, registry: &Registry, token: Token) -> io::Result<()> {
        match self {
            Listener::Unix(listener, _) => registry.register(listener, token, Interest::READABLE),
            Listener::Tcp(listener) | Listener::Tls(listener, _) => {
                registry.register(listener, token, Interest::READABLE)
            }
        }
    }

    /// Reverts [`Listener::register`].
    ///
    /// # Errors
    ///
    /// Those of the operating system.
    pub fn deregister(&mut self, registry: &Registry) -> io::Result<()> {
        match self {
            Listener::Unix(listener, _) => registry.deregister(listener),
            Listener::Tcp(listener) | Listener::Tls(listener, _) => registry.deregister(listener),
        }
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        if let Listener::Unix(_, path) = self {
            // If this fails, the next start replaces the file.
            let _ = fs::remove_file(path);
        }
    }
}

impl AsFd for Stream {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match self {
            Stream::Unix(stream) => stream.as_fd(),
            Stream::Tcp(stream) => stream.as_fd(),
            Stream::Tls(stream) => stream.stream().as_fd(),
        }
    }
}

/// Limits the bytes that the kernel holds until they are read from a TCP stream. Those of a Unix socket count
/// for their sender. If that fails, the kernel's default applies.
pub fn limit_received(stream: &Stream, bytes: usize) {
    if let Some(stream) = stream.tcp() {
        // The kernel doubles this size.
        let _ = socket2::SockRef::from(stream).set_recv_buffer_size(bytes / 2);
    }
}

impl Stream {
    /// Whether the other side is certainly on this machine: it uses a Unix socket or a loopback address. It
    /// is not enough that both sides have the same IP address. For clients on other machines, a port
    /// forwarder such as that of Podman connects from the address of the container.
    pub fn is_local(&self) -> bool {
        let is_loopback = |peer: SocketAddr| peer.ip().to_canonical().is_loopback();
        self.tcp().is_none_or(|stream| stream.peer_addr().is_ok_and(is_loopback))
    }

    /// The address of the other side as Redis shows it: for a Unix socket, the path of this side.
    pub fn remote_address(&self) -> String {
        match self {
            Stream::Unix(stream) => {
                let address = stream.local_addr().ok();
                let path = address.as_ref().and_then(|address| address.as_pathname());
                format!("{}:0", path.map_or("unix".into(), |path| path.to_string_lossy()))
            }
            Stream::Tcp(_) | Stream::Tls(_) => {
                let address = self.tcp().and_then(|stream| stream.peer_addr().ok());
                address.map_or_else(String::new, |address| address.to_string())
            }
        }
    }

    /// The address of this side. For a Unix socket, it is the same as that of the other side.
    pub fn local_address(&self) -> String {
        let address = self.tcp().and_then(|stream| stream.local_addr().ok());
        address.map_or_else(|| self.remote_address(), |address| address.to_string())
    }

    /// The TCP socket; `None` for a Unix socket.
    fn tcp(&self) -> Option<&TcpStream> {
        match self {
            Stream::Unix(_) => None,
            Stream::Tcp(stream) => Some(stream),
            Stream::Tls(stream) => Some(stream.stream()),
        }
    }

    /// Starts the keepalive probes of a TCP connection.
    ///
    /// # Errors
    ///
    /// Those of the operating system.
    pub fn set_keepalive(&self, keepalive: Keepalive) -> io::Result<()> {
        let Some(stream) = self.tcp() else { return Ok(()) };
        socket2::SockRef::from(stream).set_tcp_keepalive(&keepalive.to_options()).or_else(ignore_if_closed)
    }

    /// Sets `TCP_USER_TIMEOUT`: if sent data is not acknowledged, the connection is closed after 5 s instead
    /// of about 15 minutes (R24). Not for clients of a node, because the timeout also applies while
    /// the receive window of the other side is full, and clients may pause reading.
    ///
    /// # Errors
    ///
    /// Those of the operating system.
    pub fn set_user_timeout(&self) -> io::Result<()> {
        let Some(stream) = self.tcp() else { return Ok(()) };
        quorate_system::socket::set_user_timeout(stream, USER_TIMEOUT)
    }

    /// Registers for notifications when the stream is readable or writable.
    ///
    /// # Errors
    ///
    /// Those of the operating system.
    pub fn register(&mut self, registry: &Registry, token: Token) -> io::Result<()> {
        registry.register(self.source(), token, Interest::READABLE | Interest::WRITABLE)
    }

    /// Requests an event for room to write only while the stream is full. Otherwise a Unix socket would
    /// report room whenever the other side has read something. TCP sockets do not, so they are not changed.
    ///
    /// # Errors
    ///
    /// Those of the operating system.
    pub(super) fn await_room(&mut self, registry: &Registry, token: Token, is_full: bool) -> io::Result<()> {
        let Stream::Unix(stream) = self else { return Ok(()) };
        let interests = if is_full { Interest::READABLE | Interest::WRITABLE } else { Interest::READABLE };
        registry.reregister(stream, token, interests)
    }

    /// The event source to register with the poll.
    pub fn source(&mut self) -> &mut dyn Source {
        match self {
            Stream::Unix(stream) => stream,
            Stream::Tcp(stream) => stream,
            Stream::Tls(stream) => stream.stream_mut(),
        }
    }

    /// Whether a TLS handshake has to be completed before anything is read or written.
    pub fn is_handshaking(&self) -> bool {
        matches!(self, Stream::Tls(stream) if stream.is_handshaking())
    }

    /// Continues the TLS handshake, if there is one. Returns whether it is complete.
    ///
    /// # Errors
    ///
    /// Why the connection cannot be used.
    pub fn handshake(&mut self) -> io::Result<bool> {
        match self {
            Stream::Unix(_) | Stream::Tcp(_) => Ok(true),
            Stream::Tls(stream) => stream.handshake(),
        }
    }

    /// Whether there may be more to read although the last read did not fill its buffer. Only with TLS, which
    /// buffers input: no event reports that data, so the caller must read again.
    pub fn may_have_more(&self) -> bool {
        matches!(self, Stream::Tls(stream) if stream.may_have_more())
    }

    /// The IP address of the other side, if it has one.
    pub fn remote_host(&self) -> Option<IpAddr> {
        self.tcp()?.peer_addr().ok().map(|address| address.ip())
    }

    /// The machine of the other side, for log messages.
    pub fn remote_machine(&self) -> String {
        self.remote_host().map_or("this machine".to_owned(), |host| host.to_string())
    }

    /// Acknowledges the data that was received so far (`TCP_QUICKACK`). The system resets this option, so it
    /// has to be set after every read. If that fails, the acknowledgement is only late.
    pub(super) fn acknowledge(&self) {
        if let Some(stream) = self.tcp() {
            quorate_system::socket::acknowledge(stream);
        }
    }

    /// Limits the bytes that the kernel holds while the other side does not read. With TCP, those on their
    /// way do not count, so the throughput remains. If that fails, the kernel's default applies.
    pub fn limit_unsent(&self, bytes: u32) {
        if let Stream::Unix(stream) = self {
            // The kernel doubles this size.
            let _ = socket2::SockRef::from(stream).set_send_buffer_size(bytes as usize / 2);
        }
        if let Some(stream) = self.tcp() {
            quorate_system::socket::limit_unsent(stream, bytes);
        }
    }

    /// Closes the stream for writing.
    ///
    /// # Errors
    ///
    /// Those of the operating system.
    pub fn end_output(&mut self) -> io::Result<()> {
        match self {
            Stream::Unix(stream) => stream.shutdown(Shutdown::Write),
            Stream::Tcp(stream) => stream.shutdown(Shutdown::Write),
            Stream::Tls(stream) => {
                stream.end_output();
                stream.stream().shutdown(Shutdown::Write)
            }
        }
    }

    /// Checks whether [`Address::connect`] was successful. To be called when the stream becomes writable.
    ///
    /// # Errors
    ///
    /// Why the connection could not be opened.
    pub fn check(&self) -> io::Result<()> {
        let error = match self {
            Stream::Unix(stream) => stream.take_error()?,
            Stream::Tcp(stream) => stream.take_error()?,
            Stream::Tls(stream) => stream.stream().take_error()?,
        };
        error.map_or(Ok(()), Err)
    }
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Stream::Unix(stream) => stream.read(buffer),
            Stream::Tcp(stream) => stream.read(buffer),
            Stream::Tls(stream) => stream.read(buffer),
        }
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Stream::Unix(stream) => stream.write(bytes),
            Stream::Tcp(stream) => stream.write(bytes),
            Stream::Tls(stream) => stream.write(bytes),
        }
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        match self {
            Stream::Unix(stream) => stream.write_vectored(slices),
            Stream::Tcp(stream) => stream.write_vectored(slices),
            Stream::Tls(stream) => stream.write_vectored(slices),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_types_can_be_parsed_and_formatted() {
        for (text, shown) in [
            ("unix:/tmp/a", "unix:/tmp/a"),
            ("/tmp/a", "unix:/tmp/a"),
            ("tcp:127.0.0.1:80", "tcp:127.0.0.1:80"),
            ("[::1]:6379", "tcp:[::1]:6379"),
            ("tls:127.0.0.1:80", "tls:127.0.0.1:80"),
            ("tls:localhost:80", "tls:localhost:80"),
            ("tls:[::1]:6379", "tls:[::1]:6379"),
            (" tcp:127.0.0.1:80\r\n", "tcp:127.0.0.1:80"),
            ("run/a:b", "unix:run/a:b"),
        ] {
            assert_eq!(text.parse::<Address>().unwrap().to_string(), shown);
        }
        for (text, reason) in [
            ("", "it has no port"),
            ("7000", "it has no host"),
            (":7000", "0.0.0.0 stands for all interfaces"),
            ("tcp:*:7000", "0.0.0.0 stands for all interfaces"),
            ("::1:7000", "an IPv6 address needs brackets, as in [::1]:7000"),
            ("tcp:127.0.0.1", "it has no port"),
            ("127.0.0.1:99999", "the port \"99999\" is not valid"),
            ("tcp:127.0.0.1:80/", "the port \"80/\" is not valid"),
            ("tls:", "it has no port"),
            ("tls:/a", "it has no port"),
        ] {
            let error = text.parse::<Address>().unwrap_err();
            assert!(error.contains(reason) && error.contains(ADDRESS_FORMS), "{text}: {error}");
        }
    }

    #[test]
    fn a_url_is_accepted_where_its_protocol_is_used() {
        for (url, text, shown) in [
            (Url::Redis, "tcp://127.0.0.1:80", "tcp:127.0.0.1:80"),
            (Url::Redis, "redis://127.0.0.1:80/0", "tcp:127.0.0.1:80"),
            (Url::Redis, "Redis://127.0.0.1", "tcp:127.0.0.1:6379"),
            (Url::Redis, "rediss://[::1]/", "tls:[::1]:6379"),
            (Url::Redis, "valkey://db:80", "tcp:db:80"),
            (Url::Redis, "unix:///run/a", "unix:/run/a"),
            (Url::Http, "http://127.0.0.1:80/", "tcp:127.0.0.1:80"),
            (Url::Http, "https://db:80", "tls:db:80"),
            (Url::Peer, "tls://db:80", "tls:db:80"),
        ] {
            let address = Address::parse_only(text, url).expect(text);
            assert_eq!(address.to_string(), shown);
        }
        for (url, text, reason) in [
            (Url::Redis, "http://127.0.0.1:80", "for the Redis protocol, not for http://"),
            (Url::Http, "redis://127.0.0.1:80", "for HTTP, not for redis://"),
            (Url::Http, "http://127.0.0.1", "it has no port"),
            (Url::Peer, "http://127.0.0.1:80", "for the protocol between nodes, not for http://"),
            (Url::Redis, "ftp://127.0.0.1:80", "ftp:// is not supported"),
            (Url::Redis, "redis://127.0.0.1:80/1", "\"/1\" after the port is not supported"),
            (Url::Redis, "redis://:geheim@db:80", "use --user and --password-file"),
        ] {
            let error = Address::parse_only(text, url).expect_err(text);
            assert!(error.contains(reason), "{text}: {error}");
        }
        let error = "redis://me:geheim@db:80".parse::<Address>().unwrap_err();
        assert!(error.contains("\"redis://...@db:80\"") && !error.contains("geheim"), "{error}");
    }

    #[test]
    fn a_name_is_looked_up_only_on_request() {
        for (text, shown) in
            [("tcp:localhost:80", "tcp:127.0.0.1:80"), ("tls:localhost:80", "tls:localhost:80")]
        {
            let unknown = Address::parse_only(text, Url::Redis).expect("a valid address");
            assert_eq!(unknown.to_string(), text);
            assert_eq!(unknown.name().as_deref(), Some("localhost:80"));
            let (Address::Tcp(unknown) | Address::Tls(unknown)) = unknown else { panic!("a port") };
            assert!(unknown.socket().is_err());
            let known = text.parse::<Address>().expect("every machine has this name");
            // The first address can be that of IPv6.
            assert!([shown, "tcp:[::1]:80"].contains(&known.to_string().as_str()), "{known}");
        }
        let literal = Address::parse_only("[::1]:80", Url::Redis).expect("a valid address");
        assert_eq!(literal.name(), None);
        let Address::Tcp(literal) = literal else { panic!("a port") };
        assert!(literal.socket().is_ok());
    }

    #[test]
    fn a_blocking_connection_tries_all_addresses_of_a_name() {
        let [closed, open] = [(); 2].map(|()| {
            let socket = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).unwrap();
            socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).into()).unwrap();
            (socket.local_addr().unwrap().as_socket().unwrap(), socket)
        });
        open.1.listen(4).unwrap();
        let (name, timeout) = (Address::parse_only("db:1", Url::Redis).unwrap(), Duration::from_secs(60));
        assert_eq!(name.clone().at_all(&[closed.0, open.0]).at_reachable(timeout).sockets(), [open.0]);
        let Address::Tcp(dead) = name.at_all(&[closed.0, closed.0]) else { panic!("a port") };
        assert_eq!(dead.connect_blocking(timeout).unwrap_err().kind(), io::ErrorKind::ConnectionRefused);
    }

    #[test]
    fn a_stale_socket_file_is_replaced_and_a_live_one_is_not() {
        let path = std::env::temp_dir().join(format!("quorate-listen-{}", std::process::id()));
        let address = Address::Unix(path.clone());
        drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
        let listener = address.listen().unwrap();
        assert_eq!(address.listen().unwrap_err().kind(), io::ErrorKind::AddrInUse);
        drop(listener);
        assert!(!path.exists());
    }

    /// A datagram socket cannot be connected to a stream, and this error does not depend on permissions.
    #[test]
    fn a_socket_file_is_kept_unless_the_connection_is_refused() {
        let path = std::env::temp_dir().join(format!("quorate-datagrams-{}", std::process::id()));
        let _socket = std::os::unix::net::UnixDatagram::bind(&path).unwrap();
        let error = Address::Unix(path.clone()).listen().unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
        fs::remove_file(path).unwrap();
    }
}
