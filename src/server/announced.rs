//! The addresses at which clients reach this node, for the replies that name other nodes.

use std::net::SocketAddr;

use log::warn;
use quorate_net::{Address, Listener};
use quorate_node::ListenerRole::{self, Cluster, Mixed, Sentinel, Single};
use quorate_node::peers::ClientAddresses;

use crate::Listeners;
use crate::settings::Settings;

/// What this node tells the others.
pub(crate) struct Announced {
    /// The role of each listener for clients.
    pub(crate) roles: Vec<ListenerRole>,
    /// For clients in cluster mode, and for the tools.
    pub(crate) clients: ClientAddresses,
    /// If listeners have roles: for the keys in Sentinel mode, and for the Sentinel.
    pub(crate) for_sentinel: Option<[ClientAddresses; 2]>,
    /// For the member list of the etcd API. Clients that read the list use it instead of their own URL.
    pub(crate) etcd_url: String,
    /// For the dashboards of the other nodes, which link to it when their own node has failed.
    pub(crate) http_url: Option<String>,
}

/// A listener for clients that is not a Unix socket.
struct Reachable {
    role: ListenerRole,
    is_tls: bool,
    /// `HOST:PORT`
    address: String,
}

impl Announced {
    /// The setting `client-announce` replaces the first address, and the host of all others.
    pub(crate) fn new(settings: &Settings, listeners: &Listeners) -> Announced {
        let roles = roles_of(settings, &listeners.clients);
        let reachable = |(listener, role): (&Listener, &ListenerRole)| {
            let (address, is_tls) =
                (reachable_address(settings, listener)?, matches!(listener, Listener::Tls(..)));
            Some(Reachable { role: *role, is_tls, address })
        };
        let mut all: Vec<Reachable> = listeners.clients.iter().zip(&roles).filter_map(reachable).collect();
        if !settings.client_announce.is_empty() {
            if all.is_empty() {
                all.push(Reachable {
                    role: roles.first().copied().unwrap_or_default(),
                    is_tls: false,
                    address: String::new(),
                });
            }
            all[0].address.clone_from(&settings.client_announce);
        }
        let has_roles = roles.iter().any(|role| *role != Mixed);
        Announced {
            clients: choose(&all, &[Cluster, Mixed, Single]),
            // Only without a role is a follower a replica, as libraries expect that read from replicas.
            for_sentinel: has_roles
                .then(|| [choose(&all, &[Mixed, Single, Cluster]), choose(&all, &[Sentinel, Mixed])]),
            etcd_url: etcd_url(settings, &listeners.etcd),
            http_url: http_url(settings, &listeners.http),
            roles,
        }
    }
}

/// The role of each listener. They have the order of their addresses, but a host name can have several.
fn roles_of(settings: &Settings, listeners: &[Listener]) -> Vec<ListenerRole> {
    let socket_of = |address: &Address| host_and_socket(address, false).map(|(_, socket)| socket);
    let (mut addresses, mut role, mut port_of_name) = (settings.client_listeners().peekable(), Mixed, None);
    let role_of = |listener: &Listener| {
        let socket = listener.address().ok().and_then(|address| socket_of(&address));
        let port = socket.map(|socket| socket.port());
        let is_its =
            |(next, _): &(&Address, _)| port.is_none() || port != port_of_name || socket_of(next) == socket;
        if let Some((address, next_role)) = addresses.next_if(is_its) {
            (role, port_of_name) = (next_role, port.filter(|_| address.name().is_some()));
        }
        role
    };
    listeners.iter().map(role_of).collect()
}

/// The first addresses with and without TLS, of the first of these roles that has one.
fn choose(all: &[Reachable], roles: &[ListenerRole]) -> ClientAddresses {
    let candidates = || roles.iter().flat_map(|role| all.iter().filter(move |it| it.role == *role));
    let first = |is_tls| candidates().find(|it| it.is_tls == is_tls).map_or("", |it| &it.address).into();
    let is_tls_first = candidates().next().is_some_and(|it| it.is_tls);
    ClientAddresses { tcp: first(false), tls: first(true), is_tls_first }
}

fn etcd_url(settings: &Settings, listeners: &[Listener]) -> String {
    let url = |listener: &Listener| {
        let scheme = if matches!(listener, Listener::Tls(..)) { "https" } else { "http" };
        let (host, socket) = host_and_socket(&listener.address().ok()?, false)?;
        // No other machine reaches it, whatever its name is there.
        let address = match socket.ip().is_loopback() {
            true => with_port(&host, socket.port()),
            false => reachable_address(settings, listener)?,
        };
        Some(format!("{scheme}://{address}"))
    };
    listeners.iter().find_map(url).unwrap_or_default()
}

/// The URL of the first HTTP listener that other machines can reach, or else of one for this machine.
fn http_url(settings: &Settings, listeners: &[Listener]) -> Option<String> {
    let url = |listener: &Listener| {
        let is_tls = matches!(listener, Listener::Tls(..));
        let (mut host, socket) = host_and_socket(&listener.address().ok()?, is_tls)?;
        let is_local = socket.ip().is_loopback();
        if let Some((announced, _)) = settings.client_announce.rsplit_once(':').filter(|_| !is_local) {
            announced.trim_matches(['[', ']']).clone_into(&mut host);
        } else if socket.ip().is_unspecified() {
            let own = own_peer_address(settings).and_then(|address| host_and_socket(address, is_tls));
            host = own.filter(|(_, own)| !own.ip().is_unspecified())?.0;
        }
        let scheme = if is_tls { "https" } else { "http" };
        Some((is_local, format!("{scheme}://{}/", with_port(&host, socket.port()))))
    };
    listeners.iter().filter_map(url).min_by_key(|(is_local, _)| *is_local).map(|(_, url)| url)
}

/// The address of this node in `--peers`.
pub(crate) fn own_peer_address(settings: &Settings) -> Option<&Address> {
    settings.peers.iter().find(|(id, _)| id.0 == settings.id).map(|(_, address)| address)
}

/// `HOST:PORT` of a listener; `None` for a Unix socket. The host is that in `client-announce`. Without this
/// setting, a listener on all interfaces gets that of this node in `--peers`.
fn reachable_address(settings: &Settings, listener: &Listener) -> Option<String> {
    let is_tls = matches!(listener, Listener::Tls(..));
    let (mut host, socket) = host_and_socket(&listener.address().ok()?, is_tls)?;
    let port = socket.port();
    if let Some((announced, _)) = settings.client_announce.rsplit_once(':') {
        return Some(format!("{announced}:{port}"));
    }
    if socket.ip().is_unspecified()
        && let Some((peer_host, peer_socket)) =
            own_peer_address(settings).and_then(|it| host_and_socket(it, is_tls))
        && !peer_socket.ip().is_unspecified()
    {
        if peer_socket.ip().is_loopback() {
            warn!(
                "clients on other machines can connect to port {port}, but Sentinel, cluster and etcd \
                 clients are then told to use {peer_host}: set client-announce to the HOST:PORT at which \
                 they reach this node"
            );
        }
        host = peer_host;
    }
    Some(with_port(&host, port))
}

/// The host of an address. With TLS it is the name, for which the certificate is valid. Otherwise it is the
/// IP address, because clients may not be able to look up a name that only the nodes use.
fn host_and_socket(address: &Address, is_for_tls: bool) -> Option<(String, SocketAddr)> {
    match address {
        Address::Unix(_) => None,
        Address::Tcp(endpoint) if !is_for_tls => endpoint.socket().ok().map(|it| (it.ip().to_string(), it)),
        Address::Tcp(endpoint) | Address::Tls(endpoint) => {
            Some((endpoint.host().to_owned(), endpoint.socket().ok()?))
        }
    }
}

fn with_port(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::{Action, parse};

    /// What a node with these flags announces. The ports of its listeners become P0, P1 and so on.
    fn announced(flags: &str) -> Vec<String> {
        let words: Vec<String> =
            format!("--data d --peer 127.0.0.1:0 {flags}").split(' ').map(str::to_owned).collect();
        let Ok(Action::Serve(settings)) = parse(&words, []) else { panic!("{flags} are valid") };
        let listeners = crate::serve::listen(&settings, None).unwrap();
        let Announced { clients, for_sentinel, etcd_url, .. } = Announced::new(&settings, &listeners);
        let all = std::iter::once(clients).chain(for_sentinel.into_iter().flatten());
        let mut texts: Vec<String> = all.map(|it| format!("{} {}", it.tcp, it.tls).trim().into()).collect();
        texts.extend(Some(etcd_url).filter(|url| !url.is_empty()));
        for (number, listener) in listeners.clients.iter().chain(&listeners.etcd).enumerate() {
            let port = host_and_socket(&listener.address().unwrap(), false).unwrap().1.port();
            texts.iter_mut().for_each(|it| *it = it.replace(&format!(":{port}"), &format!(":P{number}")));
        }
        texts
    }

    #[test]
    fn each_kind_of_client_is_sent_to_a_listener_with_its_role() {
        assert_eq!(announced("--client 127.0.0.1:0"), ["127.0.0.1:P0"]);
        assert_eq!(announced("--client single=127.0.0.1:0"), ["127.0.0.1:P0", "127.0.0.1:P0", ""]);
        assert_eq!(
            announced("--client single=localhost:0,sentinel=127.0.0.2:0")[2].get(..10),
            Some("127.0.0.2:")
        );
        let all = "--client sentinel=127.0.0.1:0,single=127.0.0.1:0,cluster=127.0.0.1:0";
        assert_eq!(announced(all), ["127.0.0.1:P2", "127.0.0.1:P1", "127.0.0.1:P0"]);
        assert_eq!(
            announced(&format!("{all} --client-announce outside:1")),
            ["outside:P2", "outside:P1", "outside:1"]
        );
        assert_eq!(announced(&format!("{all},127.0.0.1:0"))[1], "127.0.0.1:P3");
    }

    #[test]
    fn clients_with_tls_get_the_name_in_peers() {
        let tls = "--tls-cert c --tls-key k --tls-ca a --id 1 --peers 1=tcp:localhost:1";
        assert_eq!(
            announced(&format!("{tls} --client tcp:0.0.0.0:0,tls:0.0.0.0:0")),
            ["127.0.0.1:P0 localhost:P1"]
        );
    }

    #[test]
    fn the_etcd_port_gets_the_announced_host_unless_only_this_machine_reaches_it() {
        let flags = "--client 127.0.0.1:0 --client-announce outside:1 --etcd";
        assert_eq!(announced(&format!("{flags} 0.0.0.0:0"))[1], "http://outside:P1");
        assert_eq!(announced(&format!("{flags} 127.0.0.1:0"))[1], "http://127.0.0.1:P1");
    }
}
