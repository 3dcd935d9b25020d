//! The names of all checks, and the result of one.

use std::panic::resume_unwind;

use crate::allowed::Quote;

macro_rules! checks {
    ($($check:ident = $name:literal,)+) => {
        /// A property of a run. `docs/dev/reliability.md` describes each.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Check {
            $($check,)+
        }

        impl Check {
            pub const ALL: &[Check] = &[$(Check::$check,)+];

            pub fn name(self) -> &'static str {
                match self {
                    $(Check::$check => $name,)+
                }
            }
        }
    };
}

checks! {
    Acked = "acked",
    Converged = "converged",
    Delayed = "delayed",
    Duplicates = "duplicates",
    Exclusive = "exclusive",
    Expiry = "expiry",
    Homes = "homes",
    Jobs = "jobs",
    Limits = "limits",
    Live = "live",
    Matching = "matching",
    Memory = "memory",
    Order = "order",
    Owner = "owner",
    Panic = "panic",
    Placement = "placement",
    Presence = "presence",
    Progress = "progress",
    QueueLimit = "queue-limit",
    Quorum = "quorum",
    Refusals = "refusals",
    Replicas = "replicas",
    Retained = "retained",
    Sharing = "sharing",
    Sink = "sink",
    StreamAcked = "stream-acked",
    StreamOrder = "stream-order",
    StreamReader = "stream-reader",
    StreamResume = "stream-resume",
    StreamTrim = "stream-trim",
    Wills = "wills",
}

#[derive(Clone, Debug)]
pub struct Violation {
    pub check: Check,
    pub what: String,
    /// The allowed violation that explains it. The run counts that, and goes on.
    pub explanation: Option<Quote>,
}

impl Violation {
    /// Ends the run.
    pub fn raise(self) -> ! {
        resume_unwind(Box::new(self))
    }
}

pub type Verdict = Result<(), Violation>;

pub fn require(holds: bool, check: Check, what: impl FnOnce() -> String) -> Verdict {
    if holds { Ok(()) } else { violated(check, None, what()) }
}

pub fn violated(check: Check, explanation: Option<Quote>, what: String) -> Verdict {
    Err(Violation { check, what, explanation })
}

/// Returns the first violation without an explanation.
pub fn unexplained(verdicts: impl IntoIterator<Item = Verdict>) -> Verdict {
    verdicts.into_iter().filter_map(Result::err).find(|it| it.explanation.is_none()).map_or(Ok(()), Err)
}
