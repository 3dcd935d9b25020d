//! Sessions of the dashboard, which hold on all nodes (ADR 0030). Nodes exchange the digest of a key, never the key.

use std::time::{Duration, Instant};

use crate::api::Scope;
use crate::http::sessions::{DashboardSessions, Digest, Owner, SessionCopy, digest};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use super::Operator;
use super::ask::Question;

/// Time limit for the other nodes. Nodes of earlier versions never answer.
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(2);

/// Searches for unknown keys at a time. Anybody can send such a key.
static SEARCHES: Semaphore = Semaphore::const_new(4);

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum SessionsQuestion {
    /// Has the sender's copy of a session, and asks for that of the receiver.
    DashboardSession(Digest, Option<SessionCopy>),
}

impl Question for SessionsQuestion {
    async fn answer(self, node: &Operator) -> Value {
        let SessionsQuestion::DashboardSession(id, copy) = self;
        let (mut sessions, now) = (node.dashboard_sessions.lock(), Instant::now());
        if let Some(copy) = copy {
            sessions.merge(id, copy, now);
        }
        json!(sessions.copy(&id, now))
    }
}

impl DashboardSessions for Operator {
    async fn start_session(&self, key: &str, name: &str) {
        let (id, Some(proof)) = (digest(&[key]), self.session_proof(key, name)) else { return };
        self.dashboard_sessions.lock().start(id, Owner { name: name.to_owned(), proof }, Instant::now());
        self.exchange_session(id).await;
    }

    async fn session_user(&self, key: &str) -> Option<String> {
        let id = digest(&[key]);
        let find = || self.dashboard_sessions.lock().find(&id, Instant::now());
        if find().is_none() {
            let _permit = SEARCHES.acquire().await;
            // Another request of the page may have found the session meanwhile.
            if find().is_none() {
                self.exchange_session(id).await;
            }
        } else if self.dashboard_sessions.lock().take_due_exchange(&id, Instant::now()) {
            self.exchange_session(id).await;
        }
        let Owner { name, proof } = find()?;
        (self.session_proof(key, &name) == Some(proof)).then_some(name)
    }

    async fn end_session(&self, key: &str) {
        // A tombstone for each unknown key would let anybody displace the sessions.
        if self.session_user(key).await.is_some() {
            let id = digest(&[key]);
            self.dashboard_sessions.lock().end(&id);
            self.exchange_session(id).await;
        }
    }
}

impl Operator {
    /// Sends this node's copy of a session to the running nodes, and merges theirs.
    async fn exchange_session(&self, id: Digest) {
        let copy = self.dashboard_sessions.lock().copy(&id, Instant::now());
        let question = SessionsQuestion::DashboardSession(id, copy);
        let answers =
            self.ask_within::<Option<SessionCopy>>(EXCHANGE_TIMEOUT, Scope::Cluster, question).await;
        for copy in answers.into_iter().flatten().filter_map(|(_, answer)| answer.ok()?) {
            self.dashboard_sessions.lock().merge(id, copy, Instant::now());
        }
    }
}
