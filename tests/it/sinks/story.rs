//! The steps that every sink must pass.
//!
//! The rule `readings` selects from `sensors/+`. Clients publish `{"celsius": N, "note": "TEXT"}` to `sensors/CLIENT_ID`.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::client::Client;
use crate::node::Node;
use crate::rules::{data, get};

const RULE: &str = "rules/readings";
const CLIENTS: [&str; 3] = ["oven", "boiler", "fridge"];
/// The readings of each client in one step.
const READINGS: u32 = 5;

/// A client id and its `celsius`.
pub type Reading = (String, u32);

/// Clients that publish rising numbers, which have to arrive at a server of the type `S`.
pub struct Story<'a, S> {
    node: &'a Node,
    clients: Vec<Client>,
    stored: fn(&S) -> Vec<Reading>,
    /// Each client has published the numbers below this one.
    next: u32,
}

impl<'a, S> Story<'a, S> {
    /// `stored` returns the readings that the server has, those of each client in order of arrival. It may return duplicates, and
    /// readings of other clients.
    pub fn new(node: &'a Node, stored: fn(&S) -> Vec<Reading>) -> Self {
        let clients = CLIENTS.iter().map(|id| node.connect(id).keep_alive(0).open()).collect();
        Story { node, clients, stored, next: 0 }
    }

    /// Readings arrive in the order of each client.
    #[track_caller]
    pub fn in_order(&mut self, server: &S) {
        self.publish();
        self.until_stored(server);
    }

    /// Readings wait while attempts fail, and arrive afterwards. For a frozen server, give the sink a short time limit.
    #[track_caller]
    pub fn outage(&mut self, server: &mut S, begin: impl FnOnce(&mut S), end: impl FnOnce(&mut S)) {
        let (retried, failed) = (self.count("retried"), self.count("failed"));
        begin(server);
        self.publish();
        self.until("a failed attempt", true, || self.count("retried") > retried && self.count("queued") > 0);
        self.publish();
        end(server);
        self.in_order(server);
        assert_eq!(self.count("failed"), failed, "{}", self.metrics());
    }

    /// The server refuses one message among good ones. That message becomes a dead letter, which is returned.
    ///
    /// The client `faulty` publishes it to `sensors/faulty`. Its error must contain `error`.
    #[track_caller]
    pub fn refusal(&mut self, server: &S, payload: &str, error: &str) -> Value {
        let (before, mut faulty) = (self.count("dead_letters"), self.node.client("faulty"));
        self.publish();
        faulty.publish("sensors/faulty", payload, 1);
        self.in_order(server);
        self.until("the dead letters", before + 1, || self.count("dead_letters"));
        let letters = get(self.node, &format!("{RULE}/dead_letters"));
        let has_error = |letter: &&Value| letter["error"].as_str().unwrap().contains(error);
        let letter = letters.as_array().unwrap().iter().find(has_error);
        letter.unwrap_or_else(|| panic!("no error has {error:?}: {letters}")).clone()
    }

    /// Sends the dead letters again, after the test has removed the cause of their refusal. They have to arrive.
    #[track_caller]
    pub fn resend(&self, server: &S) {
        data(self.node, &format!("POST {RULE}/dead_letters/resend"), Value::Null);
        self.until("a reading of `faulty`", true, || (self.stored)(server).iter().any(|(id, _)| id == "faulty"));
        self.until("the waiting records", 0, || self.count("queued") + self.count("dead_letters"));
    }

    /// The client `writer` publishes each text as a `note`. `notes` returns the notes that the server has, and must come to
    /// contain the texts unchanged.
    #[track_caller]
    pub fn texts_stay_texts(&self, texts: &[&str], notes: impl Fn() -> Vec<String>) {
        let mut writer = self.node.client("writer");
        for (number, text) in (0..).zip(texts) {
            next_millisecond();
            writer.publish("sensors/writer", &payload(number, text), 1);
        }
        self.until("the missing texts", vec![], || {
            let stored = notes();
            texts.iter().filter(|text| !stored.iter().any(|note| note == *text)).collect()
        });
    }

    fn publish(&mut self) {
        for number in self.next..self.next + READINGS {
            next_millisecond();
            for client in &mut self.clients {
                client.publish(&format!("sensors/{}", client.id), &payload(number, "ok"), 1);
            }
        }
        self.next += READINGS;
    }

    #[track_caller]
    fn until_stored(&self, server: &S) {
        // Asking the node is cheaper than asking the server.
        let published = u64::from(self.next) * CLIENTS.len() as u64;
        self.until("the delivery", true, || self.count("success") >= published && self.count("queued") == 0);
        let expected = BTreeMap::from(CLIENTS.map(|id| (id, Vec::from_iter(0..self.next))));
        self.until("the first copies", expected, || {
            let mut first_copies = BTreeMap::from(CLIENTS.map(|id| (id, Vec::new())));
            for (id, number) in (self.stored)(server) {
                if let Some(numbers) = first_copies.get_mut(id.as_str()).filter(|it| !it.contains(&number)) {
                    numbers.push(number);
                }
            }
            first_copies
        });
    }

    /// Waits for a value. A failure shows the metrics of the action, which have its last error.
    #[track_caller]
    fn until<T: PartialEq + std::fmt::Debug>(&self, what: &str, expected: T, read: impl Fn() -> T) {
        let end = Instant::now() + Duration::from_secs(60);
        while let Some(found) = Some(read()).filter(|found| *found != expected) {
            assert!(Instant::now() < end, "{what}: {found:?} instead of {expected:?}\n{}", self.metrics());
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    fn metrics(&self) -> Value {
        get(self.node, RULE)["actions"][0]["metrics"].take()
    }

    /// Returns the sum of a metric over the nodes.
    fn count(&self, name: &str) -> u64 {
        self.metrics().as_array().unwrap().iter().filter_map(|node| node[name].as_u64()).sum()
    }
}

fn payload(celsius: u32, note: &str) -> String {
    json!({"celsius": celsius, "note": note}).to_string()
}

/// Gives the next message of a client a new `timestamp`. A time series keeps one point for each.
fn next_millisecond() {
    std::thread::sleep(Duration::from_millis(2));
}
