//! The frames that wait for the broker's answer. RECEIPT and ERROR are sent in the order of these frames.

use std::collections::VecDeque;

use super::fault::Fault;

/// At this number of entries the gateway stops reading from the client.
const ENTRIES_MAX: usize = 4096;
/// Packet ids cycle from 1 to this number, so an id gives the position of its entry in the queue.
const IDS: usize = 1 << 15;

/// The `receipt` header of a frame.
pub(super) type Receipt = Option<Box<str>>;
pub(super) type FrameOutcome = Result<(), Box<Fault>>;

#[derive(Default)]
pub(super) struct ReceiptQueue {
    entries: VecDeque<PendingFrame>,
    /// The packet id of the first entry, minus 1.
    first: usize,
    /// The bytes used by the entries that have a `receipt` header.
    bytes: usize,
}

struct PendingFrame {
    receipt: Receipt,
    verdict: Option<FrameOutcome>,
}

impl PendingFrame {
    fn bytes(&self) -> usize {
        self.receipt.as_ref().map_or(0, |receipt| size_of::<PendingFrame>() + receipt.len())
    }
}

impl ReceiptQueue {
    /// Adds a frame that waits for the broker's answer. Returns the packet id for the request.
    pub fn push_pending(&mut self, receipt: Receipt) -> u16 {
        let packet_id = (self.first + self.entries.len()) % IDS + 1;
        self.push(PendingFrame { receipt, verdict: None });
        packet_id as u16
    }

    /// Adds a frame that needs nothing from the broker.
    pub fn push_confirmed(&mut self, receipt: Receipt) {
        if receipt.is_some() {
            self.push(PendingFrame { receipt, verdict: Some(Ok(())) });
        }
    }

    pub fn push_refused(&mut self, receipt: Receipt, fault: Fault) {
        self.push(PendingFrame { receipt, verdict: Some(Err(fault.into())) });
    }

    fn push(&mut self, entry: PendingFrame) {
        self.bytes += entry.bytes();
        self.entries.push_back(entry);
    }

    pub fn set_outcome(&mut self, packet_id: u16, verdict: FrameOutcome) {
        if let Some(entry) = self.entries.get_mut((usize::from(packet_id) + IDS - 1 - self.first) % IDS) {
            entry.verdict.get_or_insert(verdict);
        }
    }

    /// Removes the first frame, if its outcome is known.
    pub fn pop(&mut self) -> Option<(Receipt, FrameOutcome)> {
        let verdict = self.entries.front_mut()?.verdict.take()?;
        let entry = self.entries.pop_front()?;
        (self.first, self.bytes) = ((self.first + 1) % IDS, self.bytes - entry.bytes());
        if self.entries.is_empty() {
            self.entries.shrink_to(4);
        }
        Some((entry.receipt, verdict))
    }

    /// The receipt of the first frame.
    pub fn first_receipt(&self) -> Option<&str> {
        self.entries.front()?.receipt.as_deref()
    }

    /// Returns whether the outcome of the first frame is known.
    pub fn has_first_outcome(&self) -> bool {
        self.entries.front().is_some_and(|entry| entry.verdict.is_some())
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub fn is_full(&self) -> bool {
        self.entries.len() >= ENTRIES_MAX
    }

    /// Returns whether the client waits for a RECEIPT.
    pub fn is_receipt_awaited(&self) -> bool {
        self.bytes > 0
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }
}
