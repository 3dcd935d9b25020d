//! The requests with API v3.

use super::client::Client;
use super::messages::{Empty, Lease, LeaseGrantRequest, LeaseId, Lock, PutRequest, RangeAnswer, RangeRequest};
use super::{Keys, LOCK_TTL, LOCK_WAIT};

/// Waits for the etcd lock, and returns the id of its lease. Fail-over is safe: if a server grants the lock but fails before
/// it responds, the next server grants the lock to the same lease at once.
pub(super) async fn lock(client: &Client, keys: &Keys) -> Result<i64, String> {
    let lease = grant_lease(client, LOCK_TTL.as_secs()).await?;
    let request = Lock { name: keys.lock_key().into(), lease };
    match client.request_v3::<Empty>("v3lockpb.Lock/Lock", &request, Some(LOCK_WAIT)).await {
        Ok(_) => Ok(lease),
        Err(why) => {
            // Revoke the lease, because etcd may still grant the lock after the time limit.
            let _ = revoke(client, lease).await;
            Err(why)
        }
    }
}

/// Returns the names of the registered nodes.
pub(super) async fn list_nodes(client: &Client, keys: &Keys) -> Result<Vec<String>, String> {
    let key = keys.nodes_prefix().into_bytes();
    let mut range_end = key.clone();
    if let Some(last) = range_end.last_mut() {
        *last += 1;
    }
    let answer: RangeAnswer =
        client.request_v3("etcdserverpb.KV/Range", &RangeRequest { key, range_end }, None).await?;
    Ok(answer.kvs.into_iter().filter_map(|entry| String::from_utf8(entry.value).ok()).collect())
}

/// Creates a lease and returns its id.
pub(super) async fn grant_lease(client: &Client, ttl_secs: u64) -> Result<i64, String> {
    let request = LeaseGrantRequest { ttl: i64::try_from(ttl_secs).unwrap_or(i64::MAX) };
    let lease: Lease = client.request_v3("etcdserverpb.Lease/LeaseGrant", &request, None).await?;
    Ok(lease.id)
}

/// Renews a lease. Returns `false` if the lease has expired.
pub(super) async fn keep_alive(client: &Client, id: i64) -> Result<bool, String> {
    let lease: Lease = client.request_v3("etcdserverpb.Lease/LeaseKeepAlive", &LeaseId { id }, None).await?;
    Ok(lease.ttl > 0)
}

/// Revokes a lease, which deletes its keys. An already expired lease is not an error.
pub(super) async fn revoke(client: &Client, id: i64) -> Result<(), String> {
    match client.request_v3::<Empty>("etcdserverpb.Lease/LeaseRevoke", &LeaseId { id }, None).await {
        Err(why) if !why.contains("lease not found") => Err(why),
        _ => Ok(()),
    }
}

pub(super) async fn put(client: &Client, key: &str, value: &str, lease: i64) -> Result<(), String> {
    let request = PutRequest { key: key.into(), value: value.into(), lease };
    client.request_v3::<Empty>("etcdserverpb.KV/Put", &request, None).await.map(drop)
}
