//! The latest births or deaths of one edge node or device, and whether a birth holds for a message (decisions/rules.md#sparkplug-births).

use mqtt::Epoch;

/// Number of births or deaths that a history keeps.
const MARKS_MAX: usize = 32;
const NO_BD_SEQ: u64 = u64::MAX;

/// The value of a record.
#[derive(Debug, Default, PartialEq)]
pub(super) struct History {
    /// The first birth with these metrics.
    since: Mark,
    /// The oldest is first.
    marks: Vec<Mark>,
    /// Of the latest birth, and of the session before it.
    bd_seqs: [Option<u64>; 2],
    /// The client id that has published the latest birth.
    pub publisher: Vec<u8>,
    /// See [`rules::declarations`].
    pub declarations: Vec<u8>,
}

/// A birth or a death.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Mark {
    pub at: u64,
    /// The [bits](Received::seq_bits) of the data that its edge node has sent before it in the same millisecond.
    pub earlier: u64,
    /// It is greater than that of each mark that was known when this one came.
    pub order: u64,
    /// The `order` of the birth that a death ends, or of the `NBIRTH` that a `DBIRTH` follows. It is 0 without one.
    pub session: u64,
}

/// The place of a stored message among births and deaths.
#[derive(Clone, Copy)]
pub(crate) struct Received {
    at: u64,
    /// One bit for its `seq`, and all bits without one.
    pub(super) seq_bits: u64,
}

/// The histories of one edge node or device.
#[derive(Clone, Copy)]
pub(super) struct Life<'a> {
    pub births: Option<&'a History>,
    pub deaths: Option<&'a History>,
}

impl Received {
    pub(crate) fn new(Epoch(at): Epoch, payload: &[u8]) -> Received {
        Received { at, seq_bits: rules::seq(payload).map_or(u64::MAX, |seq| 1 << (seq % 64)) }
    }
}

impl Mark {
    /// `None` is a message that comes now. In doubt the message is the earlier one, so that new aliases do not name it.
    fn precedes(&self, message: Option<Received>) -> bool {
        message.is_none_or(|it| self.at < it.at || self.at == it.at && self.earlier & it.seq_bits == 0)
    }
}

impl<'a> Life<'a> {
    /// True if the recorded metrics are those of a message. A device has an `edge_node`.
    pub(super) fn holds_for(self, message: Option<Received>, edge_node: Option<Life<'_>>) -> bool {
        let is_alive = |birth: &Mark| {
            !self.deaths_before(message).any(|death| death.session == birth.order)
                && edge_node.is_none_or(|it| it.is_in_session_of(birth, message))
        };
        self.births.is_some_and(|it| it.since.precedes(message)) && self.birth_before(message).is_none_or(is_alive)
    }

    /// True if this edge node was not born, ended or forgotten between the birth of a device and a message.
    fn is_in_session_of(self, device: &Mark, message: Option<Received>) -> bool {
        let session = self.birth_before(message).map_or(0, |birth| birth.order);
        session < device.order
            && (self.births.is_some() || device.session == 0)
            && !self.deaths_before(message).any(|death| death.session >= session && death.order > device.order)
    }

    fn birth_before(self, message: Option<Received>) -> Option<&'a Mark> {
        self.births?.marks.iter().rfind(|it| it.precedes(message))
    }

    fn deaths_before(self, message: Option<Received>) -> impl Iterator<Item = &'a Mark> {
        self.deaths.into_iter().flat_map(|it| &it.marks).filter(move |it| it.precedes(message))
    }
}

impl History {
    /// It has only zeros if there is none.
    pub(super) fn latest(&self) -> Mark {
        self.marks.last().copied().unwrap_or_default()
    }

    pub(super) fn add(&mut self, mark: Mark) {
        self.marks.drain(..self.marks.len().saturating_sub(MARKS_MAX - 1));
        self.marks.push(mark);
    }

    pub(super) fn add_birth(&mut self, mark: Mark, declarations: Vec<u8>, bd_seq: Option<u64>, publisher: &[u8]) {
        if self.marks.is_empty() || self.declarations != declarations {
            self.since = mark;
        }
        if self.bd_seqs[0] != bd_seq {
            self.bd_seqs = [bd_seq, self.bd_seqs[0]];
        }
        (self.declarations, self.publisher) = (declarations, publisher.to_vec());
        self.add(mark);
    }

    /// False for the late will of an earlier session. That of the next session counts, as its birth was lost or refused.
    pub(super) fn is_ended_by(&self, bd_seq: Option<u64>) -> bool {
        let [own, before] = self.bd_seqs;
        let is_next = |own: u64, other: u64| other.wrapping_sub(own) % 256 == 1 && bd_seq != before;
        own.zip(bd_seq).is_none_or(|(own, other)| own == other || is_next(own, other))
    }

    /// Numbers of eight bytes, the publisher and the declarations.
    pub(super) fn encode(&self) -> Vec<u8> {
        let lengths = [self.publisher.len(), self.declarations.len()].map(|it| it as u64);
        let marks =
            [&self.since].into_iter().chain(&self.marks).flat_map(|it| [it.at, it.earlier, it.order, it.session]);
        let numbers = lengths.into_iter().chain(self.bd_seqs.map(|it| it.unwrap_or(NO_BD_SEQ))).chain(marks);
        [&Vec::from_iter(numbers.flat_map(u64::to_be_bytes))[..], &self.publisher, &self.declarations].concat()
    }

    pub(super) fn decode(value: &[u8]) -> Option<History> {
        let (numbers, publisher, declarations) = parts(value)?;
        let numbers = Vec::from_iter(numbers.as_chunks().0.iter().copied().map(u64::from_be_bytes));
        let ([_, _, own, before], marks) = numbers.split_first_chunk()?;
        let mut marks =
            marks.as_chunks().0.iter().map(|&[at, earlier, order, session]| Mark { at, earlier, order, session });
        let bd_seqs = [*own, *before].map(|it| (it != NO_BD_SEQ).then_some(it));
        let (publisher, declarations) = (publisher.to_vec(), declarations.to_vec());
        Some(History { since: marks.next()?, marks: marks.collect(), bd_seqs, publisher, declarations })
    }

    /// The bytes of a value that do not depend on the number of its marks.
    pub(super) fn text_bytes(value: &[u8]) -> usize {
        parts(value).map_or(value.len(), |(numbers, ..)| value.len() - numbers.len())
    }
}

/// Splits a value into its numbers, its publisher and its declarations.
fn parts(value: &[u8]) -> Option<(&[u8], &[u8], &[u8])> {
    let [publisher, declarations] = value.as_chunks().0.first_chunk()?.map(|it| u64::from_be_bytes(it) as usize);
    let (rest, declarations) = value.split_at(value.len().checked_sub(declarations)?);
    let (numbers, publisher) = rest.split_at(rest.len().checked_sub(publisher)?);
    Some((numbers, publisher, declarations))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mark(at: u64, session: u64) -> Mark {
        Mark { at, earlier: 0, order: at, session }
    }

    fn births(all: impl IntoIterator<Item = (Mark, u8)>) -> History {
        let mut history = History::default();
        all.into_iter().for_each(|(mark, metrics)| history.add_birth(mark, vec![metrics], Some(mark.at), b"edge"));
        assert_eq!(History::decode(&history.encode()).as_ref(), Some(&history));
        history
    }

    fn at(at: u64) -> Option<Received> {
        Some(Received::new(Epoch(at), &[]))
    }

    #[test]
    fn a_birth_holds_until_its_death_and_one_with_other_metrics() {
        let born = births([(mark(10, 0), 1), (mark(20, 0), 2), (mark(40, 0), 2)]);
        // The second death comes from a node that did not know the last birth yet.
        let died = births([(mark(30, 20), 0), (mark(41, 20), 0)]);
        let life = Life { births: Some(&born), deaths: Some(&died) };
        let held = [at(15), at(20), at(29), at(30), at(45), None].map(|it| life.holds_for(it, None));
        assert_eq!(held, [false, true, true, false, true, true]);
    }

    #[test]
    fn a_device_ends_with_the_session_of_its_edge_node() {
        let (node, device) =
            (births([10, 20, 30].map(|at| (mark(at, 0), 1))), births([(mark(11, 10), 1), (mark(31, 30), 1)]));
        let (died, device) = (births([(mark(40, 30), 0)]), Life { births: Some(&device), deaths: None });
        let node = Life { births: Some(&node), deaths: Some(&died) };
        let held = [at(15), at(25), at(35), at(45), None].map(|it| device.holds_for(it, Some(node)));
        assert_eq!(held, [true, false, true, false, false]);
        assert!(!device.holds_for(None, Some(Life { births: None, deaths: None })));
    }

    #[test]
    fn many_equal_births_keep_the_names_of_old_messages() {
        let born = births((1..100).map(|at| (mark(10 * at, 0), 1)));
        assert_eq!(born.marks.len(), MARKS_MAX);
        assert_eq!([5, 15].map(|it| Life { births: Some(&born), deaths: None }.holds_for(at(it), None)), [false, true]);
    }

    #[test]
    fn in_the_millisecond_of_a_birth_the_seq_tells_which_data_follows_it() {
        let with_seq = |seq| Received::new(Epoch(10), &[0x18, seq]);
        let birth = Mark { earlier: with_seq(5).seq_bits, ..mark(10, 0) };
        assert_eq!([Some(with_seq(5)), Some(with_seq(1)), at(10)].map(|it| birth.precedes(it)), [false, true, false]);
    }

    #[test]
    fn only_the_will_of_this_session_or_of_the_next_ends_a_birth() {
        for (sessions, will, ends) in
            [([4, 5], 5, true), ([4, 5], 4, false), ([4, 5], 2, false), ([4, 255], 0, true), ([1, 0], 1, false)]
        {
            assert_eq!(
                births(sessions.map(|it| (mark(it, 0), 1))).is_ended_by(Some(will)),
                ends,
                "{sessions:?} {will}"
            );
        }
    }
}
