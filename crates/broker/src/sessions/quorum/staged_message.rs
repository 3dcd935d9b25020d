//! The message that a shard is publishing. It waits here until the publishing connection is known.

use consensus::codec::{self, Raw};
use mqtt::{Message, MessageRef};
use replica::SessionGroups;
use replica::request::{Publisher, Request};
use replica::run;

/// One message, with its frame for each session group that gets it.
#[derive(Default)]
pub(crate) struct StagedMessage {
    /// All groups that get the message. The set is empty while no message is staged.
    groups: SessionGroups,
    /// The frame for the groups that have no variant.
    frame: Vec<u8>,
    /// The frames of groups in which members of shared subscriptions were selected.
    variants: Vec<(SessionGroups, Vec<u8>)>,
    /// A large message whose payload completes each frame.
    large: Option<Message>,
    /// The value of the outbox's `staged_count` just after this message was staged.
    pub(super) number: u64,
}

impl StagedMessage {
    #[inline]
    pub fn groups(&self) -> SessionGroups {
        self.groups
    }

    /// Each frame with the groups that get it. No group has two frames.
    pub fn frames(&self) -> impl Iterator<Item = (SessionGroups, &[u8])> {
        let others = self.variants.iter().fold(self.groups, |others, (groups, _)| others.without(*groups));
        let variants = self.variants.iter().map(|(groups, frame)| (*groups, &frame[..]));
        std::iter::once((others, &self.frame[..])).chain(variants).filter(|(groups, _)| !groups.is_empty())
    }

    pub fn large_payload(&self) -> Option<&[u8]> {
        self.large.as_ref().map(Message::payload)
    }

    /// The message. A large one lacks its payload.
    pub fn message(&self) -> Option<MessageRef<'_>> {
        mqtt::message::decode(model::routing::frame::parse(&self.frame)?.message).ok()
    }

    /// The size of the message in a queue.
    pub(super) fn message_bytes(&self) -> usize {
        let in_frame = model::routing::frame::parse(&self.frame).map_or(0, |frame| frame.message.len());
        in_frame + self.large_payload().map_or(0, <[u8]>::len)
    }

    /// Encodes the request that publishes `frame`, completed by the payload of a large message.
    #[inline]
    pub fn encode_publish(&self, frame: &[u8], by: Publisher, out: &mut Vec<u8>) {
        match self.large_payload() {
            Some(payload) => run::encode_publish_series(out, by, frame, std::iter::once(payload)),
            None => codec::put(out, &Request::Publish { by, frame: Raw(frame) }),
        }
    }

    /// The approximate size of the request for one group.
    pub(super) fn bytes(&self) -> usize {
        self.frame.len() + self.large_payload().map_or(0, <[u8]>::len)
    }

    /// Adds a frame. It replaces the frames that these groups have.
    #[inline]
    pub(super) fn add_frame(&mut self, groups: SessionGroups, frame: [&[u8]; 2]) {
        if self.groups.is_empty() {
            frame.iter().for_each(|piece| self.frame.extend_from_slice(piece));
        } else {
            self.variants.iter_mut().for_each(|(earlier, _)| *earlier = earlier.without(groups));
            self.variants.push((groups, frame.concat()));
        }
        self.groups = self.groups.union(groups);
    }

    /// Adds a frame of `head` and a large message. The payload is not copied, unless the first frame has a copy too.
    pub(super) fn add_shared_frame(&mut self, groups: SessionGroups, head: &[u8], message: &Message) {
        if self.groups.is_empty() {
            self.large = Some(message.clone());
        }
        let bytes = message.as_bytes();
        self.add_frame(groups, [head, &bytes[..bytes.len() - self.large_payload().map_or(0, <[u8]>::len)]]);
    }

    #[inline]
    pub(super) fn clear(&mut self) {
        (self.groups, self.large) = (SessionGroups::NONE, None);
        self.variants.clear();
        self.frame.clear();
        self.frame.shrink_to(64 << 10);
    }
}
