//! The list of all shards below the nodes of one of them.

use quorate_client::{Access, ShardClient, Shards};
use quorate_console::EXIT_FAILED;
use serde_json::json;

use super::{EXIT_DEGRADED, Report, Row};
use crate::shard::Overview;

/// The shard of the queried nodes, and all shards as far as they can be listed.
pub(super) struct ShardList {
    own: String,
    all: Result<Overview, String>,
}

/// If the shard of a node does not serve slots because of a recovery: the exit code, and the reason.
pub(super) fn recovery(report: &Report) -> Option<(u8, &'static str)> {
    match report.text("shard_recovery") {
        "replaced" => {
            Some((EXIT_FAILED, "these nodes were replaced in a recovery, and serve no keys: stop them"))
        }
        "unconfirmed" => {
            Some((EXIT_FAILED, "the recovered shard serves no keys until it has reached all others"))
        }
        "empty" => Some((
            EXIT_FAILED,
            "this shard has no data, and serves no keys: add it if it is new, or see 'A lost shard' in \
             docs/shards.md",
        )),
        "incomplete" => Some((EXIT_DEGRADED, "the recovered shard does not serve slots whose keys are lost")),
        _ => None,
    }
}

impl ShardList {
    /// Queries all shards. `None` if the nodes belong to no shard.
    pub(super) fn of(rows: &[Row], access: &Access) -> Option<ShardList> {
        let reports = rows.iter().filter_map(|(address, report)| Some((address, report.as_ref().ok()?)));
        let nodes = reports.filter(|(_, report)| report.fields.contains_key("shard"));
        let (address, report) = nodes.min_by_key(|(_, report)| report.leader().is_none())?;
        let mut client = ShardClient::new(vec![address.clone()], access);
        // Without a leader, the node would reply with an error, but only after some seconds.
        let all = match report.leader().map(|_| client.state()) {
            None => Err("this shard has no leader; ask a node of another one".to_owned()),
            Some(Ok(state)) => Ok(Overview::of(&mut Shards::find(&client, state?))),
            Some(Err(error)) => Err(error.to_string()),
        };
        Some(ShardList { own: report.text("shard").to_owned(), all })
    }

    pub(super) fn text(&self) -> String {
        let all = match &self.all {
            Ok(overview) => overview.text(),
            Err(cause) => format!("cannot list the shards: {cause}\n"),
        };
        format!("shard: {}\n\n{all}", self.own)
    }

    pub(super) fn add_to(&self, json: &mut serde_json::Value) {
        json["shard"] = self.own.as_str().into();
        json["shards"] = self.all.as_ref().map_or_else(|cause| json!({ "error": cause }), Overview::json);
    }
}
