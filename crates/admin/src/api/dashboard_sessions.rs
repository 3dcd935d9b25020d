//! Sessions of the dashboard, which hold on all nodes (ADR 0030). Nodes exchange the digest of a key, never the key.

use std::time::{Duration, Instant};

use tokio::sync::Semaphore;

use crate::http::sessions::{Digest, Owner, SessionCopy, digest};
use crate::rest::{Scope, query, query_table};
use crate::state::Admin;

/// Time limit for the other nodes. Nodes of earlier versions never answer.
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(2);
/// Searches for unknown keys at a time. Anybody can send such a key.
static SEARCHES: Semaphore = Semaphore::const_new(4);

query_table! {
    /// Has the sender's copy of a session. The reply is that of the receiver.
    "DashboardSession" Exchange(id: Digest, copy: Option<SessionCopy>) -> Option<SessionCopy> = |admin| merge(admin, id, copy);
}

/// Sends this node's copy of a session to the running nodes, and merges theirs.
async fn exchange_session(admin: &Admin, id: Digest) {
    let copy = admin.dashboard_sessions.lock().copy(&id, Instant::now());
    let answers = query::try_all(admin, Scope::Cluster, EXCHANGE_TIMEOUT, Exchange(id, copy)).await;
    for copy in answers.into_iter().flatten().filter_map(|(_, answer)| answer.ok()?) {
        admin.dashboard_sessions.lock().merge(id, copy, Instant::now());
    }
}

/// Starts a session of a user whose password was right. `key` is the secret in the cookie.
pub async fn start(admin: &Admin, key: &str, name: &str) {
    let (id, Some(proof)) = (digest(&[key]), admin.accounts.session_proof(key, name)) else { return };
    admin.dashboard_sessions.lock().start(id, Owner { name: name.to_owned(), proof }, Instant::now());
    exchange_session(admin, id).await;
}

/// The user of an open session. The call counts as a use.
pub async fn user(admin: &Admin, key: &str) -> Option<String> {
    let id = digest(&[key]);
    let find = || admin.dashboard_sessions.lock().find(&id, Instant::now());
    if find().is_none() {
        let _permit = SEARCHES.acquire().await;
        // Another request of the page may have found the session meanwhile.
        if find().is_none() {
            exchange_session(admin, id).await;
        }
    } else if admin.dashboard_sessions.lock().take_due_exchange(&id, Instant::now()) {
        exchange_session(admin, id).await;
    }
    let Owner { name, proof } = find()?;
    (admin.accounts.session_proof(key, &name) == Some(proof)).then_some(name)
}

pub async fn end(admin: &Admin, key: &str) {
    // A tombstone for each unknown key would let anybody displace the sessions.
    if user(admin, key).await.is_some() {
        let id = digest(&[key]);
        admin.dashboard_sessions.lock().end(&id);
        exchange_session(admin, id).await;
    }
}

/// Merges the copy of another node, and returns the result.
fn merge(admin: &Admin, id: Digest, copy: Option<SessionCopy>) -> Option<SessionCopy> {
    let (mut sessions, now) = (admin.dashboard_sessions.lock(), Instant::now());
    if let Some(copy) = copy {
        sessions.merge(id, copy, now);
    }
    sessions.copy(&id, now)
}
