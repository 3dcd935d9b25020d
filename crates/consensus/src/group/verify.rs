//! Loads all blobs of an image, which repairs the damaged ones. A snapshot would otherwise replace the last intact copy of such a blob.

use std::collections::VecDeque;

use super::Group;
use crate::budget::Budget;
use crate::{Blob, Image, Live, Machine, NodeKey};

const LOAD_BYTES: u64 = 1 << 20;
/// Nothing is sent or written meanwhile, so the disk is read at this multiple of [`crate::Setup::move_rate`].
const RATE_FACTOR: u64 = 4;
/// Addresses that are remembered, at most. Many queues may have the same blob.
const SEEN_MAX: u64 = 1 << 18;

pub(super) struct Verification<I> {
    image: I,
    /// Of the last piece.
    blobs: VecDeque<Blob>,
    /// A direct-mapped cache.
    seen: Vec<u64>,
    pub ticket: Option<u64>,
}

impl<I> Verification<I> {
    pub fn new(image: I, image_bytes: u64) -> Verification<I> {
        Verification {
            image,
            blobs: VecDeque::new(),
            seen: vec![0; image_bytes.clamp(1, SEEN_MAX) as usize],
            ticket: None,
        }
    }
}

impl<M: Machine, T> Group<M, T> {
    /// Makes one step. Returns true when all blobs have been loaded.
    pub(super) fn verify(
        &mut self,
        Verification { image, blobs, seen, ticket }: &mut Verification<M::Image>,
        receiver: NodeKey,
        budget: &mut Budget,
    ) -> bool {
        ticket.take_if(|ticket| self.loads.done.remove(ticket).is_some());
        if ticket.is_some() || !budget.has_credit() {
            return false;
        }
        if blobs.is_empty() {
            let (mut live, slots) = (Live::listing(), seen.len());
            if image.next_piece(&mut live).is_none() {
                return true;
            }
            let is_new = |blob: &Blob| {
                std::mem::replace(&mut seen[blob.sum as usize % slots], blob.address) != blob.address
            };
            blobs.extend(live.listed.into_iter().flatten().filter(is_new));
        }
        let mut bytes = 0;
        let next = || blobs.pop_front_if(|_| bytes < LOAD_BYTES).inspect(|blob| bytes += u64::from(blob.len));
        let some: Vec<Blob> = std::iter::from_fn(next).collect();
        budget.spend(bytes / RATE_FACTOR);
        *ticket = (!some.is_empty()).then(|| self.load_for_snapshot(receiver, some));
        false
    }
}
