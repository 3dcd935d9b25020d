use std::collections::BTreeSet;

use super::*;

fn node(name: &str, records: &RecordMap) -> Owners {
    Owners { records: records.clone(), author: format!("@{name}") }
}

fn after(records: &RecordMap, writes: &[RecordWrite]) -> RecordMap {
    let mut records = (**records).clone();
    for (key, value) in writes {
        let id = str::from_utf8(&key[OWNED.key("").len()..]).unwrap();
        drop(match value {
            Some(value) => records.insert(id.into(), value[..].into()),
            None => records.remove(id),
        });
    }
    Arc::new(records)
}

/// Returns the writes at the end of a pruning run that has these users in these states.
fn run(owners: &Owners, set: &str, users: &[(&str, State)]) -> Vec<RecordWrite> {
    let mut keys = owners.keys_of(set, 0);
    for (names, state) in users {
        for name in names.split_whitespace() {
            let at = keys.add((Section::Users, name, "username", ""));
            keys.slots[at].state = *state;
        }
    }
    let removals = owners.renew(set, &mut keys, |_| true);
    owners.lists(set, &keys, |it| it.is_renewed).chain(removals).collect()
}

fn names(records: &RecordMap, set: &str) -> String {
    let keys = node("any", records).keys_of(set, 0);
    Vec::from_iter(BTreeSet::from_iter(keys.select(|_| true).map(|at| keys.key(at).1))).join(" ")
}

fn begun(users: &str) -> RecordMap {
    let none = RecordMap::default();
    after(&none, &run(&node("a", &none), "s", &[(users, State::Written)]))
}

#[test]
fn a_run_writes_only_the_lists_that_change_and_leaves_other_sets_alone() {
    let many = String::from_iter((1..20_000).map(|n| format!("u{n} ")));
    let records = begun(&format!("u0 {many}"));
    let records = after(&records, &run(&node("a", &records), "s.b", &[("u0 other", State::Written)]));
    let (owners, rest) = (node("a", &records), (&*many, State::Declared));
    assert!(owners.of_set("s").count() > 3);
    let keys = owners.keys_of("s", 0);
    assert_eq!(Vec::from_iter(keys.select(|_| true).filter_map(|at| keys.other_set(at))), ["s.b"]);
    assert_eq!(run(&owners, "s", &[rest, ("u0", State::Declared)]), []);
    assert_eq!(run(&owners, "s", &[rest, ("u0", State::Declared), ("new", State::Written)]).len(), 1);
    assert_eq!(run(&owners, "s", &[rest, ("u0", State::Dropped)]).len(), 2);
    let emptied = after(&records, &run(&owners, "s", &[]));
    assert_eq!((emptied.len(), &*names(&emptied, "s.b")), (1, "other u0"));
}

#[test]
fn runs_that_do_not_see_each_other_forget_no_entry() {
    let records = begun("base old");
    let one =
        run(&node("a", &records), "s", &[("base", State::Declared), ("old", State::Dropped), ("new", State::Written)]);
    let other = run(&node("c", &records), "s", &[("base", State::Declared), ("old guest", State::Written)]);
    for (first, second) in [(&one, &other), (&other, &one)] {
        assert_eq!(names(&after(&after(&records, first), second), "s"), "base guest new old");
    }
}

#[test]
fn an_entry_of_another_node_that_has_not_arrived_is_released_only_by_the_second_run() {
    let prune =
        |name, records: &RecordMap| after(records, &run(&node(name, records), "s", &[("base", State::Declared)]));
    let records = begun("base late");
    assert_eq!(names(&prune("a", &records), "s"), "base");
    assert_eq!(names(&prune("b", &records), "s"), "base late");
    assert_eq!(names(&prune("b", &prune("b", &records)), "s"), "base");
}

#[test]
fn the_lists_of_release_0_6_stay_readable_and_an_import_adds_to_them() {
    let stored = br#"[["users","j\"oe","username",""],["of_tomorrow","x","",""]]"#;
    let records = Arc::new([("s/00".into(), stored[..].into())].into());
    let exported = serde_json::json!([["tenants", "acme", "", ""]]);
    let (key, value) = node("a", &records).merged_with("s/00", &exported).unwrap();
    assert_eq!(names(&after(&records, &[(key, Some(value))]), "s"), "acme j\"oe");
    assert_eq!(node("a", &records).merged_with("no part", &exported), None);
}
