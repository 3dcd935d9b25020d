//! Compares the converted rules of random files with a model of Mosquitto's checks.

use std::cmp::Reverse;

use broker::access::Operation;
use mqtt::topic::matches;
use serde_json::{Value, json};

use super::dynamic_security::with_json;
use crate::access::ConvertedAcl;
use crate::conf::testing::{convert, texts};

const SEEDS: u64 = 150;
const FILTERS: [&str; 15] = [
    "#",
    "a",
    "a/#",
    "a/+",
    "a/b",
    "+/b",
    "+/#",
    "%u/#",
    "a/%c",
    "m/#",
    "m/a/+",
    "$SYS/#",
    "$SYS/+/connection/#",
    "$x/#",
    "$CONTROL/#",
];
const TOPICS: [&str; 12] = [
    "a",
    "a/b",
    "a/c",
    "a/b/c",
    "b/b",
    "u/a",
    "%u/a",
    "m/a/b",
    "$SYS/a",
    "$SYS/broker/connection/a/state",
    "$x/a",
    "$CONTROL/a",
];
const CLIENTS: [(&str, Option<&str>); 6] =
    [("c", None), ("c", Some("u")), ("b", Some("v")), ("c", Some("unknown")), ("+", Some("u")), ("c", Some("#"))];

struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % end
    }

    fn pick<T: Copy>(&mut self, items: &[T]) -> T {
        items[self.below(items.len())]
    }

    /// Returns references to some of the names, with priorities.
    fn references(&mut self, field: &str, names: &[&str]) -> Vec<Value> {
        let mut reference = |name| (self.below(2) == 0).then(|| json!({field: name, "priority": self.below(2)}));
        names.iter().rev().filter_map(&mut reference).collect()
    }
}

fn is_reserved(operation: Operation, topic: &str) -> bool {
    operation.is_publish() && topic.starts_with("$SYS") && !matches("$SYS/broker/connection/+/state", topic)
}

/// Returns `None` if the client lacks a name, or has one that could be a wildcard.
fn fill(filter: &str, (id, user): (&str, Option<&str>)) -> Option<String> {
    [("%c", Some(id)), ("%u", user)].into_iter().try_fold(filter.to_owned(), |filter, (mark, name)| {
        let name = name.filter(|name| !name.contains(['+', '#']));
        if filter.contains(mark) { Some(filter.replace(mark, name?)) } else { Some(filter) }
    })
}

/// A line of an ACL file: the user in force, `topic` or `pattern`, the access and the filter.
type AclLine = (Option<&'static str>, &'static str, &'static str, &'static str);

fn acl_file_allows(lines: &[AclLine], names: (&str, Option<&str>), operation: Operation, topic: &str) -> bool {
    let wanted = if operation.is_publish() { "write" } else { "read" };
    let verdict = |rules: Vec<(&str, String)>| {
        let has = |word| rules.iter().any(|(access, filter)| access.contains(word) && matches(filter, topic));
        if has("deny") { Some(false) } else { has(wanted).then_some(true) }
    };
    let own =
        lines.iter().filter(|line| line.1 == "topic" && line.0 == names.1).map(|line| (line.2, line.3.to_owned()));
    let patterns =
        lines.iter().filter(|line| line.1 == "pattern").filter_map(|line| Some((line.2, fill(line.3, names)?)));
    let has_wildcard = [names.0, names.1.unwrap_or_default()].concat().contains(['+', '#']);
    !is_reserved(operation, topic)
        && verdict(own.collect()).or_else(|| verdict(patterns.collect()).filter(|_| !has_wildcard)) == Some(true)
}

#[test]
fn random_acl_files_give_the_verdicts_of_mosquitto() {
    let conf = "per_listener_settings true\nlistener 1\nacl_file a\nlistener 2\nacl_file b\n\
                listener 3\nacl_file c\nmount_point m/";
    for seed in 0..SEEDS {
        let mut random = Random(seed);
        let files = [1, 2, 3].map(|port| {
            let (mut lines, mut text) = (Vec::<AclLine>::new(), String::new());
            for user in [None, Some("u"), Some("v"), Some("u")] {
                text.extend(user.map(|user| format!("user {user}\n")));
                for _ in 0..random.below(5) {
                    let (kind, filter) = (random.pick(&["topic", "topic", "pattern"]), random.pick(&FILTERS));
                    let access = random.pick(&["read", "write", "readwrite", "deny"]);
                    if port != 3 || !filter.starts_with('%') {
                        text += &format!("{kind} {access} {filter}\n");
                        lines.push((user, kind, access, filter));
                    }
                }
            }
            (port, lines, text)
        });
        let out = convert(&[("mosquitto.conf", conf), ("a", &files[0].2), ("b", &files[1].2), ("c", &files[2].2)]);
        assert_eq!(texts(&out.faults), "", "seed {seed}");
        let acl = ConvertedAcl::new(&out);
        for (port, lines, text) in &files {
            let mount = if *port == 3 { "m/" } else { "" };
            for topic in TOPICS.into_iter().filter(|topic| mount.is_empty() || !topic.starts_with('$')) {
                for (names, operation) in
                    CLIENTS.iter().flat_map(|it| [(*it, Operation::PUBLISH), (*it, Operation::RECEIVE)])
                {
                    let expected = acl_file_allows(lines, names, operation, &format!("{mount}{topic}"));
                    let verdict = acl.allows(&format!("port{port}"), names, operation, topic);
                    assert_eq!(verdict, expected, "seed {seed}, port {port}: {names:?} {operation:?} {topic}\n{text}");
                }
            }
        }
    }
}

fn list(value: &Value) -> Vec<&Value> {
    value.as_array().into_iter().flatten().collect()
}

fn find<'a>(values: &'a Value, field: &str, name: &Value) -> Option<&'a Value> {
    list(values).into_iter().find(|value| value[field] == *name)
}

/// True if a filter matches all topics of a subscription.
fn covers(filter: &str, subscription: &str) -> bool {
    matches(filter, &subscription.replace('+', "any").replace('#', "any/any/any"))
}

/// Returns the verdict of Mosquitto 2.1. `kinds` are the types of rules in their order, and `default` is the name of the default.
fn dynamic_allows(file: &Value, names: (&str, Option<&str>), kinds: &[&str], default: &str, topic: &str) -> bool {
    let user = json!(names.1);
    let holders = match (names.1, find(&file["clients"], "username", &user)) {
        (None, _) => find(&file["groups"], "groupname", &file["anonymousGroup"]).into_iter().collect(),
        (Some(_), None) => return false,
        (Some(_), Some(client)) => {
            let priority = |group: &Value| find(&group["clients"], "username", &user)?["priority"].as_i64();
            let mut groups = list(&file["groups"]);
            groups.retain(|group| priority(group).is_some());
            groups.sort_by_key(|group| (Reverse(priority(group)), group["groupname"].as_str()));
            [vec![client], groups].concat()
        }
    };
    for holder in holders {
        let mut roles = list(&holder["roles"]);
        roles.sort_by_key(|role| (Reverse(role["priority"].as_i64()), role["rolename"].as_str()));
        for (role, kind) in roles.iter().flat_map(|role| kinds.iter().map(move |kind| (role, *kind))) {
            let mut entries = list(&find(&file["roles"], "rolename", &role["rolename"]).unwrap()["acls"]);
            entries.sort_by_key(|entry| Reverse(entry["priority"].as_i64()));
            let fits = |filter: &str| match kind {
                "subscribeLiteral" => filter == topic,
                _ => fill(filter, names).is_some_and(|filter| covers(&filter, topic)),
            };
            if let Some(entry) = entries.iter().find(|it| it["acltype"] == kind && fits(it["topic"].as_str().unwrap()))
            {
                return entry["allow"] == true;
            }
        }
    }
    file["defaultACLAccess"][default] == true && !topic.starts_with("$CONTROL")
}

fn random_dynamic_file(random: &mut Random) -> Value {
    const ROLES: [&str; 3] = ["r1", "r2", "r3"];
    let roles = ROLES.map(|name| {
        let mut entries = Vec::new();
        for kind in ["publishClientSend", "publishClientReceive", "subscribeLiteral", "subscribePattern"] {
            let first = random.below(FILTERS.len());
            for step in 0..random.below(4) {
                let (topic, allow) = (FILTERS[(first + 2 * step) % FILTERS.len()], random.below(2) == 0);
                entries.push(json!({"acltype": kind, "topic": topic, "allow": allow, "priority": random.below(2)}));
            }
        }
        entries.push(json!({"acltype": "unsubscribePattern", "topic": "$x/#", "allow": true}));
        json!({"rolename": name, "acls": entries})
    });
    let clients = ["u", "v"].map(|name| json!({"username": name, "roles": random.references("rolename", &ROLES)}));
    let groups = ["g2", "g1"].map(|name| {
        let (roles, clients) = (random.references("rolename", &ROLES), random.references("username", &["u", "v"]));
        json!({"groupname": name, "roles": roles, "clients": clients})
    });
    let [send, receive, subscribe] = [(); 3].map(|()| random.below(2) == 0);
    json!({
        "changeIndex": 1, "clients": clients, "groups": groups, "roles": roles, "anonymousGroup": random.pick(&["g1", "none"]),
        "defaultACLAccess": {"publishClientSend": send, "publishClientReceive": receive, "subscribe": subscribe, "unsubscribe": true},
    })
}

#[test]
fn random_roles_and_groups_give_the_verdicts_of_mosquitto() {
    for seed in 0..SEEDS {
        let file = random_dynamic_file(&mut Random(seed));
        let out = with_json(&file.to_string());
        assert_eq!(texts(&out.faults), "", "seed {seed}");
        let acl = ConvertedAcl::new(&out);
        for (operation, kinds, default) in [
            (Operation::PUBLISH, &["publishClientSend"][..], "publishClientSend"),
            (Operation::RECEIVE, &["publishClientReceive"], "publishClientReceive"),
            (Operation::SUBSCRIBE, &["subscribeLiteral", "subscribePattern"], "subscribe"),
        ] {
            let filters = FILTERS.into_iter().filter(|_| operation == Operation::SUBSCRIBE);
            for (topic, names) in filters.chain(TOPICS).flat_map(|topic| CLIENTS.map(|names| (topic, names))) {
                let expected = !is_reserved(operation, topic) && dynamic_allows(&file, names, kinds, default, topic);
                let verdict = acl.allows("port1883", names, operation, topic);
                // Here a denial of `a/+` also denies the subscription `a/#`, and one of `a/%c` also holds for the client `+`.
                let may_be_stricter = topic.ends_with('#') || (topic.contains('+') && names.0 == "+");
                let is_right = verdict == expected || (expected && may_be_stricter);
                assert!(is_right, "seed {seed}: {names:?} {operation:?} {topic} is {verdict}\n{file}");
            }
        }
    }
}
