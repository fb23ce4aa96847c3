//! `SessionAgent`: one client of a session, which is told of the steps of the others.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::journal::Journal;
use compute_base::digest::Digest;
use compute_view::session::StepHead;

const REMEDY: &str = "assign each variable in the call that uses it, or ask the user for a \
    session of your own (a separate `--dir`, or `?session=NAME` at `/mcp`)";

/// A clone is the same agent.
#[derive(Clone, Default)]
pub struct SessionAgent(Arc<Mutex<AgentView>>);

#[derive(Default)]
struct AgentView {
    last: Option<AttemptedStep>,
    /// The notice outlasts a cancelled call, whose result no model reads.
    notice: Option<SharingNotice>,
}

/// Only the journal tells whether a call has become a step: it may be cancelled at any time.
#[derive(PartialEq, Eq)]
struct AttemptedStep {
    number: u64,
    previous: Option<Digest>,
    time_unix_ms: u64,
    code: Digest,
}

pub enum SharingNotice {
    /// The first call has found variables. After a restart, they are the agent's own.
    Inherited(String),
    /// Another agent has run steps since the last call.
    Interleaved(String),
}

impl AttemptedStep {
    fn of(number: u64, head: &StepHead) -> Self {
        let code = Digest::of(head.code.as_bytes());
        Self { number, previous: head.previous, time_unix_ms: head.time_unix_ms, code }
    }

    /// Returns the first step that the agent does not know, when `next` begins.
    fn first_unknown(&self, journal: &Journal, next: &Self) -> u64 {
        if self.previous == next.previous {
            return next.number;
        }
        match journal.head(self.number).map(|head| Self::of(self.number, &head)) {
            Ok(recorded) if recorded == *self => self.number + 1,
            Ok(recorded) if recorded.previous == self.previous => self.number,
            // The user has begun a new journal.
            _ => 1,
        }
    }
}

impl SessionAgent {
    /// Notes that the agent begins a step. The caller holds the journal's lock.
    pub fn begin(&self, journal: &Journal, number: u64, head: &StepHead) {
        let next = AttemptedStep::of(number, head);
        let former = self.0.lock().last.take();
        let last = number - 1;
        let notice = match former.map(|former| former.first_unknown(journal, &next)) {
            None if !head.state.is_empty() => Some(SharingNotice::Inherited(format!(
                "This call inherits the variables of step {last}, which ran before you connected. \
                If that step is not yours, {REMEDY}."
            ))),
            Some(first) if first <= last => Some(interleaved(first, last)),
            _ => None,
        };
        let mut view = self.0.lock();
        view.last = Some(next);
        view.notice = notice.or_else(|| view.notice.take());
    }

    pub fn take_notice(&self) -> Option<SharingNotice> {
        self.0.lock().notice.take()
    }
}

fn interleaved(first: u64, last: u64) -> SharingNotice {
    let steps =
        if first == last { format!("step {last}") } else { format!("steps {first} to {last}") };
    SharingNotice::Interleaved(format!(
        "Warning: another agent has run {steps} in this session since your last call. It may have \
        changed files, and changed or reset any variable, so check this result and the files that \
        this call wrote. From now on, {REMEDY}."
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_agent_is_told_only_of_the_steps_of_others() {
        let directory = tempfile::tempdir().unwrap();
        let journal = Journal::create(directory.path()).unwrap();
        let agents = [SessionAgent::default(), SessionAgent::default()];
        // A call whose number occurs again has not become a step.
        let calls = [
            (0, 1, "nothing"),
            (0, 2, "nothing"),
            (0, 2, "nothing"),
            (1, 3, "inherits the variables of step 2"),
            (1, 4, "nothing"),
            (0, 5, "has run steps 3 to 4"),
            (1, 5, "nothing"),
            (0, 6, "has run step 5"),
            (0, 7, "nothing"),
        ];
        for (time_unix_ms, (agent, number, expected)) in (0..).zip(calls) {
            let previous = (number > 1).then(|| Digest::of(&u64::to_le_bytes(number)));
            let layer =
                previous.map(|blake3| compute_view::session::StateLayer { bytes: 1, blake3 });
            let state = layer.into_iter().collect();
            let head =
                StepHead { version: 2, previous, time_unix_ms, state, ..StepHead::default() };
            agents[agent].begin(&journal, number, &head);
            std::fs::write(journal.path(number, "json"), head.line().unwrap()).unwrap();
            let text = match agents[agent].take_notice() {
                Some(SharingNotice::Inherited(text) | SharingNotice::Interleaved(text)) => text,
                None => "nothing".into(),
            };
            assert!(text.contains(expected), "step {number}: {text}");
        }
    }
}
