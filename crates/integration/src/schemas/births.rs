//! The names, aliases and datatypes of the latest births of Sparkplug, as replicated records that no client sees (ADR 0183).

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use mqtt::{Epoch, Message, MessageRef, tenant};
use node::{AckHold, Node, RecordKind};
use parking_lot::Mutex;
use rules::Aliases;
use tokio::sync::Notify;

use super::certifier::keeps_certificates;

/// The id of a record is the topic of the birth's certificate, and its value a [`Birth`].
pub const BIRTHS: RecordKind = RecordKind("birth1");
const ID_BYTES_MAX: usize = 1_024;
const VALUE_BYTES_MAX: usize = 8 << 20;
/// The memory of an entry beside its id and its value.
const ENTRY_BYTES: usize = 512;
/// All records may take this part of the node's memory. Tenants add none beyond half of that, or beyond their own limit.
const MEMORY_SHARE: u64 = 8;
const TENANT_BYTES_MAX: usize = 16 << 20;
/// The cache of decoded births is emptied at this size.
const DECODED_BYTES_MAX: usize = 32 << 20;
/// The records of other nodes count towards the limits after this time.
const RECOUNT_PAUSE: Duration = Duration::from_secs(5);

/// The value of a record: two times of eight bytes, and the rest.
struct Birth<'a> {
    /// The messages from this time on have these metrics. A birth that repeats them keeps the time.
    since: u64,
    /// The time of the latest birth.
    at: u64,
    /// See [`rules::declarations`].
    declarations: &'a [u8],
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
    bytes: usize,
    bytes_of_tenants: HashMap<String, usize>,
}

#[derive(Default)]
struct DecodedBirths {
    by_id: HashMap<String, Decoded>,
    bytes: usize,
}

/// It holds its sources, so no others have their addresses.
struct Decoded {
    record: Option<Arc<[u8]>>,
    certificate: Option<Message>,
    since: u64,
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
    pub(super) fn record(&self, id: String, birth: &MessageRef<'_>) -> Result<(), String> {
        let Some(node) = self.node.upgrade() else { return Ok(()) };
        let declarations = rules::declarations(birth.payload).map_err(|why| format!("it does not decode: {why}"));
        let mut writing = self.writing.lock();
        let before = writing.stored(&node, &id);
        let outcome = declarations.and_then(|declarations| {
            let value =
                (!declarations.is_empty()).then(|| Birth::after(before.as_deref(), &declarations, birth.created));
            writing.admit(&node, &id, before.as_deref(), value.as_deref()).map(|()| value)
        });
        let value = outcome.as_ref().ok().and_then(|value| value.as_deref().map(Arc::from));
        // An unchanged birth is written too, as it must win against one that is still on its way from another node.
        if value.is_some() || before.is_some() {
            writing.unwritten.insert(id, value);
            self.has_unwritten.notify_one();
        }
        outcome.map(drop)
    }

    /// Keeps a guard until the births so far are written.
    pub(super) fn hold(&self, hold: &Arc<AckHold>) {
        self.writing.lock().holds.push(hold.clone());
        self.has_unwritten.notify_one();
    }

    async fn write(&self) {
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
    pub(super) fn aliases(&self, id: &str, received: Option<Epoch>) -> Option<Arc<Aliases>> {
        let node = self.node.upgrade()?;
        let record = self.writing.lock().stored(&node, id);
        let certificate = later_certificate(&node, id, record.as_deref());
        let holds = |it: &Decoded| received.is_none_or(|at| at.0 >= it.since).then(|| it.aliases.clone());
        if let Some(known) = self.decoded.lock().by_id.get(id).filter(|it| it.is_of(&record, &certificate)) {
            return holds(known);
        }
        let new = Decoded::new(record, certificate)?;
        let (aliases, mut decoded) = (holds(&new), self.decoded.lock());
        if decoded.bytes > DECODED_BYTES_MAX {
            *decoded = DecodedBirths::default();
        }
        let certificate_bytes = new.certificate.as_ref().map_or(0, |it| it.as_bytes().len());
        decoded.bytes +=
            entry_bytes(id, Some(new.record.as_deref().unwrap_or_default())) + certificate_bytes + new.aliases.bytes();
        decoded.by_id.insert(id.to_owned(), new);
        aliases
    }
}

/// Returns the certificate of a birth that no record has: release 0.6 has kept it, or it is beyond a limit. A message that a client
/// has retained there has a publisher.
fn later_certificate(node: &Node, id: &str, record: Option<&[u8]>) -> Option<Message> {
    keeps_certificates(&node.settings()).then_some(())?;
    let (certificate, _) = node.retained().find(id)?;
    let MessageRef { publisher, created, .. } = certificate.view();
    let is_later = publisher.is_empty() && record.and_then(Birth::decode).is_none_or(|it| it.at < created.0);
    is_later.then_some(certificate)
}

fn entry_bytes(id: &str, value: Option<&[u8]>) -> usize {
    value.map_or(0, |value| ENTRY_BYTES + id.len() + value.len())
}

impl Birth<'_> {
    fn decode(value: &[u8]) -> Option<Birth<'_>> {
        let (since, rest) = value.split_first_chunk()?;
        let (at, declarations) = rest.split_first_chunk()?;
        Some(Birth { since: u64::from_be_bytes(*since), at: u64::from_be_bytes(*at), declarations })
    }

    /// Returns the record that follows another.
    fn after(before: Option<&[u8]>, declarations: &[u8], Epoch(at): Epoch) -> Vec<u8> {
        let since = match before.and_then(Birth::decode) {
            Some(before) if before.declarations == declarations => before.since,
            // A message of this millisecond may belong to either birth.
            Some(_) => at + 1,
            None => at,
        };
        [&since.to_be_bytes(), &at.to_be_bytes(), declarations].concat()
    }
}

impl Writing {
    fn stored(&self, node: &Node, id: &str) -> Option<Arc<[u8]>> {
        self.unwritten.get(id).cloned().unwrap_or_else(|| node.records(BIRTHS).get(id))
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
    /// A birth that does not decode has no aliases.
    fn new(record: Option<Arc<[u8]>>, certificate: Option<Message>) -> Option<Decoded> {
        let later = certificate.as_ref().map(Message::view).map(|birth| {
            Birth::after(record.as_deref(), &rules::declarations(birth.payload).unwrap_or_default(), birth.created)
        });
        let Birth { since, declarations, .. } = Birth::decode(later.as_deref().or(record.as_deref())?)?;
        let aliases = Arc::new(Aliases::of_birth(declarations).unwrap_or_default());
        Some(Decoded { record, certificate, since, aliases })
    }

    fn is_of(&self, record: &Option<Arc<[u8]>>, certificate: &Option<Message>) -> bool {
        let address = |it: &Message| it.as_bytes().as_ptr();
        self.record.as_ref().map(|it| it.as_ptr()) == record.as_ref().map(|it| it.as_ptr())
            && self.certificate.as_ref().map(address) == certificate.as_ref().map(address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_other_metrics_move_the_time_from_which_a_birth_holds() {
        let mut record = None::<Vec<u8>>;
        for (declarations, at, since) in [(b"a", 10, 10), (b"a", 20, 10), (b"b", 30, 31), (b"b", 40, 31)] {
            record = Some(Birth::after(record.as_deref(), declarations, Epoch(at)));
            let birth = record.as_deref().and_then(Birth::decode).unwrap();
            assert_eq!((birth.since, birth.at, birth.declarations), (since, at, &declarations[..]));
        }
    }
}
