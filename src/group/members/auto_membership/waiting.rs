//! Tells the operator why a node is no member yet, and what to do.

use quorate_base::time::{Instant, Span};
use quorate_raft::NodeId;

use super::inquirer::Answers;
use super::message::Answer;

/// A reason is reported when it has lasted this many election timeouts. Elections and the replacement of a
/// member end earlier.
const ELECTION_TIMEOUTS: u64 = 4;

/// How often it is repeated.
const REPEAT_INTERVAL: Span = Span::milliseconds(60_000);

const WITHOUT_MAJORITY: &str = "Start the nodes that are down, and check that all disks are mounted. If \
    half or more of the nodes have lost their data, see 'The majority is lost' in docs/repair/majority.md";

/// The last reason to wait.
#[derive(Debug)]
pub(super) struct Waiting {
    delay: Span,
    /// The reason, and when to report it.
    reason: Option<(String, Instant)>,
}

impl Waiting {
    pub(super) fn new(election_timeout: Span) -> Waiting {
        Waiting { delay: election_timeout.times(ELECTION_TIMEOUTS), reason: None }
    }

    /// Tells the operator why a node without data has neither joined nor created a cluster. `answers` are the
    /// results of its last round of inquiries to the other nodes, and `peers` the ids in its settings.
    /// Returns the text to log, but only when the reason has lasted for a while, and then at intervals.
    pub(super) fn of_empty_node(
        &mut self,
        now: Instant,
        answers: &Answers,
        peers: &[NodeId],
    ) -> Option<String> {
        // Each of these names the nodes that gave such an answer, or is `None`: nodes with data but no
        // leader, nodes with a leader, and empty nodes whose setting `peers` differs.
        let with_data = nodes(answers, |answer| *answer == Answer::NoLeader);
        let has_leader =
            nodes(answers, |answer| matches!(answer, Answer::AskLeader(..) | Answer::InProgress));
        let other_list = nodes(answers, |answer| matches!(answer, Answer::Empty(_, ids) if ids != peers));

        // The most helpful reason wins: a refusal, an existing cluster, differing settings, and last the
        // nodes that cannot be reached (`failures`).
        let reason = refusal(answers).or_else(|| match (with_data, has_leader, other_list) {
            (_, Some(_), _) => failures(answers).map(|text| format!("waiting for the leader: {text}")),
            (Some(with_data), ..) => Some(format!(
                "this node has no data, and cannot join: the cluster of {with_data} has no leader. \
                 {WITHOUT_MAJORITY}"
            )),
            (.., Some(others)) => {
                Some(format!("no cluster is created, because the setting peers differs on {others}"))
            }
            _ => failures(answers).map(|text| {
                format!(
                    "this node has no data. It creates a cluster only if all nodes in peers are empty: {text}"
                )
            }),
        });
        self.report(now, reason)
    }

    /// The same for a node with data. It logs elsewhere which nodes it cannot reach.
    pub(super) fn of_running_node(&mut self, now: Instant, answers: &Answers) -> Option<String> {
        let has_leader = nodes(answers, |answer| !matches!(answer, Answer::Empty(..) | Answer::NoLeader));
        let empty = nodes(answers, |answer| matches!(answer, Answer::Empty(..)));
        let lost = empty.filter(|_| has_leader.is_none());
        let lost =
            lost.map(|empty| format!("there is no leader, and no data on {empty}. {WITHOUT_MAJORITY}"));
        self.report(now, refusal(answers).or(lost))
    }

    /// Records the present reason, and returns it if it is due.
    pub(super) fn report(&mut self, now: Instant, reason: Option<String>) -> Option<String> {
        if self.reason.as_ref().map(|(text, _)| text) != reason.as_ref() {
            self.reason = reason.map(|text| (text, now + self.delay));
        }
        let (text, due) = self.reason.as_mut().filter(|(_, due)| *due <= now)?;
        *due = now + REPEAT_INTERVAL;
        Some(text.clone())
    }
}

/// The nodes with such an answer, as in `nodes 1, 2`.
fn nodes(answers: &Answers, is_wanted: impl Fn(&Answer) -> bool) -> Option<String> {
    let found = answers.iter().filter(|(_, answer)| answer.as_ref().is_ok_and(&is_wanted));
    let ids: Vec<String> = found.map(|(id, _)| id.0.to_string()).collect();
    (!ids.is_empty()).then(|| format!("node{} {}", if ids.len() == 1 { "" } else { "s" }, ids.join(", ")))
}

fn refusal(answers: &Answers) -> Option<String> {
    answers.iter().find_map(|(id, answer)| match answer {
        Ok(Answer::Refused(reason)) => Some(format!("node {} does not add this node: {reason}", id.0)),
        _ => None,
    })
}

fn failures(answers: &Answers) -> Option<String> {
    let failed = answers.iter().filter_map(|(id, answer)| Some((id.0, answer.as_ref().err()?)));
    let texts: Vec<String> = failed.map(|(id, cause)| format!("cannot ask node {id}: {cause}")).collect();
    (!texts.is_empty()).then(|| texts.join("; "))
}
