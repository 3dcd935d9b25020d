//! Writes WebSocket frames to a client. A large payload is written straight from the caller's buffers, without a copy.

use std::cell::RefCell;
use std::io::{self, IoSlice, Write};

use tungstenite::protocol::frame::FrameHeader;
use tungstenite::protocol::frame::coding::{Control, Data, OpCode};

use super::InnerProtocol;
use super::deflate::Deflater;
use crate::pieces;
use crate::wire::{Wire, write_until_blocked};

/// Maximum length of a message. With its header it fills four TLS records.
const MESSAGE_BYTES_MAX: usize = (64 << 10) - 4;
/// A payload up to this length is copied after its header, as the kernel writes one slice faster than two.
const COPIED_BYTES_MAX: usize = 4 << 10;
/// Maximum number of bytes of unsent pongs. Further pings get no answer, so a client that never reads cannot fill the
/// memory.
const PONG_BYTES_MAX: usize = 32 << 10;

thread_local! {
    /// The header of a frame, and its payload if that is small.
    static HEAD: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// The sending side of a WebSocket.
pub struct Writer {
    pub content: InnerProtocol,
    /// Bytes that the wire has not taken: the rest of one message, and control frames behind it.
    unsent: Vec<u8>,
    /// No frame may follow a close frame (RFC 6455 §5.5.1).
    is_closed: bool,
}

impl Writer {
    pub fn new(content: InnerProtocol) -> Writer {
        Writer { content, unsent: Vec::new(), is_closed: false }
    }

    /// Writes the start of `pieces` as one message, and returns its length.
    pub fn write(
        &mut self,
        wire: &mut Wire,
        pieces: &[IoSlice<'_>],
        deflater: Option<&mut Deflater>,
    ) -> io::Result<usize> {
        if self.is_closed {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        if !self.flush_unsent(wire)? {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        if self.content == InnerProtocol::Stomp {
            return self.write_as_one_message(wire, pieces);
        }
        let length = pieces::total_length(pieces).min(MESSAGE_BYTES_MAX);
        let compressed = match deflater {
            Some(deflater) => deflater.compress(pieces::contiguous_range(pieces, 0..length, &mut Vec::new()))?,
            None => None,
        };
        let opcode = OpCode::Data(Data::Binary);
        let header = FrameHeader { opcode, rsv1: compressed.is_some(), ..FrameHeader::default() };
        match compressed {
            Some(payload) => self.write_frame(wire, &header, &[IoSlice::new(&payload)], payload.len())?,
            None => self.write_frame(wire, &header, pieces, length)?,
        }
        Ok(length)
    }

    /// Writes all pieces as one message, as text if they are UTF-8: simple STOMP clients in browsers understand only text.
    #[inline(never)]
    fn write_as_one_message(&mut self, wire: &mut Wire, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        let is_text = pieces.iter().all(|piece| str::from_utf8(piece).is_ok());
        let opcode = OpCode::Data(if is_text { Data::Text } else { Data::Binary });
        let length = pieces::total_length(pieces);
        self.write_frame(wire, &FrameHeader { opcode, ..FrameHeader::default() }, pieces, length)?;
        Ok(length)
    }

    fn write_frame(
        &mut self,
        wire: &mut Wire,
        header: &FrameHeader,
        payload: &[IoSlice<'_>],
        length: usize,
    ) -> io::Result<()> {
        HEAD.with_borrow_mut(|head| {
            head.clear();
            append_header(header, length, head);
            if length <= COPIED_BYTES_MAX {
                pieces::append(payload, 0..length, head);
                return self.send_or_buffer(wire, &[IoSlice::new(head)]);
            }
            let frame = std::iter::once(&head[..]).chain(pieces::slices_in_range(payload, 0..length));
            self.send_or_buffer(wire, &frame.map(IoSlice::new).collect::<Vec<_>>())
        })
    }

    fn send_or_buffer(&mut self, wire: &mut Wire, frame: &[IoSlice<'_>]) -> io::Result<()> {
        let sent = match wire.write_vectored(frame) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => 0,
            outcome => outcome?,
        };
        pieces::append(frame, sent..pieces::total_length(frame), &mut self.unsent);
        Ok(())
    }

    /// Queues a pong or a close frame for [`Writer::flush_unsent`].
    pub fn queue_control_frame(&mut self, kind: Control, payload: &[u8]) {
        let is_full = self.unsent.len() > MESSAGE_BYTES_MAX + PONG_BYTES_MAX;
        if self.is_closed || (is_full && kind == Control::Pong) {
            return;
        }
        self.is_closed = kind == Control::Close;
        let header = FrameHeader { opcode: OpCode::Control(kind), ..FrameHeader::default() };
        append_header(&header, payload.len(), &mut self.unsent);
        self.unsent.extend_from_slice(payload);
    }

    pub fn has_unsent(&self) -> bool {
        !self.unsent.is_empty()
    }

    /// Sends the unsent bytes of this writer and of the TLS layer. Returns true if none are left.
    pub fn flush_unsent(&mut self, wire: &mut Wire) -> io::Result<bool> {
        if let sent @ 1.. = write_until_blocked(wire, &self.unsent)? {
            self.unsent = self.unsent.split_off(sent);
        }
        Ok(self.unsent.is_empty() && wire.flush_unsent()?)
    }
}

fn append_header(header: &FrameHeader, length: usize, to: &mut Vec<u8>) {
    header.format(length as u64, to).expect("a vector takes all bytes");
}
