//! Sessions that a client resumes while an ACL back end decides about subscriptions, and wills that wait for its answer.

use broker::access::{Access, AclFailure, AclSubject, Grant, Operation, Verdict};
use config::SessionDurability::{Memory, Quorum};
use mqtt::Reason;

use crate::harness::{Client, Cluster, Connect, Node, Packet};

struct BackEnd;

impl Access for BackEnd {
    fn check_permission(&self, _: &AclSubject<'_>, _: Operation, _: &str) -> Verdict {
        Verdict::Allow
    }

    fn verdict_for_all_topics(&self, _: &AclSubject<'_>, _: Operation) -> Option<Verdict> {
        None
    }

    fn version(&self) -> u32 {
        1
    }

    fn has_back_end(&self) -> bool {
        true
    }

    fn needs_back_end(&self, _: &AclSubject<'_>, operation: Operation, topic: &str) -> bool {
        !operation.is_publish() || topic == "will"
    }
}

fn login(node: &Node, user: &'static str) -> Connect {
    node.connect("id").user(user).expiry(600)
}

/// Plays a story on the node of a session and on another one. The session has a message for each of `secret` and `news`.
fn with_session(story: impl Fn(&Node)) {
    with_session_of(|node| login(node, "acme"), story);
}

fn tenant(node: &Node, name: &str) -> Connect {
    let mut grant = Grant { certificate: Some(["cn".into(), "dn".into()].into()), ..Grant::default() };
    grant.attributes.insert("t", name).unwrap();
    login(node, "acme").grant(grant)
}

fn with_session_of(owner: fn(&Node) -> Connect, story: impl Fn(&Node)) {
    for (durability, at) in [(Memory, 0), (Memory, 1), (Quorum, 1)] {
        let nodes = Cluster::with(2, |config| {
            (config.zone.session_durability, config.settings.session_owner) = (durability, config::SessionOwner::Any)
        });
        let mut client = owner(&nodes[0]).open();
        client.subscribe("secret", 1).subscribe("news", 1);
        client.close();
        nodes.wait(100);
        ["secret", "news"].iter().for_each(|topic| nodes[0].client("publisher").publish(topic, topic, 1));
        nodes.iter().for_each(|node| node.set_access(|| Box::new(BackEnd)));
        story(&nodes[at]);
    }
}

/// Connects while the back end denies one filter.
fn connect(node: &Node, login: Connect, denied: &str, failure: Option<AclFailure>) -> Client {
    let client = login.send();
    node.until("the back end is asked", || node.answer_acl_queries(denied, failure) > 0);
    client
}

#[test]
fn another_user_resumes_a_session_only_if_it_may_have_all_subscriptions() {
    for (denied, is_present) in [("secret", false), ("other", true)] {
        with_session(|node| {
            let mut client = connect(node, login(node, "bolt"), denied, None);
            assert_eq!(client.packet(), Packet::Connack { is_present, reason: Reason::Success });
            assert_eq!(client.message_within(1_000).is_some(), is_present);
        });
    }
}

#[test]
fn a_tenant_with_the_same_user_name_gets_nothing_of_a_session_with_a_denied_subscription() {
    let others: [fn(&Node) -> Connect; 2] = [|node| tenant(node, "bolt"), |node| login(node, "acme")];
    for other in others {
        with_session_of(
            |node| tenant(node, "acme"),
            |node| {
                let mut first = connect(node, other(node), "secret", None);
                assert_eq!(first.packet(), Packet::Connack { is_present: false, reason: Reason::Success });
                let mut second = other(node).open();
                node.client("publisher").publish("secret", "live", 1);
                assert_eq!(second.message_within(1_000), None);
            },
        );
    }
}

#[test]
fn a_device_with_a_certificate_and_attributes_resumes_without_the_back_end() {
    with_session_of(
        |node| tenant(node, "acme"),
        |node| assert_eq!(tenant(node, "acme").open().texts(2), ["secret", "news"]),
    );
}

#[test]
fn a_device_with_a_new_address_resumes_while_the_back_end_fails_or_hangs() {
    for hangs in [false, true] {
        with_session(|node| {
            let moved = login(node, "acme").address([10, 9, 9, 9]);
            let mut client = if hangs { moved.send() } else { connect(node, moved, "secret", Some(AclFailure::Final)) };
            assert_eq!(client.packet(), Packet::Connack { is_present: true, reason: Reason::Success });
            assert_eq!(client.texts(2), ["secret", "news"]);
        });
    }
}

#[test]
fn a_login_from_another_address_loses_the_denied_subscriptions() {
    with_session(|node| {
        let mut client = connect(node, login(node, "acme").address([10, 9, 9, 9]), "secret", None);
        assert_eq!(client.message().text, "news");
        node.client("publisher").publish("secret", "live", 1);
        assert_eq!(client.message_within(1_000), None);
    });
}

#[test]
fn a_failed_back_end_keeps_out_another_user_but_not_the_owner() {
    with_session(|node| {
        let mut other = connect(node, login(node, "bolt"), "secret", Some(AclFailure::Final));
        assert_eq!(other.packet(), Packet::Connack { is_present: false, reason: Reason::ServerUnavailable });
        assert_eq!(login(node, "acme").open().texts(2), ["secret", "news"]);
    });
}

#[test]
fn a_will_that_waits_for_a_new_answer_outlives_its_node() {
    for (first, second, count) in [("", None, 1), ("will", None, 0), ("", Some("will"), 0), ("", Some(""), 1)] {
        for expiry in [0, 600] {
            let nodes = Cluster::with(3, |config| config.settings.rechecks_publishers = true);
            let mut monitor = crate::quorum::device(&nodes[0], "monitor");
            monitor.subscribe("will", 1);
            nodes[2].set_access(|| Box::new(BackEnd));
            let client =
                connect(&nodes[2], nodes[2].connect("device").expiry(expiry).will("will", "gone"), first, None);
            nodes.wait(200);
            drop(client);
            nodes.wait(200);
            if let Some(denied) = second {
                assert_eq!(nodes[2].answer_acl_queries(denied, None), 1);
                nodes.wait(200);
            }
            nodes[2].kill();
            let wills = std::iter::from_fn(|| monitor.message_within(12_000));
            assert_eq!(wills.count(), count, "denied: {first:?} and {second:?}, expiry {expiry}");
        }
    }
}

#[test]
fn an_anonymous_login_from_another_address_is_refused_while_the_back_end_fails() {
    let anonymous: fn(&Node) -> Connect = |node| node.connect("id").expiry(600);
    with_session_of(anonymous, |node| {
        let mut other = connect(node, anonymous(node).address([10, 9, 9, 9]), "secret", Some(AclFailure::Final));
        assert_eq!(other.packet(), Packet::Connack { is_present: false, reason: Reason::ServerUnavailable });
        assert_eq!(anonymous(node).open().texts(2), ["secret", "news"]);
    });
}

#[test]
fn a_second_connect_from_another_address_gets_no_denied_message() {
    for awaits_connack in [false, true] {
        let nodes = Cluster::new(1);
        let (node, mut owner) = (&nodes[0], login(&nodes[0], "acme").open());
        owner.subscribe("secret", 1).subscribe("news", 1);
        owner.close();
        let mut publisher = node.client("publisher");
        (0..2_000).for_each(|_| publisher.publish("news", "news", 1));
        ["secret", "news"].iter().zip(["secret", "end"]).for_each(|(topic, text)| publisher.publish(topic, text, 1));
        node.set_access(|| Box::new(BackEnd));
        node.slow_syncs(20);
        let moved = || login(node, "acme").address([10, 9, 9, 9]);
        let mut first = connect(node, moved(), "secret", None);
        if awaits_connack {
            first.packet();
        }
        drop(first);
        nodes.wait(1_000);
        let mut second = moved().send();
        nodes.wait(100);
        node.answer_acl_queries("secret", None);
        assert_eq!(second.packet(), Packet::Connack { is_present: true, reason: Reason::Success });
        assert!(second.lines_until("end").iter().all(|line| line == "news news"), "{awaits_connack}");
        // The first resume with an empty queue is the last that needs the back end.
        second.close();
        nodes.wait(1_000);
        let mut third = connect(node, moved(), "secret", None);
        third.packet();
        third.close();
        nodes.wait(1_000);
        let _fourth = moved().send();
        nodes.wait(100);
        assert_eq!(node.answer_acl_queries("secret", None), 0);
    }
}

#[test]
fn a_back_end_judges_an_assigned_subscription_only_for_another_login() {
    for (durability, user) in [Memory, Quorum].into_iter().flat_map(|it| [(it, "acme"), (it, "bolt")]) {
        let nodes = Cluster::with(2, |config| {
            (config.zone.session_durability, config.settings.session_owner) = (durability, config::SessionOwner::Any)
        });
        let mut client = login(&nodes[0], "acme").open();
        nodes[0].assign("id", "secret");
        client.subscribe("news", 1);
        client.close();
        nodes.wait(100);
        nodes[0].client("publisher").publish("secret", "secret", 1);
        nodes.iter().for_each(|node| node.set_access(|| Box::new(BackEnd)));
        let mut client = connect(&nodes[1], login(&nodes[1], user).address([10, 9, 8, 7]), "secret", None);
        assert_eq!(client.packet(), Packet::Connack { is_present: user == "acme", reason: Reason::Success });
        assert_eq!(client.message_within(1_000).is_some(), user == "acme", "{durability:?}");
    }
}
