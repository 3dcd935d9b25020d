//! The bytes that a node gets for the retained messages that it lacks.

use super::harness::Harness;
use super::tests::cluster;
use super::*;

const RECORDS: usize = 10_000;
const VALUE_BYTES: usize = 200;

/// Returns the bytes of the keys and values.
fn fill(harness: &mut Harness) -> u64 {
    for n in 0..RECORDS {
        harness.retain(0, &format!("devices/{n:06}"), Some(&"x".repeat(VALUE_BYTES)));
        harness.run(u64::from(n % 20 == 0));
    }
    harness.run(3_000);
    (RECORDS * ("devices/000000".len() + VALUE_BYTES)) as u64
}

/// All nodes together send at most 1.5 times the lacking bytes, over links that take several seconds for them.
fn is_sent_once(harness: &mut Harness, to: usize, lacking: u64, begin: impl FnOnce(&mut Harness)) {
    let before = harness.bytes;
    harness.rate = 500;
    begin(harness);
    harness.run(20_000);
    assert_eq!(harness.records_len(to), RECORDS);
    let sent = harness.bytes - before;
    assert!(sent < lacking * 3 / 2, "{sent} bytes for {lacking}");
}

#[test]
fn a_node_that_joins_gets_each_record_once() {
    for seed in 0..4 {
        let mut harness = Harness::new(4, seed);
        (1..3).for_each(|i| assert_eq!(harness.join(i, 0), Outcome::Done));
        let lacking = fill(&mut harness);
        let join = Command::Join(harness.hosts[0].name.clone());
        is_sent_once(&mut harness, 3, lacking, |harness| _ = harness.command(3, join));
    }
}

#[test]
fn a_node_that_returns_gets_each_record_once() {
    for seed in 0..4 {
        let mut harness = cluster(4, seed);
        harness.kill(3);
        let lacking = fill(&mut harness);
        is_sent_once(&mut harness, 3, lacking, |harness| harness.start(3));
    }
}
