//! The events on which the statement of a rule with `at_least_once` has failed (ADR 0067).
//!
//! Such an event is a record of the buffer `sql:RULE`, whose sink is the rule itself. The sink rejects a new record with its error, which
//! makes it a dead letter. It runs the present statement on one that is sent again.

use std::sync::Arc;
use std::time::Duration;

use broker::replicated::Trigger;
use mqtt::{Epoch, QoS};
use node::{Admission, Publisher};
use platform::Clock;
use rules::{Column, Columns, EventType, Input, Statement, Value};
use serde_json::json;

use super::action::{RunningAction, run_actions};
use super::host::{EventHost, Memories};
use super::output::Output;
use super::rule_set::{events_of, filters_of};
use super::run::Run;
use crate::definition::OnActionFailed;
use crate::delivery::{BoxFuture, Order, Outcome, Record, Sink, SinkLimits, order_key};
use crate::sinks::data::{FOREIGN, Format, Reader, Writer};

/// The name of the buffer is this prefix and the id of the rule.
pub const SQL_BUFFER: &str = "sql:";
const BATCH_MAX: usize = 100;
/// Time for the Raft log to confirm the records and messages of a batch.
const CONFIRM_LIMIT: Duration = Duration::from_secs(30);
const BUSY_PAUSE: Duration = Duration::from_millis(20);

/// Makes the record of an event. In place of a result `event` has all columns.
pub(super) fn record(event: &Run<'_>, error: &str) -> Record {
    let mut data = Vec::new();
    let mut parts = Writer::new(Format::FailedSql, &mut data);
    parts.part(&event.encode());
    parts.part(error.as_bytes());
    parts.part(&event.now.0.to_be_bytes());
    Record::new(order_key(event.origin.client_id.as_bytes()), event.now, &data)
}

/// The parts of such a record.
struct Failure<'a> {
    event: Value<'a>,
    error: &'a str,
    time: Epoch,
}

impl Failure<'_> {
    fn decode(data: &[u8]) -> Option<Failure<'_>> {
        let mut parts = Reader::new(Format::FailedSql, data)?;
        let (event, error) = (Value::decode(parts.next()?)?, parts.next_text()?);
        Some(Failure { event, error, time: Epoch(u64::from_be_bytes(parts.next()?.try_into().ok()?)) })
    }
}

struct StoredColumns<'a>(&'a Value<'a>);

impl<'a> Columns<'a> for StoredColumns<'a> {
    fn event(&self) -> EventType {
        let name = self.0.get("event").and_then(Value::as_str);
        EventType::ALL
            .into_iter()
            .find(|event| Some(event.name()) == name)
            .unwrap_or(EventType::MessagePublish)
    }

    fn column(&self, column: Column) -> Value<'a> {
        self.0.get(column.name()).cloned().unwrap_or_default()
    }
}

/// The present version of a rule, as the sink of its failed events.
pub(super) struct Rerun {
    pub rule_id: String,
    pub statement: Option<Arc<Statement>>,
    pub actions: Arc<[RunningAction]>,
    pub on_action_failed: OnActionFailed,
    pub node: String,
    pub memories: Memories,
    pub publisher: Publisher,
}

impl Rerun {
    fn run(&self, record: &Record, output: &mut Output) -> Outcome {
        let Some(Failure { event, error, time }) = Failure::decode(&record.data) else {
            return Outcome::Rejected(FOREIGN.into());
        };
        // A dead letter that is sent again gets a new time.
        if record.created == time {
            return Outcome::Rejected(error.to_owned());
        }
        let Some(statement) = &self.statement else {
            return Outcome::Retry("this node cannot compile the statement".into());
        };
        let event = Run::decode(&event, Clock::epoch()).ok_or_else(|| FOREIGN.to_owned());
        event
            .and_then(|event| self.evaluate(statement, &event, output))
            .map_or_else(Outcome::Rejected, |()| Outcome::Delivered)
    }

    fn evaluate(&self, statement: &Statement, event: &Run<'_>, output: &mut Output) -> Result<(), String> {
        let (columns, origin, now) = (StoredColumns(event.result), event.origin, event.now);
        let (event_type, topics) = (columns.event(), statement.topics());
        let is_selected = match origin.message.filter(|_| event_type == EventType::MessagePublish) {
            Some(message) => filters_of(topics).any(|filter| mqtt::topic::matches(filter, message.topic)),
            None => events_of(topics).any(|other| other == event_type),
        };
        if !is_selected {
            return Err("FROM of the rule no longer selects it".into());
        }
        let (input, memories) = (Input::new(&columns), &mut self.memories.for_another_shard());
        let mut host = EventHost { node: &self.node, client_id: origin.client_id, memories };
        let results = statement.run(&input, &self.rule_id, &mut host).map_err(|fault| fault.to_string())?;
        let is_indirect = event_type != EventType::MessagePublish && origin.message.is_some();
        let runs = results.iter().map(|result| Run { result, origin, now, is_indirect });
        // Each action counts its own error, and has its own dead letters.
        let _ = run_actions(&self.actions, self.on_action_failed, runs, output);
        Ok(())
    }

    /// Returns when a client would have got its PUBACK. The records for the Raft log go first, as only they can be refused.
    async fn hand_over(&self, mut output: Output) -> Option<()> {
        let records = std::mem::take(&mut output.replicated);
        if !records.is_empty() {
            self.publisher.record(records).await.ok()?.confirmed().await.then_some(())?;
        }
        output.flush();
        let messages: Vec<_> = std::iter::from_fn(|| output.next_message()).collect();
        if messages.is_empty() {
            return Some(());
        }
        loop {
            match self.publisher.publish(messages.clone(), Admission::Accepted).await {
                Ok(receipt) => return receipt.confirmed().await.then_some(()),
                Err(node::Busy) => tokio::time::sleep(BUSY_PAUSE).await,
            }
        }
    }
}

impl Sink for Rerun {
    fn send<'a>(&'a self, _: usize, batch: &'a [Record]) -> BoxFuture<'a, Vec<Outcome>> {
        Box::pin(async move {
            let mut output = Output::default();
            output.replicated.trigger = Trigger::Published(QoS::AtLeastOnce);
            let outcomes: Vec<_> = batch.iter().map(|record| self.run(record, &mut output)).collect();
            if output.replicated.has_overflowed() {
                return vec![Outcome::BatchRejected("its records exceed 32 MB".into()); batch.len()];
            }
            if tokio::time::timeout(CONFIRM_LIMIT, self.hand_over(output)).await == Ok(Some(())) {
                return outcomes;
            }
            vec![
                Outcome::Retry("a buffer of the rule is full, or the Raft log has no quorum".into());
                batch.len()
            ]
        })
    }

    fn check(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { Ok(()) })
    }

    fn limits(&self) -> SinkLimits {
        SinkLimits { lanes: 1, batch_max: BATCH_MAX, order: Order::ByLane }
    }

    fn describe(&self, data: &[u8]) -> serde_json::Value {
        let event = Failure::decode(data).map(|failure| failure.event).unwrap_or_default();
        let columns = Run::decode(&event, Epoch(0)).map(|event| event.result);
        let text = |name| Some(String::from_utf8_lossy(columns?.get(name)?.as_bytes()?));
        match text("payload") {
            Some(payload) => json!({ "target": text("topic"), "payload": payload }),
            None => json!({ "target": text("event"), "payload": columns.map(Value::to_json) }),
        }
    }
}
