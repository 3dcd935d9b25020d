//! Owned tables: each entry belongs to the node that created it. The owner numbers its changes and streams them to the
//! peers; a peer that has missed changes gets a snapshot.
//!
//! No entry is stored here: the consumer holds this node's entries ([`crate::Effects::own_entries`]) and those of the
//! other nodes. This module keeps sequence numbers, digests, and a log of the last changes. The digest of a copy is
//! computed from the stream, since each change carries the hash of the value it replaces. It equals the owner's digest
//! exactly if the stream was complete.

mod copy;
mod owner;

pub(crate) use copy::{CopyUpdate, TableCopy};
pub(crate) use owner::{OwnedTables, PeerCursor};
