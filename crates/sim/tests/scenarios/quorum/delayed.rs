//! Delayed messages outlive their node.

use std::time::Duration;

use super::*;

#[test]
fn another_node_publishes_the_messages_of_an_absent_one_late_by_one_to_three_seconds() {
    for (owner, end) in [(0, Node::kill as fn(&Node)), (1, Node::kill), (0, Node::stop), (1, Node::freeze)] {
        let nodes = Cluster::new(3);
        let mut client = device(&nodes[2], "device");
        client.subscribe("t", 1);
        let (began, mut publisher) = (nodes.now(), nodes[owner].client("publisher"));
        [10, 20].iter().for_each(|secs| publisher.publish(&format!("$delayed/{secs}/t"), &secs.to_string(), 1));
        end(&nodes[owner]);
        for secs in [10, 20] {
            assert_eq!(client.message().text, secs.to_string());
            let late = nodes.now() - began - secs * 1_000;
            assert!((1_000..=3_000).contains(&late), "late by {late} ms");
        }
        if nodes[owner].runs() {
            nodes[owner].thaw()
        } else {
            _ = nodes[owner].start()
        }
        assert_eq!(client.message_within(10_000), None);
    }
}

#[test]
fn the_survivor_of_two_nodes_publishes_the_messages_of_the_other_when_it_goes_on_alone() {
    for dead in [0, 1] {
        let nodes = Cluster::with(2, Config::undivided);
        let mut client = watcher(&nodes[1 - dead], "t");
        nodes[dead].client("publisher").publish("$delayed/1/t", "1", 1);
        nodes[dead].kill();
        assert_eq!(client.message_within(1_500), None);
        assert_eq!(client.message_within(3_000).map(|message| message.text), Some("1".into()));
    }
}

#[test]
fn no_message_is_acknowledged_without_a_quorum() {
    let nodes = quorum_with(2, |config| config.zone.session_quorum_wait = Some(Duration::from_secs(1)));
    nodes[1].kill();
    assert_eq!(nodes[0].client("publisher").try_publish("$delayed/600/t", "x", 1), Reason::QuotaExceeded);
}

#[test]
fn a_delayed_message_comes_although_its_node_lags_during_the_division() {
    let nodes = Cluster::with(3, Config::undivided);
    absent(&nodes[0], "device", "t", 1);
    nodes[2].client("publisher").publish("$delayed/3/t", "1", 1);
    nodes.wait(2_900);
    nodes.delay_frames(2, 0);
    nodes.wait(200);
    nodes[0].divide().unwrap();
    nodes.until("the others divide", || nodes[0].is_divided());
    nodes.release_frames();
    nodes.is_divided();
    let mut client = resumed(&nodes[0], "device");
    assert_eq!((client.message().text, client.message_within(15_000)), ("1".into(), None));
}

#[test]
fn a_jump_of_the_clock_shortens_no_delay() {
    let nodes = Cluster::new(1);
    let (mut subscriber, mut publisher) = (watcher(&nodes[0], "t"), nodes[0].client("publisher"));
    let began = nodes.now();
    publisher.publish("$delayed/20/t", "20", 1);
    nodes[0].set_clock_ahead(60_000);
    publisher.publish("$delayed/5/t", "5", 1);
    for secs in [5, 20] {
        assert_eq!((subscriber.message().text, (nodes.now() - began) / 1_000), (secs.to_string(), secs));
    }
    assert_eq!(subscriber.message_within(10_000), None);
}

#[test]
fn a_node_whose_clock_is_ahead_takes_over_no_message_early() {
    for is_removed in [false, true] {
        let nodes = Cluster::new(3);
        let (began, mut subscriber) = (nodes.now(), watcher(&nodes[0], "t"));
        nodes[2].client("publisher").publish("$delayed/40/t", "1", 1);
        nodes.wait(1_000);
        nodes[..2].iter().for_each(|node| node.set_clock_ahead(60_000));
        nodes[2].kill();
        if is_removed {
            nodes[2].force_out();
        }
        assert!(subscriber.message_within(45_000).is_some());
        assert!(nodes.now() - began >= 40_000, "after {} ms, removed: {is_removed}", nodes.now() - began);
    }
}
