//! The thread that reads the journals, for consumers and for nodes that catch up.

use std::ops::Range;
use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::time::Duration;
use std::{io, slice, thread};

use broker::replica::SessionGroup;
use consensus::{Bytes, Effect, JournalRead};
use control::replica::ReplicaMessage;
use store::segments::Catalog;

use crate::shard::message::ShardHandle;

const RETRY_AFTER: Duration = Duration::from_millis(200);
/// Number of failed read attempts after which an I/O error (EIO) counts as file damage. Other errors, such as too many open
/// files, never count as damage.
const ATTEMPTS: u32 = 25;

pub(super) type ReadJob = (SessionGroup, Arc<Catalog>, Effect);

pub(super) fn run(inbox: Receiver<ReadJob>, replica: &ShardHandle) {
    for (group, catalog, effect) in inbox {
        match effect {
            Effect::Read(ticket, JournalRead::Bytes(ranges)) => {
                replica.tell(ReplicaMessage::WasRead(group, ticket, read_with_retries(&catalog, &ranges)))
            }
            Effect::Read(ticket, JournalRead::Records(range)) => {
                let mut records = Vec::new();
                // Ignore read errors: a node that needs unreadable records gets a snapshot instead.
                let _ = catalog.scan(range, |_, record| records.push(Bytes::copy_from_slice(record)));
                replica.tell(ReplicaMessage::WasRead(group, ticket, records));
            }
            // Ignore a failed repair: the next read then asks the other nodes again.
            Effect::Repair(address, bytes) => _ = catalog.repair(address, &bytes),
            _ => {}
        }
    }
}

fn read_with_retries(catalog: &Catalog, ranges: &[Range<u64>]) -> Vec<Bytes> {
    let is_of_medium = |error: &io::Error| error.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error());
    for attempt in 1.. {
        match catalog.read(ranges) {
            Ok(all) => return all,
            Err(error) if attempt >= ATTEMPTS && is_of_medium(&error) => break,
            Err(error) if attempt == 1 => {
                tracing::error!(%error, "queued messages cannot be read, trying again")
            }
            Err(_) => {}
        }
        thread::sleep(RETRY_AFTER);
    }
    let one = |range: &Range<u64>| {
        let zeros = || vec![0; (range.end - range.start) as usize].into();
        catalog.read(slice::from_ref(range)).ok().and_then(|mut all| all.pop()).unwrap_or_else(zeros)
    };
    ranges.iter().map(one).collect()
}
