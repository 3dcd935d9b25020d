//! An *index* has the sorted topics of consecutive blocks, each with the blocks that have it. This is a format on disk:
//!
//! ```text
//! format (1) · the positions of the blocks · pages
//! page:   its first topic · section: entries
//! entry:  bytes in common with the previous topic · the other bytes · the steps between the numbers of its blocks
//! ```
//!
//! A filter that begins with fixed levels unpacks only the pages of those levels.

use consensus::codec::{self, Raw};
use foldhash::fast::FixedState;
use hashbrown::HashMap;

use crate::block::Block;
use crate::compression::{Section, put_section};

const FORMAT: u8 = 1;
/// An index is full at this number of blocks, or at this size of its topics.
pub const INDEX_BLOCKS: usize = 512;
const TOPIC_BYTES_MAX: usize = 8 << 20;
const PAGE_BYTES: usize = 16 << 10;
/// Stands for the topics of a block that cannot be read, so that each search meets that block. No topic is empty.
const UNKNOWN: &str = "";

pub struct IndexWriter {
    positions: Vec<u64>,
    numbers: HashMap<String, u32, FixedState>,
    /// Pairs of the numbers of a topic and a block.
    found: Vec<(u32, u16)>,
    topic_bytes: usize,
}

impl IndexWriter {
    pub fn new(seed: u64) -> IndexWriter {
        let numbers = HashMap::with_hasher(FixedState::with_seed(seed));
        IndexWriter { positions: Vec::new(), numbers, found: Vec::new(), topic_bytes: 0 }
    }

    pub fn push(&mut self, position: u64, block: Option<&Block<'_>>) {
        for topic in block.into_iter().flat_map(Block::topics).chain(block.is_none().then_some(UNKNOWN)) {
            let next = self.numbers.len() as u32;
            let number = *self.numbers.entry_ref(topic).or_insert(next);
            self.topic_bytes += if number == next { topic.len() } else { 0 };
            self.found.push((number, self.positions.len() as u16));
        }
        self.positions.push(position);
    }

    pub fn is_full(&self) -> bool {
        self.positions.len() >= INDEX_BLOCKS || self.topic_bytes >= TOPIC_BYTES_MAX
    }

    pub fn finish(mut self) -> Vec<u8> {
        let mut topics = Vec::from_iter(self.numbers.iter().map(|(topic, number)| (topic.as_bytes(), *number)));
        topics.sort_unstable();
        let mut ranks = vec![0; topics.len()];
        topics.iter().zip(0..).for_each(|((_, number), rank)| ranks[*number as usize] = rank);
        self.found.iter_mut().for_each(|(number, _)| *number = ranks[*number as usize]);
        self.found.sort_unstable();
        self.found.dedup();

        let (mut index, mut page, mut previous, mut steps) = (vec![FORMAT], Vec::new(), &[][..], Vec::new());
        codec::put(&mut index, &self.positions);
        let mut entries = topics.iter().zip(self.found.chunk_by(|a, b| a.0 == b.0)).peekable();
        while let Some(((topic, _), blocks)) = entries.next() {
            if page.is_empty() {
                codec::put(&mut index, &Raw(topic));
                previous = &[];
            }
            let (common, mut last) = (previous.iter().zip(*topic).take_while(|(a, b)| a == b).count(), 0);
            steps.clear();
            steps.extend(blocks.iter().map(|(_, block)| block - std::mem::replace(&mut last, *block)));
            codec::put(&mut page, &(common, Raw(&topic[common..]), &steps));
            previous = topic;
            if page.len() >= PAGE_BYTES || entries.peek().is_none() {
                put_section(&mut index, &std::mem::take(&mut page));
            }
        }
        index
    }
}

/// Returns the ascending positions of the blocks that may have a topic of the filter; `None` if the index is malformed.
pub fn search(index: &[u8], filter: &str) -> Option<Vec<u64>> {
    // `a/#` also matches `a`.
    let prefix = filter.split(['+', '#']).next().unwrap_or_default().trim_end_matches('/');
    search_by(index, prefix, |topic| mqtt::topic::matches(filter, topic))
}

/// The same for the topics that begin with `prefix`, and pass a test.
pub(crate) fn search_by(index: &[u8], prefix: &str, mut passes: impl FnMut(&str) -> bool) -> Option<Vec<u64>> {
    let rest = &mut index.strip_prefix(&[FORMAT])?;
    let (positions, mut pages): (Vec<u64>, _) = (codec::take(rest)?, Vec::new());
    while !rest.is_empty() {
        pages.push((codec::take::<Raw<'_>>(rest)?.0, Section::take(rest)?));
    }
    let prefix = prefix.as_bytes();
    let first = pages.partition_point(|(topic, _)| *topic <= prefix).saturating_sub(1);
    let end = pages.partition_point(|(topic, _)| *topic < prefix || topic.starts_with(prefix));
    let of_unknown = pages.first().filter(|(topic, _)| topic.is_empty());
    let (mut is_found, mut topic) = (vec![false; positions.len()], Vec::new());
    for (_, page) in pages.get(first..end)?.iter().chain(of_unknown) {
        let page = page.unpack()?;
        let rest = &mut &page[..];
        while !rest.is_empty() {
            let (common, Raw(others), count): (usize, _, usize) = codec::take(rest)?;
            topic.truncate(common);
            topic.extend_from_slice(others);
            let mut may_match = || str::from_utf8(&topic).is_ok_and(&mut passes);
            let (is_wanted, mut block) = (topic.is_empty() || (topic.starts_with(prefix) && may_match()), 0);
            for _ in 0..count {
                block += usize::from(codec::take::<u16>(rest)?);
                *is_found.get_mut(block)? |= is_wanted;
            }
        }
    }
    Some(positions.into_iter().zip(is_found).filter_map(|(position, is_found)| is_found.then_some(position)).collect())
}

#[cfg(test)]
mod tests {
    use model::routing::groups::Rng;
    use mqtt::{Epoch, MessageRef, Properties, QoS};

    use super::*;
    use crate::block::BlockWriter;

    fn block_of(topics: &[String]) -> Vec<u8> {
        let (mut writer, properties, qos) = (BlockWriter::default(), Properties::NONE, QoS::AtMostOnce);
        for topic in topics {
            let (payload, publisher, created) = (&[][..], &[][..], Epoch(0));
            writer.push(
                0,
                &MessageRef { topic, payload, properties, qos, retain: false, created, expiry: None, publisher },
            );
        }
        writer.finish()
    }

    #[test]
    fn a_search_finds_exactly_the_blocks_that_a_scan_finds() {
        let mut rng = Rng::new(7);
        let mut topic = || match rng.below(400) {
            0 => "dev".to_owned(),
            1 => "$x/é".to_owned(),
            n => format!("dev/{}{}", rng.below(9_000), ["", "/", "/a", "/b/c"][n as usize % 4]),
        };
        let blocks = Vec::from_iter((0..60).map(|_| Vec::from_iter((0..300).map(|_| topic()))));
        let mut writer = IndexWriter::new(1);
        writer.push(5, None);
        blocks.iter().zip(10..).for_each(|(topics, at)| writer.push(at, Block::open(&block_of(topics)).as_ref()));
        let index = writer.finish();
        let fixed = ["#", "dev", "$x/#", "+/17/#", "a", "zzz/#", "/#", "+"].map(String::from);
        let of_devices =
            (0..9_000).step_by(97).flat_map(|n| ["", "/#", "/+", "/b/c"].map(|end| format!("dev/{n}{end}")));
        for filter in fixed.into_iter().chain(of_devices) {
            let has_it = |topics: &Vec<String>| topics.iter().any(|topic| mqtt::topic::matches(&filter, topic));
            let scanned = blocks.iter().zip(10..).filter_map(|(topics, at)| has_it(topics).then_some(at));
            assert_eq!(search(&index, &filter), Some([5].into_iter().chain(scanned).collect()), "{filter}");
        }
        for _ in 0..100 {
            let mut damaged = index.clone();
            damaged[rng.below(index.len() as u64) as usize] = rng.below(256) as u8;
            search(&damaged, "#");
        }
    }

    #[test]
    fn an_index_of_format_1_stays_readable() {
        let stored = [1, 2, 7, 9, 1, b'a', 10, 10, 0, 1, b'a', 1, 0, 1, 1, b'b', 1, 1];
        assert_eq!(["a", "ab", "+"].map(|filter| search(&stored, filter).unwrap()), [vec![7], vec![9], vec![7, 9]]);
    }
}
