//! The frames that wait for the socket. An idle connection holds no buffer.

use super::fault::Fault;
use super::frame::{FrameWriter, Version};

/// At this number of unwritten bytes a client gets no more messages and receipts.
const CONGESTED_BYTES: usize = 64 << 10;

#[derive(Default)]
pub(super) struct Output {
    pub version: Version,
    bytes: Vec<u8>,
    written: usize,
    /// MESSAGE frames that are held back, so that a RECEIPT can still go before them.
    messages: Vec<u8>,
}

impl Output {
    pub fn begin_frame(&mut self, command: &str) -> FrameWriter<'_> {
        FrameWriter::begin(command, self.version, &mut self.bytes)
    }

    /// Begins a MESSAGE, which waits for [`Output::release_messages`].
    pub fn begin_message(&mut self) -> FrameWriter<'_> {
        if self.messages.len() >= CONGESTED_BYTES {
            self.release_messages();
        }
        FrameWriter::begin("MESSAGE", self.version, &mut self.messages)
    }

    pub fn release_messages(&mut self) {
        let messages = std::mem::take(&mut self.messages);
        if self.bytes.is_empty() { self.bytes = messages } else { self.bytes.extend_from_slice(&messages) }
    }

    pub fn write_error(&mut self, fault: &Fault, receipt: Option<&str>) {
        tracing::debug!(cause = ?fault.to_string(), "a STOMP client gets an ERROR");
        self.release_messages();
        let mut frame = self.begin_frame("ERROR");
        if let Some(receipt) = receipt {
            frame.header("receipt-id", receipt);
        }
        if *fault == Fault::Version {
            frame.header("version", "1.0,1.1,1.2");
        }
        frame.header("content-type", "text/plain").finish_with_body(fault.to_string().as_bytes());
    }

    pub fn write_heart_beat(&mut self) {
        if self.bytes.is_empty() {
            self.bytes.push(b'\n');
        }
    }

    pub fn unwritten(&self) -> &[u8] {
        &self.bytes[self.written..]
    }

    /// Returns the first frame or heart-beat of the unwritten bytes, which must begin at a frame boundary.
    pub fn first_frame(&self) -> &[u8] {
        let bytes = self.unwritten();
        let Some(head) = memchr::memmem::find(bytes, b"\n\n").filter(|_| bytes[0] != b'\n') else {
            return &bytes[..bytes.len().min(1)];
        };
        // `FrameWriter::finish_with_body` writes `content-length` as the last header, and only if there is a body.
        let last_line = bytes[..head].rsplit(|byte| *byte == b'\n').next().unwrap_or_default();
        let digits = last_line.strip_prefix(b"content-length:").and_then(|digits| str::from_utf8(digits).ok());
        let body: usize = digits.and_then(|digits| digits.parse().ok()).unwrap_or(0);
        &bytes[..bytes.len().min(head + body + b"\n\n\0".len())]
    }

    pub fn consume(&mut self, count: usize) {
        self.written += count;
        if self.written >= self.unwritten().len() {
            (self.bytes, self.written) = (self.unwritten().to_vec(), 0);
        }
    }

    pub fn is_congested(&self) -> bool {
        self.unwritten().len() >= CONGESTED_BYTES
    }

    pub fn bytes(&self) -> usize {
        self.unwritten().len() + self.messages.len()
    }
}
