//! The messages and bytes of each tenant since its creation, for bills (decisions/tenants.md#a-shortage-falls-on-one-tenant). Each node counts its
//! own in a *ledger*, and keeps the last known state of the other ledgers. So the sums survive restarts, and do not fall while a node is away.

use std::collections::BTreeMap;
use std::io;
use std::ops::Bound;
use std::path::Path;

use node::tenants::NodeUsage;
use platform::atomic_file::write_atomically;
use serde::{Deserialize, Serialize};

/// The name has the number of the format.
const FILE: &str = "tenant_usage1.json";
/// Number of ledgers in a reply. Each has less than 150 bytes.
const PAGE_LEDGERS: usize = 4_000;

/// Messages in and out, and bytes in and out.
pub type Totals = [u64; 4];

pub fn totals_of(usage: &NodeUsage, earlier: Totals) -> Totals {
    let own = [usage.messages_in, usage.messages_out, usage.bytes_in, usage.bytes_out];
    std::array::from_fn(|at| own[at].saturating_add(earlier[at]))
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Ledgers {
    tenants: BTreeMap<String, TenantLedgers>,
    #[serde(skip)]
    pub has_changed: bool,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct TenantLedgers {
    created_at: u64,
    /// The random number of this node's ledger. A node that has lost this entry begins a new one.
    own: Option<u64>,
    totals: BTreeMap<u64, Totals>,
}

impl Ledgers {
    /// This blocks, like [`Ledgers::save`].
    pub fn load(data_dir: &Path) -> Ledgers {
        let read = std::fs::read(data_dir.join(FILE)).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
        if let Some(error) = read.as_ref().err().filter(|error| error.kind() != io::ErrorKind::NotFound) {
            tracing::error!(file = FILE, %error, "the earlier usage of tenants cannot be read");
        }
        read.unwrap_or_default()
    }

    pub fn save(&self, data_dir: &Path) {
        let written = serde_json::to_vec(self)
            .map_err(io::Error::from)
            .and_then(|bytes| write_atomically(&data_dir.join(FILE), &bytes));
        if let Err(error) = written {
            tracing::error!(file = FILE, %error, "the usage of tenants cannot be written");
        }
    }

    pub fn names(&self) -> impl ExactSizeIterator<Item = &str> {
        self.tenants.keys().map(String::as_str)
    }

    pub fn retain(&mut self, exists: impl Fn(&str) -> bool) {
        self.tenants.retain(|name, _| exists(name));
    }

    /// Returns the number of this node's ledger, and its state.
    pub fn own(&self, tenant: (&str, u64)) -> (u64, Totals) {
        let known = self.tenants.get(tenant.0).filter(|it| it.created_at == tenant.1).and_then(|it| it.own);
        let own = known.unwrap_or_else(|| u64::from_be_bytes(platform::random::bytes()));
        (own, self.of_ledger(tenant, own))
    }

    pub fn record_own(&mut self, tenant: (&str, u64), ledger: u64, totals: Totals) {
        self.record(tenant, ledger, totals);
        self.tenants
            .get_mut(tenant.0)
            .filter(|it| it.created_at == tenant.1)
            .into_iter()
            .for_each(|it| it.own = Some(ledger));
    }

    /// Returns the next tenants behind a name.
    pub fn page_after(&self, name: &str) -> Vec<(String, TenantLedgers)> {
        let mut count = 0;
        let later = self.tenants.range::<str, _>((Bound::Excluded(name), Bound::Unbounded)).take_while(|(_, it)| {
            count += 1 + it.totals.len();
            count <= PAGE_LEDGERS || count == 1 + it.totals.len()
        });
        later.map(|(name, it)| (name.clone(), it.clone())).collect()
    }

    /// Takes the ledgers that a peer knows of a tenant. Some may be of nodes that are gone.
    pub fn merge(&mut self, tenant: (&str, u64), of_peer: &TenantLedgers) {
        for (ledger, totals) in of_peer.totals.iter().filter(|_| of_peer.created_at == tenant.1) {
            self.record(tenant, *ledger, *totals);
        }
    }

    /// Takes the state of a ledger. After a crash it may be behind the known one, until new messages have made up for that.
    pub fn record(&mut self, (name, created_at): (&str, u64), ledger: u64, totals: Totals) {
        let known = self.of_ledger((name, created_at), ledger);
        let highest = std::array::from_fn(|at| totals[at].max(known[at]));
        if highest != known {
            let tenant = self.tenants.entry(name.to_owned()).or_default();
            if tenant.created_at != created_at {
                *tenant = TenantLedgers { created_at, ..TenantLedgers::default() };
            }
            tenant.totals.insert(ledger, highest);
            self.has_changed = true;
        }
    }

    fn all(&self, (name, created_at): (&str, u64)) -> Option<&BTreeMap<u64, Totals>> {
        self.tenants.get(name).filter(|tenant| tenant.created_at == created_at).map(|tenant| &tenant.totals)
    }

    fn of_ledger(&self, tenant: (&str, u64), ledger: u64) -> Totals {
        self.all(tenant).and_then(|all| all.get(&ledger)).copied().unwrap_or_default()
    }

    pub fn sum_of_others(&self, tenant: (&str, u64), own: u64) -> Totals {
        let others = || self.all(tenant).into_iter().flatten().filter(|(ledger, _)| **ledger != own);
        std::array::from_fn(|at| others().fold(0_u64, |sum, (_, totals)| sum.saturating_add(totals[at])))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sums_survive_a_restart_never_fall_and_end_with_their_tenant() {
        let (dir, mut ledgers, acme) = (tempfile::tempdir().unwrap(), Ledgers::default(), ("acme", 1));
        let (own, _) = ledgers.own(acme);
        ledgers.record_own(acme, own, [5; 4]);
        [(7, 10), (7, 8), (8, 1)].into_iter().for_each(|(ledger, count)| ledgers.record(acme, ledger, [count; 4]));
        ledgers.save(dir.path());
        let mut ledgers = Ledgers::load(dir.path());
        assert_eq!((ledgers.own(acme), ledgers.sum_of_others(acme, own)), ((own, [5; 4]), [11; 4]));

        let (mut empty, [(_, of_peer)]) = (Ledgers::default(), &ledgers.page_after("")[..]) else {
            panic!("one tenant")
        };
        empty.merge(acme, of_peer);
        assert_eq!(empty.sum_of_others(acme, empty.own(acme).0), [16; 4]);
        assert!(ledgers.page_after("acme").is_empty());

        assert_eq!(ledgers.sum_of_others(("acme", 2), own), [0; 4]);
        ledgers.record(("acme", 2), 8, [1; 4]);
        assert_eq!(ledgers.sum_of_others(("acme", 2), own), [1; 4]);
    }
}
