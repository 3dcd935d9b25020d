use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use super::*;

fn entry(topic: &str, action: Action, allow: bool, created_at: u64) -> AclEntry {
    AclEntry { topic: topic.into(), action, allow, only: Restriction::default(), created_at, by_platform: false }
}

#[test]
fn only_a_restricted_acl_entry_has_a_record_that_older_versions_skip() {
    let whole = entry("t", Action::Pub, true, 1);
    assert_eq!(whole.key(Kind::All, ""), b"right\0all\0\0t\0pub");
    let json = r#"{"topic":"t","action":"pub","allow":true,"created_at":1}"#;
    assert_eq!(serde_json::to_string(&whole).expect("JSON"), json);
    let restricted = AclEntry { only: Restriction::from_words("qos1").expect("words"), ..whole };
    assert_eq!(restricted.key(Kind::All, ""), b"right\0all\0\0t\0pub\0qos1");
}

fn who(id: &'static str, username: Option<&'static str>) -> AclSubject<'static> {
    let peer = "127.0.0.1:1".parse().expect("an address");
    AclSubject::new(id, username, peer)
}

fn put<T: Serialize>(lists: &mut Lists, key: &[u8], value: &T) -> Option<ListChange> {
    lists.apply(key, Some(&serde_json::to_vec(value).expect("JSON")))
}

#[test]
fn a_ban_ends_on_time_and_applies_to_every_form_of_an_address() {
    let mut lists = Lists::default();
    let ban = Ban { by: "x".into(), reason: String::new(), at: 1, until: Some(10), ..Ban::default() };
    put(&mut lists, &Ban::key(Kind::PeerHost, "::ffff:10.0.0.1"), &ban);
    let ip: IpAddr = "10.0.0.1".parse().expect("an address");
    assert_eq!(lists.ban_of(Some("a"), None, ip, 9), Some((Kind::PeerHost, &ban)));
    assert_eq!(lists.ban_of(Some("a"), None, ip, 10), None);
    assert_eq!(lists.expired_bans(10).len(), 1);
    let change = put(&mut lists, &Ban::key(Kind::Username, "joe"), &ban);
    assert_eq!(change, Some(ListChange::Banned(Kind::Username, "joe".into())));
    let is_banned =
        |lists: &Lists| lists.ban_of(Some("a"), Some("joe"), "::1".parse().expect("an address"), 2).is_some();
    assert!(is_banned(&lists));
    lists.apply(&Ban::key(Kind::Username, "joe"), None);
    assert!(!is_banned(&lists));
}

#[test]
fn the_newest_matching_acl_entry_of_the_client_itself_decides_before_those_of_all() {
    let mut lists = Lists::default();
    let both = Action::PubSub;
    for (kind, name, topic, allow, at) in [
        (Kind::All, "", "#", false, 3),
        (Kind::Username, "joe", "a/#", true, 1),
        (Kind::Username, "joe", "a/b", false, 2),
    ] {
        let entry = entry(topic, both, allow, at);
        put(&mut lists, &entry.key(kind, name), &entry);
    }
    let joe = who("c", Some("joe"));
    let first = |who: &AclSubject<'_>, topic| {
        lists.first_matching_acl_entry(who, Operation::SUBSCRIBE, topic).map(|(kind, entry)| (kind, entry.allow))
    };
    assert_eq!(first(&joe, "a/c"), Some((Kind::Username, true)));
    assert_eq!(first(&joe, "a/b"), Some((Kind::Username, false)));
    assert_eq!(first(&who("c", None), "a/c"), Some((Kind::All, false)));
    assert!(lists.has_acl_for(&joe));
    lists.apply(&entry("#", both, false, 3).key(Kind::All, ""), None);
    assert!(!lists.has_acl_for(&who("c", None)));
}

#[test]
fn acl_entries_with_the_same_time_have_the_same_order_on_every_node() {
    let record = |topic: &str, action, allow| {
        let entry = entry(topic, action, allow, 1);
        (entry.key(Kind::All, ""), entry)
    };
    let mut entries =
        [record("a/#", Action::Pub, true), record("a/b", Action::Pub, false), record("a/b", Action::Sub, true)];
    let mut decided = || {
        let mut lists = Lists::default();
        for (key, entry) in &entries {
            put(&mut lists, key, entry);
        }
        entries.reverse();
        [Operation::PUBLISH, Operation::SUBSCRIBE].map(|operation| {
            lists.first_matching_acl_entry(&who("c", None), operation, "a/b").map(|(_, entry)| entry.allow)
        })
    };
    assert_eq!(decided(), [Some(false), Some(true)]);
    assert_eq!(decided(), [Some(false), Some(true)]);
}

#[test]
fn many_acl_entries_of_one_holder_keep_their_order_through_changes() {
    let (mut lists, mut expected) = (Lists::default(), BTreeMap::new());
    for step in 0..60_000_u64 {
        let topic = format!("t/{}", step * 7_919 % 20_011 % (1 + step));
        let entry = entry(&topic, Action::Pub, true, step * 31 % 1_000);
        if step % 5 == 4 {
            lists.apply(&entry.key(Kind::Username, "joe"), None);
            expected.remove(&topic);
        } else {
            put(&mut lists, &entry.key(Kind::Username, "joe"), &entry);
            expected.insert(topic, entry.created_at);
        }
    }
    let expected: BTreeSet<_> = expected.iter().map(|(topic, time)| (*time, topic.as_str())).collect();
    assert!(expected.len() > 10_000);
    assert!(
        lists.acl_entries_of_name(Kind::Username, "joe").map(AclEntry::time_and_topic).eq(expected.into_iter().rev())
    );
}

#[test]
fn unknown_records_have_no_effect() {
    let mut lists = Lists::default();
    assert_eq!(lists.apply(b"ban\0someone\0x", Some(b"{}")), None);
    assert_eq!(lists.apply(b"\xff", None), None);
    assert_eq!(lists.apply(b"later\0all\0", Some(b"{}")), None);
    assert!(lists.bans(0).is_empty());
}

#[test]
fn networks_and_patterns_ban_many_clients_until_their_ban_ends() {
    let mut lists = Lists::default();
    let ban = Ban { by: "x".into(), reason: String::new(), at: 1, until: Some(10), ..Ban::default() };
    let bans = [
        (Kind::PeerHostNet, "10.1.2.3/16"),
        (Kind::PeerHostNet, "fd00::/8"),
        (Kind::PeerHostNet, "::ffff:192.0.2.0/120"),
        (Kind::ClientIdRe, "^test-"),
        (Kind::UsernameRe, "^$"),
    ];
    for (kind, who) in bans {
        assert!(put(&mut lists, &Ban::key(kind, who), &ban).is_some(), "{who}");
    }
    assert!(lists.ban(Kind::PeerHostNet, "10.1.0.0/16", 1).is_some() && lists.is_client_id_banned("test-1", 1));
    let clients = [
        ("a", None, "10.1.255.1", Some(Kind::PeerHostNet)),
        ("a", None, "::ffff:10.1.0.1", Some(Kind::PeerHostNet)),
        ("a", None, "192.0.2.9", Some(Kind::PeerHostNet)),
        ("a", None, "fd12::1", Some(Kind::PeerHostNet)),
        ("a", None, "10.2.0.1", None),
        ("a", None, "253.0.0.1", None),
        ("test-1", None, "::1", Some(Kind::ClientIdRe)),
        ("my-test-1", Some("test-1"), "::1", None),
        ("a", Some(""), "::1", Some(Kind::UsernameRe)),
    ];
    for (id, username, address, expected) in clients {
        let ip: IpAddr = address.parse().expect("an address");
        assert_eq!(lists.ban_of(Some(id), username, ip, 9).map(|(kind, _)| kind), expected, "{id} {address}");
        assert_eq!(lists.ban_of(Some(id), username, ip, 10), None);
        let kicks = |(kind, who): &(Kind, &str)| BanTarget::parse(*kind, who).expect(who).matches(id, username, ip);
        assert_eq!(bans.iter().find(|ban| kicks(ban)).map(|(kind, _)| *kind), expected, "{id} {address}");
    }
    lists.expired_bans(10).iter().for_each(|key| drop(lists.apply(key, None)));
    assert!(
        clients.iter().all(|(id, name, ip, _)| lists.ban_of(Some(id), *name, ip.parse().expect("an IP"), 1).is_none())
    );
    for (kind, who) in
        [(Kind::PeerHostNet, "10.0.0.0/33"), (Kind::ClientIdRe, "("), (Kind::ClientIdRe, ""), (Kind::All, "a")]
    {
        assert!(BanTarget::parse(kind, who).is_err(), "{who}");
    }
}

fn rule(topic: &str, allow: bool) -> AclRule {
    AclRule { topic: topic.into(), action: Action::PubSub, allow, only: Restriction::default() }
}

fn may_publish(lists: &Lists, topic: &str) -> Option<bool> {
    lists.first_matching_acl_entry(&who("c", Some("joe")), Operation::PUBLISH, topic).map(|(_, entry)| entry.allow)
}

fn write(lists: &mut Lists, records: Vec<(Vec<u8>, Option<Vec<u8>>)>) {
    records.iter().for_each(|(key, value)| drop(lists.apply(key, value.as_deref())));
}

#[test]
fn no_step_of_a_replacement_lifts_a_denial_that_both_lists_have() {
    let mut lists = Lists::default();
    for old in [entry("#", Action::Pub, true, 1), entry("a/b", Action::Pub, false, 9_000)] {
        put(&mut lists, &old.key(Kind::Username, "joe"), &old);
    }
    for rules in [vec![rule("a/+", false), rule("#", true)], vec![rule("eq a/b", false), rule("a/#", true)]] {
        for (key, value) in lists.replacement_of_acl(Kind::Username, "joe", rules.clone(), 5) {
            lists.apply(&key, value.as_deref());
            assert_eq!((may_publish(&lists, "a/b"), may_publish(&lists, "a/b/c")), (Some(false), Some(true)));
            assert_eq!(lists.acl_rules(Kind::Username, "joe"), Some(rules.clone()));
            assert!(lists.acl_holders(Kind::Username).eq(["joe"]));
            assert_eq!(lists.acl_entries_from(Kind::Username, "", 0).0, 2);
        }
    }
    assert_eq!((may_publish(&lists, "b"), lists.count()), (None, 1));
    let removal = lists.removal_of_acl(Kind::Username, "joe");
    write(&mut lists, removal);
    assert_eq!((lists.acl_rules(Kind::Username, "joe"), lists.count()), (None, 0));
    assert_eq!(lists.acl_holders(Kind::Username).count(), 0);
}

#[test]
fn a_later_entry_counts_before_a_list_and_a_topic_is_removed_from_both() {
    let mut lists = Lists::default();
    let records = lists.replacement_of_acl(Kind::All, "", vec![rule("a", false), rule("u/${username}-x", true)], 5);
    write(&mut lists, records);
    assert_eq!((may_publish(&lists, "a"), may_publish(&lists, "u/joe-x")), (Some(false), Some(true)));
    for action in [Action::Pub, Action::Sub] {
        let later = entry("a", action, true, lists.next_acl_time(Kind::All, "", 0));
        put(&mut lists, &later.key(Kind::All, ""), &AclEntry { created_at: 6, ..later });
    }
    assert_eq!(lists.acl_rules(Kind::All, "").expect("rules")[..2], [rule("a", true), rule("a", false)]);
    assert_eq!(lists.acl_entries_from(Kind::All, "", 0).0, 4);
    let removal = lists.removal_of_acl_topic(Kind::All, "", "a");
    write(&mut lists, removal);
    assert_eq!(lists.acl_rules(Kind::All, ""), Some(vec![rule("u/${username}-x", true)]));
    assert!(lists.removal_of_acl_topic(Kind::All, "", "a").is_empty());
}

#[test]
fn the_stored_copy_of_a_denial_has_no_effect() {
    let (mut lists, denial) = (Lists::default(), entry("a", Action::Pub, false, 7));
    let (key, mut record) = (denial.key(Kind::All, ""), serde_json::json!(denial));
    for is_copy in [false, true] {
        record["is_copy"] = is_copy.into();
        put(&mut lists, &key, &record);
        assert_eq!(Lists::is_obsolete_record(&key, record.to_string().as_bytes()), is_copy);
        assert_eq!(may_publish(&lists, "a"), (!is_copy).then_some(false));
    }
    assert_eq!(lists.replacement_of_acl(Kind::All, "", vec![rule("a", false), rule("b", false)], 8).len(), 1);
}

#[test]
fn a_record_from_a_file_is_checked() {
    let user = |hash: &str| serde_json::to_vec(&User::new(hash.to_owned(), 1)).expect("JSON");
    let key = User::key_in("tcp:default", Kind::Username, "joe");
    assert_eq!(key, b"user\0username\0joe\0tcp:default");
    assert!(Lists::is_valid_record(&key, &user(&passwords::quick_hash("x"))));
    assert!(!Lists::is_valid_record(&key, &user("$argon2id$v=19$m=4194304,t=2,p=1$c2FsdHNhbHQ$c2FsdHNhbHRzYWx0")));
    assert!(!Lists::is_valid_record(&key, b"{}") && !Lists::is_valid_record(b"rule\0all\0r", b"{}"));
    assert!(!Lists::is_valid_record(&Ban::key(Kind::ClientIdRe, "("), br#"{"by":"","reason":"","at":1}"#));
}

#[test]
fn a_rule_for_deliveries_stays_one() {
    let mut lists = Lists::default();
    for single in [entry("t", Action::Receive, true, 1), entry("t", Action::Pub, true, 1)] {
        put(&mut lists, &single.key(Kind::All, ""), &single);
    }
    let actions: Vec<Action> = lists.acl_rules(Kind::All, "").expect("rules").iter().map(|it| it.action).collect();
    assert_eq!(actions, [Action::Receive, Action::Pub]);
    assert!(lists.first_matching_acl_entry(&who("c", None), Operation::SUBSCRIBE, "t").is_none());
}

#[test]
fn a_ban_of_a_tenant_stays_inside_it_and_one_of_a_plain_client_id_stays_outside() {
    let (ban, ip) = (
        Ban { by: "x".into(), reason: String::new(), at: 1, until: None, ..Ban::default() },
        IpAddr::from([10, 0, 0, 1]),
    );
    for (kind, name) in [
        (Kind::ClientId, "d"),
        (Kind::ClientIdRe, "d$"),
        (Kind::Username, "u"),
        (Kind::UsernameRe, "^u"),
        (Kind::PeerHost, "::ffff:10.0.0.1"),
        (Kind::PeerHostNet, "10.1.2.3/8"),
    ] {
        let is_for_all = !matches!(kind, Kind::ClientId | Kind::ClientIdRe);
        for (prefix, expected) in [("", [true, is_for_all, is_for_all]), ("$tenants/acme/", [false, true, false])] {
            let (mut lists, name) = (Lists::default(), format!("{prefix}{name}"));
            put(&mut lists, &Ban::key(kind, &name), &ban);
            let (ids, target) = (["d", "$tenants/acme/d", "$tenants/bolt/d"], BanTarget::parse(kind, &name).unwrap());
            assert_eq!(ids.map(|id| lists.ban_of(Some(id), Some("u"), ip, 2).is_some()), expected, "{name}");
            assert_eq!(ids.map(|id| target.matches(id, Some("u"), ip)), expected, "{name}");
            lists.apply(&Ban::key(kind, &name), None);
            assert_eq!((lists.count(), lists.ban_pattern_count_of(None)), (0, 0));
        }
    }
}

#[test]
fn the_acl_entries_of_a_tenant_apply_only_to_its_clients() {
    let clients = [("d", "u"), ("$tenants/acme/d", "u"), ("$tenants/bolt/d", "u"), ("d", "$tenants/acme/u")];
    for (kind, name, expected) in [
        (Kind::ClientId, "d", [true, false, false, true]),
        (Kind::Username, "u", [true, true, true, false]),
        (Kind::All, "", [true; 4]),
        (Kind::ClientId, "$tenants/acme/d", [false, true, false, false]),
        (Kind::Username, "$tenants/acme/u", [false, true, false, false]),
        (Kind::All, "$tenants/acme/", [false, true, false, false]),
    ] {
        let (mut lists, entry) = (Lists::default(), entry("to/%c", Action::Sub, true, 1));
        put(&mut lists, &entry.key(kind, name), &entry);
        for ((id, user), applies) in clients.into_iter().zip(expected) {
            let (client, mut rules) = (who(id, Some(user)), ReadRules::default());
            lists.add_read_rules(&client, &mut rules).unwrap();
            let may_read = rules.verdict("to/d", mqtt::QoS::AtMostOnce) == Verdict::Allow;
            let matches = lists.first_matching_acl_entry(&client, Operation::SUBSCRIBE, "to/d").is_some();
            assert_eq!([lists.has_acl_for(&client), matches, may_read], [applies; 3], "{name} for {id}");
        }
    }
}

#[test]
fn the_counts_of_a_tenant_follow_its_bans_and_acl_rules() {
    let (mut lists, name) = (Lists::default(), "$tenants/acme/a");
    let rule =
        |n: usize| AclRule { topic: n.to_string(), action: Action::Pub, allow: true, only: Restriction::default() };
    let counts = |it: &Lists| (it.acl_count_of("acme"), it.ban_count_of("acme"), it.ban_pattern_count_of(Some("acme")));
    let apply = |lists: &mut Lists, writes: Vec<(Vec<u8>, Option<Vec<u8>>)>| {
        writes.into_iter().for_each(|(key, value)| _ = lists.apply(&key, value.as_deref()));
    };
    let bans = [Kind::ClientId, Kind::ClientIdRe].map(|kind| Ban::key(kind, name));
    for _ in 0..2 {
        apply(&mut lists, bans.iter().map(|key| (key.clone(), serde_json::to_vec(&Ban::default()).ok())).collect());
        for AclRule { topic, action, allow, only } in (0..100).map(rule) {
            let entry = AclEntry { topic, action, allow, only, created_at: 1, by_platform: false };
            lists.apply(&entry.key(Kind::Username, name), serde_json::to_vec(&entry).ok().as_deref());
        }
        assert_eq!(counts(&lists), (100, 2, 1));
    }
    let replacement = lists.replacement_of_acl(Kind::Username, name, vec![rule(1), rule(2)], 5);
    apply(&mut lists, replacement);
    assert_eq!((counts(&lists), lists.acl_count_of("bolt"), lists.ban_pattern_count_of(None)), ((2, 2, 1), 0, 0));
    let removal = lists.removal_of_acl(Kind::Username, name);
    apply(&mut lists, removal.into_iter().chain(bans.map(|key| (key, None))).collect());
    assert_eq!(counts(&lists), (0, 0, 0));
}
