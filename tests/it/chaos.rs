//! Publishers and subscribers go on while their node is killed, stopped, paused and loses its disk. In the end each subscriber must have
//! every acknowledged message, and the messages of each publisher in order. `make chaos ROUNDS=n SEED=n` has more and other faults.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use crate::client::{Client, Connect, Packet};
use crate::disk::with_failing_syncs;
use crate::node::Node;

const PUBLISHERS: u64 = 4;
const SUBSCRIBERS: u64 = 6;
/// Silence after which a subscriber has everything.
const QUIET: Duration = Duration::from_secs(2);

/// Random numbers that depend on the seed only.
struct Dice(u64);

impl Dice {
    fn roll(&mut self, sides: u64) -> u64 {
        // The generator SplitMix64.
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ mixed >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ mixed >> 31) % sides
    }

    fn wait(&mut self, from: u64, to: u64) {
        thread::sleep(Duration::from_millis(from + self.roll(to - from)));
    }
}

fn number(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap_or_else(|_| panic!("{name} is a number")))
}

/// Publishes numbers, each until it is acknowledged. Returns how many were, and how many may have been sent.
fn publish(connect: impl Fn() -> Connect, topic: &str, is_over: &AtomicBool) -> (u32, u32) {
    let mut next = 1;
    while !is_over.load(Ordering::Relaxed) {
        let Some(mut client) = connect().attempt() else {
            thread::sleep(Duration::from_millis(20));
            continue;
        };
        while !is_over.load(Ordering::Relaxed) {
            let id = client.send_publish(topic, next.to_string().as_bytes(), 1, false, vec![]);
            match client.packet_within(Duration::from_secs(8)) {
                Some(Packet::Puback { id: acknowledged, code }) if acknowledged == id && code < 0x80 => next += 1,
                _ => break,
            }
        }
    }
    (next - 1, next)
}

/// Messages by topic, in the order in which they came first.
#[derive(Default)]
struct Received(BTreeMap<String, (BTreeSet<u32>, Vec<u32>)>);

impl Received {
    /// Reads until nothing comes for so long, or the connection ends.
    fn read(&mut self, client: &mut Client, silence: Duration) {
        while let Some(Packet::Publish(message)) = client.packet_within(silence) {
            let number = message.text().parse().expect("a number");
            let (seen, order) = self.0.entry(message.topic).or_default();
            if seen.insert(number) {
                order.push(number);
            }
        }
    }
}

/// Is connected now and then, and reads.
fn subscribe(connect: impl Fn() -> Connect, seed: u64, is_over: &AtomicBool) -> Received {
    let (mut dice, mut received) = (Dice(seed), Received::default());
    while !is_over.load(Ordering::Relaxed) {
        if let Some(mut client) = connect().attempt() {
            assert!(client.present, "the session is kept");
            received.read(&mut client, Duration::from_millis(dice.roll(300)));
        }
        dice.wait(10, 400);
    }
    received
}

fn inject(node: &mut Node, disk_fails: &std::path::Path, dice: &mut Dice) {
    match dice.roll(8) {
        0 => {
            node.signal("STOP");
            dice.wait(100, 1_500);
            node.signal("CONT");
        }
        1 => {
            node.stop();
            node.start();
        }
        2 => {
            fs::write(disk_fails, "").expect("written");
            dice.wait(100, 1_500);
            if dice.roll(2) == 0 {
                node.kill();
            }
            fs::remove_file(disk_fails).expect("removed");
            if !node.runs() {
                node.start();
            }
        }
        _ => {
            node.kill();
            node.start();
        }
    }
}

#[test]
fn no_acknowledged_message_is_lost_whatever_happens_to_the_node() {
    let (seed, rounds) = (number("SEED", 1), number("ROUNDS", 6));
    let mut node = Node::new();
    node.set("mqtt.session_durability", "local");
    node.set("zone.external.max_mqueue_len", "0");
    let disk_fails = with_failing_syncs(&mut node);
    node.start();
    let address = node.mqtt();
    let subscriber = |n: u64| Connect::new(address, &format!("subscriber-{n}")).expiry(3_600);
    for n in 0..SUBSCRIBERS {
        subscriber(n).open().subscribe("chaos/#", 1);
    }
    crate::live::reload(&node, "mqtt.session_quorum_wait = 1s");
    let is_over = AtomicBool::new(false);
    let (published, received) = thread::scope(|scope| {
        let is_over = &is_over;
        let publishers = (0..PUBLISHERS).map(|n| {
            let connect = move || Connect::new(address, &format!("publisher-{n}"));
            scope.spawn(move || publish(connect, &format!("chaos/{n}"), is_over))
        });
        let publishers: Vec<_> = publishers.collect();
        let subscribers = (0..SUBSCRIBERS).map(|n| scope.spawn(move || subscribe(|| subscriber(n), seed + n, is_over)));
        let subscribers: Vec<_> = subscribers.collect();
        let mut dice = Dice(seed);
        for _ in 0..rounds {
            dice.wait(100, 900);
            inject(&mut node, &disk_fails, &mut dice);
        }
        is_over.store(true, Ordering::Relaxed);
        let published: Vec<_> = publishers.into_iter().map(|thread| thread.join().expect("publishes")).collect();
        let received: Vec<_> = subscribers.into_iter().map(|thread| thread.join().expect("reads")).collect();
        (published, received)
    });
    crate::live::reload(&node, "mqtt.session_quorum_wait = 10m");
    println!("seed {seed}, {rounds} rounds: {published:?} acknowledged and sent");
    for (n, mut received) in received.into_iter().enumerate() {
        received.read(&mut subscriber(n as u64).open(), QUIET);
        for (publisher, (acknowledged, sent)) in published.iter().enumerate() {
            let (_, order) = received.0.remove(&format!("chaos/{publisher}")).unwrap_or_default();
            let all: Vec<u32> = (1..=*acknowledged).collect();
            assert!(order.len() <= *sent as usize, "subscriber {n} got only what was published");
            assert_eq!(order[..order.len().min(all.len())], all, "subscriber {n}, publisher {publisher}, seed {seed}");
        }
    }
}
