//! Frames for other destinations: sibling shards, peers and Raft logs.

use model::Destination;
use model::routing::frame::{self, FrameHeader};
use model::routing::groups::{GroupTargets, MemberSelector};
use mqtt::MessageRef;
use mqtt::message::IN_PLACE_BYTES_MIN;
use mqtt::session::EncodeCache;
use replica::SessionGroups;
use smallvec::SmallVec;

use crate::{Effects, Shard};

/// Minimum payload size that a sibling shard gets by reference. The sibling would allocate a buffer for such a message
/// anyway.
const SHARED_BYTES_MIN: usize = 2 << 10;

/// Shared-group members that were selected at other destinations: the destination, the index of the group, and the member.
pub(crate) type RemotePicks = SmallVec<(Destination, usize, MemberSelector), 4>;

impl Shard {
    /// Sends one frame to each shard or node with non-shared subscribers or selected group members. Without such members,
    /// all get the same frame.
    #[inline(always)]
    pub(super) fn send_frames(
        &mut self,
        message: (&MessageRef<'_>, &mut EncodeCache),
        head: FrameHeader,
        destinations: &[Destination],
        groups: &[GroupTargets],
        picks: &RemotePicks,
        fx: &mut impl Effects,
    ) {
        self.send_and_stage(message, head, (destinations, SessionGroups::NONE), groups, picks, fx);
    }

    /// Like [`Shard::send_frames`]. [`Destination::LOG`] among the destinations stands for the session groups in `logs`.
    #[inline(always)]
    pub(super) fn send_and_stage(
        &mut self,
        (message, cache): (&MessageRef<'_>, &mut EncodeCache),
        head: FrameHeader,
        (destinations, logs): (&[Destination], SessionGroups),
        groups: &[GroupTargets],
        picks: &RemotePicks,
        fx: &mut impl Effects,
    ) {
        if destinations.is_empty() && picks.is_empty() {
            return;
        }
        let mut bytes = std::mem::take(&mut self.buffers.frame);
        if picks.is_empty() && message.payload.len() < SHARED_BYTES_MIN {
            frame::write_header(&mut bytes, head);
            message.encode_head(&mut bytes);
            for destination in destinations {
                if *destination == Destination::LOG {
                    self.sessions.stage(logs, [&bytes, message.payload]);
                } else {
                    self.send_frame(*destination, [&bytes, message.payload], fx);
                }
            }
            self.buffers.frame = bytes;
            return;
        }
        // A destination with a selected group member may have a new non-shared subscriber that is not known here yet. That
        // subscriber may get the message too.
        let mut all: SmallVec<Destination, 8> = destinations.into();
        for (destination, ..) in picks {
            if !all.contains(destination) {
                all.push(*destination);
            }
        }
        let mut has_log = false;
        for destination in all {
            if destination.is_log() {
                has_log = true;
                continue;
            }
            frame::write_header(&mut bytes, head);
            for (_, group, pick) in picks.iter().filter(|(p, ..)| *p == destination) {
                frame::append_selected_member(&mut bytes, &groups[*group].name, &groups[*group].filter, *pick);
            }
            let shared_bytes_min = if destination.is_peer() { IN_PLACE_BYTES_MIN } else { SHARED_BYTES_MIN };
            if message.payload.len() < shared_bytes_min {
                message.encode_head(&mut bytes);
                self.send_frame(destination, [&bytes, message.payload], fx);
            } else {
                fx.forward_shared(destination, &bytes, cache.shared_message(message));
                self.stats.messages_forward += u64::from(destination.is_peer());
            }
        }
        if has_log {
            let picks =
                picks.iter().filter_map(|(to, group, pick)| Some((to.session_group()?, &groups[*group], *pick)));
            self.sessions.stage_with_picks((message, cache), head, logs, picks, &mut bytes);
        }
        self.buffers.frame = bytes;
    }

    #[inline(always)]
    pub(super) fn send_frame(&mut self, destination: Destination, frame: [&[u8]; 2], fx: &mut impl Effects) {
        fx.forward(destination, frame);
        self.stats.messages_forward += u64::from(destination.is_peer());
    }
}
