//! Identities of nodes, of their processes, and of clusters.

use std::fmt;

/// The identity of a node. It is created on the first start, stored with the node's data, and discarded when the node
/// leaves its cluster. Names and addresses are mere attributes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct NodeId(pub [u8; 16]);

impl NodeId {
    /// The first eight bytes as a number, to break ties between stamps.
    pub fn prefix_u64(self) -> u64 {
        let mut head = [0; 8];
        head.copy_from_slice(&self.0[..8]);
        u64::from_be_bytes(head)
    }

    pub(crate) fn from_slice(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(Self)
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, byte) in self.0.iter().enumerate() {
            if matches!(i, 4 | 6 | 8 | 10) {
                f.write_str("-")?;
            }
            write!(f, "{byte:02x}")?;
        }
        Ok(())
    }
}

impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The identity of a cluster. It belongs to the cluster, not to a process. Ordered by age: the older cluster is the
/// smaller one, and a tie goes to the smaller UUID.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct ClusterId {
    /// Time at which the cluster was created, in milliseconds since 1970.
    pub born_at: u64,
    /// A random UUID.
    pub id: NodeId,
}

/// The precedence of a cluster that meets another cluster. The nodes of the losing cluster join the winning cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClusterRank {
    /// The properties of the cluster that can change while it runs.
    pub standing: RankFactors,
    /// The identity and creation time of the cluster. The older cluster has precedence.
    pub cluster: ClusterId,
}

/// The part of a [`ClusterRank`] that changes while a cluster runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct RankFactors {
    /// True if this node is alone and discovery must not join others to it: it has left its cluster, or waits for a join.
    pub stays_out: bool,
    /// The cluster has neither a second member nor data. It loses to any cluster that has either.
    pub is_blank: bool,
    /// Correction of the cluster's creation time ([`ClusterId::born_at`]) in milliseconds: by this host's clock, the cluster
    /// was created this much later.
    pub birth_shift: i64,
}

/// Corrections of a cluster's creation time up to this number of milliseconds are measurement errors. All nodes ignore them,
/// and so rank the clusters alike.
const BIRTH_SHIFT_IGNORED: u64 = 5_000;

impl ClusterRank {
    /// Whether this cluster has precedence over the other cluster.
    pub fn precedes(self, other: Self) -> bool {
        self.sort_key() < other.sort_key()
    }

    /// The key by which ranks are sorted.
    pub(crate) fn sort_key(self) -> (bool, i128, ClusterId) {
        // For a single node without data, ignore the correction of the creation time. Such nodes have nothing to lose, and
        // often start at the same moment.
        let shift = if self.standing.is_blank { 0 } else { self.standing.birth_shift };
        (self.standing.is_blank, i128::from(self.cluster.born_at) + i128::from(shift), self.cluster)
    }

    /// The age of the cluster in milliseconds.
    pub(crate) fn age(self, now_unix: u64) -> u64 {
        let born_at = i128::from(self.cluster.born_at) + i128::from(self.standing.birth_shift);
        u64::try_from(i128::from(now_unix) - born_at).unwrap_or(0)
    }
}

impl ClusterId {
    /// The beginning of the UUID, which a cluster shares with those that are restored from its backups
    /// (decisions/replication.md#a-backup-follows-the-journals).
    pub fn lineage(self) -> u64 {
        self.id.prefix_u64()
    }

    pub(crate) fn set_lineage(&mut self, lineage: u64) {
        self.id.0[..8].copy_from_slice(&lineage.to_be_bytes());
    }

    /// The correction of the cluster's creation time ([`RankFactors::birth_shift`]), from its real age in milliseconds.
    pub(crate) fn creation_time_correction(self, age: u64, now_unix: u64) -> i64 {
        let shift = i128::from(now_unix) - i128::from(age) - i128::from(self.born_at);
        i64::try_from(shift).ok().filter(|shift| shift.unsigned_abs() > BIRTH_SHIFT_IGNORED).unwrap_or(0)
    }

    pub(crate) fn encode(self) -> [u8; 24] {
        let mut bytes = [0; 24];
        bytes[..8].copy_from_slice(&self.born_at.to_be_bytes());
        bytes[8..].copy_from_slice(&self.id.0);
        bytes
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (born_at, id) = bytes.split_at_checked(8)?;
        Some(Self { born_at: u64::from_be_bytes(born_at.try_into().ok()?), id: NodeId::from_slice(id)? })
    }
}

/// The secret of a cluster: the time at which it was made, and 32 random bytes. So the older of two secrets is the smaller one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Secret(pub [u8; 40]);

impl Secret {
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(Self)
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("******")
    }
}

/// Identifies one process of a node. The number increases at each start.
pub type Incarnation = u64;
