//! The query for the owner of a session on another node.

use config::gateways::Kind;
use mqtt::Now;

use super::harness::{ConnectOptions, Harness, PERSISTENT, V5};
use crate::Gateway;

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
