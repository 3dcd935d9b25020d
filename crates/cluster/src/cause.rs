//! Reasons why nodes failed to connect, as operators read them.

use std::fmt;

/// The reason why a connection, a join or a request failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Cause {
    /// Nothing answers at that address, or the node has stopped.
    NodeDown = 1,
    /// The two nodes share no cookie.
    BadCookie = 2,
    /// The node is already a member of this cluster, running or stopped.
    AlreadyInCluster = 3,
    /// Another node answers at that address, or a running member uses the name.
    NameMismatch = 4,
    /// The nodes have no protocol version in common.
    IncompatibleVersion = 5,
    /// The peer's certificate is not accepted. Reported by the TLS layer, never by this crate.
    BadCertificate = 6,
    /// One of the two nodes is joining, leaving, or admitting another node.
    JoinInProgress = 7,
    /// The answer is not that of a FlockMQ node: HTTP, a TLS hello, or garbage.
    NotAPeer = 8,
    /// The time limit has passed.
    TimedOut = 9,
    /// The node has connected to itself.
    Myself = 10,
    /// The connection ended.
    Closed = 11,
    /// The node is not a member of this cluster, or is alone in it.
    NodeNotInCluster = 12,
    /// The queue to that node is full.
    NoCapacity = 13,
    /// The other node does not know this kind of request.
    NotSupported = 14,
    /// This node lacks the secret of the other node's cluster, and needs an invitation there.
    NotInvited = 15,
    /// The other node lacks the secret of this cluster, and needs an invitation here.
    PeerNotInvited = 16,
    /// One cluster was restored from a backup of the other, or both from backups of a third.
    RestoredCopy = 17,
}

impl Cause {
    /// The name of the cause in messages and JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::NodeDown => "node_down",
            Self::BadCookie => "bad_cookie",
            Self::AlreadyInCluster => "already_in_cluster",
            Self::NameMismatch => "name_mismatch",
            Self::IncompatibleVersion => "incompatible_version",
            Self::BadCertificate => "bad_certificate",
            Self::JoinInProgress => "join_in_progress",
            Self::NotAPeer => "not_a_peer",
            Self::TimedOut => "timed_out",
            Self::Myself => "myself",
            Self::Closed => "closed",
            Self::NodeNotInCluster => "node_not_in_cluster",
            Self::NoCapacity => "no_room",
            Self::NotSupported => "not_supported",
            Self::NotInvited => "not_invited",
            Self::PeerNotInvited => "peer_not_invited",
            Self::RestoredCopy => "restored_copy",
        }
    }

    pub(crate) fn from_byte(byte: u8) -> Self {
        use Cause::*;
        [
            NodeDown,
            BadCookie,
            AlreadyInCluster,
            NameMismatch,
            IncompatibleVersion,
            BadCertificate,
            JoinInProgress,
            NotAPeer,
            TimedOut,
            Myself,
            Closed,
            NodeNotInCluster,
            NoCapacity,
            NotSupported,
            NotInvited,
            RestoredCopy,
        ]
        .into_iter()
        .find(|cause| *cause as u8 == byte)
        .unwrap_or(Closed)
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
