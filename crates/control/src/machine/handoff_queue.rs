//! Ordered queue of session handoff messages between two nodes. A session may be larger than the buffer of a link, and many
//! sessions may move at once, so messages wait here until the link has capacity. Long messages are sent in pieces.

use std::collections::{BTreeMap, VecDeque};

use broker::ByteChain;
use cluster::{Cause, Machine, NodeId};

use crate::wire_ids::{CAST_HANDOFF, CAST_HANDOFF_PIECE};

/// Size in bytes of the pieces into which a long handoff message is split.
const PIECE_BYTES: usize = 256 << 10;
/// Maximum number of bytes queued for one peer; also the maximum size of a partly received message from one peer.
const WAITING_MAX: usize = 1 << 30;

/// Outgoing messages that wait for capacity, and incomplete incoming messages.
#[derive(Default)]
pub(super) struct HandoffQueue {
    outgoing: BTreeMap<NodeId, PeerSendQueue>,
    /// For each peer, the pieces received so far of a message that is not complete yet.
    incomplete: BTreeMap<NodeId, Vec<u8>>,
}

#[derive(Default)]
struct PeerSendQueue {
    messages: VecDeque<ByteChain>,
    /// Total size of the queued messages in bytes.
    bytes: usize,
    /// Number of bytes of the first message that are already sent.
    sent: usize,
}

impl HandoffQueue {
    /// Queues a message for a peer.
    pub(super) fn push(&mut self, peer: NodeId, message: ByteChain) {
        let outgoing = self.outgoing.entry(peer).or_default();
        if outgoing.bytes + message.size() > WAITING_MAX {
            tracing::warn!(
                %peer, bytes = message.size(),
                "a session cannot move to another node: the queue for that node is full"
            );
            return;
        }
        outgoing.bytes += message.size();
        outgoing.messages.push_back(message);
    }

    /// True if no outgoing message is queued.
    pub(super) fn is_empty(&self) -> bool {
        self.outgoing.is_empty()
    }

    /// Sends as much as the links have capacity for.
    pub(super) fn send(&mut self, node: &mut Machine) {
        self.outgoing.retain(|peer, outgoing| {
            while let Some(message) = outgoing.messages.front() {
                let end = outgoing.sent + PIECE_BYTES;
                let (piece, is_last) = (&message.copy_range(outgoing.sent..end)[..], message.size() <= end);
                let sent = if is_last && outgoing.sent == 0 {
                    node.cast_bulk(*peer, CAST_HANDOFF, piece)
                } else {
                    node.cast_bulk(*peer, CAST_HANDOFF_PIECE, &[&[u8::from(is_last)], piece].concat())
                };
                match sent {
                    Ok(()) if is_last => {
                        outgoing.bytes -= message.size();
                        outgoing.sent = 0;
                        outgoing.messages.pop_front();
                    }
                    Ok(()) => outgoing.sent += PIECE_BYTES,
                    Err(Cause::NoCapacity) => return true,
                    // The peer is down. The shards that wait for its answers learn that from the cluster machine.
                    Err(_) => return false,
                }
            }
            false
        });
    }

    /// Handles a one-way message (cast) from a peer. Returns the handoff message that it completes, otherwise `None`.
    pub(super) fn receive(&mut self, peer: NodeId, kind: u16, body: &[u8]) -> Option<Vec<u8>> {
        match (kind, body) {
            (CAST_HANDOFF, _) => Some(body.to_vec()),
            (CAST_HANDOFF_PIECE, [is_last, piece @ ..]) => {
                let message = self.incomplete.entry(peer).or_default();
                if message.len() + piece.len() > WAITING_MAX {
                    *message = Vec::new();
                }
                message.extend_from_slice(piece);
                if *is_last == 0 { None } else { self.incomplete.remove(&peer) }
            }
            _ => None,
        }
    }

    /// Restarts the partly transferred message in each direction: the peer had considered this node down, so pieces may be
    /// lost.
    pub(super) fn restart_transfers(&mut self, peer: NodeId) {
        self.incomplete.remove(&peer);
        if let Some(outgoing) = self.outgoing.get_mut(&peer) {
            outgoing.sent = 0;
        }
    }

    /// Drops all messages to and from a peer that is down.
    pub(super) fn remove_peer(&mut self, peer: NodeId) {
        self.outgoing.remove(&peer);
        self.incomplete.remove(&peer);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_in_pieces_is_received_with_its_last_piece() {
        let (a, b) = (NodeId([1; 16]), NodeId([2; 16]));
        let mut queue = HandoffQueue::default();
        assert_eq!(queue.receive(a, CAST_HANDOFF_PIECE, &[0, b'o', b'n']), None);
        assert_eq!(queue.receive(b, CAST_HANDOFF, b"two"), Some(b"two".to_vec()));
        assert_eq!(queue.receive(a, CAST_HANDOFF_PIECE, &[1, b'e']), Some(b"one".to_vec()));
        assert_eq!(queue.receive(a, CAST_HANDOFF_PIECE, &[0, b'x']), None);
        queue.remove_peer(a);
        assert_eq!(queue.receive(a, CAST_HANDOFF_PIECE, &[1, b'y']), Some(b"y".to_vec()));
        assert_eq!(queue.receive(a, CAST_HANDOFF_PIECE, &[0, b'z']), None);
        queue.restart_transfers(a);
        assert_eq!(queue.receive(a, CAST_HANDOFF_PIECE, &[1, b'w']), Some(b"w".to_vec()));
        assert_eq!(queue.receive(a, 77, b"a kind of a later version"), None);
    }
}
