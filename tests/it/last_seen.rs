//! The records of devices (decisions/rules.md#last-seen-devices-and-replays).

use std::time::Duration;

use serde_json::Value;

use crate::client::Client;
use crate::http_api::{API, send};
use crate::node::{Node, cluster, cluster_with, until, until_within};
use crate::tenants::{add_api_key, add_platform_user, add_tenant, add_user, ctl, device};

fn recording(count: usize, kept: &str) -> Vec<Node> {
    cluster_with(count, |node| node.set("broker.last_seen", kept))
}

/// Returns `ID=online` or `ID=REASON` for each device, and the name of a user that has never been seen.
fn states(node: &Node, options: &str) -> String {
    let all: Value = serde_json::from_str(ctl(node, &format!("devices list --json {options}")).ok()).unwrap();
    let state = |it: &Value| match it["online"].as_bool() {
        Some(_) => format!("{}={}", it["clientid"].as_str().unwrap(), it["reason"].as_str().unwrap_or("online")),
        None => it["clientid"].as_str().or(it["username"].as_str()).unwrap().to_owned(),
    };
    Vec::from_iter(all.as_array().unwrap().iter().map(state)).join(" ")
}

#[track_caller]
fn becomes(node: &Node, options: &str, expected: &str) {
    until(expected, || states(node, options) == expected);
}

fn next_record(watcher: &mut Client) -> (String, Value) {
    let message = watcher.message();
    (message.topic.clone(), serde_json::from_slice(&message.payload).unwrap())
}

#[test]
fn a_record_follows_its_device_and_outlives_a_restart() {
    let mut node = cluster(1).remove(0);
    ctl(&node, "devices list").has("broker.last_seen").fails();
    let mut watcher = node.client("watcher");
    ctl(&node, "conf set broker.last_seen=30d").ok();
    becomes(&node, "", "watcher=online");
    watcher.subscribe("$SYS/devices/a%2Fb", 1);
    node.connect("a/b").username("ann").open().close();
    let [(topic, online), (_, offline)] = [(); 2].map(|()| next_record(&mut watcher));
    assert_eq!((&*topic, &online["online"], &online["username"]), ("$SYS/devices/a%2Fb", &true.into(), &"ann".into()));
    assert_eq!((&offline["reason"], &offline["address"]), (&"normal".into(), &"127.0.0.1".into()));
    assert_eq!([states(&node, "--online"), states(&node, "--offline 0")], ["watcher=online", "a/b=normal"]);
    assert_eq!([states(&node, "--offline 1h"), states(&node, "--cert-ends 30d")], ["", ""]);
    ctl(&node, "devices list --offline soon").fails();
    until("they are counted", || {
        send(&node, API, "admin:public", "GET /metrics", "").body.contains("emqx_devices_offline{tenant=\"\"} 1")
    });

    node.stop();
    becomes(node.start(), "", "a/b=normal watcher=server_shutting_down");
    let _watcher = node.client("watcher");
    becomes(&node, "--online", "watcher=online");
    node.stop();
    let _other = node.start().client("other");
    node.client("writer").retain("synced", "after the record");
    node.kill();
    until("its connection has ended", {
        node.start();
        || states(&node, "").contains("other=node_down")
    });
    ctl(&node, "conf set broker.last_seen=1s").ok();
    becomes(&node, "", "");
    let _last = node.client("last");
    becomes(&node, "", "last=online");
    ctl(&node, "conf set broker.last_seen=off").ok();
    until("off deletes all", || !ctl(&node, "retainer topics").ok().contains("$SYS/devices"));
}

#[test]
fn the_devices_of_a_dead_node_are_offline_unless_they_have_moved() {
    let mut nodes = recording(3, "30d");
    let _first = ["clean", "moves", "taken"].map(|id| nodes[0].client(id));
    let _second = nodes[1].client("taken");
    becomes(&nodes[2], "", "clean=online moves=online taken=online");
    nodes[0].kill();
    let _moved = nodes[2].client("moves");
    for node in &nodes[1..] {
        let expected = "clean=node_down moves=online taken=online";
        until_within(Duration::from_secs(60), expected, || states(node, "") == expected);
    }
}

#[test]
fn a_later_write_of_another_node_that_is_wrong_is_corrected() {
    let nodes = recording(2, "30d");
    let _first = nodes[0].client("first");
    ctl(&nodes[1], "retainer clean $SYS/devices/# --yes").ok();
    becomes(&nodes[1], "", "first=online");
    // The sweep after the join is over, so only the check after the connect can find this one.
    let _second = nodes[0].client("second");
    becomes(&nodes[1], "", "first=online second=online");
    ctl(&nodes[1], "retainer clean $SYS/devices/second --yes").ok();
    becomes(&nodes[1], "", "first=online second=online");
}

#[test]
fn nobody_forges_a_record_and_a_tenant_sees_only_its_own() {
    let node = &recording(1, "30d")[0];
    let mut local = node.client("local");
    local.publish("$SYS/other", "is allowed", 1);
    for tenant in ["acme", "bolt"] {
        add_tenant(node, tenant);
    }
    [("acme", "ann"), ("acme", "idle"), ("bolt", "bob")].iter().for_each(|(tenant, name)| add_user(node, tenant, name));
    add_platform_user(node, "root");
    ctl(node, "users superuser root on").ok();
    let [mut ann, _bob, mut root] =
        [("ann", "pump"), ("bob", "mill"), ("root", "root")].map(|(user, id)| device(node, user, id).open());
    for (client, topic) in
        [(&mut local, "$SYS/devices/x"), (&mut ann, "$SYS/devices/x"), (&mut root, "$tenants/acme/$SYS/devices/x")]
    {
        for topic in [topic.to_owned(), format!("$delayed/1/{topic}")] {
            assert_eq!(client.publish_with(&topic, "{}", 1, true, vec![]), 0x87, "{topic}");
        }
    }
    drop(device(node, "root", "heir").will("$SYS/devices/x", "{}", 1, true).attempt());
    let key = add_api_key(node, "acme", "app", "operator");
    let forged = send(
        node,
        API,
        &key,
        "POST /api/v4/mqtt/publish",
        r#"{"topic": "$SYS/devices/x", "payload": "{}", "retain": true}"#,
    );
    assert_ne!(forged.json()["code"], 0);

    // The ACL is not asked about `$SYS` for this filter.
    ann.subscribe("+/devices/+", 1);
    device(node, "ann", "brief").open().close();
    until("it has left", || states(node, "--tenant acme --offline 0") == "brief=normal");
    ann.publish("own/devices/x", "{}", 0);
    assert_eq!(next_record(&mut ann).0, "own/devices/x");
    ctl(node, "retainer clean $tenants/acme/# --yes").ok();
    assert_eq!(states(node, "--tenant acme --offline 0"), "brief=normal");
    ctl(node, "retainer clean $tenants/acme/$SYS/devices/brief").ok();
    ann.subscribe("$SYS/devices/#", 1);
    assert_eq!(next_record(&mut ann).0, "$SYS/devices/pump");
    let listed = send(node, API, &key, "GET /api/v4/devices", "").json();
    assert_eq!((&listed["meta"]["count"], &listed["data"][0]["clientid"]), (&1.into(), &"pump".into()));
    assert_ne!(send(node, API, &key, "GET /api/v4/devices/mill", "").json()["code"], 0);
    assert_eq!([states(node, "--tenant bolt"), states(node, "--never")], ["mill=online", "idle"]);
    until("the will is over", || !states(node, "").contains("heir=online"));
    assert!(!ctl(node, "retainer topics").ok().contains("devices/x"));
}
