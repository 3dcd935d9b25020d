//! The pages of lists that are too long to be sorted (decisions/management.md#pages-of-long-lists).

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use serde_json::{Value, json};

use crate::node::{Node, cluster_with, until};
use crate::tenants::scope::Caller;
use crate::tenants::{ctl, platform};
use crate::timing::CpuTimes;

const DEVICES: usize = 2_300;

/// The lists with pages that grow with the devices, each with its entries for a device.
const GROWING: [(&str, usize); 9] = [
    ("acl", 2),
    ("acl/{kind}", 2),
    ("auth_username", 1),
    ("clients", 1),
    ("nodes/{node}/clients", 1),
    ("nodes/{node}/subscriptions", 2),
    ("retainer/topics", 1),
    ("routes", 1),
    ("subscriptions", 2),
];
/// All other lists with pages, by a part of their paths. docs/dev/defects.md names those that can be long.
const OTHERS: &str = "{clientid} {username} {name} {topic} dead_letters auth_clientid audit buffers rules banned delayed \
                      devices shared tenant";

/// Returns some fields of each item, from all pages.
fn all(node: &Node, list: &str, limit: usize, fields: &[&str]) -> Vec<String> {
    let page = |number| platform(node, &format!("GET /api/v4/{list}_limit={limit}&_page={number}"), "")["data"].take();
    let pages = (1..).map(|number| serde_json::from_value::<Vec<Value>>(page(number)).unwrap());
    let text = |item: Value| Vec::from_iter(fields.iter().map(|name| item[name].as_str().unwrap())).join(" ");
    pages.take_while(|items| !items.is_empty()).flatten().map(text).collect()
}

#[test]
fn each_client_and_subscription_is_on_one_page_whether_it_is_connected_or_not() {
    let nodes = cluster_with(2, |node| node.set("mqtt.session_durability", "quorum"));
    let open = |n: usize| nodes[0].connect(&format!("d{n}")).username(&format!("u{}", n % 1_000)).expiry(600).keep();
    for first in (0..DEVICES).step_by(100) {
        let mut batch = Vec::from_iter((first..first + 100).map(|n| (n, open(n).send())));
        for (n, device) in &mut batch {
            device.packet();
            device.send_subscribe(&["all", &format!("own/{n}")][..1 + *n % 2], 1, vec![]);
        }
        batch.iter_mut().for_each(|(_, device)| _ = device.packet());
    }
    let ids = BTreeSet::from_iter((0..DEVICES).map(|n| format!("d{n}")));
    // The other node asks for a few items at a time.
    until("all have left", || all(&nodes[1], "clients?conn_state=disconnected&", 5_000, &[]).len() == DEVICES);
    let absent = all(&nodes[1], "clients?", 5_000, &["clientid"]);
    assert_eq!((absent.len(), &BTreeSet::from_iter(absent.clone())), (DEVICES, &ids));
    let subscriptions = all(&nodes[1], "subscriptions?", 5_000, &["clientid", "topic"]);
    assert_eq!([subscriptions.len(), BTreeSet::from_iter(&subscriptions).len()], [DEVICES * 3 / 2; 2]);

    let mut connected = Vec::from_iter((0..DEVICES).step_by(23).map(|n| open(n).open()));
    until("no client has another place", || all(&nodes[0], "clients?", 97, &["clientid"]) == absent);
    assert_eq!(all(&nodes[0], "subscriptions?", 97, &["clientid", "topic"]), subscriptions);
    assert_eq!(all(&nodes[0], "clients?username=u23&", 2, &["clientid"]), ["d1023", "d2023", "d23"]);
    assert_eq!(all(&nodes[0], "clients?clientid=d7&", 2, &["clientid"]), ["d7"]);
    connected[0].unsubscribe("all");
    assert_eq!(all(&nodes[0], "subscriptions?", 1_000, &[]).len(), subscriptions.len() - 1);
    assert_eq!(nodes[1].flockmq(&["clients", "list"]).ok().lines().count(), 1 + DEVICES);
}

#[test]
fn a_session_is_found_under_the_user_name_of_its_last_connection() {
    for durability in ["memory", "quorum"] {
        let node = &cluster_with(1, |node| {
            node.set("mqtt.session_durability", durability);
            node.set("mqtt.session_owner", "any");
        })[0];
        let found = || ["ann", "bob"].map(|name| all(node, &format!("clients?username={name}&"), 9, &[]).len());
        let open = |name| node.connect("pump").username(name).expiry(600).keep().open();
        open("ann").close();
        until("it is that of ann", || found() == [1, 0]);
        let again = open("bob");
        until("it is that of bob", || found() == [0, 1]);
        again.close();
        until("it is absent", || all(node, "clients?username=bob&conn_state=disconnected&", 9, &[]).len() == 1);
    }
}

#[test]
fn the_pages_of_users_go_through_all_in_both_directions() {
    let node = &cluster_with(1, |_| ())[0];
    ctl(node, "conf set auth.mnesia.new_passwords=sha256").ok();
    let mut names = Vec::from_iter((0..300).map(|n| format!("u{n:03}")));
    let file = node.root.join("users.csv");
    std::fs::write(&file, format!("user_id,password\n{},secret", names.join(",secret\n"))).unwrap();
    ctl(node, &format!("users import {}", file.display())).ok();
    assert_eq!(all(node, "auth_username?", 130, &["username"]), names);
    ctl(node, "conf set dashboard.api_v5 on").ok();
    let caller = Caller::with_token(node, "admin:public");
    caller.ok("POST v5/authentication", json!({"mechanism": "password_based", "backend": "built_in_database"}));
    let list = "GET v5/authentication/password_based:built_in_database/users?limit=130";
    let page = |page| caller.ok(&format!("{list}&page={page}"), Value::Null)["data"].as_array().cloned().unwrap();
    names.reverse();
    assert_eq!(Vec::from_iter((1..=4).flat_map(page).map(|mut user| user["user_id"].take())), names);
}

/// Each device has a user with two ACL entries, a session with two filters, and a retained status.
fn add_devices(node: &Node, devices: Range<usize>) {
    let file = node.root.join("users.csv");
    let users = String::from_iter(devices.clone().map(|n| format!("d{n},secret\n")));
    std::fs::write(&file, format!("user_id,password\n{users}")).unwrap();
    ctl(node, &format!("users import {}", file.display())).ok();
    let rule = |n| json!({"username": format!("d{n}"), "topic": "#", "action": "pubsub", "access": "allow"});
    for first in devices.step_by(100) {
        assert_eq!(
            platform(node, "POST /api/v4/acl", &Value::from_iter((first..first + 100).map(rule)).to_string())["code"],
            0
        );
        let open =
            |n| (n, node.connect(&format!("d{n}")).login(&format!("d{n}"), "secret").expiry(3_600).keep().send());
        let mut batch = Vec::from_iter((first..first + 100).map(open));
        for (n, device) in &mut batch {
            device.packet();
            device.send_subscribe(&["all", &format!("own/{n}")], 1, vec![]);
            device.send_publish(&format!("status/{n}"), b"on", 1, true, vec![]);
        }
        batch.iter_mut().for_each(|(_, device)| _ = (device.packet(), device.packet()));
    }
}

#[test]
fn the_routes_of_a_long_list_name_their_nodes_once() {
    let nodes = cluster_with(2, |node| {
        node.set("mqtt.session_durability", "quorum");
        node.set("zone.external.max_subscriptions", "0");
    });
    let filters = Vec::from_iter((0..DEVICES).map(|n| format!("own/{n}")));
    let mut absent = nodes[1].connect("absent").expiry(600).keep().open();
    for some in filters.chunks(100) {
        let id = absent.send_subscribe(&Vec::from_iter(some.iter().map(String::as_str)), 1, vec![]);
        absent.suback(id);
    }
    absent.close();
    for (id, filter) in [("e", "own/0"), ("f", "mixed")] {
        let mut other = nodes[0].connect(id).expiry(600).keep().open();
        other.subscribe(filter, 1);
        other.close();
    }
    let mut clients = [(0, "a"), (0, "b"), (0, "c"), (1, "d")].map(|(at, id)| nodes[at].client(id));
    clients.iter_mut().for_each(|client| _ = client.subscribe("live", 1));
    clients[3].subscribe("$share/g/jobs", 1);
    clients[3].subscribe("mixed", 1);
    let [here, there] = [&nodes[0].name, &nodes[1].name];
    let mut expected = Vec::from_iter(filters.iter().map(|filter| format!("{filter} {there}")));
    expected.extend([format!("live {here}"), format!("live {there}"), format!("jobs {there}")]);
    expected.extend([format!("own/0 {here}"), format!("mixed {here}"), format!("mixed {there}")]);
    expected.sort();
    for node in &nodes {
        until("each route is on one page", || {
            let mut listed = all(node, "routes?", 700, &["topic", "node"]);
            listed.sort();
            listed == expected
        });
    }
    assert_eq!(all(&nodes[0], "routes?topic=own/7&", 9, &["node"]), [there.as_str()]);

    let node = &cluster_with(1, |node| node.set("zone.external.max_subscriptions", "0"))[0];
    let mut clients = ["a", "b"].map(|id| node.client(id));
    for (client, some) in (0..2).cycle().zip(filters.chunks(100).chain([&filters[..100]])) {
        let id = clients[client].send_subscribe(&Vec::from_iter(some.iter().map(String::as_str)), 1, vec![]);
        clients[client].suback(id);
    }
    let listed = all(node, "routes?", 700, &["topic", "node"]);
    let expected = BTreeSet::from_iter(filters.iter().map(|filter| format!("{filter} {}", node.name)));
    assert_eq!((listed.len(), BTreeSet::from_iter(listed)), (DEVICES, expected));
}

#[test]
fn a_page_among_ten_times_the_entries_takes_at_most_three_times_the_work() {
    let node = &cluster_with(1, |node| {
        node.set("mqtt.session_durability", "quorum");
        node.set("listener.tcp.external.max_conn_rate", "100000");
    })[0];
    ctl(node, "conf set auth.mnesia.new_passwords=sha256").ok();
    let document = platform(node, "GET /api/v4/openapi.json", "");
    let has_pages = |path: &Value| path["get"]["parameters"].to_string().contains(r#""_page""#);
    let paged = document["paths"].as_object().unwrap().iter().filter(|(_, path)| has_pages(path));
    let paths = paged.map(|(path, _)| path.trim_start_matches("/api/v4").trim_start_matches('/'));
    let growing = paths.filter(|path| !OTHERS.split(' ').any(|part| path.contains(part)));
    assert_eq!(BTreeSet::from_iter(growing), GROWING.map(|(path, _)| path).into());

    // The least of several times is without the other work of the node.
    let work = |path: &str, page: usize| -> Duration {
        let path = path.replace("{node}", &node.name).replace("{kind}", "username");
        let once = |_| {
            let before = CpuTimes::of(node);
            let answer = platform(node, &format!("GET /api/v4/{path}?_limit=100&_page={page}"), "");
            assert_eq!(answer["data"].as_array().map(Vec::len), Some(100), "{path}");
            before.sum_since(node)
        };
        (0..15).map(once).min().unwrap()
    };
    let first_and_last = |devices: usize| {
        let request = "GET /api/v4/clients?conn_state=connected";
        until("all have left", || platform(node, request, "")["data"] == json!([]));
        GROWING.map(|(path, each)| work(path, 1).max(work(path, each * devices / 100)))
    };
    add_devices(node, 0..DEVICES);
    let few = first_and_last(DEVICES);
    add_devices(node, DEVICES..10 * DEVICES);
    for ((many, few), (path, _)) in first_and_last(10 * DEVICES).into_iter().zip(few).zip(GROWING) {
        assert!(many <= 3 * few, "{path}: {many:?} against {few:?}");
    }
}
