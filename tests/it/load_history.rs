//! The load history outlives restarts, disks and members.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};

use crate::node::{Node, until, until_within};
use crate::views::get;

const FILE: &str = "data/load_history.1.jsonl";
/// The nodes measure and compare once in 10 s.
const ROUNDS: Duration = Duration::from_secs(120);

/// The connections of a node in the last 7 days, as `asked` knows them.
fn connections(asked: &Node, of: &str) -> Vec<Value> {
    let answer = get(asked, &format!("monitor/history?span=604800&node={of}"));
    answer["data"][0]["series"]["connections"].as_array().cloned().unwrap_or_default()
}

#[test]
fn the_past_reaches_new_members_and_outlives_crashes_and_a_removal() {
    let (mut a, mut b) = (Node::new(), Node::new());
    // A former member had 5 clients for half an hour, three days ago.
    let number = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() / 1_800 - 144;
    let line = json!(["gone@h", [[], [], [{"number": number, "ticks": 180, "values": vec![900; 16]}]]]);
    std::fs::write(b.root.join(FILE), format!("{line}\n[\"torn")).unwrap();
    a.start();
    // The first step may end 5 s after the start. Without the client, it would keep the mean below 1.
    let mut client = b.start().client("c");
    a.join(&b);
    b.sees(&[&a, &b], &[]);
    until_within(ROUNDS, "the new member has the past and the present", || {
        client.ping();
        connections(&a, "gone@h") == [5.0] && connections(&a, &b.name).contains(&json!(1.0))
    });
    assert_eq!(get(&a, "monitor/history?span=604800")["data"][0]["step"], 1_800_000);
    assert_eq!(get(&a, "monitor/history")["data"].as_array().unwrap().len(), 2);
    for span in ["0", "604801", "7d"] {
        assert_eq!(get(&a, &format!("monitor/history?span={span}"))["code"], 108);
    }

    b.kill();
    a.sees(&[&a], &[&b]);
    a.ctl(&["cluster", "force-leave", &b.name]).ok();
    until_within(ROUNDS, "the file has all three nodes", || {
        let file = std::fs::read_to_string(a.root.join(FILE)).unwrap_or_default();
        let has_client = |line: &str| line.contains(&b.name) && line.contains("\"values\":[1.0,");
        file.contains("gone@h") && file.contains(&a.name) && file.lines().any(has_client)
    });
    a.kill();
    a.start();
    until("the file is read", || {
        connections(&a, "gone@h") == [5.0]
            && connections(&a, &b.name).contains(&json!(1.0))
            && !connections(&a, "self").is_empty()
    });

    let mut other = Node::new();
    a.join(other.start());
    until("another cluster does not get the load of this one", || connections(&a, "gone@h").is_empty());
}
