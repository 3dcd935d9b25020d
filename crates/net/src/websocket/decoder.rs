//! Turns the frames of a client into a stream of bytes, inside the buffer that they were read into (RFC 6455 §5, ADR 0052).
//! tungstenite parses the headers. Only control frames and compressed messages are collected.

use std::io::{self, Cursor};
use std::ops::Range;

use tungstenite::protocol::frame::FrameHeader;
use tungstenite::protocol::frame::coding::{Control, Data, OpCode};

use crate::wire::invalid;

const HEADER_BYTES_MAX: usize = 14;
const CONTROL_BYTES_MAX: usize = 125;
/// Bytes that are unmasked together, so that the compiler uses vector instructions.
const BLOCK_BYTES: usize = 32;

/// The position in the frames of one connection. It has no allocation between two messages.
#[derive(Default)]
pub struct Decoder {
    /// The frame whose payload comes next; `None`: a header comes next.
    frame: Option<Frame>,
    /// The message whose last frame has not begun yet.
    fragmented: Option<Message>,
    /// The start of a header, or of the payload of a control frame.
    partial: Vec<u8>,
    /// The start of a compressed message.
    compressed: Vec<u8>,
}

/// The messages that a client may send.
#[derive(Clone, Copy)]
pub struct Allowed {
    pub message_bytes_max: usize,
    pub compression: bool,
    pub text: bool,
}

/// The bytes of a buffer that are decoded, and the MQTT data at its start that they have become.
#[derive(Default)]
pub struct Progress {
    pub used: usize,
    pub data: usize,
}

/// A message or control frame that is complete.
pub enum Complete {
    /// Its bytes are part of [`Progress::data`], of this call and of earlier ones.
    Plain,
    Compressed(Vec<u8>),
    Control(Control, Vec<u8>),
}

#[derive(Clone, Copy)]
struct Frame {
    content: Content,
    is_final: bool,
    /// Rotated so that its first byte applies to the next byte of the payload.
    mask: [u8; 4],
    bytes_left: usize,
}

#[derive(Clone, Copy)]
struct Message {
    content: Content,
    bytes: usize,
}

#[derive(Clone, Copy)]
enum Content {
    Plain,
    Compressed,
    Control(Control),
}

impl Decoder {
    /// Decodes up to the end of the next message or control frame. Returns `None` when all bytes are used.
    pub fn decode(
        &mut self,
        bytes: &mut [u8],
        progress: &mut Progress,
        allowed: Allowed,
    ) -> io::Result<Option<Complete>> {
        while progress.used < bytes.len() {
            let mut frame = match self.frame.take() {
                Some(frame) => frame,
                None => match self.header(bytes, &mut progress.used)? {
                    Some((header, length)) => self.begin(&header, length, allowed)?,
                    None => break,
                },
            };
            let count = frame.bytes_left.min(bytes.len() - progress.used);
            unmask(bytes, progress.used..progress.used + count, progress.data, frame.mask);
            progress.used += count;
            let payload = &bytes[progress.data..][..count];
            match frame.content {
                Content::Plain => progress.data += count,
                Content::Compressed => self.compressed.extend_from_slice(payload),
                Content::Control(_) => self.partial.extend_from_slice(payload),
            }
            if count < frame.bytes_left {
                frame.bytes_left -= count;
                frame.mask.rotate_left(count % 4);
                self.frame = Some(frame);
            } else if frame.is_final {
                return Ok(Some(match frame.content {
                    Content::Plain => Complete::Plain,
                    Content::Compressed => Complete::Compressed(std::mem::take(&mut self.compressed)),
                    Content::Control(kind) => Complete::Control(kind, std::mem::take(&mut self.partial)),
                }));
            }
        }
        Ok(None)
    }

    /// Takes the bytes of a header. Returns it with the length of its payload once it is complete.
    fn header(&mut self, bytes: &[u8], used: &mut usize) -> io::Result<Option<(FrameHeader, u64)>> {
        let mut joined = std::mem::take(&mut self.partial);
        let (earlier, mut input) = (joined.len(), &bytes[*used..]);
        if earlier > 0 {
            joined.extend(input.iter().take(HEADER_BYTES_MAX));
            input = &joined;
        }
        let mut cursor = Cursor::new(input);
        let header = FrameHeader::parse(&mut cursor).map_err(invalid)?;
        if header.is_some() {
            *used += cursor.position() as usize - earlier;
        } else {
            (self.partial, *used) = (input.to_vec(), bytes.len());
        }
        Ok(header)
    }

    /// Checks a header against the frames before it.
    fn begin(&mut self, header: &FrameHeader, length: u64, allowed: Allowed) -> io::Result<Frame> {
        let &FrameHeader { is_final, rsv1, rsv2, rsv3, opcode, mask } = header;
        let mask = mask.ok_or_else(|| invalid("a WebSocket frame has no mask"))?;
        let bytes_left = usize::try_from(length).unwrap_or(usize::MAX);
        // RSV1 marks the first frame of a compressed message (RFC 7692 §6).
        if rsv2 || rsv3 || (rsv1 && !(allowed.compression && opcode == OpCode::Data(Data::Binary))) {
            return Err(invalid("a WebSocket frame has a reserved bit"));
        }
        let Message { content, bytes } = match (opcode, self.fragmented) {
            (OpCode::Control(kind), _) if is_final && bytes_left <= CONTROL_BYTES_MAX => {
                return Ok(Frame { content: Content::Control(kind), is_final, mask, bytes_left });
            }
            (OpCode::Control(_), _) => {
                return Err(invalid("a WebSocket control frame is too long, or fragmented"));
            }
            (OpCode::Data(Data::Binary), None) => {
                Message { content: if rsv1 { Content::Compressed } else { Content::Plain }, bytes: 0 }
            }
            (OpCode::Data(Data::Continue), Some(message)) => message,
            (OpCode::Data(Data::Text), None) if allowed.text => Message { content: Content::Plain, bytes: 0 },
            // [MQTT-6.0.0-1]
            (OpCode::Data(Data::Text), _) if !allowed.text => {
                return Err(invalid("a WebSocket message is not binary"));
            }
            (OpCode::Data(_), _) => {
                return Err(invalid("the fragments of a WebSocket message are out of order"));
            }
        };
        let bytes = bytes.saturating_add(bytes_left);
        if bytes > allowed.message_bytes_max {
            return Err(invalid("a WebSocket message is too long"));
        }
        self.fragmented = (!is_final).then_some(Message { content, bytes });
        Ok(Frame { content, is_final, mask, bytes_left })
    }
}

/// Unmasks a payload, and in the same pass moves it down to `to`, over the headers before it.
fn unmask(bytes: &mut [u8], payload: Range<usize>, to: usize, mask: [u8; 4]) {
    let (gap, mut rest) = (payload.start - to, &mut bytes[to..payload.end]);
    let masks: [u8; BLOCK_BYTES] = std::array::from_fn(|at| mask[at % 4]);
    while let Some(mut block) = rest[gap..].first_chunk::<BLOCK_BYTES>().copied() {
        block.iter_mut().zip(&masks).for_each(|(byte, mask)| *byte ^= mask);
        rest[..BLOCK_BYTES].copy_from_slice(&block);
        rest = &mut rest[BLOCK_BYTES..];
    }
    for (at, mask) in (gap..rest.len()).zip(&masks) {
        rest[at - gap] = rest[at] ^ mask;
    }
}
