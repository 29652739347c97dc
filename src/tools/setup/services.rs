//! The configurations of HAProxy and Prometheus for the hosts of a plan.
//!
//! They name other files relative to their own directory, so they work wherever these are copied together.

use serde_json::json;

use super::plan::Plan;
use super::secrets::MONITOR_PASSWORD;
use super::settings::endpoint;

/// The rules of packaging/monitoring.
pub(super) const ALERTS: &str = include_str!("alerts.yml");

/// `haproxy.cfg`. The proxy has no key and no password: TLS ends at the nodes.
pub(super) fn for_haproxy(plan: &Plan) -> String {
    let server = |(id, host)| format!("    server node{id} {}\n", endpoint(host, plan.port));
    let servers: String = plan.nodes().map(server).collect();
    let port = plan.port;
    let http_port = plan.http_port();

    format!(
        r#"# One address for all nodes, by 'quorate setup', which keeps your edits. It needs
# HAProxy 2.4 or later, and ca.crt in the directory of this file. See docs/build/connect.md.

global
    maxconn 8000
    user haproxy
    group haproxy
    default-path config

defaults
    mode tcp
    timeout connect 500ms
    # Subscribers and blocked clients can be silent for a long time. Keepalives find those that are gone.
    timeout client 24d
    timeout server 24d
    option tcpka
    # If a node refuses a connection, try the next one.
    retries 3
    option redispatch 1

listen quorate
    # Clients speak TLS with the nodes, whose certificates are also valid for 127.0.0.1. For another address,
    # use 'quorate setup --alias'. On the host of a node, choose another port.
    bind 127.0.0.1:{port}
    # Every node takes every command, so the proxy does not look for the leader.
    balance roundrobin
    option httpchk GET /readyz
    default-server check port {http_port} check-ssl verify required ca-file ca.crt
    # Closes the connections to a node that is frozen or has no leader, so that their clients reconnect.
    default-server inter 500ms fall 2 rise 1 on-marked-down shutdown-sessions
    # Names are looked up at each start and reload. One that is unknown leaves out only its node.
    default-server init-addr libc,none
{servers}"#
    )
}

/// `prometheus.yml`
pub(super) fn for_prometheus(plan: &Plan) -> String {
    let target = |(_, host)| format!("          - {}\n", json!(endpoint(host, plan.http_port())));
    let targets: String = plan.members().map(target).collect();

    format!(
        r#"# Prometheus for this cluster, by 'quorate setup', which keeps your edits. It needs alerts.yml,
# ca.crt and {MONITOR_PASSWORD} in the directory of this file. See docs/run/monitor.md.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

alerting:
  alertmanagers:
    - static_configs:
        - targets: ["localhost:9093"]

scrape_configs:
  # The alerts need a job for each cluster or shard, with a name that begins with "quorate".
  - job_name: quorate
    scheme: https
    tls_config:
      ca_file: ca.crt
    basic_auth:
      username: monitor
      password_file: {MONITOR_PASSWORD}
    static_configs:
      - targets:
{targets}        # With this label, an alert fires if 'quorate backup --follow' has never reached the cluster:
        # labels: {{ archive: expected }}
"#
    )
}
