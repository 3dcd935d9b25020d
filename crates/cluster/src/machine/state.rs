//! The state that a node persists about itself and its cluster: one record, replaced as a whole.

use std::collections::BTreeMap;
use std::fmt;

use rand::RngExt;
use rand::rngs::StdRng;

use crate::id::{ClusterId, Incarnation, NodeId, Secret};
use crate::maps::Stamp;
use crate::member::{Member, Members, State};
use crate::name::NodeName;
use crate::now::Now;
use crate::wire::{ByteReader, as_u64, fields, put, put_u64, put_with};

/// Maximum number of former clusters whose leave notices are kept.
const LEAVE_NOTICES_MAX: usize = 16;
/// Maximum number of same-named node ids that this node remembers as not to be replaced (`LocalState::disowned`).
const DISOWNED_MAX: usize = 32;

/// Whether automatic discovery may join this node to a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum DiscoveryMode {
    /// Discovery may join this node to a cluster.
    #[default]
    On,
    /// Discovery is off until the next start, because this node has left its cluster or was removed from it.
    OffUntilStart,
    /// Discovery is off until an operator enables it or joins this node by command.
    Off,
}

impl DiscoveryMode {
    /// The setting after this node has left a cluster. An operator's setting remains.
    pub(super) fn after_leave(self) -> Self {
        if self == Self::On { Self::OffUntilStart } else { self }
    }

    /// The setting after a start.
    fn at_start(self) -> Self {
        if self == Self::OffUntilStart { Self::On } else { self }
    }
}

/// The reason why a node cannot start with its data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StartError {
    /// The data belongs to a cluster member whose name differs from the configured name.
    NameChanged {
        /// The name known to the cluster.
        was: NodeName,
        /// The configured name.
        is: NodeName,
    },
    /// The saved state is malformed.
    Unreadable,
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NameChanged { was, is } => write!(
                f,
                "this data belongs to {0}, a member of a cluster; it cannot start as {1}. To rename it, start it as {0} \
                 and run `cluster leave` first (its data is then moved aside), or keep the old name. Where the others \
                 are gone for good `cluster force-leave` them instead, and it keeps its data. If the old address is gone, \
                 set cluster.discovery to an automatic strategy (static, dns, etcd, k8s, mcast): the node then goes on as \
                 {1}, with its data. Or run `cluster force-leave {2}` on another member, start this node with an empty data \
                 directory, and `cluster join` it again",
                was.quoted(),
                is.quoted(),
                was
            ),
            Self::Unreadable => f.write_str("the record of the cluster in the data directory is not readable"),
        }
    }
}

impl std::error::Error for StartError {}

/// An absent member of another cluster that has the name of this node, and that this node has to replace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplacedMember {
    /// The cluster that the absent member belongs to.
    pub cluster: ClusterId,
    /// The identity of the member.
    pub id: NodeId,
    /// The other members, beginning with the one that has reported the replaced member. Never empty.
    pub members: Vec<NodeName>,
}

/// A notice to the members of a former cluster that this node has left it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LeaveNotice {
    pub cluster: ClusterId,
    /// Time of the leave, in milliseconds since 1970.
    pub since: u64,
    /// The member record that marks this node as having left, and other such records that perhaps no other node knows.
    pub records: Vec<Member>,
    pub recipients: BTreeMap<NodeId, NodeName>,
    /// True if a member of the former cluster has confirmed this node's leave, and so tells the others. The remaining
    /// `recipients` are still told when they connect.
    pub is_confirmed: bool,
}

/// The identity, cluster and members of this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LocalState {
    pub id: NodeId,
    pub name: NodeName,
    pub incarnation: Incarnation,
    pub cluster: ClusterId,
    pub members: Members,
    pub leave_notices: Vec<LeaveNotice>,
    pub discovery: DiscoveryMode,
    /// Milliseconds for which the cluster has run; `None` in the state of an earlier release.
    pub ran_for: Option<u64>,
    pub replaced_member: Option<ReplacedMember>,
    /// Node ids that have this node's name but that this node need not replace: its own former ids, and members that were
    /// removed or that an operator has declined to replace. The oldest is first.
    pub disowned: Vec<NodeId>,
    /// See [`super::Machine::secret`].
    pub secret: Option<Secret>,
    /// The time of the last invitation of each name. A later record of that name has used it up.
    pub invitations: BTreeMap<NodeName, Stamp>,
}

impl LocalState {
    /// The state of a new node, alone in a new cluster. `after` is the last incarnation that used the data directory.
    pub fn new(name: NodeName, after: Incarnation, rng: &mut StdRng, now: Now) -> Self {
        // A random UUID, version 4 (RFC 9562 §5.4).
        let mut uuid = || {
            let mut id: [u8; 16] = rng.random();
            id[6] = id[6] & 0x0F | 0x40;
            id[8] = id[8] & 0x3F | 0x80;
            NodeId(id)
        };
        let (id, cluster) = (uuid(), uuid());
        Self {
            id,
            name,
            incarnation: now.unix.max(after + 1),
            cluster: ClusterId { born_at: now.unix, id: cluster },
            members: Members::default(),
            leave_notices: Vec::new(),
            discovery: DiscoveryMode::On,
            ran_for: Some(0),
            replaced_member: None,
            disowned: Vec::new(),
            secret: None,
            invitations: BTreeMap::new(),
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        put(&mut out, 1, &self.id.0);
        put(&mut out, 2, self.name.as_str().as_bytes());
        put_u64(&mut out, 3, self.incarnation);
        put(&mut out, 4, &self.cluster.encode());
        self.members.encode(5, &mut out);
        for notice in &self.leave_notices {
            put_with(&mut out, 6, |out| {
                put(out, 1, &notice.cluster.encode());
                for record in &notice.records {
                    put_with(out, 2, |out| record.encode(out));
                }
                put_u64(out, 5, notice.since);
                for (id, name) in &notice.recipients {
                    put(out, 3, &[&id.0, name.as_str().as_bytes()].concat());
                }
                put_u64(out, 4, u64::from(notice.is_confirmed));
            });
        }
        if let Some(ran_for) = self.ran_for {
            put_u64(&mut out, 9, ran_for);
        }
        if let Some(replaced_member) = &self.replaced_member {
            put_with(&mut out, 10, |out| {
                put(out, 1, &replaced_member.cluster.encode());
                put(out, 2, &replaced_member.id.0);
                replaced_member.members.iter().for_each(|name| put(out, 3, name.as_str().as_bytes()));
            });
        }
        self.disowned.iter().for_each(|id| put(&mut out, 11, &id.0));
        self.secret.iter().for_each(|secret| put(&mut out, 12, &secret.0));
        self.encode_invitations(13, &mut out);
        // Release 66cae53 reads only field 7. All releases write it after the required fields, so a cut record lacks it.
        put_u64(&mut out, 7, u64::from(self.discovery != DiscoveryMode::On));
        put_u64(&mut out, 8, u64::from(self.discovery == DiscoveryMode::Off));
        out
    }

    pub fn encode_invitations(&self, number: u8, out: &mut Vec<u8>) {
        for (name, stamp) in &self.invitations {
            put(out, number, &[&stamp.encode(), name.as_str().as_bytes()].concat());
        }
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (mut secret, mut invitations) = (None, BTreeMap::new());
        let (mut id, mut name, mut incarnation, mut cluster) = (None, None, None, None);
        let (mut members, mut leave_notices) = (Members::default(), Vec::new());
        let (mut stays_out, mut is_off) = (None, None);
        let (mut ran_for, mut replaced_member, mut disowned) = (None, None, Vec::new());
        let mut reader = ByteReader(bytes);
        while let Some((number, content)) = reader.field() {
            match number {
                1 => id = NodeId::from_slice(content),
                2 => name = NodeName::decode(content),
                3 => incarnation = as_u64(content),
                4 => cluster = ClusterId::decode(content),
                5 => {
                    members.merge(Member::decode(content)?);
                }
                6 => leave_notices.push(decode_leave_notice(content)?),
                7 => stays_out = Some(as_u64(content)? != 0),
                8 => is_off = Some(as_u64(content)? != 0),
                9 => ran_for = as_u64(content),
                10 => replaced_member = Some(decode_replaced_member(content)?),
                11 => disowned.push(NodeId::from_slice(content)?),
                12 => secret = Some(Secret::decode(content)?),
                13 => invitations.extend(decode_invitation(content)),
                _ => {}
            }
        }
        let sound = reader.is_empty();
        let id = id?;
        // Release 66cae53 writes no field 8, and its field 7 is also set after a leave. On a member of a cluster, only
        // an operator can have set it.
        let is_off = is_off.unwrap_or_else(|| members.is_member(id) && members.members().nth(1).is_some());
        let discovery = match (stays_out?, is_off) {
            (false, _) => DiscoveryMode::On,
            (true, false) => DiscoveryMode::OffUntilStart,
            (true, true) => DiscoveryMode::Off,
        };
        let local = Self {
            id,
            name: name?,
            incarnation: incarnation?,
            cluster: cluster?,
            members,
            leave_notices,
            discovery,
            ran_for,
            replaced_member,
            disowned,
            secret,
            invitations,
        };
        sound.then_some(local)
    }

    /// The state at a start of the node.
    pub fn at_start(mut self, now_unix: u64) -> Self {
        self.incarnation = now_unix.max(self.incarnation + 1);
        self.discovery = self.discovery.at_start();
        self.ran_for.get_or_insert(now_unix.saturating_sub(self.cluster.born_at));
        self
    }

    /// Records that this node need not replace the member with that identity.
    pub fn exempt_from_replacement(&mut self, id: NodeId) {
        if !self.disowned.contains(&id) {
            self.disowned.push(id);
        }
        if self.disowned.len() > DISOWNED_MAX {
            self.disowned.remove(0);
        }
    }

    /// True if this node need not replace the member with that id. Earlier releases kept this only in leave notices.
    pub fn is_exempt_from_replacement(&self, id: NodeId) -> bool {
        let mut ended = self.leave_notices.iter().flat_map(|notice| &notice.records);
        self.disowned.contains(&id) || ended.any(|record| record.id == id)
    }

    /// Whether other nodes may know this node: members, and nodes removed by autoclean, which may return.
    pub fn is_known_to_others(&self) -> bool {
        let may_know = |m: &Member| matches!(m.state, State::Member | State::Cleaned);
        self.members.all().any(|m| m.id != self.id && may_know(m))
    }

    /// Adds a leave notice for all nodes that may still count this node as a member. `record` is the tombstone of this node.
    pub fn add_own_leave_notice(&mut self, record: &Member) {
        let recipients: BTreeMap<_, _> = self
            .members
            .all()
            // A node that was forced out may not know of its removal, and still count this node as a member.
            .filter(|m| m.id != record.id && !matches!(m.state, State::Left | State::Replaced))
            .map(|m| (m.id, m.name.clone()))
            .collect();
        if !recipients.is_empty() {
            let since = record.since;
            let finals = self.members.all().filter(|m| m.state.is_final() && m.id != record.id).cloned();
            let records = finals.chain([record.clone()]).collect();
            self.add_leave_notice(LeaveNotice {
                cluster: self.cluster,
                since,
                records,
                recipients,
                is_confirmed: false,
            });
        }
    }

    /// Adds a leave notice, merged with an earlier notice to the same cluster. The oldest is dropped if there are too many.
    pub fn add_leave_notice(&mut self, mut notice: LeaveNotice) {
        if let Some(at) = self.leave_notices.iter().position(|known| known.cluster == notice.cluster) {
            let known = self.leave_notices.remove(at);
            let updated: Vec<_> = notice.records.iter().map(|record| record.id).collect();
            notice.records.extend(known.records.into_iter().filter(|record| !updated.contains(&record.id)));
            notice.recipients.extend(known.recipients);
        }
        self.leave_notices.push(notice);
        if self.leave_notices.len() > LEAVE_NOTICES_MAX {
            self.leave_notices.remove(0);
        }
    }
}

pub(super) fn decode_invitation(content: &[u8]) -> Option<(NodeName, Stamp)> {
    let (stamp, name) = content.split_at_checked(16)?;
    NodeName::decode(name).zip(Stamp::decode(stamp))
}

fn decode_replaced_member(content: &[u8]) -> Option<ReplacedMember> {
    let (mut cluster, mut id, mut members) = (None, None, Vec::new());
    for (number, content) in fields(content) {
        match number {
            1 => cluster = ClusterId::decode(content),
            2 => id = NodeId::from_slice(content),
            3 => members.push(NodeName::decode(content)?),
            _ => {}
        }
    }
    Some(ReplacedMember { cluster: cluster?, id: id?, members })
}

fn decode_leave_notice(content: &[u8]) -> Option<LeaveNotice> {
    let (mut cluster, mut since, mut records) = (None, 0, Vec::new());
    let (mut recipients, mut is_confirmed) = (BTreeMap::new(), false);
    for (number, content) in fields(content) {
        match number {
            1 => cluster = ClusterId::decode(content),
            2 => records.push(Member::decode(content)?),
            3 => {
                let (id, name) = content.split_at_checked(16)?;
                recipients.insert(NodeId::from_slice(id)?, NodeName::decode(name)?);
            }
            4 => is_confirmed = as_u64(content)? != 0,
            5 => since = as_u64(content)?,
            _ => {}
        }
    }
    Some(LeaveNotice { cluster: cluster?, since, records, recipients, is_confirmed })
}
