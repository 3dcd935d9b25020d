//! A cluster with one session group is divided into twelve, and nodes join clusters of the other kind.

use broker::replica::{DivisionRefusal, DivisionStage};
use config::SessionDurability;
use consensus::{Event, Machine, Role};

use super::merging::are_merged;
use super::*;

const STAGES: [DivisionStage; 4] =
    [DivisionStage::Requested, DivisionStage::Closing, DivisionStage::Writing, DivisionStage::Opening];

fn undivided(count: usize) -> Cluster {
    quorum_with(count, Config::undivided)
}

/// One client id in each subgroup.
fn ids(name: &str) -> Vec<String> {
    SessionGroups::SUBGROUPS.iter().map(|subgroup| id_in(subgroup, name)).collect()
}

/// A publisher of QoS 2 with a persistent session, and its messages that are not acknowledged yet.
struct Publisher {
    client: Client,
    open: Vec<u16>,
    count: u32,
}

impl Publisher {
    fn on(node: &Node) -> Publisher {
        Publisher { client: device(node, "source"), open: Vec::new(), count: 0 }
    }

    fn send(&mut self) {
        self.count += 1;
        self.open.push(self.client.send_publish("t", &self.count.to_string(), 2));
    }

    /// Sends a message each millisecond until the condition holds, with at most 50 in flight.
    #[track_caller]
    fn send_until(&mut self, nodes: &Cluster, holds: impl Fn() -> bool) {
        let end = nodes.now() + 10_000;
        while !holds() {
            assert!(nodes.now() < end, "the condition does not come true");
            if self.open.len() < 50 {
                self.send();
            }
            nodes.wait(1);
        }
    }

    #[track_caller]
    fn is_acknowledged(&mut self) {
        self.open.drain(..).for_each(|id| assert_eq!(self.client.answer(id), Reason::Success));
    }
}

/// The client gets the numbers up to `count`, each once and in order.
#[track_caller]
fn gets_all(client: &mut Client, count: u32) {
    assert_eq!(client.texts(count as usize), Vec::from_iter((1..=count).map(|number| number.to_string())));
    assert_eq!(client.message_within(20), None);
}

#[test]
fn clients_stay_connected_under_qos_2_load_and_get_each_message_once_in_order() {
    for count in [1, 3, 5] {
        let nodes = undivided(count);
        let mut consumers = Vec::from_iter((0..).zip(ids("consumer")).map(|(n, id)| device(&nodes[n % count], &id)));
        consumers.iter_mut().for_each(|consumer| _ = consumer.subscribe("t", 2));
        let mut publisher = Publisher::on(&nodes[count - 1]);
        (0..5).for_each(|_| publisher.send());
        publisher.is_acknowledged();
        // These messages are in flight across the division, and are acknowledged with tokens of the undivided group.
        assert_eq!(consumers[0].texts(2), ["1", "2"]);
        let began = nodes.now();
        nodes[0].divide().unwrap();
        publisher.send_until(&nodes, || nodes.iter().all(|node| node.division_stage() == DivisionStage::Divided));
        (0..5).for_each(|_| publisher.send());
        publisher.is_acknowledged();
        assert!(nodes.now() - began < 1_000, "{count} nodes: {} ms", nodes.now() - began);
        assert_eq!(consumers[0].texts(publisher.count as usize - 2).last(), Some(&publisher.count.to_string()));
        consumers[1..].iter_mut().for_each(|consumer| gets_all(consumer, publisher.count));
        nodes.until("all queues are empty", || {
            consumers.iter_mut().for_each(|consumer| assert_eq!(consumer.message_within(1), None));
            nodes[0].replica().queued == 0
        });
    }
}

#[test]
fn each_session_is_in_one_subgroup_whose_replicas_are_equal_and_the_surplus_is_deleted() {
    let nodes = undivided(6);
    (0..60).for_each(|n| absent(&nodes[n % 6], &format!("device-{n}"), "t", 1));
    publish(&nodes[0], 1..=3);
    nodes.divide();
    nodes.is_at_rest();
    let mut count = 0;
    for subgroup in SessionGroups::SUBGROUPS.iter() {
        let holders = Vec::from_iter(nodes.iter().filter(|node| node.participant(subgroup).group.role != Role::Guest));
        let image = |node: &Node| {
            node.inspect(|all| all.participant(subgroup).unwrap().sessions().image().into_comparable_pieces())
        };
        assert_eq!(holders.len(), 3);
        assert!(holders.iter().all(|node| image(node) == image(holders[0])), "{subgroup}");
        holders[0].inspect(|all| {
            for id in all.participant(subgroup).unwrap().sessions().client_ids() {
                assert_eq!(SessionGroup::subgroup_for(id.as_bytes()), subgroup);
                count += 1;
            }
        });
    }
    assert_eq!(count, 60);
    (0..60).for_each(|n| assert_eq!(resumed(&nodes[n % 5], &format!("device-{n}")).texts(3), ["1", "2", "3"]));
}

#[test]
fn work_queues_wills_and_delayed_messages_survive_the_division_and_the_loss_of_their_node() {
    let nodes = undivided(3);
    ids("member")[..4].iter().for_each(|id| absent(&nodes[0], id, "$share/g/t", 1));
    absent(&nodes[0], "device", "late/#", 1);
    publish(&nodes[0], 1..=20);
    let _clean = nodes[2].connect("clean").will("late/clean", "clean").open();
    let _persistent = nodes[2].connect("persistent").expiry(600).will("late/persistent", "persistent").open();
    nodes[2].client("planner").publish("$delayed/8/late/delayed", "delayed", 1);
    nodes.wait(500);
    nodes.divide();
    nodes[2].kill();
    let mut texts = resumed(&nodes[1], "device").texts(3);
    texts.sort();
    assert_eq!(texts, ["clean", "delayed", "persistent"]);
    gets_each_once(&mut resumed(&nodes[1], &ids("member")[3]), 1..=20);
}

#[test]
fn a_power_cut_of_any_node_at_any_stage_loses_and_repeats_nothing() {
    for (stage, victim) in STAGES.into_iter().flat_map(|stage| [0, 1].map(|victim| (stage, victim))) {
        let nodes = undivided(3);
        let ids = &ids("consumer")[..4];
        ids.iter().for_each(|id| absent(&nodes[0], id, "t", 2));
        let (victim, mut publisher) = (&nodes[victim], Publisher::on(&nodes[2]));
        nodes.iter().for_each(|node| node.slow_syncs(3));
        publisher.send();
        victim.divide().unwrap();
        publisher.send_until(&nodes, || victim.division_stage() >= stage);
        victim.cut_power();
        publisher.send();
        publisher.is_acknowledged();
        victim.start();
        nodes.is_healthy();
        // The request may have died with its node.
        assert!(matches!(nodes[2].divide(), Ok(()) | Err(DivisionRefusal::AlreadyDivided)));
        nodes.is_divided();
        publisher.send();
        publisher.is_acknowledged();
        ids.iter().for_each(|id| gets_all(&mut resumed(victim, id), publisher.count));
    }
}

#[test]
fn a_power_cut_of_all_nodes_at_any_stage_keeps_all_that_was_acknowledged() {
    for (stage, count) in STAGES[1..].iter().flat_map(|stage| [1, 3].map(|count| (*stage, count))) {
        let nodes = undivided(count);
        let ids = &ids("consumer")[..4];
        ids.iter().for_each(|id| absent(&nodes[0], id, "t", 2));
        publish(&nodes[0], 1..=5);
        nodes.iter().zip([2, 4, 6]).for_each(|(node, ms)| node.slow_syncs(ms));
        nodes[0].divide().unwrap();
        nodes.until("the stage begins", || nodes[0].division_stage() >= stage);
        nodes.iter().for_each(Node::cut_power);
        nodes.iter().rev().for_each(|node| _ = node.start());
        nodes.is_divided();
        publish(&nodes[0], 6..=7);
        ids.iter().for_each(|id| gets_all(&mut resumed(&nodes[count - 1], id), 7));
    }
}

#[test]
fn a_node_that_misses_the_end_refuses_its_void_requests_and_gets_its_replicas_back() {
    let nodes = undivided(3);
    let mut consumer = device(&nodes[2], "device");
    consumer.subscribe("t", 1);
    let mut publisher = nodes[2].client("late");
    nodes.cut(&[2]);
    nodes[0].divide().unwrap();
    let id = publisher.send_publish("t", "void", 1);
    nodes.until("the others are divided", || {
        nodes[..2].iter().all(|node| node.is_divided() && !node.replica().is_waiting)
    });
    publish(&nodes[0], 1..=3);
    nodes.heal();
    assert_eq!(publisher.answer(id), Reason::QuotaExceeded);
    assert_eq!(consumer.ended(), Some(Reason::ServerBusy));
    nodes.is_divided();
    nodes.is_healthy();
    assert!(!nodes[2].events().contains(&Event::Merged) && !nodes[2].has_import());
    nodes[0].kill();
    gets(&nodes[1], &mut resumed(&nodes[2], "device"), 1..=3);
}

#[test]
fn a_node_that_misses_the_end_confirms_its_committed_requests_and_repeats_none() {
    for others_restart in [false, true] {
        let nodes = undivided(3);
        absent(&nodes[0], "device", "t", 1);
        let patient = |zone: &mut config::Zone| zone.session_quorum_wait = Some(std::time::Duration::from_secs(60));
        let mut publisher = nodes[2].connect("late").zone(patient).open();
        let dying = nodes[2].connect("dying").will("t", "2").will_qos(1).open();
        nodes.wait(1_000);
        nodes.delay_frames(0, 2);
        let id = publisher.send_publish("t", "1", 1);
        drop(dying);
        nodes.until("the whole has both messages", || nodes[0].replica().queued == 2);
        nodes.cut(&[2]);
        nodes[0].divide().unwrap();
        nodes.until("the others are divided", || nodes[..2].iter().all(Node::is_divided));
        if others_restart {
            nodes[..2].iter().for_each(Node::cut_power);
            nodes.start_together(&[0, 1]);
        }
        nodes.release_frames();
        nodes.heal();
        assert_eq!(publisher.answer(id), Reason::Success);
        nodes.is_divided();
        nodes.is_healthy();
        assert!(nodes[2].events().contains(&Event::Removed));
        gets(&nodes[1], &mut resumed(&nodes[0], "device"), 1..=2);
    }
}

#[test]
fn a_node_that_misses_the_end_acknowledges_no_message_that_the_undivided_group_has_skipped() {
    let nodes = undivided(3);
    absent(&nodes[0], "device", "t", 2);
    let patient = |zone: &mut config::Zone| zone.session_quorum_wait = Some(std::time::Duration::from_secs(60));
    let mut publisher = nodes[2].connect("source").expiry(600).zone(patient).open();
    // The leader counts the node as lost, and then gets its request. The node learns of neither.
    nodes.delay_frames(2, 0);
    publisher.send_publish("t", "1", 2);
    nodes.wait(4_500);
    nodes.delay_frames(0, 2);
    nodes.wait(700);
    nodes.release_frames_from(2);
    nodes.cut(&[2]);
    nodes[0].divide().unwrap();
    nodes.until("the others are divided", || nodes[..2].iter().all(Node::is_divided));
    assert_eq!(nodes[0].replica().queued, 0);
    nodes.release_frames();
    nodes.heal();
    assert_eq!(publisher.packet(), Packet::Disconnect(Reason::ServerBusy));
}

#[test]
fn the_end_waits_for_a_node_that_lacks_the_last_entries() {
    let nodes = undivided(3);
    let mut consumer = device(&nodes[2], "device");
    consumer.subscribe("t", 1);
    // The second node closes last, and the third one does not get that entry.
    nodes[1].hold_syncs();
    nodes[0].divide().unwrap();
    nodes.until("the node knows of the division", || nodes[2].division_stage() == DivisionStage::Closing);
    nodes.wait(20);
    nodes.delay_frames(0, 2);
    nodes[1].release_syncs();
    nodes.wait(2_000);
    nodes.release_frames();
    nodes.is_divided();
    publish(&nodes[0], 1..=3);
    gets(&nodes[1], &mut consumer, 1..=3);
}

#[test]
fn a_later_message_does_not_overtake_one_that_the_end_makes_void() {
    let nodes = undivided(3);
    absent(&nodes[0], "device", "t", 1);
    let mut publisher = device(&nodes[2], "source");
    nodes.delay_frames(2, 0);
    publisher.send_publish("t", "1", 1);
    nodes[0].divide().unwrap();
    nodes.until("the node knows of the division", || nodes[2].division_stage() == DivisionStage::Closing);
    publisher.send_publish("t", "2", 1);
    nodes.until("the whole has ended", || nodes[0].is_divided());
    nodes.release_frames();
    assert_eq!(publisher.ended(), Some(Reason::ServerBusy));
    nodes.is_divided();
    let mut publisher = resumed(&nodes[2], "source");
    ["1", "2"].into_iter().for_each(|text| publisher.publish("t", text, 1));
    gets(&nodes[1], &mut resumed(&nodes[0], "device"), 1..=2);
}

#[test]
fn a_session_that_moves_into_the_log_on_a_node_that_misses_the_end_keeps_its_messages() {
    // The node is cut off before, during and after the commit of the session's messages.
    for wait_ms in 0..6 {
        let nodes = undivided(3);
        nodes[2].set_zone(|zone| zone.session_durability = SessionDurability::Memory);
        absent(&nodes[2], "device", "t", 1);
        publish(&nodes[2], 1..=3);
        nodes[2].adopt_all();
        nodes.until("the log has the subscription", || nodes[0].replica().sessions == 1);
        nodes.wait(wait_ms);
        nodes.cut(&[2]);
        nodes[0].divide().unwrap();
        nodes.until("the others are divided", || {
            nodes[..2].iter().all(|node| node.is_divided() && !node.replica().is_waiting)
        });
        assert!(wait_ms > 0 || nodes[0].replica().queued == 0, "the whole has ended without the messages");
        nodes.heal();
        nodes.is_divided();
        nodes.until("the messages are replicated", || nodes[2].adopt_all() == 0 && nodes[0].replica().queued == 3);
        nodes.is_healthy();
        nodes[2].kill();
        gets(&nodes[1], &mut resumed(&nodes[0], "device"), 1..=3);
    }
}

#[test]
fn a_division_needs_disk_space_for_a_copy_of_each_broadcast_in_each_group() {
    let nodes = undivided(1);
    let node = &nodes[0];
    node.limit_disk(16 << 20);
    absent(node, "device", "t", 1);
    publish_large(node, 1..=10);
    assert_eq!(node.inspect(|all| all.check_division(consensus::Now { at: nodes.now(), unix: 0 })), Ok(()));
    ids("listener").iter().for_each(|id| absent(node, id, "t", 1));
    publish_large(node, 11..=20);
    assert_eq!(node.divide(), Err(DivisionRefusal::LacksDisk(node.key())));
    node.limit_disk(64 << 20);
    nodes.wait(1_000);
    nodes.divide();
}

#[test]
fn a_node_that_still_writes_its_journals_passes_no_subscription_of_the_subgroups() {
    let nodes = undivided(3);
    let mut publisher = nodes[2].client("publisher");
    nodes[2].slow_syncs(5);
    nodes[0].divide().unwrap();
    nodes.until("the node writes", || nodes[2].division_stage() == DivisionStage::Writing);
    nodes[2].hold_syncs();
    absent(&nodes[0], "device", "t", 1);
    let id = publisher.send_publish("t", "1", 1);
    nodes[2].release_syncs();
    assert_eq!(publisher.answer(id), Reason::Success);
    gets(&nodes[0], &mut resumed(&nodes[0], "device"), 1..=1);
}

#[test]
fn a_node_that_opens_its_subgroups_long_before_the_others_refuses_nobody() {
    let nodes = undivided(3);
    absent(&nodes[0], "device", "t", 1);
    let mut publisher = nodes[0].client("publisher");
    nodes[1..].iter().for_each(|node| node.slow_syncs(50));
    nodes[0].divide().unwrap();
    for node in &nodes[1..] {
        nodes.until("the node writes", || node.division_stage() == DivisionStage::Writing);
        node.hold_syncs();
    }
    let id = publisher.send_publish("t", "1", 1);
    nodes.wait(8_000);
    assert_eq!(nodes[0].division_stage(), DivisionStage::Opening);
    nodes[1..].iter().for_each(Node::release_syncs);
    assert_eq!(publisher.answer(id), Reason::Success);
    gets(&nodes[0], &mut resumed(&nodes[0], "device"), 1..=1);
}

#[test]
fn a_connect_that_waits_through_the_division_still_counts_as_the_newest() {
    let nodes = undivided(3);
    absent(&nodes[0], "device", "t", 1);
    nodes[2].slow_syncs(5);
    nodes[0].divide().unwrap();
    nodes.until("the node writes", || nodes[2].division_stage() == DivisionStage::Writing);
    nodes[2].hold_syncs();
    // The late node does not see this connection, so it has to ask again.
    nodes[2].lose_requests_to_ask_again();
    resumed(&nodes[0], "device").close();
    nodes.wait(100);
    let mut client = nodes[2].connect("device").expiry(600).send();
    nodes.wait(1_500);
    nodes[2].release_syncs();
    assert!(matches!(client.packet(), Packet::Connack { is_present: true, reason: Reason::Success }));
}

#[test]
fn a_node_that_starts_on_a_backup_from_before_the_division_brings_nothing_back() {
    let nodes = undivided(3);
    absent(&nodes[0], "device", "t", 1);
    publish(&nodes[0], 1..=3);
    let backup = nodes[2].back_up();
    nodes.divide();
    gets(&nodes[0], &mut resumed(&nodes[0], "device"), 1..=3);
    nodes[2].kill();
    nodes[2].restore(backup);
    nodes[2].start();
    nodes.is_divided();
    nodes.is_healthy();
    publish(&nodes[2], 4..=4);
    gets(&nodes[2], &mut resumed(&nodes[2], "device"), 4..=4);
}

#[test]
fn a_division_is_refused_with_its_reason() {
    assert_eq!(quorum_with(1, Config::in_memory)[0].divide(), Err(DivisionRefusal::NotReplicated));
    let nodes = undivided(3);
    (0..20).for_each(|n| absent(&nodes[0], &format!("device-{n}"), "t", 1));
    nodes[2].kill();
    assert_eq!(nodes[1].divide(), Err(DivisionRefusal::MembersDown(vec![nodes[2].key()])));
    nodes[2].start().fill_disk();
    nodes.wait(1_000);
    assert_eq!(nodes[1].divide(), Err(DivisionRefusal::LacksDisk(nodes[2].key())));
    nodes[2].limit_disk(1 << 30);
    nodes[2].limit_memory(1_000);
    nodes.wait(1_000);
    assert!(matches!(nodes[1].divide(), Err(DivisionRefusal::LacksMemory { free: 2_000, .. })));
    assert!(nodes.iter().all(|node| node.division_stage() == DivisionStage::Undivided));
    nodes[2].limit_memory(1 << 30);
    nodes.wait(1_000);
    nodes.divide();
    assert_eq!(nodes[1].divide(), Err(DivisionRefusal::AlreadyDivided));
}

#[test]
fn the_setting_divides_only_a_log_that_no_client_has_used() {
    assert!(Cluster::apart_with(1, Config::divided)[0].is_divided());
    let nodes = undivided(1);
    absent(&nodes[0], "device", "t", 1);
    nodes[0].configure(Config::divided);
    nodes[0].stop();
    nodes[0].start();
    nodes.wait(5_000);
    assert!(!nodes[0].is_divided());
}

#[test]
fn a_node_takes_the_kind_of_the_cluster_that_it_joins_and_brings_its_sessions() {
    for divided in [&[0][..], &[1], &[0, 1]] {
        let nodes = Cluster::apart_with(2, Config::undivided);
        absent(&nodes[0], "device", "t", 1);
        publish(&nodes[0], 1..=2);
        ids("guest").iter().for_each(|id| absent(&nodes[1], id, "t", 1));
        absent(&nodes[1], "device", "t", 1);
        absent(&nodes[1], "member", "$share/g/t", 1);
        publish(&nodes[1], 3..=5);
        for node in divided.iter().map(|n| &nodes[*n]) {
            node.divide().unwrap();
            node.until("the node is divided", || node.division_stage() == DivisionStage::Divided);
        }
        nodes[1].join(&nodes[0]);
        are_merged(&nodes, 2 + 14 * 3);
        assert!(nodes.iter().all(|node| node.is_divided() == divided.contains(&0)));
        gets_each_once(&mut resumed(&nodes[1], "device"), 1..=5);
        for id in ids("guest").iter().map(String::as_str).chain(["member"]) {
            assert_eq!(resumed(&nodes[0], id).texts(3), ["3", "4", "5"]);
        }
    }
}

#[test]
fn an_import_that_begins_again_on_a_guest_repeats_no_message() {
    let nodes = Cluster::apart_with(5, Config::divided);
    nodes[1..4].iter().for_each(|node| node.join(&nodes[0]));
    ids("device").iter().for_each(|id| absent(&nodes[4], id, "t", 1));
    publish(&nodes[4], 1..=3);
    nodes[4].join(&nodes[0]);
    are_merged(&nodes, 36);
    nodes.is_at_rest();
    assert!(SessionGroups::SUBGROUPS.iter().any(|subgroup| nodes[4].participant(subgroup).group.role == Role::Guest));
    nodes[4].repeat_imports();
    nodes.until("all is imported again", || !nodes[4].has_import());
    assert_eq!(nodes[0].replica().queued, 36);
}

#[test]
fn a_message_on_its_way_to_another_group_is_imported_once() {
    for (wait_ms, is_divided) in (0..6).flat_map(|ms| [(ms, false), (ms, true)]) {
        let nodes = Cluster::apart_with(2, Config::undivided);
        let ids = &ids("consumer")[..3];
        ids.iter().for_each(|id| absent(&nodes[1], id, "t", 2));
        for node in &nodes[usize::from(!is_divided)..] {
            node.divide().unwrap();
            node.until("the node is divided", || node.division_stage() == DivisionStage::Divided);
        }
        let mut publisher = device(&nodes[1], "source");
        publisher.begin_exchange(1, false, "t", "1");
        nodes.wait(wait_ms);
        nodes[1].join(&nodes[0]);
        nodes.until("all is imported", || !nodes[1].has_import());
        ids.iter().for_each(|id| gets_all(&mut resumed(&nodes[0], id), 1));
    }
}

#[test]
fn a_node_that_leaves_a_divided_cluster_has_an_empty_whole() {
    let nodes = undivided(3);
    absent(&nodes[2], "device", "t", 1);
    nodes.divide();
    nodes[2].leave();
    assert!(!nodes[2].is_divided() && !device(&nodes[2], "device").is_present);
    publish(&nodes[0], 1..=2);
    gets(&nodes[0], &mut resumed(&nodes[1], "device"), 1..=2);
}

#[test]
fn a_divided_cluster_of_two_never_goes_on_alone() {
    let nodes = Cluster::with(2, Config::divided);
    absent(&nodes[0], "device", "t", 1);
    nodes[1].kill();
    nodes.wait(10_000);
    assert_eq!(nodes[0].client("publisher").try_publish("t", "refused", 1), Reason::QuotaExceeded);
    assert!(!nodes[0].events().iter().any(|event| matches!(event, Event::Alone { .. })));
    nodes[1].start();
    publish(&nodes[0], 1..=1);
    gets(&nodes[0], &mut resumed(&nodes[1], "device"), 1..=1);
}

#[test]
fn an_only_voter_serves_its_clients_and_begins_the_division_when_another_node_has_a_copy() {
    let nodes = undivided(2);
    absent(&nodes[0], "device", "t", 1);
    nodes[0].client("publisher").publish("t", "intact elsewhere", 1);
    nodes[1].stop();
    publish(&nodes[0], 1..=30);
    nodes[0].damage("intact elsewhere");
    nodes.delay_frames(0, 1);
    nodes[1].start();
    nodes[0].divide().unwrap();
    nodes.wait(5_000);
    publish(&nodes[0], 31..=31);
    assert_eq!(nodes[0].division_stage(), DivisionStage::Requested);
    nodes.release_frames();
    nodes.is_divided();
    nodes.is_healthy();
    assert_eq!(resumed(&nodes[0], "device").message().text, "intact elsewhere");
}

#[test]
fn a_node_that_becomes_the_only_voter_during_a_division_waits_for_a_second_one() {
    let nodes = undivided(3);
    absent(&nodes[0], "device", "t", 1);
    publish(&nodes[0], 1..=3);
    nodes.delay_frames(2, 0);
    nodes[0].divide().unwrap();
    nodes.until("the division has begun", || nodes[0].division_stage() == DivisionStage::Closing);
    nodes[1..].iter().for_each(Node::kill);
    nodes[1..].iter().for_each(Node::remove_journal);
    nodes.release_frames();
    (1..3).for_each(|node| nodes.delay_frames(0, node));
    nodes.start_together(&[1, 2]);
    nodes.until("the node leads alone", || nodes[0].replica().group.voters.len() == 1);
    nodes.wait(40_000);
    assert!(nodes[0].replica().is_waiting);
    assert_eq!(nodes[0].division_stage(), DivisionStage::Closing);
    nodes.release_frames();
    nodes.is_divided();
    nodes.is_healthy();
    gets(&nodes[1], &mut resumed(&nodes[2], "device"), 1..=3);
}

#[test]
fn one_of_two_nodes_ends_a_division_only_when_the_other_is_back_or_removed() {
    for (has_begun, returns) in [(true, true), (true, false), (false, true), (false, false)] {
        let nodes = undivided_pair();
        absent(&nodes[0], "device", "t", 1);
        publish(&nodes[0], 1..=3);
        nodes[0].divide().unwrap();
        nodes.until("the division has begun", || !has_begun || nodes[0].division_stage() == DivisionStage::Closing);
        nodes[1].kill();
        nodes.wait(40_000);
        assert_eq!(nodes[0].division_stage(), DivisionStage::Closing);
        assert!(nodes[0].replica().is_waiting);
        assert!(!has_begun || !nodes[0].replica().group.is_alone);
        nodes[0].stop();
        nodes[0].start();
        if returns {
            nodes[1].start();
        } else {
            nodes[1].force_out();
        }
        nodes.is_divided();
        gets(&nodes[0], &mut resumed(&nodes[0], "device"), 1..=3);
    }
}
