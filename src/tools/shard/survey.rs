//! Asks all nodes of a cluster what would break if it became a shard.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_client::{
    RequestError, ShardClient, is_same_cluster, parse_client_addresses, parse_database, parse_info,
    reported_address,
};
use quorate_console::show_seconds;
use quorate_net::Address;
use quorate_store::Database;

use super::requests::repeat;

/// Older requests are not reported.
const RECENT_SECONDS: u64 = 86_400;

/// The fields of INFO.
pub(super) type Info = BTreeMap<String, String>;

/// What the nodes of a cluster have reported.
#[derive(Debug, Default)]
pub(super) struct Survey {
    /// That of the node that the user has named comes first.
    pub(super) infos: Vec<Info>,
    /// The ids of the nodes without an address that clients can use.
    without_address: Vec<u16>,
    /// The nodes that have not replied, with the cause.
    silent: Vec<String>,
}

/// Something that would break.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Finding {
    pub(super) text: String,
    /// Whether `--force` overrides it.
    pub(super) can_be_forced: bool,
}

fn warning(text: String) -> Finding {
    Finding { text, can_be_forced: true }
}

pub(super) fn obstacle(text: String) -> Finding {
    Finding { text, can_be_forced: false }
}

fn ago(seconds: u64) -> String {
    format!("{} ago", show_seconds(seconds))
}

fn info(client: &mut ShardClient) -> Result<Info, RequestError> {
    Ok(parse_info(&client.request(&["INFO", "all"])?.text().unwrap_or_default()))
}

/// The ids and client addresses of the nodes in the cluster or shard whose node has sent `info`.
fn nodes(client: &mut ShardClient, info: &Info) -> Result<Vec<(u16, String)>, RequestError> {
    if let Some(listed) = parse_client_addresses(info) {
        return Ok(listed.into_iter().map(|(id, address)| (id, address.to_owned())).collect());
    }
    let parse = |line: &str| {
        let [name, endpoint, _, ..] = line.split(' ').collect::<Vec<_>>()[..] else { return None };
        let id = name.get(8..).and_then(|digits| u16::from_str_radix(digits, 16).ok()).unwrap_or(0);
        Some((id, endpoint.split('@').next().unwrap_or_default().to_owned()))
    };
    // The name of a node begins with the id of its shard.
    let shard = info.get("shard").map_or("", String::as_str);
    let lines = client.request(&["CLUSTER", "NODES"])?.text().unwrap_or_default();
    Ok(lines.lines().filter(|line| line.starts_with(shard)).filter_map(parse).collect())
}

impl Survey {
    /// Queries the nodes of the cluster to which `client` is connected.
    pub(super) fn of(client: &mut ShardClient, timeout: Duration) -> Result<Survey, RequestError> {
        let own = repeat(timeout, || info(client))?;
        let nodes = repeat(timeout, || nodes(client, &own))?;
        let (first, mut survey) = (&client.addresses()[0], Survey { infos: vec![own], ..Survey::default() });
        for (id, endpoint) in nodes {
            match reported_address(&endpoint, matches!(first, Address::Tls(_)), first) {
                None => survey.without_address.push(id),
                Some(_) if survey.infos[0].get("node") == Some(&id.to_string()) => {}
                Some(address) => match info(&mut ShardClient::new(vec![address.clone()], client.access())) {
                    Ok(info) if is_same_cluster(&info, &survey.infos[0]) => {
                        survey.infos.push(info);
                    }
                    Ok(_) => survey.silent.push(format!("node {id}: {address} belongs to another cluster")),
                    Err(error) => survey.silent.push(format!("node {id}: {error}")),
                },
            }
        }
        Ok(survey)
    }

    /// Whether both have the same members with the same peer addresses.
    pub(super) fn is_same_cluster(&self, other: &Survey) -> bool {
        let identity = |survey: &Survey| {
            let fields = survey.infos[0].iter().filter(|(name, _)| name.starts_with("member"));
            fields.map(|(_, value)| value.clone()).collect::<Vec<_>>()
        };
        identity(self) == identity(other)
    }

    /// The numbers and sizes of the databases that have keys.
    fn databases(&self) -> impl Iterator<Item = (&str, u64)> {
        self.infos[0].iter().filter_map(|(name, text)| parse_database(name, text))
    }

    /// A field of the first node; 0 if it is missing.
    pub(super) fn number(&self, field: &str) -> u64 {
        self.infos[0].get(field).and_then(|text| text.parse().ok()).unwrap_or(0)
    }

    pub(super) fn keys(&self) -> u64 {
        self.databases().map(|(_, keys)| keys).sum()
    }

    /// What would break if this cluster became the first shard.
    pub(super) fn findings_for_first(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        for (number, keys) in self.databases().filter(|(number, _)| *number != "0") {
            let is_etcd = number == Database::ETCD.number().to_string();
            let more = if is_etcd { ", and no etcd API, which uses this database" } else { "" };
            findings.push(obstacle(format!(
                "database {number} has {keys} keys; shards have only database 0{more}"
            )));
        }
        let etcd = self.infos.iter().filter_map(|info| info.get("etcd_request_seconds_ago")?.parse().ok());
        if let Some(seconds) = etcd.min().filter(|seconds| *seconds < RECENT_SECONDS) {
            findings.push(warning(format!("the etcd API was used {}; shards do not have it", ago(seconds))));
        }
        let mut commands: BTreeMap<String, u64> = BTreeMap::new();
        let lists = self.infos.iter().filter_map(|info| info.get("cross_slot_seconds_ago"));
        for (name, seconds) in lists.flat_map(|list| list.split(',')).filter_map(|it| it.split_once('=')) {
            if let Some(seconds) = seconds.parse().ok().filter(|seconds| *seconds < RECENT_SECONDS) {
                let latest = commands.entry(name.to_uppercase()).or_insert(seconds);
                *latest = seconds.min(*latest);
            }
        }
        if !commands.is_empty() {
            let names: Vec<_> =
                commands.iter().map(|(name, time)| format!("{name} ({})", ago(*time))).collect();
            findings.push(warning(format!(
                "requests with keys of several slots will fail with CROSSSLOT: {}. Give such keys a common \
                 hash tag, as in {{user1}}:name",
                names.join(", ")
            )));
        }
        // Such clients ask once, and then stay connected, so the time does not matter.
        if self.infos.iter().flat_map(Info::keys).any(|name| name.starts_with("cmdstat_sentinel")) {
            findings.push(warning("clients have used Sentinel, which shards refuse".to_owned()));
        }
        if self.infos.iter().any(|info| info.get("log_archived").is_some_and(|it| it == "1")) {
            let text =
                "an archive is running; it will cover only this shard, and each other one needs its own";
            findings.push(warning(text.to_owned()));
        }
        findings.extend(self.findings_about_nodes(""));
        findings
    }

    /// Says which requests are unknown, if a node was started recently.
    pub(super) fn unknown_requests(&self) -> Option<String> {
        let uptimes = self.infos.iter().filter_map(|info| info.get("uptime_in_seconds")?.parse().ok());
        let seconds = uptimes.min().filter(|seconds| *seconds < RECENT_SECONDS)?;
        Some(format!("a node was started {}; its requests before that cannot be checked", ago(seconds)))
    }

    /// Whether the two clusters certainly have different secrets.
    pub(super) fn has_other_secret(&self, other: &Survey) -> bool {
        let [one, other] = [self, other].map(|survey| survey.infos[0].get("peer_secret_tag"));
        one.zip(other).is_some_and(|(one, other)| one != other)
    }

    /// What keeps this cluster from becoming a further shard. `name` is how the user has named it.
    pub(super) fn findings_for_new(&self, name: &str) -> Vec<Finding> {
        let mut findings = self.findings_about_nodes(&format!("{name}: "));
        if self.keys() > 0 {
            findings.push(obstacle(format!("{name} has {} keys; a new shard must be empty", self.keys())));
        }
        findings
    }

    pub(super) fn findings_about_nodes(&self, prefix: &str) -> Vec<Finding> {
        let without_address = self.without_address.iter().map(|id| {
            format!(
                "{prefix}node {id} has no known TCP address at which clients on this machine reach it; see \
                 the settings client and client-announce"
            )
        });
        let silent = self.silent.iter().map(|cause| format!("{prefix}cannot check {cause}"));
        without_address.chain(silent).map(warning).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_request_of_all_nodes_counts_and_old_ones_do_not() {
        let infos = [
            "db15:keys=2\ncross_slot_seconds_ago:del=90000,mget=70\netcd_request_seconds_ago:90000",
            "cross_slot_seconds_ago:exec=1,mget=61\netcd_request_seconds_ago:3",
        ];
        let findings =
            Survey { infos: infos.map(parse_info).to_vec(), ..Survey::default() }.findings_for_first();
        let [database, etcd, slots] = &findings[..] else { panic!("{findings:?}") };
        assert!(database.text.starts_with("database 15 has 2 keys") && !database.can_be_forced);
        assert!(etcd.text.starts_with("the etcd API was used 3s ago") && etcd.can_be_forced);
        assert!(slots.text.contains("CROSSSLOT: EXEC (1s ago), MGET (1m 1s ago)."), "{slots:?}");
    }
}
