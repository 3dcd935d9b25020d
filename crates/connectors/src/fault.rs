//! The classes of errors (decisions/access.md#failover-of-back-ends).

/// The reason why a request has no useful answer, for the log file. The text contains no secrets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// No server answers, or each reports an internal problem. Several such faults in a row open the circuit breaker.
    NoAnswer(String),
    /// The server refuses this query with any parameters, for example because a table is missing. Other queries may work.
    BadQuery(String),
    /// Only this one answer is invalid; the same query may work with other parameters.
    BadAnswer(String),
}

impl Fault {
    /// Returns the reason.
    pub fn reason(&self) -> &str {
        let (Fault::NoAnswer(why) | Fault::BadQuery(why) | Fault::BadAnswer(why)) = self;
        why
    }
}

/// The result of writing one item of a batch; `None`: the item was not sent, because an earlier item must be retried.
pub type ItemWriteResult = Option<Result<(), Fault>>;
