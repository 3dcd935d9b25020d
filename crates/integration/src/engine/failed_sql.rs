//! The events on which the statement of a rule with `at_least_once` has failed (decisions/rules.md#dead-letters).
//!
//! Such an event becomes a record in the buffer `sql:RULE`, whose sink is the rule itself. The sink rejects a new record
//! with its error, which makes it a dead letter. When a dead letter is resent, the sink runs the current statement on it.

use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use broker::replica::RecordTrigger;
use mqtt::{Epoch, QoS};
use node::{FullQueuePolicy, Publisher};
use platform::Clock;
use rules::{Column, Columns, EventType, Input, Statement, Value};
use serde_json::json;

use super::action::{RunningAction, run_actions};
use super::host::{EventHost, RuleStores};
use super::output::{ActionOutput, append_and_confirm};
use super::rule_set::{events_matching_topics, message_filters};
use super::run::ActionInput;
use crate::definition::OnActionFailed;
use crate::delivery::{BoxFuture, KeyOrdering, Outcome, Record, Sink, SinkLimits, order_key};
use crate::schemas::Received;
use crate::sinks::data::{FOREIGN, Format, PartReader, PartWriter};

/// The buffer for the failed events of a rule is named with this prefix and the rule id.
pub const SQL_BUFFER: &str = "sql:";
const BATCH_MAX: usize = 100;
/// Time for the Raft log to confirm the records and messages of a batch.
pub(super) const CONFIRM_LIMIT: Duration = Duration::from_secs(30);
const BUSY_PAUSE: Duration = Duration::from_millis(20);

/// Creates the record for an event on which the SQL failed. `event.result` holds all columns of the event.
pub(super) fn failed_event_record(event: &ActionInput<'_>, error: &str) -> Record {
    let mut data = Vec::new();
    let mut parts = PartWriter::new(Format::FailedSql, &mut data);
    parts.write_part(&event.encode());
    parts.write_part(error.as_bytes());
    parts.write_part(&event.now.0.to_be_bytes());
    Record::new(order_key(event.origin.client_id.as_bytes()), event.now, &data)
}

/// The decoded record of an event on which the SQL of a rule failed.
struct FailedEvent<'a> {
    event: Value<'a>,
    error: &'a str,
    time: Epoch,
}

impl FailedEvent<'_> {
    fn decode(data: &[u8]) -> Option<FailedEvent<'_>> {
        let mut parts = PartReader::new(Format::FailedSql, data)?;
        let (event, error) = (Value::decode(parts.next()?)?, parts.next_text()?);
        Some(FailedEvent { event, error, time: Epoch(u64::from_be_bytes(parts.next()?.try_into().ok()?)) })
    }
}

/// The columns of an event as the members of an object.
pub(super) struct StoredColumns<'a>(pub &'a Value<'a>);

impl<'a> Columns<'a> for StoredColumns<'a> {
    fn event(&self) -> EventType {
        let name = self.0.get("event").and_then(Value::as_str).unwrap_or_default();
        EventType::ALL.into_iter().find(|event| event.name() == name).unwrap_or_else(|| EventType::from_topic(name))
    }

    fn column(&self, column: Column) -> Value<'a> {
        self.0.get(column.name()).cloned().unwrap_or_default()
    }
}

/// The sink for the failed events of a rule. It runs the current version of the rule on them again.
pub(super) struct RerunSink {
    pub rule_id: String,
    pub statement: Option<Arc<Statement>>,
    pub actions: Arc<[RunningAction]>,
    pub on_action_failed: OnActionFailed,
    pub node: String,
    pub memories: RuleStores,
    pub publisher: Publisher,
}

impl RerunSink {
    fn run(&self, record: &Record, output: &mut ActionOutput) -> Outcome {
        let Some(FailedEvent { event, error, time }) = FailedEvent::decode(&record.data) else {
            return Outcome::Rejected(FOREIGN.into());
        };
        // Same creation time: a first attempt, rejected so that it becomes a dead letter. A resend has a new time.
        if record.created == time {
            return Outcome::Rejected(error.to_owned());
        }
        let Some(statement) = &self.statement else {
            return Outcome::Retry("this node cannot compile the statement".into());
        };
        let event = ActionInput::decode(&event, Clock::epoch()).ok_or_else(|| FOREIGN.to_owned());
        event
            .and_then(|event| self.evaluate(statement, &event, output))
            .map_or_else(Outcome::Rejected, |()| Outcome::Delivered)
    }

    fn evaluate(
        &self,
        statement: &Statement,
        event: &ActionInput<'_>,
        output: &mut ActionOutput,
    ) -> Result<(), String> {
        let (columns, origin, now) = (StoredColumns(event.result), event.origin, event.now);
        let (event_type, topics) = (columns.event(), statement.topics());
        let is_selected = match origin.message.filter(|_| event_type == EventType::MessagePublish) {
            Some(message) => message_filters(topics).any(|filter| mqtt::topic::matches(filter, message.topic)),
            None => events_matching_topics(topics).any(|other| other == event_type),
        };
        if !is_selected {
            return Err("FROM of the rule no longer selects it".into());
        }
        let (schemas, memories) = (self.memories.schemas.registry(), &mut self.memories.clone_for_shard());
        memories.received = origin.message.map(|message| Received::new(message.created, message.payload));
        let mut input = Input::new(&columns);
        input.schemas = &schemas;
        let mut host = EventHost { node: &self.node, client_id: origin.client_id, memories };
        let results = statement.run(&input, &self.rule_id, &mut host).map_err(|fault| fault.to_string())?;
        let is_indirect =
            !matches!(event_type, EventType::MessagePublish | EventType::SourceMessage) && origin.message.is_some();
        let runs = results.iter().map(|result| ActionInput { result, origin, now, is_indirect });
        // Each action counts its own error, and has its own dead letters.
        let _ = run_actions(&self.actions, self.on_action_failed, runs, output);
        Ok(())
    }
}

/// Submits the messages and records of the actions, and waits until they are confirmed, as for a PUBACK. Records for the
/// Raft log go first, because only those can be refused.
pub(super) async fn submit_and_confirm(publisher: &Publisher, mut output: ActionOutput) -> Option<()> {
    append_and_confirm(publisher, std::mem::take(&mut output.replicated)).await.then_some(())?;
    output.flush();
    let messages: Vec<_> = std::iter::from_fn(|| output.next_message()).collect();
    if messages.is_empty() {
        return Some(());
    }
    loop {
        match publisher.publish(messages.clone(), FullQueuePolicy::Accepted).await {
            Ok(receipt) => return receipt.confirmed().await.then_some(()),
            Err(node::Busy) => tokio::time::sleep(BUSY_PAUSE).await,
        }
    }
}

impl Sink for RerunSink {
    fn send<'a>(&'a self, _: usize, batch: &'a [Record]) -> BoxFuture<'a, Vec<Outcome>> {
        Box::pin(async move {
            let mut output = ActionOutput::default();
            output.replicated.trigger = RecordTrigger::Published(QoS::AtLeastOnce);
            let outcomes: Vec<_> = batch.iter().map(|record| self.run(record, &mut output)).collect();
            if output.replicated.has_overflowed() {
                return vec![Outcome::BatchRejected("its records exceed 32 MB".into()); batch.len()];
            }
            // Without replicated sessions the new records must be on disk before these events are finished.
            if output.replicated.is_empty() {
                output.flush_to_disks().await;
            }
            if tokio::time::timeout(CONFIRM_LIMIT, submit_and_confirm(&self.publisher, output)).await == Ok(Some(())) {
                return outcomes;
            }
            vec![Outcome::Retry("a buffer of the rule is full, or the Raft log has no quorum".into()); batch.len()]
        })
    }

    fn check(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { Ok(()) })
    }

    fn limits(&self) -> SinkLimits {
        SinkLimits { lanes: 1, batch_max: BATCH_MAX, order: KeyOrdering::ByLane }
    }

    fn describe(&self, data: &[u8]) -> serde_json::Value {
        let event = FailedEvent::decode(data).map(|failure| failure.event).unwrap_or_default();
        let columns = ActionInput::decode(&event, Epoch(0)).map(|event| event.result);
        let text = |name| {
            let bytes = columns?.get(name)?.as_bytes()?;
            Some(
                str::from_utf8(bytes)
                    .map_or_else(|_| format!("base64:{}", BASE64_STANDARD.encode(bytes)), str::to_owned),
            )
        };
        match text("payload") {
            Some(payload) => json!({ "target": text("topic"), "payload": payload }),
            None => json!({ "target": text("event"), "payload": columns.map(Value::to_json) }),
        }
    }
}
