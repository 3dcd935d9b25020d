//! A *run* is a sequence of requests that differ only in their last field, such as the messages of a burst or their
//! acknowledgements. They have the usual encoding and effect, but their common prefix is encoded and checked only once.

use consensus::JournaledBytes;
use consensus::codec::{self, Raw};
use serde::Deserialize;

use crate::request::{AttachmentToken, Publisher, Request, SessionUpdate};

/// Appends one [`Request::Publish`] for each element of `ends`. Each message frame is `head` followed by that element.
pub fn encode_publish_series<'a>(out: &mut Vec<u8>, by: Publisher, head: &[u8], ends: impl Iterator<Item = &'a [u8]>) {
    let (mut start, mut length) = (Vec::with_capacity(32 + head.len()), None);
    for end in ends {
        if length.replace(end.len()) != Some(end.len()) {
            start.clear();
            codec::put(&mut start, &Request::Publish { by, frame: Raw(&[]) });
            // Remove the last byte, which is the length of the empty frame.
            start.pop();
            codec::put(&mut start, &(head.len() + end.len()));
            start.extend_from_slice(head);
        }
        out.extend_from_slice(&start);
        out.extend_from_slice(end);
    }
}

/// Appends one [`SessionUpdate::Taken`] for each packet identifier.
pub fn encode_taken_series(out: &mut Vec<u8>, handle: AttachmentToken, ids: &[u16]) {
    let ([first, others @ ..], start) = (ids, out.len()) else { return };
    codec::put(out, &Request::Session(handle, SessionUpdate::Taken(*first)));
    let prefix = start..out.len() - varint_len((*first).into());
    for id in others {
        out.extend_from_within(prefix.clone());
        codec::put(out, id);
    }
}

/// Reads the requests of a proposal.
pub(crate) struct RequestReader<'a> {
    pub proposal: JournaledBytes<'a>,
    /// The encoding of the last request. `rest` has the bytes after that request and the similar requests read with it.
    last: &'a [u8],
    rest: &'a [u8],
}

impl<'a> RequestReader<'a> {
    pub fn new(proposal: JournaledBytes<'a>) -> RequestReader<'a> {
        RequestReader { proposal, last: &[], rest: proposal.bytes }
    }

    /// Creates a reader that starts at this byte offset of the proposal.
    pub fn starting_at(proposal: JournaledBytes<'a>, offset: usize) -> RequestReader<'a> {
        RequestReader { rest: &proposal.bytes[offset..], ..RequestReader::new(proposal) }
    }

    /// The number of bytes that have been read.
    pub fn offset(&self) -> usize {
        self.proposal.bytes.len() - self.rest.len()
    }

    /// Decodes the next request. A malformed request ends the proposal.
    pub fn next_request(&mut self) -> Option<Request<'a>> {
        let before = self.rest;
        let request = codec::take(&mut self.rest)?;
        self.last = &before[..before.len() - self.rest.len()];
        Some(request)
    }

    /// Takes the next request if it differs from the last request only in its final packet identifier, which was `id`.
    pub fn next_packet_id_in_series(&mut self, id: u16) -> Option<u16> {
        self.next_field_in_series(varint_len(id.into()), Some)
    }

    /// Takes the next request if it differs from the last request only in its final `frame`, and `read` accepts the new
    /// frame.
    pub fn next_frame_in_series<R>(&mut self, frame: &[u8], read: impl FnOnce(&'a [u8]) -> Option<R>) -> Option<R> {
        self.next_field_in_series(varint_len(frame.len()) + frame.len(), read)
    }

    /// Takes the next request if it differs from the last request only in the field `message`, and `read` accepts the new
    /// message.
    pub fn next_message_in_series<R>(&mut self, message: &[u8], read: impl FnOnce(&'a [u8]) -> Option<R>) -> Option<R> {
        let offset = (self.proposal.address_of(message) - self.proposal.address_of(self.last)) as usize;
        let (start, end) = (&self.last[..offset - varint_len(message.len())], &self.last[offset + message.len()..]);
        let mut rest = self.rest.strip_prefix(start).filter(|_| start.last() < Some(&0x80))?;
        let next = codec::take(&mut rest)?;
        let (rest, result) = (rest.strip_prefix(end)?, read(next)?);
        self.rest = rest;
        Some(result)
    }

    fn next_field_in_series<T: Deserialize<'a>, R>(
        &mut self,
        field_bytes: usize,
        read: impl FnOnce(T) -> Option<R>,
    ) -> Option<R> {
        let start = &self.last[..self.last.len() - field_bytes];
        // The prefix must end with a complete varint. Otherwise the last varint was longer than necessary, and the field
        // begins earlier.
        let mut rest = self.rest.strip_prefix(start).filter(|_| start.last() < Some(&0x80))?;
        let result = read(codec::take(&mut rest)?)?;
        self.rest = rest;
        Some(result)
    }
}

/// The length of a number as a varint, which has seven bits in each byte.
fn varint_len(number: usize) -> usize {
    (number | 1).ilog2() as usize / 7 + 1
}

#[cfg(test)]
mod tests {
    use mqtt::Epoch;

    use super::*;
    use crate::records::{encode_append_record, encode_record_message};

    #[test]
    fn the_acknowledgements_of_a_run_are_encoded_as_single_ones() {
        let handle = AttachmentToken { slot: 300, attachment: 1 << 30 };
        for ids in [&[][..], &[1], &[127, 128, 16_384], &[65_535, 1]] {
            let (mut run, mut singles) = (vec![9], vec![9]);
            encode_taken_series(&mut run, handle, ids);
            ids.iter().for_each(|id| codec::put(&mut singles, &Request::Session(handle, SessionUpdate::Taken(*id))));
            assert_eq!(run, singles);
        }
    }

    #[test]
    fn a_run_of_records_ends_at_another_buffer() {
        let (mut bytes, mut messages) = (Vec::new(), Vec::new());
        for (id, length) in [("a", 1), ("a", 300), ("a", 0), ("b", 1)] {
            let mut message = Vec::new();
            encode_record_message(&mut message, Epoch(1), &[&vec![7; length]]);
            encode_append_record(&mut bytes, id, &message);
            messages.push(message);
        }
        let mut requests = RequestReader::new(JournaledBytes { bytes: &bytes, address: 9 });
        let Some(Request::Absent("a", SessionUpdate::Retained { message, .. })) = requests.next_request() else {
            panic!()
        };
        assert_eq!(requests.next_message_in_series(message.0, |_| None::<()>), None);
        assert!(std::iter::from_fn(|| requests.next_message_in_series(message.0, Some)).eq(&messages[1..3]));
        assert!(matches!(requests.next_request(), Some(Request::Absent("b", _))));
    }

    #[test]
    fn the_messages_of_a_run_are_encoded_as_single_ones() {
        let (by, head, bytes) = (Publisher::Connection(300), b"head", [7; 20_000]);
        let ends = [0, 0, 123, 123, 124, 5, 16_379, 16_380].map(|length| &bytes[..length]);
        let (mut run, mut singles) = (Vec::new(), Vec::new());
        encode_publish_series(&mut run, by, head, ends.into_iter());
        for end in ends {
            codec::put(&mut singles, &Request::Publish { by, frame: Raw(&[head, end].concat()) });
        }
        assert_eq!(run, singles);

        let mut requests = RequestReader::new(JournaledBytes { bytes: &run, address: 0 });
        assert!(requests.next_request().is_some());
        let others = std::iter::from_fn(|| requests.next_frame_in_series(head, |frame| frame.strip_prefix(head)));
        assert!(others.eq(ends[1..].iter().copied()));
    }
}
