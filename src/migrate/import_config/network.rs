//! Converts the listen addresses, and the settings for TLS.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use quorate_base::escape::is_printable;
use quorate_console::Failure;
use quorate_net::{Address, Url, is_host_name};

use super::output::Output;
use super::source::{Directive, Source};

/// Settings for TLS that a node lacks, and the consequence.
const MISSING_FOR_TLS: &[(&str, &str)] = &[
    ("tls-ca-cert-dir", "put the certificates into one file, and set tls-ca"),
    ("tls-key-file-pass", "a node needs a key that is not encrypted"),
    ("tls-ciphers", "a node has a fixed list of ciphers"),
    ("tls-ciphersuites", "a node has a fixed list of ciphers"),
];

/// `binds_like_redis`: whether the node will accept only IPv6 at `[::]`.
pub(super) fn convert(
    source: &mut Source,
    binds_like_redis: bool,
    output: &mut Output,
) -> Result<(), Failure> {
    let cause = ["bind", "port"].iter().find_map(|name| source.settings.get(*name)).cloned();
    let mut port = |name, default: u16| {
        let port = source.take(name, "a number up to 65535", |text| text.parse().ok())?;
        Ok(Some(port.unwrap_or(default)).filter(|port| *port != 0))
    };
    let (tcp, tls) = (port("port", 6379)?, port("tls-port", 0)?);
    let hosts = match source.settings.remove("bind") {
        Some(bind) if tcp.or(tls).is_some() => hosts(&bind, binds_like_redis, output)?,
        _ => vec![Ipv4Addr::UNSPECIFIED.to_string()],
    };
    let mut addresses = Vec::new();
    for host in hosts {
        addresses.extend(tcp.iter().map(|port| format!("tcp:{host}:{port}")));
        addresses.extend(tls.iter().map(|port| format!("tls:{host}:{port}")));
    }
    if let Some((directive, path)) = take_path(source, "unixsocket", output)? {
        let address = format!("unix:{path}");
        // A comma would begin another address.
        match Address::parse_only(&address, Url::Redis) {
            Ok(_) if !path.contains(',') => addresses.push(address),
            _ => output
                .problem(&directive, "a node cannot listen at this path; choose a short one without commas"),
        }
    }
    if let Some(cause) = cause.filter(|_| addresses.is_empty()) {
        output.problem(&cause, "there is no address for clients");
    }
    output.set("client", addresses, "change this while Redis still uses the addresses");
    let octal = |text: &str| u32::from_str_radix(text, 8).ok().filter(|mode| *mode <= 0o777);
    if let Some(mode) = source.take("unixsocketperm", "an octal number up to 777", octal)? {
        output.set("unixsocketperm", format!("{mode:o}"), "");
    }
    let seconds = |text: &str| text.parse::<i32>().ok().filter(|seconds| *seconds >= 0);
    if let Some(seconds) = source.take("tcp-keepalive", "a number of seconds", seconds)? {
        output.set("tcp-keepalive", seconds, "");
    }
    if tls.is_some() { convert_tls(source, output) } else { Ok(()) }
}

/// The hosts in the setting `bind`, as they are written in addresses.
fn hosts(bind: &Directive, binds_like_redis: bool, output: &mut Output) -> Result<Vec<String>, Failure> {
    let (mut required, mut optional) = (Vec::new(), Vec::new());
    for word in bind.values()? {
        let name = word.strip_prefix('-').unwrap_or(&word);
        let host = match (name, name.parse()) {
            ("*", _) => Ipv4Addr::UNSPECIFIED.to_string(),
            ("::*", _) => format!("[{}]", Ipv6Addr::UNSPECIFIED),
            (_, Ok(IpAddr::V6(address))) => format!("[{address}]"),
            _ if is_host_name(name) => name.to_owned(),
            _ => {
                output.problem(bind, &format!("{name:?} is not an IP address or a host name"));
                continue;
            }
        };
        if word.starts_with('-') { optional.push(host) } else { required.push(host) }
    }
    // Redis ignores addresses with a minus if the machine does not have them. A node would not start.
    if required.is_empty() {
        required = optional;
    } else if !optional.is_empty() {
        output.note(&format!("optional addresses; add those that this machine has: {}", optional.join(", ")));
    }
    let is_ipv6_only = binds_like_redis || required.iter().any(|host| host.parse::<Ipv4Addr>().is_ok());
    if let Some(all) = required.iter_mut().find(|host| *host == "[::]").filter(|_| !is_ipv6_only) {
        *all = format!("[{}]", Ipv6Addr::LOCALHOST);
        let text =
            "at [::], a node accepts IPv4 too, so [::1] is used; add tcp:127.0.0.1 to use [::] for IPv6 only";
        output.problem(bind, text);
    }
    Ok(required)
}

fn convert_tls(source: &mut Source, output: &mut Output) -> Result<(), Failure> {
    for (theirs, ours) in
        [("tls-cert-file", "tls-cert"), ("tls-key-file", "tls-key"), ("tls-ca-cert-file", "tls-ca")]
    {
        if let Some((_, path)) = take_path(source, theirs, output)? {
            output.set(ours, path, "");
        }
    }
    let certificates = match source.take_choice("tls-auth-clients", &["yes", "no", "optional"])? {
        Some("no") => "none",
        Some("optional") => "optional",
        _ => "required",
    };
    output.set("tls-client-certificates", certificates, "");
    for (name, consequence) in MISSING_FOR_TLS {
        if let Some(directive) = source.take_used(name)? {
            output.problem(&directive, &format!("{name} is not supported: {consequence}"));
        }
    }
    if let Some(directive) = source.take_used("tls-protocols")? {
        let versions = directive.values()?;
        if !["tlsv1.2", "tlsv1.3"].iter().all(|ours| versions.iter().any(|theirs| theirs == ours)) {
            output.problem(&directive, "tls-protocols is not supported: a node accepts TLS 1.2 and 1.3");
        }
    }
    if let Some(directive) = source.take_used("tls-auth-clients-user")? {
        match &directive.values()?[..] {
            [field] if field == "cn" && certificates != "none" => {
                output.set("tls-certificate-users", true, "");
            }
            [field] if field == "cn" || field == "off" => {}
            _ => output.problem(&directive, "tls-auth-clients-user is only supported with CN"),
        }
    }
    Ok(())
}

/// Removes a setting with a path, which may be relative to the directory of Redis.
fn take_path(
    source: &mut Source,
    name: &str,
    output: &mut Output,
) -> Result<Option<(Directive, String)>, Failure> {
    let Some(directive) = source.take_used(name)? else { return Ok(None) };
    let path = directive.path()?;
    let path = if source.directory.is_absolute() { source.directory.join(path) } else { path.to_owned() };
    // The settings of a node remove spaces at the ends of a path.
    match path.to_str().filter(|text| text.chars().all(is_printable) && text.trim() == *text) {
        Some(text) => Ok(Some((directive, text.to_owned()))),
        None => {
            output
                .problem(&directive, &format!("the path in {name} has unusual characters; rename the file"));
            Ok(None)
        }
    }
}
