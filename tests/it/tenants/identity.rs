//! Nothing of a deleted tenant reaches a later one of its name, and what belongs to a tenant follows it (decisions/tenants.md#a-shortage-falls-on-one-tenant).

use std::fs;

use serde_json::{Value, json};

use super::life::{await_deletion, data_of, populate, started};
use super::{PASSWORD, add_tenant, add_user, await_user, ctl, device, platform};
use crate::bridges::{far, mosquitto};
use crate::node::{Node, cluster, cluster_with, until};
use crate::rules::{becomes, data, get};

fn delete(node: &Node, tenant: &str) {
    ctl(node, &format!("tenants delete {tenant} --yes")).ok();
    await_deletion(node, tenant);
}

/// Returns the path of the file.
fn export(node: &Node, options: &str) -> String {
    let answer = node.json(&Vec::from_iter(format!("data export {options}").split(' ')));
    node.root.join("data/backup").join(answer["filename"].as_str().unwrap()).display().to_string()
}

fn restored() -> Value {
    json!({"retained_messages": 1, "users": 1, "acl_rules": 2, "bans": 2, "accounts": 2})
}

fn usage(node: &Node, tenant: &str, field: &str) -> Value {
    platform(node, &format!("GET /api/v4/tenants/{tenant}/usage"), "")["data"][field].take()
}

#[test]
fn an_import_skips_only_the_tenants_that_this_cluster_has_deleted() {
    let (nodes, other) = ([started()], started());
    let node = &nodes[0];
    ["acme", "bolt"].into_iter().for_each(|tenant| populate(&nodes, tenant));
    let file = export(node, "--retained");
    delete(node, "acme");
    ctl(node, &format!("data import {file}")).has("--restore-deleted").ok();
    assert!(!ctl(node, "tenants list").ok().contains("acme"));
    add_tenant(node, "acme");
    ctl(node, &format!("data import {file}")).ok();
    ctl(node, &format!("data import {file} --tenant acme")).has("--restore-deleted").fails();
    assert_eq!(data_of(node, "acme"), json!({}));
    let copy = started();
    [export(node, "--retained"), file.clone()]
        .iter()
        .for_each(|file| _ = ctl(&copy, &format!("data import {file}")).ok());
    assert_eq!(data_of(&copy, "acme"), json!({}));

    delete(node, "acme");
    ctl(node, &format!("data import {file} --restore-deleted")).ok();
    ctl(node, "users del acme").ok();
    // The restored tenant no longer counts as deleted.
    ctl(node, &format!("data import {file}")).ok();
    ctl(&other, &format!("data import {file}")).ok();
    assert_eq!([node, &other].map(|it| data_of(it, "acme")), [restored(), restored()]);
}

#[test]
fn one_tenant_is_exported_and_restored_alone() {
    let nodes = [started()];
    ["acme", "bolt"].into_iter().for_each(|tenant| populate(&nodes, tenant));
    ctl(&nodes[0], "users add plain secret").ok();
    let (own, whole) = (export(&nodes[0], "--tenant acme"), export(&nodes[0], "--retained"));
    let text = fs::read_to_string(&own).unwrap();
    assert!(!["bolt", "plain", "\"admin\""].iter().any(|name| text.contains(name)), "{text}");
    for options in [own, format!("{whole} --tenant acme")] {
        let node = started();
        ctl(&node, &format!("data import {options}")).ok();
        assert_eq!((data_of(&node, "acme"), ctl(&node, "users list").ok()), (restored(), "acme"));
        ctl(&node, &format!("data import {whole} --tenant nobody")).has("no tenant nobody").fails();
    }
}

#[test]
fn a_source_counts_and_stops_with_its_tenant_and_holds_its_name() {
    let node = started();
    let _broker = mosquitto(&node, "");
    add_tenant(&node, "acme");
    add_user(&node, "acme", "ann");
    let (address, topics) = (format!("127.0.0.1:{}", node.port(6)), json!([{"topic": "t", "qos": 1}]));
    let config =
        json!({"address": address, "clientid": "feed", "subscription_opts": topics, "mountpoint": "$tenants/acme/"});
    let mut there = far(&node, "there").open();
    there.retain("t", "first");
    let mut reader = device(&node, "ann", "reader").expiry(600).open();
    reader.subscribe("t", 1);
    data(&node, "POST resources", json!({"id": "feed", "type": "mqtt_subscriber", "config": config}));
    assert_eq!(reader.message().text(), "first");
    becomes(json!(1), || usage(&node, "acme", "messages_in"));

    let source = |field: &str| get(&node, "resource_status/feed")["source"][field].take();
    becomes(json!(0), || source("waiting"));
    ctl(&node, "tenants suspend acme").ok();
    there.publish("t", "second", 1);
    becomes(json!(1), || source("waiting"));
    assert_eq!(usage(&node, "acme", "messages_in"), 1);
    ctl(&node, "tenants resume acme").ok();
    let mut reader = device(&node, "ann", "reader").expiry(600).open();
    reader.lines_until("second");

    data(
        &node,
        "POST rules",
        json!({"id": "own", "rawsql": "SELECT * FROM \"$tenants/+/t\" WHERE tenant = 'acme'", "actions": []}),
    );
    let of_other = "SELECT * FROM \"$tenants/bolt/t\" WHERE payload.vendor = 'acme'";
    data(&node, "POST rules", json!({"id": "other", "rawsql": of_other, "actions": []}));
    ctl(&node, "tenants delete acme --yes").has("the resource feed").ok();
    await_deletion(&node, "acme");
    ctl(&node, "tenants add acme").has("the resource feed, the rule own").fails();
    add_tenant(&node, "acme2");
    ["DELETE resources/feed", "DELETE rules/own"].into_iter().for_each(|request| _ = data(&node, request, Value::Null));
    add_tenant(&node, "acme");
    assert_eq!((data_of(&node, "acme"), usage(&node, "acme", "messages_in")), (json!({}), json!(0)));
}

#[test]
fn an_import_of_users_names_ignored_columns_keeps_the_tenant_and_says_what_stays_behind() {
    let node = started();
    add_tenant(&node, "acme");
    let import = |rows: &str, options: &str| {
        fs::write(node.root.join("users.csv"), rows).unwrap();
        ctl(&node, &format!("users import {} {options}", node.root.join("users.csv").display()))
    };
    import(&format!("user_id,password,tennant\npump,{PASSWORD},acme\n"), "").has("tennant").ok();
    ctl(&node, "banned add clientid stolen").ok();
    device(&node, "pump", "p").open().retain("state", "on");
    import(&format!("user_id,password,tenant\npump,{PASSWORD},acme\n"), "--overwrite")
        .has("1 bans")
        .has("1 retained")
        .ok();

    let passwords = node.root.join("passwords.csv");
    import("user_id,tenant\nvalve,acme\n", &format!("--generate {}", passwords.display())).ok();
    ctl(&node, "users del valve").ok();
    import(&fs::read_to_string(passwords).unwrap(), "").ok();
    assert_eq!(data_of(&node, "acme")["users"], 2);
}

#[test]
fn the_usage_of_more_tenants_than_labels_survives_restarts_and_an_absent_node() {
    let mut nodes = cluster(2);
    ctl(&nodes[0], "conf set tenants.max_metric_labels 2").ok();
    let names = ["a", "b", "c"];
    for name in names {
        add_tenant(&nodes[0], name);
        add_user(&nodes[0], name, name);
    }
    await_user(&nodes, "c");
    let send =
        |node: &Node| names.into_iter().for_each(|name| _ = device(node, name, "d").open().publish_burst("t", 1..=5));
    let counts = |node: &Node, count: u64| {
        names.into_iter().for_each(|name| becomes(json!(count), || usage(node, name, "messages_in")))
    };
    nodes.iter().for_each(send);
    nodes.iter().for_each(|node| counts(node, 10));
    until("the lack of labels is reported", || crate::live::has_alarm(&nodes[0], "tenant_labels_full"));
    nodes.iter_mut().rev().for_each(Node::stop);
    counts(nodes[0].start(), 10);
    send(nodes[1].start());
    nodes.iter().for_each(|node| counts(node, 15));

    ctl(&nodes[1], "cluster leave").ok();
    ctl(&nodes[1], &format!("cluster join {}", nodes[0].name)).ok();
    await_user(&nodes, "c");
    send(&nodes[1]);
    nodes.iter().for_each(|node| counts(node, 20));
}

#[test]
fn a_name_is_not_used_again_while_a_node_is_down_whose_settings_have_named_it() {
    let mut nodes = cluster(3);
    nodes[2].stop();
    nodes[2].set("zone.internal.mountpoint", "$tenants/acme/");
    nodes[2].start();
    nodes[0].sees(&Vec::from_iter(&nodes), &[]);
    for name in ["acme", "bolt"] {
        add_tenant(&nodes[0], name);
        delete(&nodes[0], name);
    }
    nodes[2].stop();
    ctl(&nodes[0], "tenants add acme").has(&nodes[2].name).fails();
    ctl(&nodes[0], "tenants add bolt").ok();
}

#[test]
fn the_delayed_messages_of_a_removed_node_reach_no_later_tenant() {
    let mut nodes = cluster_with(3, |node| {
        crate::delayed::switch_on(node);
        node.set("mqtt.session_durability", "quorum");
    });
    crate::quorum::is_healthy(&nodes);
    add_tenant(&nodes[0], "acme");
    add_user(&nodes[0], "acme", "ann");
    await_user(&nodes, "ann");
    device(&nodes[2], "ann", "old").open().publish("$delayed/8/late", "of the former tenant", 1);
    nodes[2].kill();
    nodes[0].sees(&[&nodes[0], &nodes[1]], &[&nodes[2]]);
    ctl(&nodes[0], &format!("cluster force-leave {}", nodes[2].name)).ok();
    delete(&nodes[0], "acme");
    add_tenant(&nodes[0], "acme");
    add_user(&nodes[0], "acme", "heir");
    let mut heir = device(&nodes[0], "heir", "new").open();
    heir.subscribe("#", 1).publish("$delayed/15/new", "last", 1);
    assert_eq!(heir.lines_until("last"), [""; 0]);
}
