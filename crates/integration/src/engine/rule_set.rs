//! The enabled rules of a node, by event and topic. All shards share one snapshot.

use std::sync::Arc;

use broker::routing::routes::{Member, Table};
use broker::{EventKind, Selector, SelectorScope};
use config::Settings;
use mqtt::{QoS, topic};
use rules::{EventType, source_name};

use super::rule::RunningRule;
use crate::delivery::StampTiming;
use crate::events;

pub(super) struct RuleSet {
    /// The enabled rules, oldest first.
    pub rules: Vec<Arc<RunningRule>>,
    by_topic: Table<RuleIndex>,
    by_event: [Vec<usize>; EventType::ALL.len()],
    /// For each event type, the QoS with which `rule_engine.events` also publishes the event as a message.
    pub published_events: [Option<QoS>; EventType::ALL.len()],
    pub ignores_sys: bool,
    pub sites: config::Sites,
    pub needs_publishers: bool,
    pub has_connection_memory: bool,
    pub has_schemas: bool,
    pub selector: Selector,
}

#[derive(Clone, Copy)]
struct RuleIndex(usize);

impl Member for RuleIndex {
    fn key(&self) -> u64 {
        self.0 as u64
    }
}

/// The events other than `message.publish` that the topics of `FROM` match.
pub(super) fn events_matching_topics(topics: &[String]) -> impl Iterator<Item = EventType> {
    let filters: Vec<_> = topics.iter().filter(|filter| !is_for_messages(filter)).collect();
    let is_named = move |event: &EventType| filters.iter().any(|filter| event.is_selected_by(filter));
    EventType::ALL.into_iter().filter(|event| *event != EventType::MessagePublish).filter(is_named)
}

/// Whether the ordering timestamp of an event is current or backdated. `None` for message events, which need no timestamp
/// because they are ordered only within one action (decisions/rules.md#order-of-events).
pub(super) fn stamp_timing(event: EventType) -> Option<StampTiming> {
    match event {
        EventType::ClientDisconnected => Some(StampTiming::Early),
        EventType::ClientConnected
        | EventType::ClientConnack
        | EventType::ClientCheckAclComplete
        | EventType::ClientCheckAuthzComplete
        | EventType::ClientCheckAuthnComplete
        | EventType::SessionSubscribed
        | EventType::SessionUnsubscribed => Some(StampTiming::Now),
        EventType::MessagePublish
        | EventType::MessageDelivered
        | EventType::MessageAcked
        | EventType::MessageDropped
        | EventType::DeliveryDropped
        | EventType::AlarmActivated
        | EventType::AlarmDeactivated
        | EventType::SourceMessage => None,
    }
}

/// The filters of `FROM` that apply to messages. Event topics are left out, so that a client cannot forge an event.
pub(super) fn message_filters(topics: &[String]) -> impl Iterator<Item = &String> {
    topics.iter().filter(|filter| is_for_messages(filter) && topic::valid_filter(filter, None))
}

fn is_for_messages(filter: &str) -> bool {
    !filter.starts_with("$events/") && source_name(filter).is_none()
}

pub(super) fn selector_for_topics(topics: &[String]) -> Selector {
    let kinds: Vec<_> = events_matching_topics(topics).flat_map(events::event_kinds).copied().collect();
    Selector::new(&[EventKind::Published], SelectorScope::Topics(message_filters(topics).cloned().collect()))
        .and(&kinds, SelectorScope::All)
}

impl RuleSet {
    pub fn new(mut rules: Vec<Arc<RunningRule>>, settings: &Settings) -> RuleSet {
        rules.sort_by_key(|rule| rule.definition.created_at);
        // Only operators choose these filters, so the hash seed need not be secret.
        let (mut by_topic, mut by_event) = (Table::new(0), EventType::ALL.map(|_| Vec::new()));
        let (mut all_topics, mut for_sinks) = (Vec::new(), Vec::new());
        for (at, rule) in rules.iter().enumerate() {
            let topics = rule.statement.as_ref().map_or(&[][..], |statement| statement.topics());
            message_filters(topics).for_each(|filter| _ = by_topic.insert(&**filter, RuleIndex(at)));
            events_matching_topics(topics).for_each(|event| by_event[event as usize].push(at));
            all_topics.extend_from_slice(topics);
            // A full queue drops its oldest messages for a sink, so the sink must have got all of them.
            let takes_all = rule.statement.as_ref().is_some_and(|statement| !statement.may_skip_events());
            if takes_all && rule.actions.iter().any(|action| action.is_enabled && action.sink_queue().is_some()) {
                for_sinks.extend(message_filters(topics).cloned());
            }
        }
        let published_events = EventType::ALL.map(|event| {
            let is_its = |(name, _): &&(String, u8)| event.topic().strip_prefix("$events/") == Some(name);
            settings.rule_engine.events.iter().find(is_its).and_then(|(_, qos)| QoS::from_bits(*qos))
        });
        let needs_publishers = events_matching_topics(&all_topics).any(events::needs_publishers);
        let has_schemas = rules.iter().any(|rule| rule.definition.rawsql.contains("schema_"));
        let has_connection_memory = rules.iter().any(|rule| rule.definition.rawsql.contains("proc_dict_"));
        let selector = selector_for_topics(&all_topics)
            .and_sink(SelectorScope::Topics(for_sinks))
            .and(needs_publishers.then_some(EventKind::Published).as_slice(), SelectorScope::All)
            .and(has_connection_memory.then_some(EventKind::Disconnected).as_slice(), SelectorScope::All);
        let ignores_sys = settings.rule_engine.ignore_sys_message;
        RuleSet {
            rules,
            by_topic,
            by_event,
            published_events,
            ignores_sys,
            sites: settings.broker.sites.clone(),
            needs_publishers,
            has_connection_memory,
            has_schemas,
            selector,
        }
    }

    /// The rules for an event other than `message.publish`.
    pub fn of_event(&self, event: EventType) -> impl Iterator<Item = &RunningRule> {
        self.by_event[event as usize].iter().map(|at| &*self.rules[*at])
    }

    /// Fills the empty list `found` with the indexes of the rules that match an event, sorted and without duplicates.
    #[inline]
    pub fn find(&self, event: EventType, topic: &str, found: &mut Vec<usize>) {
        if event != EventType::MessagePublish {
            return found.extend(&self.by_event[event as usize]);
        }
        self.by_topic.matches(topic, |_, rules| found.extend(rules.iter().map(|position| position.0)));
        found.sort_unstable();
        found.dedup();
    }
}
