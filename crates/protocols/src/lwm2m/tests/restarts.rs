//! Registrations and observations across restarts and nodes.

use config::gateways::AutoObserve;

use super::store::Cluster;
use super::*;
use crate::lwm2m::store::{Record, record_key};

/// A new registration in queue mode.
const NEW: &str = "rd?ep=d&lwm2m=1.1&Q";

/// The device `d` has registered on node 1, and has an observation with this token.
fn registered(query: &str) -> (Cluster, World, Token) {
    let cluster = Cluster::default();
    let mut world = cluster.start(1, Lwm2m::default());
    assert_eq!(world.post(&format!("rd?ep=d&lwm2m=1.1{query}"), r#"</a>;rt="oma.lwm2m",</a/3/0>"#), CREATED);
    world.uplinks.clear();
    let token = world.observe("/3/0/9");
    (cluster, world, token)
}

fn home(cluster: &Cluster) -> u64 {
    cluster.state().records[&record_key("d")].home
}

fn send_request(world: &mut World) -> Message {
    world.request(POST, "dp").with_number(CoapOption::ContentFormat, 110).with_payload(br#"[{"n":"/3/0/9","v":95}]"#)
}

#[test]
fn a_restored_device_gets_commands_and_notifies_without_a_new_uplink_or_write() {
    let (cluster, before, token) = registered("&lt=100");
    let (mut world, writes) = (cluster.start(1, Lwm2m::default()), cluster.state().writes);
    world.restore(&cluster);
    assert!(world.gateway.registered_devices(0).eq(before.gateway.registered_devices(0)) && world.uplinks.is_empty());
    let [read] = world.command("read", "/3/0/0");
    let [] = world.send(&content(&read, "Acme"));
    assert_eq!(paths(&[read]), ["a/3/0/0"]);
    for number in 1..100 {
        let notification = world.notification(Confirmable, token, number);
        assert_eq!(world.ask(&notification).kind, Acknowledgement);
    }
    assert_eq!((world.reported("/reqID"), cluster.state().writes), (vec![json!(7); 100], writes));
    let [cancel] = world.command("cancel-observe", "/3/0/9");
    assert_eq!(cancel.header.token, token);
    world.wait(149_999);
    assert!(world.ends.is_empty());
    world.wait(1);
    assert_eq!((world.ends, cluster.state().records.len()), (vec![EndReason::TimedOut], 0));
}

#[test]
fn each_message_of_a_device_finds_its_registration_on_another_node() {
    for kind in 0..5 {
        let (cluster, _, token) = registered("");
        let mut world = cluster.start(2, Lwm2m::default());
        let (message, port, replies, uplinks) = match kind {
            0 => (world.notification(Confirmable, token, 1), 2000, vec![EMPTY], 1),
            1 => (world.notification(NonConfirmable, token, 1), 2000, vec![], 1),
            2 => (world.request(POST, "rd/d"), 2000, vec![CHANGED], 0),
            3 => (send_request(&mut world), 1000, vec![CHANGED], 1),
            _ => (world.request(DELETE, "rd/d"), 2000, vec![DELETED], 0),
        };
        world.peer = Peer::plain(([10, 0, 0, 2], port).into(), 0);
        assert!(!is_success(world.ask(&message).code) && world.fx.open.is_empty(), "another host is refused");
        world.peer.ip = [10, 0, 0, 1].into();
        world.deliver(&message);
        let got: Vec<_> = world.received().iter().map(|it| (it.header.kind, it.header.code)).collect();
        assert_eq!(got, Vec::from_iter(replies.into_iter().map(|code| (Acknowledgement, code))));
        assert_eq!(world.uplinks.len(), uplinks);
        if kind == 4 {
            assert!(cluster.state().records.is_empty());
        } else {
            let [_] = world.command("read", "/3");
            assert_eq!(home(&cluster), 2);
        }
    }
}

#[test]
fn a_cancelled_or_unknown_observation_restores_nothing() {
    let (cluster, mut world, cancelled) = registered("");
    let deleted = world.observe("/3/0/10");
    let error = world.message(NonConfirmable, NOT_FOUND, deleted);
    let [] = world.send(&error);
    let [_] = world.command("cancel-observe", "/3/0/9");
    let mut world = cluster.start(2, Lwm2m::default());
    for token in [cancelled, deleted] {
        let notification = world.notification(Confirmable, token, 1);
        assert_eq!((world.ask(&notification).kind, world.fx.open.len()), (Reset, 0));
    }
}

#[test]
fn a_device_learns_of_a_change_only_when_it_is_written() {
    let cluster = Cluster::default();
    let mut world = cluster.start(1, Lwm2m::default());
    cluster.state().is_slow = true;
    let register = world.request(POST, "rd?ep=d&lwm2m=1");
    let ([], []) = (world.send(&register), world.command("observe", "/3"));
    // The second update finds the store busy, and has to come again.
    for _ in 0..2 {
        let update = world.request(POST, "rd/d");
        let [] = world.send(&update);
    }
    cluster.state().is_slow = false;
    assert_eq!(world.expect().map(|it| it.header.code), [CREATED, GET, CHANGED]);
}

#[test]
fn a_new_port_for_each_notification_takes_no_write_for_each() {
    let (cluster, mut world, token) = registered("");
    let writes = cluster.state().writes;
    let stored_port = || {
        let mut next = cluster.start(1, Lwm2m::default());
        next.restore(&cluster);
        next.gateway.registered_devices(0).next().map(|(_, it)| it.address.port())
    };
    let notify_from = |world: &mut World, port: u16| {
        world.peer.port = port;
        let notification = world.notification(NonConfirmable, token, port.into());
        let [] = world.send(&notification);
        world.wait(60_000);
    };
    (1..=50).for_each(|port| notify_from(&mut world, port));
    assert_eq!(cluster.state().writes - writes, 1);
    assert_eq!(stored_port(), Some(1));
    world.wait(600_000);
    assert_eq!(stored_port(), Some(50));
    notify_from(&mut world, 51);
    world.event(world.session, Event::Ended(Reason::ServerShuttingDown));
    assert_eq!(stored_port(), Some(51));
}

#[test]
fn only_an_operator_ends_the_record_with_the_session() {
    for (reason, records) in [
        (Reason::AdministrativeAction, 0),
        (Reason::Banned, 0),
        (Reason::SessionTakenOver, 1),
        (Reason::UseAnotherServer, 1),
        (Reason::ServerShuttingDown, 1),
    ] {
        let (cluster, mut world, _) = registered("");
        world.event(world.session, Event::Ended(reason));
        assert_eq!(cluster.state().records.len(), records, "{reason:?}");
    }
}

#[test]
fn a_refused_login_ends_an_observation_only_if_it_is_final() {
    for (reason, replies) in [(Reason::ServerBusy, vec![UNAVAILABLE]), (Reason::Banned, vec![EMPTY, FORBIDDEN])] {
        let (cluster, _, token) = registered("");
        let mut world = cluster.start(2, Lwm2m::default());
        for message in [world.notification(Confirmable, token, 1), world.request(POST, "rd/d")] {
            world.deliver(&message);
        }
        assert_eq!(take(&mut world.fx.calls).len(), 1);
        world.event(SessionId(0), Event::Ended(reason));
        assert_eq!(Vec::from_iter(world.received().iter().map(|it| it.header.code)), replies);
        assert_eq!((home(&cluster), world.gateway.pending_restorations()), (1, 0));
    }
}

#[test]
fn a_restoration_never_replaces_a_new_registration() {
    let (cluster, ..) = registered("");
    let mut world = cluster.start(1, Lwm2m::default());
    let register = world.request(POST, "rd?ep=d&lwm2m=1.0");
    world.deliver(&register);
    world.gateway.restore(vec![record_key("d")]);
    assert_eq!(world.expect::<1>()[0].header.code, CREATED);
    world.restore(&cluster);
    assert_eq!((world.fx.open.len(), world.ends.len()), (1, 0));
}

#[test]
fn a_stand_in_leaves_a_device_to_its_home_unless_it_has_heard_it() {
    for (is_heard, is_changed, homes, stays) in [
        (false, false, vec![3], true),
        (false, false, vec![1], false),
        (false, true, vec![], false),
        (true, false, vec![1], true),
    ] {
        let (cluster, mut first, _) = registered("");
        let mut world = cluster.start(2, Lwm2m::default());
        world.restore(&cluster);
        let [request] = world.command("observe", "/3/0/0");
        assert_eq!(home(&cluster), 1);
        if is_heard {
            let [] = world.send(&content(&request, "0"));
        }
        if is_changed {
            first.post("rd/d?lt=5", "");
        }
        world.gateway.recheck_restored_devices(homes);
        world.received();
        assert_eq!((world.names().len(), cluster.state().records.len()), (usize::from(stays), 1));
    }
}

#[test]
fn commands_of_a_restored_device_never_go_to_the_next_user_of_its_port() {
    let (cluster, mut world, _) = registered("");
    world.post("rd?ep=other&lwm2m=1", "");
    let mut world = cluster.start(1, Lwm2m::default());
    world.gateway.restore(vec![record_key("d")]);
    let ([], []) = (world.expect(), world.command("read", "/3"));
    world.peer.port += 1;
    let update = world.request(POST, "rd/d");
    assert_eq!(paths(&world.send::<2>(&update)), ["", "a/3"]);
}

#[test]
fn a_device_with_a_key_goes_on_from_its_next_handshake() {
    for (is_restored, speaks) in [(true, false), (true, true), (false, false), (false, true)] {
        let cluster = Cluster::default();
        let mut world = cluster.start(1, Lwm2m::default());
        world.shake_hands("d");
        world.post("rd?ep=d&lwm2m=1.1", "");
        // The record keeps the credential of a device that has closed its association.
        world.fx.identities.clear();
        let [observe] = world.command("observe", "/3/0/9");
        let mut world = cluster.start(2, Lwm2m::default());
        if is_restored {
            world.restore(&cluster);
            let [] = world.command("read", "/3");
        }
        world.peer.ip = [10, 9, 9, 9].into();
        world.shake_hands("thief");
        let notification = world.notification(Confirmable, observe.header.token, 1);
        assert_eq!(world.ask(&notification).kind, Reset);
        world.shake_hands("d");
        let send = send_request(&mut world);
        let got = if speaks {
            world.deliver(&send);
            world.received()
        } else {
            world.wait(2_000)
        };
        assert_eq!(got.iter().filter(|it| it.header.code == GET).count(), usize::from(is_restored));
        assert_eq!((home(&cluster), world.ask(&notification).kind), (2, Acknowledgement));
    }
}

#[test]
fn a_registration_after_a_handshake_begins_a_new_session() {
    let cluster = Cluster::default();
    for run in 0..2 {
        let mut world = cluster.start(1, Lwm2m::default());
        world.restore(&cluster);
        world.shake_hands("d");
        world.wait(10_000);
        assert_eq!((world.post("rd?ep=d&lwm2m=1", ""), world.ends.len()), (CREATED, run));
    }
}

#[test]
fn auto_observe_goes_on_after_a_restart() {
    let (cluster, settings) = (Cluster::default(), || Lwm2m { auto_observe: AutoObserve::On, ..Lwm2m::default() });
    let mut world = cluster.start(1, settings());
    world.post("rd?ep=d&lwm2m=1", "</1/0>,</3/0>");
    let first = world.wait(2_000).remove(0);
    let mut world = cluster.start(1, settings());
    world.gateway.restore(vec![record_key("d")]);
    assert_eq!(paths(&world.received()), ["3/0"]);
    let notification = world.notification(Confirmable, first.header.token, 1);
    assert_eq!(world.ask(&notification).kind, Acknowledgement);
}

#[test]
fn a_record_of_format_1_is_read_and_a_damaged_one_is_ignored() {
    let body = b"\x01\x85\x83\x6d10.0.0.1:1000\x6c0.0.0.0:5683\x6810.0.0.1\x82\xf4\xf6\x84\x6d{\"lwm2m\":\"1\"}\x66/\n/3/0\x18\x3c\xf4\xf6\x80";
    assert_eq!(record_key("d"), "c4eafac0d");
    for length in 0..=body.len() {
        let (cluster, key) = (Cluster::default(), record_key("d"));
        let record =
            Record { key: key.clone(), left_ms: 9, home: 1, address: 0, written: 1, body: body[..length].into() };
        cluster.state().records.insert(key, record);
        let mut world = cluster.start(1, Lwm2m::default());
        world.restore(&cluster);
        assert_eq!(world.names().len(), usize::from(length == body.len()));
    }
}

/// The device `d` sleeps, and reads of these paths wait for it.
fn with_waiting_reads(paths: &[&str]) -> (Cluster, World) {
    let cluster = Cluster::default();
    let mut world = cluster.start(1, Lwm2m::default());
    assert_eq!(world.post("rd?ep=d&lwm2m=1.1&Q", "</3/0>"), CREATED);
    for path in paths {
        let [] = world.command("read", path);
    }
    (cluster, world)
}

/// Wakes the device by a request, answers all commands, and returns their paths.
fn commands_after(world: &mut World, uri: &str) -> Vec<String> {
    let request = world.request(POST, uri);
    world.deliver(&request);
    let mut commands = world.received().split_off(1);
    for answered in 0.. {
        let Some(answer) = commands.get(answered).map(|command| content(command, "1")) else { break };
        world.deliver(&answer);
        commands.extend(world.received());
        commands.extend(world.wait(100));
    }
    paths(&commands)
}

#[test]
fn waiting_commands_reach_their_device_once_through_any_later_gateway() {
    for (home, restores, uri) in [(1, true, "rd/d"), (2, false, "rd/d"), (1, true, NEW), (2, false, NEW)] {
        let (cluster, _) = with_waiting_reads(&["/3/0/1", "/3/0/2"]);
        let mut world = cluster.start(home, Lwm2m::default());
        if restores {
            world.restore(&cluster);
            assert!(world.wait(5_000).is_empty());
        }
        world.peer.port += 1;
        assert_eq!(commands_after(&mut world, uri), ["3/0/1", "3/0/2"], "{home} {uri}");
        assert!(world.losses.is_empty() && commands_after(&mut cluster.start(1, Lwm2m::default()), "rd/d").is_empty());
    }
}

#[test]
fn a_command_is_sent_only_when_the_store_has_forgotten_it() {
    let (cluster, mut world) = with_waiting_reads(&["/3/0/1", "/3/0/2"]);
    let update = world.request(POST, "rd/d");
    let [_, first] = world.send(&update);
    assert_eq!(commands_after(&mut cluster.start(2, Lwm2m::default()), "rd/d"), ["3/0/2"]);
    cluster.state().is_slow = true;
    let [] = world.send(&content(&first, "1"));
    assert!(world.wait(500).is_empty());
    cluster.state().is_slow = false;
    assert_eq!(paths(&world.wait(1)), ["3/0/2"]);
}

#[test]
fn a_burst_of_commands_shares_writes_and_a_stop_stores_the_rest() {
    let (cluster, mut world) = with_waiting_reads(&[]);
    let writes = cluster.state().writes;
    (0..50).for_each(|number| world.publish(&json!({"msgType": "read", "data": {"path": format!("/3/0/{number}")}})));
    world.event(world.session, Event::Ended(Reason::ServerShuttingDown));
    assert_eq!(cluster.state().writes - writes, 2);
    assert_eq!(commands_after(&mut cluster.start(1, Lwm2m::default()), "rd/d").len(), 50);
}

#[test]
fn stored_commands_expire_and_pass_to_no_other_mount_point_and_end_with_a_kick() {
    let (cluster, mut world) = with_waiting_reads(&["/3/0/1"]);
    let mut list = Vec::new();
    mqtt::Property::MessageExpiry(5).write(&mut list);
    let reboot = publication(r#"{"msgType":"execute","data":{"path":"/3/0/4"}}"#);
    let properties = mqtt::Properties::from_trusted_bytes(&list);
    world.event(world.session, Event::Message(mqtt::packet::Publish { properties, ..reboot }));
    let records = cluster.state().records.clone();
    for (mountpoint, down_ms, uri, sent) in
        [("", 4_000, "rd/d", 2), ("", 6_000, "rd/d", 1), ("other/", 0, "rd/d", 0), ("other/", 0, NEW, 0)]
    {
        cluster.state().records = records.clone();
        cluster.state().records.values_mut().for_each(|record| record.left_ms -= down_ms);
        let mut later = World { mountpoint, ..cluster.start(1, Lwm2m::default()) };
        assert_eq!((commands_after(&mut later, uri).len(), later.losses.len()), (sent, 2 - sent), "{down_ms} {uri}");
    }
    world.event(world.session, Event::Ended(Reason::AdministrativeAction));
    assert!(cluster.state().records.is_empty());
}

#[test]
fn commands_without_room_in_the_store_wait_in_memory_and_the_registration_stays() {
    for is_store_full in [true, false] {
        let (cluster, mut world) = with_waiting_reads(&["/3/0/1"]);
        let bytes = cluster.state().records[&record_key("d")].body.len();
        cluster.state().bytes_max = is_store_full.then_some(bytes);
        world.write(&"x".repeat(if is_store_full { 1 } else { 200_000 }));
        assert!(world.wait(1_000).is_empty() && world.losses.is_empty());
        assert_eq!(commands_after(&mut cluster.start(2, Lwm2m::default()), "rd/d"), ["3/0/1"]);
        let update = world.request(POST, "rd/d");
        let [_, read] = world.send(&update);
        let [] = world.send(&content(&read, "1"));
        assert_eq!(paths(&world.wait(100)), ["5/0/1"]);
    }
}
