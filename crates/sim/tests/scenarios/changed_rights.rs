//! Sessions whose rights change: by another login, or by other rules.

use broker::access::rules::{ClientMatcher, Conditions, Operations, Rule, Rules, Topics};
use broker::access::{Grant, Verdict};
use config::ReadCheck;
use config::SessionDurability::{self, Memory, Quorum};

use crate::harness::{Client, Cluster, Connect, Node, SILENT_MS};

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
        (config.zone.acl_nomatch, config.rules) = (Some(Verdict::Deny), Some(allowing(topic)));
    })
}

fn tenant(node: &Node, name: &str) -> Connect {
    let mut grant = Grant::default();
    grant.attributes.insert("t", name).unwrap();
    node.connect("id").grant(grant).expiry(600)
}

#[test]
fn waiting_messages_go_only_to_the_tenant_that_may_read_them() {
    for (durability, at) in [Memory, Quorum].into_iter().flat_map(|it| [(it, 0), (it, 1)]) {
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
fn a_session_without_its_client_follows_the_acl_after_a_move() {
    let nodes = cluster(Memory, "old");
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
    assert_eq!(left, [Some(0), Some(1)]);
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
fn a_session_keeps_the_rights_of_its_login_through_a_move() {
    let nodes = cluster(Memory, "${client_attrs.t}/#");
    let rules = Rules(allowing("own").0[2..].into());
    let mut grant = Grant { certificate: Some(["cn".into(), "dn".into()].into()), ..Grant::default() };
    grant.acl = Some(broker::access::TokenAcl { rules, expires_at: None, falls_through: true });
    grant.attributes.insert("t", "acme").unwrap();
    let mut client = nodes[0].connect("id").grant(grant).expiry(600).open();
    client.subscribe("acme/a", 1).subscribe("acme/b", 1);
    client.close();
    nodes[0].stop();
    let home = nodes.iter().find(|node| node.show("id").is_some()).unwrap();
    home.set_rules(&allowing("${client_attrs.t}/a"));
    assert_eq!(home.show("id").unwrap().subscriptions, 1);
}

#[test]
fn the_will_of_a_killed_node_is_published_if_an_attribute_allows_it() {
    let nodes = cluster(Quorum, "${client_attrs.t}/#");
    let mut boss = nodes[1].connect("watcher").user("boss").open();
    boss.subscribe("#", 1);
    let _client = tenant(&nodes[0], "acme").will("acme/will", "gone").open();
    nodes[0].kill();
    nodes[0].start();
    assert_eq!(boss.message().text, "gone");
}

/// Plays a story in each mode. An absent tenant has subscribed `own`. An operator has assigned `a/#` and `$share/g/job` while it
/// was connected, and `b` afterwards.
fn with_assignments(story: impl Fn(&Cluster, SessionDurability, ReadCheck)) {
    for durability in [Memory, Quorum] {
        for check in [ReadCheck::Subscribe, ReadCheck::Delivery, ReadCheck::Both] {
            println!("{durability:?} {check:?}");
            let nodes = Cluster::with(3, |config| {
                (config.zone.session_durability, config.alone_after_ms) = (durability, None);
                (config.zone.acl_nomatch, config.rules) = (Some(Verdict::Deny), Some(allowing("own")));
                config.zone.acl_read_check = check;
            });
            let mut client = tenant(&nodes[0], "acme").open();
            client.subscribe("own", 1);
            ["a/#", "$share/g/job"].iter().for_each(|filter| nodes[0].assign("id", filter));
            client.close();
            nodes.wait(2_000);
            nodes[0].assign("id", "b");
            nodes.wait(2_000);
            assert_eq!(nodes[0].show("id").unwrap().subscriptions, 4);
            story(&nodes, durability, check);
        }
    }
}

fn publish_all(nodes: &Cluster, qos: u8) {
    let mut boss = nodes[2].connect("p").user("boss").open();
    ["a/1", "b", "job", "own"].iter().for_each(|topic| boss.publish(topic, topic, qos));
    nodes.wait(100);
}

fn sorted_texts(client: &mut Client) -> Vec<String> {
    let mut texts: Vec<_> = std::iter::from_fn(|| Some(client.message_within(1_000)?.text)).collect();
    texts.sort();
    texts
}

#[test]
fn assigned_subscriptions_outlast_new_rules_moves_and_restarts() {
    with_assignments(|nodes, durability, _| {
        nodes.iter().for_each(|node| node.set_rules(&allowing("other")));
        if durability == Memory {
            nodes[0].stop();
        } else {
            nodes[0].kill();
        }
        nodes[0].start();
        nodes.wait(2 * SILENT_MS);
        for at in [0, 1, 1] {
            publish_all(nodes, 1);
            let mut client = tenant(&nodes[at], "acme").open();
            assert_eq!(sorted_texts(&mut client), ["a/1", "b", "job"]);
            nodes[at].set_rules(&allowing("third"));
            for qos in [0, 1] {
                publish_all(nodes, qos);
                assert_eq!(sorted_texts(&mut client), ["a/1", "b", "job"], "QoS {qos}");
            }
            client.close();
            nodes.wait(2_000);
        }
    });
}

#[test]
fn another_login_gets_nothing_through_assigned_subscriptions() {
    let logins: [fn(&Node) -> Connect; 2] = [|node| tenant(node, "bolt"), |node| tenant(node, "acme").user("other")];
    for (login, at) in logins.into_iter().flat_map(|it| [(it, 0), (it, 1)]) {
        with_assignments(|nodes, _, _| {
            for _ in 0..2 {
                publish_all(nodes, 1);
                let mut client = login(&nodes[at]).open();
                publish_all(nodes, 1);
                assert_eq!(sorted_texts(&mut client), ["own", "own"]);
                client.close();
                nodes.wait(100);
            }
        });
    }
}

#[test]
fn an_assignment_ends_with_its_subscription_and_covers_no_other() {
    with_assignments(|nodes, _, check| {
        let mut client = tenant(&nodes[0], "acme").open();
        client.unsubscribe("b");
        if check == ReadCheck::Delivery {
            client.subscribe("b", 1).subscribe("job", 1);
        }
        client.close();
        nodes.wait(100);
        let mut client = tenant(&nodes[1], "acme").open();
        publish_all(nodes, 1);
        assert_eq!(sorted_texts(&mut client), ["a/1", "job", "own"]);
    });
}
