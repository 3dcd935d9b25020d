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
//! | `repeats on`, `repeats off` | QoS 2 messages that wait for their PUBREC between the two may come twice. A client that gets the reason 0x89 meanwhile needs no will |
//! | `forgetful ADDRESS`, `mindful ADDRESS` | in between, a QoS 2 message may come twice if its connection to that node ends before its PUBREC |
//! | `split on`, `split off` | in between, a new subscription in a divided cluster may miss the messages of the other side |
//! | `divided` | the cluster has twelve session groups: a new subscription may get a QoS 2 message that was acknowledged before |
//! | `lost ADDRESS` | the node has died with its sessions: its clients are excused until the next `settle` |
//!
//! The answer to each command but `note` is one line that begins with `ok` or `failed`. Violations go to standard error.

mod workload;

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::Duration;

use crate::Fallible;
use crate::devices::{Counts, Findings, Fleet, Ledger, Order, Roaming, Setup};
use workload::{PUBLISHERS, WILLS, Workload};

/// A healthy cluster must make progress within this time.
const PROGRESS_LIMIT: Duration = Duration::from_secs(30);
/// Time to wait for duplicates after the last expected message.
const QUIET: Duration = Duration::from_secs(1);
const API_PORT: u16 = 8081;
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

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

struct Run<'a> {
    nodes: &'a [SocketAddr],
    fleet: &'a Fleet,
    workload: &'a Workload,
    stays: bool,
    /// The archive, while it has to stay away.
    absent: Option<usize>,
}

/// Runs the clients until `finish` or the first violation.
pub(crate) fn run(options: &Options<'_>) -> Fallible<()> {
    let setup = Setup { addresses: options.nodes.clone(), seed: options.seed, is_traced: true, ..Setup::default() };
    let fleet = &Fleet::new(setup, PROGRESS_LIMIT);
    fleet.lock().history = Some(BufWriter::new(File::create(options.history)?));
    fleet.steer(|steering| steering.follows_ready = options.follows_ready)?;
    let workload = &Workload::new(&mut fleet.lock(), options)?;
    let apis = options.nodes.iter().filter(|_| options.follows_ready).map(|node| (node.ip(), API_PORT).into());
    let mut jobs = fleet.health_checks(apis, CHECK_INTERVAL);
    jobs.extend(workload.jobs(fleet, options));
    let mut run = Run { nodes: &options.nodes, fleet, workload, stays: options.stays, absent: None };
    fleet.during(jobs, || run.serve_commands())
}

impl Run<'_> {
    fn serve_commands(&mut self) -> Fallible<()> {
        self.roam(Roaming::Reluctantly)?;
        self.fleet.require("the subscribers", |findings| {
            self.workload.find_unsubscribed(&self.fleet.lock().ledger, findings)
        })?;
        self.workload.is_publishing.store(true, Relaxed);
        for line in io::stdin().lines() {
            let line = line?;
            self.fleet.lock().note("run", format_args!("{line}"));
            match line.split_once(' ').unwrap_or((&line, "")) {
                ("settle", "") => self.answer(self.settle()?)?,
                ("finish", "") => return self.answer(self.finish()?),
                ("note", _) => self.flush()?,
                (verb, argument) => {
                    self.follow(verb, argument)?;
                    // All generators have the command before the script goes on.
                    self.roam(Roaming::Freely)?;
                    self.answer(Findings::default())?;
                }
            }
            self.roam(Roaming::Freely)?;
        }
        Err("the input ended before `finish`".into())
    }

    fn roam(&self, roaming: Roaming) -> Fallible<()> {
        self.fleet.steer(|steering| steering.roaming = if self.stays { Roaming::Never } else { roaming })
    }

    /// Carries out a command that changes the clients, or the promises to them.
    fn follow(&mut self, verb: &str, argument: &str) -> Fallible<()> {
        let node = || -> Fallible<usize> {
            let host: IpAddr = argument.parse()?;
            Ok(self
                .nodes
                .iter()
                .position(|node| node.ip() == host)
                .ok_or_else(|| format!("{host} is not in --host"))?)
        };
        let (roster, archive) = (&mut *self.fleet.lock(), self.workload.archive.ok_or("there is no --archive"));
        match (verb, argument) {
            ("drain" | "admit", _) => roster.steering.nodes[node()?].is_drained = verb == "drain",
            ("ready", "on" | "off") => roster.steering.follows_ready = argument == "on",
            ("move", "") => self.stays = false,
            ("archive", "away" | "back") => {
                self.absent = (argument == "away").then_some(archive?);
                roster.order(archive?, if argument == "away" { Order::Leave } else { Order::Come });
            }
            ("bulk", _) => self.workload.bulk_left.store(argument.parse()?, Relaxed),
            ("dropped", _) => roster.ledger.accounts[archive?].may_lack = argument.parse()?,
            ("repeats", "on" | "off") => roster.ledger.allow_repeats(argument == "on"),
            ("forgetful", _) => _ = roster.ledger.forgetful_nodes.insert(node()?),
            ("mindful", _) => _ = roster.ledger.forgetful_nodes.remove(&node()?),
            ("split", "on" | "off") => roster.ledger.is_split = argument == "on",
            ("divided", "") => roster.ledger.is_divided = true,
            ("lost", _) => roster.lose(node()?),
            _ => return Err(format!("unknown command: {verb} {argument}").into()),
        }
        Ok(())
    }

    fn settle(&self) -> Fallible<Findings> {
        self.roam(Roaming::Reluctantly)?;
        let mut findings = self.wait("large messages", |_, findings| {
            (0..self.workload.bulk_left.load(Relaxed)).for_each(|_| findings.stall(|| "one is not published".into()));
        });
        let before = self.fleet.lock().ledger.mark(0..PUBLISHERS);
        findings.merge(self.wait("the clients", |ledger, findings| {
            ledger.find_stalled(&before, findings);
            self.workload.find_unsubscribed(ledger, findings);
        }));
        self.fleet.lock().ledger.excuse_stranded();
        let after = self.fleet.lock().ledger.mark(0..WILLS);
        findings.merge(self.wait("messages", |ledger, findings| ledger.find_missing(&after, self.absent, findings)));
        Ok(findings)
    }

    fn finish(&self) -> Fallible<Findings> {
        let findings = self.settle()?;
        if findings.total() > 0 {
            return Ok(findings);
        }
        self.workload.is_publishing.store(false, Relaxed);
        thread::sleep(QUIET);
        Ok(self.wait("wills", |ledger, findings| ledger.find_missing(&ledger.mark(0..WILLS + 1), None, findings)))
    }

    fn wait(&self, what: &str, check: impl Fn(&Ledger, &mut Findings)) -> Findings {
        self.fleet.wait(what, PROGRESS_LIMIT, |findings| check(&self.fleet.lock().ledger, findings))
    }

    fn flush(&self) -> io::Result<()> {
        self.fleet.lock().history.iter_mut().try_for_each(Write::flush)
    }

    fn answer(&self, mut findings: Findings) -> Fallible<()> {
        self.flush()?;
        let ledger = &self.fleet.lock().ledger;
        findings.merge(ledger.violations());
        let Counts { acknowledged, refused, published, delivered, late, resumed, changes, .. } = ledger.counts;
        let repeated = ledger.repeated();
        println!(
            "{} {acknowledged} acknowledged, {} of them wills, {refused} refused, {published} published; {delivered} deliveries \
             ({repeated} repeated, {late} late); {resumed} sessions resumed; {changes} changes of a subscription",
            if findings.total() == 0 { "ok" } else { "failed" },
            ledger.acknowledged(WILLS),
        );
        if findings.total() == 0 { Ok(()) } else { Err(format!("VIOLATIONS:\n{findings}").into()) }
    }
}
