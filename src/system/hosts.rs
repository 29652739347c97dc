//! Looks up host names.
//!
//! The static program cannot load the modules in /etc/nsswitch.conf, such as that for mDNS, and uses only
//! /etc/hosts and DNS (packaging/static_hosts.c). For a name that these lack, it runs `getent`.

use std::net::{SocketAddr, ToSocketAddrs};
use std::process::Command;
use std::{fs, io};

/// The addresses of `HOST:PORT`, possibly with repetitions.
///
/// # Errors
///
/// Those of the resolver.
pub fn look_up(host_and_port: &str) -> io::Result<Vec<SocketAddr>> {
    match host_and_port.to_socket_addrs() {
        Err(error) if is_static() && has_other_sources() => ask_getent(host_and_port).ok_or(error),
        found => found.map(Iterator::collect),
    }
}

/// The crates are compiled once for both programs, so `cfg!` cannot tell.
fn is_static() -> bool {
    fs::read_to_string("/proc/self/maps").is_ok_and(|maps| !maps.contains("/libc.so"))
}

fn has_other_sources() -> bool {
    let text = fs::read_to_string("/etc/nsswitch.conf").unwrap_or_default();
    let mut sources =
        text.lines().filter_map(|line| line.strip_prefix("hosts:")).flat_map(str::split_whitespace);
    sources.any(|source| !["files", "dns"].contains(&source))
}

fn ask_getent(host_and_port: &str) -> Option<Vec<SocketAddr>> {
    let (host, port) = host_and_port.rsplit_once(':')?;
    let port = port.parse().ok()?;
    let output = Command::new("getent").args(["--", "ahosts", host]).output().ok()?;
    let address = |line: &str| Some(SocketAddr::new(line.split(' ').next()?.parse().ok()?, port));
    output
        .status
        .success()
        .then(|| String::from_utf8_lossy(&output.stdout).lines().filter_map(address).collect())
}
