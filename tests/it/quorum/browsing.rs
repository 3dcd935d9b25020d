//! A stream as the dashboard reads it: from its end, as a sample, and by its topics.

use super::streams::{send_numbers, state, with_stream};
use super::*;
use crate::tenants::platform;

/// Returns the payloads of all pages.
fn read(node: &Node, query: &str) -> Vec<u32> {
    let (mut all, mut range) = (Vec::new(), String::new());
    loop {
        let page = platform(node, &format!("GET /api/v4/streams/meters/messages?payload=plain&{query}{range}"), "");
        let (page, number) = (&page["data"], |it: &Value| it["payload"].as_str().unwrap().trim().parse::<u32>());
        all.extend(page["messages"].as_array().unwrap().iter().map(|it| number(it).unwrap()));
        range = format!("&from={}&until={}", page["next"], page["until"]);
        if page["hasnext"] == false {
            return all;
        }
    }
}

fn level(node: &Node, prefix: &str) -> String {
    platform(node, &format!("GET /api/v4/stream_topics?prefix={prefix}"), "")["data"].to_string()
}

#[test]
fn the_pages_from_the_end_have_each_message_once() {
    let nodes = with_stream(2, "");
    assert_eq!(read(&nodes[0], "order=newest").len(), 0);
    send_numbers(&nodes[0], "dev/2/data", 1..=5);
    send_numbers(&nodes[1], "dev/1/data", 6..=7_200);
    until("the other node has all", || read(&nodes[0], "limit=10000").len() == 7_200);
    for limit in [333, 10_000] {
        assert_eq!(read(&nodes[0], &format!("order=newest&limit={limit}")), Vec::from_iter((1..=7_200).rev()));
    }
    assert_eq!(read(&nodes[0], "order=newest&limit=2&filter=dev/2/%23"), [5, 4, 3, 2, 1]);
    assert_eq!(read(&nodes[0], "step=3600000000"), Vec::from_iter(1..=8));
    assert_eq!(read(&nodes[0], "step=1&limit=10000"), Vec::from_iter(1..=7_200));
    assert_eq!(level(&nodes[0], "dev/"), r#"{"names":{"1":true,"2":true},"is_complete":true}"#);
    assert_eq!(level(&nodes[0], "dev/2/d"), r#"{"names":{"ata":false},"is_complete":true}"#);
}

#[test]
fn large_messages_and_the_topics_of_an_index_are_found() {
    let nodes = with_stream(1, "");
    let (mut meter, padding) = (nodes[0].client("meter"), " ".repeat(140_000));
    // Each of these fills a block, and 512 blocks get an index.
    (0..600).for_each(|n| meter.publish(&format!("dev/{n}/data"), &format!("{n}{padding}"), 1));
    until("the messages are packed", || state(&nodes[0])["bytes"].as_u64() < Some(300_000));
    assert_eq!(read(&nodes[0], "order=newest&truncate=9"), Vec::from_iter((0..600).rev()));
    for device in [0, 599] {
        assert_eq!(level(&nodes[0], &format!("dev/{device}/")), r#"{"names":{"data":false},"is_complete":true}"#);
    }
    assert!(level(&nodes[0], "dev/").ends_with(r#""is_complete":false}"#));
}
