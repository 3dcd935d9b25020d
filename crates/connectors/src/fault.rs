//! The classes of errors (ADR 0031).

/// Reason why a request has no useful answer, for the log file. It has no secrets in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// No server answers, or each reports trouble of its own. Several of these open the circuit breaker.
    NoAnswer(String),
    /// The server refuses this query with any parameters, for example as a table is missing. Its other queries may work.
    BadQuery(String),
    /// Something is wrong with this answer alone.
    BadAnswer(String),
}

impl Fault {
    /// Returns the reason.
    pub fn why(&self) -> &str {
        let (Fault::NoAnswer(why) | Fault::BadQuery(why) | Fault::BadAnswer(why)) = self;
        why
    }
}

/// The result for one item of a batch; `None`: it was not sent, as an earlier one has to be repeated.
pub type Written = Option<Result<(), Fault>>;
