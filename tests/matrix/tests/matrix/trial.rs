//! Helpers with which a row sends its request and declares the expected result.

use std::io;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::http::{Pending, Request, Response};
use crate::judge::{CALLER, Cell, Traces};
use crate::leader::Leader;
use crate::rows::Row;
use crate::stage::Stage;
use crate::verdict::Verdict;

/// The timeout of a request that may fail. It is short because many such requests time out.
const SHORT_TIMEOUT: Duration = Duration::from_secs(3);

/// The deadline of a request that has to succeed, on a machine that may be busy.
const LONG_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a node may be silent beyond a deadline, or beyond the event that a client waits for.
pub(crate) const GRACE: Duration = Duration::from_secs(20);

/// The pause before another try.
const PAUSE: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(crate) struct Trial<'a> {
    pub(crate) stage: &'a Stage,
    pub(crate) leader: &'a Leader,
    pub(crate) row: &'a Row,
    pub(crate) must_serve: bool,
}

/// A function that reads a request's effects from the leader.
type Look = Box<dyn Fn(&Leader) -> Traces + Send>;

type Check = Box<dyn FnOnce(&Leader) -> Result<(), String> + Send>;

/// A cell that is being filled in.
pub(crate) struct Answer {
    pub(crate) cell: Cell,
    /// The response, which is empty if none came.
    pub(crate) response: Response,
    look: Option<Look>,
    later: Option<Check>,
}

impl Trial<'_> {
    /// The row's operation on the row's fsm.
    pub(crate) fn request(&self) -> Request {
        let request = Request::new(self.row.operation).fill("fsm", self.row.fsm);
        request.header("Coracle-Timeout", format!("{}s", self.deadline().as_secs()))
    }

    fn deadline(&self) -> Duration {
        if self.must_serve {
            LONG_TIMEOUT
        } else {
            SHORT_TIMEOUT
        }
    }

    /// Sends a request to the target node, without waiting for the response.
    pub(crate) fn begin(&self, request: &Request) -> Pending {
        let (_, address) = self.stage.cluster.addresses(self.stage.asked);
        request.send(&address, &self.leader.token)
    }

    pub(crate) fn send_once(&self, request: &Request) -> Answer {
        Answer::of(self.begin(request).finish(self.deadline() + GRACE))
    }

    pub(crate) fn send(&self, request: &Request) -> Answer {
        self.persist(|| self.send_once(request))
    }

    /// If the node must serve, retries while the response says that retrying is safe. If that claim is false, the
    /// request takes effect twice.
    pub(crate) fn persist(&self, mut attempt: impl FnMut() -> Answer) -> Answer {
        let began = Instant::now();
        loop {
            let answer = attempt();
            let may_repeat = answer.cell.verdict.invites_another_try();
            if !(self.must_serve && may_repeat && began.elapsed() < LONG_TIMEOUT) {
                return answer;
            }
            std::thread::sleep(PAUSE);
        }
    }

    /// Compares the responses of the target node and the leader in `fields`, or entirely if `fields` is empty.
    pub(crate) fn compare(&self, request: Request, fields: &[&str]) -> Answer {
        self.send(&request).check(|response| {
            let (own, leaders) = (response.json(), self.leader.must(request).json());
            match fields {
                [] => equal(&own, &leaders),
                _ => fields
                    .iter()
                    .try_for_each(|field| equal(&own[field], &leaders[field])),
            }
        })
    }
}

impl Answer {
    pub(crate) fn of(answer: io::Result<Response>) -> Self {
        let verdict = Verdict::of(&answer);
        Self {
            response: answer.unwrap_or_default(),
            ..Self::new(verdict)
        }
    }

    pub(crate) fn new(verdict: Verdict) -> Self {
        Self {
            cell: Cell::new(verdict),
            response: Response::default(),
            look: None,
            later: None,
        }
    }

    pub(crate) fn is_success(&self) -> bool {
        self.cell.verdict == Verdict::Success
    }

    /// Checks the content, if this is a success.
    pub(crate) fn check(mut self, check: impl FnOnce(&Response) -> Result<(), String>) -> Self {
        if self.is_success() && self.cell.difference.is_none() {
            self.cell.difference = check(&self.response).err();
        }
        self
    }

    /// Defers a check of a successful response until the condition has ended, because the check needs the target node.
    pub(crate) fn check_later(
        mut self,
        check: impl FnOnce(&Leader) -> Result<(), String> + Send + 'static,
    ) -> Self {
        self.later = Some(Box::new(check));
        self
    }

    /// Completes the cell. The condition must have ended.
    pub(crate) fn finish(mut self, leader: &Leader) -> Cell {
        self.look(leader);
        match self.later.take() {
            Some(check) => self.check(|_| check(leader)).cell,
            None => self.cell,
        }
    }

    /// Declares the exact error code that the leader would return.
    pub(crate) fn refused_with(mut self, code: &'static str) -> Self {
        self.cell.refusal = Some(code);
        self
    }

    /// Declares that the request has an effect, which `look` detects.
    pub(crate) fn leaves(mut self, look: impl Fn(&Leader) -> Traces + Send + 'static) -> Self {
        self.cell.has_effect = true;
        self.look = Some(Box::new(look));
        self
    }

    /// Declares an effect that `is` detects, and that records neither a caller nor repetitions.
    pub(crate) fn makes_true(self, is: impl Fn(&Leader) -> bool + Send + 'static) -> Self {
        self.leaves(move |leader| vec![Some(CALLER.to_owned()); is(leader).into()])
    }

    /// The effect that `leaves` or `makes_true` has described must not happen, whatever the verdict.
    pub(crate) fn never(mut self) -> Self {
        self.cell.has_effect = false;
        self
    }

    /// Notes the traces that the leader shows now.
    pub(crate) fn look(&mut self, leader: &Leader) {
        self.cell
            .traces
            .extend(self.look.as_ref().map(|look| look(leader)));
    }
}

impl From<Answer> for Vec<Answer> {
    fn from(answer: Answer) -> Self {
        vec![answer]
    }
}

pub(crate) fn equal(is: &Value, right: &Value) -> Result<(), String> {
    // Of a large object, only the field that differs is worth reading.
    for (name, right) in right.as_object().into_iter().flatten() {
        equal(&is[name], right).map_err(|how| format!("{name}: {how}"))?;
    }
    holds(is == right, || format!("{is} instead of {right}"))
}

pub(crate) fn holds(is_so: bool, otherwise: impl FnOnce() -> String) -> Result<(), String> {
    is_so.then_some(()).ok_or_else(otherwise)
}
