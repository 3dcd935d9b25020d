//! An *envelope* packs the frames of all subgroups from one node to another. It is [`FIRST_BYTE`], and then each frame with its
//! group and its length. The group number 0 marks a frame of `survey.rs`.

use std::collections::BTreeMap;

use consensus::codec::{self, Raw};
use consensus::{Bytes, Effect, NodeKey};
use model::SessionGroup;

/// No frame of the undivided group begins with this byte.
const FIRST_BYTE: u8 = 0xfd;
/// Size beyond which an envelope takes no further frame. A busy lane drops large frames, and must not drop the heartbeats
/// of other groups with them.
const ENVELOPE_BYTES: usize = 16 << 10;

/// The envelopes of one turn.
#[derive(Default)]
pub(super) struct Envelopes {
    open: BTreeMap<NodeKey, Vec<u8>>,
    closed: Vec<Effect>,
}

impl Envelopes {
    pub fn add(&mut self, to: NodeKey, group: SessionGroup, frame: &[u8]) {
        let open = self.open.entry(to).or_default();
        if !open.is_empty() && open.len() + frame.len() > ENVELOPE_BYTES {
            self.closed.push(Effect::Send(to, std::mem::take(open)));
        }
        if open.is_empty() {
            open.reserve(frame.len() + 256);
            open.push(FIRST_BYTE);
        }
        codec::put(open, &(group, Raw(frame)));
    }

    pub fn into_effects(mut self) -> Vec<Effect> {
        self.closed.extend(self.open.into_iter().map(|(to, envelope)| Effect::Send(to, envelope)));
        self.closed
    }
}

pub(super) fn is_envelope(frame: &[u8]) -> bool {
    frame.first() == Some(&FIRST_BYTE)
}

/// Returns the frames of an envelope, up to the first malformed one.
pub(super) fn open(envelope: &Bytes) -> impl Iterator<Item = (SessionGroup, Bytes)> {
    let mut rest = envelope.get(1..).unwrap_or_default();
    std::iter::from_fn(move || {
        let (group, Raw(frame)) = codec::take(&mut rest)?;
        // Copy a small frame. The Raft log may keep its bytes, and a slice would keep the entire envelope in memory.
        let is_most = frame.len() > envelope.len() / 2;
        Some((group, if is_most { envelope.slice_ref(frame) } else { Bytes::copy_from_slice(frame) }))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::session_group::SessionGroups;

    #[test]
    fn frames_keep_their_order_and_a_large_one_travels_alone() {
        let (mut envelopes, to) = (Envelopes::default(), NodeKey::from_uuid([1; 16]));
        let sizes = [10, 0, 20, ENVELOPE_BYTES, 30];
        let frames: Vec<(_, Bytes)> =
            SessionGroups::SUBGROUPS.iter().zip(sizes.map(|len| vec![7; len].into())).collect();
        frames.iter().for_each(|(group, frame)| envelopes.add(to, *group, frame));
        let contents = |effect| match effect {
            Effect::Send(_, envelope) if is_envelope(&envelope) => open(&envelope.into()).collect::<Vec<_>>(),
            other => panic!("{other:?}"),
        };
        let sent: Vec<_> = envelopes.into_effects().into_iter().map(contents).collect();
        assert_eq!(sent, [&frames[..3], &frames[3..4], &frames[4..]]);
    }

    #[test]
    fn an_envelope_ends_at_an_unknown_group_or_a_wrong_length() {
        for rest in [&[13, 1, 9][..], &[2, 200, 200, 9], &[2]] {
            assert_eq!(open(&[&[FIRST_BYTE, 1, 1, 9], rest].concat().into()).count(), 1);
        }
    }
}
