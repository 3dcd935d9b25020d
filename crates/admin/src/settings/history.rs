//! The changes of the cluster's values. Each is one replicated record, so a node gets all of a change or none of it.

use std::collections::{BTreeMap, BTreeSet};

use auth::{DefinitionKind, Lists};
use config::ClusterValues;
use config::cluster_values::object_of;
use node::Node;
use serde::{Deserialize, Serialize};

/// The format of the records. A node ignores those of another one.
const FORMAT: u32 = 1;

/// Changes that stay although later ones have replaced their values.
const KEPT: usize = 100;

/// The value of the cluster for one key; `None`: it has none.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edit {
    pub old: Option<String>,
    pub new: Option<String>,
}

pub type Edits = BTreeMap<String, Edit>;

/// Returns the edits that lead from one set of values to another.
pub fn between(old: &ClusterValues, new: &ClusterValues) -> Edits {
    let edit = |key: &String| (key.clone(), Edit { old: old.get(key).cloned(), new: new.get(key).cloned() });
    old.keys().chain(new.keys()).map(edit).filter(|(_, edit)| edit.old != edit.new).collect()
}

pub fn edited(mut values: ClusterValues, edits: &Edits) -> ClusterValues {
    for (key, edit) in edits {
        match &edit.new {
            Some(value) => values.insert(key.clone(), value.clone()),
            None => values.remove(key),
        };
    }
    values
}

/// One change. It has secrets.
#[derive(Clone, Serialize, Deserialize)]
pub struct Record {
    format: u32,
    pub id: String,
    /// Milliseconds since 1970. It is later than each change that its writer knew, whatever the clocks say.
    pub at: u64,
    pub author: Author,
    pub undoes: Option<String>,
    pub edits: Edits,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Author {
    /// The node that was asked.
    pub node: String,
    pub account: String,
}

/// The changes, the oldest first.
#[derive(Default)]
pub struct History(pub Vec<Record>);

impl History {
    pub fn of(lists: &Lists) -> History {
        let records = lists.definitions(DefinitionKind::Settings);
        let mut all: Vec<Record> =
            records.values().filter_map(|bytes| serde_json::from_slice(bytes).ok()).collect();
        all.retain(|record| record.format == FORMAT);
        // The sort is stable, so the id decides between equal times.
        all.sort_by_key(|record| record.at);
        History(all)
    }

    pub fn of_node(node: &Node) -> History {
        History::of(&node.shared.access_control.lists())
    }

    /// For each key the latest change counts.
    pub fn values(&self) -> ClusterValues {
        self.0.iter().fold(ClusterValues::new(), |values, record| edited(values, &record.edits))
    }

    /// Returns the record of a further change.
    pub fn next(&self, now: u64, author: Author, undoes: Option<String>, edits: Edits) -> Record {
        let at = self.0.last().map_or(now, |last| now.max(last.at.saturating_add(1)));
        let id = platform::random::bytes::<5>().map(|byte| format!("{byte:02x}")).concat();
        Record { format: FORMAT, id, at, author, undoes, edits }
    }

    /// Returns the ids of the changes that are undone. An undo that is undone itself does not count.
    pub fn undone(&self) -> BTreeSet<&str> {
        let mut undone = BTreeSet::new();
        for record in self.0.iter().rev() {
            if !undone.contains(record.id.as_str()) {
                undone.extend(record.undoes.as_deref());
            }
        }
        undone
    }

    /// Returns the id of a change and the edits that take it back. Without an id it is the latest one that is neither undone nor an undo.
    pub fn undo(&self, id: Option<&str>) -> Result<(String, Edits), String> {
        let (undone, values) = (self.undone(), self.values());
        let is_meant = |record: &&Record| match id {
            Some(id) => record.id == id,
            None => record.undoes.is_none() && !undone.contains(record.id.as_str()),
        };
        let missing = if id.is_some() {
            "the history has no change with this id"
        } else {
            "there is no change to undo"
        };
        let Record { id, edits, .. } = self.0.iter().rfind(is_meant).ok_or(missing)?;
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

    /// Returns the ids of old changes that the values do not depend on. Nodes may learn of their removal in any order, so a change that
    /// unsets a key stays while an earlier one has that key.
    pub fn obsolete(&self) -> Vec<&str> {
        let mut spans: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
        for (at, record) in self.0.iter().enumerate() {
            record.edits.keys().for_each(|key| spans.entry(key).or_insert((at, at)).1 = at);
        }
        let is_obsolete = |(at, record): &(usize, &Record)| {
            record.edits.iter().all(|(key, edit)| {
                let (first, last) = spans[key.as_str()];
                last > *at || (edit.new.is_none() && first == *at)
            })
        };
        self.0
            .iter()
            .enumerate()
            .rev()
            .skip(KEPT)
            .filter(is_obsolete)
            .map(|(_, record)| record.id.as_str())
            .collect()
    }

    /// Splits edits into parts that a node may apply without the others. The keys of a change stay together, and so do those of a
    /// listener or zone: half of one may lack its protection.
    pub fn independent(&self, mut edits: Edits) -> Vec<Edits> {
        let mut of_changes: Vec<Edits> = Vec::new();
        for record in self.0.iter().rev() {
            of_changes.push(record.edits.keys().filter_map(|key| edits.remove_entry(key)).collect());
        }
        of_changes.push(edits);
        let mut parts: Vec<Edits> = Vec::new();
        for mut part in of_changes.into_iter().rev().filter(|part| !part.is_empty()) {
            let objects: BTreeSet<String> =
                part.keys().filter_map(|key| object_of(key)).map(str::to_owned).collect();
            let is_related = |key: &String| object_of(key).is_some_and(|object| objects.contains(object));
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
        let record = history.next(7, Author::default(), None, between(&history.values(), &values));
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
            assert_eq!(history.obsolete(), [&id]);
            history.0.retain(|record| record.id != id);
            assert_eq!(history.values(), values);
        }
        assert!(history.obsolete().is_empty());
    }

    #[test]
    fn a_change_and_a_listener_are_never_split() {
        let mut history = History::default();
        for words in ["listener.ssl.a=1 b=1", "c=1 d=1", "listener.ssl.a.verify=verify_peer"] {
            add(&mut history, words);
        }
        let parts = history.independent(between(&ClusterValues::new(), &history.values()));
        let keys: Vec<_> = parts.into_iter().map(|part| Vec::from_iter(part.into_keys()).join(" ")).collect();
        assert_eq!(keys, ["c d", "b listener.ssl.a listener.ssl.a.verify"]);
    }
}
