//! Faults of the simulation: the kinds that a run may have, and the injection of single ones.

use rand::RngExt;
use rand::rngs::StdRng;

use crate::network::Conditions;
use crate::world::World;

/// Kinds of faults that a run may have. With fewer kinds the checks can be stricter, so they find more.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FaultKinds {
    /// Segments are lost or slow, and streams break.
    pub network: bool,
    /// The network is cut.
    pub cuts: bool,
    /// Nodes stop, crash and lose power.
    pub crashes: bool,
    /// Processes pause.
    pub pauses: bool,
    /// Clocks jump.
    pub clocks: bool,
    /// Clients lose their connections.
    pub clients: bool,
    /// Nodes leave and join.
    pub churn: bool,
}

impl FaultKinds {
    /// Nodes and network have no faults.
    pub const NONE: FaultKinds = FaultKinds {
        network: false,
        cuts: false,
        crashes: false,
        pauses: false,
        clocks: false,
        clients: true,
        churn: false,
    };

    /// Draws the kinds for a run.
    pub fn choose(rng: &mut StdRng) -> FaultKinds {
        let none = FaultKinds::NONE;
        match rng.random_range(0..10) {
            0 | 1 => none,
            2 => FaultKinds { network: true, ..none },
            3 => FaultKinds { cuts: true, ..none },
            4 => FaultKinds { crashes: true, ..none },
            5 => FaultKinds { pauses: true, clocks: true, ..none },
            6 => FaultKinds { churn: true, ..none },
            _ => FaultKinds {
                network: rng.random(),
                cuts: true,
                crashes: rng.random(),
                pauses: rng.random(),
                clocks: rng.random(),
                clients: true,
                churn: rng.random_range(0..4) == 0,
            },
        }
    }

    /// True if nodes and network have no faults.
    fn is_quiet(self) -> bool {
        !(self.network || self.cuts || self.crashes || self.pauses || self.clocks || self.churn)
    }
}

/// Injects a random fault, or ends one.
pub fn inject(world: &mut World) {
    let kinds = world.fault_kinds;
    if kinds.is_quiet() {
        return;
    }
    let hosts = world.hosts.len();
    let (a, b) = (world.rng.random_range(0..hosts), world.rng.random_range(0..hosts));
    let fault = world.rng.random_range(0..14);
    world.oracle.counts.faults += 1;
    match fault {
        0 if kinds.network => {
            let delay = [(1, 3), (1, 40), (20, 60), (50, 200)][world.rng.random_range(0..4)];
            let loss = [0, 20, 100][world.rng.random_range(0..3)];
            world.disturb(format!("network: {delay:?} ms, {loss} of 1000 lost"));
            world.network.conditions = Conditions { delay, loss };
        }
        1 if kinds.network => {
            world.disturb(format!("streams of n{a} break"));
            world.break_streams_between(|x, y| x == a || y == a);
        }
        2 if kinds.cuts && a != b => {
            world.disturb(format!("cut between n{a} and n{b}"));
            world.network.cuts.extend([(a, b), (b, a)]);
        }
        3 if kinds.cuts && a != b => {
            world.disturb(format!("cut from n{a} to n{b}"));
            world.network.cuts.insert((a, b));
        }
        4 if kinds.cuts => {
            let side = world.rng.random_range(1..(1u32 << hosts) - 1);
            world.disturb(format!("cut: sides {side:b}"));
            let in_side = |n: usize| side & (1 << n) != 0;
            let all = (0..hosts).flat_map(|x| (0..hosts).map(move |y| (x, y)));
            world.network.cuts.extend(all.filter(|(x, y)| in_side(*x) != in_side(*y)));
        }
        5 | 6 if kinds.cuts => world.end_cuts(),
        7 if kinds.crashes => world.crash(a, false),
        8 if kinds.crashes => world.crash(a, true),
        9 if kinds.crashes => world.stop(a),
        10 | 11 if kinds.crashes => world.start(a),
        12 if kinds.pauses => {
            let ms = world.rng.random_range(50..6_000);
            world.pause(a, ms);
        }
        13 if kinds.clocks => {
            let ahead = world.rng.random_range(0..100_000);
            world.disturb(format!("the clock of n{a} jumps to {ahead} ms ahead"));
            world.hosts[a].skew = ahead;
        }
        0..5 if kinds.churn => world.churn(a, b),
        _ => {}
    }
}

/// Ends all faults: the network is good and whole, and every node runs.
pub fn end_all(world: &mut World) {
    world.disturb("no more faults".into());
    world.network.conditions = Conditions::GOOD;
    world.end_cuts();
    for host in 0..world.hosts.len() {
        world.start(host);
    }
}
