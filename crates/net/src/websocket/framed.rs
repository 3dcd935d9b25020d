//! A WebSocket after its upgrade: MQTT data in both directions, answers to control frames, and the limits before the login.

use std::io::{self, IoSlice};

use tungstenite::protocol::frame::coding::{CloseCode, Control};

use super::decoder::{Allowed, Complete, Decoder, Progress};
use super::deflate::Compression;
use super::writer::Writer;
use super::{Content, WebRules};
use crate::stream::EMPTY_RECORDS_MAX;
use crate::wire::{Wire, invalid};

/// Maximum length of a message before the login. Enough for any CONNECT.
const MESSAGE_BYTES_BEFORE_LOGIN: usize = 64 << 10;
/// Maximum bytes of a read before the login, or with compression. It limits the input that waits here, and the time that
/// compressed messages without data take from other clients.
const SHORT_READ_BYTES: usize = 16 << 10;

/// The state of an open WebSocket. An idle one without compression has no allocation.
pub struct Framed {
    decoder: Decoder,
    pub writer: Writer,
    compression: Option<Box<Compression>>,
    /// Input behind the upgrade request, a compressed message or a message before the login, and the part of it that is decoded.
    kept: Vec<u8>,
    kept_used: usize,
    /// The end of the input, which a read reports after the data before it.
    end: Option<io::Result<()>>,
    message_bytes_max: usize,
    /// Until the login a read takes one message, as the limits for the next one are not known.
    pub is_logged_in: bool,
    /// The last read has taken all input of the wire, so an event announces any more.
    is_drained: bool,
}

impl Framed {
    /// `kept` has the bytes that came together with the upgrade request.
    pub fn new(kept: Vec<u8>, rules: &WebRules, compression: Option<config::Deflate>) -> Framed {
        Framed {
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

    pub fn may_hold_more(&self) -> bool {
        !self.is_drained || self.end.is_some() || self.holds_input()
    }

    fn holds_input(&self) -> bool {
        !self.kept.is_empty() || self.compression.as_ref().is_some_and(|it| it.inflater.has_message())
    }

    fn allowed(&self) -> Allowed {
        let most = if self.is_logged_in { usize::MAX } else { MESSAGE_BYTES_BEFORE_LOGIN };
        Allowed {
            message_bytes_max: self.message_bytes_max.min(most),
            compression: self.compression.is_some(),
            text: self.writer.content == Content::Stomp,
        }
    }

    /// Reads like [`crate::stream::Stream::read`], from the wire at most once.
    pub fn read(&mut self, wire: &mut Wire, buffer: &mut [u8]) -> io::Result<usize> {
        self.is_drained = false;
        let mut count =
            if self.end.is_some() || self.holds_input() { 0 } else { self.read_wire(wire, buffer)? };
        while self.holds_input()
            && self.end.is_none()
            && count < buffer.len()
            && (self.is_logged_in || count == 0)
        {
            match self.read_held(&mut buffer[count..]) {
                Ok(more) => count += more,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => break,
                Err(error) => self.end = Some(Err(error)),
            }
        }
        if self.writer.has_unsent() {
            // A broken wire fails a read too, after its last input.
            let _ = self.writer.push(wire);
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
        let count = wire.read_within(&mut buffer[..capacity], EMPTY_RECORDS_MAX)?;
        self.is_drained = count < capacity && !wire.may_hold_more();
        if count == 0 {
            self.end = Some(Ok(()));
        }
        let Progress { used, data } = self.decode(&mut buffer[..count]);
        if used < count && self.end.is_none() {
            self.kept = buffer[used..count].to_vec();
        }
        Ok(data)
    }

    /// Goes on with a compressed message, or with the input that was kept.
    fn read_held(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let message_bytes_max = self.allowed().message_bytes_max;
        if let Some(compression) = &mut self.compression
            && let Some(count) = compression.inflater.read(buffer, message_bytes_max)?
        {
            return Ok(count);
        }
        let (mut kept, start) = (std::mem::take(&mut self.kept), std::mem::take(&mut self.kept_used));
        let end = kept.len().min(start + buffer.len());
        let Progress { used, data } = self.decode(&mut kept[start..end]);
        buffer[..data].copy_from_slice(&kept[start..][..data]);
        if start + used < kept.len() {
            (self.kept, self.kept_used) = (kept, start + used);
        }
        Ok(data)
    }

    /// Decodes in place, up to the end of the bytes or of a message that the caller has to get first.
    fn decode(&mut self, bytes: &mut [u8]) -> Progress {
        let (mut progress, allowed) = (Progress::default(), self.allowed());
        while progress.used < bytes.len() && self.end.is_none() {
            match self.decoder.decode(bytes, &mut progress, allowed) {
                Ok(Some(Complete::Plain)) if !self.is_logged_in => break,
                Ok(Some(Complete::Plain) | None) => {}
                Ok(Some(Complete::Compressed(message))) => {
                    let compression = self.compression.as_mut().expect("the decoder has checked that");
                    compression.inflater.begin(message.into());
                    break;
                }
                Ok(Some(Complete::Control(kind, payload))) => self.answer(kind, &payload),
                Err(error) => self.end = Some(Err(error)),
            }
        }
        progress
    }

    #[cold]
    fn answer(&mut self, kind: Control, payload: &[u8]) {
        match kind {
            Control::Ping => self.writer.queue(Control::Pong, payload),
            // Without the answer a browser reports a broken connection.
            Control::Close => {
                self.end = Some(close_answer(payload).map(|answer| self.writer.queue(kind, answer)))
            }
            Control::Pong | Control::Reserved(_) => {}
        }
    }

    /// Writes the pieces as one binary message, up to its maximum length.
    pub fn write(&mut self, wire: &mut Wire, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        // A compressor is large, so a stranger gets none.
        let compression = self.compression.as_mut().filter(|_| self.is_logged_in);
        self.writer.write(wire, pieces, compression.map(|it| &mut it.deflater))
    }

    /// Sends a close frame.
    pub fn finish(&mut self, wire: &mut Wire) {
        self.writer.queue(Control::Close, &[]);
        let _ = self.writer.push(wire);
    }
}

/// Returns the payload of the answer to a close frame (RFC 6455 §5.5.1).
fn close_answer(payload: &[u8]) -> io::Result<&[u8]> {
    const PROTOCOL_ERROR: &[u8] = &1002_u16.to_be_bytes();
    match payload.split_first_chunk() {
        None if payload.is_empty() => Ok(payload),
        Some((code, reason)) if str::from_utf8(reason).is_ok() => {
            Ok(if CloseCode::from(u16::from_be_bytes(*code)).is_allowed() { payload } else { PROTOCOL_ERROR })
        }
        _ => Err(invalid("a WebSocket close frame is malformed")),
    }
}
