//! Clients for which a gateway speaks.

use config::gateways::Kind;
use model::access::{Access, AclAnswer, AclSubject, Operation, Verdict};
use mqtt::gateway::{self, Control, EndReason, LossReason};
use mqtt::packet::Will;
use mqtt::{Now, Packet, Properties, QoS, Reason, Version};

use super::harness::{Conn, ConnectOptions, Harness, PERSISTENT, V5};
use super::storing::restart;
use crate::clients::gateway_clients::GATEWAY_PUBLISHERS_MAX;
use crate::{Completion, ConnectionEndCause, Gateway, PacketInput, Pressure};

const WITH_WILL: ConnectOptions<'_> = ConnectOptions { will: Some(("will", "first", 0)), ..V5 };

/// Connects the client `d`, and a watcher of all topics. Only MQTT-SN keeps the QoS of its messages.
fn connect(harness: &mut Harness, kind: Kind, options: ConnectOptions<'_>) -> (Conn, Conn) {
    let gateway = Some(Gateway::new(kind, if kind == Kind::Sn { 2 } else { 0 }));
    let device = harness.connect(0, "d", ConnectOptions { gateway, ..options });
    assert_eq!(harness.got(device), ["CONNACK success"]);
    (device, watch(harness))
}

fn watch(harness: &mut Harness) -> Conn {
    harness.zone = Default::default();
    let watcher = harness.connect(0, "w", ConnectOptions { keep_alive: 0, ..V5 });
    harness.got(watcher);
    harness.subscribe(watcher, "#", 1);
    watcher
}

fn control(harness: &mut Harness, device: Conn, control: Control<'_>) {
    let m = &mut harness.machines[0];
    m.shard.handle_gateway_control(device.conn, control, Now(harness.now), &mut m.driver);
}

fn set_will<'a>(topic: &'a str, text: &'a str) -> Control<'a> {
    let (payload, properties) = (text.as_bytes(), Properties::NONE);
    Control::SetWill(Some(Will { topic, payload, qos: QoS::AtMostOnce, retain: false, properties }))
}

fn authorize(topic: &str, access: gateway::Access) -> Control<'_> {
    Control::Authorize { packet_id: 4, topic, access }
}

/// Allows only QoS 0 on the topic `t` from this host. A back end decides about `remote`.
struct Narrow;

impl Access for Narrow {
    fn check_permission(&self, who: &AclSubject<'_>, operation: Operation, topic: &str) -> Verdict {
        let qos = operation.qos();
        if topic == "t" && qos == QoS::AtMostOnce && who.peer.ip().is_loopback() {
            Verdict::Allow
        } else {
            Verdict::Deny
        }
    }

    fn verdict_for_all_topics(&self, _: &AclSubject<'_>, _: Operation) -> Option<Verdict> {
        None
    }

    fn version(&self) -> u32 {
        1
    }

    fn needs_back_end(&self, _: &AclSubject<'_>, _: Operation, topic: &str) -> bool {
        topic == "remote"
    }
}

fn with_acl(kind: Kind) -> (Harness, Conn, Conn) {
    let mut harness = Harness::new(1, 1);
    harness.zone.enable_acl = true;
    let (device, watcher) = connect(&mut harness, kind, V5);
    harness.machines[0].shard.set_access(Box::new(Narrow));
    (harness, device, watcher)
}

#[test]
fn a_lowered_message_is_answered_with_the_true_reason_after_its_holds() {
    let (mut harness, device, watcher) = with_acl(Kind::Coap);
    harness.publish(device, "other", "denied", 1);
    harness.machines[0].driver.pressure = Pressure::Shed;
    harness.publish(device, "t", "shed", 1);
    let driver = &mut harness.machines[0].driver;
    (driver.pressure, driver.disk) = (Pressure::None, Completion::Later);
    harness.publish_only(device, "t", "held", 1, true);
    assert_eq!(harness.got(device), ["PUBACK 9 NOT_AUTHORIZED", "PUBACK 9 QUOTA_EXCEEDED"]);
    harness.settle();
    assert_eq!(harness.got(device), ["PUBACK 9 SUCCESS"]);
    assert_eq!(harness.got(watcher), ["PUBLISH t held q0"]);
    let stats = harness.machines[0].shard.stats();
    assert_eq!((stats.messages_qos0_received, stats.messages_qos1_received), (3, 0));
}

#[test]
fn packets_in_a_row_are_all_lowered_and_answered_also_under_a_new_zone() {
    for max_qos_allowed in [0, 2] {
        let mut harness = Harness::new(1, 1);
        harness.zone.max_qos_allowed = max_qos_allowed;
        let zone = harness.zone.clone();
        let (device, watcher) = connect(&mut harness, Kind::Stomp, V5);
        let m = &mut harness.machines[0];
        m.shard.set_zone(device.conn, zone.into(), &mut m.driver);
        let mut bytes = &b"\x32\x07\0\x01t\0\x01\0a\x32\x07\0\x01t\0\x02\0b"[..];
        while let Some(frame) = mqtt::frame(bytes, 100).unwrap() {
            let (packet, input) =
                (Packet::decode(Version::V5, &frame).unwrap(), PacketInput { bytes, packet: frame.length });
            bytes = &bytes[frame.length + m.shard.handle_packets(device.conn, packet, input, Now(0), &mut m.driver)..];
        }
        assert_eq!(harness.got(device), ["PUBACK 1 SUCCESS", "PUBACK 2 SUCCESS"]);
        assert_eq!(harness.got(watcher), ["PUBLISH t a q0", "PUBLISH t b q0"]);
    }
}

#[test]
fn the_keep_alive_is_listed_but_not_checked() {
    let mut harness = Harness::new(1, 1);
    harness.zone.server_keepalive = Some(5);
    let (device, _) = connect(&mut harness, Kind::Sn, V5);
    assert!(!harness.machines[0].shard.directory_mut().set_keep_alive("d", 1, Now(0)));
    harness.wait(3_600_000);
    assert_eq!(
        (harness.closed(device), harness.machines[0].shard.directory().client("d").unwrap().keepalive),
        (None, 60)
    );
}

#[test]
fn an_end_has_the_reason_of_4_4_and_publishes_the_will_at_most_once() {
    let cases = [
        (Kind::Sn, EndReason::Normal, "normal", 0),
        (Kind::Sn, EndReason::TimedOut, "keepalive_timeout", 1),
        (Kind::Sn, EndReason::Overslept, "asleep_timeout", 1),
        (Kind::Sn, EndReason::Shutdown, "server_shutting_down", 1),
        (Kind::Stomp, EndReason::ProtocolError, "frame_error", 1),
        (Kind::Lwm2m, EndReason::Normal, "deregister", 0),
    ];
    for (kind, end, word, wills) in cases {
        let mut harness = Harness::new(1, 1);
        let (device, watcher) = connect(&mut harness, kind, ConnectOptions { expiry: 1, ..WITH_WILL });
        control(&mut harness, device, Control::End(end));
        harness.lose(device);
        harness.wait(2_000);
        assert_eq!((harness.closed(device).unwrap().name(), harness.got(watcher).len()), (word, wills));
    }
}

#[test]
fn a_will_is_replaced_or_removed_and_an_invalid_one_changes_nothing() {
    let cases: [(_, &[&str]); 3] = [
        (set_will("new", "second"), &["PUBLISH d/new second q0"]),
        (Control::SetWill(None), &[]),
        (set_will("#", "second"), &["PUBLISH d/will first q1"]),
    ];
    for (request, expected) in cases {
        let mut harness = Harness::new(1, 1);
        harness.zone.mountpoint = Some("%c/".into());
        let (device, watcher) = connect(&mut harness, Kind::Sn, WITH_WILL);
        control(&mut harness, device, request);
        harness.lose(device);
        assert_eq!(harness.got(watcher), expected);
    }
}

#[test]
fn a_stored_session_has_its_protocol_and_its_last_will_and_address() {
    let mut harness = Harness::new(1, 1);
    let (device, _) = connect(&mut harness, Kind::Sn, ConnectOptions { will: WITH_WILL.will, ..PERSISTENT });
    control(&mut harness, device, set_will("will", "other"));
    control(&mut harness, device, set_will("will", "third"));
    harness.settle();
    control(&mut harness, device, Control::Moved(([127, 0, 0, 1], 7).into()));
    let mut harness = restart(&mut harness, 1);
    let watcher = watch(&mut harness);
    let client = harness.machines[0].shard.directory().client("d").unwrap();
    assert_eq!((client.protocol.name(), client.peer.port()), ("MQTT-SN", 7));
    harness.wait(5_000);
    assert_eq!(harness.payloads(watcher), ["third"]);
}

#[test]
fn the_acl_answers_a_gateway_by_the_present_address_of_its_client() {
    use gateway::Access::{Publish, Subscribe};
    let (mut harness, device, watcher) = with_acl(Kind::Coap);
    harness.subscribe(device, "t", 0);
    let moved = Control::Moved(([192, 0, 2, 1], 7).into());
    for request in [
        authorize("t", Publish),
        authorize("$share/g/t", Subscribe),
        authorize("+", Publish),
        moved,
        authorize("t", Publish),
    ] {
        control(&mut harness, device, request);
    }
    let reasons = ["SUCCESS", "SUCCESS", "TOPIC_NAME_INVALID", "NOT_AUTHORIZED"];
    assert_eq!(harness.got(device), reasons.map(|reason| format!("PUBACK 4 {reason}")));
    assert_eq!(
        (harness.got(watcher).len(), harness.machines[0].shard.directory().client("d").unwrap().subscriptions),
        (0, 0)
    );
}

#[test]
fn the_verdict_of_a_back_end_stays_with_a_new_will() {
    for (verdict, wills) in [(Verdict::Allow, 1), (Verdict::Deny, 0)] {
        let (mut harness, device, watcher) = with_acl(Kind::Sn);
        let (shard, request) = (&mut harness.machines[0].shard, set_will("remote", "x"));
        let (operation, topic) = shard.acl().missing_gateway_verdicts(device.conn, &request, Now(0)).remove(0);
        shard.acl().on_verdicts(
            device.conn,
            vec![AclAnswer { operation, topic, verdict, failure: None, source: None, back_end: None }],
        );
        assert_eq!(shard.acl().missing_gateway_verdicts(device.conn, &request, Now(0)), []);
        control(&mut harness, device, request);
        harness.wait(3_600_000);
        harness.lose(device);
        assert_eq!(harness.got(watcher).len(), wills);
    }
}

#[test]
fn a_drop_counts_for_its_client_and_only_a_gateway_may_report_it() {
    let mut harness = Harness::new(1, 1);
    let (device, watcher) = connect(&mut harness, Kind::Coap, V5);
    for conn in [device, watcher] {
        control(&mut harness, conn, Control::Dropped { topic: "t", qos: QoS::AtMostOnce, loss: LossReason::TooLarge });
    }
    let shard = &harness.machines[0].shard;
    assert_eq!(
        (
            shard.stats().delivery_dropped_too_large,
            shard.directory().client("d").unwrap().messages_out.dropped.too_large
        ),
        (1, 1)
    );
    assert_eq!(
        [device, watcher].map(|conn| harness.closed(conn)),
        [None, Some(ConnectionEndCause::Refused(Reason::ProtocolError))]
    );
}

#[test]
fn idle_devices_keep_no_caches_and_still_reach_their_subscribers() {
    let (mut harness, first, watcher) = with_acl(Kind::Coap);
    harness.subscribe(first, "t", 0);
    assert_eq!(harness.machines[0].shard.acl_cache("d", Now(harness.now)), Some(vec![]));
    harness.publish(first, "t", "before", 0);
    let gateway = Some(Gateway::new(Kind::Coap, 0));
    harness.zone.enable_acl = false;
    for number in 0..GATEWAY_PUBLISHERS_MAX {
        let device = harness.connect(0, &number.to_string(), ConnectOptions { gateway, ..V5 });
        harness.publish(device, "$unheard", "", 0);
    }
    let clients = &harness.machines[0].shard.clients;
    assert!(clients[clients.slot_of_conn(first.conn).unwrap()].publisher.is_none());
    harness.publish(first, "t", "after", 0);
    assert_eq!(harness.got(watcher), ["PUBLISH t before q0", "PUBLISH t after q0"]);
}
