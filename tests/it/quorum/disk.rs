//! Queued messages are on disk only: queues beyond the memory, compaction, catch-up, and damage.

use std::fs;
use std::path::PathBuf;

use super::*;

const MESSAGE_BYTES: usize = 200_000;

fn payload(number: u32) -> String {
    format!("<{number:08}>").repeat(MESSAGE_BYTES / 10)
}

pub fn publish_large(node: &Node, numbers: RangeInclusive<u32>) {
    let mut publisher = node.client("publisher");
    numbers.for_each(|number| publisher.publish("t", &payload(number), 1));
}

pub fn gets_large(client: &mut Client, numbers: impl Iterator<Item = u32>) {
    numbers.for_each(|number| assert!(client.message().payload == payload(number).as_bytes(), "message {number}"));
}

fn files(node: &Node) -> impl Iterator<Item = PathBuf> {
    node.journal_files().into_iter()
}

fn disk_use(node: &Node) -> u64 {
    files(node).flat_map(fs::metadata).map(|file| file.len()).sum()
}

/// Changes a bit of a message.
pub fn damage(node: &Node, number: u32) {
    let mark = format!("<{number:08}>");
    let hit = |path: &PathBuf| {
        let bytes = fs::read(path).ok()?;
        let at = bytes.windows(mark.len()).position(|window| window == mark.as_bytes())? + 1_000;
        let file = fs::File::options().write(true).open(path).ok()?;
        std::os::unix::fs::FileExt::write_all_at(&file, &[bytes[at] ^ 1], at as u64).ok()
    };
    assert!(files(node).any(|path| hit(&path).is_some()));
}

#[test]
fn a_queue_of_twice_the_memory_survives_crashes_reaches_late_nodes_and_leaves_no_files() {
    let small = |node: &Node| node.set("node.max_memory", "128MB");
    let mut nodes = quorum_with(3, small);
    absent(&nodes[0], "device", "t", 1);
    publish_large(&nodes[0], 1..=1_000);
    is_healthy(&nodes);
    nodes[2].kill();
    publish_large(&nodes[1], 1_001..=1_300);
    nodes.iter_mut().for_each(Node::kill);
    nodes.iter_mut().for_each(|node| _ = node.start());
    is_healthy(&nodes);
    assert!(disk_use(&nodes[2]) < 1_400 * MESSAGE_BYTES as u64, "it has got only what it had missed");
    nodes[1].kill();
    fs::remove_dir_all(nodes[1].root.join("data/replica")).expect("removed");
    nodes[1].start();
    is_healthy(&nodes);
    let mut client = resumed(&nodes[1], "device");
    gets_large(&mut client, 1..=1_300);
    until("the disks are free", || nodes.iter().all(|node| disk_use(node) < 20 << 20));
    assert!(nodes.iter().all(|node| !has_alarm(node, "sessions_damaged")));
}

#[test]
fn a_damaged_checkpoint_costs_a_single_node_nothing() {
    let node = &mut quorum(1)[0];
    absent(node, "device", "t", 1);
    publish_large(node, 1..=200);
    let damages: [fn(&mut Vec<u8>); 2] = [|bytes| bytes[40] ^= 1, Vec::clear];
    for (name, damage) in ["checkpoint-a", "checkpoint-b"].into_iter().zip(damages) {
        node.kill();
        let paths: Vec<_> = files(node).filter(|path| path.ends_with(name)).collect();
        assert!(!paths.is_empty());
        for path in paths {
            let mut bytes = fs::read(&path).expect("read");
            damage(&mut bytes);
            fs::write(path, bytes).expect("written");
        }
        node.start();
    }
    gets_large(&mut resumed(node, "device"), 1..=200);
}

#[test]
fn a_damaged_message_costs_a_single_node_only_that_one_and_an_alarm_says_so() {
    let node = &mut quorum(1)[0];
    absent(node, "device", "t", 1);
    publish_large(node, 1..=9);
    node.kill();
    damage(node, 3);
    node.start();
    until("the gap in the log is reported", || has_alarm(node, "sessions_recovered"));
    damage(node, 6);
    gets_large(&mut resumed(node, "device"), (1..=9).filter(|number| ![3, 6].contains(number)));
    until("the message is reported", || {
        has_alarm(node, "sessions_damaged") && has_alarm(node, "messages_dropped/damaged")
    });
}

#[test]
fn a_damaged_message_comes_from_another_node_and_is_repaired() {
    let nodes = quorum(2);
    // These ids are in the same one of twelve groups, so each disk has the message once.
    let ids = ["first", "other"];
    ids.into_iter().for_each(|id| absent(&nodes[0], id, "t", 1));
    publish_large(&nodes[0], 1..=5);
    for (node, id) in nodes.iter().zip(ids) {
        damage(node, 3);
        gets_large(&mut resumed(node, id), 1..=5);
        until("an alarm names the disk", || has_alarm(node, "sessions_damaged"));
    }
}

#[test]
fn many_consumers_that_return_at_once_do_not_load_their_queues_into_memory() {
    let node = &quorum_with(1, |node| node.set("node.max_memory", "128MB"))[0];
    let ids: Vec<String> = (0..50).map(|n| format!("device-{n}")).collect();
    ids.iter().for_each(|id| absent(node, id, "t", 1));
    publish_large(node, 1..=30);
    let mut clients: Vec<Client> = ids.iter().map(|id| resumed(node, id)).collect();
    (1..=30).for_each(|number| clients.iter_mut().for_each(|client| gets_large(client, number..=number)));
    let (_, peak) = crate::overload::resident(node);
    assert!(peak < 150 << 20, "{peak} bytes of memory for queues of 300 MB");
}

#[test]
fn a_new_copy_keeps_to_its_rate_and_shows_its_progress() {
    let mut nodes = quorum_with(3, |node| node.set("mqtt.session_move_rate", "2MB"));
    absent(&nodes[0], "device", "t", 1);
    publish_large(&nodes[0], 1..=100);
    nodes[2].kill();
    fs::remove_dir_all(nodes[2].root.join("data/replica")).expect("removed");
    let (others, new) = nodes.split_at_mut(2);
    let began = std::time::Instant::now();
    std::thread::scope(|scope| {
        scope.spawn(|| _ = new[0].start());
        until("the progress is shown", || others[0].ctl(&["durable", "status"]).out.contains("of a new copy of 19."));
    });
    is_healthy(&nodes);
    assert!(began.elapsed().as_secs() >= 5, "only 8 MB come at once");
    gets_large(&mut resumed(&nodes[2], "device"), 1..=100);
}
