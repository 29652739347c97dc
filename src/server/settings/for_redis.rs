//! The settings of a node that runs under the name `redis-server`.
//!
//! Such a node has the same command line at each start, and creates its cluster without `bootstrap`. Still, a
//! member that has lost its disk must not create one (R18). So the node has one of two modes:
//!
//! * Without `peers`, `peer` and `join`, it is *alone*. It does not listen for other nodes, so it cannot have
//!   been a member of a larger cluster.
//! * With one of them, it is a *member*. With an empty directory, it waits until it is added.

use std::ffi::OsString;

use quorate_console::Failure;

use super::sources::{self, Given};
use super::{SETTINGS, Settings, usage};

/// The address of a node that is alone, in the list of members.
const NO_ADDRESS: &str = "unix:none";

/// Reads the environment and the file that it names. They replace the values in `defaults`. The values in
/// `directives` replace all others, as flags do.
pub fn read_for_redis(
    defaults: &[(String, String)],
    directives: &[(String, String)],
    environment: impl IntoIterator<Item = (OsString, OsString)>,
) -> Result<Settings, Failure> {
    let (variables, config) = sources::read_variables(environment)?;
    let mut given = Given::default();
    for (name, value) in defaults {
        add(&mut given, name, value, "the defaults of Redis");
    }
    if let Some(path) = config {
        given.0.extend(sources::read_file(&path)?.0);
    }
    given.0.extend(variables.0);
    for (name, value) in directives {
        add(&mut given, name, value, "the configuration of Redis");
    }
    let is_member = given.has("peers") || given.has("peer") || given.is_on("join");
    if !is_member {
        add(&mut given, "peer", NO_ADDRESS, "default");
    }
    let mut settings = super::own_names::await_lookup(&given)?;
    if settings.bootstrap {
        return Err(usage(format!(
            "bootstrap is set by {}, so a member that has lost its disk would create a new cluster. Start \
             one node without it and without peers, and add the others as in docs/migration.md",
            given.source("bootstrap")
        )));
    }
    if let Some(message) = settings.missing_secret() {
        return Err(usage(message));
    }
    settings.binds_like_redis = directives.iter().any(|(name, _)| name == "client");
    settings.join = is_member && !settings.auto_membership;
    if !is_member {
        settings.peer.clear();
    }
    Ok(settings)
}

fn add(given: &mut Given, name: &str, value: &str, source: &str) {
    let setting = SETTINGS.iter().find(|setting| setting.name == name).expect("it is the name of a setting");
    given.0.insert(setting.name, (value.to_owned(), source.to_owned()));
}

impl Settings {
    /// Whether the node does not listen for other nodes.
    pub fn is_alone(&self) -> bool {
        self.peer.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(variables: &[(&str, &str)]) -> Result<Settings, Failure> {
        let pairs = |pairs: &[(&str, &str)]| -> Vec<(String, String)> {
            pairs.iter().map(|&(name, value)| (name.into(), value.into())).collect()
        };
        let environment = variables.iter().map(|&(name, value)| (name.into(), value.into()));
        read_for_redis(&pairs(&[("data", "a"), ("cluster", "b")]), &pairs(&[("maxmemory", "5")]), environment)
    }

    #[test]
    fn variables_replace_defaults_but_not_directives() {
        let settings = read(&[("QUORATE_CLUSTER", "c"), ("QUORATE_MAXMEMORY", "6")]).unwrap();
        assert_eq!((&*settings.data, &*settings.cluster, settings.maxmemory), ("a", "c", 5));
        assert!(settings.is_alone() && !settings.join);
    }

    #[test]
    fn a_node_that_others_can_reach_never_creates_a_cluster() {
        for variable in [("QUORATE_PEER", "unix:p"), ("QUORATE_PEERS", "1=unix:p"), ("QUORATE_JOIN", "True")]
        {
            let settings = read(&[("QUORATE_ID", "1"), ("QUORATE_JOIN", "false"), variable]).unwrap();
            assert!(settings.join && !settings.is_alone(), "{variable:?}");
        }
        assert!(read(&[("QUORATE_BOOTSTRAP", "true")]).unwrap_err().message.contains("lost its disk"));
    }
}
