//! Events of replicated sessions: every node applies their changes, and one posts each to the web hook.

use serde_json::json;

use super::*;
use crate::web_hooks::{Receiver, load, rest};

#[test]
fn each_event_of_a_replicated_session_is_posted_once() {
    let nodes = quorum(2);
    let (receiver, url) = (Receiver::start(&nodes[0], &[]), Receiver::url(&nodes[0], "/"));
    let events = "session.subscribed session.terminated message.publish message.delivered message.acked";
    nodes.iter().for_each(|node| load(node, &url, events, "web.hook.pool_size = 1"));
    absent(&nodes[1], "kicked", "a", 1);
    rest(&nodes[1], "POST /mqtt/subscribe", json!({"clientid": "kicked", "topic": "b"}));
    rest(&nodes[1], "DELETE /clients/kicked", Value::Null);
    absent(&nodes[1], "mover", "wills", 1);
    drop(nodes[1].connect("brief").username("owner").expiry(1).will("wills", "gone", 1, false).open());
    let mut mover = resumed(&nodes[0], "mover");
    assert_eq!(mover.message().text(), "gone");

    let expected = [
        json!({"action": "session_subscribed", "clientid": "kicked", "topic": "b"}),
        json!({"action": "session_subscribed", "clientid": "mover"}),
        json!({"action": "session_terminated", "clientid": "kicked", "reason": "kicked"}),
        json!({"action": "session_terminated", "clientid": "brief", "username": "owner", "reason": "expired"}),
        json!({"action": "message_publish", "from_client_id": "brief", "from_username": "owner"}),
        json!({"action": "message_delivered", "clientid": "mover"}),
        json!({"action": "message_acked", "clientid": "mover"}),
    ];
    expected.iter().for_each(|fields| drop(receiver.gets(fields.clone())));
    // A second copy would come before the end of a later session on its node.
    for node in &nodes {
        device(node, "last").close();
        node.client("last").close();
        receiver.gets(json!({"clientid": "last", "node": node.name}));
    }
    expected.iter().for_each(|fields| assert_eq!(receiver.bodies(fields).len(), 1, "{fields}"));
}
