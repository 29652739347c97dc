//! `quorate setup`: writes the secret, certificates and settings for the hosts of a cluster.
//!
//! A later run with the same directory keeps the authority and the hosts' ids.

mod directory;
mod plan;
mod secrets;
mod settings;

use std::process::ExitCode;

use clap::{ArgAction, ArgMatches, Command};
use directory::{Directory, PRIVATE, PUBLIC, SCRIPT};
use plan::{PORT_MAX, Plan, parse_host};
use quorate_base::text;
use quorate_console::arguments::{self, number, operand, option, required, switch, value, values};
use quorate_console::{Failure, check_is_local, path, shell_path, show};
use quorate_net::TlsFiles;
use quorate_store::DEFAULT_USER;

use crate::authority::Authority;

const DESCRIPTION: &str = "\
Examples:
  quorate setup cluster 10.0.0.1 10.0.0.2 10.0.0.3    the files for three hosts
  quorate setup cluster 10.0.0.4                      add a host
  quorate setup cluster --client reporting            a certificate for the user 'reporting'

Copy the directory of each node to its host, and run the script 'install' in it as root. The nodes use TLS, \
a secret and a password, and create the cluster when all of them run. See docs/installation.md.";

const NOTES: &str = "\
This command only writes files into DIR. Keep DIR private: its key ca.key can give anyone access.

Exit codes: 0 success, 64 invalid arguments, 74 input/output error";

/// The file with the [`Plan`].
const PLAN: &str = "hosts.toml";

/// How long the certificates of nodes and clients are valid.
const CERTIFICATE_YEARS: u32 = 5;

/// The longest common name in a certificate (RFC 5280).
const NAME_BYTES_MAX: usize = 64;

/// The files of which each host gets a copy.
const SHARED: [(&str, u32); 5] = [
    ("ca.crt", PUBLIC),
    ("secret", PRIVATE),
    ("password", PRIVATE),
    ("admin.crt", PUBLIC),
    ("admin.key", PRIVATE),
];

/// The command line.
pub fn command() -> Command {
    let hosts = |text: &str| text.split(',').map(parse_host).collect::<Result<Vec<_>, _>>();
    let port = "port for clients (default: 6379); that for HTTP is 1000 higher, and that for nodes 10000";
    let client = "write a certificate for this user to DIR/clients, unless it has one";
    arguments::command("setup", "write the secret, certificates and settings for the hosts of a cluster")
        .before_help(DESCRIPTION)
        .args([
            operand("directory", "DIR", "where the files are written; later runs need the same")
                .required(true),
            operand("hosts", "HOST", "IP address or name at which nodes and clients reach a host")
                .value_parser(hosts)
                .action(ArgAction::Append),
            option("remove", "HOST", "remove this host from the settings of the others")
                .value_parser(hosts)
                .action(ArgAction::Append),
            option("move", "OLD=NEW", "give a host another address or name; its node keeps its data")
                .value_parser(parse_move)
                .action(ArgAction::Append),
            option("alias", "HOST", "add a name or address to all certificates, as that of a load balancer")
                .value_parser(hosts)
                .action(ArgAction::Append),
            switch("new-password", "write another password, and print the commands that set it"),
            switch("new-secret", "take the next of three steps to another secret of the nodes"),
            option("client", "USER", client).value_parser(parse_user).action(ArgAction::Append),
            switch("renew", "replace the certificates of the nodes, of the tools, and of each --client"),
            number("port", 1..=PORT_MAX, port),
            switch("etcd", "also listen for clients of the etcd API, at port 2379"),
        ])
        .after_help(NOTES)
}

fn parse_move(text: &str) -> Result<(String, String), String> {
    let (old, new) = text.split_once('=').ok_or_else(|| format!("--move is {text:?}, must be OLD=NEW"))?;
    Ok((parse_host(old)?, parse_host(new)?))
}

/// The name of a user that is also that of a file.
fn parse_user(text: &str) -> Result<String, String> {
    let is_valid = text.starts_with(char::is_alphanumeric)
        && text.len() <= NAME_BYTES_MAX
        && text.chars().all(|letter| letter.is_alphanumeric() || "-_.:@".contains(letter));
    is_valid.then(|| text.to_owned()).ok_or_else(|| {
        format!(
            "--client is {text:?}, must be up to {NAME_BYTES_MAX} letters, digits and -_.:@ after the first"
        )
    })
}

fn usage(message: String) -> Failure {
    Failure::usage_of("setup", message)
}

/// Runs the command.
pub fn run(matches: &ArgMatches) -> Result<ExitCode, Failure> {
    let name = required::<String>(matches, "directory");
    check_is_local(&name)?;
    let top = Directory(path(&name));
    let old = read_plan(&top)?;
    if old.is_none() && !top.0.exists() && name.parse::<std::net::IpAddr>().is_ok() {
        return Err(usage(format!("{name} is an address; the first argument is a directory for the files")));
    }
    let plan = changed_plan(old.as_ref(), matches).map_err(usage)?;
    let top = Directory::create(top.0)?;
    if old.is_none() {
        top.write_identity("ca", &Authority::new()?.1)?;
        secrets::create(&top)?;
    }
    let issuer = Issuer { authority: read_authority(&top)?, renews: matches.get_flag("renew") };
    // Nothing is changed if one of these is lost: the hosts could not use a new one.
    top.read("secret").and(top.read("password"))?;
    let mut notes = Vec::new();
    if matches.get_flag("new-secret") {
        notes.push(secrets::advance_secret(&top)?);
    }
    if matches.get_flag("new-password") {
        notes.push(secrets::replace_password(&top)?);
    }
    // This precedes the plan, so that a run after an interruption issues these certificates, too.
    for (id, _) in plan.nodes() {
        if old.as_ref().is_some_and(|old| old.certified_hosts(id) != plan.certified_hosts(id)) {
            top.remove(&format!("node{id}/node.crt"))?;
        }
    }
    top.write(PLAN, plan.to_toml().as_bytes(), PUBLIC)?;
    issuer.provide(&top, "admin", DEFAULT_USER, &[])?;
    top.write("client.toml", settings::for_tools(&plan, None).as_bytes(), PUBLIC)?;
    for (id, host) in plan.nodes() {
        write_node(&top, &issuer, &plan, id, host)?;
    }
    for id in plan.removed_ids() {
        // The settings of a removed node must not be installed again.
        Directory(top.0.join(format!("node{id}"))).remove("install")?;
    }
    let clients = values::<String>(matches, "client");
    for user in &clients {
        issuer.provide(&Directory::create(top.0.join("clients"))?, user, user, &[])?;
    }
    let summary = summary(&top, old.as_ref(), &plan, &clients, issuer.renews || !notes.is_empty());
    show(&notes.iter().fold(summary, |text, note| format!("{text}\n{note}\n")))
}

/// The plan of an earlier run; `None` for a new cluster.
fn read_plan(top: &Directory) -> Result<Option<Plan>, Failure> {
    if top.is_empty()? {
        return Ok(None);
    }
    let file = top.0.join(PLAN);
    if !top.has(PLAN) {
        return Err(usage(format!(
            "{} is not empty, and has no {PLAN}; name a new directory",
            top.0.display()
        )));
    }
    let bytes = top.read(PLAN)?;
    let text = text::decode(&bytes).map_err(|error| format!("line {} is not valid UTF-8", error.line));
    let plan = text.and_then(|text| Plan::from_toml(&text));
    plan.map(Some).map_err(|error| usage(format!("{}: {error}", file.display())))
}

fn changed_plan(old: Option<&Plan>, matches: &ArgMatches) -> Result<Plan, String> {
    let (port, has_etcd) = (value::<u16>(matches, "port"), matches.get_flag("etcd"));
    let mut plan = old.cloned().unwrap_or_else(|| Plan::new(port, has_etcd));
    if port.is_some_and(|port| port != plan.port) || (has_etcd && !plan.has_etcd) {
        let text =
            "--port and --etcd are for a new cluster; edit /etc/quorate/quorate.toml on the hosts instead";
        return Err(text.to_owned());
    }
    let hosts = |name| values::<Vec<String>>(matches, name).concat();
    if old.is_none() && (matches.get_flag("new-secret") || matches.get_flag("new-password")) {
        return Err("--new-secret and --new-password need the directory of an earlier run".to_owned());
    }
    for (from, to) in values::<(String, String)>(matches, "move") {
        plan.move_host(&from, &to)?;
    }
    plan.aliases.extend(hosts("alias"));
    plan.change(&hosts("hosts"), &hosts("remove"))?;
    Ok(plan)
}

fn read_authority(top: &Directory) -> Result<Authority, Failure> {
    let files =
        TlsFiles { certificate: top.0.join("ca.crt"), key: top.0.join("ca.key"), ..TlsFiles::default() };
    let (name, key) = files.name_and_key().map_err(Failure::io)?;
    name.and_then(|name| Authority::of(&name, &key)).ok_or_else(|| {
        usage(format!(
            "ca.crt and ca.key in {} are not those that this command has created; for another authority, see \
             docs/security.md",
            top.0.display()
        ))
    })
}

/// Writes the certificates that are missing.
struct Issuer {
    authority: Authority,
    /// Whether existing certificates are replaced.
    renews: bool,
}

impl Issuer {
    fn provide(&self, directory: &Directory, file: &str, name: &str, hosts: &[&str]) -> Result<(), Failure> {
        if directory.has_identity(file) && !self.renews {
            return Ok(());
        }
        directory.write_identity(file, &self.authority.issue(name, hosts, CERTIFICATE_YEARS)?)
    }
}

/// Writes all files that a host needs.
fn write_node(top: &Directory, issuer: &Issuer, plan: &Plan, id: usize, host: &str) -> Result<(), Failure> {
    let node = Directory::create(top.0.join(format!("node{id}")))?;
    let hosts = Vec::from_iter(plan.certified_hosts(id));
    // No user has a name with spaces.
    issuer.provide(&node, "node", &format!("quorate node {id}"), &hosts)?;
    for (name, mode) in SHARED {
        node.write(name, &top.read(name)?, mode)?;
    }
    node.write(secrets::OLD_PASSWORDS, &top.read_or_empty(secrets::OLD_PASSWORDS)?, PRIVATE)?;
    node.write("quorate.toml", settings::for_node(plan, id, host).as_bytes(), PUBLIC)?;
    node.write("client.toml", settings::for_tools(plan, Some(id)).as_bytes(), PUBLIC)?;
    node.write("install", include_bytes!("install.sh"), SCRIPT)
}

/// What was written, and what to do next.
fn summary(top: &Directory, old: Option<&Plan>, plan: &Plan, clients: &[String], is_renewed: bool) -> String {
    let file = |name: &str| shell_path(&top.0.join(name));
    let mut lines = Vec::new();
    for (id, host) in plan.nodes() {
        let is_added = old.is_some_and(|old| old.nodes().all(|(other, _)| other != id));
        lines.push(format!(
            "{}  for {host}{}",
            file(&format!("node{id}")),
            if is_added { " (new)" } else { "" }
        ));
    }
    for user in clients {
        lines.push(format!("{}  for the user {user}, with its .key", file(&format!("clients/{user}.crt"))));
    }
    let install = "Copy each node's directory to its host, and run its script 'install' there as root";
    match old {
        None => lines.push(format!(
            "\n{install}.\nClients need {} and {}. Keep the directory, and keep it private.",
            file("ca.crt"),
            file("password")
        )),
        Some(old) if old != plan || is_renewed => {
            let order = "on one host after the other, when 'quorate status' shows no problem";
            lines.push(format!("\n{install},\n{order}."));
            lines.extend(old.nodes().filter_map(|(id, host)| step_for_former_host(plan, id, host)));
        }
        Some(_) => {}
    }
    if old != Some(plan) && plan.nodes().count() < 3 {
        lines.push("With fewer than three hosts, the cluster stops when one fails.".to_owned());
    }
    lines.join("\n") + "\n"
}

/// What to do if a node is no longer at this host.
fn step_for_former_host(plan: &Plan, id: usize, host: &str) -> Option<String> {
    let Some((_, new)) = plan.nodes().find(|(other, _)| *other == id) else {
        return Some(format!("Then run 'systemctl disable --now quorate' on {host}."));
    };
    let [from, to] = [host, new].map(|host| settings::endpoint(settings::listen_host(host), plan.port));
    let listeners = match from == to {
        true => String::new(),
        false => {
            format!(" In its /etc/quorate/quorate.toml, first change {from} to {to}, and so for all ports.")
        }
    };
    (new != host).then(|| format!("Begin with {new}, whatever 'quorate status' shows.{listeners}"))
}
