//! The observer that runs the rules on one shard.

use std::sync::Arc;

use broker::replica::Records;
use broker::{BackpressureLookup, DropReason, Event, Selector};
use mqtt::{Epoch, Message, MessageRef};
use node::{AckHold, Observer};
use rules::{Dialect, EventType, Input};

use super::action::CompiledAction;
use super::host::{EventHost, RuleStores};
use super::output::ActionOutput;
use super::republish::is_direct;
use super::rule::Trigger;
use super::rule_set::{RuleSet, stamp_timing};
use super::run::ActionInput;
use crate::component::ResultOrigin;
use crate::events::{self, EventColumns, EventState};
use crate::message_fields::plain_message;
use crate::origin::Origin;

/// The publisher name of the messages that `rule_engine.events` publishes.
const EVENTS_PUBLISHER: &str = "emqx_events";

pub(super) struct RuleRunner {
    set: Arc<RuleSet>,
    state: EventState,
    memories: RuleStores,
    output: ActionOutput,
    /// The indexes of the rules that matched the last event. `outcomes` has each rule's result count or first error.
    found: Vec<usize>,
    outcomes: Vec<Result<usize, String>>,
}

impl Observer for RuleRunner {
    fn selector(&self) -> Selector {
        self.set.selector.clone()
    }

    fn on_event(&mut self, event: &Event<'_>, now: Epoch) {
        let (client, message) = event.client_and_message();
        let client_id = client.map_or("", |client| client.client_id);
        self.found.clear();
        self.outcomes.clear();
        self.output.traced.clear();
        if self.set.needs_publishers {
            self.state.record_publisher(event);
        }
        if let Some(event_type) = events::event_type(event)
            && !message.is_some_and(|message| self.ignores_message(message) || skips_topic_rules(event_type, message))
        {
            self.set.find(event_type, message.map_or("", |message| message.topic), &mut self.found);
            if !self.found.is_empty() {
                let origin = ResultOrigin { client_id, message: message.copied(), ..ResultOrigin::default() };
                self.run_matched_rules(event, event_type, origin, now);
            }
        }
        if let Event::AclChecked { .. } = event {
            self.run_authz_rules(event, client_id, now);
        }
        if self.set.has_connection_memory {
            self.memories.forget_if_disconnected(event, client_id);
        }
    }

    fn next_follow_up(&mut self) -> Option<Message> {
        self.output.next_message()
    }

    fn has_buffers(&self) -> bool {
        let mut actions = self.set.rules.iter().flat_map(|rule| rule.all_actions());
        actions.any(|action| action.queue.as_ref().is_some_and(|queue| queue.is_durable()))
    }

    /// Checks for back-pressure on the event and on the messages that `republish` would make from it, up to a limit.
    fn preview(&self, event: &Event<'_>, now: Epoch, of: BackpressureLookup<'_>) -> Result<Vec<Message>, DropReason> {
        let (mut chain, mut follow_ups) = (ActionOutput::default(), Vec::new());
        let mut reason = self.dry_run_for_backpressure(event, now, of, &mut chain);
        while reason.is_none()
            && let Some(next) = chain.next_message()
        {
            reason = self.dry_run_for_backpressure(&events::published_event(None, &next.view()), now, of, &mut chain);
            follow_ups.push(next);
        }
        reason.map_or(Ok(follow_ups), Err)
    }

    fn pending_records(&mut self) -> Option<&mut Records> {
        Some(&mut self.output.replicated)
    }

    fn on_ack_hold(&mut self, hold: &Arc<AckHold>) {
        self.output.delay_ack_in_queues(hold);
    }

    fn end_turn(&mut self) {
        self.output.end_turn();
    }

    fn rule_trace_texts(&self) -> (Vec<String>, Vec<u64>) {
        let describe = |(at, outcome): (&usize, &Result<usize, String>)| {
            let rule = &self.set.rules[*at].definition;
            let actions: Vec<_> = rule.actions.iter().map(|action| &*action.name).collect();
            match outcome {
                Ok(0) => format!("rule {} has no result", rule.id),
                Ok(_) if actions.is_empty() => format!("rule {} has passed", rule.id),
                Ok(_) => format!("rule {} has passed it to {}", rule.id, actions.join(", ")),
                Err(why) => format!("rule {} has failed: {why}", rule.id),
            }
        };
        (self.found.iter().zip(&self.outcomes).map(describe).collect(), self.output.traced.clone())
    }
}

impl RuleRunner {
    pub fn new(set: Arc<RuleSet>, state: EventState, memories: &RuleStores) -> RuleRunner {
        let memories = memories.clone_for_shard();
        RuleRunner { set, state, memories, output: ActionOutput::default(), found: Vec::new(), outcomes: Vec::new() }
    }

    pub fn replace_rules(&mut self, set: Arc<RuleSet>) {
        if !set.has_connection_memory {
            self.memories.connections = Default::default();
        }
        self.set = set;
    }

    /// Tells whether rules skip a message. Messages of `rule_engine.events` are always skipped, as they would cause a loop.
    fn ignores_message(&self, message: &MessageRef<'_>) -> bool {
        message.topic.starts_with('$')
            && ((self.set.ignores_sys && events::is_sys(message))
                || (message.topic.starts_with("$events/") && message.publisher == EVENTS_PUBLISHER.as_bytes()))
    }

    /// Runs the rules for a message without effects, and with empty key-value stores, to learn whether a buffer that they
    /// need is full. `chain` collects the messages that they would republish.
    fn dry_run_for_backpressure(
        &self,
        event: &Event<'_>,
        now: Epoch,
        of: BackpressureLookup<'_>,
        chain: &mut ActionOutput,
    ) -> Option<DropReason> {
        let runs_rules =
            |it: &&MessageRef<'_>| !self.ignores_message(it) && !skips_topic_rules(EventType::MessagePublish, it);
        let (message, mut found) = (event.client_and_message().1.filter(runs_rules)?, Vec::new());
        self.set.find(EventType::MessagePublish, message.topic, &mut found);
        let at_site = Origin::of(message, &self.set.sites);
        let columns =
            EventColumns::new(event, EventType::MessagePublish, now, &self.state).with_origin(at_site.as_ref());
        let client_id = event.client_and_message().0.map_or("", |client| client.client_id);
        let client_id = at_site.as_ref().map_or(client_id, |it| &it.publisher);
        let origin = ResultOrigin { client_id, message: Some(*message), ..ResultOrigin::default() };
        let schemas = self.memories.schemas.registry();
        let mut input = Input::new(&columns);
        input.schemas = &schemas;
        found.into_iter().map(|at| &self.set.rules[at]).find_map(|rule| {
            let queues = rule.actions.iter().filter_map(|action| action.queue.as_ref());
            let may_block = queues.chain(&rule.failed_sql).any(|queue| queue.may_apply_backpressure(of));
            let republishing =
                || rule.actions.iter().filter(|action| matches!(action.effect, Ok(CompiledAction::Republish(_))));
            let statement = rule.statement.as_ref().filter(|_| may_block || republishing().next().is_some())?;
            let mut host =
                EventHost { node: self.state.node(), client_id: "", memories: &mut self.memories.for_trial() };
            let Ok(results) = statement.run(&input, &rule.definition.id, &mut host) else {
                let key = crate::delivery::order_key(client_id.as_bytes());
                return rule.durable_failed_sql_queue()?.backpressure(key, of);
            };
            results.iter().map(|result| ActionInput { result, origin, now, is_indirect: false }).find_map(|run| {
                republishing().for_each(|action| drop(action.execute(&run, chain)));
                rule.actions.iter().find_map(|action| action.backpressure(&run, of))
            })
        })
    }

    /// Runs the rules of the second event that an ACL check causes.
    #[inline(never)]
    fn run_authz_rules(&mut self, event: &Event<'_>, client_id: &str, now: Epoch) {
        self.found.clear();
        self.outcomes.clear();
        self.set.find(EventType::ClientCheckAuthzComplete, "", &mut self.found);
        if !self.found.is_empty() {
            let origin = ResultOrigin { client_id, ..ResultOrigin::default() };
            self.run_matched_rules(event, EventType::ClientCheckAuthzComplete, origin, now);
        }
    }

    fn run_matched_rules(&mut self, event: &Event<'_>, event_type: EventType, origin: ResultOrigin<'_>, now: Epoch) {
        let at_site = origin.message.as_ref().and_then(|it| Origin::of(it, &self.set.sites));
        let (at_site, mut origin) = (at_site.as_ref().filter(|_| event_type == EventType::MessagePublish), origin);
        if let Some(it) = at_site {
            (origin.client_id, origin.seed) = (&it.publisher, Some(it.id));
        }
        let columns = EventColumns::new(event, event_type, now, &self.state).with_origin(at_site);
        let schemas = self.set.has_schemas.then(|| self.memories.schemas.registry());
        let mut input = Input::new(&columns);
        schemas.iter().for_each(|all| input.schemas = all);
        self.output.replicated.trigger = event.into();
        self.output.dating = stamp_timing(event_type);
        if let Some(qos) = self.set.published_events[event_type as usize]
            && !reveals_tenant(event)
        {
            let payload = input.all_columns(Dialect::Classic).to_json();
            let message = plain_message(EVENTS_PUBLISHER, event_type.topic(), qos, payload.as_bytes(), now);
            if let Err(error) = self.output.publish(message.to_message()) {
                tracing::error!(event = event_type.name(), error, "an event is not published");
            }
        }
        let mut host = EventHost { node: self.state.node(), client_id: origin.client_id, memories: &mut self.memories };
        let is_indirect = event_type != EventType::MessagePublish && origin.message.is_some();
        let trigger = Trigger { input: &input, origin, now, is_indirect };
        for at in &self.found {
            self.outcomes.push(self.set.rules[*at].run(&trigger, &mut host, &mut self.output));
        }
    }
}

/// Detects a message with `direct_dispatch`, and one from a cluster link, for which the rules have run in the cluster of its
/// publisher.
fn skips_topic_rules(event_type: EventType, message: &MessageRef<'_>) -> bool {
    (message.publisher == broker::routing::linked::PUBLISHER || is_direct(message))
        && event_type == EventType::MessagePublish
}

/// A clone is for another shard, so it starts without the pending output of the original.
impl Clone for RuleRunner {
    fn clone(&self) -> RuleRunner {
        RuleRunner::new(self.set.clone(), self.state.clone(), &self.memories)
    }
}

/// True if an event has a qualified name. Clients without a tenant can read `$events/`, so it is not published there.
fn reveals_tenant(event: &Event<'_>) -> bool {
    let (client, message) = event.client_and_message();
    let topic = match *event {
        Event::Subscribed { filter, .. } | Event::Unsubscribed { filter, .. } => Some(filter),
        Event::AclChecked { topic, .. } => Some(topic),
        _ => message.map(|message| message.topic),
    };
    topic.and_then(mqtt::tenant::reserved_target).is_some()
        || client.is_some_and(|it| mqtt::tenant::is_reserved(it.client_id))
}
