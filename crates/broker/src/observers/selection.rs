//! The events that observers want. A shard checks the selection before it builds an event, and its driver looks up the
//! receivers.

use std::net::IpAddr;
use std::sync::Arc;

use model::ClientIdentity;
use model::queue_step::TraceScope;
use model::routing::routes::{Member, Table};
use mqtt::MessageRef;
use replica::Replicas;
use replica::notice::WantedEvents;
use smallvec::SmallVec;

use crate::EventKind;

/// The events that one observer wants.
#[derive(Clone)]
pub struct Selector(Vec<(u32, SelectorScope)>);

/// The messages or clients that an observer watches.
#[derive(Clone)]
pub enum SelectorScope {
    All,
    /// Messages that match one of these topic filters.
    Topics(Vec<String>),
    /// Messages whose topic passes a test. Each look-up of a topic pays for it.
    TopicTest(fn(&str) -> bool),
    /// A client id, and the messages that it has published.
    Client(String),
    /// Clients whose address passes a test.
    Addresses(Arc<dyn Fn(IpAddr) -> bool + Send + Sync>),
}

impl Selector {
    /// Selects the events of these kinds within a scope.
    pub fn new(kinds: &[EventKind], scope: SelectorScope) -> Selector {
        Selector(Vec::new()).and(kinds, scope)
    }

    /// Also selects the events of these kinds within this scope.
    pub fn and(mut self, kinds: &[EventKind], scope: SelectorScope) -> Selector {
        let kinds = kinds.iter().fold(0, |all, kind| all | event_kind_bit(*kind));
        self.0.extend((kinds != 0).then_some((kinds, scope)));
        self
    }

    /// Says that the observer has a sink for the messages in this scope, which a full queue must not starve
    /// (decisions/memory.md#why-a-full-queue-holds-its-publishers).
    pub fn and_sink(mut self, scope: SelectorScope) -> Selector {
        self.0.push((SINK, scope));
        self
    }
}

/// The mask of a scope that selects no event, and only names the messages of a sink.
const SINK: u32 = 0;

const fn event_kind_bit(kind: EventKind) -> u32 {
    1 << kind as u32
}

/// The bit mask of the event kinds that are about messages.
const OF_MESSAGES: u32 = !(event_kind_bit(EventKind::Publishing) - 1);

/// The selectors of all observers of a shard. An observer is known by its position among them.
#[derive(Clone, Default)]
pub struct Selection {
    /// The bit mask of the event kinds that any selector wants.
    kinds: u32,
    by_topic: Option<Arc<Table<ObserverEntry>>>,
    others: Vec<(ObserverEntry, SelectorScope)>,
    /// The scopes that want [`EventKind::QueueStep`], for the replicas.
    traced: Option<Arc<TraceScope>>,
}

#[derive(Clone, Copy)]
struct ObserverEntry {
    observer: usize,
    kinds: u32,
}

impl Member for ObserverEntry {
    fn key(&self) -> u64 {
        (self.observer as u64) << 32 | u64::from(self.kinds)
    }
}

impl Selection {
    /// Builds the index of the selectors.
    pub fn new<'a>(selectors: impl IntoIterator<Item = &'a Selector>) -> Selection {
        // Operators choose these filters, so the seed need not be secret.
        let (mut all, mut by_topic) = (Selection::default(), Table::new(0));
        let parts = selectors.into_iter().enumerate().flat_map(|(at, all)| all.0.iter().map(move |part| (at, part)));
        for (observer, (kinds, scope)) in parts {
            let entry = ObserverEntry { observer, kinds: *kinds };
            all.kinds |= kinds;
            if kinds & event_kind_bit(EventKind::QueueStep) != 0 {
                let traced = Arc::make_mut(all.traced.get_or_insert_default());
                match scope {
                    SelectorScope::Topics(filters) => traced.filters.extend_from_slice(filters),
                    SelectorScope::Client(id) => traced.clients.push(id.clone()),
                    SelectorScope::All | SelectorScope::TopicTest(_) | SelectorScope::Addresses(_) => {}
                }
            }
            match scope {
                SelectorScope::Topics(filters) => {
                    filters.iter().for_each(|filter| _ = by_topic.insert(&**filter, entry))
                }
                scope => all.others.push((entry, scope.clone())),
            }
        }
        Selection { by_topic: (!by_topic.is_empty()).then(|| Arc::new(by_topic)), ..all }
    }

    /// True if some observer wants events of this kind. An event that nobody wants costs only this test.
    #[inline(always)]
    pub fn wants_event_kind(&self, kind: EventKind) -> bool {
        self.kinds & event_kind_bit(kind) != 0
    }

    /// The positions of the observers that want an event, sorted and without duplicates.
    pub fn matching_observers(
        &self,
        kind: EventKind,
        client: Option<ClientIdentity<'_>>,
        message: Option<&MessageRef<'_>>,
    ) -> SmallVec<usize, 8> {
        let mut found = SmallVec::new();
        self.for_each_match(client, message, |entry| {
            found.extend((entry.kinds & event_kind_bit(kind) != 0).then_some(entry.observer))
        });
        found.sort_unstable();
        found.dedup();
        found
    }

    /// True if an observer wants some event of a message, or of the messages from and to a client.
    #[cold]
    pub(crate) fn is_watched(&self, client: Option<ClientIdentity<'_>>, message: Option<&MessageRef<'_>>) -> bool {
        let mut kinds = 0;
        self.for_each_match(client, message, |entry| kinds |= entry.kinds);
        kinds & OF_MESSAGES != 0
    }

    /// True if a sink takes the messages to this topic.
    pub(crate) fn has_sink(&self, topic: &str) -> bool {
        let mut has_sink = self.others.iter().any(|(entry, _)| entry.kinds == SINK);
        self.find_by_topic(topic, |entry| has_sink |= entry.kinds == SINK);
        has_sink
    }

    /// False if no observer wants any event about a message to this topic, whoever publishes or receives it.
    #[inline]
    pub(crate) fn may_watch(&self, topic: &str) -> bool {
        self.kinds & OF_MESSAGES != 0 && {
            let mut kinds = self.others.iter().fold(0, |kinds, (entry, scope)| match scope {
                SelectorScope::TopicTest(test) if !test(topic) => kinds,
                _ => kinds | entry.kinds,
            });
            if self.by_topic.is_some() {
                self.find_by_topic(topic, |entry| kinds |= entry.kinds);
            }
            kinds & OF_MESSAGES != 0
        }
    }

    fn for_each_match(
        &self,
        client: Option<ClientIdentity<'_>>,
        message: Option<&MessageRef<'_>>,
        mut found: impl FnMut(&ObserverEntry),
    ) {
        let includes = |scope: &SelectorScope| match scope {
            SelectorScope::All => true,
            SelectorScope::Topics(_) => false,
            SelectorScope::TopicTest(test) => message.is_some_and(|message| test(message.topic)),
            SelectorScope::Client(id) => {
                client.is_some_and(|client| client.client_id == id)
                    || message.is_some_and(|message| message.publisher_id() == id.as_bytes())
            }
            SelectorScope::Addresses(test) => client.is_some_and(|client| test(client.peer.ip().to_canonical())),
        };
        self.others.iter().filter(|(_, scope)| includes(scope)).for_each(|(entry, _)| found(entry));
        if let Some(message) = message {
            self.find_by_topic(message.topic, found);
        }
    }

    #[inline(never)]
    fn find_by_topic(&self, topic: &str, mut found: impl FnMut(&ObserverEntry)) {
        if let Some(table) = &self.by_topic {
            table.matches(topic, |_, entries| entries.iter().for_each(&mut found));
        }
    }

    /// Sets which events the present participants report to observers. A driver calls it before each turn.
    pub fn apply_to(&self, replicas: &mut Replicas) {
        let wanted = WantedEvents {
            sessions: self.wants_event_kind(EventKind::Session),
            wills: self.wants_event_kind(EventKind::Published) || self.wants_event_kind(EventKind::Dropped),
            drop_events: self.wants_event_kind(EventKind::DroppedOnDisk),
            drops: self.wants_event_kind(EventKind::DroppedOnDisk) || self.traced.is_some(),
        };
        replicas.set_wanted_events(wanted, self.traced.as_ref());
    }
}
