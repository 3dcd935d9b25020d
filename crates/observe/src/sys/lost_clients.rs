//! The `disconnected` events of the clients of a failed node (decisions/sessions.md#copies-of-wills-and-delayed-messages). Every peer has their ids
//! from the session registry. The Raft leader publishes the events, because there is only one leader, and none on the smaller side of a network split.

use std::sync::Arc;
use std::time::Duration;

use platform::Clock;
use serde_json::json;
use tokio::time::{Instant, sleep};

use node::replica::is_replication_enabled;
use node::{Busy, FullQueuePolicy, Node, NodeEvent};

use super::client_topic::client_topic;
use super::presence::qos_of_event;

/// The delay before the events are published, in which clients and subscribers can reconnect, and the node can return.
const GRACE: Duration = Duration::from_secs(7);
/// Maximum wait for a Raft leader and for the end of back-pressure. Attempts are `RETRY_AFTER` apart.
const LIMIT: Duration = Duration::from_secs(120);
const RETRY_AFTER: Duration = Duration::from_millis(100);
/// Maximum number of events that are published at a time for one shard.
const BATCH_MAX: usize = 256;

/// From now on, publishes `disconnected` events for the clients of failed nodes, while the module `emqx_mod_presence` is on.
pub fn start_lost_client_events(node: &Arc<Node>) {
    if !is_replication_enabled(&node.settings()) {
        return;
    }
    let weak = Arc::downgrade(node);
    node.watch_events(move |event| {
        if let NodeEvent::PeerFailed { name, clients } = event
            && let Some(node) = weak.upgrade()
        {
            let without_tenant = clients.iter().filter(|id| !mqtt::tenant::is_reserved(id)).cloned().collect();
            platform::task::spawn_local(publish_disconnected_events(node, name.to_owned(), without_tenant));
        }
    });
}

async fn publish_disconnected_events(node: Arc<Node>, name: String, ids: Vec<Arc<str>>) -> Option<()> {
    let qos = qos_of_event(&node.settings(), "disconnected")?;
    let (lost_at, until) = (Clock::epoch().0, Instant::now() + LIMIT);
    let pause = || (Instant::now() < until).then(|| sleep(RETRY_AFTER));
    sleep(GRACE).await;
    loop {
        match node.is_raft_leader().await {
            Some(true) => break,
            Some(false) => return None,
            None => pause()?.await,
        }
    }
    let event = |id: &Arc<str>| {
        let topic = client_topic(&name, id, "disconnected");
        let payload = json!({
            "clientid": &**id,
            "username": "undefined",
            "reason": "node_down",
            "disconnected_at": lost_at,
            "ts": Clock::epoch().0,
        });
        super::system_message(&topic, &payload.to_string(), qos, false)
    };
    let mut by_home = vec![Vec::new(); node.shard_count()];
    ids.into_iter().for_each(|id| by_home[node.home_shard_index(&id)].push(id));
    for (shard, ids) in by_home.iter().enumerate() {
        for ids in ids.chunks(BATCH_MAX) {
            loop {
                // Skips clients that have reconnected: their `disconnected` event must not follow the new `connected` event.
                let mut gone = ids.to_vec();
                let gone = node
                    .query_shard(shard, |view| {
                        gone.retain(|id| !view.shard.is_claimed(id));
                        gone
                    })
                    .await
                    .ok()?;
                let messages = gone.iter().map(event).collect();
                match node.publisher_about(&ids[0]).publish(messages, FullQueuePolicy::Accepted).await {
                    Ok(_) => break,
                    Err(Busy) => pause()?.await,
                }
            }
        }
    }
    Some(())
}
