//! CONFIG SET for the settings that hold for the whole cluster. They are changed through the log.

use quorate_store::shards::ItemName;
use quorate_store::{ClusterVersion, Rule, Setting, Store, Value};

use super::settings;
use crate::arguments::Arguments;
use crate::clustering::parts;
use crate::clustering::sharing;
use crate::context::NodeInfo;
use crate::error::CommandError;
use crate::properties::Items;
use crate::spec::{Command, Flags, Keys, Outcome, Run, commands};

pub(crate) const COMMANDS: &[Command] = commands! {
    "_config" -3 [WRITE INTERNAL VERSION_4] [] Keys::None,
        "server" "1.0.0" "O(N) with N settings"
        "Changes settings of the whole cluster."
        => Run::WriteStore(change_settings),
        version: needed_version,
        permissions: &["config|set"],
        sent_as: "config|set",
        items: Items::Settings;
};

/// Whether a request is a CONFIG SET with at least one cluster-wide setting. Such a request must go through
/// the log, see [`cluster_settings`].
pub fn is_for_cluster(command: &Command, words: &[&[u8]]) -> bool {
    command.flags.has(Flags::SETS_CONFIG)
        && words[2..].iter().step_by(2).any(|name| Setting::find(name).is_some())
}

/// Like [`is_for_cluster`], on a node with this state. Until the cluster has the version for
/// `stream-node-max-entries`, each node accepts that setting without an effect, as earlier releases do.
pub fn changes_cluster(command: &Command, words: &[&[u8]], node: &NodeInfo) -> bool {
    command.flags.has(Flags::SETS_CONFIG)
        && words[2..].iter().step_by(2).any(|name| find(name, node).is_some())
}

/// The setting with this name, if it is one of the whole cluster.
pub(crate) fn find(name: &[u8], node: &NodeInfo) -> Option<&'static Setting> {
    // A node has the default version until it has executed the first entries of the log.
    let is_earlier = node.version > ClusterVersion::default() && !node.version.has(Rule::StreamBlockSetting);
    Setting::find(name).filter(|setting| !(is_earlier && setting.name == Setting::STREAM_NODE_MAX_ENTRIES))
}

/// The arguments of the internal command `_config` that changes cluster-wide settings on all nodes, for a
/// CONFIG SET. Settings without an effect can accompany them, and this node stores these at once.
///
/// # Errors
///
/// If a value is not valid, or the request changes a setting of this node, too.
pub fn cluster_settings(words: &[&[u8]], node: &NodeInfo) -> Result<Vec<Vec<u8>>, CommandError> {
    let (pairs, rest) = words[2..].as_chunks::<2>();
    if !rest.is_empty() {
        return Err(CommandError::syntax());
    }
    check_duplicates(pairs)?;
    let (mut arguments, mut without_effect) = (Vec::new(), Vec::new());
    for [name, value] in pairs {
        let converted = match find(name, node) {
            Some(setting) => setting
                .normalize(&String::from_utf8_lossy(value))
                .map(|value| [setting.name.to_owned(), value]),
            None if settings::has_value(node, name, value) => continue,
            None => {
                let change = settings::Change::new(node, name, value)?;
                if change.has_no_effect() {
                    without_effect.push(change);
                    continue;
                }
                let reason = "this is not a cluster-wide setting, but another one is; use two commands";
                Err(reason.to_owned())
            }
        };
        let converted = converted.map_err(|reason| failure(name, &reason))?;
        arguments.extend(converted.map(String::into_bytes));
    }
    without_effect.into_iter().for_each(|change| change.apply(node));
    Ok(arguments)
}

/// The error of CONFIG SET for a setting.
pub(crate) fn failure(name: &[u8], reason: &str) -> CommandError {
    let name = String::from_utf8_lossy(name);
    CommandError::new(&format!("CONFIG SET failed (possibly related to argument '{name}') - {reason}"))
}

/// Checks that CONFIG SET names each setting only once.
pub(crate) fn check_duplicates(pairs: &[[&[u8]; 2]]) -> Result<(), CommandError> {
    let is_repeated = |at: usize| pairs[..at].iter().any(|[name, _]| name.eq_ignore_ascii_case(pairs[at][0]));
    let repeated = (0..pairs.len()).find(|at| is_repeated(*at));
    repeated.map_or(Ok(()), |at| Err(failure(pairs[at][0], "duplicate parameter")))
}

/// `_config name value [name value]...`
fn change_settings(store: &mut Store, args: &Arguments<'_>) -> Outcome {
    sharing::check_joined(store)?;
    let before = *store.databases().settings();
    let mut settings = before;
    for pair in args.chunks(2) {
        let [name, value] = pair else { return Err(CommandError::syntax()) };
        let [name, value] = [name, value].map(|word| String::from_utf8_lossy(word));
        settings.set_in(store.version(), &name, &value).map_err(|reason| CommandError::new(&reason))?;
    }
    store.change_settings(settings);
    let replaced = before.names().filter(|name| before.value(name) != settings.value(name));
    parts::remember(store, replaced.filter_map(|name| Some(parts::of_setting(name, &before.value(name)?))));
    let changed = args.iter().step_by(2).filter_map(|name| Setting::find(name));
    store.share(changed.map(|setting| ItemName::Setting(setting.name.into())));
    Ok(Value::Okay)
}

/// The cluster version that the settings and values in `_config` need.
fn needed_version(arguments: &[&[u8]]) -> ClusterVersion {
    let version =
        |[name, value]: &[&[u8]; 2]| Some(Setting::find(name)?.version(&String::from_utf8_lossy(value)));
    let versions = arguments.as_chunks().0.iter().filter_map(version);
    versions.max().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_converted_to_one_form() {
        for (name, value, converted) in [
            ("maxmemory", "100", Some("100")),
            ("MAXMEMORY", "2Kb", Some("2048")),
            ("maxmemory", "3g", Some("3000000000")),
            ("maxmemory", "1gb", Some("1073741824")),
            ("maxmemory", "7b", Some("7")),
            ("maxmemory", "100 MiB", Some("104857600")),
            ("maxmemory", "", None),
            ("maxmemory", "+1", None),
            ("maxmemory", "-1", None),
            ("maxmemory", "20000000000gb", None),
            ("maxmemory-policy", "AllKeys-LRU", Some("allkeys-lru")),
            ("maxmemory-policy", "allkeys-fifo", None),
            ("notify-keyspace-events", "EKA", Some("AKE")),
            ("notify-keyspace-events", "", Some("")),
            ("notify-keyspace-events", "VchoI", Some("hocIV")),
            ("stream-node-max-entries", "7", Some("7")),
            ("stream-node-max-entries", "-1", None),
            ("notify-keyspace-events", "Km", None),
            ("notify-keyspace-events", "?", None),
            ("timeout", "0", None),
        ] {
            let words = ["CONFIG", "SET", name, value].map(str::as_bytes);
            let found = cluster_settings(&words, &NodeInfo::default()).map(|mut arguments| arguments.pop());
            assert_eq!(found.ok().flatten().as_deref(), converted.map(str::as_bytes), "{name} {value}");
        }
        let without_value = cluster_settings(
            &[b"CONFIG", b"SET", b"maxmemory", b"1", b"maxmemory-policy"],
            &NodeInfo::default(),
        );
        assert!(without_value.is_err());
    }

    #[test]
    fn the_size_of_stream_blocks_is_accepted_in_every_version_and_beside_settings_without_an_effect() {
        let words = ["CONFIG", "SET", "stream-node-max-entries", "5", "hz", "20"].map(str::as_bytes);
        let command = crate::find(&words).expect("it is in the table");
        let [earlier, node] = [ClusterVersion::V6, ClusterVersion::V7]
            .map(|version| NodeInfo { version, ..NodeInfo::default() });
        assert!(!changes_cluster(command, &words, &earlier) && changes_cluster(command, &words, &node));
        assert_eq!(cluster_settings(&words, &node).ok(), Some(vec![words[2].to_vec(), b"5".to_vec()]));
        assert!(settings::has_value(&node, b"hz", b"20"));
    }
}
