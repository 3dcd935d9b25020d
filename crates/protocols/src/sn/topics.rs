//! The topic ids of one session (§6.5), and their record (decisions/gateways.md#topic-ids-of-mqtt-sn). An id keeps its topic until the session ends.

use std::hash::BuildHasher;

use config::gateways::Sn;

use super::io::{DEVICE_BYTES_GRANTED, DeviceIo, GatewayTables};
use super::packet::{Field, PAYLOAD_BYTES_MAX, TopicKind};
use super::sleep::StoredSleep;
use super::will::WillParts;
use crate::seed::Seed;

/// The overhead that is added to the name of each topic when memory is counted.
const ENTRY_BYTES: usize = 32;
const BYTES_MAX: usize = 1 << 20;
/// The size limit for the topic table of a persistent session. It is lower, as each change rewrites the whole table.
const PERSISTENT_BYTES_MAX: usize = 128 << 10;
const PERSISTENT_IDS_MAX: u16 = (PERSISTENT_BYTES_MAX / ENTRY_BYTES) as u16;
/// 0xFFFF is reserved (§5.3.11).
const ID_MAX: u16 = 0xFFFE;
const FORMAT: u8 = 1;
/// The entry with this reserved id has an encoded [`StoredSleep`] as its name. Earlier releases keep it as an unused topic.
const SLEEP_ID: u16 = 0xFFFF;

/// A flag on a registered topic.
#[derive(Clone, Copy)]
pub enum TopicFlag {
    /// The device knows the id of the topic.
    Known = 1,
    Subscribed = 2,
}

#[derive(Default)]
pub struct TopicIdTable {
    /// The registered topics, sorted by id.
    entries: Vec<RegisteredTopic>,
    bytes: u32,
    last_id: u16,
    is_persistent: bool,
    /// True if the device may use topic ids that this table lacks, for example ids that another node has assigned.
    is_in_doubt: bool,
}

struct RegisteredTopic {
    /// A device may register any bytes. They are checked when it publishes.
    name: Box<[u8]>,
    hash: u32,
    id: u16,
    marks: u8,
}

impl TopicIdTable {
    /// Returns the topics of a clean session, and removes the record of an earlier one.
    pub fn for_clean_session(client_id: &str, io: &mut DeviceIo<'_>) -> TopicIdTable {
        if io.shared.storage.store.as_ref().is_some_and(|store| store.read(client_id).is_some()) {
            io.shared.storage.schedule_write(io.session);
        }
        TopicIdTable::default()
    }

    /// Returns the topics of a persistent session.
    pub fn load(client_id: &str, session_present: bool, io: &mut DeviceIo<'_>) -> TopicIdTable {
        let empty = TopicIdTable { is_persistent: true, ..TopicIdTable::default() };
        let Some(store) = &io.shared.storage.store else { return empty };
        let stored = store.read(client_id).and_then(|record| TopicIdTable::decode(&record, io.shared.seed));
        let is_in_doubt = !store.is_complete() || stored.as_ref().is_some_and(|topics| topics.is_in_doubt);
        if session_present {
            return stored
                .map_or(TopicIdTable { is_in_doubt: true, ..empty }, |topics| TopicIdTable { is_in_doubt, ..topics });
        }
        if stored.is_some() || store.has_capacity() {
            io.shared.storage.schedule_write(io.session);
        }
        // Keeps `last_id`, as the device may still use its old topic ids: CONNACK cannot say that the session has ended.
        TopicIdTable { last_id: stored.map_or(0, |old| old.last_id), is_in_doubt, ..empty }
    }

    /// Returns the topic of an id. Normal and predefined ids share one number space; `kind` decides if an id is both.
    pub fn topic_name<'a>(&'a self, kind: TopicKind, id: u16, settings: &'a Sn) -> Option<&'a [u8]> {
        let own = || self.position(id).ok().filter(|_| id != SLEEP_ID).map(|index| &*self.entries[index].name);
        let predefined = || settings.predefined.get(&id).map(String::as_bytes);
        if kind == TopicKind::Predefined { predefined().or_else(own) } else { own().or_else(predefined) }
    }

    /// Returns the id kind and the id for a topic in a PUBLISH to the device; `None` if a REGISTER is needed first.
    pub fn topic_id_for_publish(&self, name: &[u8], io: &DeviceIo<'_>) -> Option<(TopicKind, u16)> {
        match self.find(name, io) {
            Some(entry) => (entry.marks & TopicFlag::Known as u8 != 0).then_some((TopicKind::Normal, entry.id)),
            None => match io.shared.predefined_ids.get(name) {
                Some(id) => Some((TopicKind::Predefined, *id)),
                None => Some((TopicKind::Short, u16::from_be_bytes(name.try_into().ok()?))),
            },
        }
    }

    pub fn topic_id(&self, name: &[u8], io: &DeviceIo<'_>) -> Option<u16> {
        self.find(name, io).map(|entry| entry.id).or_else(|| io.shared.predefined_ids.get(name).copied())
    }

    /// Returns the id of a topic, and assigns a new id if needed. Returns `None` if a limit is reached.
    pub fn register(&mut self, name: &[u8], io: &mut DeviceIo<'_>) -> Option<u16> {
        if let Some(id) = self.topic_id(name, io) {
            return Some(id);
        }
        let bytes = ENTRY_BYTES + name.len();
        let bytes_max = match &io.shared.storage.store {
            Some(store) if self.is_persistent => store.has_capacity().then_some(PERSISTENT_BYTES_MAX)?,
            _ => BYTES_MAX,
        };
        // Topic ids have their own guaranteed memory. Otherwise a queued message could use up the memory that its own topic
        // id needs, and would then be dropped.
        let has_memory = self.bytes() + bytes <= DEVICE_BYTES_GRANTED || io.has_memory_for(bytes);
        if self.bytes() + bytes > bytes_max || name.len() > PAYLOAD_BYTES_MAX || !has_memory {
            return None;
        }
        let id = self.next_id(io)?;
        self.insert(id, 0, name, io.shared.seed)?;
        (self.last_id, self.is_in_doubt) = (id, false);
        self.schedule_write(io);
        Some(id)
    }

    /// Returns the next free topic id above the highest predefined id. If this table may be incomplete, skips all ids that
    /// another node may have assigned, and a random number more, as that node may have skipped ids too.
    fn next_id(&self, io: &DeviceIo<'_>) -> Option<u16> {
        let predefined = io.shared.settings.predefined.last_key_value().map_or(0, |(id, _)| *id);
        let ids = u32::from(ID_MAX.saturating_sub(predefined));
        let mut start = u32::from(self.last_id.saturating_sub(predefined));
        if self.is_in_doubt {
            let random = io.shared.seed.hash_one((io.session, io.now)) as u16;
            start += u32::from(PERSISTENT_IDS_MAX + random % (6 * PERSISTENT_IDS_MAX));
        }
        (start..start + ids).map(|step| predefined + 1 + (step % ids) as u16).find(|id| self.position(*id).is_err())
    }

    pub fn set_flag(&mut self, id: u16, mark: TopicFlag, io: &mut DeviceIo<'_>) {
        self.update_flags(id, io, |marks| marks | mark as u8);
    }

    pub fn clear_flag(&mut self, id: u16, mark: TopicFlag, io: &mut DeviceIo<'_>) {
        self.update_flags(id, io, |marks| marks & !(mark as u8));
    }

    /// Returns the lowest id above `id` whose topic the device has subscribed.
    pub fn next_subscribed_id(&self, id: u16) -> Option<u16> {
        let later = &self.entries[self.entries.partition_point(|entry| entry.id <= id)..];
        later.iter().find(|entry| entry.marks & TopicFlag::Subscribed as u8 != 0).map(|entry| entry.id)
    }

    /// Returns the stored data of a client id's latest sleep period, if there is any.
    pub fn stored_sleep(client_id: &str, shared: &GatewayTables) -> Option<StoredSleep> {
        TopicIdTable::decode(&shared.storage.store.as_ref()?.read(client_id)?, shared.seed)?.last_sleep()
    }

    pub fn last_sleep(&self) -> Option<StoredSleep> {
        StoredSleep::decode(&self.entries[self.position(SLEEP_ID).ok()?].name)
    }

    /// Stores the sleep duration and the will of a persistent session. To save writes, the stored duration is kept if the
    /// new duration is at most 50 % shorter.
    pub fn record_sleep(&mut self, seconds: u16, will: Option<&WillParts>, io: &mut DeviceIo<'_>) {
        let Some(store) = io.shared.storage.store.as_ref().filter(|_| self.is_persistent) else { return };
        let stored = self.last_sleep().map(|old| old.seconds).filter(|old| (old / 2..=*old).contains(&seconds));
        let mut new = StoredSleep::encode(stored.unwrap_or(seconds), will);
        let old = self.position(SLEEP_ID).ok();
        if old.map_or(&[][..], |index| &self.entries[index].name) == new {
            return;
        }
        if let Some(index) = old {
            self.bytes -= (ENTRY_BYTES + self.entries.remove(index).name.len()) as u32;
        }
        if !store.has_capacity() || self.bytes() + ENTRY_BYTES + new.len() > PERSISTENT_BYTES_MAX {
            new.clear();
        }
        if !new.is_empty() {
            self.insert(SLEEP_ID, 0, &new, io.shared.seed);
        }
        if old.is_some() || !new.is_empty() {
            self.schedule_write(io);
        }
    }

    /// Removes the stored sleep period, so that after a node crash the next PINGREQ is not mistaken for a wake-up.
    pub fn end_sleep(&mut self, io: &mut DeviceIo<'_>) {
        if let Ok(index) = self.position(SLEEP_ID) {
            self.bytes -= (ENTRY_BYTES + self.entries.remove(index).name.len()) as u32;
            self.schedule_write(io);
        }
    }

    /// Returns any topic whose id the device knows, and whose name has at most `bytes_max` bytes.
    pub fn any_known_topic(&self, bytes_max: usize) -> Option<(u16, &[u8])> {
        let fits =
            |entry: &&RegisteredTopic| entry.marks & TopicFlag::Known as u8 != 0 && entry.name.len() <= bytes_max;
        self.entries.iter().find(fits).map(|entry| (entry.id, &*entry.name))
    }

    pub fn bytes(&self) -> usize {
        self.bytes as usize
    }

    /// Returns the record of a persistent session.
    pub fn encode(&self) -> Option<Vec<u8>> {
        let mut record = self.is_persistent.then(|| vec![FORMAT, self.is_in_doubt.into()])?;
        self.last_id.write(&mut record);
        for entry in &self.entries {
            entry.id.write(&mut record);
            entry.marks.write(&mut record);
            (entry.name.len() as u16).write(&mut record);
            record.extend_from_slice(&entry.name);
        }
        Some(record)
    }

    fn decode(record: &[u8], seed: Seed) -> Option<TopicIdTable> {
        let rest = &mut record.strip_prefix(&[FORMAT])?;
        let mut topics = TopicIdTable {
            is_in_doubt: u8::read(rest)? != 0,
            last_id: u16::read(rest)?,
            is_persistent: true,
            ..TopicIdTable::default()
        };
        while !rest.is_empty() && topics.bytes() <= PERSISTENT_BYTES_MAX {
            let (id, marks, length) = (u16::read(rest)?, u8::read(rest)?, usize::from(u16::read(rest)?));
            topics.insert(id, marks, rest.split_off(..length).filter(|_| length <= PAYLOAD_BYTES_MAX)?, seed)?;
        }
        rest.is_empty().then_some(topics)
    }

    fn insert(&mut self, id: u16, marks: u8, name: &[u8], seed: Seed) -> Option<()> {
        let index = self.position(id).err()?;
        if self.entries.len() == self.entries.capacity() {
            self.entries.reserve_exact(1 + self.entries.len() / 4);
        }
        self.entries.insert(index, RegisteredTopic { name: name.into(), hash: seed.hash_one(name) as u32, id, marks });
        self.bytes += (ENTRY_BYTES + name.len()) as u32;
        Some(())
    }

    fn update_flags(&mut self, id: u16, io: &mut DeviceIo<'_>, change: impl FnOnce(u8) -> u8) {
        let Ok(index) = self.position(id) else { return };
        let marks = change(self.entries[index].marks);
        if std::mem::replace(&mut self.entries[index].marks, marks) != marks {
            self.schedule_write(io);
        }
    }

    fn schedule_write(&self, io: &mut DeviceIo<'_>) {
        if self.is_persistent {
            io.shared.storage.schedule_write(io.session);
        }
    }

    fn position(&self, id: u16) -> Result<usize, usize> {
        self.entries.binary_search_by_key(&id, |entry| entry.id)
    }

    fn find(&self, name: &[u8], io: &DeviceIo<'_>) -> Option<&RegisteredTopic> {
        let hash = io.shared.seed.hash_one(name) as u32;
        self.entries.iter().find(|entry| entry.hash == hash && *entry.name == *name)
    }
}
