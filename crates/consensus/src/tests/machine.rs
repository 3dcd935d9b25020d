//! A state machine for tests: a list of numbers.

use std::collections::BTreeSet;

use crate::{
    AddressMap, Blob, EntryInfo, Fork, Image, JournaledBytes, LiveBlobSet, Machine, NodeKey, ProposalTag, StateSize,
    WorkSinceCheckpoint, codec,
};

/// The number that ends the log.
pub const END: u64 = u64::MAX;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Numbers(pub Vec<u64>);

impl ProposalTag for u64 {
    fn is_for_client(&self, _: &[u8]) -> bool {
        true
    }
}

impl Image for Numbers {
    fn next_piece(&mut self, _: &mut LiveBlobSet) -> Option<Vec<u8>> {
        let mut piece = Vec::new();
        self.0.drain(..self.0.len().min(8)).for_each(|number| codec::put(&mut piece, &number));
        Some(piece).filter(|piece| !piece.is_empty())
    }
}

impl Machine for Numbers {
    type Image = Numbers;
    type Loader = Numbers;

    fn begin(&mut self, _: EntryInfo) {}
    fn apply(&mut self, _: NodeKey, _: u64, proposal: JournaledBytes<'_>, _: EntryInfo) -> bool {
        let end = self.0.pop_if(|last| *last == END);
        Numbers::load_format_1(self, proposal);
        self.0.extend(end);
        true
    }
    fn apply_node_loss(&mut self, _: NodeKey, _: Option<u64>, _: EntryInfo) -> bool {
        true
    }
    fn set_budget(&mut self, _: u64) {}
    fn has_budget(&self) -> bool {
        true
    }
    fn finish(&mut self, _: EntryInfo) -> bool {
        true
    }
    fn take_blobs(&mut self) -> Vec<u8> {
        Vec::new()
    }
    fn due_at(&self) -> Option<u64> {
        None
    }
    fn has_ended(&self) -> bool {
        self.0.last() == Some(&END)
    }
    fn applied_version(&self) -> u8 {
        0
    }
    fn begin_fork(&mut self, _: bool) {}
    fn on_entries_lost(&mut self) {}
    fn salvage(&self, _: Fork) -> Vec<Vec<u8>> {
        Vec::new()
    }
    fn salvage_emitted_output(&self, _: Fork) -> Vec<Vec<u8>> {
        Vec::new()
    }
    fn has_clients(&self, _: NodeKey) -> bool {
        false
    }
    fn take_work_since_checkpoint(&mut self) -> WorkSinceCheckpoint {
        WorkSinceCheckpoint::default()
    }
    fn size(&self) -> StateSize {
        StateSize::default()
    }
    fn locate_blobs(&self, _: Option<u32>, _: BTreeSet<u64>) -> Vec<Blob> {
        Vec::new()
    }
    fn lowest_loadable_address(&self) -> Option<u64> {
        None
    }
    fn image(&self) -> Numbers {
        self.clone()
    }
    fn loader(&self) -> Numbers {
        Numbers::default()
    }
    fn load_image_piece(loader: &mut Numbers, mut piece: &[u8], _: &AddressMap) -> bool {
        loader.0.extend(std::iter::from_fn(|| codec::take::<u64>(&mut piece)));
        true
    }
    fn load_format_1(loader: &mut Numbers, piece: JournaledBytes<'_>) -> bool {
        Numbers::load_image_piece(loader, piece.bytes, &AddressMap::default())
    }
    fn install(&mut self, loader: Numbers) {
        *self = loader;
    }
}
