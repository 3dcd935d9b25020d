//! Delayed messages outlive their node and its disk.

use super::wills::is_in_journal;
use super::*;
use crate::client::LIMIT;
use crate::delayed::{switch_on, waiting};
use crate::http_api::{API, send};

fn next(client: &mut Client) -> String {
    client.message_within(3 * LIMIT).expect("a delayed message").text()
}

#[test]
fn the_messages_of_an_absent_node_come_once_although_it_returns() {
    for end in [Node::kill, Node::stop] {
        let mut nodes = quorum_with(3, switch_on);
        let (mut client, mut publisher) = (device(&nodes[1], "device"), nodes[0].client("publisher"));
        client.subscribe("t", 1);
        publisher.publish("$delayed/0/t", "early", 1);
        assert_eq!(next(&mut client), "early");
        until("it is removed", || waiting(&nodes[0]) == 0);
        nodes[0].client("bad").publish("$delayed/4/t", "banned", 1);
        nodes[1].ctl(&["banned", "add", "clientid", "bad"]).ok();
        publisher.publish("$delayed/4/t", "1", 1);
        publisher.publish("$delayed/4/t", "2", 2);
        publisher.publish("$delayed/600/t", "far", 1);
        end(&mut nodes[0]);
        assert_eq!([(); 2].map(|()| next(&mut client)), ["1", "2"]);
        nodes[0].start().client("publisher").publish("$delayed/0/t", "last", 1);
        assert_eq!(next(&mut client), "last");
        until("one message waits, on its node", || nodes.iter().map(waiting).eq([1, 0, 0]));
    }
}

#[test]
fn a_node_that_leaves_hands_over_the_messages_that_were_not_deleted() {
    let nodes = quorum_with(2, switch_on);
    let (mut client, mut publisher) = (nodes[1].client("live"), nodes[0].client("publisher"));
    client.subscribe("t", 1);
    ["deleted", "kept"].into_iter().for_each(|text| publisher.publish("$delayed/6/t", text, 1));
    let ask = |request: &str| send(&nodes[1], API, "admin:public", request, "").json();
    let id = ask("GET /api/v4/delayed")["data"][0]["id"].as_str().unwrap().replace('@', "%40");
    assert_eq!(ask(&format!("DELETE /api/v4/delayed/{id}"))["code"], 0);
    nodes[0].ctl(&["cluster", "leave"]).ok();
    assert_eq!(next(&mut client), "kept");
}

#[test]
fn a_node_that_joins_brings_its_messages_into_the_log() {
    let (nodes, mut guest) = (quorum_with(2, switch_on), quorum_with(1, switch_on).remove(0));
    let mut client = nodes[0].client("live");
    client.subscribe("t", 1);
    guest.client("publisher").publish("$delayed/10/t", "brought along", 1);
    guest.join(&nodes[0]);
    nodes.iter().for_each(|node| is_in_journal(node, "brought along"));
    guest.kill();
    assert_eq!(next(&mut client), "brought along");
}

#[test]
fn the_log_restores_a_message_that_the_store_has_lost() {
    let node = &mut quorum_with(1, switch_on)[0];
    absent(node, "device", "t", 1);
    node.client("publisher").publish("$delayed/3/t", "restored", 1);
    node.kill();
    std::fs::remove_dir_all(node.root.join("data/store")).unwrap();
    assert_eq!(next(&mut resumed(node.start(), "device")), "restored");
}
