//! Sessions whose rights change: by another login, or by other rules.

use broker::access::rules::{ClientMatcher, Conditions, Operations, Rule, Rules, Topics};
use broker::access::{Grant, Verdict};
use config::SessionDurability::{self, Local, Memory, Quorum};

use crate::harness::{Cluster, Connect, Node, SILENT_MS};

/// All may use these topics, and the user `boss` any.
fn allowing(topic: &str) -> Rules {
    let allow = |clients: &ClientMatcher, topic| {
        [Operations::Publish, Operations::Subscribe].map(|operations| Rule {
            verdict: Verdict::Allow,
            clients: clients.clone(),
            operations,
            conditions: Conditions::default(),
            topics: vec![Topics::parse(topic)],
        })
    };
    Rules(
        allow(&ClientMatcher::User("boss".into()), "#").into_iter().chain(allow(&ClientMatcher::All, topic)).collect(),
    )
}

fn cluster(durability: SessionDurability, topic: &str) -> Cluster {
    Cluster::with(3, |config| {
        (config.zone.session_durability, config.alone_after_ms) = (durability, None);
        (config.zone.acl_nomatch, config.rules) = (Verdict::Deny, Some(allowing(topic)));
    })
}

fn tenant(node: &Node, name: &str) -> Connect {
    let mut grant = Grant::default();
    grant.attributes.insert("t", name).unwrap();
    node.connect("id").grant(grant).expiry(600)
}

#[test]
fn waiting_messages_go_only_to_the_tenant_that_may_read_them() {
    for (durability, at) in [Memory, Local, Quorum].into_iter().flat_map(|it| [(it, 0), (it, 1)]) {
        for (next, unsubscribes, count) in
            [("bolt", false, 0), ("bolt", true, 0), ("acme", false, 2), ("acme", true, 1)]
        {
            let nodes = cluster(durability, "${client_attrs.t}/#");
            let (mut first, mut boss) = (tenant(&nodes[0], "acme").open(), nodes[2].connect("p").user("boss").open());
            first.subscribe("acme/in", 1).acknowledge_by_hand();
            boss.publish("acme/in", "in flight", 1);
            first.message();
            if unsubscribes {
                first.unsubscribe("acme/in");
            }
            first.close();
            nodes.wait(100);
            boss.try_publish("acme/in", "queued", 1);
            let mut second = tenant(&nodes[at], next).open();
            let got = std::iter::from_fn(|| second.message_within(1_000)).count();
            assert_eq!(got, count, "{durability:?} {at} {next} {unsubscribes}");
        }
    }
}

#[test]
fn a_session_without_its_client_follows_the_acl_after_a_move_or_a_restart() {
    for durability in [Memory, Local] {
        let nodes = cluster(durability, "old");
        let superuser = Grant { is_superuser: true, ..Grant::default() };
        for login in [nodes[0].connect("plain"), nodes[0].connect("super").grant(superuser)] {
            let mut client = login.expiry(600).open();
            client.subscribe("old", 1);
            client.close();
        }
        nodes.wait(100);
        nodes[0].stop();
        nodes[0].start();
        nodes.iter().for_each(|node| node.set_rules(&allowing("new")));
        let left = ["plain", "super"].map(|id| nodes.iter().find_map(|node| node.show(id)).map(|it| it.subscriptions));
        assert_eq!(left, [Some(0), Some(1)], "{durability:?}");
    }
}

#[test]
fn the_raft_log_does_not_publish_a_will_that_new_rules_deny() {
    let nodes = cluster(Quorum, "#");
    let mut boss = nodes[1].connect("watcher").user("boss").open();
    boss.subscribe("#", 1);
    let _devices = ["denied", "kept"].map(|id| nodes[0].connect(id).expiry(600).will(id, id).open());
    nodes[0].set_rules(&allowing("kept"));
    nodes.wait(2_000);
    nodes[0].kill();
    nodes.wait(2 * SILENT_MS);
    assert_eq!((&*boss.message().text, boss.message_within(10_000)), ("kept", None));
}

#[test]
fn a_session_keeps_the_rights_of_its_login_through_a_move_and_a_restart() {
    for durability in [Memory, Local] {
        let nodes = cluster(durability, "${client_attrs.t}/#");
        let rules = Rules(allowing("own").0[2..].into());
        let mut grant = Grant { certificate: Some(["cn".into(), "dn".into()].into()), ..Grant::default() };
        grant.acl = Some(broker::access::TokenAcl { rules, expires_at: None, falls_through: true });
        grant.attributes.insert("t", "acme").unwrap();
        let mut client = nodes[0].connect("id").grant(grant).expiry(600).open();
        client.subscribe("acme/a", 1).subscribe("acme/b", 1);
        client.close();
        nodes[0].stop();
        let home = nodes.iter().find(|node| node.show("id").is_some()).unwrap();
        if durability == Local {
            home.kill();
            home.start();
        }
        home.set_rules(&allowing("${client_attrs.t}/a"));
        assert_eq!(home.show("id").unwrap().subscriptions, 1, "{durability:?}");
    }
}

#[test]
fn a_restored_will_is_published_if_an_attribute_allows_it() {
    let nodes = cluster(Local, "${client_attrs.t}/#");
    let mut boss = nodes[1].connect("watcher").user("boss").open();
    boss.subscribe("#", 1);
    let _client = tenant(&nodes[0], "acme").will("acme/will", "gone").open();
    nodes[0].kill();
    nodes[0].start();
    assert_eq!(boss.message().text, "gone");
}
