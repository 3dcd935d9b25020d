//! The entries that each set of files owns, as replicated records (decisions/management.md#apply).
//!
//! A run never changes a list of keys. It adds lists with new ids, and removes only those that it has read. So the runs of two nodes
//! cannot overwrite each other's keys.

use std::borrow::Cow;
use std::sync::Arc;

use node::{Node, RecordKind, RecordMap, RecordWrite};
use schemars::JsonSchema;
use serde::de::value::StrDeserializer;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::keys::{Keys, Parts, Slot, State};
use super::source::Source;
use crate::Result;
use crate::access::records;

/// The record `SET/RANDOM@NODE` is a JSON array of [`Row`], and so is `SET/XX` of release 0.6. `SET/from-DIGEST` is a [`Source`].
pub const OWNED: RecordKind = RecordKind("applied1");
const SOURCE_MARK: &str = "from-";
/// A list ends with the first key beyond this size.
const LIST_BYTES: usize = 128 << 10;
/// Number of lists in one write.
const BATCH: usize = 8;
const SOURCES_MAX: usize = 8;
const NAME_BYTES_MAX: usize = 100;

/// A part of a manifest. Its name is stored, so it must never change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "ManifestSection")]
pub enum Section {
    Settings,
    Tenants,
    Users,
    Acl,
    Bans,
    Accounts,
    ApiKeys,
    Resources,
    Rules,
    Queues,
    Streams,
    Schemas,
}

impl Section {
    pub fn parse(name: &str) -> Option<Section> {
        Section::deserialize(StrDeserializer::<serde::de::value::Error>::new(name)).ok()
    }
}

/// The identity of an entry: its section, its stored name, the kind of that name, and its group. The last two may be empty.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntryKey(pub Section, pub String, pub String, pub String);

impl EntryKey {
    pub fn named(section: Section, name: &str) -> EntryKey {
        EntryKey(section, name.to_owned(), String::new(), String::new())
    }

    pub fn parts(&self) -> Parts<'_> {
        (self.0, &self.1, &self.2, &self.3)
    }

    /// The entry as a person would name it within its section.
    pub fn title(&self) -> String {
        let EntryKey(section, stored, kind, group) = self;
        let of_tenant = mqtt::tenant::split(stored).filter(|_| {
            matches!(section, Section::Acl | Section::Bans | Section::Queues | Section::Streams | Section::Schemas)
        });
        let name = of_tenant.map_or(stored.as_str(), |(_, name)| name);
        let mut title = match (section, kind.as_str()) {
            (_, "") | (Section::Users, "username") => name.to_owned(),
            (_, "all") => "everybody".to_owned(),
            _ => format!("{kind} {name}"),
        };
        title.extend(of_tenant.map(|(tenant, _)| format!(" in {tenant}")));
        title.extend((!group.is_empty()).then(|| format!(" of the group {group}")));
        title
    }
}

pub fn check_set_name(name: &str) -> std::result::Result<(), String> {
    let is_valid = (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.contains(|c: char| c == '/' || c.is_control());
    is_valid.then_some(()).ok_or_else(|| format!("the name of a set has 1 to {NAME_BYTES_MAX} bytes, and no /"))
}

/// A stored key: section, name, kind and group.
#[derive(Deserialize)]
struct Row<'a>(&'a str, #[serde(borrow)] Cow<'a, str>, &'a str, #[serde(borrow)] Cow<'a, str>);

/// Visits the keys of a list. It leaves out those of sections that only a later release has.
fn for_each_key(list: &[u8], mut visit: impl FnMut(Parts<'_>)) {
    let text = str::from_utf8(list).unwrap_or_default();
    for Row(section, name, kind, group) in serde_json::from_str::<Vec<Row<'_>>>(text).unwrap_or_default() {
        Section::parse(section).into_iter().for_each(|section| visit((section, &name, kind, &group)));
    }
}

fn digest(bytes: &[u8]) -> String {
    auth::passwords::hex(&Sha256::digest(bytes)[..8])
}

/// The records of all sets at the start of a run.
#[derive(Clone)]
pub struct Owners {
    records: RecordMap,
    /// The end of the ids of the lists that this node writes.
    author: String,
}

impl Owners {
    pub fn of_node(node: &Node) -> Owners {
        Owners { records: node.records(OWNED).all(), author: format!("@{}", digest(node.name().as_bytes())) }
    }

    /// Returns the ids and values of the records of a set.
    pub fn of_set<'a>(&'a self, set: &'a str) -> impl Iterator<Item = (&'a str, &'a [u8])> {
        let is_own = move |(id, _): &(&str, _)| id.rsplit_once('/').is_some_and(|(own, _)| own == set);
        self.records.iter().map(|(id, value)| (&**id, &**value)).filter(is_own)
    }

    /// Returns the keys that a set owns, with room for those in a manifest of this size.
    pub fn keys_of(&self, set: &str, manifest_bytes: usize) -> Keys {
        let mut keys = Keys::for_text(self.of_set(set).map(|(_, list)| list.len()).sum::<usize>() + manifest_bytes);
        for (_, list) in self.of_set(set) {
            for_each_key(list, |key| {
                let at = keys.add(key);
                keys.slots[at].is_owned = true;
            });
        }
        self.mark_shared(set, &mut keys);
        keys
    }

    /// Notes another owner for each of these keys that has one.
    pub fn mark_shared(&self, set: &str, keys: &mut Keys) {
        let lists = self.records.iter().filter_map(|(id, list)| Some((id.rsplit_once('/')?.0, list)));
        let has_keys = !keys.slots.is_empty();
        for (other, list) in lists.filter(|(other, _)| has_keys && *other != set) {
            if keys.other_sets.last().is_none_or(|last| last != other) {
                keys.other_sets.push(other.to_owned());
            }
            let number = keys.other_sets.len() as u32;
            for_each_key(list, |key| keys.find(key).into_iter().for_each(|at| keys.slots[at].other = number));
        }
    }

    /// Stores the keys that `is_wanted` selects in new lists, and returns the writes that would remove these.
    pub async fn add(
        &self,
        node: &Arc<Node>,
        set: &str,
        keys: &Keys,
        is_wanted: fn(&Slot) -> bool,
    ) -> Result<Vec<RecordWrite>> {
        let (mut lists, mut removals) = (self.lists(set, keys, is_wanted).peekable(), Vec::new());
        let mut outcome = Ok(());
        while lists.peek().is_some() {
            let batch = Vec::from_iter(lists.by_ref().take(BATCH));
            removals.extend(batch.iter().map(|(key, _)| (key.clone(), None)));
            outcome = records::write_many(node, batch).await;
        }
        // The disk takes the batches in their order, so the last one tells about all.
        outcome.map(|()| removals)
    }

    fn lists(&self, set: &str, keys: &Keys, is_wanted: fn(&Slot) -> bool) -> impl Iterator<Item = RecordWrite> {
        let mut wanted = keys.select(is_wanted);
        std::iter::from_fn(move || {
            let mut list = Vec::new();
            while let Some(at) = (list.len() < LIST_BYTES).then(|| wanted.next()).flatten() {
                list.push(if list.is_empty() { b'[' } else { b',' });
                serde_json::to_writer(&mut list, &keys.parts(at)).expect("a key consists of texts");
            }
            let id = format!("{set}/{:016x}{}", u64::from_ne_bytes(platform::random::bytes()), self.author);
            (!list.is_empty()).then(|| (OWNED.key(&id), Some([&list[..], b"]"].concat())))
        })
    }

    /// Marks the keys for new lists at the end of a run, and returns the writes that remove their old lists.
    ///
    /// A written key gets a new list, because a run on another node may have released it before the entry was there. For the same
    /// reason, an absent entry in the list of another node is only released by the next run.
    pub fn renew(&self, set: &str, keys: &mut Keys, may_release: impl Fn(Section) -> bool) -> Vec<RecordWrite> {
        keys.slots.iter_mut().for_each(|it| it.is_renewed = it.state == State::Written);
        let is_released = |it: &Slot| !it.is_declared() && may_release(it.section);
        let is_touched = |it: &Slot| it.is_owned && (it.state == State::Written || is_released(it));
        let (has_work, mut removals) = (keys.slots.iter().any(is_touched), Vec::new());
        for (id, list) in self.of_set(set).filter(|_| has_work) {
            let mut numbers = Vec::new();
            for_each_key(list, |key| numbers.extend(keys.find(key)));
            if numbers.iter().any(|at| is_touched(&keys.slots[*at])) {
                let is_foreign = id[set.len()..].contains('@') && !id.ends_with(&self.author);
                for at in numbers {
                    let slot = &mut keys.slots[at];
                    slot.is_renewed |= !is_released(slot) || (is_foreign && slot.state == State::Absent);
                }
                removals.push((OWNED.key(id), None));
            }
        }
        removals
    }

    pub fn sources(&self, set: &str) -> Vec<Source> {
        let records = self.of_set(set).filter(|(id, _)| id[set.len() + 1..].starts_with(SOURCE_MARK));
        records.filter_map(|(_, value)| serde_json::from_slice(value).ok()).collect()
    }

    /// Returns the writes after which the set has these sources.
    pub fn with_sources(&self, set: &str, wanted: &[Source]) -> Vec<RecordWrite> {
        let key = |it: &Source| OWNED.key(&format!("{set}/{SOURCE_MARK}{}", digest(it.place.as_bytes())));
        let (present, wanted) = (self.sources(set), &wanted[..wanted.len().min(SOURCES_MAX)]);
        let new = wanted.iter().filter(|it| !present.contains(it)).map(|it| (key(it), serde_json::to_vec(it).ok()));
        let gone = present.iter().filter(|old| wanted.iter().all(|it| it.place != old.place));
        new.chain(gone.map(|it| (key(it), None))).collect()
    }

    /// Returns the key and the value under which a record of an export adds to the present ones.
    pub fn merged_with(&self, id: &str, exported: &serde_json::Value) -> Option<(Vec<u8>, Vec<u8>)> {
        let ((set, _), value) = (id.rsplit_once('/')?, exported.to_string().into_bytes());
        check_set_name(set).ok()?;
        let is_taken = exported.is_array() && self.records.get(id).is_some_and(|present| **present != value);
        Some((if is_taken { OWNED.key(&format!("{set}/{}", digest(&value))) } else { OWNED.key(id) }, value))
    }
}

#[cfg(test)]
mod tests;
