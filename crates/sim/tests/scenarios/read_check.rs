//! Stories about the ACL at delivery: `acl_read_check`.

use broker::access::rules::{ClientMatcher, Conditions, Operations, Rule, Rules, Topics};
use broker::access::{Grant, TokenAcl, Verdict};
use config::OverflowPolicy::{DropOldest, Refuse};
use config::SessionDurability::{self, Memory, Quorum};
use config::{ReadCheck, SharedStrategy};
use mqtt::packet::AckKind;
use mqtt::{Property, Reason};

use crate::harness::{Client, Cluster, Config, Node, Packet};

/// Each way to keep a session, with its number of session groups. Four nodes are guests of some of twelve groups.
const MODES: [(SessionDurability, usize); 3] = [(Memory, 1), (Quorum, 1), (Quorum, 12)];

fn rule(verdict: Verdict, clients: ClientMatcher, operations: Operations, topic: &str) -> Rule {
    Rule { verdict, clients, operations, conditions: Conditions::default(), topics: vec![Topics::parse(topic)] }
}

/// All may publish, the user `boss` may read everything, and the others only these filters.
fn reading(filters: &[&str]) -> Rules {
    let allow = |clients, operations, topic| rule(Verdict::Allow, clients, operations, topic);
    let fixed = [
        allow(ClientMatcher::All, Operations::Publish, "#"),
        allow(ClientMatcher::User("boss".into()), Operations::Subscribe, "#"),
    ];
    let others = filters.iter().map(|filter| allow(ClientMatcher::All, Operations::Subscribe, filter));
    Rules(fixed.into_iter().chain(others).collect())
}

fn cluster(count: usize, mode: (SessionDurability, usize), set: impl FnOnce(&mut Config)) -> Cluster {
    Cluster::with(count, |config| {
        (config.zone.session_durability, config.session_groups, config.alone_after_ms) = (mode.0, mode.1, None);
        (config.zone.acl_read_check, config.zone.acl_nomatch) = (ReadCheck::Delivery, Some(Verdict::Deny));
        config.rules = Some(reading(&["open/#"]));
        // A session gets other rights by another user.
        config.settings.session_owner = config::SessionOwner::Any;
        set(config);
    })
}

fn device(node: &Node, id: &str) -> Client {
    node.connect(id).expiry(600).open()
}

fn denials(nodes: &[Node]) -> u64 {
    nodes.iter().map(|node| node.count(|stats| stats.delivery_dropped_not_authorized)).sum()
}

#[track_caller]
fn gets_only(node: &Node, client: &mut Client, lines: &[&str]) {
    node.client("last").publish("open/end", "end", 1);
    assert_eq!(client.lines_until("end"), lines);
}

#[test]
fn live_and_retained_messages_pass_only_if_their_topic_may_be_read() {
    for (mode, qos) in MODES.into_iter().flat_map(|mode| [0, 1, 2].map(|qos| (mode, qos))) {
        let nodes = cluster(2, mode, |_| {});
        let mut publisher = nodes[0].client("publisher");
        publisher.retain("secret/r", "r");
        publisher.retain("open/r", "r");
        let mut reader = device(&nodes[1], "reader");
        assert_eq!(reader.subscribe("#", qos).message().topic, "open/r");
        for topic in ["secret/a", "open/a", "secret/b"] {
            publisher.publish(topic, "x", qos);
        }
        publisher.publish_burst("secret/c", 1..=100);
        publisher.publish_burst("open/c", 1..=2);
        gets_only(&nodes[0], &mut reader, &["open/a x", "open/c 1", "open/c 2"]);
        assert_eq!(denials(&nodes[..]), 103, "{mode:?} {qos}");
    }
}

#[test]
fn a_queue_is_checked_with_the_login_and_the_rules_of_the_next_connection_on_any_node() {
    for (mode, at) in MODES.into_iter().flat_map(|mode| [0, 3].map(|at| (mode, at))) {
        let nodes = cluster(4, mode, |_| {});
        let mut boss = nodes[0].connect("c").user("boss").expiry(600).open();
        boss.subscribe("#", 1);
        boss.close();
        let mut publisher = nodes[1].client("publisher");
        publisher.publish_burst("secret/a", 1..=300);
        publisher.publish("open/a", "x", 1);
        if mode.0 != Memory {
            nodes[0].stop();
            nodes[0].start();
        }
        let mut other = nodes[at].connect("c").expiry(600).property(Property::ReceiveMax(1)).open();
        gets_only(&nodes[1], &mut other, &["open/a x"]);
        other.close();
        let mut boss = nodes[at].connect("c").user("boss").expiry(600).open();
        gets_only(&nodes[1], &mut boss, &[]);
        assert_eq!(denials(&nodes[..]), 300, "{mode:?} {at}");
    }
}

/// Leaves an absent session on `#`, and waits until the Raft log has its rules.
fn absent_reader(nodes: &Cluster, node: &Node) {
    let mut reader = device(node, "reader");
    reader.subscribe("#", 1);
    reader.close();
    nodes.wait(300);
}

#[test]
fn denied_messages_neither_displace_others_in_the_queue_of_an_absent_session_nor_refuse_publishers() {
    for (mode, overflow) in MODES.into_iter().flat_map(|mode| [DropOldest, Refuse].map(|overflow| (mode, overflow))) {
        let nodes = cluster(4, mode, |config| {
            (config.zone.max_mqueue_len, config.zone.mqueue_overflow) = (Some(3), overflow);
            config.zone.mountpoint = Some("site/".into());
        });
        absent_reader(&nodes, &nodes[3]);
        let mut publisher = nodes[0].client("publisher");
        publisher.publish("open/a", "x", 1);
        (1..=10).for_each(|_| publisher.publish("secret/a", "x", 1));
        gets_only(&nodes[0], &mut device(&nodes[1], "reader"), &["open/a x"]);
        assert_eq!(denials(&nodes[..]), 10, "{mode:?}");
    }
}

#[test]
fn an_absent_session_follows_new_rules_and_keeps_them_over_a_restart() {
    for groups in [1, 12] {
        let nodes = cluster(3, (Quorum, groups), |config| config.zone.max_mqueue_len = Some(2));
        absent_reader(&nodes, &nodes[2]);
        nodes[2].stop();
        nodes[..2].iter().for_each(|node| node.set_rules(&reading(&["open/end", "secret/#"])));
        nodes.wait(300);
        nodes[0].client("publisher").publish("secret/a", "x", 1);
        nodes[..2].iter().for_each(Node::kill);
        nodes[..2].iter().for_each(|node| _ = node.start());
        nodes[1].client("publisher").publish_burst("open/a", 1..=10);
        gets_only(&nodes[0], &mut device(&nodes[1], "reader"), &["secret/a x"]);
    }
}

#[test]
fn a_new_right_counts_at_once_for_more_sessions_than_one_step_updates() {
    let nodes = cluster(3, (Quorum, 1), |_| {});
    for number in 0..600 {
        let mut reader = device(&nodes[0], &format!("reader-{number}"));
        reader.subscribe("#", 1);
        reader.close();
    }
    nodes.wait(300);
    let mut publisher = nodes[0].client("publisher");
    nodes[..].iter().for_each(|node| node.set_rules(&reading(&["open/#", "new/#"])));
    publisher.publish("new/a", "x", 1);
    nodes.wait(1_000);
    assert_eq!(denials(&nodes[..]), 0);
    publisher.publish("secret/a", "x", 1);
    nodes.until("the new rules deny", || denials(&nodes[..]) == 600);
    gets_only(&nodes[0], &mut device(&nodes[1], "reader-599"), &["new/a x"]);
}

#[test]
fn an_absent_session_queues_everything_if_its_login_or_its_zone_allows_that() {
    for is_superuser in [false, true] {
        let nodes = cluster(1, (Quorum, 1), |_| {});
        let mut reader = nodes[0].connect("c").expiry(600).grant(Grant { is_superuser, ..Grant::default() }).open();
        reader.subscribe("#", 1);
        reader.close();
        nodes.wait(300);
        if !is_superuser {
            nodes[0].set_zone(|zone| zone.acl_read_check = ReadCheck::Subscribe);
            nodes.wait(300);
        }
        nodes[0].client("publisher").publish("secret/a", "x", 1);
        gets_only(&nodes[0], &mut nodes[0].connect("c").user("boss").expiry(600).open(), &["secret/a x"]);
    }
}

#[test]
fn an_unacknowledged_message_is_not_sent_again_once_it_is_denied() {
    for (mode, qos) in MODES.into_iter().flat_map(|mode| [1, 2].map(|qos| (mode, qos))) {
        let nodes = cluster(2, mode, |config| config.zone.max_inflight = Some(1));
        let mut boss = nodes[0].connect("c").user("boss").expiry(600).open();
        boss.subscribe("#", 2).acknowledge_by_hand();
        nodes[0].client("publisher").publish("secret/a", "x", qos);
        let id = boss.message().id;
        boss.close();
        let mut other = device(&nodes[1], "c");
        if qos == 2 {
            assert_eq!(other.packet(), Packet::Ack(AckKind::Pubrel, id, Reason::Success), "{mode:?}");
            other.ack(AckKind::Pubcomp, id);
        }
        gets_only(&nodes[0], &mut other, &[]);
        assert_eq!(denials(&nodes[..]), 1);
    }
}

#[test]
fn new_rules_keep_the_subscriptions_and_apply_to_messages_that_wait() {
    for mode in MODES {
        let nodes = cluster(1, mode, |config| config.zone.max_inflight = Some(1));
        let (node, mut reader) = (&nodes[0], device(&nodes[0], "reader"));
        reader.subscribe("#", 1).acknowledge_by_hand();
        let mut publisher = node.client("publisher");
        publisher.publish_burst("open/a", 1..=5);
        let first = reader.message();
        node.set_rules(&reading(&["secret/#"]));
        publisher.publish("secret/a", "x", 1);
        reader.ack(AckKind::Puback, first.id);
        assert_eq!((&*reader.message().topic, denials(&nodes[..])), ("secret/a", 4), "{mode:?}");
    }
}

#[test]
fn with_both_the_filter_and_each_message_are_checked() {
    for (check, lines) in [(ReadCheck::Both, &[][..]), (ReadCheck::Subscribe, &["open/secret x"][..])] {
        let nodes = cluster(1, (Memory, 1), |config| config.zone.acl_read_check = check);
        let denial = rule(Verdict::Deny, ClientMatcher::All, Operations::Receive, "open/secret");
        nodes[0].set_rules(&Rules([denial].into_iter().chain(reading(&["open/#"]).0.iter().cloned()).collect()));
        let mut reader = nodes[0].client("reader");
        let id = reader.send_subscribe("#", 1);
        assert_eq!(reader.packet(), Packet::Suback(id, vec![Reason::NotAuthorized.code()]));
        reader.subscribe("open/#", 1);
        nodes[0].client("publisher").publish("open/secret", "x", 1);
        gets_only(&nodes[0], &mut reader, lines);
    }
}

#[test]
fn rules_see_topics_without_the_mountpoint_and_may_be_too_many_to_copy() {
    let many: Vec<String> = (0..100).map(|n| format!("{n}/#")).chain(["open/#".to_owned()]).collect();
    for count in [1, many.len()] {
        let nodes = cluster(1, (Memory, 1), |config| {
            config.zone.mountpoint = Some("open/".into());
            config.rules = Some(reading(&many.iter().rev().take(count).map(String::as_str).collect::<Vec<_>>()));
        });
        let (mut reader, mut publisher) = (nodes[0].client("reader"), nodes[0].client("publisher"));
        reader.subscribe("#", 1);
        ["secret", "secret", "open/a", "open/a", "secret"].into_iter().for_each(|it| publisher.publish(it, "x", 1));
        gets_only(&nodes[0], &mut reader, &["open/a x", "open/a x"]);
    }
}

#[test]
fn an_expired_token_receives_nothing_and_its_absent_session_loses_nothing() {
    let nodes = cluster(1, (Memory, 1), |_| {});
    let with_token = |expires_at| {
        let acl = Some(TokenAcl { rules: reading(&["open/#"]), expires_at, falls_through: false });
        nodes[0].connect("c").expiry(600).grant(Grant { acl, ..Grant::default() }).open()
    };
    let (mut reader, mut publisher) = (with_token(Some(0.0)), nodes[0].client("publisher"));
    reader.subscribe("#", 1);
    publisher.publish("open/a", "1", 1);
    assert_eq!(reader.message_within(100), None);
    reader.close();
    publisher.publish("open/a", "2", 1);
    gets_only(&nodes[0], &mut with_token(None), &["open/a 2"]);
}

#[test]
fn a_gateway_is_refused_a_single_topic_that_it_may_not_read() {
    let nodes = cluster(1, (Memory, 1), |_| {});
    let mut reader = nodes[0].connect("c").gateway(config::gateways::Kind::Coap).open();
    let id = reader.send_subscribe("secret/a", 1);
    assert_eq!(reader.packet(), Packet::Suback(id, vec![Reason::NotAuthorized.code()]));
    reader.subscribe("#", 1);
    nodes[0].client("publisher").publish("secret/a", "x", 1);
    gets_only(&nodes[0], &mut reader, &[]);
}

/// Members on all nodes that may not read the secrets, half of them with persistent sessions.
fn members(nodes: &[Node], qos: u8) -> Vec<Client> {
    let member = |n: usize| {
        let expiry = if n < nodes.len() * 2 { 600 } else { 0 };
        let mut client = nodes[n % nodes.len()].connect(&format!("member-{n}")).expiry(expiry).open();
        client.subscribe("$share/g/#", qos);
        client
    };
    (0..nodes.len() * 4).map(member).collect()
}

#[test]
fn a_shared_group_passes_over_the_members_that_may_not_read() {
    let cases = [
        (SharedStrategy::Random, 1, 600),
        (SharedStrategy::RoundRobin, 2, 0),
        (SharedStrategy::RoundRobin, 0, 600),
        (SharedStrategy::Sticky, 1, 0),
        (SharedStrategy::HashTopic, 2, 600),
    ];
    for (mode, (strategy, qos, expiry)) in MODES.into_iter().flat_map(|mode| cases.map(|case| (mode, case))) {
        let nodes = cluster(4, mode, |config| config.settings.shared_strategy = strategy);
        let mut others = members(&nodes[..], qos);
        let mut boss = nodes[3].connect("boss").user("boss").expiry(expiry).open();
        boss.subscribe("$share/g/#", qos);
        let mut publisher = nodes[0].client("publisher");
        (10..40).for_each(|number| publisher.publish("secret/a", &number.to_string(), qos));
        let mut got = boss.texts(30);
        got.sort();
        assert_eq!(got, (10..40).map(|number| number.to_string()).collect::<Vec<_>>(), "{mode:?} {strategy:?} {qos}");
        assert!(boss.message_within(100).is_none() && others.iter_mut().all(|it| it.message_within(1).is_none()));
        assert_eq!(denials(&nodes[..]), 0);
    }
}

#[test]
fn a_client_that_may_read_no_topic_of_a_group_cannot_take_its_backlog() {
    for (mode, expiry) in MODES.into_iter().flat_map(|mode| [0, 600].map(|expiry| (mode, expiry))) {
        let nodes = cluster(1, mode, |_| {});
        let worker = || nodes[0].connect("worker").user("boss").expiry(600).open();
        let mut first = worker();
        first.subscribe("$share/g/secret/+", 1);
        first.close();
        nodes[0].client("publisher").publish_burst("secret/a", 1..=3);
        let mut stranger = nodes[0].connect("stranger").expiry(expiry).open();
        let id = stranger.send_subscribe("$share/g/secret/+", 1);
        assert_eq!(stranger.packet(), Packet::Suback(id, vec![Reason::NotAuthorized.code()]));
        nodes.wait(500);
        assert_eq!(worker().texts(3), ["1", "2", "3"], "{mode:?}");
    }
}

#[test]
fn an_absent_member_gets_the_messages_that_no_connected_one_may_read() {
    for (groups, expiry) in [1, 12].into_iter().flat_map(|groups| [0, 600].map(|expiry| (groups, expiry))) {
        let nodes = cluster(4, (Quorum, groups), |_| {});
        let worker = || nodes[3].connect("worker").user("boss").expiry(600).open();
        for mut absent in members(&nodes[..], 1).into_iter().chain([worker()]) {
            absent.subscribe("$share/g/#", 1);
            absent.close();
        }
        nodes.wait(300);
        let mut publisher = nodes[0].client("publisher");
        publisher.publish_burst("secret/a", 10..=14);
        let mut partial = nodes[1].connect("partial").expiry(expiry).open();
        partial.subscribe("$share/g/#", 1);
        publisher.publish_burst("secret/a", 15..=19);
        nodes.wait(3_000);
        assert_eq!((partial.message_within(1), denials(&nodes[..])), (None, 0), "{groups} {expiry}");
        let mut got = worker().texts(10);
        got.sort();
        assert_eq!(got, (10..20).map(|number| number.to_string()).collect::<Vec<_>>(), "{groups} {expiry}");
    }
}

#[test]
fn a_member_that_connects_while_a_message_passes_the_others_still_gets_it() {
    for (groups, delay) in [1, 12].into_iter().flat_map(|groups| (0..6).map(move |delay| (groups, delay))) {
        let nodes = cluster(2, (Quorum, groups), |_| {});
        let (partial, worker) =
            (|| nodes[0].connect("a").expiry(600), || nodes[1].connect("z").user("boss").expiry(600));
        for mut absent in [partial().open(), worker().open()] {
            absent.subscribe("$share/g/#", 1);
            absent.close();
        }
        let (mut publisher, _partial) = (nodes[0].client("publisher"), partial().open());
        nodes.wait(300);
        for number in 0..10 {
            publisher.send_publish("secret/a", &number.to_string(), 1);
        }
        nodes.wait(delay);
        assert_eq!((worker().open().texts(10).len(), denials(&nodes[..])), (10, 0), "{groups} {delay}");
    }
}

#[test]
fn a_message_that_no_member_may_read_is_dropped_once() {
    for mode in MODES {
        let nodes = cluster(4, mode, |_| {});
        let mut all = members(&nodes[..], 1);
        all.drain(..3).for_each(Client::close);
        nodes.wait(300);
        nodes[0].client("publisher").publish_burst("secret/a", 1..=50);
        nodes.until("all are dropped", || denials(&nodes[..]) == 50);
        nodes.wait(2_000);
        assert!(denials(&nodes[..]) == 50 && all.iter_mut().all(|it| it.message_within(1).is_none()), "{mode:?}");
    }
}

#[test]
fn the_queued_and_unacknowledged_messages_of_a_member_that_loses_its_permission_go_to_another() {
    for mode in MODES {
        let nodes = cluster(2, mode, |config| config.zone.max_inflight = Some(1));
        let mut first = nodes[0].connect("c").user("boss").expiry(600).open();
        first.subscribe("$share/g/#", 1).acknowledge_by_hand();
        nodes[0].client("publisher").publish_burst("secret/a", 1..=5);
        first.message();
        first.close();
        let mut boss = nodes[1].connect("boss").user("boss").expiry(600).open();
        boss.subscribe("$share/g/#", 1);
        let _demoted = device(&nodes[0], "c");
        let mut got = boss.texts(5);
        got.sort();
        assert_eq!(got, ["1", "2", "3", "4", "5"], "{mode:?}");
    }
}

#[test]
fn the_only_reader_is_found_behind_many_replicated_members() {
    let nodes = cluster(1, (Quorum, 1), |_| {});
    let mut all = Vec::from_iter((0..40).map(|n| device(&nodes[0], &format!("member-{n}"))));
    all.push(nodes[0].connect("boss").user("boss").expiry(600).open());
    all.iter_mut().for_each(|member| _ = member.subscribe("$share/g/#", 1));
    // The Raft log tries new members in any case.
    nodes.wait(11_000);
    nodes[0].client("publisher").publish_burst("secret/a", 1..=3);
    assert_eq!((all[40].texts(3).len(), denials(&nodes[..])), (3, 0));
}

#[test]
fn the_only_reader_is_found_although_it_is_absent_and_connected_members_come_first() {
    let nodes = cluster(2, (Memory, 1), |config| config.settings.shared_ack = true);
    let boss = || nodes[1].connect("boss").user("boss").expiry(600).open();
    let _others = members(&nodes[..], 1);
    boss().subscribe("$share/g/#", 1);
    nodes.wait(300);
    nodes[0].client("publisher").publish_burst("secret/a", 1..=10);
    nodes.wait(300);
    assert_eq!((boss().texts(10).len(), denials(&nodes[..])), (10, 0));
}

#[test]
fn an_absent_session_queues_only_what_its_attributes_or_its_acting_id_allow() {
    let mut tenant = Grant::default();
    tenant.attributes.insert("t", "open").unwrap();
    for grant in [Grant { acts_as: Some("open".into()), ..Grant::default() }, tenant] {
        let nodes = cluster(3, (Quorum, 1), |config| {
            (config.zone.max_mqueue_len, config.rules) = (Some(3), Some(reading(&["${client_attrs.t}/#", "%c/#"])));
        });
        let reader = |n: usize| nodes[n].connect("reader").grant(grant.clone()).expiry(600).open();
        reader(2).subscribe("#", 1);
        nodes.wait(1_000);
        let mut publisher = nodes[0].client("publisher");
        publisher.publish("open/a", "x", 1);
        publisher.publish_burst("secret/a", 1..=10);
        gets_only(&nodes[0], &mut reader(1), &["open/a x"]);
    }
}

#[test]
fn the_only_reader_is_found_behind_thousands_of_members() {
    let nodes = cluster(1, (Quorum, 1), |config| config.shards = 1);
    let mut others = Vec::from_iter((0..2_100).map(|n| nodes[0].client(&format!("member-{n}"))));
    others.iter_mut().for_each(|member| _ = member.subscribe("$share/g/#", 1));
    // Replicated members come behind those in memory.
    let mut last = ["a", "b", "boss", "c"].map(|name| nodes[0].connect(name).user(name).expiry(600).open());
    last.iter_mut().for_each(|member| _ = member.subscribe("$share/g/#", 1));
    nodes.wait(11_000);
    let mut publisher = nodes[0].client("publisher");
    publisher.publish_burst("secret/a", 1..=3);
    assert_eq!((last[2].texts(3).len(), denials(&nodes[..])), (3, 0));
    last[2].unsubscribe("$share/g/#");
    publisher.publish("secret/a", "x", 1);
    nodes.until("the search ends", || denials(&nodes[..]) == 1);
}
