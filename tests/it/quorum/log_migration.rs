//! The migration of the session logs that release 0.6 has written with `local`, on two shards and until a kill.
//!
//! `publisher` has sent the numbers 1 to 4 to `t` with QoS 2 and the same packet identifiers, and has not released the last one.
//!
//! | session | subscription | state |
//! |---|---|---|
//! | `twice` | `t`, QoS 2 | 1 awaits its PUBCOMP, 2 its PUBREC; 3 and 4 are queued |
//! | `once` | `t`, QoS 1 | 1 and 2 await their PUBACK; 3 and 4 are queued |
//! | `member` | `$share/g/t` | all are queued |
//! | `expired` | `t` | had an expiry of one second |
//! | `sleeper` | | was connected, with a will for `wills` that has a long delay |
//! | `mourner` | `wills`, QoS 2 | |

use std::fs::File;
use std::process::Command;

use super::*;

fn unpacked(durability: &str) -> Node {
    let node = Node::new();
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/quorum/ae205be7/local.tar.gz");
    let mut tar = Command::new("tar");
    assert!(tar.args(["--no-same-owner", "-xf", archive, "-C"]).arg(&node.root).status().expect("tar runs").success());
    node.set("mqtt.session_durability", durability);
    node
}

fn next_packet(client: &mut Client) -> String {
    match client.packet() {
        Packet::Pubrel { id, .. } => format!("PUBREL {id}"),
        Packet::Publish(message) if message.dup => format!("{} again as {}", message.text(), message.id),
        Packet::Publish(message) => message.text(),
        other => panic!("{other:?}"),
    }
}

/// Each session has its state, and each message once.
fn check_sessions(node: &Node) {
    let mut publisher = resumed(node, "publisher");
    publisher.ack(0x62, 4);
    assert!(matches!(publisher.packet(), Packet::Pubcomp { id: 4, code: 0 }));
    publisher.publish("t", "5", 2);
    for (id, first) in [("twice", "PUBREL 1"), ("once", "1 again as 1")] {
        let mut client = resumed(node, id);
        assert_eq!(next_packet(&mut client), first, "{id}");
        // The answers to the client's PUBRECs may come between the messages.
        let messages = std::iter::repeat_with(|| next_packet(&mut client)).filter(|it| !it.starts_with("PUBREL"));
        assert_eq!(Vec::from_iter(messages.take(4)), ["2 again as 2", "3", "4", "5"], "{id}");
    }
    assert_eq!(resumed(node, "member").lines_until("5"), ["t 1", "t 2", "t 3", "t 4"]);
    // The end of a session publishes its will.
    node.client("sleeper").publish("wills", "end", 1);
    assert_eq!(resumed(node, "mourner").lines_until("end"), ["wills sleeper"]);
}

/// Starts the node, and kills it before this write. Returns false if it has begun to serve first.
fn dies_at_write(node: &Node, number: u32) -> bool {
    let path = node.root.join("log/dying");
    let mut command = node.command("emqx");
    command.env("DIE_AT_WRITE", number.to_string()).arg("foreground").stdout(File::create(&path).unwrap());
    let mut child = command.spawn().expect("the program can be run");
    let serves = || std::fs::read_to_string(&path).unwrap().contains(" is running now!");
    until("the node dies or serves", || serves() || child.try_wait().unwrap().is_some());
    child.kill().and_then(|()| child.wait()).expect("the node ends");
    !serves()
}

#[test]
fn the_first_start_adopts_the_sessions_and_no_later_one_brings_them_back() {
    let mut node = unpacked("local");
    node.start();
    until("the session with a short expiry ends", || replica(&node)["sessions"] == 6);
    check_sessions(&node);
    node.client("member").close();
    node.kill();
    node.start();
    assert!(!device(&node, "member").present && !device(&node, "expired").present);
}

#[test]
fn a_node_with_memory_has_the_sessions_for_one_run() {
    let mut node = unpacked("memory");
    check_sessions(node.start());
    node.kill();
    assert!(!device(node.start(), "twice").present);
}

#[test]
fn a_kill_before_any_write_of_the_migration_loses_and_repeats_nothing() {
    let mut kills = 0;
    loop {
        let mut node = unpacked("local");
        node.preload("dying_at_write");
        let has_died = dies_at_write(&node, kills + 1);
        println!("write {}", kills + 1);
        check_sessions(node.start());
        if !has_died {
            break;
        }
        kills += 1;
    }
    // The store gets two records and the deletion, and the Raft log two steps of the adoption.
    assert!(kills >= 5, "only {kills} writes were seen");
}
