use std::path::Path;

use integration::environment::Environment;

use super::*;
use crate::rule_engine::tables::{KINDS, Tables};

/// The records of a cluster, by their keys.
#[derive(Default)]
struct Cluster(BTreeMap<Vec<u8>, Value>);

impl Cluster {
    fn records(&self, kind: RecordKind) -> RecordMap {
        let record = |(key, value): (&Vec<u8>, &Value)| {
            let id = str::from_utf8(key.strip_prefix(&kind.key("")[..])?).unwrap();
            Some((id.into(), value.to_string().into_bytes().into()))
        };
        Arc::new(self.0.iter().filter_map(record).collect())
    }

    /// Starts a node whose files have the rule `r` on this topic, or none. Returns the topic of the stored rule.
    fn start(&mut self, node: &str, members: &[&str], topic: Option<&str>) -> Option<String> {
        let rules = Vec::from_iter(
            topic.map(|topic| json!({"id": "r", "rawsql": format!("SELECT * FROM {topic}"), "actions": []})),
        );
        let (mut tables, members) =
            (Tables::default(), members.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>());
        tables.update(KINDS.map(|kind| self.records(kind)));
        let (mut draft, history) = (
            Draft::new(&tables, Environment::new(node, Path::new("/nowhere")), Origin::RulesFile),
            History::new(node, &members, [TAKEN, READ_BY].map(|kind| self.records(kind))),
        );
        let declaration = Declaration::parse(&json!({"rules": rules}).to_string()).unwrap();
        assert_eq!(declaration.add_changes(&history, &mut draft, None).problems, [""; 0]);
        for (key, value) in draft.writes {
            drop(match value {
                Some(value) => self.0.insert(key, value),
                None => self.0.remove(&key),
            });
        }
        self.0.get(&Rule::KIND.key("r")).map(|rule| rule["rawsql"].as_str().unwrap().replace("SELECT * FROM ", ""))
    }
}

#[test]
fn only_a_change_of_the_files_of_a_node_changes_the_cluster() {
    let (mut cluster, all) = (Cluster::default(), &["a", "b", "c", "d"]);
    assert_eq!(cluster.start("a", all, None), None);
    assert!(cluster.0.is_empty());
    assert_eq!(cluster.start("a", all, Some("x")).unwrap(), "x");
    assert_eq!(cluster.start("c", all, None).unwrap(), "x", "a node without the files removes nothing");
    cluster.0.remove(&Rule::KIND.key("r"));
    assert_eq!(
        [cluster.start("a", all, Some("x")), cluster.start("b", all, Some("x"))],
        [None, None],
        "a deletion lasts"
    );
    assert_eq!(cluster.start("a", all, Some("y")).unwrap(), "y");
    assert_eq!(cluster.start("b", all, Some("x")).unwrap(), "y", "older files undo nothing");
    assert_eq!(cluster.start("a", all, Some("x")).unwrap(), "x");
    assert_eq!(cluster.start("c", &["c"], None).unwrap(), "x", "the last member has its own history");
}

#[test]
fn a_definition_goes_with_its_file_also_after_the_node_got_a_new_name() {
    let mut cluster = Cluster::default();
    cluster.start("a", &["a"], Some("x"));
    assert_eq!(cluster.start("b", &["b"], Some("x")).unwrap(), "x");
    assert_eq!(cluster.start("c", &["c"], None), None);
    assert_eq!(cluster.records(READ_BY).len(), 1);
}

#[test]
fn a_broken_text_names_its_place() {
    for (text, cause) in
        [("{", "line 1"), ("[]", "an object"), (r#"{"rules": [{"id": "r"}]}"#, "rule 1: rawsql is missing")]
    {
        assert!(Declaration::parse(text).err().unwrap().contains(cause), "{text}");
    }
}

#[test]
fn a_rule_is_switched_off_in_both_spellings() {
    for (field, is_enabled) in [("enable", false), ("enabled", false), ("enable", true)] {
        let text = json!({"rules": [{"id": "r", "rawsql": "SELECT * FROM t", "actions": [], field: is_enabled}]});
        assert_eq!(Declaration::parse(&text.to_string()).unwrap().definitions.rules[0].enabled, is_enabled);
    }
}
