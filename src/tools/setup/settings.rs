//! The files `quorate.toml` and `client.toml` for the hosts of a plan.

use std::net::IpAddr;

use super::plan::{ETCD_PORT, Plan, is_loopback};

/// `HOST:PORT`
pub(super) fn endpoint(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// A list on one line. Hosts have no characters that TOML escapes.
fn list(texts: impl Iterator<Item = String>) -> String {
    format!("[{}]", texts.map(|text| format!("\"{text}\"")).collect::<Vec<_>>().join(", "))
}

/// Where a node listens. That is all addresses of its machine, because `host` may be that of a router, or a
/// name that `/etc/hosts` gives a loopback address.
pub(super) fn listen_host(host: &str) -> &str {
    match host.parse::<IpAddr>() {
        Ok(address) if address.is_loopback() => host,
        Ok(IpAddr::V6(_)) => "::",
        _ if host == "localhost" => host,
        _ => "0.0.0.0",
    }
}

/// The settings of a node. The script `install` replaces the line that begins with `peers = `.
pub(super) fn for_node(plan: &Plan, id: usize, host: &str) -> String {
    let listen = |port| format!("tls:{}", endpoint(listen_host(host), port));
    let peers = list(plan.nodes().map(|(id, host)| format!("{id}=tls:{}", endpoint(host, plan.peer_port()))));
    let (client, peer, http) = (listen(plan.port), listen(plan.peer_port()), listen(plan.http_port()));
    let (etcd_mark, etcd) = (if plan.has_etcd { "" } else { "#" }, listen(ETCD_PORT));
    format!(
        r#"# The settings of node {id} at {host}, by 'quorate setup'. To change them, edit
# /etc/quorate/quorate.toml on that host. 'quorate generate config' describes all settings.
id = {id}
data = "/var/lib/quorate"
auto-membership = true
peers = {peers}

peer = ["{peer}"]
client = ["single={client}"]
http = ["{http}"]
{etcd_mark}etcd = ["{etcd}"]

peer-secret-file = "/etc/quorate/secret"
password-file = "/etc/quorate/password"
tls-ca = "/etc/quorate/ca.crt"
tls-cert = "/etc/quorate/node.crt"
tls-key = "/etc/quorate/node.key"
# A client needs a password, or a certificate with the name of its user.
tls-client-certificates = "optional"
tls-certificate-users = true
"#
    )
}

/// The address of a learner for clients, which only its own machine can reach.
fn local_address(plan: &Plan, host: &str) -> String {
    format!("tls:{}", endpoint(if is_loopback(host) { host } else { "127.0.0.1" }, plan.port))
}

/// The settings of a learner. It needs no `peers`, because the leader calls it, and no `password-file`,
/// because it gets the users with the data.
pub(super) fn for_learner(plan: &Plan, id: usize, host: &str) -> String {
    let listen = |port| format!("tls:{}", endpoint(listen_host(host), port));
    let peer = listen(plan.peer_port());
    let http = listen(plan.http_port());
    let client = local_address(plan, host);

    format!(
        r#"# The settings of learner {id} at {host}, by 'quorate setup'. To change them, edit
# /etc/quorate/quorate.toml on that host. 'quorate generate config' describes all settings.
id = {id}
data = "/var/lib/quorate"
join = true

peer = ["{peer}"]
client = ["single={client}"]
http = ["{http}"]

peer-secret-file = "/etc/quorate/secret"
tls-ca = "/etc/quorate/ca.crt"
tls-cert = "/etc/quorate/node.crt"
tls-key = "/etc/quorate/node.key"
# A client needs a password, or a certificate with the name of its user.
tls-client-certificates = "optional"
tls-certificate-users = true
"#
    )
}

/// The client addresses of the voters, beginning with that of `first`.
fn client_addresses(plan: &Plan, first: Option<usize>) -> String {
    let mut nodes: Vec<(usize, &str)> = plan.nodes().collect();
    nodes.sort_by_key(|(id, _)| Some(*id) != first);
    list(nodes.iter().map(|(_, host)| format!("tls:{}", endpoint(host, plan.port))))
}

/// The options of the tools. They try the node `first` before the others.
pub(super) fn for_tools(plan: &Plan, first: Option<usize>) -> String {
    let connect = client_addresses(plan, first);
    format!(
        r#"# How 'quorate status', 'quorate cli' and the other tools reach the cluster, by 'quorate setup'.
connect = {connect}
tls-ca = "ca.crt"
# This certificate is the user 'default', which has all permissions.
tls-cert = "admin.crt"
tls-key = "admin.key"
"#
    )
}

/// The options of the tools on the machine of a learner, which log in as nobody.
pub(super) fn for_tools_of_learner(plan: &Plan, host: &str) -> String {
    let address = local_address(plan, host);
    format!(
        r#"# How 'quorate cli' reaches the learner on this machine, by 'quorate setup'. It needs
# a user and its password, as in QUORATE_USER and QUORATE_PASSWORD.
connect = ["{address}"]
tls-ca = "ca.crt"
"#
    )
}

/// The options of the nightly backup, whose certificate is that of `user`.
pub(super) fn for_backup(plan: &Plan, user: &str) -> String {
    let connect = client_addresses(plan, None);
    format!(
        r#"# How the nightly backup reaches the cluster, by 'quorate setup'.
connect = {connect}
tls-ca = "ca.crt"
# This certificate is the user '{user}', which needs only +raft.backup.
tls-cert = "backup.crt"
tls-key = "backup.key"
"#
    )
}
