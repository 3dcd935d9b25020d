//! A WebSocket after its upgrade: MQTT data in both directions, answers to control frames, and limits before authentication.

use std::io::{self, IoSlice};

use tungstenite::protocol::frame::coding::{CloseCode, Control};

use super::decoder::{CompletedMessage, DecodeProgress, Decoder, MessageLimits};
use super::deflate::Compression;
use super::writer::Writer;
use super::{InnerProtocol, WebSocketRules};
use crate::stream::EMPTY_RECORDS_MAX;
use crate::wire::{Wire, invalid_data_error};

/// Maximum length of a message before authentication. Enough for any CONNECT.
const MESSAGE_BYTES_BEFORE_LOGIN: usize = 64 << 10;
/// Maximum size of a read before authentication, or with compression. It limits the input that is buffered here, and the
/// time for which compressed messages without data can delay other clients.
const SHORT_READ_BYTES: usize = 16 << 10;

/// The state of an open WebSocket. While idle and without compression, it holds no allocation.
pub struct OpenWebSocket {
    decoder: Decoder,
    pub writer: Writer,
    compression: Option<Box<Compression>>,
    /// Buffered input that follows the upgrade request, a compressed message or a message before authentication. `kept_used`
    /// is the number of its bytes that are already decoded.
    kept: Vec<u8>,
    kept_used: usize,
    /// The end of input or an error. A read reports it only after all data that came before it.
    end: Option<io::Result<()>>,
    message_bytes_max: usize,
    /// True once the client is authenticated. Until then a read returns only one message, because the size limit may change.
    pub is_logged_in: bool,
    /// True if the last read has emptied the socket, so new input will trigger a readiness event.
    is_drained: bool,
}

impl OpenWebSocket {
    /// `kept` has the bytes that came together with the upgrade request.
    pub fn new(kept: Vec<u8>, rules: &WebSocketRules, compression: Option<config::Deflate>) -> OpenWebSocket {
        OpenWebSocket {
            decoder: Decoder::default(),
            writer: Writer::new(rules.content),
            compression: compression.map(|agreed| Box::new(Compression::new(&agreed))),
            kept,
            kept_used: 0,
            end: None,
            message_bytes_max: rules.message_bytes_max,
            is_logged_in: false,
            is_drained: false,
        }
    }

    pub fn may_have_buffered_input(&self) -> bool {
        !self.is_drained || self.end.is_some() || self.has_pending_input()
    }

    fn has_pending_input(&self) -> bool {
        !self.kept.is_empty() || self.compression.as_ref().is_some_and(|it| it.inflater.has_message())
    }

    fn message_limits(&self) -> MessageLimits {
        let most = if self.is_logged_in { usize::MAX } else { MESSAGE_BYTES_BEFORE_LOGIN };
        MessageLimits {
            message_bytes_max: self.message_bytes_max.min(most),
            compression: self.compression.is_some(),
            text: self.writer.content == InnerProtocol::Stomp,
        }
    }

    /// Reads like [`crate::stream::Stream::read`], from the wire at most once.
    pub fn read(&mut self, wire: &mut Wire, buffer: &mut [u8]) -> io::Result<usize> {
        self.is_drained = false;
        let mut count = if self.end.is_some() || self.has_pending_input() { 0 } else { self.read_wire(wire, buffer)? };
        while self.has_pending_input()
            && self.end.is_none()
            && count < buffer.len()
            && (self.is_logged_in || count == 0)
        {
            match self.read_buffered(&mut buffer[count..]) {
                Ok(more) => count += more,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => break,
                Err(error) => self.end = Some(Err(error)),
            }
        }
        if self.writer.has_unsent() {
            // The error can be ignored: a broken connection also fails a read, after its last input.
            let _ = self.writer.flush_unsent(wire);
        }
        match (count, &mut self.end) {
            (0, Some(end)) => std::mem::replace(end, Ok(())).map(|()| 0),
            (0, None) => Err(io::ErrorKind::Interrupted.into()),
            _ => Ok(count),
        }
    }

    fn read_wire(&mut self, wire: &mut Wire, buffer: &mut [u8]) -> io::Result<usize> {
        let is_short = !self.is_logged_in || self.compression.is_some();
        let capacity = if is_short { buffer.len().min(SHORT_READ_BYTES) } else { buffer.len() };
        let count = wire.read_bounded(&mut buffer[..capacity], EMPTY_RECORDS_MAX)?;
        self.is_drained = count < capacity && !wire.may_have_buffered_input();
        if count == 0 {
            self.end = Some(Ok(()));
        }
        let DecodeProgress { used, data } = self.decode(&mut buffer[..count]);
        if used < count && self.end.is_none() {
            self.kept = buffer[used..count].to_vec();
        }
        Ok(data)
    }

    /// Continues with the current compressed message, or with the buffered input.
    fn read_buffered(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let message_bytes_max = self.message_limits().message_bytes_max;
        if let Some(compression) = &mut self.compression
            && let Some(count) = compression.inflater.read(buffer, message_bytes_max)?
        {
            return Ok(count);
        }
        let (mut kept, start) = (std::mem::take(&mut self.kept), std::mem::take(&mut self.kept_used));
        let end = kept.len().min(start + buffer.len());
        let DecodeProgress { used, data } = self.decode(&mut kept[start..end]);
        buffer[..data].copy_from_slice(&kept[start..][..data]);
        if start + used < kept.len() {
            (self.kept, self.kept_used) = (kept, start + used);
        }
        Ok(data)
    }

    /// Decodes in place. Stops at the end of `bytes`, or after a message that the caller must handle before the next is
    /// decoded.
    fn decode(&mut self, bytes: &mut [u8]) -> DecodeProgress {
        let (mut progress, allowed) = (DecodeProgress::default(), self.message_limits());
        while progress.used < bytes.len() && self.end.is_none() {
            match self.decoder.decode(bytes, &mut progress, allowed) {
                Ok(Some(CompletedMessage::Plain)) if !self.is_logged_in => break,
                Ok(Some(CompletedMessage::Plain) | None) => {}
                Ok(Some(CompletedMessage::Compressed(message))) => {
                    let compression = self.compression.as_mut().expect("the decoder has checked that");
                    compression.inflater.begin(message.into());
                    break;
                }
                Ok(Some(CompletedMessage::Control(kind, payload))) => self.answer_control_frame(kind, &payload),
                Err(error) => self.end = Some(Err(error)),
            }
        }
        progress
    }

    #[cold]
    fn answer_control_frame(&mut self, kind: Control, payload: &[u8]) {
        match kind {
            Control::Ping => self.writer.queue_control_frame(Control::Pong, payload),
            // Answer a close frame with a close frame; otherwise a browser reports a broken connection.
            Control::Close => {
                self.end =
                    Some(close_reply_payload(payload).map(|answer| self.writer.queue_control_frame(kind, answer)))
            }
            Control::Pong | Control::Reserved(_) => {}
        }
    }

    /// Writes the pieces as one binary message, up to its maximum length.
    pub fn write(&mut self, wire: &mut Wire, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        // A compressor takes much memory, so an unauthenticated client gets none.
        let compression = self.compression.as_mut().filter(|_| self.is_logged_in);
        self.writer.write(wire, pieces, compression.map(|it| &mut it.deflater))
    }

    /// Sends a close frame.
    pub fn finish(&mut self, wire: &mut Wire) {
        self.writer.queue_control_frame(Control::Close, &[]);
        let _ = self.writer.flush_unsent(wire);
    }
}

/// Returns the payload of the answer to a close frame (RFC 6455 §5.5.1).
fn close_reply_payload(payload: &[u8]) -> io::Result<&[u8]> {
    const PROTOCOL_ERROR: &[u8] = &1002_u16.to_be_bytes();
    match payload.split_first_chunk() {
        None if payload.is_empty() => Ok(payload),
        Some((code, reason)) if str::from_utf8(reason).is_ok() => {
            Ok(if CloseCode::from(u16::from_be_bytes(*code)).is_allowed() { payload } else { PROTOCOL_ERROR })
        }
        _ => Err(invalid_data_error("a WebSocket close frame is malformed")),
    }
}
