//! Input of a connection that has been read and not handled yet.

use mqtt::Frame;
use mqtt::packet::kind;
use net::fill_buffer::FillBuffer;

/// An incomplete packet, or packets that have to wait. Nothing is allocated for an idle connection.
#[derive(Default)]
pub struct UnhandledInput(Option<Box<BufferedInput>>);

#[derive(Default)]
struct BufferedInput {
    large: Option<LargePublish>,
    /// The bytes that follow `large`. Empty while `large` is incomplete.
    bytes: Vec<u8>,
}

/// A large PUBLISH whose payload is read directly into the buffer of its message.
pub struct LargePublish {
    /// The packet up to its payload.
    pub header: Vec<u8>,
    /// The head of the message, and the payload.
    pub message: FillBuffer,
    pub head_bytes: usize,
}

/// Parses the frame of an incomplete PUBLISH from its first bytes, `start`. The frame's length is that of the whole packet.
pub fn incomplete_publish_frame(start: &[u8]) -> Option<Frame<'_>> {
    let length = mqtt::codec::announced_bytes(start).filter(|_| start[0] >> 4 == kind::PUBLISH)?;
    let fixed_bytes = 2 + start[1..].iter().position(|byte| byte & 0x80 == 0)?;
    Some(Frame { kind: kind::PUBLISH, flags: start[0] & 0x0F, body: &start[fixed_bytes..], length })
}

impl UnhandledInput {
    pub fn new(large: Option<LargePublish>, bytes: Vec<u8>) -> UnhandledInput {
        UnhandledInput((large.is_some() || !bytes.is_empty()).then(|| Box::new(BufferedInput { large, bytes })))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    pub fn has_large(&self) -> bool {
        self.0.as_ref().is_some_and(|kept| kept.large.is_some())
    }

    /// Returns the buffered bytes, excluding a large PUBLISH.
    pub fn bytes(&self) -> &[u8] {
        self.0.as_ref().map_or(&[], |kept| &kept.bytes)
    }

    /// Returns the buffer of a large PUBLISH that is still incomplete.
    pub fn incomplete_large_buffer(&mut self) -> Option<&mut FillBuffer> {
        Some(&mut self.0.as_mut()?.large.as_mut()?.message).filter(|message| message.remaining_len() > 0)
    }

    /// Appends bytes. The allocation doubles, but beyond `capacity_max` it only grows as needed.
    pub fn extend(&mut self, bytes: &[u8], capacity_max: usize) {
        let bytes = &bytes[self.incomplete_large_buffer().map_or(0, |message| message.extend(bytes))..];
        if bytes.is_empty() {
            return;
        }
        let kept = &mut self.0.get_or_insert_default().bytes;
        let needed = kept.len() + bytes.len();
        if needed > kept.capacity() {
            kept.reserve_exact(needed.max(capacity_max.min(2 * kept.capacity())) - kept.len());
        }
        kept.extend_from_slice(bytes);
    }

    pub fn take(&mut self) -> (Option<LargePublish>, Vec<u8>) {
        self.0.take().map(|kept| (kept.large, kept.bytes)).unwrap_or_default()
    }
}
