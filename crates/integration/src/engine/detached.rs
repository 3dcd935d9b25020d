//! Runs the rules for events that belong to no shard: alarms, and the messages of sources.

use std::sync::Arc;
use std::time::Duration;

use broker::replica::RecordTrigger;
use mqtt::{Message, MessageRef, QoS};
use node::Publisher;
use node::alarms::Alarm;
use parking_lot::Mutex;
use platform::Clock;
use rules::{Column, EventType, Input, Value, source_name};

use super::failed_sql::StoredColumns;
use super::host::{EventHost, RuleStores};
use super::output::{ActionOutput, append_and_confirm};
use super::rule::{RunningRule, Trigger};
use super::rule_set::RuleSet;
use crate::component::ResultOrigin;
use crate::delivery::BoxFuture;
use crate::events::properties::properties_to_fields;
use crate::source::{RemoteMessages, SourceRules};

/// Pause before the rules run again on messages whose records the Raft log has refused.
const REFUSAL_PAUSE: Duration = Duration::from_secs(1);

pub(super) struct DetachedRunner {
    /// `None` while no rule is enabled.
    pub set: Mutex<Option<Arc<RuleSet>>>,
    pub node: String,
    pub memories: RuleStores,
    pub publisher: Publisher,
}

impl DetachedRunner {
    pub fn on_alarm(&self, alarm: &Alarm) {
        let event =
            if alarm.deactivated_at.is_none() { EventType::AlarmActivated } else { EventType::AlarmDeactivated };
        let Some(set) = self.set.lock().clone().filter(|set| set.of_event(event).next().is_some()) else { return };
        let (details, mut output) = (alarm.details.to_string(), ActionOutput::default());
        let columns = vec![
            (Column::Event, event.name().into()),
            (Column::Name, alarm.name.as_str().into()),
            (Column::Details, Value::from_json(details.as_bytes()).into()),
            (Column::Message, alarm.message.as_str().into()),
            (Column::ActivatedAt, alarm.activated_at.into()),
            (Column::DeactivatedAt, alarm.deactivated_at.into()),
        ];
        self.run_rules(set.of_event(event), columns, None, &mut output);
        output.submit_unconfirmed(&self.publisher);
    }

    fn evaluate_messages(&self, remote: RemoteMessages<'_>) -> ActionOutput {
        let mut output = ActionOutput::default();
        output.replicated.trigger = RecordTrigger::Published(QoS::AtLeastOnce);
        let Some(set) = self.set.lock().clone() else { return output };
        let reads_source = |rule: &&RunningRule| {
            rule.statement.iter().flat_map(|it| it.topics()).any(|topic| source_name(topic) == Some(remote.source_name))
        };
        let rules: Vec<_> = set.of_event(EventType::SourceMessage).filter(reads_source).collect();
        let event = format!("$bridges/{}", remote.source_name);
        for message in remote.messages.iter().filter(|_| !rules.is_empty()).map(Message::view) {
            let expiry = message.expiry.map(mqtt::Property::MessageExpiry);
            let random = u64::from_ne_bytes(platform::random::bytes());
            let columns = vec![
                (Column::Event, event.as_str().into()),
                (Column::Id, format!("{:016X}{random:016X}", message.created.0.wrapping_mul(1_000)).into()),
                (Column::Server, remote.server.into()),
                (Column::Topic, message.topic.into()),
                (Column::Payload, message.payload.into()),
                (Column::Qos, Value::Int(message.qos as i64)),
                (Column::Dup, false.into()),
                (Column::Retain, message.retain.into()),
                (Column::PubProps, Value::object(properties_to_fields(message.properties.iter().chain(expiry)))),
                (Column::MessageReceivedAt, message.created.0.into()),
            ];
            self.run_rules(rules.iter().copied(), columns, Some(message), &mut output);
        }
        output
    }

    fn run_rules<'a, 'r>(
        &'a self,
        rules: impl Iterator<Item = &'r RunningRule>,
        mut columns: Vec<(Column, Value<'a>)>,
        message: Option<MessageRef<'_>>,
        output: &mut ActionOutput,
    ) {
        let now = Clock::epoch();
        columns.extend([(Column::Timestamp, now.0.into()), (Column::Node, self.node.as_str().into())]);
        let object = Value::object(columns.into_iter().map(|(column, value)| (column.name(), value)));
        let (columns, origin) = (StoredColumns(&object), ResultOrigin { message, ..ResultOrigin::default() });
        let schemas = self.memories.schemas.registry();
        let mut input = Input::new(&columns);
        input.schemas = &schemas;
        let mut host = EventHost { node: &self.node, client_id: "", memories: &mut self.memories.clone_for_shard() };
        // Each rule counts its own error.
        rules.for_each(|rule| {
            drop(rule.run(&Trigger { input: &input, origin, now, is_indirect: false }, &mut host, output))
        });
    }
}

impl SourceRules for DetachedRunner {
    fn run<'a>(&'a self, remote: RemoteMessages<'a>) -> BoxFuture<'a, Result<Vec<Message>, String>> {
        Box::pin(async move {
            loop {
                let mut output = self.evaluate_messages(remote);
                let records = std::mem::take(&mut output.replicated);
                if records.has_overflowed() {
                    return Err("the records of its rules exceed 32 MB".into());
                }
                if append_and_confirm(&self.publisher, records).await {
                    output.flush_to_disks().await;
                    return Ok(std::iter::from_fn(|| output.next_message()).collect());
                }
                tokio::time::sleep(REFUSAL_PAUSE).await;
            }
        })
    }
}
