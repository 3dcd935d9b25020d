//! The interface to a system that takes records.

use std::any::Any;

use futures_util::future::BoxFuture;
use pipeline::{Outcome, Record, SinkLimits};

/// The knowledge that a passed probe gives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Probed {
    /// The receiver may still refuse every record (ADR 0074).
    Answers,
    /// It has taken a good record on trial.
    Writes,
}

/// The connections of one resource. Its futures run on the thread `sinks`, and may be dropped at any time.
pub trait Sink: Any + Send + Sync {
    /// Makes one attempt within a time limit of its own, and returns an outcome for each record. Queues that share the sink may use the
    /// same lane at the same time.
    fn send<'a>(&'a self, lane: usize, batch: &'a [Record]) -> BoxFuture<'a, Vec<Outcome>>;

    /// Tests the connection, and changes nothing at the receiver.
    fn check(&self) -> BoxFuture<'_, Result<(), String>>;

    /// Tests whether the receiver could take a good record now, and changes nothing there. After an error no record is blamed for its
    /// [`Outcome::Failed`], so a server that answers and takes nothing should fail it (ADR 0066).
    fn probe(&self) -> BoxFuture<'_, Result<Probed, String>> {
        Box::pin(async { self.check().await.map(|()| Probed::Answers) })
    }

    /// The driver asks before it forms batches.
    fn limits(&self) -> SinkLimits;

    /// The data of a record for people, without secrets: `{"target": TEXT, "payload": TEXT}`.
    fn describe(&self, data: &[u8]) -> serde_json::Value;
}
