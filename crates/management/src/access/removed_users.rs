//! Disconnects this node's clients whose user was removed: by any command, on any node, also during a network split.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use auth::Kind;
use node::{Node, NodeEvent};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::tenants::suspension::disconnect_matching;

/// Pause after each search, so that many removals share one.
const PAUSE: Duration = Duration::from_millis(250);
/// A login may be decided before its user is removed, and complete after that. So the search for its clients is repeated.
const RESCAN_PAUSES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(10)];

/// Begins to collect removals at once. The future disconnects their clients until it is dropped.
pub fn start(node: Arc<Node>) -> impl Future<Output = ()> {
    let removed = Arc::new((Mutex::new(Vec::new()), Notify::new()));
    let collected = Arc::downgrade(&removed);
    node.watch_events(move |event| {
        if let (NodeEvent::UsersRemoved(users), Some(removed)) = (event, collected.upgrade()) {
            removed.0.lock().extend_from_slice(users);
            removed.1.notify_one();
        }
    });
    async move {
        loop {
            removed.1.notified().await;
            let users = std::mem::take(&mut *removed.0.lock());
            disconnect_users(&node, users).await;
            sleep(PAUSE).await;
        }
    }
}

/// Ends the connections of users on this node. Their persistent sessions stay.
pub async fn disconnect_users(node: &Arc<Node>, mut users: Vec<(Kind, String)>) -> bool {
    let is_done = disconnect_once(node, &users).await;
    let node = node.clone();
    platform::task::spawn(async move {
        for pause in RESCAN_PAUSES {
            sleep(pause).await;
            users.retain(|(kind, name)| {
                let lists = node.access_control().lists();
                lists.user_groups().all(|group| lists.stored_user(group, *kind, name).is_none())
            });
            if !users.is_empty() {
                disconnect_once(&node, &users).await;
            }
        }
    });
    is_done
}

async fn disconnect_once(node: &Node, users: &[(Kind, String)]) -> bool {
    let of_kind = |kind| HashSet::<String>::from_iter(users.iter().filter(|it| it.0 == kind).map(|it| it.1.clone()));
    let (names, ids) = (of_kind(Kind::Username), of_kind(Kind::ClientId));
    let done = disconnect_matching(node, move |_, client| {
        client.identity.username.is_some_and(|name| names.contains(name))
            || ids.contains(mqtt::tenant::device_name(client.identity.client_id))
    });
    done.await.is_some()
}
