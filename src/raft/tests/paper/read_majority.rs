//! R21: a follower's request for the read index counts as its confirmation.

use quorate_raft::{NodeId, ReadId, Term};

use super::modes::in_each_mode;
use super::node::{Node, config};

#[test]
fn r21_a_read_needs_no_round_if_its_follower_and_the_leader_are_a_majority_in_one_term() {
    in_each_mode(|| {
        for (voters, term, is_ready) in [(3, 1, true), (3, 0, false), (5, 1, false)] {
            let mut node = Node::leading_without_lease(config(voters));
            node.raft.read_for(ReadId(7), NodeId(1), Term(term));
            node.settle();
            assert_eq!(node.ready == [7], is_ready, "{voters} voters, term {term}");
        }
    });
}
