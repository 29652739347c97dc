//! What follows from each obstacle.

use super::Duty::{BeHealthy, BeReady, ChangeMembers, Serve, SubmitQueue, TakeRequests, Vote};
use super::*;

#[test]
fn an_obstacle_prevents_only_its_duties() {
    for (obstacle, prevented) in [
        (Obstacle::MayHaveToYield, &[Vote][..]),
        (Obstacle::Superseded, &[Vote, ChangeMembers, Serve, BeHealthy, BeReady][..]),
        (Obstacle::OtherHistory, &[Serve, BeHealthy, BeReady]),
        // Its log may only lack the entry that has added it again.
        (Obstacle::Removed, &[Serve, BeReady]),
        (Obstacle::UnknownDirectory, &[Vote]),
        (Obstacle::LeaderUnreachable, &[BeHealthy, BeReady]),
        (Obstacle::In(Phase::Starting), &[BeReady]),
        (Obstacle::In(Phase::Resuming), &[TakeRequests, SubmitQueue]),
        // The successor may need its vote, and the requests in progress must end.
        (Obstacle::In(Phase::ShuttingDown), &[TakeRequests, BeReady]),
    ] {
        let mut standing = Standing::default();
        standing.set(Phase::Starting, false);
        if let Obstacle::In(phase) = obstacle {
            standing.set(phase, true);
        }
        for duty in [Vote, ChangeMembers, Serve, TakeRequests, SubmitQueue, BeHealthy, BeReady] {
            let found = standing.obstacle(duty, |it| it == obstacle);
            assert_eq!(found, prevented.contains(&duty).then_some(obstacle), "{duty:?}");
        }
    }
}

#[test]
fn a_cause_is_reported_before_its_consequences() {
    let standing = Standing::default();
    assert_eq!(standing.obstacle(BeReady, |_| false), Some(Obstacle::In(Phase::Starting)));
    for (cause, error) in [(Obstacle::Removed, REMOVED), (Obstacle::Superseded, SUPERSEDED)] {
        let applies = |it| [Obstacle::NoLeader, cause].contains(&it);
        assert_eq!(standing.obstacle(BeReady, applies), Some(cause));
        assert_eq!(standing.obstacle(Serve, applies).map(Obstacle::error), Some(error));
    }
}
