//! The sessions of a shard, as a query of a feature sees them.

use std::sync::Arc;

use broker::list_index::{BucketCounts, ListItem, Sieve};
use broker::replica::{Replicas, SessionGroup};
use broker::routing::linked::FilterPage;
use broker::stats::Gauges;
use broker::{ClientListFields, Shard, SubscriptionInfo};
use mqtt::Now;
use store::segments::Catalog;

/// Number of clients that one step of building a client index examines. A step takes less than a millisecond.
const INDEX_STEP: u32 = 4_096;

/// A client id with the number of its subscriptions.
type IndexEntry = (Arc<str>, usize);

/// The place at which a search goes on. Its sources are the shard, and then each group of replicated sessions.
#[derive(Clone, Copy, Default)]
pub struct SiftCursor {
    source: usize,
    from: u32,
}

/// The journals of the replicas. A query takes their files to another thread to read them.
pub trait JournalFiles {
    fn files_of(&self, group: SessionGroup) -> Option<Arc<Catalog>>;
}

/// Read access to a shard, on its own thread. The shard serves no clients meanwhile, so a query must be quick.
#[derive(Clone, Copy)]
pub struct ShardView<'a> {
    pub shard: &'a Shard,
    /// On shard 0: the replicated sessions without a connection.
    pub replica: Option<&'a Replicas>,
    pub now: Now,
    pub journals: Option<&'a dyn JournalFiles>,
}

impl ShardView<'_> {
    /// The time as the replicas take it.
    pub fn replica_now(self) -> consensus::Now {
        consensus::Now { at: self.now.0, unix: platform::Clock::epoch().0 }
    }

    /// Numbers of connections, sessions and subscriptions.
    pub fn gauges(self) -> Gauges {
        let mut gauges = self.shard.gauges();
        if let Some(replica) = self.replica {
            replica.add_gauges(&mut gauges);
        }
        gauges
    }

    /// Returns a version that changes whenever the result of [`ShardView::filter_page`] changes.
    pub fn filters_version(self) -> (u64, Option<[u64; 3]>) {
        (self.shard.subscriptions().filters_version(), self.replica.map(Replicas::filters_version))
    }

    /// Returns one page of the subscribed filters. Pages are numbered from 0.
    pub fn filter_page(self, number: usize) -> FilterPage {
        let mut page = self.shard.directory().filter_page(number, self.shard.subscriptions());
        if let Some(replicated) = self.replica.map(|replica| replica.filter_page(number)) {
            page.filters.extend(replicated.filters);
            page.has_more |= replicated.has_more;
        }
        page
    }

    /// Returns whether this shard has, or knows the location of, a session of the client. If the session exists anywhere in
    /// the cluster, this is true on at least one shard. For a session group of which the node has no replica, it may also
    /// be true of a session that does not exist.
    pub fn knows_session(self, client: &str) -> bool {
        self.shard.is_claimed(client) || self.replica.is_some_and(|replica| replica.knows_session(client))
    }

    pub fn index_entry(self, client: &str) -> Option<IndexEntry> {
        self.shard.directory().index_entry(client).or_else(|| self.replica?.index_entry(client))
    }

    /// Returns the next batch of clients that `matches` selects. `from` is 0 at first, then the cursor returned by the last
    /// call.
    pub fn scan_clients(
        self,
        from: u32,
        mut matches: impl FnMut(&ClientListFields<'_>) -> bool,
    ) -> (Vec<IndexEntry>, Option<u32>) {
        let (mut found, next) = self.shard.directory().scan_clients(from, INDEX_STEP, &mut matches);
        let (absent, further) =
            self.replica.map(|replica| replica.scan_clients(from, INDEX_STEP, &mut matches)).unwrap_or_default();
        found.extend(absent);
        (found, next.or(further))
    }

    /// Like [`ShardView::scan_clients`], but it reads only the clients that pass a sieve.
    pub fn sift_clients(
        self,
        SiftCursor { source, from }: SiftCursor,
        sieve: &Sieve,
        matches: Option<&dyn Fn(&ClientListFields<'_>) -> bool>,
    ) -> (Vec<IndexEntry>, Option<SiftCursor>) {
        let step = match source.checked_sub(1) {
            None => Some(self.shard.directory().sift_clients(from, sieve, |it| matches.is_none_or(|test| test(it)))),
            Some(group) => self.replica.and_then(|replica| replica.sift_clients(group, from, sieve, matches)),
        };
        match step {
            Some((found, Some(from))) => (found, Some(SiftCursor { source, from })),
            Some((found, None)) => (found, self.replica.map(|_| SiftCursor { source: source + 1, from: 0 })),
            None => (Vec::new(), None),
        }
    }

    pub fn bucket_counts(self, item: ListItem) -> BucketCounts {
        let mut sum = self.shard.directory().bucket_counts(item, self.shard.subscriptions()).clone();
        self.replica.inspect(|replica| replica.add_bucket_counts(item, &mut sum));
        sum
    }

    /// Calls `visit` for the next batch of clients, with the same cursor as [`ShardView::scan_clients`].
    pub fn visit_clients(self, from: u32, mut visit: impl FnMut(&ClientListFields<'_>)) -> Option<u32> {
        let select_none = |client: &ClientListFields<'_>| {
            visit(client);
            false
        };
        self.scan_clients(from, select_none).1
    }

    /// Returns the subscriptions of the listed clients that are on this shard.
    pub fn subscriptions(self, ids: &[Arc<str>]) -> Vec<SubscriptionInfo> {
        let of = |id: &Arc<str>| {
            self.shard
                .directory()
                .client_subscriptions(id, self.shard.subscriptions())
                .or_else(|| self.replica?.client_subscriptions(id))
        };
        ids.iter().filter_map(of).flatten().collect()
    }

    /// Returns up to `limit` local and up to `limit` replicated members of a shared group, each with whether it is
    /// connected.
    pub fn group_members(self, group: &str, limit: usize) -> Vec<(String, bool)> {
        let absent = self.replica.into_iter().flat_map(|replica| replica.group_members(group, limit));
        self.shard
            .directory()
            .group_members(group, limit, self.shard.subscriptions())
            .into_iter()
            .chain(absent)
            .collect()
    }
}
