//! Login sessions of the dashboard, valid on all nodes (decisions/management.md#proxies-and-dashboard-sessions). Nodes exchange the digest of a key,
//! never the key.

use std::time::{Duration, Instant};

use management::Admin;
use management::access::dashboard_sessions::{Digest, SessionCopy, SessionOwner, digest};
use management::access::people::Grant;
use tokio::sync::Semaphore;

use crate::rest::{Scope, query, query_table};

/// Time limit for exchanging a session with the other nodes.
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(2);
/// Limits the concurrent cluster-wide lookups of unknown session keys, because unauthenticated clients can cause them.
static SEARCHES: Semaphore = Semaphore::const_new(4);

query_table! {
    /// Has the sender's copy of a session. The reply is that of the receiver.
    "DashboardSession" Exchange(id: Digest, copy: Option<SessionCopy>) -> Option<SessionCopy> = |admin| merge(admin, id, copy);
}

/// Sends this node's copy of a session to the running nodes, and merges the copies that they return.
async fn sync_session_with_peers(admin: &Admin, id: Digest) {
    let copy = admin.dashboard_sessions.lock().copy_for_peers(&id, Instant::now());
    let answers = query::query_scope_outcomes(admin, Scope::Cluster, EXCHANGE_TIMEOUT, Exchange(id, copy)).await;
    for copy in answers.into_iter().flatten().filter_map(|(_, answer)| answer.ok()?) {
        admin.dashboard_sessions.lock().merge(id, copy, Instant::now());
    }
}

/// Starts a session of a user whose password was right. `key` is the secret in the cookie.
pub async fn start(admin: &Admin, key: &str, name: &str) {
    let (id, Some(proof)) = (digest(&[key]), admin.accounts.session_digest(key, name)) else { return };
    admin.dashboard_sessions.lock().start(id, SessionOwner { name: name.to_owned(), proof }, Instant::now());
    sync_session_with_peers(admin, id).await;
}

/// Starts a session of a person whom the provider of single sign-on has confirmed.
pub async fn start_for_person(admin: &Admin, key: &str, grant: &Grant, lifetime: Duration) {
    let id = digest(&[key]);
    admin.dashboard_sessions.lock().start_with_lifetime(id, grant.to_owner(key), lifetime, Instant::now());
    sync_session_with_peers(admin, id).await;
}

/// Makes a token valid for a user whose password was right.
pub async fn start_token(admin: &Admin, token: &str, name: &str, lifetime: Duration) {
    let (id, Some(proof)) = (digest(&[token]), admin.accounts.session_digest(token, name)) else { return };
    let owner = SessionOwner { name: name.to_owned(), proof };
    admin.dashboard_sessions.lock().start_token(id, owner, lifetime, Instant::now());
    sync_session_with_peers(admin, id).await;
}

/// Returns the owner of an open session, whose proof the caller checks. The call resets the idle timeout of the session.
pub async fn session_owner(admin: &Admin, key: &str) -> Option<SessionOwner> {
    let id = digest(&[key]);
    let find = || admin.dashboard_sessions.lock().find(&id, Instant::now());
    if find().is_none() {
        let _permit = SEARCHES.acquire().await;
        // Checks again, because another request from the same browser may have fetched the session meanwhile.
        if find().is_none() {
            sync_session_with_peers(admin, id).await;
        }
    } else if admin.dashboard_sessions.lock().take_due_sync(&id, Instant::now()) {
        sync_session_with_peers(admin, id).await;
    }
    find()
}

pub async fn end(admin: &Admin, key: &str) {
    // Only open sessions are ended. With a tombstone for each unknown key, an attacker could evict real sessions.
    if session_owner(admin, key).await.is_some() {
        let id = digest(&[key]);
        admin.dashboard_sessions.lock().end(&id);
        sync_session_with_peers(admin, id).await;
    }
}

/// Merges another node's copy of a session into this node's copy, and returns the merged copy.
fn merge(admin: &Admin, id: Digest, copy: Option<SessionCopy>) -> Option<SessionCopy> {
    let (mut sessions, now) = (admin.dashboard_sessions.lock(), Instant::now());
    if let Some(copy) = copy {
        sessions.merge(id, copy, now);
    }
    sessions.copy_for_peers(&id, now)
}
