//! Data directories that release 9598d99 has written in each mode. They have a retained and a delayed message. The sessions `device`
//! (`t`, QoS 2) and `member` (`$share/g/t`) are absent, and the numbers 1 to 4 wait for them.

use std::process::Command;

use super::*;

fn upgraded(written_with: &str, durability: &str) -> Node {
    let mut node = Node::new();
    let archive = format!("{}/tests/it/quorum/9598d99/{written_with}.tar.gz", env!("CARGO_MANIFEST_DIR"));
    let mut tar = Command::new("tar");
    assert!(tar.args(["--no-same-owner", "-xf", &archive, "-C"]).arg(&node.root).status().expect("tar runs").success());
    node.set("mqtt.session_durability", durability);
    crate::delayed::switch_on(&node);
    node.start();
    for (topic, text) in [("kept", "retained"), ("late", "delayed")] {
        assert_eq!(node.client("reader").subscribe(topic, 1).message().text(), text);
    }
    node
}

#[test]
fn the_data_of_a_node_with_sessions_in_memory_opens() {
    assert!(!device(&upgraded("memory", "quorum"), "device").present);
}

#[test]
fn sessions_on_disk_open_whole_and_survive_the_next_crash() {
    for (written_with, durability) in [("local", "local"), ("local", "quorum"), ("quorum", "quorum")] {
        let mut node = upgraded(written_with, durability);
        until("the log has the sessions", || replica(&node)["queued"] == 8);
        assert!(!has_alarm(&node, "sessions_recovered"));
        publish(&node, 5..=6);
        node.kill();
        node.start();
        for id in ["device", "member"] {
            assert_eq!(resumed(&node, id).lines_until("6"), ["t 1", "t 2", "t 3", "t 4", "t 5"], "{written_with}");
        }
    }
}

#[test]
fn a_second_upgrade_after_a_rollback_to_the_old_files_loses_nothing_of_the_time_between() {
    let mut node = upgraded("quorum", "quorum");
    absent(&node, "later", "t", 1);
    publish(&node, 5..=6);
    // The import reads this for a while, and the node serves meanwhile.
    absent(&node, "archive", "large", 1);
    (0..50).for_each(|_| node.client("bulk").publish("large", &"x".repeat(900_000), 1));
    node.stop();
    let backups = node.root.join("data/backup").read_dir().expect("a backup").flatten();
    let old = backups.map(|backup| backup.path().join("replica")).find(|old| old.exists());
    crate::node::copy_folder(&old.expect("the old files"), &node.root.join("data/replica"));
    publish(node.start(), 7..=7);
    let mut client = resumed(&node, "later");
    let mut got = [(); 3].map(|()| client.message().text());
    got.sort();
    assert_eq!(got, ["5", "6", "7"]);
}
