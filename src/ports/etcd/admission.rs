//! Keeps calls from overtaking confirmed changes of the keys and the users.
//!
//! Every call passes [`Handler::admit_call`]. If its answer comes from the state of this node, the answer is
//! dropped, the call waits at the [`Barrier`], and is decided again. That holds for errors, too, and for any
//! new kind of answer.
//!
//! A call that the cluster executes need not wait until this node has caught up, so a slow disk here delays
//! no write and no renewal of a lease. The store checks its permissions. But the store does not see the
//! token, so a read first confirms its password, as for AUTH.

use quorate_base::time::Now;
use quorate_commands::Batch;
use quorate_group::{Barrier, CatchUp, ClientBatch, ConnectionId, Freshness, Outcome, RequestNumber};
use quorate_store::Value;
use quorate_wire::http::Request;
use quorate_wire::resp::errors::{ErrorKind, NO_LEADER};

use crate::calls::Kind;
use crate::connections::Origin;
use crate::failure::{Failure, UNAVAILABLE};
use crate::handler::Handler;
use crate::message::Encoding;
use crate::routes::Answer;
use crate::tokens::{invalid_token, wrong_password};

const LOGIN: &str = "/auth/authenticate";

/// The calls that operators need during a failure. They wait only for a moment.
const STATUS_CALLS: [&str; 5] =
    [LOGIN, "/auth/status", "/cluster/member/list", "/maintenance/alarm", "/maintenance/status"];

/// What has to happen before a call is decided again.
pub(crate) enum Check {
    /// This wait at the barrier.
    Barrier(CatchUp),
    /// This read, which checks a password.
    Password(Batch),
}

/// The checks of a call so far.
#[derive(Debug, Default)]
pub(crate) struct Admission {
    pub(crate) barrier: Barrier,
    /// Whether the cluster accepts the password.
    password: Option<Result<bool, Failure>>,
    /// The request of the check in progress.
    pub(crate) in_progress: Option<RequestNumber>,
}

impl Admission {
    /// The check in progress has ended.
    pub(crate) fn finish(&mut self, outcome: &Outcome) {
        self.in_progress = None;
        if self.barrier.is_waiting() {
            return self.barrier.end(outcome);
        }
        self.password = Some(match outcome {
            Outcome::Done(values) => match &values[..] {
                [Value::Integer(_) | Value::Nil] => Ok(true),
                [Value::Error(error)]
                    if !ErrorKind::of(error.as_bytes()).is_some_and(ErrorKind::is_denial) =>
                {
                    Err(Failure::of_reply(error))
                }
                _ => Ok(false),
            },
            Outcome::Failed(error) => Err(Failure::of_reply(error)),
            Outcome::Partial(..) | Outcome::Blocked => Err(behind()),
        });
    }

    /// Whether the state of this node is known to be outdated.
    fn is_behind(&self) -> bool {
        self.barrier.passed(CatchUp::Brief) == Some(Freshness::Behind)
    }

    /// Returns the check that a watch needs before it is created or changed. Without a majority, it could
    /// begin before a confirmed change, so it fails.
    pub(crate) fn check_watch(&self, requires_leader: bool) -> Result<Option<Check>, Failure> {
        match self.barrier.passed(CatchUp::Complete) {
            None => Ok(Some(Check::Barrier(CatchUp::Complete))),
            Some(Freshness::Current) => Ok(None),
            Some(Freshness::Unknown) if requires_leader => Err(Failure::of_reply(NO_LEADER)),
            Some(Freshness::Unknown | Freshness::Behind) => Err(behind()),
        }
    }
}

fn behind() -> Failure {
    Failure::new(UNAVAILABLE, "etcdserver: this node may lack the latest changes")
}

impl Answer {
    /// Whether the cluster executes the call, and checks the permissions for it.
    fn is_from_cluster(&self) -> bool {
        match self {
            Answer::Execute(_, Kind::Watch(..) | Kind::Snapshot(_)) => false,
            Answer::Execute(..) | Answer::List(_) | Answer::Administrate(..) => true,
            _ => false,
        }
    }
}

impl Handler<'_> {
    /// Decides how to answer a call of the API, or which check it needs first. `path` is the part of the URL
    /// after `/v3`.
    pub(crate) fn admit_call(
        &self,
        (request, path): (&Request<'_>, &str),
        (form, body): (Encoding, &[u8]),
        origin: &Origin,
        admission: &Admission,
    ) -> Result<Answer, Failure> {
        self.check_serving()?;
        let wait = |needed| Ok(Answer::Check(Check::Barrier(needed)));
        // The first decision would count a wrong password, or visit all keys.
        let is_expensive = path == LOGIN || path.starts_with("/maintenance/hash");
        if is_expensive && admission.barrier.passed(CatchUp::Brief).is_none() {
            return wait(if path == LOGIN { CatchUp::Brief } else { CatchUp::Complete });
        }
        let answer = self.answer_call(request, path, (form, body), origin, admission.is_behind());
        let is_from_cluster = answer.as_ref().is_ok_and(Answer::is_from_cluster);
        if let Ok(Answer::Watch(..) | Answer::Observe(..) | Answer::Execute(_, Kind::Watch(..))) = answer {
            return admission.check_watch(form == Encoding::Json)?.map_or(answer, |it| Ok(Answer::Check(it)));
        }
        let is_open = self.cluster.store().users().revision() == 0 && self.cluster.has_usable_data();
        let needed = match path {
            _ if STATUS_CALLS.contains(&path) => Some(CatchUp::Brief),
            "/health" => answer.is_err().then_some(CatchUp::Brief),
            _ if is_from_cluster => self.has_unknown_name(request, origin).then_some(CatchUp::Brief),
            // A serializable read accepts old keys, but must not use old permissions.
            "/kv/range" if answer.is_ok() => (!is_open).then_some(CatchUp::Brief),
            _ => Some(CatchUp::Complete),
        };
        match needed.map(|needed| (needed, admission.barrier.passed(needed))) {
            Some((needed, None)) => return wait(needed),
            Some((CatchUp::Complete, Some(Freshness::Behind))) => return Err(behind()),
            _ => {}
        }
        let answer = answer?;
        let is_current = admission.barrier.passed(CatchUp::Brief) == Some(Freshness::Current);
        if is_current || !is_from_cluster && !admission.is_behind() || path == "/cluster/member/list" {
            return Ok(answer);
        }
        match admission.password.clone().transpose()? {
            Some(true) => Ok(answer),
            Some(false) => Err(if path == LOGIN { wrong_password() } else { invalid_token() }),
            None => {
                let new_token = (path == LOGIN).then(|| self.log_in(form, body)).transpose()?;
                let token = new_token.as_deref().or(request.authorization);
                let read = token.and_then(|token| self.password_check(token));
                Ok(read.map_or(answer, |read| Answer::Check(Check::Password(read))))
            }
        }
    }

    /// Calls `decide` until it needs no further check. Returns `None` if a check is in progress; its outcome
    /// then goes to `client`.
    pub(crate) fn run_checks(
        &mut self,
        now: Now,
        client: ConnectionId,
        admission: &mut Admission,
        decide: impl Fn(&Self, &Admission) -> Result<Answer, Failure>,
    ) -> Option<Result<Answer, Failure>> {
        while admission.in_progress.is_none() {
            admission.in_progress = match decide(self, admission) {
                Ok(Answer::Check(Check::Barrier(needed))) => {
                    self.cluster.wait_at(now, client, &mut admission.barrier, needed)
                }
                Ok(Answer::Check(Check::Password(read))) => {
                    Some(self.execute(now, client, ClientBatch::new(read)))
                }
                answer => return Some(answer),
            };
        }
        None
    }
}
