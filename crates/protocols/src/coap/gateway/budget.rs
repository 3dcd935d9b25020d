//! Memory budgets that many clients share. Reserved bytes return to the budget when their `BudgetLease` is dropped.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// The last quarter of a budget is reserved for clients that hold at most this many bytes.
const MODEST_BYTES: usize = 72 << 10;

/// A memory budget in bytes, which many clients share.
pub struct Budget {
    bytes_max: usize,
    used: Arc<AtomicUsize>,
}

impl Budget {
    pub fn new(bytes_max: usize) -> Budget {
        Budget { bytes_max, used: Arc::default() }
    }

    /// Reserves bytes for a client that has `held` bytes already. Fails if that is more than an eighth of the budget.
    pub fn try_reserve(&self, bytes: usize, held: usize) -> Option<BudgetLease> {
        let limit = if held + bytes <= MODEST_BYTES { self.bytes_max } else { self.bytes_max / 4 * 3 };
        self.reserve_within(bytes, limit).filter(|_| held <= self.bytes_max / 8)
    }

    fn reserve_within(&self, bytes: usize, limit: usize) -> Option<BudgetLease> {
        if self.used() + bytes > limit {
            return None;
        }
        self.used.fetch_add(bytes, Relaxed);
        Some(BudgetLease { bytes, used: self.used.clone() })
    }

    pub fn used(&self) -> usize {
        self.used.load(Relaxed)
    }
}

/// Bytes reserved from a [`Budget`]. Dropping the lease returns them.
pub struct BudgetLease {
    bytes: usize,
    used: Arc<AtomicUsize>,
}

impl BudgetLease {
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

impl Drop for BudgetLease {
    fn drop(&mut self) {
        self.used.fetch_sub(self.bytes, Relaxed);
    }
}

/// A payload with its topic, shared by notification queues, downloads and stored `/ps` values.
pub struct Body {
    pub topic: Box<str>,
    pub payload: Box<[u8]>,
    pub lease: BudgetLease,
}

impl Body {
    pub fn new(topic: &str, payload: &[u8], budget: &Budget, held: usize) -> Option<Arc<Body>> {
        let lease = budget.try_reserve(Body::bytes_for(topic, payload), held)?;
        Some(Arc::new(Body { topic: topic.into(), payload: payload.into(), lease }))
    }

    /// A saved body has passed the limits of its client before, so only the whole budget counts.
    pub fn restored(topic: &str, payload: &[u8], budget: &Budget) -> Option<Arc<Body>> {
        let lease = budget.reserve_within(Body::bytes_for(topic, payload), budget.bytes_max)?;
        Some(Arc::new(Body { topic: topic.into(), payload: payload.into(), lease }))
    }

    /// The topic is counted twice: the queue or map that holds the body has its own entry, often with the topic as the key.
    fn bytes_for(topic: &str, payload: &[u8]) -> usize {
        256 + 2 * topic.len() + payload.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn greedy_clients_leave_capacity_for_modest_ones() {
        let budget = Budget::new(8 << 20);
        assert!(budget.try_reserve(1, 2 << 20).is_none());
        let greedy: Vec<BudgetLease> = std::iter::from_fn(|| budget.try_reserve(1 << 20, 0)).collect();
        let modest: Vec<BudgetLease> = std::iter::from_fn(|| budget.try_reserve(1 << 10, 0)).collect();
        assert_eq!((greedy.len(), modest.len()), (6, 2048));
        drop((greedy, modest));
        assert_eq!(budget.used(), 0);
    }
}
