//! The queue in front of the connections of a back end. No client, user or host can fill it for the others
//! (decisions/access.md#circuit-breaker-and-fair-queue).
//!
//! A request passes four semaphores: those of its client, of its user name and of its host, and the shared one. So the backlog
//! of each waits at its own semaphore, and another request waits for about one answer.

use std::collections::HashMap;
use std::hash::BuildHasher;
use std::sync::Arc;

use foldhash::fast::RandomState;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::ClientProfile;
use crate::worker_pool::network_of;

/// Maximum number of requests of a client, of a user name on a host, of a host, and of all, that wait or are in flight.
const REQUESTS_MAX: [usize; 4] = [64, 50_000, 55_000, 60_000];

pub(super) struct FairQueue {
    connections: usize,
    hasher: RandomState,
    /// The semaphores in use, each with the number of its requests.
    semaphores: Mutex<HashMap<u64, (Arc<Semaphore>, usize), RandomState>>,
}

/// The right to send one request. It ends when this is dropped.
pub(super) struct Permit<'a> {
    queue: &'a FairQueue,
    keys: [u64; 4],
    held: [Option<OwnedSemaphorePermit>; 4],
}

impl FairQueue {
    pub fn new(connections: usize) -> FairQueue {
        FairQueue { connections, hasher: RandomState::default(), semaphores: Mutex::default() }
    }

    /// Waits until a request of the client may be sent. Returns `None` if too many wait already.
    pub async fn acquire(&self, client: &ClientProfile) -> Option<Permit<'_>> {
        let (hasher, host, name, id) =
            (&self.hasher, network_of(client.peer.ip()), &client.username, &client.client_id);
        let keys = [hasher.hash_one((host, name, id)), hasher.hash_one((host, name)), hasher.hash_one(host), 0];
        let mut sizes = [self.connections; 4];
        // Many clients may have the empty id.
        let mut limits = REQUESTS_MAX;
        if id.is_empty() {
            limits[0] = limits[1];
        } else {
            sizes[0] = (self.connections / 4).clamp(1, 4);
        }
        let mut is_full = false;
        let semaphores: [_; 4] = {
            let mut all = self.semaphores.lock();
            std::array::from_fn(|at| {
                let (semaphore, requests) =
                    all.entry(keys[at]).or_insert_with(|| (Arc::new(Semaphore::new(sizes[at])), 0));
                *requests += 1;
                is_full |= *requests > limits[at];
                semaphore.clone()
            })
        };
        let mut permit = Permit { queue: self, keys, held: Default::default() };
        if is_full {
            return None;
        }
        for (held, semaphore) in permit.held.iter_mut().zip(semaphores) {
            *held = semaphore.acquire_owned().await.ok();
        }
        Some(permit)
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        let mut all = self.queue.semaphores.lock();
        for key in &self.keys {
            match all.get_mut(key) {
                Some((_, requests)) if *requests > 1 => *requests -= 1,
                _ => drop(all.remove(key)),
            }
        }
        if all.is_empty() {
            all.shrink_to(1_024);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_request_overtakes_the_backlog_of_another_user_or_host() {
        let client = |id: u8, name: &str, host| {
            ClientProfile::new(id.to_string(), Some(name.into()), ([10, 0, 0, host], 1).into())
        };
        let (queue, flood) = (FairQueue::new(1), Vec::from_iter((0..20).map(|id| client(id, "a", 1))));
        for other in [client(0, "b", 1), client(0, "a", 2)] {
            let mut waiting: Vec<_> = flood.iter().chain([&other]).map(|it| Box::pin(queue.acquire(it))).collect();
            let sent: Vec<_> = waiting.iter_mut().filter_map(|it| it.now_or_never()).collect();
            assert_eq!(sent.len(), 1);
            drop(sent);
            assert_eq!(waiting[1..].iter_mut().position(|it| it.now_or_never().is_some()), Some(19));
        }
        assert!(queue.semaphores.lock().is_empty());
    }
}
