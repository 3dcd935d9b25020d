//! A *block* has consecutive messages of a stream, in columns that compress well. This is a format on disk:
//!
//! ```text
//! format (1) · section: topics · section: position, time, flags, publisher and properties · section: payloads
//! ```
//!
//! A search unpacks only the topics of a block that has no message for it.

use consensus::codec::{self, Raw};
use mqtt::codec::property::on;
use mqtt::{Epoch, MessageRef, Properties, QoS};

use crate::compression::{Section, put_section};

const FORMAT: u8 = 1;
/// A block is full at this size before compression, or at this number of messages.
pub const BLOCK_BYTES: usize = 128 << 10;
pub const BLOCK_MESSAGES: usize = 1_024;

#[derive(Default)]
pub struct BlockWriter {
    topics: Vec<u8>,
    heads: Vec<u8>,
    payloads: Vec<u8>,
    pub count: usize,
    /// The position and the time of the last message.
    last: (u64, u64),
}

impl BlockWriter {
    /// Positions have to ascend. The expiry is not stored: a stream keeps a message as long as its own limits say.
    pub fn push(&mut self, position: u64, message: &MessageRef<'_>) {
        let steps = (position - self.last.0, message.created.0.wrapping_sub(self.last.1) as i64);
        let flags = message.qos as u8 | u8::from(message.retain) << 2;
        let parts = (Raw(message.publisher), Raw(message.properties.raw()), message.payload.len());
        codec::put(&mut self.topics, &message.topic);
        codec::put(&mut self.heads, &(steps, flags, parts));
        self.payloads.extend_from_slice(message.payload);
        (self.last, self.count) = ((position, message.created.0), self.count + 1);
    }

    pub fn is_full(&self) -> bool {
        self.count >= BLOCK_MESSAGES || self.topics.len() + self.heads.len() + self.payloads.len() >= BLOCK_BYTES
    }

    pub fn finish(self) -> Vec<u8> {
        let mut block = vec![FORMAT];
        [self.topics, self.heads, self.payloads].iter().for_each(|column| put_section(&mut block, column));
        block
    }
}

pub struct Block<'a> {
    topics: Vec<u8>,
    heads: Section<'a>,
    payloads: Section<'a>,
}

impl<'a> Block<'a> {
    pub fn open(bytes: &'a [u8]) -> Option<Block<'a>> {
        let rest = &mut bytes.strip_prefix(&[FORMAT])?;
        Some(Block {
            topics: Section::take(rest)?.unpack()?,
            heads: Section::take(rest)?,
            payloads: Section::take(rest)?,
        })
    }

    pub fn topics(&self) -> impl Iterator<Item = &str> {
        let mut rest = &self.topics[..];
        std::iter::from_fn(move || codec::take(&mut rest))
    }

    /// Passes the messages with wanted topics, and their positions. Returns `None` if the block is malformed.
    pub fn read(&self, is_wanted: impl Fn(&str) -> bool, mut take: impl FnMut(u64, MessageRef<'_>)) -> Option<()> {
        if !self.topics().any(&is_wanted) {
            return Some(());
        }
        let (heads, payloads) = (self.heads.unpack()?, self.payloads.unpack()?);
        let (mut heads, mut payloads, mut position, mut created) = (&heads[..], &payloads[..], 0u64, 0u64);
        for topic in self.topics() {
            let ((step, later), flags, (Raw(publisher), Raw(properties), len)): (_, u8, (_, _, usize)) =
                codec::take(&mut heads)?;
            (position, created) = (position.checked_add(step)?, created.wrapping_add_signed(later));
            let payload = payloads.split_off(..len)?;
            if is_wanted(topic) {
                (mqtt::topic::valid_name(topic, None) && publisher.len() <= u16::MAX.into()).then_some(())?;
                let (properties, qos) = (Properties::check(properties, on::PUBLISH).ok()?, QoS::from_bits(flags & 3)?);
                let (retain, created) = (flags & 4 != 0, Epoch(created));
                take(
                    position,
                    MessageRef { topic, payload, properties, qos, retain, created, expiry: None, publisher },
                );
            }
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use model::routing::groups::Rng;

    use super::*;

    fn read_all(bytes: &[u8]) -> Option<Vec<(u64, Vec<u8>)>> {
        let mut all = Vec::new();
        Block::open(bytes)?.read(|_| true, |position, it| all.push((position, it.to_message().as_bytes().to_vec())))?;
        Some(all)
    }

    #[test]
    fn a_block_gives_its_messages_back_and_damage_causes_no_panic() {
        let (mut rng, mut writer, mut written) = (Rng::new(1), BlockWriter::default(), Vec::new());
        let mut properties = Vec::new();
        mqtt::Property::ContentType("json").write(&mut properties);
        while !writer.is_full() {
            let (topic, payload) =
                (format!("dev/{}", rng.below(50)), vec![rng.below(4) as u8; rng.below(300) as usize]);
            let message = MessageRef {
                topic: &topic,
                payload: &payload,
                properties: Properties::from_trusted_bytes(if rng.below(2) == 0 { &properties } else { &[] }),
                qos: QoS::from_bits(rng.below(3) as u8).unwrap(),
                retain: rng.below(2) == 0,
                created: Epoch(rng.below(1 << 40)),
                expiry: None,
                publisher: b"pump",
            };
            let position = 1_000 * written.len() as u64 + rng.below(1_000);
            writer.push(position, &message);
            written.push((position, message.to_message().as_bytes().to_vec()));
        }
        let block = writer.finish();
        assert_eq!(read_all(&block), Some(written));
        for _ in 0..200 {
            let (mut damaged, at) = (block.clone(), rng.below(block.len() as u64) as usize);
            assert_eq!(read_all(&block[..at]), None);
            damaged[at] = rng.below(256) as u8;
            read_all(&damaged);
        }
    }

    #[test]
    fn a_block_of_format_1_stays_readable() {
        let stored = [1, 2, 2, 1, b't', 7, 7, 9, 4, 5, 1, b'p', 0, 2, 2, 2, b'h', b'i'];
        let mut found = Vec::new();
        let note = |position, it: MessageRef<'_>| found.push((position, it.created.0, it.retain, it.payload.to_vec()));
        Block::open(&stored).unwrap().read(|topic| topic == "t", note).unwrap();
        assert_eq!(found, [(9, 2, true, b"hi".to_vec())]);
    }
}
