//! The open transactions of a connection: frames that were checked, and wait for COMMIT.

use std::collections::BTreeMap;

use super::fault::Fault;
use super::message::Message;
use super::receipts::Receipt;
use super::unacknowledged::AckOrNack;

/// Maximum number of bytes in all open transactions of a connection.
const BYTES_MAX: usize = 16 << 20;
/// The memory overhead of a transaction or a frame in addition to its texts.
const ENTRY_BYTES: usize = 256;

pub(super) enum TransactionAction {
    Send(Message<'static>),
    Answer(AckOrNack),
}

#[derive(Default)]
pub(super) struct Transaction {
    pub actions: Vec<(TransactionAction, Receipt)>,
    pub bytes: usize,
}

#[derive(Default)]
pub(super) struct Transactions {
    open: BTreeMap<Box<str>, Transaction>,
    bytes: usize,
}

impl Transactions {
    pub fn begin(&mut self, name: &str) -> Result<(), Fault> {
        if self.open.contains_key(name) {
            return Err(Fault::RepeatedTransaction(name.into()));
        }
        self.open.insert(name.into(), Transaction::default());
        self.reserve_bytes(name, name.len()).map(drop)
    }

    pub fn add(&mut self, name: &str, action: TransactionAction, receipt: Receipt) -> Result<(), Fault> {
        let bytes = if let TransactionAction::Send(message) = &action { message.bytes() } else { 0 };
        self.reserve_bytes(name, bytes + receipt.as_deref().map_or(0, str::len))?.actions.push((action, receipt));
        Ok(())
    }

    fn reserve_bytes(&mut self, name: &str, bytes: usize) -> Result<&mut Transaction, Fault> {
        let transaction = self.open.get_mut(name).ok_or_else(|| Fault::UnknownTransaction(name.into()))?;
        transaction.bytes += ENTRY_BYTES + bytes;
        self.bytes += ENTRY_BYTES + bytes;
        if self.bytes > BYTES_MAX { Err(Fault::Rule("The open transactions exceed 16 MB")) } else { Ok(transaction) }
    }

    pub fn take(&mut self, name: &str) -> Result<Transaction, Fault> {
        let transaction = self.open.remove(name).ok_or_else(|| Fault::UnknownTransaction(name.into()))?;
        self.bytes -= transaction.bytes;
        Ok(transaction)
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }
}
