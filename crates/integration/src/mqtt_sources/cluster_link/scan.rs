//! Finds the filters that the clients of this node need from a link. `Interest` cannot be used, as it includes the
//! subscriptions of other clusters' links, so that two clusters would keep each other's filters forever.

use std::collections::BTreeSet;
use std::time::Instant;

use node::Node;

use super::topics::{BoundedFilterSet, LinkTopics};
use crate::link::election::POLL_INTERVAL;
use crate::source::SourceChannel;

/// The pause between two scans is at least this many times as long as the last scan took.
const PAUSE_FACTOR: u32 = 4;

pub(super) async fn track_wanted_filters(channel: &SourceChannel, topics: &LinkTopics) {
    let mut scanned = Vec::new();
    loop {
        let (versions, began) = (channel.node.query_all_shards(|view| view.filters_version()).await, Instant::now());
        if versions != scanned {
            channel.set_wanted_filters(scan_filters(&channel.node, topics).await.unwrap_or_else(|| topics.all()));
            scanned = versions;
        }
        tokio::time::sleep(POLL_INTERVAL.max(began.elapsed() * PAUSE_FACTOR)).await;
    }
}

/// Collects the filters that local clients need from the link. Returns `None` if there are too many.
async fn scan_filters(node: &Node, topics: &LinkTopics) -> Option<BTreeSet<String>> {
    let mut found = BoundedFilterSet::default();
    for number in 0.. {
        let pages = node.query_all_shards(move |view| view.filter_page(number)).await;
        for filter in pages.iter().flat_map(|page| &page.filters) {
            topics.intersect(filter).try_for_each(|common| found.insert(common))?;
        }
        if !pages.iter().any(|page| page.has_more) {
            break;
        }
    }
    Some(found.filters)
}
