//! The history of the cluster-wide settings. Each change is one replicated record, so a node gets all of it or none.

use std::collections::{BTreeMap, BTreeSet};

use config::ClusterValues;
use config::cluster_values::object_prefix;
use node::{Node, RecordKind, RecordMap};
use serde::{Deserialize, Serialize};

/// The records of the changes, by id.
pub const SETTINGS_CHANGES: RecordKind = RecordKind("settings");

/// The version of the record format. A node ignores records with another version.
const FORMAT: u32 = 1;

/// Number of latest changes that are kept even if later changes have replaced their values.
const KEPT: usize = 100;

/// The old and the new cluster-wide value of one key. `None` means that the key has no cluster-wide value.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edit {
    pub old: Option<String>,
    pub new: Option<String>,
}

pub type Edits = BTreeMap<String, Edit>;

/// Returns the edits that lead from one set of values to another.
pub fn edits_between(old: &ClusterValues, new: &ClusterValues) -> Edits {
    let edit = |key: &String| (key.clone(), Edit { old: old.get(key).cloned(), new: new.get(key).cloned() });
    old.keys().chain(new.keys()).map(edit).filter(|(_, edit)| edit.old != edit.new).collect()
}

pub fn apply_edits(mut values: ClusterValues, edits: &Edits) -> ClusterValues {
    for (key, edit) in edits {
        match &edit.new {
            Some(value) => values.insert(key.clone(), value.clone()),
            None => values.remove(key),
        };
    }
    values
}

/// One change of the cluster-wide settings. It may contain secrets.
#[derive(Clone, Serialize, Deserialize)]
pub struct ChangeRecord {
    format: u32,
    pub id: String,
    /// Milliseconds since 1970. It is later than all changes that the writing node knew, even if the clocks differ.
    pub at: u64,
    pub author: Author,
    pub undoes: Option<String>,
    pub edits: Edits,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Author {
    /// The node that received the request.
    pub node: String,
    pub account: String,
}

/// Returns the key and the value of a change for data from before `lwm2m.check_identity`, whose devices the default could lock out.
/// `None` if the operator has chosen a value. The change is the same on each node, and older than any other, so each of those wins.
pub fn lenient_identity_check(settings: &config::Settings) -> Option<(Vec<u8>, Vec<u8>)> {
    const KEY: &str = "lwm2m.check_identity";
    settings.values.text(KEY).is_none_or(|value| value == "auto").then(|| {
        let edits = Edits::from([(KEY.to_owned(), Edit { old: None, new: Some("warn".to_owned()) })]);
        let author = Author { account: "migration".to_owned(), ..Author::default() };
        let change = ChangeRecord { format: FORMAT, id: "0".repeat(10), at: 0, author, undoes: None, edits };
        (SETTINGS_CHANGES.key(&change.id), serde_json::json!(change).to_string().into_bytes())
    })
}

/// The changes of the cluster-wide settings, the oldest first.
#[derive(Default)]
pub struct History(pub Vec<ChangeRecord>);

impl History {
    pub fn from_records(records: &RecordMap) -> History {
        let mut all: Vec<ChangeRecord> =
            records.values().filter_map(|bytes| serde_json::from_slice(bytes).ok()).collect();
        all.retain(|record| record.format == FORMAT);
        // The sort is stable, so the id decides between equal times.
        all.sort_by_key(|record| record.at);
        History(all)
    }

    pub fn of_node(node: &Node) -> History {
        History::from_records(&node.records(SETTINGS_CHANGES).all())
    }

    /// Returns the current cluster-wide settings. For each key the latest change wins.
    pub fn values(&self) -> ClusterValues {
        self.0.iter().fold(ClusterValues::new(), |values, record| apply_edits(values, &record.edits))
    }

    /// Returns the cluster-wide settings as they were before a change. `None` for an old one, after which records may be missing.
    pub fn values_before(&self, id: &str) -> Option<ClusterValues> {
        let later = self.0.iter().rev().take(KEPT).position(|record| record.id == id)?;
        let edits = self.0.iter().rev().take(later + 1).flat_map(|record| record.edits.clone());
        let reversed = edits.map(|(key, Edit { old, new })| (key, Edit { old: new, new: old }));
        Some(apply_edits(self.values(), &reversed.collect()))
    }

    /// Returns the record for a new change, with a time after all known changes.
    pub fn new_record(&self, now: u64, author: Author, undoes: Option<String>, edits: Edits) -> ChangeRecord {
        let at = self.0.last().map_or(now, |last| now.max(last.at.saturating_add(1)));
        let id = auth::passwords::hex(&platform::random::bytes::<5>());
        ChangeRecord { format: FORMAT, id, at, author, undoes, edits }
    }

    /// Returns the ids of the changes that are undone. An undo that is undone itself does not count.
    pub fn undone_ids(&self) -> BTreeSet<&str> {
        let mut undone = BTreeSet::new();
        for record in self.0.iter().rev() {
            if !undone.contains(record.id.as_str()) {
                undone.extend(record.undoes.as_deref());
            }
        }
        undone
    }

    /// Returns the id of a change and the edits that revert it. Without `id`, takes the latest change that has not been
    /// undone and is not itself an undo.
    pub fn plan_undo(&self, id: Option<&str>) -> Result<(String, Edits), String> {
        let (undone, values) = (self.undone_ids(), self.values());
        let is_meant = |record: &&ChangeRecord| match id {
            Some(id) => record.id == id,
            None => record.undoes.is_none() && !undone.contains(record.id.as_str()),
        };
        let missing =
            if id.is_some() { "the history has no change with this id" } else { "there is no change to undo" };
        let ChangeRecord { id, edits, .. } = self.0.iter().rfind(is_meant).ok_or(missing)?;
        if undone.contains(id.as_str()) {
            return Err(format!("the change {id} is undone already"));
        }
        let reverse = |(key, Edit { old, new }): (String, Edit)| {
            if values.get(&key) != new.as_ref() {
                return Err(format!(
                    "{key} has changed again since {id}: undo the later change first, or set the value"
                ));
            }
            Ok((key, Edit { old: new, new: old }))
        };
        Ok((id.clone(), edits.clone().into_iter().map(reverse).collect::<Result<_, _>>()?))
    }

    /// Returns the ids of old changes that no longer affect the current values. A change that unsets a key is kept while an
    /// earlier change still sets that key, because nodes may learn of the deletions in any order.
    pub fn obsolete_ids(&self) -> Vec<&str> {
        let mut spans: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
        for (at, record) in self.0.iter().enumerate() {
            record.edits.keys().for_each(|key| spans.entry(key).or_insert((at, at)).1 = at);
        }
        let is_obsolete = |(at, record): &(usize, &ChangeRecord)| {
            record.edits.iter().all(|(key, edit)| {
                let (first, last) = spans[key.as_str()];
                last > *at || (edit.new.is_none() && first == *at)
            })
        };
        self.0.iter().enumerate().rev().skip(KEPT).filter(is_obsolete).map(|(_, record)| record.id.as_str()).collect()
    }

    /// Splits edits into groups that a node may apply independently. The keys of one change stay together, and so do the
    /// keys of a listener or zone: if only half of them were applied, its security settings could be missing.
    pub fn split_independent(&self, mut edits: Edits) -> Vec<Edits> {
        let mut of_changes: Vec<Edits> = Vec::new();
        for record in self.0.iter().rev() {
            of_changes.push(record.edits.keys().filter_map(|key| edits.remove_entry(key)).collect());
        }
        of_changes.push(edits);
        let mut parts: Vec<Edits> = Vec::new();
        for mut part in of_changes.into_iter().rev().filter(|part| !part.is_empty()) {
            let objects: BTreeSet<String> =
                part.keys().filter_map(|key| object_prefix(key)).map(str::to_owned).collect();
            let is_related = |key: &String| object_prefix(key).is_some_and(|object| objects.contains(object));
            part.extend(parts.extract_if(.., |other| other.keys().any(is_related)).flatten());
            parts.push(part);
        }
        parts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Adds a change of words `KEY=VALUE`. A bare key is unset.
    fn add(history: &mut History, words: &str) -> String {
        let mut values = history.values();
        for word in words.split(' ') {
            match word.split_once('=') {
                Some((key, value)) => values.insert(key.into(), value.into()),
                None => values.remove(word),
            };
        }
        let record = history.new_record(7, Author::default(), None, edits_between(&history.values(), &values));
        history.0.push(record.clone());
        record.id
    }

    #[test]
    fn old_changes_go_in_any_order_without_changing_a_value() {
        let mut history = History::default();
        let [_, set, unset] = ["stays=1 n=x", "gone=1", "gone"].map(|words| add(&mut history, words));
        (0..KEPT).for_each(|n| drop(add(&mut history, &format!("n={n}"))));
        assert!(history.0.is_sorted_by(|a, b| a.at < b.at), "although the clock stands still");
        let values = history.values();
        for id in [set, unset] {
            assert_eq!(history.obsolete_ids(), [&id]);
            history.0.retain(|record| record.id != id);
            assert_eq!(history.values(), values);
        }
        assert!(history.obsolete_ids().is_empty());
    }

    #[test]
    fn a_change_and_a_listener_are_never_split() {
        let mut history = History::default();
        for words in ["listener.ssl.a=1 b=1", "c=1 d=1", "listener.ssl.a.verify=verify_peer"] {
            add(&mut history, words);
        }
        let parts = history.split_independent(edits_between(&ClusterValues::new(), &history.values()));
        let keys: Vec<_> = parts.into_iter().map(|part| Vec::from_iter(part.into_keys()).join(" ")).collect();
        assert_eq!(keys, ["c d", "b listener.ssl.a listener.ssl.a.verify"]);
    }
}
