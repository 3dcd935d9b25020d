//! Runs: requests in a row that differ only in their last field, such as the messages of a burst and their acknowledgements. They are
//! encoded like all others, and have the same effect as one by one. But their common start is encoded and checked only once.

use consensus::Written;
use consensus::codec::{self, Raw};
use serde::Deserialize;

use super::request::{Publisher, Request};

/// Appends a [`Request::Publish`] for each of `ends`, which follows `head` in its frame.
pub(super) fn put_messages<'a>(
    out: &mut Vec<u8>,
    by: Publisher,
    head: &[u8],
    ends: impl Iterator<Item = &'a [u8]>,
) {
    let (mut start, mut length) = (Vec::with_capacity(32 + head.len()), None);
    for end in ends {
        if length.replace(end.len()) != Some(end.len()) {
            start.clear();
            codec::put(&mut start, &Request::Publish { by, frame: Raw(&[]) });
            // This was the length of the empty frame.
            start.pop();
            codec::put(&mut start, &(head.len() + end.len()));
            start.extend_from_slice(head);
        }
        out.extend_from_slice(&start);
        out.extend_from_slice(end);
    }
}

/// Reads the requests of a proposal.
pub(super) struct Requests<'a> {
    pub whole: Written<'a>,
    /// The encoding of the last request, and the bytes behind it and its run.
    last: &'a [u8],
    rest: &'a [u8],
}

impl<'a> Requests<'a> {
    pub fn new(whole: Written<'a>) -> Requests<'a> {
        Requests { whole, last: &[], rest: whole.bytes }
    }

    /// Begins behind so many bytes.
    pub fn behind(whole: Written<'a>, offset: usize) -> Requests<'a> {
        Requests { rest: &whole.bytes[offset..], ..Requests::new(whole) }
    }

    /// The bytes that are taken.
    pub fn offset(&self) -> usize {
        self.whole.bytes.len() - self.rest.len()
    }

    /// The next request. A malformed one ends the proposal.
    pub fn take(&mut self) -> Option<Request<'a>> {
        let before = self.rest;
        let request = codec::take(&mut self.rest)?;
        self.last = &before[..before.len() - self.rest.len()];
        Some(request)
    }

    /// If the last request ends with the packet identifier `id`, takes the next one that differs from it only in that.
    pub fn take_id_like(&mut self, id: u16) -> Option<u16> {
        self.take_like(number_bytes(id.into()), Some)
    }

    /// If the last request ends with `frame`, takes the next one that differs from it only in that, unless `read` refuses its frame.
    pub fn take_frame_like<R>(
        &mut self,
        frame: &[u8],
        read: impl FnOnce(&'a [u8]) -> Option<R>,
    ) -> Option<R> {
        self.take_like(number_bytes(frame.len()) + frame.len(), read)
    }

    /// If the last request has the field `message`, takes the next one that differs from it only in that, unless `read` refuses it.
    pub fn take_message_like<R>(
        &mut self,
        message: &[u8],
        read: impl FnOnce(&'a [u8]) -> Option<R>,
    ) -> Option<R> {
        let offset = (self.whole.address_of(message) - self.whole.address_of(self.last)) as usize;
        let (start, end) =
            (&self.last[..offset - number_bytes(message.len())], &self.last[offset + message.len()..]);
        let mut rest = self.rest.strip_prefix(start).filter(|_| start.last() < Some(&0x80))?;
        let next = codec::take(&mut rest)?;
        let (rest, result) = (rest.strip_prefix(end)?, read(next)?);
        self.rest = rest;
        Some(result)
    }

    fn take_like<T: Deserialize<'a>, R>(
        &mut self,
        field_bytes: usize,
        read: impl FnOnce(T) -> Option<R>,
    ) -> Option<R> {
        let start = &self.last[..self.last.len() - field_bytes];
        // Unless a number ends here, the last one had more bytes than it needs, and the field begins earlier.
        let mut rest = self.rest.strip_prefix(start).filter(|_| start.last() < Some(&0x80))?;
        let result = read(codec::take(&mut rest)?)?;
        self.rest = rest;
        Some(result)
    }
}

/// The bytes of an encoded number, each of which has seven of its bits.
fn number_bytes(number: usize) -> usize {
    (number | 1).ilog2() as usize / 7 + 1
}

#[cfg(test)]
mod tests {
    use mqtt::Epoch;

    use super::*;
    use crate::replicated::records::{put_append, put_message};
    use crate::replicated::request::Change;

    #[test]
    fn a_run_of_records_ends_at_another_buffer() {
        let (mut bytes, mut messages) = (Vec::new(), Vec::new());
        for (id, length) in [("a", 1), ("a", 300), ("a", 0), ("b", 1)] {
            let mut message = Vec::new();
            put_message(&mut message, Epoch(1), &[&vec![7; length]]);
            put_append(&mut bytes, id, &message);
            messages.push(message);
        }
        let mut requests = Requests::new(Written { bytes: &bytes, address: 9 });
        let Some(Request::Absent("a", Change::Retained { message, .. })) = requests.take() else { panic!() };
        assert_eq!(requests.take_message_like(message.0, |_| None::<()>), None);
        assert!(std::iter::from_fn(|| requests.take_message_like(message.0, Some)).eq(&messages[1..3]));
        assert!(matches!(requests.take(), Some(Request::Absent("b", _))));
    }

    #[test]
    fn the_messages_of_a_run_are_encoded_as_single_ones() {
        let (by, head, bytes) = (Publisher::Connection(300), b"head", [7; 20_000]);
        let ends = [0, 0, 123, 123, 124, 5, 16_379, 16_380].map(|length| &bytes[..length]);
        let (mut run, mut singles) = (Vec::new(), Vec::new());
        put_messages(&mut run, by, head, ends.into_iter());
        for end in ends {
            codec::put(&mut singles, &Request::Publish { by, frame: Raw(&[head, end].concat()) });
        }
        assert_eq!(run, singles);

        let mut requests = Requests::new(Written { bytes: &run, address: 0 });
        assert!(requests.take().is_some());
        let others = std::iter::from_fn(|| requests.take_frame_like(head, |frame| frame.strip_prefix(head)));
        assert!(others.eq(ends[1..].iter().copied()));
    }
}
