//! The list of shards, for `quorate shard list` and `quorate status`.

use quorate_client::{Reply, Shards};
use quorate_store::shards::{Shard, ShardId, SlotSet};
use serde_json::json;

use crate::table::aligned;

/// The table shows at most this number of ranges for a shard.
const RANGES_MAX: usize = 3;

/// All shards, by their first slot.
pub(crate) struct Overview(Vec<Row>);

struct Row {
    id: ShardId,
    slots: SlotSet,
    /// The client addresses, beginning with that of the leader.
    addresses: Vec<String>,
    keys: Option<i64>,
    /// An error says why the shard has not replied.
    state: Result<Shard, String>,
}

impl Row {
    /// The moves in a few words each.
    fn moves(&self) -> Vec<String> {
        let Ok(shard) = &self.state else { return Vec::new() };
        let leaving = shard.plan.iter().map(|it| format!("{} slots to {}", it.slots.len(), it.to));
        let arriving = shard.arrival.iter();
        let arriving =
            arriving.map(|it| format!("{} slots from {} ({}%)", it.slots.len(), it.from, it.progress / 10));
        let sealed = shard.sealed().map(|slots| format!("{} slots sealed", slots.len()));
        let cleanup = shard.cleanup.as_ref().map(|_| "deleting moved keys".to_owned());
        leaving.chain(arriving).chain(sealed).chain(cleanup).collect()
    }

    fn problem(&self) -> Option<&str> {
        Some(self.state.as_ref().map_or_else(String::as_str, |it| &it.problem)).filter(|it| !it.is_empty())
    }

    fn failure(&self) -> Option<&str> {
        self.state.as_ref().ok().map(|shard| &*shard.failure).filter(|text| !text.is_empty())
    }

    fn cells(&self) -> Vec<String> {
        let or_dash = |text: String| if text.is_empty() { "-".to_owned() } else { text };
        let more = if self.slots.ranges().count() > RANGES_MAX { ",..." } else { "" };
        vec![
            self.id.to_string(),
            self.slots.len().to_string(),
            self.keys.map_or("?".to_owned(), |keys| keys.to_string()),
            or_dash(self.addresses.first().cloned().unwrap_or_default()),
            or_dash(format!("{}{more}", SlotSet::of_ranges(self.slots.ranges().take(RANGES_MAX)))),
            if self.state.is_ok() { or_dash(self.moves().join(", ")) } else { "?".to_owned() },
        ]
    }
}

impl Overview {
    /// Asks the shards for the numbers of their keys.
    pub(crate) fn of(shards: &mut Shards) -> Overview {
        let mut rows = Vec::new();
        for (id, shard) in &mut shards.found {
            let size = shard.state.is_ok().then(|| shard.client.request(&["DBSIZE"]));
            let keys = if let Some(Ok(Reply::Integer(keys))) = size { Some(keys) } else { None };
            let state = shard.state.clone().map_err(|error| error.to_string());
            rows.push(Row {
                id: *id,
                slots: shards.directory.slots_of(*id),
                addresses: Vec::new(),
                keys,
                state,
            });
        }
        for row in &mut rows {
            row.addresses = shards.addresses_of(row.id).iter().map(ToString::to_string).collect();
        }
        rows.sort_by_key(|row| row.slots.iter().next().unwrap_or(u16::MAX));
        Overview(rows)
    }

    /// Whether all shards have replied, and none reports a problem.
    pub(crate) fn is_healthy(&self) -> bool {
        self.0.iter().all(|row| row.problem().is_none())
    }

    /// A table, followed by the problems.
    pub(crate) fn text(&self) -> String {
        let head = ["shard", "slots", "keys", "leader", "ranges", "moves"].map(str::to_owned).to_vec();
        let mut text = aligned(&[head].into_iter().chain(self.0.iter().map(Row::cells)).collect::<Vec<_>>());
        for row in &self.0 {
            text.extend(row.problem().map(|problem| format!("shard {}: {problem}\n", row.id)));
            text.extend(
                row.failure().map(|cause| format!("shard {} has given up its moves: {cause}\n", row.id)),
            );
        }
        text
    }

    pub(crate) fn json(&self) -> serde_json::Value {
        let describe = |row: &Row| {
            let plan = row.state.iter().flat_map(|shard| &shard.plan);
            let moves = plan.map(|it| json!({ "to": it.to.to_string(), "ranges": it.slots.to_string() }));
            json!({
                "shard": row.id.to_string(),
                "slots": row.slots.len(),
                "ranges": row.slots.to_string(),
                "keys": row.keys,
                "addresses": row.addresses,
                "is_available": row.state.is_ok(),
                "moves": moves.collect::<serde_json::Value>(),
                "problem": row.problem(),
                "failure": row.failure(),
            })
        };
        self.0.iter().map(describe).collect()
    }
}
