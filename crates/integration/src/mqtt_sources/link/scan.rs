//! Finds the filters that the clients of this node want from a link. `Interest` would not do: it includes the subscriptions of other
//! clusters' links, so two clusters would keep each other's filters for ever.

use std::collections::BTreeSet;
use std::time::Instant;

use node::Node;

use super::topics::{Limited, Topics};
use crate::source::Inlet;
use crate::source::election::POLL_INTERVAL;

/// A pause is at least so many times as long as the scan before it.
const PAUSE_FACTOR: u32 = 4;

pub(super) async fn keep_demand(inlet: &Inlet, topics: &Topics) {
    let mut scanned = Vec::new();
    loop {
        let (versions, began) = (inlet.node.query(|view| view.filters_version()).await, Instant::now());
        if versions != scanned {
            inlet.set_demand(scan(&inlet.node, topics).await.unwrap_or_else(|| topics.all()));
            scanned = versions;
        }
        tokio::time::sleep(POLL_INTERVAL.max(began.elapsed() * PAUSE_FACTOR)).await;
    }
}

/// `None` if there are too many.
async fn scan(node: &Node, topics: &Topics) -> Option<BTreeSet<String>> {
    let mut found = Limited::default();
    for number in 0.. {
        let pages = node.query(move |view| view.filter_page(number)).await;
        for filter in pages.iter().flat_map(|page| &page.filters) {
            topics.meet(filter).try_for_each(|common| found.insert(common))?;
        }
        if !pages.iter().any(|page| page.has_more) {
            break;
        }
    }
    Some(found.filters)
}
