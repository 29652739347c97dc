//! Keeps the tests of Raft at the settings of the server.

#[path = "../raft/tests/mode/mod.rs"]
#[expect(dead_code, reason = "only the settings are compared")]
mod mode;

use quorate_raft::{self as raft, NodeId};

use crate::settings::{self, Action};

#[test]
fn raft_is_tested_with_the_settings_of_the_server() {
    let voters = [1, 2, 3].map(NodeId);
    let action = settings::parse(&["--data=d".to_owned()], std::iter::empty());
    let Ok(Action::Serve(settings)) = action else { panic!("{action:?}") };
    let used = super::raft_config(&settings, voters.to_vec());
    let tested = mode::Mode::Server.config(NodeId(1), voters.to_vec());
    assert_eq!(format!("{used:?}"), format!("{tested:?}"));
}

#[test]
fn an_early_first_election_is_repeated_early() {
    let action = settings::parse(&["--data=d", "--first-election-delay=2"].map(str::to_owned), []);
    let Ok(Action::Serve(settings)) = action else { panic!("{action:?}") };
    let config = super::raft_config(&settings, vec![NodeId(1)]);
    assert_eq!((config.initial_election_timeout.0, config.vote_retry_interval.0), (2_000, 2_000));
}
