//! The sessions of a `mosquitto.db` after `emqx import-mosquitto`. The script beside the sample database says what it contains.

use std::fs;

use crate::client::{Client, Connect, Level, Packet, prop};
use crate::node::{Node, copy_folder};
use crate::quorum::is_healthy;

const DATABASE: &[u8] = include_bytes!("../../crates/mosquitto/src/database/samples/2.0.db");

/// Returns a stopped node with an imported installation. Its second port has the mountpoint `site/`.
fn imported(groups: &str, database: &[u8]) -> Node {
    let node = Node::new();
    fs::write(node.conf(), include_str!("../../release/etc/emqx.conf")).expect("written");
    node.set("node.name", &node.name);
    node.set("node.cookie", "cookie-of-the-tests");
    node.set("mqtt.session_groups", groups);
    let (old, ports) = (node.root.join("old"), [node.port(0), node.port(1)]);
    fs::create_dir(&old).expect("made");
    fs::write(old.join("mosquitto.db"), database).expect("written");
    let conf = format!(
        "allow_anonymous true\npersistence true\npersistence_location {}\nlistener {} 127.0.0.1\nlistener {} 127.0.0.1\nmount_point site/\n",
        old.display(),
        ports[0],
        ports[1]
    );
    fs::write(old.join("mosquitto.conf"), conf).expect("written");
    node.emqx(&["import-mosquitto", "--yes", old.join("mosquitto.conf").to_str().expect("text")]).ok();
    node
}

fn resumed(connect: Connect) -> Client {
    let client = connect.keep().open();
    assert!(client.present);
    client
}

/// Returns the payloads before `end`. The messages `fleeting` expired ten minutes after the sample was made.
fn payloads(client: &mut Client) -> Vec<String> {
    let texts = std::iter::repeat_with(|| client.message().text()).take_while(|text| text != "end");
    texts.filter(|text| text != "fleeting").collect()
}

/// The exchanges that were open go on with their packet identifiers, and no message comes twice.
fn assert_exchanges_continue(node: &Node) {
    let mut slow = resumed(node.connect("slow").level(Level::V311));
    slow.acknowledge_by_hand();
    assert_eq!(slow.packet(), Packet::Pubrel { id: 1, code: 0 });
    node.client("last").publish("f", "end", 1);
    let sent = [(); 4].map(|()| slow.message()).map(|message| (message.text(), message.qos, message.dup, message.id));
    assert_eq!(sent[..2], [("sent2".into(), 2, true, 2), ("sent1".into(), 1, true, 3)]);
    assert_eq!((&*sent[2].0, &*sent[3].0), ("queued", "end"));

    // The publisher repeats its PUBLISH with the identifier 77, as if it had missed the PUBREC.
    let mut sender = resumed(node.connect("sender").level(Level::V311));
    sender.acknowledge_by_hand();
    sender.send_raw(b"\x3d\x11\0\x03a/4\0\x4dunreleased");
    assert_eq!(sender.packet(), Packet::Pubrec { id: 77, code: 0 });
    sender.ack(0x62, 77);
    assert_eq!(sender.packet(), Packet::Pubcomp { id: 77, code: 0 });
}

fn sessions_outlive_a_crash_and_their_first_node(groups: &str) {
    let mut nodes = [imported(groups, DATABASE), imported(groups, b""), imported(groups, b"")];
    nodes[0].start().kill();
    nodes[0].start().client("publisher").publish("a/5", "new", 1);
    for n in 1..3 {
        nodes[n].start();
        nodes[n].join(&nodes[0]);
    }
    is_healthy(&nodes);
    nodes[0].stop();
    let node = &nodes[1];
    assert_exchanges_continue(node);
    node.client("last").publish("a/6", "end", 1);
    node.client("last").publish("site/t/2", "end", 1);

    let mut plain = resumed(node.connect("plain").username("joe").level(Level::V311));
    assert_eq!(payloads(&mut plain), ["one", "same", "same", "unreleased", "new"]);
    let one = resumed(node.connect("modern").expiry(60)).message();
    assert_eq!((one.line(), one.qos, one.retain), ("a/1 one".into(), 2, true));
    assert_eq!((one.prop(0x0B), one.prop(prop::CONTENT_TYPE)), (Some(&[7][..]), Some(&b"\0\x0atext/plain"[..])));
    assert!(one.prop(prop::MESSAGE_EXPIRY).is_some());
    let mut tenant = resumed(Connect::new(([127, 0, 0, 1], node.port(1)).into(), "tenant").level(Level::V311));
    assert_eq!(tenant.lines_until("end"), ["t/1 mounted"]);
    assert_eq!(node.client("newcomer").subscribe("a/4", 1).message().line(), "a/4 unreleased");
}

#[test]
fn imported_sessions_outlive_a_crash_and_their_first_node() {
    sessions_outlive_a_crash_and_their_first_node("1");
}

#[test]
fn imported_sessions_reach_twelve_session_groups() {
    sessions_outlive_a_crash_and_their_first_node("12");
}

#[test]
fn a_first_start_that_is_interrupted_delivers_nothing_twice() {
    let mut node = imported("1", DATABASE);
    let (store, copy) = (node.root.join("data/store"), node.root.join("copy"));
    fs::create_dir(&copy).expect("made");
    copy_folder(&store, &copy);
    node.start().kill();
    // The Raft log has the sessions now, and the store does not know that.
    fs::remove_dir_all(&store).expect("removed");
    fs::rename(copy, store).expect("moved");
    node.start();
    assert_exchanges_continue(&node);
    node.client("last").publish("a/6", "end", 1);
    let mut plain = resumed(node.connect("plain").username("joe"));
    assert_eq!(payloads(&mut plain), ["one", "same", "same", "unreleased"]);
}
