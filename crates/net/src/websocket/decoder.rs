//! Turns the frames of a client into a stream of bytes, inside the buffer that they were read into (RFC 6455 §5,
//! decisions/speed.md#websocket-and-tls-without-copies). tungstenite parses the headers. Only control frames and compressed messages are collected.

use std::io::{self, Cursor};
use std::ops::Range;

use tungstenite::protocol::frame::FrameHeader;
use tungstenite::protocol::frame::coding::{Control, Data, OpCode};

use crate::wire::invalid_data_error;

const HEADER_BYTES_MAX: usize = 14;
const CONTROL_BYTES_MAX: usize = 125;
/// Bytes that are unmasked together, so that the compiler uses vector instructions.
const BLOCK_BYTES: usize = 32;

/// The decoding state for the frames of one connection. It holds no allocation between two messages.
#[derive(Default)]
pub struct Decoder {
    /// The frame whose payload comes next; `None`: a header comes next.
    frame: Option<Frame>,
    /// The fragmented message in progress, whose final frame has not begun yet.
    fragmented: Option<FragmentedMessage>,
    /// The bytes received so far of an incomplete header or control frame payload.
    partial: Vec<u8>,
    /// The bytes received so far of a compressed message.
    compressed: Vec<u8>,
}

/// The kinds and the maximum size of the messages that a client may send.
#[derive(Clone, Copy)]
pub struct MessageLimits {
    pub message_bytes_max: usize,
    pub compression: bool,
    pub text: bool,
}

/// Progress of decoding in place: the input bytes consumed (`used`), and the payload bytes now at the buffer's start
/// (`data`).
#[derive(Default)]
pub struct DecodeProgress {
    pub used: usize,
    pub data: usize,
}

/// A message or control frame that is complete.
pub enum CompletedMessage {
    /// An uncompressed message. Its bytes are counted in [`DecodeProgress::data`] of this call and of earlier calls.
    Plain,
    Compressed(Vec<u8>),
    Control(Control, Vec<u8>),
}

#[derive(Clone, Copy)]
struct Frame {
    content: PayloadKind,
    is_final: bool,
    /// The masking key, rotated so that its first byte applies to the next byte of the payload.
    mask: [u8; 4],
    bytes_left: usize,
}

#[derive(Clone, Copy)]
struct FragmentedMessage {
    content: PayloadKind,
    bytes: usize,
}

#[derive(Clone, Copy)]
enum PayloadKind {
    Plain,
    Compressed,
    Control(Control),
}

impl Decoder {
    /// Decodes up to the end of the next message or control frame. Returns `None` when all bytes are used.
    pub fn decode(
        &mut self,
        bytes: &mut [u8],
        progress: &mut DecodeProgress,
        allowed: MessageLimits,
    ) -> io::Result<Option<CompletedMessage>> {
        while progress.used < bytes.len() {
            let mut frame = match self.frame.take() {
                Some(frame) => frame,
                None => match self.read_header(bytes, &mut progress.used)? {
                    Some((header, length)) => self.begin_frame(&header, length, allowed)?,
                    None => break,
                },
            };
            let count = frame.bytes_left.min(bytes.len() - progress.used);
            unmask(bytes, progress.used..progress.used + count, progress.data, frame.mask);
            progress.used += count;
            let payload = &bytes[progress.data..][..count];
            match frame.content {
                PayloadKind::Plain => progress.data += count,
                PayloadKind::Compressed => self.compressed.extend_from_slice(payload),
                PayloadKind::Control(_) => self.partial.extend_from_slice(payload),
            }
            if count < frame.bytes_left {
                frame.bytes_left -= count;
                frame.mask.rotate_left(count % 4);
                self.frame = Some(frame);
            } else if frame.is_final {
                return Ok(Some(match frame.content {
                    PayloadKind::Plain => CompletedMessage::Plain,
                    PayloadKind::Compressed => CompletedMessage::Compressed(std::mem::take(&mut self.compressed)),
                    PayloadKind::Control(kind) => CompletedMessage::Control(kind, std::mem::take(&mut self.partial)),
                }));
            }
        }
        Ok(None)
    }

    /// Consumes the bytes of a frame header. Once the header is complete, returns it with the payload length.
    fn read_header(&mut self, bytes: &[u8], used: &mut usize) -> io::Result<Option<(FrameHeader, u64)>> {
        let mut joined = std::mem::take(&mut self.partial);
        let (earlier, mut input) = (joined.len(), &bytes[*used..]);
        if earlier > 0 {
            joined.extend(input.iter().take(HEADER_BYTES_MAX));
            input = &joined;
        }
        let mut cursor = Cursor::new(input);
        let header = FrameHeader::parse(&mut cursor).map_err(invalid_data_error)?;
        if header.is_some() {
            *used += cursor.position() as usize - earlier;
        } else {
            (self.partial, *used) = (input.to_vec(), bytes.len());
        }
        Ok(header)
    }

    /// Validates a frame header against the preceding frames, and returns the new frame.
    fn begin_frame(&mut self, header: &FrameHeader, length: u64, allowed: MessageLimits) -> io::Result<Frame> {
        let &FrameHeader { is_final, rsv1, rsv2, rsv3, opcode, mask } = header;
        let mask = mask.ok_or_else(|| invalid_data_error("a WebSocket frame has no mask"))?;
        let bytes_left = usize::try_from(length).unwrap_or(usize::MAX);
        // RSV1 marks the first frame of a compressed message (RFC 7692 §6).
        if rsv2 || rsv3 || (rsv1 && !(allowed.compression && opcode == OpCode::Data(Data::Binary))) {
            return Err(invalid_data_error("a WebSocket frame has a reserved bit"));
        }
        let FragmentedMessage { content, bytes } = match (opcode, self.fragmented) {
            (OpCode::Control(kind), _) if is_final && bytes_left <= CONTROL_BYTES_MAX => {
                return Ok(Frame { content: PayloadKind::Control(kind), is_final, mask, bytes_left });
            }
            (OpCode::Control(_), _) => {
                return Err(invalid_data_error("a WebSocket control frame is too long, or fragmented"));
            }
            (OpCode::Data(Data::Binary), None) => {
                FragmentedMessage { content: if rsv1 { PayloadKind::Compressed } else { PayloadKind::Plain }, bytes: 0 }
            }
            (OpCode::Data(Data::Continue), Some(message)) => message,
            (OpCode::Data(Data::Text), None) if allowed.text => {
                FragmentedMessage { content: PayloadKind::Plain, bytes: 0 }
            }
            // MQTT must be sent in binary frames. [MQTT-6.0.0-1]
            (OpCode::Data(Data::Text), _) if !allowed.text => {
                return Err(invalid_data_error("a WebSocket message is not binary"));
            }
            (OpCode::Data(_), _) => {
                return Err(invalid_data_error("the fragments of a WebSocket message are out of order"));
            }
        };
        let bytes = bytes.saturating_add(bytes_left);
        if bytes > allowed.message_bytes_max {
            return Err(invalid_data_error("a WebSocket message is too long"));
        }
        self.fragmented = (!is_final).then_some(FragmentedMessage { content, bytes });
        Ok(Frame { content, is_final, mask, bytes_left })
    }
}

/// Unmasks a payload, and in the same pass moves it down to the offset `to`, overwriting the frame headers before it.
fn unmask(bytes: &mut [u8], payload: Range<usize>, to: usize, mask: [u8; 4]) {
    let (gap, rest) = (payload.start - to, &mut bytes[to..payload.end]);
    let masks: [u8; BLOCK_BYTES] = std::array::from_fn(|at| mask[at % 4]);
    let rest = unmask_steps::<{ 4 * BLOCK_BYTES }>(rest, gap, masks);
    let rest = unmask_steps::<BLOCK_BYTES>(rest, gap, masks);
    for (at, mask) in (gap..rest.len()).zip(&masks) {
        rest[at - gap] = rest[at] ^ mask;
    }
}

/// Unmasks `STEP` bytes at a time and moves them down by `gap`. Returns the part behind them.
#[inline(always)]
fn unmask_steps<const STEP: usize>(mut rest: &mut [u8], gap: usize, masks: [u8; BLOCK_BYTES]) -> &mut [u8] {
    while let Some(mut step) = rest[gap..].first_chunk::<STEP>().copied() {
        for block in step.as_chunks_mut::<BLOCK_BYTES>().0 {
            block.iter_mut().zip(&masks).for_each(|(byte, mask)| *byte ^= mask);
        }
        rest[..STEP].copy_from_slice(&step);
        rest = &mut rest[STEP..];
    }
    rest
}
