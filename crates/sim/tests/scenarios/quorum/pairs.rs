//! A cluster of two nodes loses one, and the clients of the other one notice only a pause. A divided cluster never
//! goes on alone, so most of these stories have one session group in any case.

use consensus::{Event, Role};

use super::*;
use crate::harness::Connect;

/// A long `mqtt.session_alone_after`.
const LONG_ALONE_MS: u64 = 10_000;

/// Devices with wills on one node: two publishers of MQTT 3.1.1, and a consumer of their messages.
struct Fleet<'a> {
    nodes: &'a Cluster,
    publishers: [Client; 2],
    consumer: Client,
    wills: Client,
    count: u32,
}

impl Fleet<'_> {
    fn on(nodes: &Cluster, n: usize) -> Fleet<'_> {
        Fleet::with(nodes, n, |id| nodes[n].connect(id).will(&format!("wills/{id}"), "gone"))
    }

    fn with(nodes: &Cluster, n: usize, connect: impl Fn(&str) -> Connect) -> Fleet<'_> {
        let old = |id: &str| connect(id).version(Version::V311);
        let publishers = [old("clean").open(), old("persistent").keep().open()];
        let mut consumer = connect("consumer").expiry(600).open();
        consumer.subscribe("t", 1);
        let mut fleet = Fleet { nodes, publishers, consumer, wills: watcher(&nodes[n], "wills/#"), count: 0 };
        fleet.pause_within(500);
        fleet
    }

    /// Publishes for so many milliseconds. Returns the longest time until a message was acknowledged and delivered.
    #[track_caller]
    fn pause_within(&mut self, ms: u64) -> u64 {
        let (end, mut longest) = (self.nodes.now() + ms, 0);
        while self.nodes.now() < end {
            let began = self.nodes.now();
            let texts = [1, 2].map(|n| (self.count + n).to_string());
            self.count += 2;
            let ids = [0, 1].map(|n| self.publishers[n].send_publish("t", &texts[n], 1));
            (0..2).for_each(|n| assert_eq!(self.publishers[n].answer(ids[n]), Reason::Success));
            gets_each_once(&mut self.consumer, self.count - 1..=self.count);
            longest = longest.max(self.nodes.now() - began);
            self.nodes.wait(100);
        }
        longest
    }

    #[track_caller]
    fn is_undisturbed(&mut self) {
        assert_eq!(self.wills.message_within(10_000), None);
        self.publishers.iter_mut().chain([&mut self.consumer, &mut self.wills]).for_each(Client::ping);
    }
}

fn pair_with(set: impl FnOnce(&mut Config)) -> Cluster {
    Cluster::with(2, |config| {
        config.undivided();
        set(config);
    })
}

fn has_gone_alone(node: &Node) -> bool {
    node.events().iter().any(|event| matches!(event, Event::Alone { .. }))
}

#[track_caller]
fn goes_on_alone(node: &Node) {
    node.until("the node goes on alone", || has_gone_alone(node) && !node.replica().is_waiting);
}

#[test]
fn the_death_of_the_other_node_is_a_pause_below_three_seconds() {
    for (dead, alone_ms) in [(0, None), (1, None), (0, Some(LONG_ALONE_MS)), (1, Some(LONG_ALONE_MS))] {
        let nodes = pair_with(|config| config.alone_after_ms = alone_ms.or(config.alone_after_ms));
        let mut fleet = Fleet::on(&nodes, 1 - dead);
        nodes[dead].kill();
        assert!(fleet.pause_within(5_000) < 3_000);
        nodes[dead].start();
        assert!(fleet.pause_within(5_000) < 1_000);
        nodes.is_healthy();
        fleet.is_undisturbed();
    }
}

#[test]
fn a_node_that_restarts_at_once_keeps_its_vote_and_its_copy() {
    for dead in [0, 1] {
        let nodes = Cluster::new(2);
        let mut fleet = Fleet::on(&nodes, 1 - dead);
        nodes[dead].kill();
        nodes.wait(1_000);
        nodes[dead].start();
        assert!(fleet.pause_within(5_000) < 1_000);
        fleet.is_undisturbed();
        assert!(!nodes.iter().any(has_gone_alone));
    }
}

#[test]
fn a_node_that_returns_with_a_torn_write_disconnects_nobody_on_the_other_one() {
    for dead in [0, 1] {
        let nodes = pair_with(|config| config.alone_after_ms = Some(60_000));
        let mut fleet = Fleet::on(&nodes, 1 - dead);
        nodes.wait(1_000);
        nodes[dead].cut_power_in_a_write();
        nodes.wait(3_000);
        // Both logs are equally long, so the second node founds the next generation in both cases.
        nodes[dead].start();
        assert!(fleet.pause_within(5_000) < 1_000);
        nodes.is_healthy();
        assert!(nodes[1].events().iter().any(|event| matches!(event, Event::Recovered { .. })));
        fleet.is_undisturbed();
    }
}

#[test]
fn a_client_whose_connect_has_died_with_the_leader_is_not_refused_by_the_survivor() {
    let nodes = pair_with(|_| {});
    absent(&nodes[0], "device", "t", 1);
    nodes[0].hold_syncs();
    let _first = nodes[0].connect("device").expiry(600).send();
    nodes.wait(200);
    nodes[0].kill();
    resumed(&nodes[1], "device");
}

#[test]
fn the_silence_of_the_other_node_is_a_pause_below_six_seconds() {
    for silent in [0, 1] {
        let nodes = pair_with(|_| {});
        let mut fleet = Fleet::on(&nodes, 1 - silent);
        nodes[silent].freeze();
        assert!(fleet.pause_within(10_000) < 6_000);
        nodes[silent].thaw();
        assert!(fleet.pause_within(5_000) < 1_000);
        nodes.is_healthy();
        fleet.is_undisturbed();
    }
}

#[test]
fn nobody_is_refused_while_a_longer_setting_lets_the_node_wait() {
    for (silent, alone_ms) in [(0, LONG_ALONE_MS), (1, LONG_ALONE_MS), (1, 25_000)] {
        let nodes = pair_with(|config| config.alone_after_ms = Some(alone_ms));
        let mut fleet = Fleet::on(&nodes, 1 - silent);
        nodes[silent].freeze();
        let mut late = nodes[1 - silent].connect("late").expiry(600).send();
        assert!((alone_ms..alone_ms + 3_000).contains(&fleet.pause_within(1_000)));
        assert_eq!(late.packet(), Packet::Connack { is_present: false, reason: Reason::Success });
        fleet.is_undisturbed();
    }
}

#[test]
fn a_setting_above_ten_seconds_holds_for_a_dead_node_too_and_clients_wait_for_it() {
    let nodes = pair_with(|config| config.alone_after_ms = Some(60_000));
    absent(&nodes[0], "device", "t", 1);
    let mut publisher = nodes[0].client("publisher");
    nodes[1].kill();
    let id = publisher.send_publish("t", "1", 1);
    assert_eq!(publisher.packet_within(59_000), None);
    assert_eq!(publisher.answer(id), Reason::Success);
}

#[test]
fn a_split_and_its_end_disconnect_nobody_on_the_only_side_with_traffic() {
    split_with_one_busy_side(0, Cluster::heal_at_once);
}

#[test]
fn the_idle_side_of_a_split_never_replaces_the_history_of_the_busy_one() {
    (0..16).for_each(|round| split_with_one_busy_side(round, Cluster::heal));
}

fn split_with_one_busy_side(round: u64, heal: fn(&Cluster)) {
    for (busy, has_quiet_client) in [(0, false), (1, false), (0, true), (1, true)] {
        let nodes = pair_with(|config| config.seed += round);
        // A client whose will the other side has published would have to reconnect.
        let mut fleet = Fleet::with(&nodes, busy, |id| nodes[busy].connect(id));
        let quiet = has_quiet_client.then(|| device(&nodes[1 - busy], "quiet"));
        // The idle side has the older generation, which would win.
        nodes[busy].set_clock_ahead(5_000);
        nodes.cut(&[0]);
        assert!(fleet.pause_within(15_000) < 6_000);
        assert!(nodes.iter().all(has_gone_alone));
        heal(&nodes);
        assert!(fleet.pause_within(10_000) < 1_000);
        nodes.is_healthy();
        assert_eq!(nodes[1 - busy].events().contains(&Event::Merged), has_quiet_client);
        if let Some(mut quiet) = quiet {
            assert_eq!(quiet.ended(), Some(Reason::ServerBusy));
            resumed(&nodes[1 - busy], "quiet");
        }
        assert!(!nodes[busy].events().contains(&Event::Merged));
    }
}

#[test]
fn after_a_split_with_traffic_on_both_sides_the_persistent_clients_of_one_side_reconnect_once() {
    let nodes = pair_with(|_| {});
    absent(&nodes[0], "archive", "t", 1);
    let mut clean = [0, 1].map(|n| nodes[n].client(&format!("clean-{n}")));
    let mut persistent = [0, 1].map(|n| device(&nodes[n], &format!("persistent-{n}")));
    for (number, change) in [(1, &(|| nodes.cut(&[0])) as &dyn Fn()), (3, &|| nodes.heal())] {
        let began = nodes.now();
        change();
        let ids = [0, 1].map(|n| clean[n].send_publish("t", &(number + n).to_string(), 1));
        (0..2).for_each(|n| assert_eq!(clean[n].answer(ids[n]), Reason::Success));
        assert!(nodes.now() - began < 6_000);
    }
    nodes.is_healthy();
    let loser = nodes.iter().position(|node| node.events().contains(&Event::Merged)).expect("one has lost");
    assert_eq!(persistent[loser].ended(), Some(Reason::ServerBusy));
    persistent[loser] = resumed(&nodes[loser], &format!("persistent-{loser}"));
    nodes.wait(10_000);
    clean.iter_mut().chain(&mut persistent).for_each(Client::ping);
    gets_each_once(&mut resumed(&nodes[0], "archive"), 1..=4);
}

/// Leaves messages of QoS 2 in the queue of an absent consumer, which also has a subscription to `ended`.
fn pair_with_a_queue() -> Cluster {
    let nodes = pair_with(|_| {});
    absent(&nodes[0], "consumer", "t", 2);
    absent(&nodes[0], "consumer", "ended", 2);
    let mut publisher = nodes[0].client("publisher");
    (1..=20).for_each(|number| publisher.publish("t", &number.to_string(), 2));
    nodes
}

fn take_queue(node: &Node) -> Client {
    let mut consumer = resumed(node, "consumer");
    gets(node, &mut consumer, 1..=20);
    consumer.unsubscribe("ended");
    consumer
}

#[track_caller]
fn gets_nothing_again(nodes: &Cluster, consumer: &mut Client) {
    nodes.is_healthy();
    nodes.wait(5_000);
    nodes[0].client("publisher").publish("ended", "unwanted", 1);
    publish(&nodes[0], 21..=21);
    gets(&nodes[0], consumer, 21..=21);
    assert!(nodes.iter().all(|node| !node.events().contains(&Event::Merged)));
}

#[test]
fn a_node_that_has_handed_over_its_vote_does_not_go_on_alone() {
    for (stale, is_cut) in [(0, true), (1, true), (0, false), (1, false)] {
        let nodes = pair_with_a_queue();
        let (other, number) = (&nodes[1 - stale], stale);
        let stale = &nodes[number];
        stale.stop();
        let mut consumer = take_queue(other);
        if is_cut {
            nodes.cut(&[number])
        } else {
            other.stop()
        }
        stale.start();
        assert_eq!(stale.connect("consumer").expiry(600).answer(), Reason::QuotaExceeded);
        nodes.wait(30_000);
        assert!(!has_gone_alone(stale));
        nodes.heal();
        if !is_cut {
            consumer = resumed(other.start(), "consumer");
        }
        gets_nothing_again(&nodes, &mut consumer);
    }
}

#[test]
fn a_node_that_has_heard_of_a_later_history_does_not_go_on_alone() {
    let nodes = pair_with_a_queue();
    nodes[1].kill();
    take_queue(&nodes[0]).close();
    nodes.wait(1_000);
    // The node gets no copy of that history.
    nodes[0].hold_syncs();
    nodes.start_together(&[1]);
    nodes.wait(1_000);
    nodes[0].kill();
    nodes[0].release_syncs();
    nodes.wait(30_000);
    assert_eq!(nodes[1].connect("consumer").expiry(600).answer(), Reason::QuotaExceeded);
    assert_eq!(nodes[1].replica().group.unheard, [nodes[0].key()]);
    gets_nothing_again(&nodes, &mut resumed(nodes[0].start(), "consumer"));
}

#[test]
fn the_only_node_that_returns_from_a_power_cut_of_both_goes_on_alone() {
    for returning in [0, 1] {
        let nodes = pair_with_a_queue();
        nodes.iter().for_each(Node::cut_power);
        goes_on_alone(nodes[returning].start());
        take_queue(&nodes[returning]);
    }
}

#[test]
fn a_node_that_starts_without_the_other_goes_on_when_that_is_removed() {
    let nodes = pair_with_a_queue();
    nodes.iter().for_each(Node::cut_power);
    nodes[1].start();
    nodes[0].force_out();
    take_queue(&nodes[1]);
}

#[test]
fn an_unused_history_neither_wins_nor_is_imported_although_its_node_restarts() {
    for restarts in [false, true] {
        let nodes = pair_with_a_queue();
        // The idle side has the older generation, which would win.
        nodes[0].set_clock_ahead(5_000);
        nodes.wait(1_000);
        nodes.cut(&[1]);
        nodes.iter().for_each(goes_on_alone);
        let mut consumer = take_queue(&nodes[0]);
        if restarts {
            nodes[1].cut_power();
            nodes[1].start();
        }
        nodes.heal();
        gets_nothing_again(&nodes, &mut consumer);
        assert_eq!(nodes[0].role(), Role::Leader);
    }
}

#[test]
fn an_old_copy_of_an_only_voter_does_not_replace_an_unused_history_that_is_ahead_of_it() {
    let nodes = pair_with_a_queue();
    nodes[1].stop();
    nodes[0].stop();
    let backup = nodes[0].back_up();
    nodes.iter().for_each(|node| _ = node.start());
    nodes.is_healthy();
    take_queue(&nodes[1]).close();
    nodes.wait(1_000);
    nodes[0].kill();
    goes_on_alone(&nodes[1]);
    nodes[0].restore(backup);
    nodes[0].start();
    nodes.is_healthy();
    assert_eq!(nodes[1].replica().group.generation, 2);
    assert!(!nodes[1].events().contains(&Event::Merged));
}

#[test]
fn the_first_message_of_a_history_makes_it_worth_an_import_even_after_a_power_cut() {
    let nodes = pair_with(|_| {});
    absent(&nodes[0], "device", "t", 1);
    nodes[1].set_clock_ahead(5_000);
    nodes.cut(&[1]);
    nodes.iter().for_each(goes_on_alone);
    publish(&nodes[0], 1..=1);
    publish(&nodes[1], 2..=2);
    nodes[1].cut_power();
    nodes.heal();
    nodes[1].start();
    nodes.is_healthy();
    gets_each_once(&mut resumed(&nodes[0], "device"), 1..=2);
}

#[test]
fn a_merge_repeats_no_unconfirmed_entry_that_both_nodes_had_and_imports_the_others() {
    for restarts in [false, true] {
        let nodes = pair_with(|_| {});
        absent(&nodes[0], "device", "t", 2);
        let mut publisher = nodes[0].client("publisher");
        // The history of the leader loses. The other node has only the first of its two last entries.
        nodes[0].set_clock_ahead(5_000);
        nodes.delay_frames(1, 0);
        let first = publisher.send_publish("t", "1", 1);
        nodes.wait(20);
        nodes.cut(&[0]);
        let second = publisher.send_publish("t", "2", 1);
        nodes.iter().for_each(goes_on_alone);
        nodes.release_frames();
        assert_eq!([first, second].map(|id| publisher.answer(id)), [Reason::Success; 2]);
        let mut consumer = resumed(&nodes[1], "device");
        gets(&nodes[1], &mut consumer, 1..=1);
        if restarts {
            nodes[0].cut_power();
            nodes[0].start();
        }
        nodes.heal();
        nodes.until("the import begins", || nodes[0].has_import());
        nodes.until("the import has ended", || !nodes[0].has_import());
        gets(&nodes[1], &mut consumer, 2..=2);
    }
}

#[test]
fn the_reports_of_a_node_do_not_make_its_history_a_used_one() {
    let nodes = pair_with(|_| {});
    absent(&nodes[0], "monitor", "$SYS/#", 1);
    nodes[0].set_clock_ahead(5_000);
    nodes.cut(&[1]);
    nodes.iter().for_each(goes_on_alone);
    let mut client = device(&nodes[0], "device");
    nodes[1].report("$SYS/brokers/n1/uptime", "9 seconds");
    nodes.until("the report is queued", || nodes[1].replica().queued == 1);
    nodes.heal_at_once();
    nodes.is_healthy();
    assert!(nodes.iter().all(|node| !node.events().contains(&Event::Merged)));
    client.ping();
}
