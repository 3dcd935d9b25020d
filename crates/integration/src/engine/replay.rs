//! Runs one rule on the stored messages of a stream (decisions/rules.md#last-seen-devices-and-replays).

use std::sync::Arc;
use std::time::Duration;

use broker::replica::RecordTrigger;
use mqtt::{Message, QoS, topic};
use platform::Clock;
use rules::{EventType, Input};
use tokio::time::sleep;

use super::Engine;
use super::host::{EventHost, RuleStores};
use super::output::{ActionOutput, append_and_confirm};
use super::rule::Trigger;
use super::rule_set::message_filters;
use crate::component::ResultOrigin;
use crate::events::{EventColumns, EventState, published_event, publisher_id};
use crate::origin::Origin;
use crate::record_id::RecordId;
use crate::source::publish_until_confirmed;

const PAUSE: Duration = Duration::from_millis(100);

/// Its key-value stores begin empty, and are not those of the running rule.
pub struct Replayer {
    engine: Arc<Engine>,
    rule_id: String,
    stream: String,
    state: EventState,
    memories: RuleStores,
    output: ActionOutput,
}

impl Replayer {
    pub fn new(engine: &Arc<Engine>, rule_id: &str, stream: &str) -> Replayer {
        Replayer {
            engine: engine.clone(),
            rule_id: rule_id.to_owned(),
            stream: stream.to_owned(),
            state: EventState::new(engine.node.name()),
            memories: engine.memories.for_trial(),
            output: ActionOutput::default(),
        }
    }

    /// Waits until this node runs the rule, and no buffer of it would drop a record.
    pub async fn await_room(&mut self) {
        let has_room = |engine: &Engine| engine.queues(&self.rule_id).iter().all(|(_, queue)| queue.has_room());
        while self.engine.statement(&self.rule_id).is_none() || !has_room(&self.engine) {
            sleep(PAUSE).await;
        }
    }

    /// Runs the rule on the messages of its topics, each with its position, and returns their number and that of the failures.
    /// [`Replayer::commit`] has to follow.
    pub fn evaluate(&mut self, messages: &[(u64, Message)]) -> Result<(u64, u64), String> {
        let rule = self.engine.rule(&self.rule_id).ok_or("the rule is deleted")?;
        let filters = Vec::from_iter(message_filters(rule.statement.as_ref().ok_or("the rule is invalid")?.topics()));
        let (schemas, settings, now) = (self.memories.schemas.registry(), self.engine.node.settings(), Clock::epoch());
        self.output.replicated.trigger = RecordTrigger::Published(QoS::AtLeastOnce);
        let (mut count, mut failed) = (0, 0);
        for (position, message) in messages {
            let message = &message.view();
            if !filters.iter().any(|filter| topic::matches(filter, message.topic)) {
                continue;
            }
            let event = published_event(None, message);
            let at_site = Origin::of(message, &settings.broker.sites);
            let columns = EventColumns::new(&event, EventType::MessagePublish, message.created, &self.state);
            let columns = columns.with_origin(at_site.as_ref());
            let (client_id, seed) = match &at_site {
                Some(it) => (&*it.publisher, it.id),
                None => (publisher_id(message).unwrap_or_default(), RecordId::of_position(&self.stream, *position)),
            };
            let origin =
                ResultOrigin { client_id, message: Some(*message), seed: Some(seed), ..ResultOrigin::default() };
            let mut input = Input::new(&columns);
            input.schemas = &schemas;
            let mut host = EventHost { node: self.state.node(), client_id, memories: &mut self.memories };
            let trigger = Trigger { input: &input, origin, now, is_indirect: false };
            failed += u64::from(rule.run(&trigger, &mut host, &mut self.output).is_err());
            count += 1;
        }
        Ok((count, failed))
    }

    /// Returns when the buffers have the records, and the republished messages are confirmed. It waits at a full buffer.
    pub async fn commit(&mut self) -> Result<(), String> {
        let (Engine { node, publisher, .. }, mut output) = (&*self.engine, std::mem::take(&mut self.output));
        let records = std::mem::take(&mut output.replicated);
        if records.has_overflowed() {
            return Err("the records of some messages exceed 32 MB".into());
        }
        while !append_and_confirm(publisher, records.clone()).await {
            sleep(PAUSE).await;
        }
        output.flush_to_disks().await;
        let republished = Vec::from_iter(std::iter::from_fn(|| output.next_message()));
        publish_until_confirmed(node, publisher, &republished).await;
        Ok(())
    }
}
