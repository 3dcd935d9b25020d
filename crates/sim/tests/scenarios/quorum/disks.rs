//! Disks that are slow, small, damaged or restored.

use consensus::Event;

use super::*;

#[test]
fn an_acknowledgement_takes_as_long_as_the_syncs_of_the_fastest_quorum() {
    let nodes = Cluster::new(3);
    absent(&nodes[0], "device", "t", 1);
    let time_of = |number: u32| {
        nodes.wait(1_000);
        let began = nodes.now();
        publish(&nodes[0], number..=number);
        nodes.now() - began
    };
    nodes[2].slow_syncs(300);
    assert!(time_of(1) < 10);
    nodes[1].slow_syncs(100);
    assert!((100..300).contains(&time_of(2)));
    assert_eq!(nodes.leader(), 0);
    gets(&nodes[0], &mut resumed(&nodes[2], "device"), 1..=2);
}

#[test]
fn equally_slow_disks_keep_their_leader_and_refuse_nobody() {
    let nodes = Cluster::new(3);
    let mut consumer = device(&nodes[2], "device");
    consumer.subscribe("t", 1);
    let (term, mut publisher) = (nodes[0].replica().group.term, nodes[1].client("publisher"));
    nodes.iter().for_each(|node| node.slow_syncs(1_500));
    let send = |number: u32| {
        nodes.wait(400);
        publisher.send_publish("t", &number.to_string(), 1)
    };
    let ids: Vec<u16> = (1..=60).map(send).collect();
    ids.into_iter().for_each(|id| assert_eq!(publisher.answer(id), Reason::Success));
    gets_each_once(&mut consumer, 1..=60);
    assert!(nodes.iter().map(Node::replica).all(|it| it.group.term == term && it.group.slow_disk.is_none()));
}

#[test]
fn a_leader_whose_disk_is_much_slower_hands_over_within_ten_seconds() {
    let nodes = Cluster::new(3);
    absent(&nodes[1], "device", "t", 1);
    nodes[0].slow_syncs(800);
    let (began, mut publisher) = (nodes.now(), nodes[1].client("publisher"));
    while nodes.now() < began + 10_000 {
        publisher.publish("t", "early", 1);
        nodes.wait(200);
    }
    assert_ne!(nodes.leader(), 0);
    assert!(nodes[0].replica().group.slow_disk.is_some_and(|slow| slow.own_ms >= 800));
    let began = nodes.now();
    publisher.publish("t", "late", 1);
    assert!(nodes.now() - began < 20);
}

#[test]
fn a_leader_whose_disk_is_stuck_gives_way() {
    let nodes = Cluster::new(3);
    absent(&nodes[1], "device", "t", 1);
    nodes[0].hold_syncs();
    publish(&nodes[1], 1..=3);
    nodes.until("another node leads", || nodes.leader() != 0);
    publish(&nodes[1], 4..=6);
    nodes[0].release_syncs();
    nodes.is_healthy();
    gets(&nodes[0], &mut resumed(&nodes[0], "device"), 1..=6);
}

#[test]
fn a_node_drops_its_outdated_copy_to_make_room_for_a_snapshot() {
    let nodes = quorum_with(3, |config| config.log_bytes = 100_000);
    absent(&nodes[0], "device", "t", 1);
    publish_large(&nodes[0], 1..=50);
    nodes.is_healthy();
    nodes[2].kill();
    let mut client = resumed(&nodes[0], "device");
    gets_large(&mut client, 1..=50);
    for number in 51..=100 {
        publish_large(&nodes[0], number..=number);
        gets_large(&mut client, number..=number);
    }
    client.close();
    publish_large(&nodes[0], 101..=150);
    // Each of the two copies has 10 MB.
    nodes[2].limit_disk(16_000_000);
    nodes[2].start();
    nodes.is_healthy();
    assert!(nodes[2].events().contains(&Event::Discarded), "{:?}", nodes[2].events());
    nodes[0].kill();
    gets_large(&mut resumed(&nodes[2], "device"), 101..=150);
}

#[test]
fn a_snapshot_does_not_spread_a_damaged_message() {
    let nodes = quorum(3);
    absent(&nodes[0], "device", "t", 1);
    publish_large(&nodes[0], 1..=5);
    nodes.is_healthy();
    nodes[0].damage(&large(3)[..10]);
    for node in &nodes[1..] {
        node.kill();
        node.remove_journal();
        node.start();
        nodes.is_healthy();
    }
    gets_large(&mut resumed(&nodes[2], "device"), 1..=5);
}

#[test]
fn a_damaged_connect_costs_no_other_client_anything() {
    let node = &quorum(1)[0];
    let _victim = node.connect("victim").expiry(600).will("will", &large(1)[..30_000]).open();
    let ids = ["second", "third"];
    let mut clients = ids.map(|id| device(node, id));
    for (client, id) in clients.iter_mut().zip(ids) {
        client.subscribe(id, 1).acknowledge_by_hand();
        node.client("publisher").publish(id, "own", 1);
    }
    node.kill();
    node.damage(&large(1)[..10]);
    node.start();
    assert!(node.events().contains(&Event::Damaged));
    ids.into_iter().for_each(|id| assert_eq!(resumed(node, id).message().topic, id));
}

#[test]
fn clients_wait_while_a_starting_node_writes_the_next_generation_of_its_log() {
    let nodes = quorum(2);
    absent(&nodes[0], "device", "t", 1);
    publish(&nodes[0], 1..=3);
    nodes[1].kill();
    nodes[0].hold_syncs();
    nodes[1].force_out();
    nodes[0].kill();
    nodes.start_together(&[0]);
    nodes.wait(4_000);
    let mut client = nodes[0].connect("device").expiry(600).send();
    assert!(client.packet_within(300).is_none());
    nodes[0].release_syncs();
    assert!(matches!(client.packet(), Packet::Connack { is_present: true, reason: Reason::Success }));
    gets(&nodes[0], &mut client, 1..=3);
}

#[test]
fn a_damaged_node_without_a_quorum_acknowledges_no_message_for_a_subscription_that_it_has_lost() {
    for count in [2, 3] {
        let nodes = quorum_with(count, Config::undivided);
        absent(&nodes[0], "early", "large", 1);
        nodes[0].client("publisher").publish("large", "this record is damaged", 1);
        absent(&nodes[0], "device", "t", 1);
        nodes.is_healthy();
        nodes.iter().for_each(Node::kill);
        nodes[1].damage("this record is damaged");
        nodes[1].start();
        assert!(nodes[1].events().contains(&Event::Damaged));
        assert_eq!(nodes[1].client("publisher").try_publish("t", "refused", 1), Reason::QuotaExceeded, "of {count}");
        nodes.iter().filter(|node| !node.runs()).for_each(|node| _ = node.start());
        nodes.is_healthy();
        nodes[1].client("publisher").publish("t", "kept", 1);
        resumed(&nodes[1], "device").lines_until("kept");
    }
}

#[test]
fn a_node_that_has_seen_a_voter_further_than_its_volume_snapshot_takes_its_vote() {
    let nodes = quorum(3);
    absent(&nodes[0], "device", "t", 1);
    nodes[1].stop();
    let backup = nodes[1].back_up();
    publish(nodes[1].start(), 1..=10);
    // The third node notes the progress of the others with their next statuses.
    nodes.wait(300);
    nodes[2].stop();
    publish(&nodes[0], 11..=100);
    nodes[..2].iter().for_each(Node::kill);
    nodes[1].restore(backup);
    nodes[1..].iter().for_each(|node| _ = node.start());
    assert_eq!(nodes[1].client("early").try_publish("t", "refused", 1), Reason::QuotaExceeded);
    nodes[0].start();
    nodes.is_healthy();
    gets(&nodes[0], &mut resumed(&nodes[1], "device"), 1..=100);
    assert!(nodes.iter().all(|node| !node.events().contains(&Event::Diverged)));
}
