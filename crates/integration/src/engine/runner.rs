//! The observer that runs the rules on one shard.

use std::sync::Arc;

use broker::replicated::Records;
use broker::{DropReason, Event, Selector};
use mqtt::{Epoch, Message, MessageRef};
use node::{BlockageOf, Hold, Observer};
use rules::{EventType, Input};

use super::action::{Effect, run_actions};
use super::counters::Count;
use super::failed_sql;
use super::host::{EventHost, Memories};
use super::output::Output;
use super::republish::plain_message;
use super::rule_set::{RuleSet, dating};
use super::run::Run;
use crate::component::Origin;
use crate::events::{self, EventColumns, EventState};

/// The publisher of the messages of `rule_engine.events`.
const EVENTS_PUBLISHER: &str = "emqx_events";

pub(super) struct Runner {
    set: Arc<RuleSet>,
    state: EventState,
    memories: Memories,
    output: Output,
    /// The rules of the last event, and the number of results or the first error of each.
    found: Vec<usize>,
    outcomes: Vec<Result<usize, String>>,
}

impl Observer for Runner {
    fn selector(&self) -> Selector {
        self.set.selector.clone()
    }

    fn event(&mut self, event: &Event<'_>, now: Epoch) {
        let (client, message) = event.about();
        let client_id = client.map_or("", |client| client.client_id);
        self.found.clear();
        self.outcomes.clear();
        if self.set.needs_publishers {
            self.state.note(event);
        }
        if let Some(event_type) = events::event_type(event)
            && !message.is_some_and(|message| self.ignores(message) || is_linked(event_type, message))
        {
            self.set.find(event_type, message.map_or("", |message| message.topic), &mut self.found);
            if !self.found.is_empty() {
                let origin = Origin { client_id, message: message.copied(), ..Origin::default() };
                self.run_found(event, event_type, origin, now);
            }
        }
        if self.set.has_connection_memory {
            self.memories.end_event(event, client_id);
        }
    }

    fn follow_up(&mut self) -> Option<Message> {
        self.output.next_message()
    }

    fn has_buffers(&self) -> bool {
        self.set.rules.iter().any(|rule| rule.promised_queue().is_some())
    }

    /// Follows the chains of `republish`, up to a limit.
    fn blockage(&self, event: &Event<'_>, now: Epoch, of: BlockageOf<'_>) -> Option<DropReason> {
        let mut chain = Output::default();
        let mut reason = self.preview(event, now, of, &mut chain);
        while reason.is_none()
            && let Some(next) = chain.next_message()
        {
            let event = Event::Published {
                client: None,
                message: &next.view(),
                is_retained: false,
                is_dup: false,
                is_lowered: false,
            };
            reason = self.preview(&event, now, of, &mut chain);
        }
        reason
    }

    fn records(&mut self) -> Option<&mut Records> {
        Some(&mut self.output.replicated)
    }

    fn hold(&mut self, hold: &Arc<Hold>) {
        self.output.hold(hold);
    }

    fn end_turn(&mut self) {
        self.output.end_turn();
    }

    fn rules_run(&self) -> Vec<String> {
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
        self.found.iter().zip(&self.outcomes).map(describe).collect()
    }
}

impl Runner {
    pub fn new(set: Arc<RuleSet>, state: EventState, memories: &Memories) -> Runner {
        let memories = memories.for_another_shard();
        Runner { set, state, memories, output: Output::default(), found: Vec::new(), outcomes: Vec::new() }
    }

    pub fn replace_rules(&mut self, set: Arc<RuleSet>) {
        if !set.has_connection_memory {
            self.memories.connections = Default::default();
        }
        self.set = set;
    }

    /// The messages of `rule_engine.events` never cause events, as these would be published again.
    fn ignores(&self, message: &MessageRef<'_>) -> bool {
        message.topic.starts_with('$')
            && ((self.set.ignores_sys && events::is_sys(message))
                || (message.topic.starts_with("$events/")
                    && message.publisher == EVENTS_PUBLISHER.as_bytes()))
    }

    /// Runs the rules of a message with empty memories, so that they have no effect. `chain` gets the messages that they would publish.
    fn preview(
        &self,
        event: &Event<'_>,
        now: Epoch,
        of: BlockageOf<'_>,
        chain: &mut Output,
    ) -> Option<DropReason> {
        let runs_rules =
            |it: &&MessageRef<'_>| !self.ignores(it) && !is_linked(EventType::MessagePublish, it);
        let (message, mut found) = (event.about().1.filter(runs_rules)?, Vec::new());
        self.set.find(EventType::MessagePublish, message.topic, &mut found);
        let columns = EventColumns::new(event, EventType::MessagePublish, now, &self.state);
        let client_id = event.about().0.map_or("", |client| client.client_id);
        let (input, origin) =
            (Input::new(&columns), Origin { client_id, message: Some(*message), ..Origin::default() });
        found.into_iter().map(|at| &self.set.rules[at]).find_map(|rule| {
            let queues = rule.actions.iter().filter_map(|action| action.queue.as_ref());
            let may_block = queues.chain(&rule.failed_sql).any(|queue| queue.may_block(of));
            let republishing =
                || rule.actions.iter().filter(|action| matches!(action.effect, Ok(Effect::Republish(_))));
            let statement =
                rule.statement.as_ref().filter(|_| may_block || republishing().next().is_some())?;
            let mut host =
                EventHost { node: self.state.node(), client_id: "", memories: &mut Memories::new() };
            let Ok(results) = statement.run(&input, &rule.definition.id, &mut host) else {
                return of(rule.promised_queue()?.buffer()?);
            };
            results.iter().map(|result| Run { result, origin, now, is_indirect: false }).find_map(|run| {
                republishing().for_each(|action| drop(action.attempt(&run, chain)));
                rule.actions.iter().find_map(|action| action.blockage(&run, of))
            })
        })
    }

    fn run_found(&mut self, event: &Event<'_>, event_type: EventType, origin: Origin<'_>, now: Epoch) {
        let columns = EventColumns::new(event, event_type, now, &self.state);
        let input = Input::new(&columns);
        self.output.replicated.trigger = event.into();
        self.output.dating = dating(event_type);
        if let Some(qos) = self.set.published_events[event_type as usize] {
            let payload = input.all().to_json();
            let message = plain_message(EVENTS_PUBLISHER, event_type.topic(), qos, payload.as_bytes(), now);
            if let Err(error) = self.output.publish(message.to_message()) {
                tracing::error!(event = event_type.name(), error, "an event is not published");
            }
        }
        let mut host =
            EventHost { node: self.state.node(), client_id: origin.client_id, memories: &mut self.memories };
        for rule in self.found.iter().map(|at| &self.set.rules[*at]) {
            let statement = rule.statement.as_ref().expect("a rule without a statement has no topics");
            self.outcomes.push(match statement.run(&input, &rule.definition.id, &mut host) {
                Ok(results) if results.is_empty() => {
                    rule.counters.count(Count::NoResult);
                    Ok(0)
                }
                Ok(results) => {
                    rule.counters.count(Count::Success);
                    let is_indirect = event_type != EventType::MessagePublish && origin.message.is_some();
                    let runs = results.iter().map(|result| Run { result, origin, now, is_indirect });
                    run_actions(&rule.actions, rule.definition.on_action_failed, runs, &mut self.output)
                        .map(|()| results.len())
                }
                Err(fault) => {
                    let fault = fault.to_string();
                    rule.counters.fail(&rule.definition.id, &fault);
                    if let Some(queue) = rule.promised_queue() {
                        let event = Run { result: &input.all(), origin, now, is_indirect: false };
                        self.output.send(queue, failed_sql::record(&event, &fault));
                    }
                    Err(fault)
                }
            });
        }
    }
}

/// The rules for the topic of a linked message have run in the cluster of its publisher.
fn is_linked(event_type: EventType, message: &MessageRef<'_>) -> bool {
    message.publisher == broker::linked::PUBLISHER && event_type == EventType::MessagePublish
}

/// A copy is for another shard, and has none of the work of this one.
impl Clone for Runner {
    fn clone(&self) -> Runner {
        Runner::new(self.set.clone(), self.state.clone(), &self.memories)
    }
}
