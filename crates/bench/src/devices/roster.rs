//! The side of a fleet in the main process. It starts the generators, gives them orders, and enters their reports into the ledger.

use std::collections::HashMap;
use std::fmt;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Write};
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, Weak};
use std::thread;
use std::time::{Instant, SystemTime};

use super::balancer::Steering;
use super::ledger::Ledger;
use super::lines::{self, Input, Order, Output, Report, Setup, Spec};

pub(crate) const DEVICES_PER_GENERATOR: usize = 17_000;

pub(crate) struct Roster {
    pub ledger: Ledger,
    pub steering: Steering,
    /// Takes all events, in the order in which the ledger has seen them.
    pub history: Option<BufWriter<File>>,
    /// The last time at which a device became ready.
    pub returned_at: Instant,
    /// The reason why the run cannot go on.
    pub failure: Option<String>,
    /// Changes of the steering that a generator has yet to confirm.
    pub(super) unconfirmed: usize,
    setup: Setup,
    generators: Vec<Generator>,
    /// The generator of each device.
    homes: HashMap<usize, usize>,
    shared: Weak<Mutex<Roster>>,
}

struct Generator {
    child: Child,
    speaks_v5: bool,
    devices: usize,
}

impl Roster {
    pub(super) fn new(setup: Setup, shared: Weak<Mutex<Roster>>) -> Roster {
        Roster {
            ledger: Ledger::default(),
            steering: Steering::new(setup.addresses.len()),
            history: None,
            returned_at: Instant::now(),
            failure: None,
            unconfirmed: 0,
            setup,
            generators: Vec::new(),
            homes: HashMap::new(),
            shared,
        }
    }

    /// Adds a device, and returns the number of its account. It connects after [`Order::Come`].
    pub fn add(&mut self, spec: Spec) -> io::Result<usize> {
        let has_room = |it: &Generator| it.speaks_v5 == spec.speaks_v5 && it.devices < DEVICES_PER_GENERATOR;
        let home = match self.generators.iter().position(has_room) {
            Some(home) => home,
            None => self.start_generator(spec.speaks_v5)?,
        };
        let device = self.ledger.open(spec.clone());
        self.homes.insert(device, home);
        self.generators[home].devices += 1;
        self.generators[home].send(&Input::Add(device, Box::new(spec)));
        Ok(device)
    }

    fn start_generator(&mut self, speaks_v5: bool) -> io::Result<usize> {
        let mut command = Command::new(std::env::current_exe()?);
        let mut child = command.arg("fleet-part").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let (output, shared) = (child.stdout.take().expect("it is piped"), self.shared.clone());
        thread::spawn(move || {
            let end = Err(io::Error::other("a generator has ended"));
            for line in lines::read(BufReader::new(output)).chain([end]) {
                let Some(roster) = shared.upgrade() else { return };
                let mut roster = roster.lock().expect("no holder panics");
                match line {
                    Ok(Output::Report(device, report)) => roster.record(device, report),
                    Ok(Output::Steered) => roster.unconfirmed -= 1,
                    Err(e) => roster.fail(e.to_string()),
                }
            }
        });
        let (part, mut generator) = (self.generators.len(), Generator { child, speaks_v5, devices: 0 });
        generator.send(&Input::Begin { part, speaks_v5, setup: self.setup.clone(), steering: self.steering.clone() });
        self.generators.push(generator);
        Ok(part)
    }

    pub fn order(&mut self, device: usize, order: Order) {
        self.ledger.accounts[device].is_pinged |= matches!(order, Order::Ping);
        self.generators[self.homes[&device]].send(&Input::Order(device, order));
    }

    /// Gives the next message of a flow to its publisher, which sends it as soon as it can.
    pub fn publish(&mut self, flow: usize, bytes: usize) {
        let (publication, publisher) = (self.ledger.publish(flow, bytes), self.ledger.publisher(flow));
        self.note("run", format_args!("Published({:?})", publication.message));
        self.order(publisher.expect("wills are not published"), Order::Publish(publication));
    }

    /// Publishes unless the publisher is offline or its window is full. Returns whether it has.
    pub fn offer(&mut self, flow: usize, bytes: usize) -> bool {
        let account = self.ledger.publisher(flow).map(|publisher| &self.ledger.accounts[publisher]);
        let can_send = account.is_some_and(|it| it.node.is_some() && it.unanswered < it.spec.window);
        if can_send {
            self.publish(flow, bytes);
        }
        can_send
    }

    pub fn steer(&mut self, change: impl FnOnce(&mut Steering)) {
        change(&mut self.steering);
        self.unconfirmed += self.generators.len();
        self.generators.iter_mut().for_each(|it| it.send(&Input::Steer(self.steering.clone())));
    }

    /// A node has died with its sessions. The devices that it had last report that they are stranded.
    pub fn lose(&mut self, node: usize) {
        self.generators.iter_mut().for_each(|it| it.send(&Input::Lose(node)));
    }

    pub fn pids(&self) -> Vec<u32> {
        self.generators.iter().map(|generator| generator.child.id()).collect()
    }

    pub fn fail(&mut self, failure: String) {
        self.failure.get_or_insert(failure);
    }

    pub fn record(&mut self, account: usize, report: Report) {
        if self.history.is_some() && report != Report::Pong {
            self.note(&self.ledger.accounts[account].spec.client_id.clone(), format_args!("{report:?}"));
        }
        if matches!(report, Report::Ready { .. }) {
            self.returned_at = Instant::now();
        }
        self.ledger.record(account, report);
    }

    /// Adds a line to the history, with the time of day in UTC for comparison with the logs of the nodes.
    pub fn note(&mut self, source: &str, text: fmt::Arguments<'_>) {
        let Some(file) = &mut self.history else { return };
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let (hour, minute, second) = (now.as_secs() / 3600 % 24, now.as_secs() / 60 % 60, now.as_secs() % 60);
        // The next flush reports an error that lasts.
        let _ = writeln!(file, "{hour:02}:{minute:02}:{second:02}.{:03} {source} {text}", now.subsec_millis());
    }
}

impl Generator {
    fn send(&mut self, input: &Input) {
        // The reader of its output reports a generator that has ended.
        let _ = self.child.stdin.as_mut().map(|stdin| stdin.write_all(lines::encode(input).as_bytes()));
    }
}

impl Drop for Generator {
    fn drop(&mut self) {
        let _ = (self.child.kill(), self.child.wait());
    }
}
