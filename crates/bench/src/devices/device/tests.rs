//! A device sends again what it has to, and reports what only it can see.

use super::*;

const MESSAGE: Message = Message { flow: 0, number: 0 };

fn answer(kind: Ack, id: u16, reason: u8) -> Packet<'static> {
    Packet::Ack { kind, id, reason }
}

/// Connects anew. Forgets the earlier reports and bytes.
fn connect(device: &mut Device, session_present: bool) {
    device.step = Step::Greeting;
    device.greet(0, Instant::now());
    (device.out, device.reports) = Default::default();
    device.receive(Packet::ConnAck { session_present, reason: 0 }, Instant::now()).unwrap();
}

fn connected(spec: Spec) -> Device {
    let mut device = Device::new(spec, 0, Instant::now());
    connect(&mut device, false);
    device
}

fn publisher(spec: Spec, qos: u8) -> Device {
    let mut device = connected(spec);
    device.publish(Publication { message: MESSAGE, topic: "t".into(), qos, bytes: 100 }, Instant::now());
    device
}

fn hear(device: &mut Device, packet: Packet<'_>) -> Vec<Report> {
    device.reports.clear();
    device.receive(packet, Instant::now()).unwrap();
    device.reports.clone()
}

#[test]
fn each_step_of_an_exchange_is_repeated_in_the_same_session_and_given_up_with_it() {
    let mut device = publisher(Spec::new("p"), 2);
    let first = device.out.clone();
    connect(&mut device, true);
    assert_eq!((device.out[0], &device.out[1..]), (first[0] | DUP, &first[1..]));
    assert!(matches!(
        hear(&mut device, answer(Ack::PubRec, 1, 0))[..],
        [Report::Acknowledged { message: MESSAGE, .. }]
    ));
    connect(&mut device, true);
    assert_eq!(device.out, [0x62, 2, 0, 1]);
    let mut device = publisher(Spec::new("p"), 2);
    connect(&mut device, false);
    assert!(device.out.is_empty() && device.reports.contains(&Report::Abandoned));
}

#[test]
fn a_refused_message_is_given_up_unless_the_device_insists() {
    assert_eq!(hear(&mut publisher(Spec::new("p"), 1), answer(Ack::PubAck, 1, 0x97)), [Report::Refused]);
    let mut device = publisher(Spec { insists: true, ..Spec::new("p") }, 1);
    assert!(device.receive(answer(Ack::PubAck, 1, 0x97), Instant::now()).is_err());
    connect(&mut device, false);
    assert_eq!(device.out[0], 0x32 | DUP);
}

#[test]
fn a_device_subscribes_once_for_each_session_so_a_lost_subscription_shows() {
    let mut device = connected(Spec::new("s").subscribing("t", 1));
    assert!(device.receive(Packet::SubAck { id: SUBSCRIPTION, reasons: &[0x80] }, Instant::now()).is_err());
    assert_eq!(hear(&mut device, Packet::SubAck { id: SUBSCRIPTION, reasons: &[1] })[0], Report::Subscribed);
    connect(&mut device, true);
    assert!(device.out.is_empty() && device.step == Step::Ready);
    device.home = None;
    connect(&mut device, true);
    assert_eq!(device.out[0], 0x82, "the session of a stranded device may be an empty one");
}

#[test]
fn a_qos_2_message_is_delivered_again_only_after_its_release() {
    let (mut device, payload) = (connected(Spec::new("s")), MESSAGE.payload(1, 100));
    let publish =
        Packet::Publish { qos: 2, id: 7, retain: false, dup: false, topic: b"t", payload: payload.as_bytes() };
    let deliveries = [publish, publish, answer(Ack::PubRel, 7, 0), publish].map(|it| hear(&mut device, it).len());
    assert_eq!(deliveries, [1, 0, 0, 1]);
}

#[test]
fn a_foreign_payload_and_an_unexpected_puback_are_corrupt() {
    let foreign = Packet::Publish { qos: 1, id: 7, retain: false, dup: false, topic: b"t", payload: b"{}" };
    for packet in [foreign, answer(Ack::PubAck, 2, 0)] {
        assert!(matches!(hear(&mut publisher(Spec::new("p"), 1), packet)[..], [Report::Corrupt(_)]));
    }
}

#[test]
fn only_a_device_that_waits_for_an_answer_gives_up_a_silent_node() {
    let later = Instant::now() + Duration::from_secs(100);
    assert!(connected(Spec::new("idle")).run_timers(later));
    assert!(!publisher(Spec::new("p"), 1).run_timers(later));
    let mut device = connected(Spec { ping_after: Duration::from_secs(1), ..Spec::new("pinging") });
    assert!(device.run_timers(later) && device.out == [0xc0, 0]);
    assert!(!device.run_timers(later + Duration::from_secs(46)));
}
