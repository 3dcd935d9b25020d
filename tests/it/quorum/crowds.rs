//! Messages to many sessions.

use super::*;
use crate::overload::resident;

/// The log is written with ample memory, as release 0.3 would have taken it. One queue for each session would need 90 MB.
#[test]
fn a_node_whose_log_has_a_burst_of_broadcasts_starts_within_its_memory() {
    let (sessions, messages) = (500, 10_000);
    let mut node = quorum(1).remove(0);
    for number in 0..sessions {
        let mut client = device(&node, &format!("device-{number}"));
        client.subscribe("t", 1);
        client.close();
    }
    until("all are absent", || node.json(&["sessions", "end"])["sessions"] == sessions);
    let (before, mut publisher) = (resident(&node).1, node.client("publisher"));
    for first in (1..=messages).step_by(100) {
        assert_eq!(publisher.publish_burst("t", first..=first + 99), [0; 100]);
    }
    let threads = std::fs::read_dir(format!("/proc/{}/task", node.pid())).unwrap().flatten();
    let names: Vec<_> = threads.filter_map(|it| std::fs::read_to_string(it.path().join("comm")).ok()).collect();
    assert!(names.iter().any(|name| name.trim() == "replica"), "{names:?}");
    // The first start reads the log, and the second one a checkpoint.
    for end in [Node::kill, Node::stop] {
        end(&mut node);
        node.start();
        until("the node has all messages", || replica(&node)["queued"] == sessions * messages);
        let growth = resident(&node).1.saturating_sub(before);
        assert!(growth < 45 << 20, "{growth} bytes");
    }
    gets(&node, &mut resumed(&node, "device-7"), 1..=messages);
}
