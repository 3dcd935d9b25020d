//! Finds the frames in a stream. It applies the limits before a frame is complete, and resumes its search where it has stopped.
#![deny(clippy::indexing_slicing)]

use std::ops::Range;

use config::gateways::Stomp;

use super::fault::Fault;
use super::frame::{Command, Frame};

const UNKNOWN_COMMAND: Fault = Fault::Rule("Unknown command");

/// The decoder's progress within one frame. Offsets count from the first byte of the frame.
#[derive(Debug, Default)]
pub struct Decoder {
    command: Option<Command>,
    /// The range of the complete header lines. The next line begins at the end of this range.
    head: Range<usize>,
    headers: usize,
    content_length: Option<usize>,
    body_start: Option<usize>,
    /// The end of the current line or body is not before this offset.
    searched: usize,
}

impl Decoder {
    /// Takes heart-beats and one frame from the front of `input`. After `None`, call again with the remaining input and more
    /// bytes.
    ///
    /// # Errors
    /// The frame is malformed or exceeds a limit. The stream cannot be decoded further.
    pub fn decode<'a>(&mut self, input: &mut &'a [u8], limits: &Stomp) -> Result<Option<Frame<'a>>, Fault> {
        while let [b'\n' | b'\r', rest @ ..] = input {
            *input = rest;
        }
        let start = loop {
            if let Some(start) = self.body_start {
                break start;
            }
            let Some(line) = self.next_line(input, limits)? else { return Ok(None) };
            self.parse_head_line(line, limits)?;
        };
        let Some(end) = self.body_end(input, start, limits)? else { return Ok(None) };
        let head = self.partial_frame(input).ok_or(Fault::Rule("A header is not UTF-8"))?;
        let frame = Frame { body: input.get(start..end).unwrap_or_default(), ..head };
        (*self, *input) = (Decoder::default(), input.get(end + 1..).unwrap_or_default());
        Ok(Some(frame))
    }

    /// Returns the current frame with the headers so far, and without a body.
    pub(super) fn partial_frame<'a>(&self, input: &'a [u8]) -> Option<Frame<'a>> {
        let head = std::str::from_utf8(input.get(self.head.clone())?).ok()?;
        Some(Frame { command: self.command?, head, body: &[] })
    }

    fn next_line<'a>(&mut self, input: &'a [u8], limits: &Stomp) -> Result<Option<&'a [u8]>, Fault> {
        let new = input.get(self.searched..).unwrap_or_default();
        self.searched += memchr::memchr2(b'\n', 0, new).unwrap_or(new.len());
        let line = input.get(self.head.end..self.searched).unwrap_or_default();
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        match (self.command, input.get(self.searched)) {
            (None, _) if line.len() > Command::BYTES_MAX => Err(UNKNOWN_COMMAND),
            (Some(_), _) if line.len() > limits.max_header_length => {
                Err(Fault::Limit("stomp.frame.max_header_length", limits.max_header_length))
            }
            (_, None) => Ok(None),
            (_, Some(0)) => Err(Fault::Rule("The frame ends before the empty line after its headers")),
            (_, Some(_)) => {
                self.searched += 1;
                Ok(Some(line))
            }
        }
    }

    fn parse_head_line(&mut self, line: &[u8], limits: &Stomp) -> Result<(), Fault> {
        if self.command.is_none() {
            self.command = Some(Command::parse(line).ok_or(UNKNOWN_COMMAND)?);
            self.head = self.searched..self.searched;
            return Ok(());
        }
        if line.is_empty() {
            self.body_start = Some(self.searched);
            return Ok(());
        }
        if !line.contains(&b':') {
            return Err(Fault::Rule("A header has no colon"));
        }
        (self.head.end, self.headers) = (self.searched, self.headers + 1);
        if self.headers > limits.max_headers {
            return Err(Fault::Limit("stomp.frame.max_headers", limits.max_headers));
        }
        if let Some(digits) = line.strip_prefix(b"content-length:").filter(|_| self.content_length.is_none()) {
            let length = std::str::from_utf8(digits.trim_ascii()).ok().and_then(|text| text.parse().ok());
            self.content_length = Some(length.ok_or(Fault::Rule("content-length is not a number of bytes"))?);
        }
        Ok(())
    }

    /// Returns the offset of the NUL that ends the frame, once that byte has arrived.
    fn body_end(&mut self, input: &[u8], start: usize, limits: &Stomp) -> Result<Option<usize>, Fault> {
        let new = input.get(self.searched..).unwrap_or_default();
        self.searched = match self.content_length {
            Some(length) => start.saturating_add(length),
            None => self.searched + memchr::memchr(0, new).unwrap_or(new.len()),
        };
        if self.searched - start > limits.max_body_length {
            return Err(Fault::Limit("stomp.frame.max_body_length", limits.max_body_length));
        }
        match input.get(self.searched) {
            None => Ok(None),
            Some(0) => Ok(Some(self.searched)),
            Some(_) => Err(Fault::Rule("The body does not end after content-length bytes")),
        }
    }
}
