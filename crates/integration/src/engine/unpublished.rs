//! The results from which `republish` cannot make a message. They become dead letters, until the action is corrected.

use std::sync::Arc;

use node::Publisher;

use super::failed_sql::{CONFIRM_LIMIT, submit_and_confirm};
use super::output::ActionOutput;
use super::republish::Republish;
use super::run::ActionInput;
use super::sender::{describe_unrendered, unrendered_input};
use crate::delivery::{BoxFuture, KeyOrdering, Outcome, Record, Sink, SinkLimits};
use crate::sinks::data::FOREIGN;

/// Runs the current version of the action on such results.
pub(super) struct RepublishSink {
    pub id: String,
    pub action: Arc<Republish>,
    pub publisher: Publisher,
}

impl RepublishSink {
    fn run(&self, record: &Record, output: &mut ActionOutput) -> Result<(), String> {
        let kept = unrendered_input(&record.data).ok_or(FOREIGN)?;
        let run = ActionInput { is_indirect: false, ..ActionInput::decode(&kept, record.created).ok_or(FOREIGN)? };
        output.publish(self.action.build_message(&self.id, &run, &mut Vec::new())?)
    }
}

impl Sink for RepublishSink {
    fn send<'a>(&'a self, _: usize, batch: &'a [Record]) -> BoxFuture<'a, Vec<Outcome>> {
        Box::pin(async move {
            let mut output = ActionOutput::default();
            let run = |record| self.run(record, &mut output).map_or_else(Outcome::Rejected, |()| Outcome::Delivered);
            let outcomes: Vec<_> = batch.iter().map(run).collect();
            match tokio::time::timeout(CONFIRM_LIMIT, submit_and_confirm(&self.publisher, output)).await {
                Ok(Some(())) => outcomes,
                _ => vec![Outcome::Retry("the Raft log has no quorum".into()); batch.len()],
            }
        })
    }

    fn check(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { Ok(()) })
    }

    fn limits(&self) -> SinkLimits {
        SinkLimits { lanes: 1, batch_max: usize::MAX, order: KeyOrdering::ByLane }
    }

    fn describe(&self, data: &[u8]) -> serde_json::Value {
        describe_unrendered(unrendered_input(data).unwrap_or_default())
    }
}
