//! Keeps the tests of Raft at the settings of the course.

#[path = "../raft/tests/mode/mod.rs"]
#[expect(dead_code, reason = "only the settings are compared")]
mod mode;

use quorate_raft::{self as raft, NodeId};

#[test]
fn raft_is_tested_with_the_settings_of_the_course() {
    let voters = [1, 2, 3].map(NodeId);
    let used = super::raft_config(NodeId(1), &voters);
    let tested = mode::Mode::Course.config(NodeId(1), voters.to_vec());
    assert_eq!(format!("{used:?}"), format!("{tested:?}"));
}
