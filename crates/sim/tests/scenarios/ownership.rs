//! Clients that want the client id of another owner's session.

use broker::access::Grant;
use config::gateways::Kind;
use config::{SessionDurability, SessionOwner};
use mqtt::Reason;

use crate::harness::{Client, Cluster, Connect, Node, Packet, SILENT_MS};

const REFUSED: Reason = Reason::ClientIdNotValid;
const DURABILITIES: [SessionDurability; 2] = [SessionDurability::Memory, SessionDurability::Quorum];

fn cluster(count: usize, durability: SessionDurability, owner: SessionOwner) -> Cluster {
    Cluster::with(count, |config| {
        if durability != SessionDurability::Quorum {
            config.in_memory();
        }
        (config.zone.session_durability, config.settings.session_owner) = (durability, owner);
        config.alone_after_ms = None;
    })
}

fn owner(node: &Node) -> Connect {
    node.connect("id").user("shop").expiry(600)
}

/// Leaves the session `id` with the message `kept`.
fn leave_session(nodes: &Cluster, login: Connect, topic: &str) {
    let mut client = login.open();
    client.subscribe("t", 1);
    client.close();
    nodes.wait(100);
    nodes[0].client("publisher").publish(topic, "kept", 1);
}

#[track_caller]
fn finds_its_message(login: Connect) -> Client {
    let mut client = login.open();
    assert!(client.is_present);
    assert_eq!(client.message().text, "kept");
    client
}

#[track_caller]
fn refuses_unverified(nodes: &Cluster, setting: SessionOwner) {
    for node in nodes.iter() {
        for kind in Kind::ALL {
            assert_eq!(node.connect("id").gateway(kind).answer(), REFUSED);
            assert_eq!(node.connect("id").gateway(kind).user("shop").expiry(9).answer(), REFUSED);
        }
        if setting == SessionOwner::Username {
            assert_eq!(node.connect("id").answer(), REFUSED);
            assert_eq!(node.connect("id").user("thief").expiry(9).will("t", "will").answer(), REFUSED);
        }
    }
}

#[test]
fn a_stranger_leaves_a_session_and_its_connection_untouched_on_every_node() {
    for durability in DURABILITIES {
        for setting in [SessionOwner::Any, SessionOwner::Username] {
            let nodes = cluster(3, durability, setting);
            leave_session(&nodes, owner(&nodes[0]), "t");
            refuses_unverified(&nodes, setting);
            nodes.wait(90_000);
            let mut client = finds_its_message(owner(&nodes[1]));
            refuses_unverified(&nodes, setting);
            nodes[2].client("publisher").publish("t", "live", 1);
            assert_eq!(client.message().text, "live");

            let mut clean = nodes[2].connect("id").user("shop").open();
            assert_eq!(client.ended(), Some(Reason::SessionTakenOver));
            nodes.wait(100);
            refuses_unverified(&nodes, setting);
            clean.ping();
            clean.close();
            nodes.wait(100);
            nodes[0].connect("id").gateway(Kind::Lwm2m).open();
        }
    }
}

#[test]
fn a_device_replaces_and_resumes_its_own_session_and_any_client_of_mqtt_may_take_it() {
    for durability in DURABILITIES {
        let nodes = cluster(3, durability, SessionOwner::Any);
        let device = |n: usize| nodes[n].connect("id").gateway(Kind::Sn).user("sn");
        leave_session(&nodes, device(0).expiry(600), "t");
        assert_eq!(device(1).gateway(Kind::Coap).answer(), REFUSED);
        let mut last = finds_its_message(device(1).user("changed in the settings").expiry(600));
        for next in [device(1), device(2), nodes[0].connect("id")] {
            let next = next.open();
            assert_eq!(std::mem::replace(&mut last, next).ended(), Some(Reason::SessionTakenOver));
        }
    }
}

#[test]
fn a_session_keeps_its_owner_through_a_restart_and_the_loss_of_its_node() {
    let nodes = cluster(3, SessionDurability::Quorum, SessionOwner::Username);
    leave_session(&nodes, owner(&nodes[2]), "t");
    nodes[2].kill();
    nodes.wait(2 * SILENT_MS);
    assert_eq!(nodes[0].connect("id").gateway(Kind::Lwm2m).answer(), REFUSED);
    nodes[2].start();
    nodes.wait(90_000);
    refuses_unverified(&nodes, SessionOwner::Username);
    finds_its_message(owner(&nodes[1]));
}

#[test]
fn a_session_outlives_a_stranger_behind_a_split() {
    for (is_persistent, stays) in [(false, false), (false, true), (true, true)] {
        let nodes = cluster(2, SessionDurability::Memory, SessionOwner::Username);
        nodes.cut(&[1]);
        nodes.wait(2 * SILENT_MS);
        // The other side never hears of this session.
        leave_session(&nodes, owner(&nodes[0]), "t");
        let thief = nodes[1].connect("id").user("thief");
        let mut thief = if is_persistent { thief.expiry(600) } else { thief }.open();
        thief.subscribe("t", 1);
        let thief = if stays {
            Some(thief)
        } else {
            thief.close();
            None
        };
        nodes.wait(100);
        nodes.heal();
        nodes.wait(90_000);
        if let Some(mut thief) = thief {
            assert_eq!(thief.message_within(1), None);
        }
        refuses_unverified(&nodes, SessionOwner::Username);
        finds_its_message(owner(&nodes[1]));
    }
}

#[test]
fn the_raft_log_refuses_a_stranger_whose_replica_has_not_seen_the_session() {
    let nodes = cluster(3, SessionDurability::Quorum, SessionOwner::Username);
    nodes.cut(&[2]);
    nodes.wait(2 * SILENT_MS);
    leave_session(&nodes, owner(&nodes[0]), "t");
    let thief = nodes[2].connect("id").user("thief").expiry(600);
    let mut thief = thief.zone(|zone| zone.session_quorum_wait = Some(std::time::Duration::from_secs(25))).send();
    nodes.wait(100);
    nodes.heal();
    assert_eq!(thief.packet(), Packet::Connack { is_present: false, reason: REFUSED });
    finds_its_message(owner(&nodes[2]));
}

#[test]
fn a_client_never_resumes_the_session_of_another_mount_point() {
    for durability in DURABILITIES {
        for n in [0, 1] {
            let nodes = cluster(2, durability, SessionOwner::Any);
            let tenant = |n: usize, user| owner(&nodes[n]).user(user).zone(|it| it.mountpoint = Some("%u/".into()));
            leave_session(&nodes, tenant(0, "acme"), "acme/t");
            finds_its_message(tenant(n, "acme")).close();
            leave_session(&nodes, tenant(0, "acme"), "acme/t");
            let mut other = tenant(n, "bolt").open();
            nodes[0].client("publisher").publish("acme/t", "live", 1);
            assert_eq!((other.is_present, other.message_within(1_000)), (false, None));
        }
    }
}

#[test]
fn a_client_without_a_mount_point_resumes_only_its_own_session_of_an_earlier_one() {
    for durability in DURABILITIES {
        for n in [0, 1] {
            let nodes = cluster(2, durability, SessionOwner::Any);
            let tenant = || owner(&nodes[0]).zone(|it| it.mountpoint = Some("acme/".into()));
            leave_session(&nodes, tenant(), "acme/t");
            let mut other = owner(&nodes[n]).user("plain").open();
            nodes[0].client("publisher").publish("acme/t", "live", 1);
            assert_eq!((other.is_present, other.message_within(1_000)), (false, None));
            leave_session(&nodes, tenant(), "acme/t");
            finds_its_message(owner(&nodes[n]));
        }
    }
}

#[test]
fn a_client_without_a_mount_point_never_resumes_a_session_whose_login_had_one() {
    for durability in DURABILITIES {
        for (n, restarts) in [(0, false), (1, false), (0, true)] {
            let nodes = cluster(3, durability, SessionOwner::Any);
            let tenant = || owner(&nodes[0]).grant(Grant { mountpoint: Some("acme/".into()), ..Grant::default() });
            leave_session(&nodes, tenant(), "acme/t");
            finds_its_message(tenant()).close();
            nodes.wait(100);
            if restarts {
                nodes[0].stop();
                nodes[0].start();
            }
            assert!(!nodes.iter().find_map(|node| node.show("id")).unwrap().listener.ends_with(' '));
            assert!(!owner(&nodes[n]).open().is_present, "{durability:?} {n} {restarts}");
        }
    }
}

#[test]
fn a_known_user_takes_its_id_from_a_device_without_credentials_and_from_no_other() {
    let verified = Grant { is_verified: true, ..Grant::default() };
    for durability in DURABILITIES {
        for n in [0, 1] {
            let nodes = cluster(2, durability, SessionOwner::Username);
            let (device, user) = (
                |kind| nodes[0].connect("id").gateway(kind),
                || nodes[n].connect("id").user("shop").grant(verified.clone()),
            );
            let sensor = device(Kind::Sn).user("sn").grant(verified.clone()).expiry(600);
            for squatter in [device(Kind::Lwm2m), device(Kind::Coap).user("made up"), sensor] {
                let mut squatter = squatter.open();
                nodes.wait(100);
                assert_eq!(owner(&nodes[n]).answer(), REFUSED, "an anonymous client has no better right");
                let client = user().expiry(1).open();
                assert_eq!((client.is_present, squatter.ended()), (false, Some(Reason::SessionTakenOver)));
                assert_eq!(device(Kind::Lwm2m).answer(), REFUSED);
                client.close();
                nodes.wait(5_000);
            }
            let keyed = device(Kind::Lwm2m).grant(Grant { has_own_key: true, ..Grant::default() });
            for protected in [keyed, device(Kind::Stomp).user("worker").expiry(600)] {
                let client = protected.open();
                nodes.wait(100);
                assert_eq!(user().answer(), REFUSED);
                client.close();
                nodes.wait(100);
            }
        }
    }
}

#[test]
fn only_the_owner_gets_the_client_id_of_a_session_on_an_unreachable_node() {
    let nodes = cluster(3, SessionDurability::Memory, SessionOwner::Username);
    leave_session(&nodes, owner(&nodes[2]), "t");
    nodes[2].connect("ended").user("shop").expiry(1).open().close();
    nodes.wait(2_000);
    nodes.cut(&[2]);
    refuses_unverified(&nodes, SessionOwner::Username);
    nodes[0].connect("ended").user("other").open();
    let mut client = owner(&nodes[1]).open();
    nodes.heal();
    assert_eq!(client.message().text, "kept");
}

#[test]
fn a_client_id_is_free_once_its_session_has_ended_with_its_node() {
    let nodes = cluster(3, SessionDurability::Memory, SessionOwner::Username);
    leave_session(&nodes, owner(&nodes[2]), "t");
    nodes[2].kill();
    nodes.wait(2 * SILENT_MS);
    nodes[0].connect("id").user("other").open();
}
