//! The query for the owner of a session on another node.

use config::gateways::Kind;
use mqtt::Now;

use super::harness::{ConnectOptions, Harness, PERSISTENT, V5};
use crate::Gateway;
use crate::sessions::handoff::migration::HandoffMessage;

fn device() -> ConnectOptions<'static> {
    ConnectOptions { gateway: Some(Gateway::new(Kind::Lwm2m, 0)), ..V5 }
}

#[test]
fn a_check_ends_with_its_connection_its_time_or_the_stop() {
    let mut harness = Harness::new(2, 1);
    harness.connect(0, "id", PERSISTENT);
    harness.cut = true;
    let [closed, late] = [(); 2].map(|()| harness.connect_only(1, "id", device()));
    harness.lose(closed);
    harness.wait(15_000);
    assert_eq!(harness.got(closed), [""; 0]);
    assert_eq!(harness.got(late), ["CONNACK server_unavailable"]);
    let stopped = harness.connect_only(1, "id", device());
    let m = &mut harness.machines[1];
    m.shard.drain(Now(harness.now), &mut m.driver);
    assert_eq!(harness.got(stopped), ["CONNACK server_unavailable"]);
}

#[test]
fn an_earlier_release_takes_the_query_for_an_outdated_request_and_its_answer_admits() {
    let mut harness = Harness::new(2, 1);
    let first = harness.connect(0, "id", V5);
    let query = HandoffMessage::AskAs { discard: false, stamp: Default::default(), claimant: b"names" };
    let old = HandoffMessage::Ask { discard: false, stamp: Default::default() }.encode("id", 1);
    assert!(query.encode("id", 1).starts_with(&old));

    let second = harness.connect_only(1, "id", device());
    let (from, now) = (harness.destination(1, 0), Now(harness.now));
    let m = &mut harness.machines[1];
    m.shard.receive_handoff(from, &HandoffMessage::Give(None).encode("id", 1), now, &mut m.driver);
    harness.settle();
    assert_eq!(harness.got(second), ["CONNACK success"]);
    assert!(harness.closed(first).is_some());
}
