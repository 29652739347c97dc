//! Which server a source is, and whether it receives all writes of its clients.

use quorate_console::Failure;
use quorate_net::Address;

use super::connection::Server;
use super::syntax::field;

/// Distinguishes a source from others, also after it has restarted. A path or a loopback address means
/// another server on each machine, so the text names this machine.
pub(super) fn identify(address: &Address) -> String {
    let address = match address {
        Address::Unix(path) => Address::Unix(std::path::absolute(path).unwrap_or_else(|_| path.clone())),
        other => other.clone(),
    };
    format!("{address} (from {})", quorate_system::process::host_name())
}

/// Checks that no client can write anywhere when this server stops its writes. `info` is its reply to INFO.
pub(super) fn check_is_primary(address: &Address, info: &str) -> Result<(), Failure> {
    if field(info, "role") == Some("master") {
        return Ok(());
    }
    let primary = field(info, "master_host").zip(field(info, "master_port"));
    let primary = primary.map(|(host, port)| format!(" ({host}, port {port})")).unwrap_or_default();
    let text = format!(
        "{address} is a replica, so it cannot stop the writes. Use --switch with its primary{primary}"
    );
    Err(Failure::usage_of("import", text))
}

/// Sentinel would replace a server that stops writes, and clients would continue with another one.
pub(super) fn check_sentinel(source: &mut Server) -> Result<(), Failure> {
    // Without permission for this command, nothing is known about Sentinel.
    let clients = source.request(&[b"CLIENT", b"LIST"])?;
    if clients.text().is_some_and(|clients| clients.contains(" name=sentinel-")) {
        let text = "Sentinel watches the server, and would replace it during the switch. First run this on \
                    each Sentinel: redis-cli -p 26379 SENTINEL REMOVE NAME";
        return Err(Failure::usage_of("import", text));
    }
    Ok(())
}
