//! The files `quorate.toml` and `client.toml` for the hosts of a plan.

use std::net::IpAddr;

use super::plan::{ETCD_PORT, Plan};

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

/// The options of the tools. They try the node `first` before the others.
pub(super) fn for_tools(plan: &Plan, first: Option<usize>) -> String {
    let mut nodes: Vec<(usize, &str)> = plan.nodes().collect();
    nodes.sort_by_key(|(id, _)| Some(*id) != first);
    let connect = list(nodes.iter().map(|(_, host)| format!("tls:{}", endpoint(host, plan.port))));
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
