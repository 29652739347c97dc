//! `quorate shard keep`: removes all shards except those at given addresses, for scripts that know no ids.

use std::process::ExitCode;
use std::time::Duration;

use quorate_client::Shards;
use quorate_console::{Failure, show};

use super::add::Cluster;
use super::operator::Operator;
use super::progress::note;
use super::requests::{change, failure_of};

/// Keeps `first`, and those of `others` that are shards of its set. One that remains alone becomes a plain
/// cluster.
pub(super) fn run(first: Cluster, others: &[Cluster], timeout: Duration) -> Result<ExitCode, Failure> {
    let Cluster { mut client, state, .. } = first;
    let Some(state) = state else { return show("this cluster has no shards\n") };
    let states = others.iter().filter_map(|cluster| cluster.state.as_ref()).chain([&state]);
    let kept: Vec<_> = states.filter(|it| it.set == state.set).map(|it| it.id).collect();
    let (own, mut operator) = (state.id, Operator { shards: Shards::find(&client, state), timeout });
    for id in operator.ids_without(&kept) {
        operator.remove(id)?;
        note(&format!("shard {id} was removed, and its nodes can be stopped"));
    }
    if operator.ids() != [own] {
        return show(&format!("{} shards remain\n", operator.ids().len()));
    }
    operator.await_idle()?;
    change(&mut client, &["SHARD.LEAVE"], timeout, |state| state.is_none())
        .map_err(|error| failure_of(&format!("shard {own}"), &error))?;
    show("this cluster has no shards any more, and has all keys\n")
}
