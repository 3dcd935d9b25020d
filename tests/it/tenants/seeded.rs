//! Two tenants and the clients without one do random operations with the same names. Each is compared with a model of a broker
//! that it has alone. `SEED=7` gives other operations.

use std::collections::BTreeSet;

use super::isolation::two_tenants;
use super::{PASSWORD, await_user, ctl, device};
use crate::client::Client;
use crate::node::{Node, stop_together, until};
use crate::quorum::is_healthy;

const STEPS: usize = 250;
/// Filters that do not overlap, each with a topic. `N` is the number of the device, so a group has one member in each tenant.
const FILTERS: [(&str, &str); 5] = [
    ("+/x", "b/x"),
    ("a/#", "a/1"),
    ("$share/gN/s", "s"),
    ("$exclusive/eN", "e0"),
    ("$tenants/+/a/#", "$tenants/bolt/a/1"),
];

pub struct Random(u64);

impl Random {
    pub fn of_seed() -> Random {
        Random(std::env::var("SEED").map_or(1, |seed| seed.parse().unwrap()))
    }

    pub fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % end
    }
}

#[derive(Default)]
struct Session {
    client: Option<Client>,
    exists: bool,
    /// Positions in [`FILTERS`].
    filters: BTreeSet<usize>,
    expected: Vec<String>,
}

#[derive(Default)]
struct Party {
    user: &'static str,
    prefix: &'static str,
    sessions: [Session; 3],
    retained: Vec<String>,
}

impl Party {
    fn connect(&mut self, number: usize, node: &Node) {
        let (client, session) =
            (device(node, self.user, &format!("d{number}")).expiry(3_600).open(), &mut self.sessions[number]);
        assert_eq!(client.present, std::mem::replace(&mut session.exists, true));
        session.client = Some(client);
        self.compare();
    }

    fn client(&mut self, number: usize, node: &Node) -> &mut Client {
        if self.sessions[number].client.is_none() {
            self.connect(number, node);
        }
        self.sessions[number].client.as_mut().unwrap()
    }

    fn subscribe(&mut self, number: usize, filter: usize, node: &Node) {
        self.client(number, node).subscribe(&FILTERS[filter].0.replace('N', &number.to_string()), 1);
        self.sessions[number].filters.insert(filter);
        if filter == 1 {
            self.sessions[number].expected.extend(self.retained.clone());
        }
    }

    fn expect(&mut self, filter: usize, line: &str) {
        let readers = self.sessions.iter_mut().take(if filter == 3 { 1 } else { usize::MAX });
        readers.filter(|it| it.filters.contains(&filter)).for_each(|it| it.expected.push(line.to_owned()));
    }

    /// A surplus message fails this comparison or a later one.
    fn compare(&mut self) {
        for session in self.sessions.iter_mut().filter(|session| !session.expected.is_empty()) {
            let Some(client) = &mut session.client else { continue };
            let got = BTreeSet::from_iter(session.expected.iter().map(|_| client.message().line()));
            assert_eq!(got, BTreeSet::from_iter(session.expected.drain(..)), "{} of {}", client.id, self.user);
            client.ping();
        }
    }

    fn step(&mut self, nodes: &[Node], random: &mut Random, step: usize) {
        let (number, node, payload) = (random.below(3), &nodes[random.below(3)], format!("{}-{step}", self.user));
        let (filter, operation) = (random.below(FILTERS.len() - usize::from(self.prefix.is_empty())), random.below(14));
        println!("{payload}: operation {operation} of d{number} with {:?}", FILTERS[filter]);
        match operation {
            0 => self.connect(number, node),
            1 | 2 => self.sessions[number].client.take().into_iter().for_each(Client::close),
            3..=5 => self.subscribe(number, filter, node),
            6 => {
                self.client(number, node).unsubscribe(&FILTERS[filter].0.replace('N', &number.to_string()));
                self.sessions[number].filters.remove(&filter);
            }
            7 => {
                let topic = format!("a/kept/{}", self.retained.len());
                self.client(number, node).retain(&topic, &payload);
                let stored = format!("{}{topic}", self.prefix);
                until("all nodes retain it", || {
                    nodes.iter().all(|node| ctl(node, "retainer topics").ok().lines().any(|it| it == stored))
                });
                self.expect(1, &format!("{topic} {payload}"));
                self.retained.push(format!("{topic} {payload}"));
            }
            8 | 9 => {
                // This subscriber shows when the message has been published.
                self.subscribe(number, 0, node);
                match operation {
                    8 => device(node, self.user, "dying").will("b/x", &payload, 1, false).open().reset(),
                    _ => self.client(number, node).publish("$delayed/0/b/x", &payload, 1),
                }
                self.expect(0, &format!("b/x {payload}"));
            }
            _ => {
                self.client(number, node).publish(FILTERS[filter].1, &payload, 1 + random.below(2) as u8);
                self.expect(filter, &format!("{} {payload}", FILTERS[filter].1));
            }
        }
        self.compare();
    }
}

#[test]
fn each_tenant_sees_what_it_would_see_alone_on_three_nodes_and_through_a_restart() {
    let mut random = Random::of_seed();
    let mut nodes = two_tenants(3, "mqtt.exclusive_subscription = true");
    ctl(&nodes[0], &format!("users add plain {PASSWORD}")).ok();
    await_user(&nodes, "plain");
    let mut parties = [("ann", "$tenants/acme/"), ("bob", "$tenants/bolt/"), ("plain", "")]
        .map(|(user, prefix)| Party { user, prefix, ..Party::default() });
    is_healthy(&nodes);
    for step in 0..2 * STEPS {
        if step == STEPS {
            for party in &mut parties {
                party.sessions.iter_mut().filter_map(|it| it.client.take()).for_each(Client::close);
                device(&nodes[0], party.user, "last").open().publish("b/x", party.user, 1);
                party.expect(0, &format!("b/x {}", party.user));
            }
            stop_together(&mut nodes);
            nodes.iter_mut().for_each(|node| _ = node.start());
            is_healthy(&nodes);
        }
        parties[random.below(3)].step(&nodes, &mut random, step);
    }
    for party in &mut parties {
        (0..3).for_each(|number| party.subscribe(number, 0, &nodes[number]));
        party.client(0, &nodes[0]).publish("b/x", "end", 1);
        party.expect(0, "b/x end");
        party.compare();
    }
}
