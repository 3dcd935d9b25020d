//! Finds the association for a record from an unknown address. Without a connection id, the sequence number is the only
//! hint.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::output::AssociationId;
use super::record::Record;

/// Maximum number of consecutive records that may have been lost before the first record from the new address.
const GAP_MAX: u64 = 64;
/// Maximum number of associations that are tried for one record, in each scope.
const CANDIDATES_MAX: usize = 256;
/// Token bucket for decryption attempts in each scope: the refill per millisecond, and the capacity.
const TRIALS_PER_MS: usize = 10;
const TRIALS_MAX: usize = 4096;
/// A record costs one extra decryption attempt for each block of this many bytes.
const TRIAL_BYTES: usize = 256;

/// The associations to search: those of one IP address, or all. Each scope has its own budget, so that a flood from other
/// addresses cannot block a device whose port has changed.
pub(super) type SearchScope = Option<IpAddr>;

#[derive(Default)]
pub(super) struct RoamingIndex {
    /// Associations by the sequence number that they expect next.
    expecting: BTreeSet<(SearchScope, u64, AssociationId)>,
    /// Decryption attempts spent and not yet refilled: for searches among all associations, and within one address.
    spent: [usize; 2],
    paid_at: u64,
}

impl RoamingIndex {
    pub fn insert(&mut self, id: AssociationId, ip: IpAddr, next: u64) {
        self.expecting.extend([(Some(ip), next, id), (None, next, id)]);
    }

    pub fn remove(&mut self, id: AssociationId, ip: IpAddr, next: u64) {
        self.expecting.remove(&(Some(ip), next, id));
        self.expecting.remove(&(None, next, id));
    }

    /// Calls `trial` for each association whose last sequence number is just below the record's, best match first, until it
    /// returns `Some`.
    pub fn search<T>(
        &mut self,
        scope: SearchScope,
        record: &Record<'_>,
        now: u64,
        mut trial: impl FnMut(AssociationId) -> Option<T>,
    ) -> Option<T> {
        let gained = (now.saturating_sub(self.paid_at) as usize).saturating_mul(TRIALS_PER_MS);
        (self.spent, self.paid_at) = (self.spent.map(|spent| spent.saturating_sub(gained)), now);
        let (spent, cost) = (&mut self.spent[usize::from(scope.is_some())], 1 + record.body.len() / TRIAL_BYTES);
        let lowest = (scope, record.sequence.saturating_sub(GAP_MAX), AssociationId::MIN);
        let candidates = self.expecting.range(lowest..=(scope, record.sequence, AssociationId::MAX)).rev();
        candidates.take(CANDIDATES_MAX.min((TRIALS_MAX - *spent) / cost)).find_map(|(_, _, id)| {
            *spent += cost;
            trial(*id)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trials_are_limited_for_each_record_and_over_time() {
        let (mut roaming, ip) = (RoamingIndex::default(), IpAddr::from([192, 0, 2, 1]));
        (1..1000).filter_map(AssociationId::new).for_each(|id| roaming.insert(id, ip, 5));
        let mut trials = |scope, sequence, now| {
            let (record, mut count) = (Record { kind: 23, is_encrypted: true, sequence, body: &[], bytes: &[] }, 0);
            roaming.search(scope, &record, now, |_| {
                count += 1;
                None::<()>
            });
            count
        };
        assert_eq!([4, 6 + GAP_MAX].map(|sequence| trials(None, sequence, 0)), [0, 0]);
        assert_eq!((0..100).map(|_| trials(None, 5, 0)).sum::<usize>(), TRIALS_MAX);
        assert_eq!(trials(Some(ip), 5, 0), CANDIDATES_MAX);
        assert_eq!(trials(None, 5, 2), 2 * TRIALS_PER_MS);
    }
}
