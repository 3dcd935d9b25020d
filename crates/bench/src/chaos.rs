//! The clients and the checker of a run with faults or of an operator story. A script (`tests/lab/chaos.sh`, `tests/stories/`) acts on
//! the nodes, and sends commands on standard input:
//!
//! | command | effect |
//! |---|---|
//! | `note TEXT` | adds a line to the history |
//! | `settle` | waits until each publisher has a new acknowledgement and all messages up to it are delivered |
//! | `finish` | does the same, then stops the publishers, waits for the rest and for all wills, and ends |
//! | `drain ADDRESS`, `admit ADDRESS` | takes a node out of the load balancer, and puts it back |
//! | `ready on`, `ready off` | new connections follow `GET /ready`, or go to any node |
//! | `move` | ends `--stay` |
//! | `archive away`, `archive back` | the archive disconnects and stays away, and returns |
//! | `bulk N` | N more large messages go to the archive; `settle` waits for them |
//! | `dropped N` | the nodes have counted N messages as dropped, so the archive may lack as many |
//! | `repeats on`, `repeats off` | QoS 2 messages that wait for their PUBREC between the two may come twice |
//! | `split on`, `split off` | in between, a new subscription in a divided cluster may miss the messages of the other side |
//! | `divided` | the cluster has twelve session groups: a new subscription may get a QoS 2 message that was acknowledged before |
//! | `lost ADDRESS` | the node has died with its sessions: its clients are excused until the next `settle` |
//!
//! The answer to each command but `note` is one line that begins with `ok` or `failed`. Violations go to standard error.

mod balancer;
mod ballast;
mod changing;
mod checker;
mod client;
mod history;
mod publisher;
mod sink;
mod subscriber;
mod wills;
mod workload;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use std::{io, thread};

use crate::Fallible;
pub(crate) use balancer::is_ready;
use balancer::{Balancer, Node};
use ballast::Ballast;
use changing::ChangingSubscriber;
use checker::{Checker, Event, Rule, Violation};
use history::History;
use publisher::Publisher;
use subscriber::Subscriber;
use workload::{ARCHIVE, BALLAST, BULK, BULK_PUBLISHER, CHANGING, PUBLISHERS, SUBSCRIBERS};

/// A healthy cluster must make progress within this time.
const PROGRESS_LIMIT: Duration = Duration::from_secs(30);
/// Time to wait for duplicates after the last expected message.
const QUIET: Duration = Duration::from_secs(1);
const BULK_INTERVAL: Duration = Duration::from_millis(2);
const EXAMPLES_MAX: usize = 5;

pub(crate) struct Options<'a> {
    pub nodes: Vec<SocketAddr>,
    pub seed: u64,
    /// Messages a second of all publishers.
    pub rate: u64,
    /// The PostgreSQL into which a rule inserts all messages.
    pub sink: Option<SocketAddr>,
    pub has_ballast: bool,
    /// One more subscriber gets all messages, and one more publisher sends the large ones of `bulk`.
    pub has_archive: bool,
    pub follows_ready: bool,
    /// Clients keep their connections, and none has a will. Sessions in memory promise no order between the nodes of one publisher.
    pub stays: bool,
    pub history: &'a Path,
}

/// State that all clients share.
struct Run {
    balancer: Balancer,
    seed: u64,
    history: History,
    stays: AtomicBool,
    is_archive_away: AtomicBool,
    /// Large messages that are yet to be published.
    bulk_left: AtomicUsize,
    /// Clients keep their connections, because a reconnect would hide a connection that is stuck.
    is_settling: AtomicBool,
    is_publishing: AtomicBool,
    is_over: AtomicBool,
}

/// Runs the clients until `finish` or the first violation.
pub(crate) fn run(options: &Options<'_>) -> Fallible<()> {
    let checker = if options.has_archive { Checker::with_archive() } else { Checker::default() };
    let checker = if options.sink.is_some() { checker.with_sink() } else { checker };
    let run = &Run {
        balancer: Balancer::new(&options.nodes),
        seed: options.seed,
        history: History::create(options.history, checker)?,
        stays: AtomicBool::new(options.stays),
        is_archive_away: AtomicBool::new(false),
        bulk_left: AtomicUsize::new(0),
        is_settling: AtomicBool::new(true),
        is_publishing: AtomicBool::new(false),
        is_over: AtomicBool::new(false),
    };
    run.balancer.follows_ready.store(options.follows_ready, Ordering::Relaxed);
    let interval = Duration::from_secs_f64(PUBLISHERS.len() as f64 / options.rate.max(1) as f64);
    thread::scope(|scope| {
        for node in run.balancer.nodes.iter().filter(|_| options.follows_ready) {
            let changed = |is_ready| run.history.note("balancer", &format!("{} ready: {is_ready}", node.address));
            scope.spawn(move || node.watch(&run.is_over, changed));
        }
        for (index, spec) in SUBSCRIBERS[..CHANGING].iter().enumerate() {
            scope.spawn(move || client::run(run, &spec.login, &mut Subscriber::new(index)));
        }
        scope.spawn(|| client::run(run, &SUBSCRIBERS[CHANGING].login, &mut ChangingSubscriber::new(run.seed)));
        for (index, spec) in PUBLISHERS.iter().enumerate() {
            scope.spawn(move || client::run(run, &spec.login, &mut Publisher::new(index, interval)));
        }
        if let Some(address) = options.sink {
            scope.spawn(move || sink::run(&run.history, &run.is_over, address));
        }
        if options.has_ballast {
            scope.spawn(|| client::run(run, &BALLAST, &mut Ballast::default()));
        }
        if options.has_archive {
            scope.spawn(|| client::run(run, &SUBSCRIBERS[ARCHIVE].login, &mut Subscriber::new(ARCHIVE)));
            scope.spawn(|| client::run(run, &BULK_PUBLISHER.login, &mut Publisher::new(BULK, BULK_INTERVAL)));
        }
        scope.spawn(|| wills::run(run));
        let outcome = run.serve_commands();
        run.is_over.store(true, Ordering::Relaxed);
        outcome
    })
}

impl Run {
    fn serve_commands(&self) -> Fallible<()> {
        if !self.wait_for(Checker::unsubscribed).is_empty() {
            return Err("the subscribers could not subscribe".into());
        }
        self.is_publishing.store(true, Ordering::Relaxed);
        for line in io::stdin().lines() {
            let line = line?;
            self.history.note("run", &line);
            match line.split_once(' ').unwrap_or((&line, "")) {
                ("settle", "") => self.answer(self.settle())?,
                ("finish", "") => return self.answer(self.finish()),
                ("note", _) => self.history.flush()?,
                (verb, argument) => {
                    self.steer(verb, argument)?;
                    self.answer(Vec::new())?;
                }
            }
            self.is_settling.store(false, Ordering::Relaxed);
        }
        Err("the input ended before `finish`".into())
    }

    /// Carries out a command that changes the clients, or the promises to them.
    fn steer(&self, verb: &str, argument: &str) -> Fallible<()> {
        let archive = SUBSCRIBERS[ARCHIVE].login.client_id;
        match (verb, argument) {
            ("drain" | "admit", _) => self.node(argument)?.is_drained.store(verb == "drain", Ordering::Relaxed),
            ("ready", "on" | "off") => self.balancer.follows_ready.store(argument == "on", Ordering::Relaxed),
            ("move", "") => self.stays.store(false, Ordering::Relaxed),
            ("archive", "away" | "back") => self.is_archive_away.store(argument == "away", Ordering::Relaxed),
            ("bulk", _) => self.bulk_left.store(argument.parse()?, Ordering::Relaxed),
            ("dropped", _) => self.history.record(archive, Event::Dropped(argument.parse()?)),
            ("repeats", "on" | "off") => self.history.record("run", Event::Repeats(argument == "on")),
            ("split", "on" | "off") => self.history.record("run", Event::Split(argument == "on")),
            ("divided", "") => self.history.record("run", Event::Divided),
            ("lost", _) => {
                for client_id in self.balancer.clients_of(self.node(argument)?) {
                    self.history.record(client_id, Event::Stranded);
                }
            }
            _ => return Err(format!("unknown command: {verb} {argument}").into()),
        }
        Ok(())
    }

    fn node(&self, host: &str) -> Fallible<&Node> {
        Ok(self.balancer.node(host.parse()?).ok_or_else(|| format!("{host} is not in --host"))?)
    }

    fn settle(&self) -> Vec<Violation> {
        self.is_settling.store(true, Ordering::Relaxed);
        let mut violations = self.wait_for_bulk();
        let before = self.history.check(Checker::mark);
        violations.extend(self.wait_for(|checker| [checker.stalled(&before), checker.unsubscribed()].concat()));
        self.history.record("run", Event::Recovered);
        let mut after = self.history.check(Checker::mark).without_wills();
        if self.is_archive_away.load(Ordering::Relaxed) {
            after = after.without_archive();
        }
        violations.extend(self.wait_for(|checker| checker.missing(&after)));
        violations
    }

    /// Waits until all large messages are published, as long as their number falls.
    fn wait_for_bulk(&self) -> Vec<Violation> {
        let left = || self.bulk_left.load(Ordering::Relaxed);
        while let before @ 1.. = left() {
            let evidence = format!("{before} large messages are not published");
            let stall = Violation { rule: Rule::NoProgress, evidence };
            let violations = self.wait_for(|_| Vec::from_iter((left() == before).then(|| stall.clone())));
            if !violations.is_empty() {
                return violations;
            }
        }
        Vec::new()
    }

    fn finish(&self) -> Vec<Violation> {
        let violations = self.settle();
        if !violations.is_empty() {
            return violations;
        }
        self.is_publishing.store(false, Ordering::Relaxed);
        thread::sleep(QUIET);
        self.wait_for(|checker| checker.missing(&checker.mark()))
    }

    /// Waits until a check finds nothing. Returns its findings if they have not become fewer for [`PROGRESS_LIMIT`].
    fn wait_for(&self, check: impl Fn(&Checker) -> Vec<Violation>) -> Vec<Violation> {
        let (mut fewest, mut since) = (usize::MAX, Instant::now());
        loop {
            let violations = self.history.check(&check);
            if violations.len() < fewest {
                (fewest, since) = (violations.len(), Instant::now());
            }
            if violations.is_empty() || since.elapsed() > PROGRESS_LIMIT {
                return violations;
            }
            thread::sleep(Duration::from_millis(100));
        }
    }

    fn answer(&self, mut violations: Vec<Violation>) -> Fallible<()> {
        violations.extend(self.history.check(Checker::violations));
        self.history.flush()?;
        violations.sort_by_key(|violation| violation.rule);
        for same in violations.chunk_by(|a, b| a.rule == b.rule) {
            eprintln!("VIOLATION {:?}, {} times:", same[0].rule, same.len());
            for violation in same.iter().take(EXAMPLES_MAX) {
                eprintln!("  {}", violation.evidence);
            }
        }
        let verdict = if violations.is_empty() { "ok" } else { "failed" };
        println!("{verdict} {}", self.history.check(Checker::summary));
        if violations.is_empty() { Ok(()) } else { Err(format!("{} violations", violations.len()).into()) }
    }
}
