//! A batch of forwarded frames for a shard's state machine, from a sibling shard or from the data lanes of a peer.

use mqtt::Message;

/// Flag bit in a frame's length that says that its message is held by reference.
const IS_SHARED: u32 = 1 << 31;

/// An ordered batch of frames. Small messages are copied into it, and large messages are held by reference.
#[derive(Default)]
pub struct FrameBatch {
    /// The copied bytes of all frames, each preceded by its length (u32).
    copied: Vec<u8>,
    shared: Vec<Message>,
    shared_bytes: usize,
}

impl FrameBatch {
    #[inline]
    pub fn push(&mut self, frame: [&[u8]; 2]) {
        let length = frame[0].len() + frame[1].len();
        self.copied.reserve(4 + length);
        self.copied.extend_from_slice(&(length as u32).to_be_bytes());
        frame.iter().for_each(|piece| self.copied.extend_from_slice(piece));
    }

    /// Adds the frame that consists of `head` and the message.
    pub fn push_shared(&mut self, head: &[u8], message: Message) {
        self.copied.extend_from_slice(&(head.len() as u32 | IS_SHARED).to_be_bytes());
        self.copied.extend_from_slice(head);
        self.shared_bytes += message.as_bytes().len();
        self.shared.push(message);
    }

    pub fn is_empty(&self) -> bool {
        self.copied.is_empty()
    }

    /// Returns the size of all frames.
    pub fn bytes(&self) -> usize {
        self.copied.len() + self.shared_bytes
    }

    /// Returns the allocated capacity of the batch in bytes.
    pub fn capacity(&self) -> usize {
        self.copied.capacity() + self.shared.capacity() * size_of::<Message>()
    }

    /// Removes all frames, and calls `handle` with each: either a whole frame, or a frame head with its shared message.
    #[inline]
    pub fn drain(&mut self, mut handle: impl FnMut(&[u8], Option<Message>)) {
        let (mut rest, mut shared) = (&self.copied[..], self.shared.drain(..));
        while let Some((length, after)) = rest.split_first_chunk() {
            let length = u32::from_be_bytes(*length);
            let (frame, after) = after.split_at((length & !IS_SHARED) as usize);
            handle(frame, if length & IS_SHARED == 0 { None } else { shared.next() });
            rest = after;
        }
        self.copied.clear();
        self.shared_bytes = 0;
    }
}
