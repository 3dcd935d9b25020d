//! Loads all blobs of an image, which repairs damaged blobs. A snapshot would otherwise replace the last intact copy of such
//! a blob.

use std::collections::VecDeque;

use super::Group;
use crate::budget::SendBudget;
use crate::{Blob, Image, LiveBlobSet, Machine, NodeKey};

const LOAD_BYTES: u64 = 1 << 20;
/// Blob verification may read the disk at this multiple of [`crate::Setup::move_rate`], because it sends and writes nothing.
const RATE_FACTOR: u64 = 4;
/// Maximum number of blob addresses that are remembered as verified. Many queues may have the same blob.
const SEEN_MAX: u64 = 1 << 18;

pub(super) struct BlobVerification<I> {
    image: I,
    /// The blobs of the last image piece that are not loaded yet.
    blobs: VecDeque<Blob>,
    /// A direct-mapped cache of the blob addresses that were already seen.
    seen: Vec<u64>,
    pub ticket: Option<u64>,
}

impl<I> BlobVerification<I> {
    pub fn new(image: I, image_bytes: u64) -> BlobVerification<I> {
        BlobVerification {
            image,
            blobs: VecDeque::new(),
            seen: vec![0; image_bytes.clamp(1, SEEN_MAX) as usize],
            ticket: None,
        }
    }
}

impl<M: Machine, T> Group<M, T> {
    /// Does one step of verifying the blobs of an image. Returns true when all blobs have been loaded.
    pub(super) fn verify_image_blobs(
        &mut self,
        BlobVerification { image, blobs, seen, ticket }: &mut BlobVerification<M::Image>,
        receiver: NodeKey,
        budget: &mut SendBudget,
    ) -> bool {
        ticket.take_if(|ticket| self.loads.done.remove(ticket).is_some());
        if ticket.is_some() || !budget.has_credit() {
            return false;
        }
        if blobs.is_empty() {
            let (mut live, slots) = (LiveBlobSet::in_list_mode(), seen.len());
            if image.next_piece(&mut live).is_none() {
                return true;
            }
            let is_new =
                |blob: &Blob| std::mem::replace(&mut seen[blob.sum as usize % slots], blob.address) != blob.address;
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
