//! Measures the gateways. Each protocol has a node of its own, and an MQTT client subscribes to all its devices.

mod device;
mod fleet;
mod loss;

use std::time::Duration;

use crate::durable::{Cluster, Options, PUBLISHES, Part, Setup, median};
use crate::{Fallible, process, rules};
use device::{Delivery, Protocol};
use fleet::{Fleet, Gateway, Sample};

pub(crate) const PARTS: &[(&str, Part)] =
    &[("cpu", cpu), ("idle", idle), ("loss", loss::run), ("instructions", instructions)];

/// Messages in a second, of all devices.
const RATES: [u64; 3] = [500, 5_000, 20_000];
/// Devices that log in side by side.
const GROUP: usize = 200;
/// A node returns its freed memory every 5 s.
const SETTLING: Duration = Duration::from_secs(6);

fn cpu(options: &Options) -> Fallible<()> {
    let start = |protocol| Fleet::start(options, protocol, options.scaled(2_000));
    let mut fleets = Protocol::ALL.into_iter().map(start).collect::<Fallible<Vec<_>>>()?;
    println!("CPU time for a single message, and messages per CPU-second in relation to MQTT over TCP (goal 0.7):");
    for rate in RATES.map(|rate| options.scaled(rate as usize) as u64) {
        for delivery in [Delivery::Unconfirmed, Delivery::Confirmed] {
            let round = |_| fleets.iter_mut().map(|fleet| fleet.send(delivery, rate, options.measure)).collect();
            let rounds = (0..=options.rounds).map(round).collect::<Fallible<Vec<Vec<Sample>>>>()?;
            // The first round warms up.
            let rounds = || rounds[1..].iter();
            print!(
                "- {rate} a second, {}: MQTT {:.1}µs",
                delivery.name(),
                median(rounds().map(|all| all[0].cpu_micros))
            );
            for (at, protocol) in Protocol::ALL.iter().enumerate().skip(1) {
                print!(
                    "; {} {:.2}",
                    protocol.name(),
                    median(rounds().map(|all| all[0].cpu_micros / all[at].cpu_micros))
                );
            }
            print!("\n  - latency in ms, p50 and p99");
            for (at, protocol) in Protocol::ALL.iter().enumerate() {
                let ms = |share| median(rounds().map(|all| all[at].latency.quantile(share).as_secs_f64() * 1e3));
                print!("; {} {:.2}, {:.2}", protocol.name(), ms(0.5), ms(0.99));
            }
            println!();
        }
    }
    Ok(())
}

fn idle(options: &Options) -> Fallible<()> {
    let count = options.scaled(100_000);
    // With a second shard the node has a table of routes too.
    let setup = Setup { settings: "node.shards = 2\nacl_nomatch = allow\n", ..fleet::setup(options) };
    println!("Bytes for each of {count} idle devices with one subscription (goal 1500):");
    for protocol in Protocol::UDP {
        let gateway = Gateway::start(options, &setup, protocol, &[])?;
        let before = process::anonymous(gateway.pid())?;
        // The node does not notice that the sockets close.
        for first in (0..count).step_by(GROUP) {
            gateway.log_in(first..count.min(first + GROUP))?;
        }
        std::thread::sleep(SETTLING.mul_f64(options.scale.min(1.0)));
        let bytes = process::anonymous(gateway.pid())?.saturating_sub(before) / count as u64;
        gateway.expect_subscriptions(count)?;
        println!("- {}: {bytes}", protocol.name());
    }
    Ok(())
}

fn instructions(options: &Options) -> Fallible<()> {
    let count_all = |program, loaded: &[Protocol]| -> Fallible<Vec<f64>> {
        let cluster = Cluster::start(options, &Setup { program, is_counted: true, ..rules::setup(options) })?;
        for protocol in loaded {
            fleet::load(&cluster, *protocol, &[])?;
        }
        rules::count_publishes(options, &cluster)
    };
    let base = options.against.as_ref().unwrap_or(&options.ours);
    println!("Instructions for MQTT in user space, in relation to {} without gateways (goal 1.01):", base.display());
    let (base, off) = (count_all(base.clone(), &[])?, count_all(options.ours.clone(), &[])?);
    let on = count_all(options.ours.clone(), &Protocol::ALL)?;
    for (at, (name, ..)) in PUBLISHES.iter().enumerate() {
        println!(
            "- {name}: {:.0}; gateways off {:.3}; all loaded {:.3}",
            base[at],
            off[at] / base[at],
            on[at] / base[at]
        );
    }
    Ok(())
}
