//! The hosts and ports of a cluster, which `quorate setup` remembers between its runs.

use std::collections::BTreeSet;
use std::net::IpAddr;

use quorate_raft::{MEMBERS_MAX, VOTERS_MAX};
use serde_json::json;
use toml::de::{DeTable, DeValue};

/// The port for clients, unless another one is chosen.
const PORT_DEFAULT: u16 = 6379;

/// How far the other ports are above that for clients.
const HTTP_OFFSET: u16 = 1_000;
const PEER_OFFSET: u16 = 10_000;

/// The highest port for clients.
pub(super) const PORT_MAX: u16 = u16::MAX - PEER_OFFSET;

/// The port for clients of etcd.
pub(super) const ETCD_PORT: u16 = 2379;

/// The id of the first learner. With ids of their own, learners leave no gaps between those of the voters.
const FIRST_LEARNER: usize = 101;

/// The hosts that a run adds and removes.
pub(super) struct Change {
    /// The hosts of voters.
    pub(super) hosts: Vec<String>,
    pub(super) learners: Vec<String>,
    pub(super) removed: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Plan {
    /// The port for clients of Redis.
    pub(super) port: u16,
    pub(super) has_etcd: bool,
    /// The host of node 1, node 2 and so on. That of a removed node is empty, so that its id is not reused.
    hosts: Vec<String>,
    /// The hosts of the learners from [`FIRST_LEARNER`] on. That of a removed learner is empty.
    learners: Vec<String>,
    /// Further names and addresses in the certificates of all nodes.
    pub(super) aliases: BTreeSet<String>,
}

impl Plan {
    pub(super) fn new(port: Option<u16>, has_etcd: bool) -> Plan {
        Plan {
            port: port.unwrap_or(PORT_DEFAULT),
            has_etcd,
            hosts: Vec::new(),
            learners: Vec::new(),
            aliases: BTreeSet::new(),
        }
    }

    pub(super) fn http_port(&self) -> u16 {
        self.port + HTTP_OFFSET
    }

    pub(super) fn peer_port(&self) -> u16 {
        self.port + PEER_OFFSET
    }

    /// The ids and hosts of the voters.
    pub(super) fn nodes(&self) -> impl Iterator<Item = (usize, &str)> {
        numbered(1, &self.hosts).filter(|(_, host)| !host.is_empty())
    }

    /// The ids and hosts of the learners.
    pub(super) fn learners(&self) -> impl Iterator<Item = (usize, &str)> {
        numbered(FIRST_LEARNER, &self.learners).filter(|(_, host)| !host.is_empty())
    }

    /// The ids and hosts of the voters and learners.
    pub(super) fn members(&self) -> impl Iterator<Item = (usize, &str)> {
        self.nodes().chain(self.learners())
    }

    /// The host of a voter or learner, unless it was removed.
    pub(super) fn host(&self, id: usize) -> Option<&str> {
        self.members().find(|(other, _)| *other == id).map(|(_, host)| host)
    }

    /// The name of the directory with the files of a voter or learner.
    pub(super) fn directory_of(&self, id: usize) -> String {
        if id <= self.hosts.len() { format!("node{id}") } else { format!("learner{id}") }
    }

    /// The ids of the voters and learners that were removed.
    pub(super) fn removed_ids(&self) -> impl Iterator<Item = usize> {
        let all = numbered(1, &self.hosts).chain(numbered(FIRST_LEARNER, &self.learners));
        all.filter(|(_, host)| host.is_empty()).map(|(id, _)| id)
    }

    /// What the certificate of a voter or learner must be valid for.
    pub(super) fn certified_hosts(&self, id: usize) -> BTreeSet<&str> {
        let aliases = self.aliases.iter().map(String::as_str);
        self.host(id).into_iter().chain(aliases).chain(["localhost", "127.0.0.1"]).collect()
    }

    /// The entry of a voter or learner with this host.
    fn entry(&mut self, host: &str) -> Option<&mut String> {
        self.hosts.iter_mut().chain(&mut self.learners).find(|other| *other == host)
    }

    /// Gives a voter or learner another host. It keeps its id.
    pub(super) fn move_host(&mut self, old: &str, new: &str) -> Result<(), String> {
        let is_taken = self.entry(new).is_some();
        let Some(entry) = self.entry(old) else {
            return Err(format!("cannot move {old}, which is not a host of this cluster"));
        };
        if is_taken {
            return Err(format!("cannot move {old} to {new}, which has a node already"));
        }

        new.clone_into(entry);
        Ok(())
    }

    /// Removes hosts, and adds those that the cluster lacks.
    pub(super) fn change(&mut self, Change { hosts, learners, removed }: &Change) -> Result<(), String> {
        let added = || hosts.iter().chain(learners);
        let mut all = added().chain(removed).enumerate();
        if let Some((_, host)) = all.find(|(at, host)| added().take(*at).any(|other| other == *host)) {
            return Err(format!("the host {host} is named twice; each node needs its own"));
        }
        if let Some(host) = hosts.iter().find(|host| self.learners.contains(host)) {
            return Err(format!("{host} has a learner; to give it a voter, first --remove it"));
        }
        if let Some(host) = learners.iter().find(|host| self.hosts.contains(host)) {
            return Err(format!("{host} has a voter, which an application on that host can use"));
        }

        let had_hosts = self.nodes().next().is_some();
        for host in removed {
            let entry = self.entry(host);
            entry
                .ok_or_else(|| format!("cannot remove {host}, which is not a host of this cluster"))?
                .clear();
        }
        if had_hosts && self.nodes().next().is_none() {
            return Err("cannot remove all hosts: the data would be lost. Add the new hosts first".to_owned());
        }

        for (list, added) in [(&mut self.hosts, hosts), (&mut self.learners, learners)] {
            for host in added {
                if !list.contains(host) {
                    list.push(host.clone());
                }
            }
        }
        self.check()
    }

    fn check(&self) -> Result<(), String> {
        let count = self.nodes().count();
        let members = self.members().count();
        let local = self.members().filter(|(_, host)| is_loopback(host)).count();
        if count == 0 {
            Err("no HOST is given, and the directory has no cluster yet".to_owned())
        } else if count > VOTERS_MAX {
            Err(format!("these are {count} hosts, but a cluster has at most {VOTERS_MAX}"))
        } else if members > MEMBERS_MAX {
            Err(format!(
                "these are {members} hosts with the learners, but a cluster has at most {MEMBERS_MAX}"
            ))
        } else if self.hosts.len() >= FIRST_LEARNER && !self.learners.is_empty() {
            Err(format!("the ids from {FIRST_LEARNER} on are for learners; replace hosts with --move"))
        } else if local > 0 && local < members {
            Err("the other hosts cannot reach a loopback address; use the address of that machine".to_owned())
        } else if self.has_etcd && [self.port, self.http_port()].contains(&ETCD_PORT) {
            Err(format!("port {ETCD_PORT} is needed for --etcd; choose another --port"))
        } else {
            Ok(())
        }
    }

    pub(super) fn to_toml(&self) -> String {
        format!(
            "# Written by 'quorate setup'. The place of a host is its id; a removed one is empty.\n\
             hosts = {}\naliases = {}\nport = {}\netcd = {}\n\
             # The first learner has the id {FIRST_LEARNER}.\nlearners = {}\n",
            json!(self.hosts),
            json!(self.aliases),
            self.port,
            self.has_etcd,
            json!(self.learners)
        )
    }

    pub(super) fn from_toml(text: &str) -> Result<Plan, String> {
        let table = DeTable::parse(text).map_err(|error| error.message().replace('\n', "; "))?.into_inner();
        let get = |key: &str| table.get(key).map(toml::Spanned::get_ref);
        let port = get("port").and_then(DeValue::as_integer).and_then(|port| port.to_string().parse().ok());
        let port = port.filter(|port| (1..=PORT_MAX).contains(port)).ok_or("port is missing or invalid")?;
        let has_etcd = get("etcd").and_then(DeValue::as_bool).ok_or("etcd must be true or false")?;
        let host = |value: &toml::Spanned<DeValue<'_>>| match value.get_ref().as_str() {
            Some("") => Ok(String::new()),
            Some(host) => parse_host(host),
            None => Err("a host must be a text in quotes".to_owned()),
        };
        let hosts = get("hosts").and_then(DeValue::as_array).ok_or("hosts must be a list")?;
        let aliases = get("aliases").map(|it| it.as_array().ok_or("aliases must be a list")).transpose()?;
        let aliases = aliases.into_iter().flatten().map(host).collect::<Result<_, _>>()?;
        // Files of earlier releases have no learners.
        let learners =
            get("learners").map(|it| it.as_array().ok_or("learners must be a list")).transpose()?;
        let learners = learners.into_iter().flatten().map(host).collect::<Result<_, _>>()?;
        Ok(Plan {
            port,
            has_etcd,
            hosts: hosts.iter().map(host).collect::<Result<_, _>>()?,
            learners,
            aliases,
        })
    }
}

fn numbered(first: usize, hosts: &[String]) -> impl Iterator<Item = (usize, &str)> {
    (first..).zip(hosts.iter().map(String::as_str))
}

pub(super) fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// An IP address or a host name, in the one spelling by which hosts are compared.
pub(super) fn parse_host(text: &str) -> Result<String, String> {
    let host = text.trim().trim_end_matches('.').to_ascii_lowercase();
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_')
            && label.trim_matches('-') == label
    };
    // `10.0.0.256` is a mistake, and no name.
    let ends_with_number =
        host.rsplit('.').next().is_some_and(|last| last.bytes().all(|it| it.is_ascii_digit()));
    match host.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(address) if !address.is_unspecified() => Ok(address.to_string()),
        Err(_) if host.len() <= 253 && host.split('.').all(is_label) && !ends_with_number => Ok(host),
        _ => Err(format!(
            "{text:?} is not an IP address or a host name; write it without a user and a port (see --port)"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hosts(line: &str) -> Vec<String> {
        line.split_whitespace().map(|host| parse_host(host).unwrap()).collect()
    }

    fn change(added: &str, learners: &str, removed: &str) -> Change {
        Change { hosts: hosts(added), learners: hosts(learners), removed: hosts(removed) }
    }

    #[test]
    fn learners_have_ids_of_their_own_and_hosts_of_their_own() {
        let mut plan = Plan::new(None, false);
        plan.change(&change("a", "x y", "")).unwrap();
        plan.change(&change("b", "y z", "x")).unwrap();
        plan.move_host("y", "w").unwrap();
        assert_eq!(plan.members().collect::<Vec<_>>(), [(1, "a"), (2, "b"), (102, "w"), (103, "z")]);
        assert_eq!(plan.removed_ids().map(|id| plan.directory_of(id)).collect::<Vec<_>>(), ["learner101"]);
        assert_eq!(Plan::from_toml(&plan.to_toml()), Ok(plan.clone()));

        assert!(plan.move_host("a", "z").unwrap_err().contains("has a node already"));
        for (refused, part) in [
            (change("c", "c", ""), "twice"),
            (change("z", "", ""), "has a learner"),
            (change("", "a", ""), "has a voter"),
            (change("", "", "a b"), "all hosts"),
            (change("", "localhost", ""), "loopback"),
            (change("", "c d e f g h i j k l m n o", ""), "at most 16"),
        ] {
            let error = plan.clone().change(&refused).unwrap_err();
            assert!(error.contains(part), "{error}");
        }
    }

    #[test]
    fn hosts_keep_their_ids_and_no_id_is_reused() {
        let mut plan = Plan::new(None, false);
        plan.change(&change("a B. [FD00::0:3]", "", "")).unwrap();
        plan.change(&change("d b", "", "fd00::3")).unwrap();
        assert_eq!(plan.nodes().collect::<Vec<_>>(), [(1, "a"), (2, "b"), (4, "d")]);
        assert_eq!(Plan::from_toml(&plan.to_toml()), Ok(plan.clone()));
        for (added, removed, part) in [
            ("e e", "", "twice"),
            ("a", "a", "twice"),
            ("", "e", "not a host of this cluster"),
            ("e", "a b d", "all hosts"),
            ("e f g h i", "", "at most 7"),
            ("localhost", "", "loopback"),
        ] {
            let error = plan.clone().change(&change(added, "", removed)).unwrap_err();
            assert!(error.contains(part), "{error}");
        }
    }

    #[test]
    fn only_addresses_and_names_are_hosts() {
        for text in ["", "a:1", "root@a", "10.0.0.256", "0.0.0.0", "a..b", "-a", "a\"b", "a/b", "tls:a", "ä"]
        {
            assert!(parse_host(text).is_err(), "{text}");
        }
    }
}
