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
