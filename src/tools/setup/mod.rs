//! `quorate setup`: writes the secret, certificates and settings for the hosts of a cluster, and the files
//! for its proxy, monitoring and backup.
//!
//! A later run with the same directory keeps the authority and the hosts' ids.

mod directory;
mod editable;
mod issuer;
mod nightly_backup;
mod plan;
mod secrets;
mod services;
mod settings;
mod summary;

use std::process::ExitCode;

use clap::{ArgAction, ArgMatches, Command};
use directory::{Directory, PRIVATE, PUBLIC, SCRIPT};
use editable::{EditableFiles, Outcomes};
use issuer::Issuer;
use plan::{Change, PORT_MAX, Plan, parse_host};
use quorate_base::text;
use quorate_console::arguments::{self, number, operand, option, required, switch, value, values};
use quorate_console::{Failure, check_is_local, path, show};
use quorate_store::DEFAULT_USER;
use summary::Run;

use crate::authority::Authority;

const DESCRIPTION: &str = "\
Examples:
  quorate setup cluster 10.0.0.1 10.0.0.2 10.0.0.3    the files for three hosts
  quorate setup cluster 10.0.0.4                      add a host
  quorate setup cluster --learner 10.0.0.22           a learner for the machine of an application
  quorate setup cluster --client reporting            a certificate for the user 'reporting'

Copy the directory of each node to its host, and run the script 'install' in it as root. The nodes use TLS, \
a secret and a password, and create the cluster when all of them run. See docs/run/install.md.

DIR also gets haproxy.cfg, prometheus.yml with alerts.yml, and a timer in nightly-backup. Later runs keep \
them up to date. If you have edited one, its new version goes to FILE.new.";

const NOTES: &str = "\
This command only writes files into DIR. Keep DIR private: its key ca.key can give anyone access.

Exit codes: 0 success, 64 invalid arguments, 74 input/output error";

/// The file with the [`Plan`].
const PLAN: &str = "hosts.toml";

/// The longest common name in a certificate (RFC 5280).
const NAME_BYTES_MAX: usize = 64;

/// The files that grant all permissions. The host of each voter gets a copy, and that of a learner none.
const DEFAULT_USER_FILES: [(&str, u32); 3] =
    [("password", PRIVATE), ("admin.crt", PUBLIC), ("admin.key", PRIVATE)];

/// The script that installs a voter or a learner.
const INSTALL: &str = include_str!("install.sh");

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
            option("learner", "HOST", "add a node without a vote, for an application on that host")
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
            switch("renew", "replace the certificates of nodes, tools and backup, and of each --client"),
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
    let issuer = Issuer::read(&top, matches.get_flag("renew"))?;
    // Nothing is changed if one of these is lost: the hosts could not use a new one.
    top.read("secret").and(top.read("password"))?;

    let mut notes = Vec::new();
    if matches.get_flag("new-secret") {
        notes.push(secrets::advance_secret(&top)?);
    }
    if matches.get_flag("new-password") {
        notes.push(secrets::replace_password(&top)?);
    }

    write_plan(&top, old.as_ref(), &plan)?;
    write_nodes(&top, &issuer, &plan)?;
    let clients = values::<String>(matches, "client");
    for user in &clients {
        issuer.provide(&Directory::create(top.0.join("clients"))?, user, user, &[])?;
    }
    let outcomes = write_editable_files(&top, &issuer, &plan)?;

    let run = Run {
        directory: &top.0,
        old: old.as_ref(),
        plan: &plan,
        clients: &clients,
        has_new_certificates: matches.get_flag("renew"),
        secret_notes: &notes,
        outcomes: &outcomes,
    };
    show(&run.summary())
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
    plan.change(&Change { hosts: hosts("hosts"), learners: hosts("learner"), removed: hosts("remove") })?;
    Ok(plan)
}

/// Stores the plan, and removes the certificates and scripts that it makes obsolete.
fn write_plan(top: &Directory, old: Option<&Plan>, plan: &Plan) -> Result<(), Failure> {
    // This precedes the plan, so that a run after an interruption issues these certificates, too.
    for (id, _) in plan.members() {
        if old.is_some_and(|old| old.certified_hosts(id) != plan.certified_hosts(id)) {
            top.remove(&format!("{}/node.crt", plan.directory_of(id)))?;
        }
    }
    top.write(PLAN, plan.to_toml().as_bytes(), PUBLIC)?;

    // The settings of a removed node must not be installed again.
    for id in plan.removed_ids() {
        top.remove(&format!("{}/install", plan.directory_of(id)))?;
    }
    Ok(())
}

/// Writes the files of the tools and of all voters.
fn write_nodes(top: &Directory, issuer: &Issuer, plan: &Plan) -> Result<(), Failure> {
    issuer.provide(top, "admin", DEFAULT_USER, &[])?;
    top.write("client.toml", settings::for_tools(plan, None).as_bytes(), PUBLIC)?;
    plan.nodes().try_for_each(|(id, host)| write_node(top, issuer, plan, id, host))
}

/// Creates the directory of a voter or learner, with the files that prove to others that it belongs to them.
fn write_member(top: &Directory, issuer: &Issuer, plan: &Plan, id: usize) -> Result<Directory, Failure> {
    let member = Directory::create(top.0.join(plan.directory_of(id)))?;
    let hosts = Vec::from_iter(plan.certified_hosts(id));
    // No user has a name with spaces.
    issuer.provide(&member, "node", &format!("quorate node {id}"), &hosts)?;
    member.write("ca.crt", &top.read("ca.crt")?, PUBLIC)?;
    member.write("secret", &top.read("secret")?, PRIVATE)?;
    Ok(member)
}

/// Writes all files that the host of a voter needs.
fn write_node(top: &Directory, issuer: &Issuer, plan: &Plan, id: usize, host: &str) -> Result<(), Failure> {
    let node = write_member(top, issuer, plan, id)?;
    for (name, mode) in DEFAULT_USER_FILES {
        node.write(name, &top.read(name)?, mode)?;
    }
    node.write(secrets::OLD_PASSWORDS, &top.read_or_empty(secrets::OLD_PASSWORDS)?, PRIVATE)?;
    node.write("quorate.toml", settings::for_node(plan, id, host).as_bytes(), PUBLIC)?;
    node.write("client.toml", settings::for_tools(plan, Some(id)).as_bytes(), PUBLIC)?;
    node.write("install", INSTALL.as_bytes(), SCRIPT)
}

/// Writes the files for learners, HAProxy, Prometheus and the nightly backup.
fn write_editable_files(top: &Directory, issuer: &Issuer, plan: &Plan) -> Result<Outcomes, Failure> {
    let mut files = EditableFiles::open(top)?;
    for (id, host) in plan.learners() {
        write_member(top, issuer, plan, id)?;
        let path = |name| format!("{}/{name}", plan.directory_of(id));
        files.write(&path("quorate.toml"), &settings::for_learner(plan, id, host), PUBLIC)?;
        files.write(&path("client.toml"), &settings::for_tools_of_learner(plan, host), PUBLIC)?;
        files.write(&path("install"), INSTALL, SCRIPT)?;
    }

    files.write("haproxy.cfg", &services::for_haproxy(plan), PUBLIC)?;

    secrets::provide_monitor_password(top)?;
    files.write("prometheus.yml", &services::for_prometheus(plan), PUBLIC)?;
    files.write("alerts.yml", services::ALERTS, PUBLIC)?;

    nightly_backup::write(top, issuer, plan, &mut files)?;
    Ok(files.into_outcomes())
}
