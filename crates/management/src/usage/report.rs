//! The reports that nodes exchange about tenants, and the allowance that follows from them.

use auth::TenantLimits;
use node::tenants::{Allowance, Limit, NodeUsage};
use serde::{Deserialize, Serialize};

/// The usage of one tenant on one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Report {
    /// Tells the tenant from an earlier one of the same name.
    pub created_at: u64,
    pub usage: NodeUsage,
    /// Messages and bytes a second.
    pub rates: [f64; 2],
    /// The rates, or those of the last round if they are higher. So peers yield at once, and take over slowly.
    pub demands: [f64; 2],
    /// The bits of the limits that have lately refused or slowed a client.
    pub at_limit: u8,
    /// True if the node refuses the tenant for a shortage. The others do so too, as much of their data goes to all nodes.
    #[serde(default)]
    pub is_refused: bool,
    /// The ledger of the node, and the counts of its earlier runs.
    #[serde(default)]
    pub ledger: Option<u64>,
    #[serde(default)]
    pub earlier: super::ledger::Totals,
}

impl Report {
    /// True if the report stays as it is until the meter changes.
    pub fn is_idle(&self) -> bool {
        self.demands == [0.0; 2] && self.at_limit == 0 && !self.is_refused
    }
}

/// A position in the changes of a node's reports.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Cursor {
    /// A random number for each start of the node.
    pub run: u64,
    pub change: u64,
}

/// The reports that have changed up to `cursor`, by tenant.
#[derive(Serialize, Deserialize)]
pub struct Changes {
    pub cursor: Cursor,
    pub has_more: bool,
    pub reports: Vec<(String, Report)>,
}

pub fn limit_names(bits: u8) -> impl Iterator<Item = &'static str> {
    Limit::ALL.into_iter().filter(move |limit| bits & limit.bit() != 0).map(Limit::name)
}

pub fn allowance<'a>(limits: &TenantLimits, peers: impl Iterator<Item = &'a Report> + Clone) -> Allowance {
    let of_peers = |n: usize, limit: Option<u64>| {
        let fractions = |limit: u64| peers.clone().map(|report| report.demands[n] / limit.max(1) as f64).collect();
        limit.map_or(0.0, |limit| 1.0 - fair_share(fractions(limit)))
    };
    Allowance {
        peer_connections: peers.clone().map(|report| report.usage.connections).sum(),
        peer_sessions: peers.clone().map(|report| report.usage.sessions).sum(),
        peer_subscriptions: peers.clone().map(|report| report.usage.subscriptions).sum(),
        peer_fractions: [of_peers(0, limits.max_publish_rate), of_peers(1, limits.max_byte_rate)],
    }
}

/// This node's fraction of a rate by max-min fairness: each peer gets its demand, but no more than this node.
fn fair_share(mut demands: Vec<f64>) -> f64 {
    demands.sort_unstable_by(f64::total_cmp);
    let (mut left, mut nodes) = (1.0, demands.len() as f64 + 1.0);
    for demand in demands {
        left -= demand.min(left / nodes);
        nodes -= 1.0;
    }
    left
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shares_of_all_nodes_settle_at_the_limit() {
        for (offered, expected) in [
            ([9.0, 0.0, 0.0], [1.0, 0.0, 0.0]),
            ([9.0, 9.0, 0.2], [0.4, 0.4, 0.2]),
            ([9.0; 3], [1.0 / 3.0; 3]),
            ([0.7, 0.2, 0.1], [0.7, 0.2, 0.1]),
        ] {
            let mut used = [0.0; 3];
            for round in 0..5 {
                used = [0, 1, 2].map(|n| fair_share(vec![used[(n + 1) % 3], used[(n + 2) % 3]]).min(offered[n]));
                assert!(round == 0 || (0..3).all(|n| (used[n] - expected[n]).abs() < 1e-9), "{offered:?}: {used:?}");
            }
        }
    }
}
