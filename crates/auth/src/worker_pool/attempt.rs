//! Logs and counts a wrong password whose refusal is never sent. The shard does that for the other ones.

use std::hash::{BuildHasher, RandomState};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};

use super::network_of;

/// Longest name in the log. An attempt may outlive its connection, so it must be small.
const NAME_CHARS_MAX: usize = 128;

/// The client of a slow check.
#[derive(Debug)]
pub struct LoginAttempt {
    pub(super) peer: SocketAddr,
    client_id: String,
    username: String,
    /// Hashes of the client id and of the user name, each with the network. Either name may be that of a user.
    pub(super) names: [u64; 2],
    /// True from the decision that the password is wrong until the shard uses the refusal.
    pub(super) has_unsent_refusal: bool,
    /// The counter of the pool that has taken the attempt.
    pub(super) unsent_refusals: Option<Arc<AtomicU64>>,
}

impl LoginAttempt {
    pub fn new(peer: SocketAddr, client_id: &str, username: Option<&str>) -> LoginAttempt {
        static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);
        let names =
            [client_id, username.unwrap_or(client_id)].map(|name| HASHER.hash_one((network_of(peer.ip()), name)));
        let [client_id, username] =
            [client_id, username.unwrap_or("undefined")].map(|name| name.chars().take(NAME_CHARS_MAX).collect());
        LoginAttempt { peer, client_id, username, names, has_unsent_refusal: false, unsent_refusals: None }
    }

    /// Ends the attempt without a report, as the shard now refuses or admits the client.
    pub(crate) fn settle(mut self) {
        self.has_unsent_refusal = false;
    }
}

impl Drop for LoginAttempt {
    fn drop(&mut self) {
        if self.has_unsent_refusal {
            self.unsent_refusals.as_ref().map(|count| count.fetch_add(1, Ordering::Relaxed));
            let (clientid, username, peer) = (&self.client_id, &self.username, self.peer);
            tracing::warn!(clientid, username, %peer, "a login failed, and its connection ended before the refusal");
        }
    }
}
