//! Devices with a retained will "offline" that publish a retained "online" after each connect.

use super::*;

/// Longer than any will of these stories waits.
const SETTLE_MS: u64 = 20_000;

/// A cluster that outlives the loss of one node. Only an undivided pair does that.
fn surviving(count: usize) -> Cluster {
    Cluster::with(count, |config| {
        if count == 2 {
            config.undivided();
        }
    })
}

#[track_caller]
fn online(node: &Node, id: &str, expiry: u32) -> Client {
    let mut device = node.connect(id).expiry(expiry).retained_will("state", "offline").open();
    device.retain("state", "online");
    device
}

#[track_caller]
fn all_show(nodes: &Cluster, expected: &str, story: &str) {
    nodes.wait(SETTLE_MS);
    for node in nodes.iter().filter(|node| node.runs()) {
        assert_eq!(watcher(node, "state").message().text, expected, "{story}");
    }
}

#[test]
fn a_will_replaces_no_value_from_after_the_end_of_its_node() {
    type Ending = fn(&Node);
    let ends: [(&str, Ending); 4] = [
        ("stop", Node::stop),
        ("kill", Node::kill),
        ("silence", Node::freeze),
        ("restart", |node| {
            node.kill();
            node.start();
        }),
    ];
    for (name, end) in ends {
        for (count, dead, expiry, returns) in [2, 3]
            .into_iter()
            .flat_map(|count| (0..8).map(move |bits| (count, bits & 1, (bits as u32 >> 1 & 1) * 600, bits & 4 != 0)))
        {
            let nodes = surviving(count);
            let mut old = nodes[dead].connect("old").expiry(expiry).retained_will("state", "offline").open();
            nodes.wait(3_000);
            old.retain("state", "online");
            end(&nodes[dead]);
            nodes.wait(5);
            let _new = returns.then(|| online(&nodes[1 - dead], "new", 0));
            nodes.wait(SETTLE_MS);
            let shown = watcher(&nodes[1 - dead], "state").message().text;
            let expected = if returns { "online" } else { "offline" };
            assert_eq!(shown, expected, "{name} of node {dead} of {count}, expiry {expiry}");
        }
    }
}

#[test]
fn a_single_node_shows_the_devices_that_have_not_returned_after_a_crash_as_offline() {
    for (expiry, returns) in [(0, false), (0, true), (600, false), (600, true)] {
        let nodes = Cluster::new(1);
        let _old = online(&nodes[0], "old", expiry);
        nodes.wait(1_000);
        nodes[0].kill();
        nodes[0].start();
        let _new = returns.then(|| online(&nodes[0], "new", expiry));
        all_show(&nodes, if returns { "online" } else { "offline" }, &format!("expiry {expiry}"));
    }
}

#[test]
fn two_nodes_that_have_both_crashed_show_only_the_devices_as_online_that_have_returned() {
    for (is_split, returns) in [(false, false), (false, true), (true, false), (true, true)] {
        let nodes = surviving(2);
        let mut old = nodes[1].connect("old").retained_will("state", "offline").open();
        nodes.wait(3_000);
        old.retain("state", "online");
        nodes.wait(100);
        nodes.iter().for_each(Node::kill);
        if is_split {
            nodes.cut(&[0]);
        }
        nodes[1].start();
        let _new = returns.then(|| online(&nodes[1], "new", 0));
        nodes.wait(100);
        nodes[0].start();
        nodes.wait(SETTLE_MS);
        nodes.heal();
        all_show(&nodes, if returns { "online" } else { "offline" }, &format!("split: {is_split}"));
    }
}

#[test]
fn a_will_replaces_no_value_that_a_lane_brings_before_its_node_counts_as_back() {
    for (expiry, split_ms) in [0, 600].into_iter().flat_map(|it| (2_000..8_000).step_by(250).map(move |ms| (it, ms))) {
        let nodes = surviving(2);
        let _monitor = watcher(&nodes[1], "state");
        let _first = online(&nodes[0], "device", expiry);
        nodes.wait(500);
        nodes.cut(&[0]);
        nodes.wait(1_300);
        let mut second = nodes[0].connect("device").send();
        second.retain_at_most_once("state", "back");
        nodes.wait(split_ms);
        nodes.heal();
        all_show(&nodes, "back", &format!("expiry {expiry}, {split_ms} ms"));
    }
}

#[test]
fn a_will_whose_end_the_raft_log_has_missed_replaces_no_later_value() {
    for new_at in [1, 2] {
        let nodes = Cluster::new(3);
        let old = online(&nodes[2], "old", 0);
        nodes.wait(1_000);
        // The node is cut off before its shard has sent the end of the connection.
        drop(old);
        let mut new = nodes[new_at].connect("new").open();
        new.retain("state", "online");
        nodes.cut(&[2]);
        nodes.wait(SETTLE_MS);
        assert_eq!(watcher(&nodes[0], "state").message().text, "online", "on node {new_at}");
    }
}

#[test]
fn a_will_replaces_no_value_of_the_next_connection_that_has_come_through_a_third_node() {
    for (returns, restarts) in [(false, false), (true, false), (true, true)] {
        let nodes = Cluster::with(3, Config::undivided);
        let [left, next] = [1, 2].map(|step| (nodes.leader() + step) % 3);
        let old = online(&nodes[left], "device", 0);
        if restarts {
            nodes[next].stop();
        }
        nodes.cut_link(left, next);
        nodes.until("the two have lost each other", || nodes[left].running_members() == 2);
        if restarts {
            nodes[next].start();
        }
        let mut device = returns.then(|| nodes[next].connect("device").retained_will("state", "offline").open());
        device.as_mut().unwrap_or(&mut nodes[next].client("back-end")).retain("state", "back");
        nodes.until("the value has arrived", || watcher(&nodes[left], "state").message().text == "back");
        drop(old);
        all_show(&nodes, if returns { "back" } else { "offline" }, &format!("{returns}, restarts: {restarts}"));
    }
}

#[test]
fn a_will_replaces_no_value_of_the_next_connection_on_a_node_that_its_own_has_never_reached() {
    let nodes = Cluster::with(3, Config::undivided);
    let [left, next] = [1, 2].map(|step| (nodes.leader() + step) % 3);
    nodes[left].kill();
    nodes.cut_link(left, next);
    nodes[left].start();
    let old = online(&nodes[left], "device", 0);
    let mut device = nodes[next].connect("device").retained_will("state", "offline").open();
    device.retain("state", "back");
    nodes.until("the value has arrived", || watcher(&nodes[left], "state").message().text == "back");
    drop(old);
    all_show(&nodes, "back", "");
}

#[test]
fn a_will_replaces_a_value_with_its_client_id_from_a_node_whose_claims_are_known() {
    let nodes = Cluster::new(3);
    nodes[2].kill();
    let device = online(&nodes[0], "device", 0);
    nodes[1].retain_as("device", "state", "set by the API");
    nodes.until("the value has arrived", || watcher(&nodes[0], "state").message().text == "set by the API");
    drop(device);
    all_show(&nodes, "offline", "");
}

#[test]
fn an_announcement_that_a_cut_off_node_reads_late_replaces_no_later_one() {
    let nodes = Cluster::with(3, Config::undivided);
    let (leader, other) = (nodes.leader(), (nodes.leader() + 1) % 3);
    absent(&nodes[other], "monitor", "state", 1);
    let _first = online(&nodes[leader], "device", 600);
    // The connection is not read until all nodes have applied the will of the first one.
    nodes.delay_frames(other, leader);
    let mut second = nodes[leader].connect("device").expiry(600).retained_will("state", "offline").open();
    second.retain_at_most_once("state", "old");
    nodes.cut(&[leader]);
    nodes.wait(300);
    let mut third = nodes[other].client("device-again");
    third.retain("state", "new");
    nodes.wait(SETTLE_MS);
    assert_eq!(watcher(&nodes[leader], "state").message().text, "old");
    nodes.release_frames();
    nodes.heal();
    all_show(&nodes, "new", "");
}

#[test]
fn the_will_of_a_dead_node_replaces_an_earlier_value_from_another_node() {
    let nodes = Cluster::new(3);
    let _device = nodes[1].connect("device").retained_will("state", "offline").open();
    nodes.wait(3_000);
    nodes[2].client("back-end").retain("state", "online");
    nodes.wait(1_000);
    nodes[1].kill();
    all_show(&nodes, "offline", "");
}

#[test]
fn a_will_with_a_delay_keeps_the_time_of_its_connection() {
    for is_in_memory in [false, true] {
        for is_replaced in [false, true] {
            let nodes = Cluster::with(2, |config| {
                if is_in_memory {
                    config.in_memory();
                }
            });
            let mut old = nodes[0].connect("old").expiry(600).will_delay(5).retained_will("state", "offline").open();
            old.retain("state", "online");
            drop(old);
            nodes.wait(1);
            let _new = is_replaced.then(|| online(&nodes[1], "new", 0));
            all_show(&nodes, if is_replaced { "online" } else { "offline" }, &format!("memory: {is_in_memory}"));
        }
    }
}

#[test]
fn a_takeover_leaves_a_device_online_whichever_node_is_slow() {
    for (slow, old_at, new_at) in (0..27).map(|n| (n % 3, n / 3 % 3, n / 9)) {
        let nodes = Cluster::new(3);
        let _old = online(&nodes[old_at], "device", 600);
        nodes[slow].slow_syncs(30);
        let _new = online(&nodes[new_at], "device", 600);
        nodes.wait(500);
        for node in nodes.iter() {
            assert_eq!(watcher(node, "state").message().text, "online", "{slow} {old_at} {new_at}");
        }
    }
}

#[test]
fn a_will_is_retained_although_the_leader_dies_when_it_is_due() {
    let nodes = Cluster::new(3);
    let device = online(&nodes[1], "device", 600);
    nodes[0].hold_syncs();
    drop(device);
    nodes.wait(50);
    nodes[0].kill();
    all_show(&nodes, "offline", "");
}

#[test]
fn a_client_whose_will_was_published_behind_a_split_is_disconnected_once() {
    for (at, expiry, restarts) in (0..8).map(|bits| (bits & 1, (bits as u32 >> 1 & 1) * 600, bits & 4 != 0)) {
        let (nodes, story) = (surviving(2), format!("node {at}, expiry {expiry}, restart: {restarts}"));
        let mut device = online(&nodes[at], "device", expiry);
        nodes.wait(1_000);
        nodes.cut(&[0]);
        nodes.wait(SETTLE_MS);
        if restarts {
            nodes[1 - at].kill();
            nodes[1 - at].start();
            nodes.wait(SETTLE_MS);
        }
        assert_eq!(watcher(&nodes[1 - at], "state").message().text, "offline", "{story}");
        nodes.heal();
        assert_eq!(device.ended(), Some(Reason::ServerBusy), "{story}");
        nodes.wait(3_000);
        let mut device = online(&nodes[at], "device", expiry);
        all_show(&nodes, "online", &story);
        device.ping();
    }
}

#[test]
fn a_will_from_before_a_split_is_noticed_follows_no_announcement() {
    for count in [2, 3] {
        let nodes = surviving(count);
        let old = online(&nodes[1], "device", 0);
        let mut near = watcher(&nodes[0], "state");
        nodes.wait(1_000);
        nodes.cut(&[1]);
        drop(old);
        nodes.wait(SETTLE_MS);
        let mut new = online(&nodes[0], "device", 0);
        nodes.wait(1_000);
        nodes.heal();
        // The subscribers of the other side have seen the will last.
        assert_eq!(new.ended(), Some(Reason::ServerBusy), "{count} nodes");
        let seen = Vec::from_iter(std::iter::from_fn(|| near.message_within(5_000)));
        assert_eq!(seen.last().map(|message| message.text.as_str()), Some("online"), "{count} nodes");
    }
}

#[test]
fn a_persistent_subscriber_ends_with_the_true_state_of_a_device_after_a_merge() {
    for (at, expiry, returns) in (0..8).map(|bits| (bits & 1, (bits as u32 >> 1 & 1) * 600, bits & 4 != 0)) {
        let nodes = surviving(2);
        absent(&nodes[0], "archive", "state", 1);
        let mut device = online(&nodes[at], "device", expiry);
        nodes.wait(1_000);
        nodes.cut(&[0]);
        nodes.wait(SETTLE_MS);
        // Both histories serve a client, so that one of them is imported.
        nodes.iter().for_each(|node| absent(node, "other", "t", 1));
        nodes.heal();
        assert_eq!(device.ended(), Some(Reason::ServerBusy));
        let mut device = returns.then(|| online(&nodes[at], "device", expiry));
        nodes.wait(SETTLE_MS);
        device.iter_mut().for_each(Client::ping);
        let mut archive = resumed(&nodes[0], "archive");
        let last = std::iter::from_fn(|| archive.message_within(1_000)).last().expect("a message");
        assert_eq!(last.text, if returns { "online" } else { "offline" }, "node {at}, expiry {expiry}");
    }
}

#[test]
fn a_persistent_subscriber_ends_with_the_return_of_a_device_that_has_changed_sides() {
    for (from, expiry) in [(0, 0), (0, 600), (1, 0), (1, 600)] {
        let nodes = surviving(2);
        absent(&nodes[0], "archive", "state", 1);
        let old = online(&nodes[from], "device", expiry);
        nodes.wait(1_000);
        nodes.cut(&[0]);
        nodes.wait(SETTLE_MS);
        drop(old);
        nodes.wait(100);
        let mut device = online(&nodes[1 - from], "device", expiry);
        nodes.wait(1_000);
        nodes.heal();
        assert_eq!(device.ended(), Some(Reason::ServerBusy));
        nodes.wait(1_000);
        let _device = online(&nodes[1 - from], "device", expiry);
        nodes.wait(SETTLE_MS);
        let mut archive = resumed(&nodes[0], "archive");
        let last = std::iter::from_fn(|| archive.message_within(1_000)).last().expect("a message");
        assert_eq!(last.text, "online", "from node {from}, expiry {expiry}");
    }
}

#[test]
fn a_device_that_has_reconnected_during_a_split_stays_online() {
    for at in [0, 1] {
        let nodes = surviving(2);
        let _old = online(&nodes[at], "device", 600);
        nodes.cut(&[0]);
        nodes.wait(SETTLE_MS);
        let mut device = online(&nodes[at], "device", 600);
        absent(&nodes[1 - at], "other", "t", 1);
        nodes.heal();
        let is_dismissed = device.packet_within(SETTLE_MS).is_some();
        let _device = if is_dismissed { online(&nodes[at], "device", 600) } else { device };
        all_show(&nodes, "online", &format!("node {at}"));
    }
}

#[test]
fn a_device_that_dies_behind_a_split_is_offline_afterwards() {
    death_behind_a_split(Cluster::heal_at_once);
}

#[test]
fn a_device_that_dies_behind_a_split_is_offline_although_old_frames_arrive() {
    death_behind_a_split(Cluster::heal);
}

/// The node that is cut off retains only QoS 0.
fn announce_without_a_quorum(nodes: &Cluster, device: &mut Client) {
    device.retain_at_most_once("state", "online");
    device.ping();
    assert_eq!(watcher(&nodes[2], "state").message().text, "online");
}

fn death_behind_a_split(heal: fn(&Cluster)) {
    for (expiry, delay, is_noticed) in (0..8).map(|bits| ((bits & 1) * 600, (bits >> 1 & 1) * 3, bits & 4 != 0)) {
        let nodes = Cluster::new(3);
        let connect = nodes[2].connect("device").expiry(expiry).will_delay(delay);
        let mut device = connect.retained_will("state", "offline").open();
        nodes.wait(1_000);
        nodes.cut(&[2]);
        nodes.wait(SETTLE_MS);
        announce_without_a_quorum(&nodes, &mut device);
        let _silent = (!is_noticed).then_some(device);
        nodes.wait(1_000);
        heal(&nodes);
        all_show(&nodes, "offline", &format!("expiry {expiry}, delay {delay}, noticed: {is_noticed}"));
    }
}

#[test]
fn a_device_that_changes_sides_in_a_split_is_online_afterwards() {
    // The split begins before the Raft log has the will.
    change_of_sides(|nodes| (1..nodes.len()).for_each(|to| nodes.delay_frames(0, to)), 0);
}

#[test]
fn a_device_that_has_moved_to_the_majority_is_online_for_the_subscribers_of_the_minority() {
    change_of_sides(|_| {}, 1_000);
}

fn change_of_sides(prepare: fn(&Cluster), connected_ms: u64) {
    for (count, is_noticed) in [(2, false), (2, true), (3, false), (3, true)] {
        let (nodes, story) = (surviving(count), format!("{count} nodes, noticed: {is_noticed}"));
        prepare(&nodes);
        let (old, mut dashboard) = (online(&nodes[0], "device", 0), watcher(&nodes[0], "state"));
        assert_eq!(dashboard.message().text, "online");
        nodes.wait(connected_ms);
        nodes.cut(&[0]);
        nodes.wait(SETTLE_MS);
        nodes.release_frames();
        let mut new = online(&nodes[1], "device", 0);
        nodes.wait(1_000);
        let _old = (!is_noticed).then_some(old);
        nodes.wait(1_000);
        nodes.heal();
        if is_noticed {
            // The subscribers on the side of its old connection have got the will.
            assert_eq!(new.ended(), Some(Reason::ServerBusy), "{story}");
            new = online(&nodes[1], "device", 0);
            assert_eq!(dashboard.texts(2), ["offline", "online"], "{story}");
        }
        assert_eq!(dashboard.message_within(SETTLE_MS), None, "{story}");
        new.ping();
        assert_eq!(nodes[0].client("late").subscribe("state", 1).message().text, "online", "{story}");
    }
}

#[test]
fn the_will_of_an_evicted_clean_session_outlives_a_crash_of_the_other_node() {
    let nodes = Cluster::new(2);
    let _device = online(&nodes[0], "device", 0);
    nodes[0].stop();
    nodes[1].kill();
    nodes[1].start();
    all_show(&nodes, "offline", "");
}

#[test]
fn a_stop_without_a_will_delay_publishes_the_wills_at_once() {
    let nodes = Cluster::with(2, |config| config.stop_will_delay_secs = 0);
    let mut wills = watcher(&nodes[1], "+");
    let _clients =
        [0, 600].map(|expiry| nodes[0].connect(&format!("d{expiry}")).expiry(expiry).will("w", "gone").open());
    nodes[0].stop();
    assert!([(); 2].map(|()| wills.message_within(100)).iter().all(Option::is_some));
    assert_eq!(wills.message_within(SETTLE_MS), None);
}

#[test]
fn a_will_from_an_earlier_split_ends_no_later_connection_when_a_node_returns() {
    let nodes = quorum(3);
    let connect = |node: usize| nodes[node].connect("device").will("state", "offline").open();
    let old = connect(0);
    nodes.cut(&[2]);
    nodes.wait(2 * SILENT_MS);
    drop(old);
    nodes.wait(500);
    nodes.heal();
    nodes.is_healthy();
    let mut new = connect(1);
    nodes[1].freeze();
    nodes.wait(SILENT_MS + 100);
    nodes[1].thaw();
    assert_eq!(new.packet_within(1_000), None);
}

#[test]
fn the_absence_of_a_third_node_ends_no_connection_on_a_node_whose_clock_is_behind() {
    for is_back in [false, true] {
        let nodes = quorum(3);
        nodes[0].kill();
        nodes[0].set_clock_ahead(40_000);
        nodes[0].start();
        nodes.wait(6_000);
        let connect = |node: usize| nodes[node].connect("device").will("state", "offline").open();
        let old = connect(0);
        nodes.cut(&[2]);
        nodes.wait(2 * SILENT_MS);
        drop(old);
        nodes.wait(500);
        if is_back {
            nodes.heal();
        }
        assert_eq!(connect(1).packet_within(1_000), None, "the third node is back: {is_back}");
    }
}

#[test]
fn a_will_that_waits_for_a_group_without_a_quorum_keeps_the_time_of_its_connection() {
    let nodes = quorum_with(6, Config::divided);
    let dead = &nodes.voters_of(main_group())[..2];
    let running: Vec<usize> = (0..nodes.len()).filter(|n| !dead.contains(n)).collect();
    let (first, second) = (running[0], running[1]);
    let survives =
        |group: &SessionGroup| nodes.voters_of(*group).iter().filter(|n| running[1..].contains(n)).count() > 1;
    let intact = SessionGroups::SUBGROUPS.iter().find(survives).expect("the groups have different voters");
    absent(&nodes[second], &id_in(main_group(), "sink"), "state", 1);
    let old = online(&nodes[first], &id_in(intact, "old"), 0);
    nodes.wait(1_000);
    dead.iter().for_each(|n| nodes[*n].kill());
    nodes.wait(10_000);
    drop(old);
    nodes.wait(1_000);
    let mut new = nodes[second].client(&id_in(intact, "new"));
    new.retain_at_most_once("state", "online");
    nodes.wait(3_000);
    nodes[first].kill();
    dead.iter().for_each(|n| _ = nodes[*n].start());
    all_show(&nodes, "online", "after the loss of the first node");
}

#[test]
fn a_device_that_dies_behind_a_split_is_offline_although_its_will_delay_outlasts_the_split() {
    let nodes = Cluster::new(3);
    let mut device = nodes[2].connect("device").expiry(600).will_delay(20).retained_will("state", "offline").open();
    nodes.cut(&[2]);
    nodes.wait(8_000);
    announce_without_a_quorum(&nodes, &mut device);
    nodes.heal();
    all_show(&nodes, "offline", "");
}

#[test]
fn a_will_from_after_the_return_of_a_node_whose_clock_is_behind_ends_no_connection_there() {
    let nodes = quorum(3);
    nodes[0].kill();
    nodes[0].set_clock_ahead(400_000);
    nodes[0].start();
    let connect = |node: usize| nodes[node].connect("device").will("state", "offline").open();
    let old = connect(0);
    nodes.cut(&[2]);
    nodes.wait(SILENT_MS + 200);
    drop(old);
    nodes.wait(100);
    assert_eq!(connect(1).packet_within(1_000), None);
}

#[test]
fn the_will_of_a_node_that_was_cut_off_follows_no_later_announcement() {
    for (expiry, ends_first, moves_back) in [(0, true, false), (0, false, false), (600, true, false), (0, true, true)] {
        let nodes = Cluster::new(3);
        absent(&nodes[0], "monitor", "state", 1);
        let connect = |node: usize, will| nodes[node].connect("device").will("state", will);
        let mut old = Some(connect(2, "first").open());
        nodes.cut(&[2]);
        old.take_if(|_| ends_first);
        nodes.wait(3_000);
        let mut new = connect(1, "second").expiry(expiry).open();
        new.publish("state", "online", 1);
        nodes.wait(2_000);
        drop(old);
        new.close();
        drop(moves_back.then(|| connect(2, "third").open()));
        nodes.heal();
        let mut monitor = resumed(&nodes[0], "monitor");
        let texts = Vec::from_iter(std::iter::from_fn(|| Some(monitor.message_within(SETTLE_MS)?.text)));
        assert_eq!(texts, ["online", "third"][..=usize::from(moves_back)], "expiry {expiry}, {ends_first}");
    }
}

#[test]
fn a_device_that_stays_away_after_a_skipped_will_ends_offline() {
    for (expiry, returns) in [(0, false), (0, true), (600, false), (600, true)] {
        let nodes = Cluster::new(3);
        absent(&nodes[0], "monitor", "state", 1);
        let old = online(&nodes[2], "device", 0);
        nodes.cut(&[2]);
        drop(old);
        nodes.wait(3_000);
        let mut new = online(&nodes[1], "device", expiry);
        nodes.heal();
        assert_eq!(new.ended(), Some(Reason::ServerBusy));
        let _device = returns.then(|| online(&nodes[1], "device", expiry));
        let mut monitor = resumed(&nodes[0], "monitor");
        let texts = Vec::from_iter(std::iter::from_fn(|| Some(monitor.message_within(SETTLE_MS)?.text)));
        assert_eq!(texts, ["online", "online", if returns { "online" } else { "offline" }], "expiry {expiry}");
    }
}

#[test]
fn a_device_announces_itself_again_behind_a_late_will() {
    type Fault = fn(&Cluster);
    let faults: [(&str, Fault); 3] = [
        ("split", |nodes| nodes.cut(&[2])),
        ("lost frames", |nodes| nodes.lose_frames_to(2, true)),
        ("stall", |nodes| nodes.delay_frames(2, 0)),
    ];
    for ((name, fault), (has_will, ms)) in
        faults.into_iter().flat_map(|it| [(false, 3_000), (false, 14_000), (true, 14_000)].map(|case| (it, case)))
    {
        let nodes = quorum_with(3, Config::undivided);
        absent(&nodes[0], "monitor", "state", 1);
        let old = nodes[2].connect("device").will("state", "offline").open();
        fault(&nodes);
        drop(old);
        nodes.wait(ms);
        let announce = || {
            let connect = nodes[1].connect("device");
            let mut device = if has_will { connect.will("state", "offline") } else { connect }.open();
            device.send_publish("state", "online", 1);
            nodes.wait(100);
            device
        };
        let (mut device, mut connections) = (announce(), 1);
        nodes.heal();
        nodes.release_frames();
        nodes.lose_frames_to(2, false);
        for _ in 0..2 * SETTLE_MS / 100 {
            nodes.wait(100);
            if nodes[1].show("device").is_none() {
                (device, connections) = (announce(), connections + 1);
            }
        }
        let mut monitor = resumed(&nodes[0], "monitor");
        let texts = Vec::from_iter(std::iter::from_fn(|| Some(monitor.message_within(1_000)?.text)));
        assert!(texts.last().is_some_and(|last| last == "online") && connections <= 3, "{name} of {ms} ms: {texts:?}");
        device.ping();
    }
}

#[test]
fn a_will_is_retained_although_its_node_crashes_again_at_any_time_after_its_start() {
    for ms in (0..1_500).step_by(50) {
        let nodes = Cluster::new(1);
        let _old = online(&nodes[0], "old", 600);
        nodes.wait(1_000);
        nodes[0].kill();
        nodes[0].slow_syncs(100);
        nodes.start_together(&[0]);
        nodes.wait(ms);
        nodes[0].kill();
        nodes[0].start();
        all_show(&nodes, "offline", &format!("a crash after {ms} ms"));
        online(&nodes[0], "old", 600).close();
        nodes[0].kill();
        nodes[0].start();
        all_show(&nodes, "online", "the replay of the will replaces no later value");
    }
}
