//! Decompresses the messages of a client (RFC 7692 §7.2.2).
//!
//! A message is decompressed piece by piece into the reader's buffer, and never exists as a whole. So it needs no memory
//! however much it expands, and the limits for packets and rates apply as without compression.

use std::collections::VecDeque;
use std::io;

use config::DeflateWindow;
use tungstenite::Bytes;
use zlib_rs::{Inflate, InflateError, InflateFlush, Status};

use crate::wire::invalid_data_error;

/// Maximum number of input bytes before yielding to other clients, so that empty deflate blocks cannot delay them.
const STEP_BYTES: usize = 16 << 10;
/// The four bytes that the sender has removed, and an empty final block.
const TAIL: [u8; 9] = [0, 0, 0xff, 0xff, 1, 0, 0, 0xff, 0xff];

/// Decompresses the messages of one client. Between two messages it keeps only the sliding window.
pub struct Inflater {
    /// The end of the output so far, to which later blocks may refer.
    history: VecDeque<u8>,
    window: DeflateWindow,
    /// The rest of the current message.
    input: Bytes,
    /// `None` between messages, and after a final block.
    stream: Option<Inflate>,
    /// Output of the current message so far.
    inflated: usize,
    must_pause: bool,
}

impl Inflater {
    pub fn new(window: DeflateWindow) -> Inflater {
        Inflater { history: VecDeque::new(), window, input: Bytes::new(), stream: None, inflated: 0, must_pause: false }
    }

    /// Starts the next compressed message. Call it only after [`Inflater::read`] has returned `None`.
    pub fn begin(&mut self, message: Bytes) {
        (self.input, self.inflated) = (message, 0);
    }

    /// Reads at least one byte of the current message; `None` at its end. Fails with `Interrupted` to let other clients have a turn.
    pub fn read(&mut self, buffer: &mut [u8], message_bytes_max: usize) -> io::Result<Option<usize>> {
        while self.has_message() {
            if std::mem::take(&mut self.must_pause) {
                return Err(io::ErrorKind::Interrupted.into());
            }
            let count = self
                .inflate_chunk(buffer)
                .map_err(|_| invalid_data_error("a compressed WebSocket message is malformed"))?;
            self.inflated += count;
            if self.inflated > message_bytes_max {
                return Err(invalid_data_error("a WebSocket message is too long after decompression"));
            }
            self.append_to_history(&buffer[..count]);
            if count > 0 {
                return Ok(Some(count));
            }
        }
        Ok(None)
    }

    pub fn has_message(&self) -> bool {
        self.stream.is_some() || !self.input.is_empty()
    }

    fn inflate_chunk(&mut self, buffer: &mut [u8]) -> Result<usize, InflateError> {
        let mut stream = self.stream.take().map_or_else(|| self.stream_with_history(), Ok)?;
        let (read, written) = (stream.total_in(), stream.total_out());
        let input = &self.input[..self.input.len().min(STEP_BYTES)];
        let status = stream.decompress(input, buffer, InflateFlush::NoFlush)?;
        self.input = self.input.slice((stream.total_in() - read) as usize..);
        let count = (stream.total_out() - written) as usize;
        let is_full = count == buffer.len();
        self.must_pause = !is_full && !self.input.is_empty();
        match status {
            // More deflate blocks may follow a final block (RFC 7692 §7.2.3.4).
            Status::StreamEnd => {}
            _ if is_full || !self.input.is_empty() => self.stream = Some(stream),
            _ => check_end(stream)?,
        }
        Ok(count)
    }

    fn stream_with_history(&self) -> Result<Inflate, InflateError> {
        let mut stream = Inflate::new(false, *DeflateWindow::BITS.end());
        let (older, newer) = self.history.as_slices();
        stream.set_dictionary(older)?;
        stream.set_dictionary(newer)?;
        Ok(stream)
    }

    fn append_to_history(&mut self, output: &[u8]) {
        if !self.window.takeover && !self.has_message() {
            self.history = VecDeque::new();
            return;
        }
        let size = 1 << self.window.bits;
        let output = &output[output.len().saturating_sub(size)..];
        self.history.drain(..(self.history.len() + output.len()).saturating_sub(size));
        // Round the capacity up to a power of two, so that it never exceeds the window size.
        let capacity = (self.history.len() + output.len()).next_power_of_two();
        self.history.reserve_exact(capacity - self.history.len());
        self.history.extend(output);
    }
}

/// Fails if the message has ended inside a block.
fn check_end(mut stream: Inflate) -> Result<(), InflateError> {
    let written = stream.total_out();
    match stream.decompress(&TAIL, &mut [0], InflateFlush::NoFlush)? {
        Status::StreamEnd if stream.total_out() == written => Ok(()),
        _ => Err(InflateError::DataError),
    }
}
