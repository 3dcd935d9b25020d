//! The pages of lists that are too long to be sorted (decisions/management.md#pages-of-long-lists).

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::node::{Node, cluster_with, until};
use crate::tenants::scope::Caller;
use crate::tenants::{ctl, platform};

const DEVICES: usize = 2_300;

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
