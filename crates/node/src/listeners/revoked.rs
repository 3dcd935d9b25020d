//! Disconnects the clients whose certificate a new revocation list names. Their persistent sessions stay.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::tls::ListenerTlsState;
use crate::shard::message::{ClientCommand, ShardHandle};

/// Interval between two looks for new lists.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// A handshake may pass the old lists, and its client log in after the search. So the search is repeated after this time.
const REPEAT_AFTER: Duration = Duration::from_secs(60);

/// Searches the clients of a listener now, and whenever its lists have changed.
pub(super) async fn disconnect_revoked(tls: Arc<ListenerTlsState>, shards: Vec<ShardHandle>) {
    let (mut searched, mut repeat_at) = (None, None::<Instant>);
    loop {
        let version = Some(tls.revocation_version());
        if version != searched || repeat_at.is_some_and(|at| at <= Instant::now()) {
            repeat_at = (version != searched).then(|| Instant::now() + REPEAT_AFTER);
            searched = version;
            for shard in &shards {
                search(&tls, shard).await;
            }
        }
        platform::task::tick(CHECK_EVERY).await;
    }
}

/// Returns `None` if the node stops, or if the listener has no lists.
async fn search(tls: &ListenerTlsState, shard: &ShardHandle) -> Option<()> {
    let (verifier, mut next) = (tls.settings().current_verifier()?, Some(0));
    while let Some(from) = next {
        let (listener, verifier) = (tls.id.clone(), Arc::clone(&verifier));
        let (chains, further) = shard.ask(|reply| ClientCommand::Certificates { listener, from, reply }).await.ok()?;
        next = further;
        // Parsing the certificates must delay neither a shard nor the control thread.
        let revoked =
            move || chains.into_iter().filter(|(_, chain)| verifier.revokes(chain)).map(|(id, _)| id).collect();
        let ids: Vec<Arc<str>> = platform::task::spawn_blocking(revoked).await.ok()?;
        for id in &ids {
            tracing::warn!(
                clientid = &**id,
                listener = tls.id,
                "a client is disconnected, as its certificate is revoked"
            );
        }
        shard.ask(|reply| ClientCommand::Disconnect { ids, reply }).await.ok()?;
    }
    Some(())
}
