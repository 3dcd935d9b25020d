//! The names, aliases and datatypes of the latest births of Sparkplug, as replicated records that no client sees (decisions/rules.md#sparkplug-births).

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use mqtt::{Epoch, Message, MessageRef, tenant};
use node::{AckHold, Node, RecordKind};
use parking_lot::Mutex;
use rules::Aliases;
use schemas::sparkplug::Topic;
use tokio::sync::Notify;

use super::certifier::keeps_certificates;
use super::history::{History, Life, Mark, Received};

/// The id of a record is the topic of the certificate of a birth or a death, and its value a [`History`].
pub const BIRTHS: RecordKind = RecordKind("birth1");
const ID_BYTES_MAX: usize = 1_024;
const VALUE_BYTES_MAX: usize = 8 << 20;
/// The memory of an entry beside its id and the texts of its value.
const ENTRY_BYTES: usize = 1_536;
/// All records may take this part of the node's memory. Tenants add none beyond half of that, or beyond their own limit.
const MEMORY_SHARE: u64 = 8;
const TENANT_BYTES_MAX: usize = 16 << 20;
/// The cache of decoded births is emptied at this size.
const DECODED_BYTES_MAX: usize = 32 << 20;
/// Each millisecond has this many values of [`Mark::order`].
const ORDERS_PER_MS: u64 = 1_000;
/// The records of other nodes count towards the limits after this time.
const RECOUNT_PAUSE: Duration = Duration::from_secs(5);

/// The time of a birth or a death, and its [`Mark::earlier`].
#[derive(Clone, Copy)]
pub(super) struct Arrival {
    pub at: Epoch,
    pub earlier: u64,
}

pub(super) struct Births {
    node: Weak<Node>,
    writing: Mutex<Writing>,
    has_unwritten: Notify,
    decoded: Mutex<DecodedBirths>,
}

#[derive(Default)]
struct Writing {
    /// The changes of this node that the records lack yet.
    unwritten: HashMap<String, Option<Arc<[u8]>>>,
    /// The acknowledgements that wait for them.
    holds: Vec<Arc<AckHold>>,
    /// The latest [`Mark::order`] that this node has given.
    order: u64,
    bytes: usize,
    bytes_of_tenants: HashMap<String, usize>,
}

#[derive(Default)]
struct DecodedBirths {
    by_id: HashMap<String, Arc<Decoded>>,
    bytes: usize,
}

/// It holds its sources, so no others have their addresses.
struct Decoded {
    record: Option<Arc<[u8]>>,
    certificate: Option<Message>,
    history: History,
    aliases: Arc<Aliases>,
}

impl Births {
    pub(super) fn start(node: &Arc<Node>) -> Arc<Births> {
        let (changed, (writing, has_unwritten, decoded)) = (node.watch_records(&[BIRTHS]), Default::default());
        let births = Arc::new(Births { node: Arc::downgrade(node), writing, has_unwritten, decoded });
        let (writer, counter) = (births.clone(), births.clone());
        platform::task::spawn_local(async move {
            loop {
                writer.has_unwritten.notified().await;
                writer.write().await;
            }
        });
        platform::task::spawn_local(async move {
            loop {
                counter.recount();
                tokio::time::sleep(RECOUNT_PAUSE).await;
                changed.notified().await;
            }
        });
        births
    }

    /// Takes a birth, which holds on this node at once. One that cannot be recorded ends the one before it.
    pub(super) fn record(
        &self,
        topic: Topic<'_>,
        payload: &[u8],
        publisher: &[u8],
        arrival: Arrival,
    ) -> Result<(), String> {
        let Some(node) = self.node.upgrade() else { return Ok(()) };
        let (id, deaths_id) = (topic.certificate(), topic.death_certificate());
        if payload.is_empty() {
            return [id, deaths_id].into_iter().try_for_each(|id| self.put(&node, &mut self.writing.lock(), id, None));
        }
        let (declarations, bd_seq) = (rules::declarations(payload), rules::bd_seq(payload));
        let outcome = declarations.as_ref().map(drop).map_err(|why| format!("it does not decode: {why}"));
        let edge_birth = topic.is_of_device().then(|| self.decoded(&node, &topic.edge_node().certificate())).flatten();
        let session = edge_birth.map(|it| it.history.latest().order);
        let mut writing = self.writing.lock();
        let mut births = writing.history(&node, &id);
        let edge_death = writing.history(&node, &topic.edge_node().death_certificate()).latest();
        let mark = writing.mark(arrival, session.unwrap_or(0), births.latest().order.max(edge_death.order));
        births.add_birth(mark, declarations.unwrap_or_default(), bd_seq, publisher);
        self.put(&node, &mut writing, id, Some(&births)).and(outcome)
    }

    /// Takes a death, if it `ends` the latest birth. It has its own record, so that it cannot replace a birth of another node.
    pub(super) fn end(&self, topic: Topic<'_>, arrival: Arrival, ends: impl FnOnce(&History) -> bool) {
        let Some(node) = self.node.upgrade() else { return };
        let (id, deaths_id) = (topic.certificate(), topic.death_certificate());
        let births = self.decoded(&node, &id);
        let none = History::default();
        let births = births.as_ref().map_or(&none, |it| &it.history);
        // An edge node without a birth may have devices with one.
        if !ends(births) || topic.is_of_device() && *births == none {
            return;
        }
        let mut writing = self.writing.lock();
        let mut deaths = writing.history(&node, &deaths_id);
        deaths.add(writing.mark(arrival, births.latest().order, deaths.latest().order));
        if self.put(&node, &mut writing, deaths_id, Some(&deaths)).is_err() {
            drop(self.put(&node, &mut writing, id, None));
        }
    }

    /// Records a certificate that is about to be deleted, if it is later than its record.
    pub(super) fn adopt(&self, certificate: &Message) -> Result<(), String> {
        let (Some(node), id) = (self.node.upgrade(), certificate.view().topic) else { return Ok(()) };
        let mut writing = self.writing.lock();
        let record = writing.stored(&node, id);
        if Topic::of_certificate(id).is_none() || !is_later(certificate, record.as_deref()) {
            return Ok(());
        }
        self.put(&node, &mut writing, id.to_owned(), Some(&history_of(record.as_deref(), Some(certificate))))
    }

    /// Changes a record. One that is beyond a limit is deleted.
    fn put(&self, node: &Node, writing: &mut Writing, id: String, history: Option<&History>) -> Result<(), String> {
        let (before, value) = (writing.stored(node, &id), history.map(History::encode));
        let outcome = writing.admit(node, &id, before.as_deref(), value.as_deref());
        let value = value.filter(|_| outcome.is_ok()).map(Arc::from);
        if value.is_some() || before.is_some() {
            writing.unwritten.insert(id, value);
            self.has_unwritten.notify_one();
        }
        outcome
    }

    /// Keeps a guard until the births so far are written.
    pub(super) fn hold(&self, hold: &Arc<AckHold>) {
        self.writing.lock().holds.push(hold.clone());
        self.has_unwritten.notify_one();
    }

    /// Returns when the changes so far are written.
    pub(super) async fn write(&self) {
        let Some(node) = self.node.upgrade() else { return };
        let (batch, _holds) = {
            let mut writing = self.writing.lock();
            (writing.unwritten.clone(), std::mem::take(&mut writing.holds))
        };
        let records = batch.iter().map(|(id, value)| (BIRTHS.key(id), value.as_deref().map(Vec::from)));
        let written = node.write_session_records(records.collect());
        drop(node);
        let _ = written.await;
        let mut writing = self.writing.lock();
        writing.unwritten.retain(|id, value| batch.get(id) != Some(value));
        writing.unwritten.shrink_to_fit();
    }

    fn recount(&self) {
        let Some(node) = self.node.upgrade() else { return };
        let mut counted = Writing::default();
        node.records(BIRTHS).all().iter().for_each(|(id, value)| counted.count(id, 0, entry_bytes(id, Some(value))));
        let mut writing = self.writing.lock();
        writing.unwritten.iter().for_each(|(id, value)| counted.count(id, 0, entry_bytes(id, value.as_deref())));
        (writing.bytes, writing.bytes_of_tenants) = (counted.bytes, counted.bytes_of_tenants);
    }

    /// The aliases for a message that comes now, or that was `received` earlier.
    pub(super) fn aliases(&self, topic: Topic<'_>, received: Option<Received>) -> Option<Arc<Aliases>> {
        fn life([births, deaths]: &[Option<Arc<Decoded>>; 2]) -> Life<'_> {
            Life { births: births.as_ref().map(|it| &it.history), deaths: deaths.as_ref().map(|it| &it.history) }
        }
        let node = self.node.upgrade()?;
        let records =
            |topic: Topic<'_>| [topic.certificate(), topic.death_certificate()].map(|id| self.decoded(&node, &id));
        let (own, edge_node) = (records(topic), topic.is_of_device().then(|| records(topic.edge_node())));
        life(&own).holds_for(received, edge_node.as_ref().map(life)).then_some(())?;
        own[0].as_ref().map(|it| it.aliases.clone())
    }

    fn decoded(&self, node: &Node, id: &str) -> Option<Arc<Decoded>> {
        let (record, certificate) = (self.writing.lock().stored(node, id), certificate(node, id));
        if record.is_none() && certificate.is_none() {
            return None;
        } else if let Some(known) = self.decoded.lock().by_id.get(id).filter(|it| it.is_of(&record, &certificate)) {
            return Some(known.clone());
        }
        let history = history_of(record.as_deref(), certificate.as_ref());
        // A birth that does not decode has no aliases.
        let aliases = Arc::new(Aliases::of_birth(&history.declarations).unwrap_or_default());
        let certificate_bytes = certificate.as_ref().map_or(0, |it| it.as_bytes().len());
        let bytes = 2 * (ENTRY_BYTES + id.len() + history.declarations.len()) + certificate_bytes + aliases.bytes();
        let (new, mut decoded) = (Arc::new(Decoded { record, certificate, history, aliases }), self.decoded.lock());
        if decoded.bytes > DECODED_BYTES_MAX {
            *decoded = DecodedBirths::default();
        }
        decoded.bytes += bytes;
        decoded.by_id.insert(id.to_owned(), new.clone());
        Some(new)
    }
}

fn certificate(node: &Node, id: &str) -> Option<Message> {
    keeps_certificates(&node.settings()).then_some(())?;
    let (certificate, _) = node.retained().find(id)?;
    (certificate.view().publisher.is_empty() && Topic::of_certificate(id).is_some()).then_some(certificate)
}

/// True for the certificate of a birth that no record has: release 0.6 has kept it, or it is beyond a limit. A message that a client
/// has retained there has a publisher.
fn is_later(certificate: &Message, record: Option<&[u8]>) -> bool {
    let MessageRef { publisher, created, .. } = certificate.view();
    publisher.is_empty() && record.and_then(History::decode).is_none_or(|it| it.latest().at < created.0)
}

/// The births of a record, and that of a later certificate.
fn history_of(record: Option<&[u8]>, certificate: Option<&Message>) -> History {
    let mut history = record.and_then(History::decode).unwrap_or_default();
    if let Some(birth) = certificate.filter(|it| is_later(it, record)).map(Message::view) {
        // Within a millisecond a `DBIRTH` follows its `NBIRTH`, and data may belong to the birth before.
        let is_of_device = Topic::parse(birth.topic).is_some_and(|it| it.is_of_device());
        let order = birth.created.0 * ORDERS_PER_MS + u64::from(is_of_device);
        let mark = Mark { at: birth.created.0, earlier: record.map_or(0, |_| u64::MAX), order, session: 0 };
        let declarations = rules::declarations(birth.payload).unwrap_or_default();
        history.add_birth(mark, declarations, rules::bd_seq(birth.payload), b"");
    }
    history
}

fn entry_bytes(id: &str, value: Option<&[u8]>) -> usize {
    value.map_or(0, |value| ENTRY_BYTES + id.len() + History::text_bytes(value))
}

impl Writing {
    fn stored(&self, node: &Node, id: &str) -> Option<Arc<[u8]>> {
        self.unwritten.get(id).cloned().unwrap_or_else(|| node.records(BIRTHS).get(id))
    }

    fn history(&self, node: &Node, id: &str) -> History {
        history_of(self.stored(node, id).as_deref(), certificate(node, id).as_ref())
    }

    /// Returns a mark that follows all of this node, the birth of its `session`, and the one with the order `after`.
    fn mark(&mut self, Arrival { at: Epoch(at), earlier }: Arrival, session: u64, after: u64) -> Mark {
        self.order = self.order.max(at * ORDERS_PER_MS).max(session).max(after) + 1;
        Mark { at, earlier, order: self.order, session }
    }

    /// Counts the change of a record, unless it grows beyond a limit.
    fn admit(&mut self, node: &Node, id: &str, before: Option<&[u8]>, after: Option<&[u8]>) -> Result<(), String> {
        let (old, new) = (entry_bytes(id, before), entry_bytes(id, after));
        let memory = Some(node.memory_for_tenants().0).filter(|limit| *limit > 0).unwrap_or(u64::MAX);
        let (bytes_max, growth) = ((memory / MEMORY_SHARE) as usize, new.saturating_sub(old));
        let own = tenant::of(id).map(|name| self.bytes_of_tenants.get(name).copied().unwrap_or(0));
        let fits = match own {
            Some(own) => own + growth <= TENANT_BYTES_MAX && self.bytes + growth <= bytes_max / 2,
            None => self.bytes + growth <= bytes_max,
        };
        if id.len() > ID_BYTES_MAX || new > VALUE_BYTES_MAX {
            return Err("its topic or its names are too long".into());
        } else if growth > 0 && !fits {
            return Err("the recorded births are at their limit".into());
        }
        self.count(id, old, new);
        Ok(())
    }

    fn count(&mut self, id: &str, old: usize, new: usize) {
        let own = tenant::of(id).map(|name| self.bytes_of_tenants.entry(name.to_owned()).or_default());
        own.into_iter().chain([&mut self.bytes]).for_each(|bytes| *bytes = bytes.saturating_sub(old) + new);
    }
}

impl Decoded {
    fn is_of(&self, record: &Option<Arc<[u8]>>, certificate: &Option<Message>) -> bool {
        let address = |it: &Message| it.as_bytes().as_ptr();
        self.record.as_ref().map(|it| it.as_ptr()) == record.as_ref().map(|it| it.as_ptr())
            && self.certificate.as_ref().map(address) == certificate.as_ref().map(address)
    }
}
