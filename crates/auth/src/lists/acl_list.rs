//! The ordered ACL rules of one client id or user name, or for all clients, in one record (decisions/access.md#acl-records).
//!
//! A list hides the single entries of its name that are not newer than itself, so one record replaces all rules at once.

use serde::{Deserialize, Serialize};

use super::{ACL_ENTRY, AclEntry, Action, Kind, Lists, decode_json_value, record_key};
use crate::restriction::Restriction;

/// First word of a list's record key. It sorts before that of single entries, so a node that catches up gets the list first.
pub(super) const ACL_LIST: &str = "acl";
const FORMAT: u32 = 1;

/// A record key with its new value. `None` removes the record.
type RecordWrite = (Vec<u8>, Option<Vec<u8>>);

/// A rule of a list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclRule {
    /// A topic filter that may have placeholders, or `eq ` and a text.
    pub topic: String,
    pub action: Action,
    pub allow: bool,
    #[serde(flatten)]
    pub only: Restriction,
}

/// ACL rules in their order. The first one that matches decides.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclList {
    format: u32,
    /// Milliseconds since 1970.
    pub created_at: u64,
    pub rules: Vec<AclRule>,
    /// See [`AclEntry::by_platform`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub by_platform: bool,
}

/// A list in memory, whose rules are matched like single entries.
#[derive(Debug)]
pub(super) struct StoredList {
    pub created_at: u64,
    pub entries: Vec<AclEntry>,
}

impl AclList {
    /// Returns a list. Restrictions without an effect are dropped.
    pub fn new(mut rules: Vec<AclRule>, created_at: u64) -> AclList {
        for AclRule { topic, action, only, .. } in &mut rules {
            // A filter such as `a/#/b` is invalid. In an imported list it must not come to mean `a/#`.
            if !topic.starts_with("eq ") && topic.split('/').rev().skip(1).any(|level| level == "#") {
                topic.insert_str(0, "eq ");
            }
            if only.qos.len() == 3 {
                only.qos.clear();
            }
            only.retain = only.retain.filter(|_| action.covers_publishing());
        }
        AclList { format: FORMAT, created_at, rules, by_platform: false }
    }

    /// Returns the key and the value of the record of this list.
    pub fn record(&self, kind: Kind, name: &str) -> (Vec<u8>, Vec<u8>) {
        (record_key(ACL_LIST, kind, name), serde_json::to_vec(self).expect("all keys are texts"))
    }
}

impl AclRule {
    fn to_entry(&self, created_at: u64) -> AclEntry {
        let AclRule { topic, action, allow, only } = self.clone();
        AclEntry { topic, action, allow, only, created_at, by_platform: false }
    }
}

impl From<&AclEntry> for AclRule {
    fn from(entry: &AclEntry) -> AclRule {
        let AclEntry { topic, action, allow, only, .. } = entry.clone();
        AclRule { topic, action, allow, only }
    }
}

impl StoredList {
    /// Returns `None` for a list in a later format.
    pub fn new(AclList { format, created_at, rules, by_platform }: AclList) -> Option<StoredList> {
        let entries = rules.iter().map(|rule| AclEntry { by_platform, ..rule.to_entry(created_at) }).collect();
        (format == FORMAT).then_some(StoredList { created_at, entries })
    }

    fn to_list(&self) -> AclList {
        let (rules, by_platform) =
            (self.entries.iter().map(AclRule::from).collect(), self.entries.iter().any(|it| it.by_platform));
        AclList { format: FORMAT, created_at: self.created_at, rules, by_platform }
    }
}

impl Lists {
    /// True for the second record that releases up to 0.6 write for each denial of a list. It has no effect, and a start removes it.
    pub fn is_obsolete_record(key: &[u8], value: &[u8]) -> bool {
        #[derive(Deserialize)]
        struct Flag {
            is_copy: bool,
        }
        key.starts_with(ACL_ENTRY.as_bytes()) && decode_json_value(Some(value)).is_some_and(|it: Flag| it.is_copy)
    }

    /// Returns all lists, sorted by the kind and name that they belong to.
    pub fn acl_lists(&self) -> Vec<(Kind, &str, AclList)> {
        self.acl_lists.all().into_iter().map(|(kind, name, list)| (kind, name, list.to_list())).collect()
    }

    /// Returns all rules of a name in their order, or `None` if it has neither entries nor a list. Two entries that were added as
    /// one `pubsub` are one rule again.
    pub fn acl_rules(&self, kind: Kind, name: &str) -> Option<Vec<AclRule>> {
        let (mut entries, mut rules) = (self.single_entries(kind, name).peekable(), Vec::new());
        while let Some(entry) = entries.next() {
            let is_other_half = |next: &&AclEntry| {
                ![entry.action, next.action].contains(&Action::Receive)
                    && AclEntry { action: entry.action, ..(*next).clone() } == *entry
            };
            let action = entries.next_if(is_other_half).map_or(entry.action, |_| Action::PubSub);
            rules.push(AclRule { action, ..entry.into() });
        }
        let list = self.acl_lists.get(kind, name);
        rules.extend(list.into_iter().flat_map(|list| &list.entries).map(AclRule::from));
        (list.is_some() || !rules.is_empty()).then_some(rules)
    }

    /// Returns the time for a change of a name's rules. It is later than all of theirs, even if another node's clock is ahead.
    pub fn next_acl_time(&self, kind: Kind, name: &str, now_ms: u64) -> u64 {
        let of_entry = self.stored_entries(kind, name).next().map(|entry| entry.created_at);
        let newest = of_entry.max(self.acl_lists.get(kind, name).map(|list| list.created_at));
        now_ms.max(newest.unwrap_or(0).saturating_add(1))
    }

    /// Returns the writes that replace all rules of a name. The first one makes the whole change.
    pub fn replacement_of_acl(&self, kind: Kind, name: &str, rules: Vec<AclRule>, now_ms: u64) -> Vec<RecordWrite> {
        self.writes_for_list(kind, name, &AclList::new(rules, self.next_acl_time(kind, name, now_ms)))
    }

    /// Like [`Lists::replacement_of_acl`], for a change that the platform makes.
    pub fn replacement_by_platform(
        &self,
        kind: Kind,
        name: &str,
        rules: Vec<AclRule>,
        now_ms: u64,
    ) -> Vec<RecordWrite> {
        let list = AclList::new(rules, self.next_acl_time(kind, name, now_ms));
        self.writes_for_list(kind, name, &AclList { by_platform: mqtt::tenant::is_reserved(name), ..list })
    }

    /// Returns the writes that remove all rules of a name. An empty list hides them first.
    pub fn removal_of_acl(&self, kind: Kind, name: &str) -> Vec<RecordWrite> {
        let mut writes = self.replacement_of_acl(kind, name, Vec::new(), 0);
        writes.push((record_key(ACL_LIST, kind, name), None));
        writes
    }

    /// Returns the writes that remove the rules of a name for one topic; none if it has no such rule.
    pub fn removal_of_acl_topic(&self, kind: Kind, name: &str, topic: &str) -> Vec<RecordWrite> {
        let of_topic = self.single_entries(kind, name).filter(|entry| entry.topic == topic);
        let mut writes: Vec<RecordWrite> = of_topic.map(|entry| (entry.key(kind, name), None)).collect();
        let Some(stored) = self.acl_lists.get(kind, name) else { return writes };
        let mut list = stored.to_list();
        list.rules.retain(|rule| rule.topic != topic);
        if list.rules.len() < stored.entries.len() {
            // The list goes first: without the entries in front of it, its old rules for the topic would count again.
            writes.splice(..0, self.writes_for_list(kind, name, &list));
        }
        writes
    }

    /// Returns the writes that store a list, and remove the entries that it replaces. Newer entries stay.
    fn writes_for_list(&self, kind: Kind, name: &str, list: &AclList) -> Vec<RecordWrite> {
        let (key, value) = list.record(kind, name);
        let replaced = self.stored_entries(kind, name).filter(|entry| entry.created_at <= list.created_at);
        [(key, Some(value))].into_iter().chain(replaced.map(|entry| (entry.key(kind, name), None))).collect()
    }
}
