//! Finds a page of a long list of clients, or those of one user or tenant, without reading all clients (decisions/management.md#pages-of-long-lists).
//!
//! The hash of its id puts a client into a *bucket*. Each shard and replica counts its clients and their subscriptions by bucket. The sums over a
//! node tell which buckets a page needs, and a small [`Tag`] for each slot tells which clients are in them.

use std::hash::BuildHasher;
use std::ops::Range;
use std::sync::Arc;

use foldhash::fast::FixedState;

use crate::collections::shrink::Shrink;

pub const BUCKETS: usize = 1_024;
/// The limits of one step of a search, which takes less than a millisecond.
const STEP_SLOTS: usize = 1 << 18;
const STEP_FOUND: usize = 2_048;

fn hash(text: &str) -> u16 {
    (FixedState::with_seed(0).hash_one(text) >> 48) as u16
}

pub fn bucket_of(client_id: &str) -> u16 {
    hash(client_id) % BUCKETS as u16
}

/// Client ids with the numbers of their subscriptions, and the slot at which the search goes on.
pub type ListStep = (Vec<(Arc<str>, usize)>, Option<u32>);

/// The items of a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListItem {
    Clients,
    Subscriptions,
}

/// A number of items for each bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BucketCounts {
    /// Empty until the first item.
    by_bucket: Vec<u32>,
    total: usize,
}

impl BucketCounts {
    pub fn add(&mut self, bucket: u16, count: usize) {
        self.by_bucket.resize(BUCKETS, 0);
        self.by_bucket[usize::from(bucket)] += count as u32;
        self.total += count;
    }

    pub fn subtract(&mut self, bucket: u16, count: usize) {
        self.by_bucket[usize::from(bucket)] -= count as u32;
        self.total -= count;
    }

    pub fn add_all(&mut self, other: &BucketCounts) {
        self.by_bucket.resize(BUCKETS, 0);
        self.by_bucket.iter_mut().zip(&other.by_bucket).for_each(|(own, other)| *own += other);
        self.total += other.total;
    }

    pub fn total(&self) -> usize {
        self.total
    }

    /// Returns the buckets that have these items, and the number of items before the first of them.
    pub fn locate(&self, items: Range<usize>) -> (Range<u16>, usize) {
        let (mut buckets, mut before, mut sum) = (0..0, 0, 0);
        for count in &self.by_bucket {
            (buckets.end, sum) = (buckets.end + 1, sum + *count as usize);
            if sum <= items.start {
                (buckets.start, before) = (buckets.end, sum);
            } else if sum >= items.end {
                break;
            }
        }
        (buckets, before)
    }
}

/// Selects clients by their tags. It may select some more.
#[derive(Clone, Debug)]
pub enum Sieve {
    Buckets(Range<u16>),
    Username(u16),
    Tenant(u16),
}

impl Sieve {
    /// The empty name also selects the clients without one.
    pub fn username(name: &str) -> Sieve {
        Sieve::Username(hash(name))
    }

    pub fn tenant(name: &str) -> Sieve {
        Sieve::Tenant(hash(name))
    }
}

#[derive(Clone, Copy)]
struct Tag {
    bucket: u16,
    username: u16,
    tenant: u16,
}

/// The tag of a slot without a listed client.
const VACANT: Tag = Tag { bucket: u16::MAX, username: 0, tenant: 0 };

/// The tags of clients by their slots.
#[derive(Default)]
pub struct Tags(Vec<Tag>);

impl Tags {
    /// Returns the bucket of the client.
    pub fn set(&mut self, slot: u32, client_id: &str, username: Option<&str>) -> u16 {
        let (slot, bucket) = (slot as usize, bucket_of(client_id));
        self.0.resize(self.0.len().max(slot + 1), VACANT);
        let tenant = mqtt::tenant::of(client_id).map_or(0, hash);
        self.0[slot] = Tag { bucket, username: hash(username.unwrap_or_default()), tenant };
        bucket
    }

    /// Returns the bucket that the client had.
    pub fn clear(&mut self, slot: u32) -> u16 {
        std::mem::replace(&mut self.0[slot as usize], VACANT).bucket
    }

    pub fn shrink(&mut self) {
        self.0.truncate(self.0.iter().rposition(|tag| tag.bucket != VACANT.bucket).map_or(0, |last| last + 1));
        self.0.shrink();
    }

    /// Returns the next slots that pass the sieve, and the value of `from` for the next step.
    pub fn sift(&self, from: u32, sieve: &Sieve) -> (Vec<u32>, Option<u32>) {
        fn select(from: u32, tags: &[Tag], passes: impl Fn(&Tag) -> bool) -> Vec<u32> {
            let found = tags.iter().enumerate().filter(|(_, tag)| passes(tag) && tag.bucket != VACANT.bucket);
            found.map(|(at, _)| from + at as u32).take(STEP_FOUND).collect()
        }
        let end = self.0.len().min(from as usize + STEP_SLOTS);
        let tags = self.0.get(from as usize..end).unwrap_or_default();
        let found = match *sieve {
            Sieve::Buckets(Range { start, end }) => {
                select(from, tags, |tag| tag.bucket.wrapping_sub(start) < end - start)
            }
            Sieve::Username(hash) => select(from, tags, |tag| tag.username == hash),
            Sieve::Tenant(hash) => select(from, tags, |tag| tag.tenant == hash),
        };
        let next = found.get(STEP_FOUND - 1).map_or(end as u32, |last| last + 1);
        (found, Some(next).filter(|next| (*next as usize) < self.0.len()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_needs_only_the_buckets_of_its_items() {
        let mut counts = BucketCounts::default();
        assert_eq!(counts.locate(0..5), (0..0, 0));
        [(1, 3), (2, 2), (7, 4)].into_iter().for_each(|(bucket, count)| counts.add(bucket, count));
        assert_eq!([0..3, 2..4, 3..5, 4..6].map(|it| counts.locate(it)), [(1..2, 0), (1..3, 0), (2..3, 3), (2..8, 3)]);
        assert_eq!([counts.locate(8..20), counts.locate(9..20)], [(7..1_024, 5), (1_024..1_024, 9)]);
    }

    #[test]
    fn the_steps_of_a_search_find_each_client_once() {
        let (mut tags, slots) = (Tags::default(), (0..3_000).chain([700_000]));
        slots.clone().for_each(|slot| _ = tags.set(slot, &format!("$tenants/a/{slot}"), Some("all")));
        tags.set(3_000, "other", None);
        let search = |tags: &Tags, sieve: Sieve| {
            let (mut all, mut next) = (Vec::new(), Some(0));
            while let Some((found, further)) = next.map(|from| tags.sift(from, &sieve)) {
                assert!(found.len() <= STEP_FOUND);
                all.extend(found);
                next = further;
            }
            all
        };
        for sieve in [Sieve::username("all"), Sieve::tenant("a")] {
            assert_eq!(search(&tags, sieve), Vec::from_iter(slots.clone()));
        }
        assert_eq!(search(&tags, Sieve::username("")), [3_000]);
        let bucket = bucket_of("other");
        assert!(search(&tags, Sieve::Buckets(bucket..bucket + 1)).len() < 20);
        assert_eq!(tags.clear(3_000), bucket);
        assert_eq!(search(&tags, Sieve::Buckets(0..BUCKETS as u16)).len(), 3_001);
    }
}
