//! Memory returns after a peak. The loads `return-…` of `emqx_bench` have the full sizes.

use std::time::Duration;

use super::resident_kib;
use crate::client::Client;
use crate::node::{Node, cluster_with, until_within};

const CLIENTS: usize = 400;
const FILTERS_EACH: usize = 400;

fn subscriber(node: &Node, number: usize) -> Client {
    let mut client = node.connect(&format!("peak-{number}")).keep_alive(0).open();
    let filters: Vec<String> = (0..FILTERS_EACH).map(|k| format!("site/{number}-{k}/+/state")).collect();
    let id = client.send_subscribe(&filters.iter().map(String::as_str).collect::<Vec<_>>(), 0, Vec::new());
    assert_eq!(client.suback(id), [0; FILTERS_EACH]);
    client
}

#[test]
fn memory_returns_on_all_nodes_while_a_late_subscriber_stays() {
    let nodes = cluster_with(2, |node| node.set("node.shards", "2"));
    let sizes = || [0, 1].map(|at| resident_kib(&nodes[at]));
    let before = sizes();
    let crowd: Vec<Client> = (0..CLIENTS).map(|number| subscriber(&nodes[0], number)).collect();
    let mut late = subscriber(&nodes[0], CLIENTS);
    let limit = Duration::from_secs(120);
    let growth = || sizes().into_iter().zip(before).map(|(now, before)| now.saturating_sub(before) >> 10);
    until_within(limit, "both nodes have the routes", || growth().all(|mib| mib >= 48));
    drop(crowd);
    // Partly used pages of the allocator stay. Each has up to 4 MiB, and their number depends on timing, not on the size of the peak.
    until_within(limit, "both nodes have returned the memory", || growth().all(|mib| mib < 24));
    let (topic, mut publisher) = (format!("site/{CLIENTS}-7/door/state"), nodes[1].client("publisher"));
    nodes[1].routes(&format!("site/{CLIENTS}-7/+/state"), &nodes[0]);
    publisher.publish(&topic, "open", 1);
    assert_eq!(late.message().text(), "open");
}
