//! The interface to a system that takes records.

use std::any::Any;

use futures_util::future::BoxFuture;
use pipeline::{Outcome, Record, SinkLimits};

/// The result of a successful probe (test request) to the receiver of a sink.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProbeResult {
    /// The receiver answers, but may still refuse every record (decisions/rules.md#bad-records).
    Answers,
    /// The receiver has accepted a test write of a valid record.
    Writes,
}

/// The connections of one resource. Its futures run on the thread `sinks`, and may be dropped at any time.
pub trait Sink: Any + Send + Sync {
    /// Makes one attempt to send a batch, with its own timeout, and returns an outcome for each record. Queues that share
    /// the sink may use the same `lane` (ordered stream of batches) at the same time.
    fn send<'a>(&'a self, lane: usize, batch: &'a [Record]) -> BoxFuture<'a, Vec<Outcome>>;

    /// Tests the connection, and changes nothing at the receiver.
    fn check(&self) -> BoxFuture<'_, Result<(), String>>;

    /// Tests, without side effects, whether the receiver could accept a valid record now. If this probe fails, an
    /// [`Outcome::Failed`] counts as a fault of the server and not of the record. So the probe should fail for a server that
    /// answers but accepts no records (decisions/rules.md#bad-records).
    fn probe(&self) -> BoxFuture<'_, Result<ProbeResult, String>> {
        Box::pin(async { self.check().await.map(|()| ProbeResult::Answers) })
    }

    /// The limits for batches and parallel requests. The driver reads them before it forms batches.
    fn limits(&self) -> SinkLimits;

    /// Describes the data of a record in readable form, without secrets: `{"target": TEXT, "payload": TEXT}`. A `warning`
    /// says why a correction of the action does not reach this record. Both texts are empty if the sink cannot read records.
    fn describe(&self, _data: &[u8]) -> serde_json::Value {
        serde_json::json!({"target": "", "payload": ""})
    }
}
