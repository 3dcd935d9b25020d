//! Verification of deliveries. Each payload contains its publisher and number, so that a receiver finds messages that are lost,
//! duplicated, reordered or corrupt.

/// Length of the header of a verified payload. Payloads have at least this length.
pub const HEADER_BYTES: usize = 24;

/// The header of a verified payload. On the wire: publisher, number, timestamp, checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    /// Number of the publisher, from 0.
    pub publisher: u32,
    /// Number of the message, from 0 for each publisher.
    pub number: u64,
    /// Time of sending, in nanoseconds of a clock that the sender and the receiver share.
    pub stamp: u64,
}

/// A payload consists of blocks. The first starts with the header, and each later one with a mark of its message and position.
/// The marks reveal a broker that mixes up parts of large messages.
const BLOCK_BYTES: usize = 2048;

/// Returns a byte after the header or mark of a block. All blocks have the same, so the receiver compares them with cached bytes.
fn fill_byte(at: usize) -> u8 {
    (((at % BLOCK_BYTES) * 167) >> 1) as u8
}

fn mark(checksum: u32, block: u32) -> [u8; 4] {
    checksum.wrapping_add(block).to_le_bytes()
}

fn checksum(header: Header, bytes: usize) -> u32 {
    let mixed = (u64::from(header.publisher) << 32 ^ header.number ^ header.stamp.rotate_left(17) ^ bytes as u64)
        .wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (mixed >> 32) as u32
}

/// Creates and verifies payloads of one size.
#[derive(Clone, Debug)]
pub struct Payload {
    template: Vec<u8>,
}

impl Payload {
    /// Payloads of this size, or of [`HEADER_BYTES`] if that is more.
    pub fn new(bytes: usize) -> Payload {
        Payload { template: (0..bytes.max(HEADER_BYTES)).map(fill_byte).collect() }
    }

    /// Returns a payload without a header.
    pub fn blank(&self) -> &[u8] {
        &self.template
    }

    /// Writes the header and the marks of a payload that was made from [`Payload::blank`].
    pub fn seal(payload: &mut [u8], header: Header) {
        let checksum = checksum(header, payload.len());
        payload[..4].copy_from_slice(&header.publisher.to_le_bytes());
        payload[4..12].copy_from_slice(&header.number.to_le_bytes());
        payload[12..20].copy_from_slice(&header.stamp.to_le_bytes());
        payload[20..24].copy_from_slice(&checksum.to_le_bytes());
        for (index, block) in (1..).zip(payload.chunks_mut(BLOCK_BYTES).skip(1)) {
            if let Some(start) = block.first_chunk_mut() {
                *start = mark(checksum, index);
            }
        }
    }

    /// Returns the header if every byte of the payload is correct.
    pub fn open(&self, payload: &[u8]) -> Option<Header> {
        let header = Payload::header(payload)?;
        let checksum = checksum(header, payload.len());
        let is_filled = |block: &[u8], from: usize| block[from..] == self.template[from..block.len()];
        let is_correct = |(index, block): (u32, &[u8])| match block.first_chunk() {
            _ if index == 0 => is_filled(block, HEADER_BYTES),
            Some(start) => *start == mark(checksum, index) && is_filled(block, start.len()),
            None => is_filled(block, 0),
        };
        (payload.len() == self.template.len() && (0..).zip(payload.chunks(BLOCK_BYTES)).all(is_correct))
            .then_some(header)
    }

    /// Returns the header of a payload of any size if its checksum is correct.
    pub fn header(payload: &[u8]) -> Option<Header> {
        let (header, _) = payload.split_first_chunk::<HEADER_BYTES>()?;
        let (publisher, rest) = header.split_first_chunk::<4>()?;
        let (number, rest) = rest.split_first_chunk::<8>()?;
        let (stamp, rest) = rest.split_first_chunk::<8>()?;
        let (sum, _) = rest.split_first_chunk::<4>()?;
        let header = Header {
            publisher: u32::from_le_bytes(*publisher),
            number: u64::from_le_bytes(*number),
            stamp: u64::from_le_bytes(*stamp),
        };
        (checksum(header, payload.len()) == u32::from_le_bytes(*sum)).then_some(header)
    }
}

/// Numbers of faulty deliveries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Faults {
    /// Messages that never arrived.
    pub lost: u64,
    /// Messages that arrived again.
    pub duplicated: u64,
    /// Messages that arrived after a later one of the same publisher and topic.
    pub reordered: u64,
    /// Payloads that were changed, or not sent by this generator.
    pub corrupt: u64,
}

impl Faults {
    /// Adds another count.
    pub fn add(&mut self, other: Faults) {
        self.lost += other.lost;
        self.duplicated += other.duplicated;
        self.reordered += other.reordered;
        self.corrupt += other.corrupt;
    }

    /// Returns the sum of all faults.
    pub fn total(&self) -> u64 {
        self.lost + self.duplicated + self.reordered + self.corrupt
    }
}

/// The message numbers of one publisher that a receiver has got.
#[derive(Clone, Debug, Default)]
struct Sequence {
    /// One more than the highest number so far.
    next: u64,
    /// Missing numbers below `next`, as sorted half-open ranges.
    gaps: Vec<(u64, u64)>,
}

/// Whether a message that arrives after a later one is a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// It is: a single receiver gets the messages of a publisher in order.
    Strict,
    /// It is not: the members of a shared group get messages independently of each other.
    Any,
}

/// Checks that a receiver gets every message of each of its publishers exactly once and in order.
#[derive(Clone, Debug)]
pub struct SequenceCheck {
    first: u32,
    sequences: Vec<Sequence>,
    order: Order,
    faults: Faults,
}

impl SequenceCheck {
    /// Expects messages of `count` publishers, numbered from `first`.
    pub fn new(first: u32, count: usize, order: Order) -> SequenceCheck {
        SequenceCheck { first, sequences: vec![Sequence::default(); count], order, faults: Faults::default() }
    }

    /// Counts a message. Returns false if it is a duplicate or of an unknown publisher.
    #[inline]
    pub fn record(&mut self, header: Header) -> bool {
        let Some(sequence) = header
            .publisher
            .checked_sub(self.first)
            .and_then(|i| self.sequences.get_mut(usize::try_from(i).unwrap_or(usize::MAX)))
        else {
            self.faults.corrupt += 1;
            return false;
        };
        if header.number == sequence.next {
            sequence.next += 1;
            return true;
        }
        if header.number > sequence.next {
            sequence.gaps.push((sequence.next, header.number));
            sequence.next = header.number + 1;
            return true;
        }
        let filled = sequence.fill(header.number);
        if !filled {
            self.faults.duplicated += 1;
        } else if self.order == Order::Strict {
            self.faults.reordered += 1;
        }
        filled
    }

    /// Counts a payload that fails verification.
    pub fn record_corrupt(&mut self) {
        self.faults.corrupt += 1;
    }

    /// Returns all faults so far. `sent` returns the number of messages that a publisher has sent.
    pub fn faults(&self, sent: impl Fn(u32) -> u64) -> Faults {
        let mut faults = self.faults;
        for (publisher, sequence) in (self.first..).zip(&self.sequences) {
            let gaps: u64 = sequence.gaps.iter().map(|(from, to)| to - from).sum();
            faults.lost += gaps + sent(publisher).saturating_sub(sequence.next);
        }
        faults
    }
}

impl Sequence {
    /// Removes a number from the gaps. Returns false if it is in none.
    fn fill(&mut self, number: u64) -> bool {
        let at = self.gaps.partition_point(|gap| gap.1 <= number);
        let Some(&(from, to)) = self.gaps.get(at).filter(|gap| gap.0 <= number) else { return false };
        match (from == number, to == number + 1) {
            (true, true) => {
                self.gaps.remove(at);
            }
            (true, false) => self.gaps[at].0 = number + 1,
            (false, true) => self.gaps[at].1 = number,
            (false, false) => {
                self.gaps[at].1 = number;
                self.gaps.insert(at + 1, (number + 1, to));
            }
        }
        true
    }
}

/// Checks the order of the messages that one member of a shared group gets. Gaps are normal.
#[derive(Clone, Debug, Default)]
pub struct MemberOrder {
    next: Vec<u64>,
    /// Messages that arrived after a later one.
    pub reordered: u64,
}

impl MemberOrder {
    /// Counts a message to this member.
    pub fn record(&mut self, header: Header) {
        let at = usize::try_from(header.publisher).unwrap_or(usize::MAX);
        // The checksum proves that the number is that of one of our publishers, so this stays small.
        if at >= self.next.len() && at < 1 << 20 {
            self.next.resize(at + 1, 0);
        }
        if let Some(next) = self.next.get_mut(at) {
            if header.number < *next {
                self.reordered += 1;
            } else {
                *next = header.number + 1;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(publisher: u32, number: u64) -> Header {
        Header { publisher, number, stamp: 5 }
    }

    #[test]
    fn a_changed_payload_is_rejected() {
        let payload = Payload::new(2 * BLOCK_BYTES + 3);
        let mut bytes = payload.blank().to_vec();
        Payload::seal(&mut bytes, header(3, 9));
        assert_eq!(payload.open(&bytes), Some(header(3, 9)));
        for at in 0..bytes.len() {
            bytes[at] ^= 0x40;
            assert_eq!(payload.open(&bytes), None, "byte {at}");
            bytes[at] ^= 0x40;
        }
        assert_eq!(payload.open(&bytes[..99]), None);
        assert_eq!(payload.open(b""), None);
    }

    #[test]
    fn a_block_of_another_message_or_position_is_rejected() {
        let payload = Payload::new(3 * BLOCK_BYTES);
        let [mut first, mut second] = [0, 1].map(|number| {
            let mut bytes = payload.blank().to_vec();
            Payload::seal(&mut bytes, header(0, number));
            bytes
        });
        first[BLOCK_BYTES..].copy_from_slice(&second[BLOCK_BYTES..]);
        second[BLOCK_BYTES..].rotate_left(BLOCK_BYTES);
        assert_eq!((payload.open(&first), payload.open(&second)), (None, None));
    }

    #[test]
    fn messages_in_order_have_no_faults() {
        let mut check = SequenceCheck::new(2, 2, Order::Strict);
        for n in 0..10 {
            assert!(check.record(header(2, n)) && check.record(header(3, n)));
        }
        assert_eq!(check.faults(|_| 10), Faults::default());
    }

    #[test]
    fn lost_duplicated_reordered_and_corrupt_messages_are_counted() {
        let mut check = SequenceCheck::new(0, 1, Order::Strict);
        for n in [0, 1, 5, 3, 3, 1, 7] {
            check.record(header(0, n));
        }
        check.record(header(9, 0));
        check.record_corrupt();
        // 2, 4, 6, 8 and 9 are missing, 3 is late, and 3 and 1 came twice.
        assert_eq!(check.faults(|_| 10), Faults { lost: 5, duplicated: 2, reordered: 1, corrupt: 2 });
    }

    #[test]
    fn order_matters_for_members_of_a_group_but_not_for_the_whole_group() {
        let mut group = SequenceCheck::new(0, 1, Order::Any);
        let mut member = MemberOrder::default();
        for n in [3, 0, 2, 1] {
            assert!(group.record(header(0, n)));
        }
        assert_eq!(group.faults(|_| 4), Faults::default());
        for n in [1, 4, 2, 9] {
            member.record(header(0, n));
        }
        assert_eq!(member.reordered, 1);
    }
}
