//! Wills when their node fails or stops.

use super::*;

/// Longer than the time between the loss of a node and its wills.
const QUIET_MS: u64 = 9_000;

/// Connects to the first node with a clean session, and waits until the will is in all journals.
fn with_will(nodes: &Cluster, id: &str) -> Client {
    let topic = format!("wills/{id}");
    let client = nodes[0].connect(id).will(&topic, "gone").open();
    nodes.until("all journals have the will", || nodes.iter().all(|node| node.journal_has(&topic)));
    client
}

/// The sorted topics of so many messages, behind which no other one comes.
#[track_caller]
fn topics(client: &mut Client, count: usize) -> Vec<String> {
    let mut all: Vec<_> = (0..count).map(|_| client.message().topic).collect();
    all.extend(client.message_within(QUIET_MS).map(|message| message.topic));
    all.sort();
    all
}

/// The topics of the next messages, each with the whole seconds from now to its arrival.
fn arrivals<const N: usize>(nodes: &Cluster, client: &mut Client) -> [String; N] {
    let began = nodes.now();
    [(); N].map(|()| format!("{} after {} s", client.message().topic, (nodes.now() - began) / 1_000))
}

#[test]
fn clients_of_a_dead_node_get_their_wills_unless_they_have_left_or_returned() {
    let nodes = quorum(3);
    absent(&nodes[1], "archive", "wills/#", 1);
    with_will(&nodes, "left").close();
    nodes.wait(100);
    let _clients = ["back", "persistent", "dead"].map(|id| with_will(&nodes, id));
    let mut wills = watcher(&nodes[1], "wills/#");
    nodes[0].kill();
    let _returned = [nodes[2].client("back"), device(&nodes[2], "persistent")];
    assert_eq!(topics(&mut wills, 1), ["wills/dead"]);
    assert_eq!(topics(&mut resumed(&nodes[2], "archive"), 1), ["wills/dead"]);
}

#[test]
fn a_single_node_publishes_each_will_once_after_a_stop_and_after_a_crash() {
    let nodes = quorum(1);
    absent(&nodes[0], "archive", "wills/#", 1);
    let _client = with_will(&nodes, "stopped");
    nodes[0].stop();
    nodes[0].start();
    let _clients = ["back", "dead"].map(|id| with_will(&nodes, id));
    nodes[0].kill();
    nodes[0].start().client("back").close();
    assert_eq!(topics(&mut resumed(&nodes[0], "archive"), 2), ["wills/dead", "wills/stopped"]);
}

#[test]
fn the_will_of_an_evicted_client_outlives_its_short_session_and_a_crash_of_the_other_node() {
    let nodes = quorum_with(2, |config| config.stop_will_delay_secs = 3);
    absent(&nodes[1], "archive", "wills/#", 1);
    let _client = nodes[0].connect("short").expiry(1).will("wills/short", "gone").open();
    nodes[0].stop();
    nodes[1].kill();
    nodes[1].start();
    assert_eq!(topics(&mut resumed(&nodes[1], "archive"), 1), ["wills/short"]);
}

#[test]
fn a_node_that_returns_late_disconnects_the_clients_whose_wills_were_published() {
    for count in [3, 2] {
        let nodes = quorum_with(count, |config| {
            config.alone_after_ms = Some(2_000);
            // Only an undivided pair goes on alone.
            if count == 2 {
                config.undivided();
            }
        });
        let (mut client, mut wills) = (with_will(&nodes, "cut"), watcher(&nodes[1], "wills/#"));
        nodes[0].freeze();
        assert_eq!(topics(&mut wills, 1), ["wills/cut"]);
        nodes[0].thaw();
        assert_eq!(client.ended(), Some(Reason::ServerBusy));
        assert!(topics(&mut wills, 0).is_empty());
    }
}

#[test]
fn a_node_that_returns_in_time_keeps_its_clients_and_their_wills() {
    let nodes = quorum(3);
    let _sign = nodes[0].connect("sign").expiry(600).will("wills/sign", "lost").open();
    let (mut client, mut wills) = (with_will(&nodes, "slow"), watcher(&nodes[1], "wills/#"));
    nodes[0].freeze();
    // The will of a replicated session comes sooner, and shows that the log has lost the node.
    assert_eq!(wills.message().topic, "wills/sign");
    nodes[0].thaw();
    assert_eq!(wills.message_within(QUIET_MS), None);
    client.ping();
}

#[test]
fn a_disconnect_from_behind_a_split_removes_a_will_that_still_waits() {
    let nodes = quorum(3);
    let open =
        |id: &str, delay| nodes[0].connect(id).expiry(600).will(&format!("wills/{id}"), "").will_delay(delay).open();
    let (_sign, polite, dropped, _staying) =
        (open("sign", 0), open("polite", 6), open("dropped", 6), open("staying", 6));
    let mut wills = watcher(&nodes[1], "wills/#");
    nodes.cut(&[0]);
    polite.close();
    drop(dropped);
    // This will shows that the log has lost the node.
    assert_eq!(wills.message().topic, "wills/sign");
    nodes.heal();
    assert_eq!(topics(&mut wills, 2), ["wills/dropped", "wills/staying"]);
}

#[test]
fn wills_and_the_end_of_a_session_come_once_although_their_node_is_dead() {
    let nodes = quorum(3);
    absent(&nodes[0], "durable", "t", 1);
    let mut clean = watcher(&nodes[1], "t");
    let with_will = |id: &str| nodes[0].connect(id).will("t", id);
    let _connected = [
        with_will("1").expiry(600).open(),
        with_will("2").expiry(600).will_delay(3).open(),
        with_will("3").expiry(4).will_delay(600).open(),
        with_will("back").expiry(600).will_delay(3).open(),
    ];
    nodes[0].kill();
    let _back = resumed(&nodes[2], "back");
    assert_eq!(clean.texts(3), ["1", "2", "3"]);
    nodes[0].start();
    gets(&nodes[0], &mut resumed(&nodes[0], "durable"), 1..=3);
    assert_eq!(clean.message().text, "end");
    assert!(!device(&nodes[0], "3").is_present);
}

#[test]
fn the_wills_of_a_dead_node_come_at_their_times() {
    for (dead, is_silent) in [(0, false), (1, false), (0, true), (1, true)] {
        let nodes = quorum(3);
        let with_will = |id: &str| nodes[dead].connect(id).will(id, "gone");
        let _clients = [
            with_will("persistent").expiry(600).open(),
            with_will("clean").open(),
            with_will("delayed").expiry(600).will_delay(20).open(),
        ];
        let mut wills = watcher(&nodes[2], "+");
        nodes.wait(100);
        let began = nodes.now();
        if is_silent {
            nodes[dead].freeze()
        } else {
            nodes[dead].kill()
        }
        // The Raft group loses a dead node after a second.
        let (earliest, latest) = if is_silent { (SILENT_MIN_MS, SILENT_MS) } else { (1_000, 1_000) };
        for (topic, wait) in [("persistent", 2_000), ("clean", 7_000), ("delayed", 20_000)] {
            assert_eq!(wills.message().topic, topic);
            let took = nodes.now() - began;
            assert!((earliest + wait - 250..latest + wait + 1_000).contains(&took), "{topic} after {took} ms");
        }
        assert!(topics(&mut wills, 0).is_empty());
    }
}

#[test]
fn the_will_of_a_client_that_a_stop_has_evicted_waits_for_its_return() {
    let nodes = Cluster::new(3);
    let with_will = |node: &Node, id: &str| node.connect(id).will(id, "gone");
    let _clients = ["back", "away"].map(|id| with_will(&nodes[0], id).expiry(600).open());
    let _clean = ["clean-back", "clean-away"].map(|id| with_will(&nodes[0], id).open());
    let mut wills = watcher(&nodes[2], "+");
    let began = nodes.now();
    nodes[0].stop();
    nodes.wait(began + 9_000 - nodes.now());
    let _returned = [with_will(&nodes[1], "back").expiry(600).open(), with_will(&nodes[1], "clean-back").open()];
    let mut got = arrivals::<2>(&nodes, &mut wills);
    got.sort();
    assert_eq!(got, ["away after 1 s", "clean-away after 1 s"]);
    assert!(topics(&mut wills, 0).is_empty());
}

/// A stop causes an election too, and evicts its clients during it.
#[test]
fn a_connect_does_not_overtake_the_end_of_the_last_connection_during_an_election() {
    let nodes = Cluster::new(3);
    let connect = |node: usize, id: &str| nodes[node].connect(id).will(id, "gone").expiry(600).keep();
    let first = [connect(1, "a").open(), connect(2, "b").open()];
    let mut wills = watcher(&nodes[2], "+");
    nodes[0].kill();
    nodes.until("no node has a leader", || nodes[1..].iter().all(|node| node.replica().is_waiting));
    first.into_iter().for_each(Client::close);
    let _second = [connect(2, "a").send(), connect(1, "b").send()];
    assert_eq!(topics(&mut wills, 0), [""; 0]);
    assert!([(2, "a"), (1, "b")].iter().all(|(node, id)| nodes[*node].show(id).is_some_and(|it| it.connected)));
}

#[test]
fn the_retained_will_of_a_dead_node_is_on_all_nodes_until_its_device_returns() {
    for expiry in [0, 600] {
        let nodes = Cluster::new(3);
        let online = |node: &Node| {
            let mut device = node.connect("device").expiry(expiry).retained_will("state", "offline").open();
            device.retain("state", "online");
            device
        };
        let states = || nodes.iter().map(|node| watcher(node, "state").message().text).collect::<Vec<_>>();
        let (_first, mut live) = (online(&nodes[0]), watcher(&nodes[1], "state"));
        nodes.wait(100);
        nodes[0].kill();
        assert_eq!(live.texts(2), ["online", "offline"]);
        nodes[0].start();
        assert_eq!(states(), ["offline"; 3]);
        let _second = online(&nodes[2]);
        nodes.wait(QUIET_MS);
        assert_eq!(states(), ["online"; 3]);
    }
}

#[test]
fn a_merge_keeps_the_wills_of_clean_sessions_whose_node_has_crashed() {
    for (crashes, returns) in [(true, false), (true, true), (false, false)] {
        let nodes = Cluster::with(2, Config::undivided);
        absent(&nodes[0], "monitor", "wills/#", 1);
        nodes.cut(&[1]);
        nodes.until("both nodes go on alone", || nodes.iter().all(|node| node.replica().group.voters == [node.key()]));
        let _clients = [(0, "a"), (1, "b")].map(|(n, id)| {
            absent(&nodes[n], &format!("user-{id}"), "t", 1);
            nodes[n].connect(id).will(&format!("wills/{id}"), "gone").open()
        });
        nodes.wait(1_000);
        nodes.iter().filter(|_| crashes).for_each(Node::kill);
        nodes.heal();
        if crashes {
            nodes.start_all();
        }
        let _returned = returns.then(|| [nodes[0].client("a"), nodes[1].client("b")]);
        nodes.is_healthy();
        nodes.wait(15_000);
        let expected: &[&str] = if crashes && !returns { &["wills/a", "wills/b"] } else { &[] };
        assert_eq!(topics(&mut resumed(&nodes[0], "monitor"), expected.len()), expected);
    }
}

#[test]
fn a_stalled_will_does_not_get_the_next_connect_refused() {
    let nodes = Cluster::new(3);
    absent(&nodes[0], "archive", "wills/#", 1);
    let old = with_will(&nodes, "device");
    nodes.iter().for_each(Node::hold_syncs);
    drop(old);
    nodes.wait(100);
    assert_eq!(nodes[1].connect("device").answer(), Reason::Success);
}
