//! The events that observers want. A shard asks before it builds an event, and its driver asks who gets one.

use std::net::IpAddr;
use std::sync::Arc;

use mqtt::MessageRef;
use smallvec::SmallVec;

use crate::client_info::ClientIdentity;
use crate::event::EventKind;
use crate::routes::{Member, Table};

/// The events that one observer wants.
#[derive(Clone)]
pub struct Selector(Vec<(u32, Scope)>);

/// The messages or clients that an observer watches.
#[derive(Clone)]
pub enum Scope {
    All,
    /// Messages that match one of these topic filters.
    Topics(Vec<String>),
    /// A client id, and the messages that it has published.
    Client(String),
    /// Clients whose address passes a test.
    Addresses(Arc<dyn Fn(IpAddr) -> bool + Send + Sync>),
}

impl Selector {
    /// Selects the events of these kinds within a scope.
    pub fn new(kinds: &[EventKind], scope: Scope) -> Selector {
        Selector(Vec::new()).and(kinds, scope)
    }

    /// Also selects these.
    pub fn and(mut self, kinds: &[EventKind], scope: Scope) -> Selector {
        let kinds = kinds.iter().fold(0, |all, kind| all | bit(*kind));
        self.0.extend((kinds != 0).then_some((kinds, scope)));
        self
    }
}

const fn bit(kind: EventKind) -> u32 {
    1 << kind as u32
}

/// The kinds that are about messages.
const OF_MESSAGES: u32 = !(bit(EventKind::Publishing) - 1);

/// The selectors of all observers of a shard. An observer is known by its position among them.
#[derive(Clone, Default)]
pub struct Selection {
    /// The kinds of all selectors together.
    kinds: u32,
    by_topic: Option<Arc<Table<Entry>>>,
    others: Vec<(Entry, Scope)>,
}

#[derive(Clone, Copy)]
struct Entry {
    observer: usize,
    kinds: u32,
}

impl Member for Entry {
    fn key(&self) -> u64 {
        (self.observer as u64) << 32 | u64::from(self.kinds)
    }
}

impl Selection {
    /// Builds the index of the selectors.
    pub fn new<'a>(selectors: impl IntoIterator<Item = &'a Selector>) -> Selection {
        // Operators choose these filters, so the seed need not be secret.
        let (mut all, mut by_topic) = (Selection::default(), Table::new(0));
        let parts =
            selectors.into_iter().enumerate().flat_map(|(at, all)| all.0.iter().map(move |part| (at, part)));
        for (observer, (kinds, scope)) in parts {
            let entry = Entry { observer, kinds: *kinds };
            all.kinds |= kinds;
            match scope {
                Scope::Topics(filters) => {
                    filters.iter().for_each(|filter| _ = by_topic.insert(&**filter, entry))
                }
                scope => all.others.push((entry, scope.clone())),
            }
        }
        Selection { by_topic: (!by_topic.is_empty()).then(|| Arc::new(by_topic)), ..all }
    }

    /// True if some observer wants events of this kind. An event that nobody wants costs only this test.
    #[inline(always)]
    pub fn has(&self, kind: EventKind) -> bool {
        self.kinds & bit(kind) != 0
    }

    /// The observers that want an event, in their order and each once.
    pub fn observers(
        &self,
        kind: EventKind,
        client: Option<ClientIdentity<'_>>,
        message: Option<&MessageRef<'_>>,
    ) -> SmallVec<[usize; 8]> {
        let mut found = SmallVec::new();
        self.find(client, message, |entry| {
            found.extend((entry.kinds & bit(kind) != 0).then_some(entry.observer))
        });
        found.sort_unstable();
        found.dedup();
        found
    }

    /// True if an observer wants some event of a message, or of the messages from and to a client.
    #[cold]
    pub(crate) fn watches(
        &self,
        client: Option<ClientIdentity<'_>>,
        message: Option<&MessageRef<'_>>,
    ) -> bool {
        let mut kinds = 0;
        self.find(client, message, |entry| kinds |= entry.kinds);
        kinds & OF_MESSAGES != 0
    }

    /// False if no observer wants an event of a message to this topic, whichever clients take part.
    #[inline]
    pub(crate) fn may_watch(&self, topic: &str) -> bool {
        self.kinds & OF_MESSAGES != 0 && {
            let mut kinds = self.others.iter().fold(0, |kinds, (entry, _)| kinds | entry.kinds);
            self.find_by_topic(topic, |entry| kinds |= entry.kinds);
            kinds & OF_MESSAGES != 0
        }
    }

    fn find(
        &self,
        client: Option<ClientIdentity<'_>>,
        message: Option<&MessageRef<'_>>,
        mut found: impl FnMut(&Entry),
    ) {
        let includes = |scope: &Scope| match scope {
            Scope::All => true,
            Scope::Topics(_) => false,
            Scope::Client(id) => {
                client.is_some_and(|client| client.client_id == id)
                    || message.is_some_and(|message| message.publisher_id() == id.as_bytes())
            }
            Scope::Addresses(test) => client.is_some_and(|client| test(client.peer.ip().to_canonical())),
        };
        self.others.iter().filter(|(_, scope)| includes(scope)).for_each(|(entry, _)| found(entry));
        if let Some(message) = message {
            self.find_by_topic(message.topic, found);
        }
    }

    #[inline(never)]
    fn find_by_topic(&self, topic: &str, mut found: impl FnMut(&Entry)) {
        if let Some(table) = &self.by_topic {
            table.matches(topic, |_, entries| entries.iter().for_each(&mut found));
        }
    }
}
