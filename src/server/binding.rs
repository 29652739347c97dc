//! Starts to listen at the addresses in the settings.
//!
//! A host name stands for all its IP addresses that this machine has, because clients may use any of them.

use std::io::{self, ErrorKind};

use log::warn;
use quorate_net::{Address, Listener};

/// Listens on all of these addresses.
///
/// # Errors
///
/// Says which address cannot be used, and why.
pub fn listen(addresses: &[Address]) -> io::Result<Vec<Listener>> {
    listen_with_mode(addresses, None, false)
}

/// Like [`listen`]. If there is a `mode`, Unix sockets get these permissions. With `is_ipv6_only`,
/// `[::]` accepts no IPv4.
pub(super) fn listen_with_mode(
    addresses: &[Address],
    mode: Option<u32>,
    is_ipv6_only: bool,
) -> io::Result<Vec<Listener>> {
    let mut beside = addresses.to_vec();
    if is_ipv6_only {
        // A listener leaves IPv4 to another address with its port.
        let ports = addresses.iter().flat_map(Address::sockets).map(|socket| socket.port());
        beside.extend(ports.filter_map(|port| format!("tcp:0.0.0.0:{port}").parse::<Address>().ok()));
    }
    // Each address gets one listener first, so the other IP addresses of a name never displace one.
    let first = addresses.iter().map(|address| listen_at_first(address, &beside, mode));
    let mut listeners = Vec::new();
    for (first, others) in first.collect::<io::Result<Vec<_>>>()? {
        listeners.push(first);
        for other in others {
            match other.listen() {
                Ok(listener) => listeners.push(listener),
                Err(error) if is_refused(&error) => warn!("{}", failure(&other, &error)),
                // The address belongs to another machine, or this one has no IPv6.
                Err(_) => {}
            }
        }
    }
    Ok(listeners)
}

/// Listens at the first IP address of the host that this machine has. Also returns the later ones.
fn listen_at_first(
    address: &Address,
    all: &[Address],
    mode: Option<u32>,
) -> io::Result<(Listener, Vec<Address>)> {
    let mut sockets = match address.name() {
        Some(name) if address.sockets().is_empty() => {
            quorate_net::look_up_all(&name).map_err(|error| failure(address, &io::Error::other(error)))?
        }
        _ => address.sockets(),
    }
    .into_iter();
    let mut candidate = sockets.next().map_or_else(|| address.clone(), |first| address.clone().at(first));
    let listener = loop {
        let error = match candidate.listen_with_mode(all, mode) {
            Ok(listener) => break listener,
            Err(error) => error,
        };
        match sockets.next() {
            Some(next) if !is_refused(&error) => candidate = candidate.at(next),
            _ => return Err(failure(&candidate, &error)),
        }
    };
    // The operating system may have chosen the port.
    let used = listener.address()?.sockets();
    let others = sockets.map(|mut socket| {
        socket.set_port(used[0].port());
        address.clone().at(socket)
    });
    Ok((listener, others.collect()))
}

/// Whether the error is about the port, and not about the IP address.
fn is_refused(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::AddrInUse | ErrorKind::PermissionDenied)
}

fn failure(address: &Address, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("cannot listen on {address}: {error}"))
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use quorate_net::Url;

    use super::*;

    fn name(hosts: &[&str], port: u16) -> Address {
        let sockets: Vec<_> = hosts.iter().map(|host| SocketAddr::new(host.parse().unwrap(), port)).collect();
        Address::parse_only(&format!("db:{port}"), Url::Redis).unwrap().at_all(&sockets)
    }

    #[test]
    fn a_name_gets_a_listener_for_each_address_of_this_machine() {
        // No machine can listen at a link-local address without naming the device.
        let listeners = listen(&[name(&["fe80::1", "127.0.0.2", "fe80::2", "127.0.0.3"], 0)]).unwrap();
        let sockets: Vec<_> = listeners.iter().flat_map(|it| it.address().unwrap().sockets()).collect();
        let port = sockets[0].port();
        assert_eq!(sockets, name(&["127.0.0.2", "127.0.0.3"], port).sockets());
        let error = listen(&[name(&["127.0.0.2", "127.0.0.4"], port)]).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::AddrInUse, "another process would get some of the clients");
        assert!(listen(&[name(&["fe80::1", "fe80::2"], 0)]).is_err());
    }
}
