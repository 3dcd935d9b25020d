//! Sessions in `memory` and `local` that move between nodes, or return from a disk.

use crate::harness::{Cluster, Config};
use crate::quorum::{absent, publish, resumed};

#[test]
fn a_moving_session_waits_for_the_messages_in_a_broken_lane() {
    for publisher in [0, 2] {
        let nodes = Cluster::with(3, Config::in_memory);
        absent(&nodes[1], "device", "t", 1);
        nodes[publisher].delay_lanes(8_000);
        nodes.break_lanes();
        publish(&nodes[publisher], 1..=1);
        let mut client = resumed(&nodes[0], "device");
        publish(&nodes[publisher], 2..=2);
        assert_eq!(client.texts(2), ["1", "2"]);
    }
}
