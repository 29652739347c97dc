//! The time that scripts see, in microseconds.
//!
//! Log entries have a time in milliseconds, and a whole pipeline shares one entry. But rate limiters use
//! `TIME` as the unique member of a sorted set. So each call in the log gets a later microsecond than the one
//! before ([`Rule::DistinctScriptTimes`]). Keys expire by the time of the entry alone.

use crate::{ClusterTime, Database, Rule, ScriptTime, Store};

const MICROSECONDS_PER_MILLISECOND: u64 = 1_000;

impl ScriptTime {
    fn of(time: ClusterTime) -> ScriptTime {
        ScriptTime(time.0.saturating_mul(MICROSECONDS_PER_MILLISECOND))
    }

    /// Gives a call in the log its time, when it first asks for it. That stays if the call is undone.
    pub fn advance(store: &mut Store) {
        if store.version().has(Rule::DistinctScriptTimes) {
            let next = ScriptTime(store.script_time.0.saturating_add(1));
            store.script_time = next.max(ScriptTime::of(store.clock()));
        }
    }

    /// The reply to `TIME` in the present script: the Unix time in seconds, and the further microseconds.
    pub fn wall_clock(store: &Store) -> [u64; 2] {
        let keys = store.databases().get(Database::default());
        let now = keys.now();

        // A script that only reads has the present time, unless calls in the log have run ahead of that.
        let ahead = store.script_time.0.saturating_sub(ScriptTime::of(now).0);
        let time = ClusterTime(now.0.saturating_add(ahead / MICROSECONDS_PER_MILLISECOND));

        // The offset comes last, so that a corrected clock moves the result back, and does not stop it.
        let milliseconds = keys.wall_offset().wall(time).0;
        let fraction = milliseconds % 1_000 * MICROSECONDS_PER_MILLISECOND;
        [milliseconds / 1_000, fraction + ahead % MICROSECONDS_PER_MILLISECOND]
    }
}
