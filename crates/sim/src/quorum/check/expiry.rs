//! No session ends early. Its expiry interval cannot begin before the last request that the cluster has confirmed to its client.
//! During a split of two nodes, each side may let the sessions of the other side expire.

use crate::quorum::history::Forks;
use crate::violation::{Verdict, require};

const NAME: &str = "expiry";

/// A client has found no session. It has sent the last confirmed request at `alive_at`, and this CONNECT at `connected_at`.
pub fn has_expired(client: &str, expiry_secs: u32, [alive_at, connected_at, now]: [u64; 3], forks: &Forks) -> Verdict {
    let ends_at = alive_at + u64::from(expiry_secs) * 1_000;
    require(now >= ends_at || forks.any_since(connected_at), NAME, || {
        format!("the session of {client} has ended, but lasts until {ends_at}")
    })
}

/// A client whose session outlasts the run finds it, whatever happens.
pub fn is_kept(client: &str, is_present: bool) -> Verdict {
    require(is_present, NAME, || format!("the session of {client} has ended"))
}
