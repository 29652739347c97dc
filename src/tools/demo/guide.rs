//! The instructions that a demo prints when its nodes are ready.

use quorate_console::shell_path;

use super::layout::{Layout, NodeLayout};
use super::process::NodeProcess;

/// Instructions with commands to copy and paste.
pub(super) fn guide(layout: &Layout, nodes: &[NodeProcess]) -> String {
    let (first, program) = (&layout.nodes[0], shell_path(&layout.program));
    let row = |node: &NodeProcess| {
        let NodeLayout { id, ports, .. } = node.layout();
        let (process, socket) = (node.process_id(), node.layout().client_socket());
        format!("  node {id}  pid {process}  port {}  {}\n", ports.client, socket.display())
    };
    let rows: String = nodes.iter().map(row).collect();
    let addresses: Vec<String> = layout.nodes.iter().map(|node| node.client_address().to_string()).collect();
    let (port, socket) = (first.ports.client, first.client_socket());
    let dashboard = first.ports.http.map(|port| format!("The dashboard: http://127.0.0.1:{port}/\n\n"));
    // The options with which each client uses TLS, and the scheme of URLs.
    let (redis_cli_tls, quorate_tls, python_tls, scheme) = match &layout.ca {
        None => (String::new(), String::new(), String::new(), "redis"),
        Some(ca) => {
            // A text in JSON is valid Python.
            let python_tls = format!(", ssl=True, ssl_ca_certs={}", serde_json::json!(ca.to_string_lossy()));
            let ca = shell_path(ca);
            (format!(" --tls --cacert {ca}"), format!(" --tls-ca {ca}"), python_tls, "rediss")
        }
    };
    // The same for cluster mode.
    let (rule, flag, python, rust) = match layout.has_shards() {
        false => ("Every node accepts every command", "", "Redis(", "Client::open("),
        true => (
            "Each shard has a part of the keys, so clients need cluster mode",
            " -c",
            "RedisCluster(host=\"127.0.0.1\", ",
            "cluster::ClusterClient::new([",
        ),
    };
    let rust_end = if layout.has_shards() { "])" } else { ")" };
    format!(
        "\n{} nodes are running; their data and logs are in {}\n\n{rows}\n\
         {rule}. To talk to node 1:\n\n  \
         redis-cli{flag}{redis_cli_tls} -p {port}\n  \
         redis-cli{flag} -s {}\n  \
         {program} cli{flag}{quorate_tls} --connect {}\n  \
         {program} status --watch{quorate_tls} --connect {}\n\n  \
         Python  redis.{python}port={port}{python_tls})\n  \
         Rust    redis::{rust}\"{scheme}://127.0.0.1:{port}/\"{rust_end}\n\n\
         {}{}{}To see a failover, kill the leader (kill -9 PID) while you write through another node.\n\
         Ctrl-C stops the nodes; the next start uses the same data.\n\n",
        nodes.len(),
        layout.directory.display(),
        shell_path(&socket),
        addresses[0],
        addresses[..layout.shard_size].join(","),
        single_guide(layout, scheme),
        etcd_guide(layout),
        dashboard.unwrap_or_default(),
    )
}

/// The addresses with the role `single`. Empty if there are none.
fn single_guide(layout: &Layout, scheme: &str) -> String {
    let ports = layout.nodes.iter().filter_map(|node| node.ports.single);
    let urls: Vec<String> = ports.map(|port| format!("{scheme}://127.0.0.1:{port}")).collect();
    if urls.is_empty() {
        return String::new();
    }
    format!(
        "For applications, the cluster is one Redis server at each of these:\n\n  {}\n\n",
        urls.join("\n  ")
    )
}

/// The command for etcd's client. Empty without `--etcd`.
fn etcd_guide(layout: &Layout) -> String {
    let (scheme, tls) = match &layout.ca {
        None => ("http", String::new()),
        Some(ca) => ("https", format!(" --cacert {}", shell_path(ca))),
    };
    let ports = layout.nodes.iter().filter_map(|node| node.ports.etcd);
    let endpoints: Vec<String> = ports.map(|port| format!("{scheme}://127.0.0.1:{port}")).collect();
    if endpoints.is_empty() {
        return String::new();
    }
    format!("The etcd API:\n\n  etcdctl{tls} --endpoints {} put greeting hello\n\n", endpoints.join(","))
}
