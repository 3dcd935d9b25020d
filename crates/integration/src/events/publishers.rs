//! A cache of the recent publishers of this node. A message carries only the client id of its publisher, so delivery events
//! look up the other details here. A cache miss returns nothing, never the details of another connection with the same id.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use broker::{Profile, Protocol};
use mqtt::MessageRef;
use parking_lot::Mutex;
use xxhash_rust::xxh3::xxh3_64;

/// Number of cache partitions. Each has its own lock, so that shards rarely wait for each other.
const PARTS: usize = 64;
/// Size limit of each of the two generations (young and old) in a cache partition. The whole cache is at most 32 MB.
const GENERATION_BYTES: usize = 256 << 10;
/// Estimated memory of one `PublishPeriod`, including its share of the hash table but not its strings.
const PERIOD_BYTES: usize = 176;
/// Maximum number of `PublishPeriod` entries that are kept for one client id.
const PERIODS_MAX: usize = 4;

/// The details of the connection that has published a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublisherInfo {
    pub username: Option<Arc<str>>,
    pub peer: IpAddr,
    pub protocol: Protocol,
}

impl From<Profile<'_>> for PublisherInfo {
    fn from(client: Profile<'_>) -> PublisherInfo {
        let identity = client.identity();
        PublisherInfo {
            username: identity.username.map(Into::into),
            peer: identity.peer.ip().to_canonical(),
            protocol: client.protocol(),
        }
    }
}

/// A cache with two generations. When the young generation is full it replaces the old, which evicts inactive client ids.
pub(super) struct PublisherCache([Mutex<Partition>; PARTS]);

#[derive(Default)]
struct Partition {
    young: HashMap<Box<[u8]>, Vec<PublishPeriod>>,
    young_bytes: usize,
    old: HashMap<Box<[u8]>, Vec<PublishPeriod>>,
}

/// The time span in which a client id has published with the same user name, address and protocol.
struct PublishPeriod {
    first: u64,
    last: u64,
    /// `None` if the node itself has published under this client id.
    publisher: Option<PublisherInfo>,
}

impl PublisherCache {
    pub(super) fn new() -> PublisherCache {
        PublisherCache(std::array::from_fn(|_| Mutex::default()))
    }

    /// Records the client that has published a message.
    pub(super) fn record(&self, client: Option<Profile<'_>>, message: &MessageRef<'_>) {
        let (id, time) = (message.publisher, message.created.0);
        let part = &mut *self.partition(id).lock();
        if let Some(latest) = part.young.get_mut(id).and_then(|periods| periods.last_mut())
            && latest.matches_client(client)
        {
            latest.last = latest.last.max(time);
            return;
        }
        let young = part.young.remove(id).inspect(|periods| part.young_bytes -= entry_bytes(id, periods));
        let mut periods = young.or_else(|| part.old.remove(id)).unwrap_or_default();
        match periods.last_mut() {
            None if client.is_none() => return,
            Some(latest) if latest.matches_client(client) => latest.last = latest.last.max(time),
            _ => {
                periods.drain(..periods.len().saturating_sub(PERIODS_MAX - 1));
                periods.reserve_exact(1);
                periods.push(PublishPeriod { first: time, last: time, publisher: client.map(PublisherInfo::from) });
            }
        }
        if part.young_bytes + entry_bytes(id, &periods) > GENERATION_BYTES {
            (part.old, part.young_bytes) = (std::mem::take(&mut part.young), 0);
        }
        part.young_bytes += entry_bytes(id, &periods);
        part.young.insert(id.into(), periods);
    }

    pub(super) fn find(&self, message: &MessageRef<'_>) -> Option<PublisherInfo> {
        let part = self.partition(message.publisher).lock();
        let periods = part.young.get(message.publisher).or_else(|| part.old.get(message.publisher))?;
        periods.iter().rfind(|period| (period.first..=period.last).contains(&message.created.0))?.publisher.clone()
    }

    fn partition(&self, id: &[u8]) -> &Mutex<Partition> {
        &self.0[xxh3_64(id) as usize % PARTS]
    }
}

impl PublishPeriod {
    fn matches_client(&self, client: Option<Profile<'_>>) -> bool {
        let own = self.publisher.as_ref().map(|own| (own.username.as_deref(), own.peer, own.protocol));
        own == client.map(|it| (it.identity().username, it.identity().peer.ip().to_canonical(), it.protocol()))
    }
}

fn entry_bytes(id: &[u8], periods: &[PublishPeriod]) -> usize {
    let names = periods.iter().filter_map(|period| period.publisher.as_ref()?.username.as_deref());
    id.len() + periods.len() * PERIOD_BYTES + names.map(str::len).sum::<usize>()
}
