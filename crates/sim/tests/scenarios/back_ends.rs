//! Sessions that a client resumes while an ACL back end decides about subscriptions.

use broker::access::{Access, AclFailure, AclSubject, Grant, Operation, Verdict};
use config::SessionDurability::{Local, Memory, Quorum};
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

    fn needs_back_end(&self, _: &AclSubject<'_>, operation: Operation, _: &str) -> bool {
        !operation.is_publish()
    }
}

fn login(node: &Node, user: &'static str) -> Connect {
    node.connect("id").user(user).expiry(600)
}

/// Plays a story on the node of a session and on another one. The session has a message for each of `secret` and `news`.
fn with_session(story: impl Fn(&Node)) {
    for (durability, at) in [(Memory, 0), (Local, 1), (Quorum, 1)] {
        let nodes = Cluster::with(2, |config| config.zone.session_durability = durability);
        let mut client = login(&nodes[0], "acme").open();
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
fn a_tenant_with_the_same_user_name_loses_the_denied_subscriptions() {
    with_session(|node| {
        let mut grant = Grant::default();
        grant.attributes.insert("t", "bolt").unwrap();
        let mut client = connect(node, login(node, "acme").grant(grant), "secret", None);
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
