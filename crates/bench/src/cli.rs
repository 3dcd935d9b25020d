//! Runs the command that the command line names.

mod commands;

use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::ArgMatches;
use instruction_count::instructions;
use serde_json::json;

use crate::connections::Target;
use crate::scenarios::{Metrics, Needs, RunOptions, SCENARIOS, Scenario, await_request, figures, named};
use crate::stream::Layers;
use crate::tool::{self, Kind, Login, Output, Plan};
use crate::wire::Version;
use crate::{
    Fallible, chaos, compare, devices, durable, gateways, operations, process, relay, rules, shipped, sinks, soak,
    streams, tables, tenants, tls, transports, views,
};
use commands::command;

/// Runs the program.
pub fn main() -> ExitCode {
    let matches = command().get_matches();
    process::raise_files_max();
    let outcome = match matches.subcommand() {
        Some(("run", m)) => run(m),
        Some(("guard", m)) => match text(m, "work") {
            Some(name) => instructions::work(name),
            None => count_instructions(m),
        },
        Some(("tables", m)) => match text(m, "work") {
            Some(work) => tables::work(work),
            None => tables::run(number(m, "filters") as usize),
        },
        Some(("relay", m)) => {
            let port = m.get_one::<u16>("port").copied().unwrap_or(1883);
            relay::run(SocketAddr::from(([127, 0, 0, 1], port))).map_err(Into::into)
        }
        Some(("compare", m)) => compare_brokers(m),
        Some(("chaos", m)) => run_chaos(m),
        Some(("durable", m)) => run_parts(m, durable::PARTS),
        Some(("shipped", m)) => run_shipped(m),
        Some(("operations", m)) => run_parts(m, operations::PARTS),
        Some(("devices", m)) => run_devices(m),
        Some(("fleet", m)) => run_fleet(m),
        Some(("fleet-part", _)) => devices::run_generator(),
        Some(("sinks", m)) => run_parts(m, sinks::PARTS),
        Some(("gateways", m)) => run_parts(m, gateways::PARTS),
        Some(("tenants", m)) => run_parts(m, tenants::PARTS),
        Some(("streams", m)) => run_parts(m, streams::PARTS),
        Some(("views", m)) => run_parts(m, views::PARTS),
        Some(("rules", m)) => run_parts(m, rules::PARTS),
        Some((name, m)) => tool(name, m),
        None => Ok(()),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            eprintln!("{e}");
            ExitCode::FAILURE
        }
    }
}

fn count_instructions(m: &ArgMatches) -> Fallible<()> {
    let (table, write) = (Path::new(text(m, "table").unwrap_or_default()), flag(m, "write"));
    let Some(release) = text(m, "ours") else { return instructions::run(table, None, write) };
    instructions::run(table, Some(&|report| transports::count(&Path::new(release).join("bin/emqx"), report)), write)
}

fn text<'m>(m: &'m ArgMatches, name: &str) -> Option<&'m str> {
    m.get_one::<String>(name).map(String::as_str)
}

fn texts(m: &ArgMatches, name: &str) -> Vec<String> {
    m.get_many(name).into_iter().flatten().cloned().collect()
}

fn number(m: &ArgMatches, name: &str) -> u64 {
    m.get_one::<u64>(name).copied().unwrap_or(0)
}

fn flag(m: &ArgMatches, name: &str) -> bool {
    m.get_one::<bool>(name).copied().unwrap_or(false)
}

fn target(m: &ArgMatches) -> Fallible<Target> {
    let tls = flag(m, "ssl");
    let port = m.get_one::<u16>("port").copied().unwrap_or(if tls { 8883 } else { 1883 });
    let mut addresses = Vec::new();
    for host in text(m, "host").unwrap_or("localhost").split(',') {
        addresses.push(resolve(host, port)?);
    }
    let version = match text(m, "version") {
        Some("3") => Version::V3,
        Some("4") => Version::V4,
        _ => Version::V5,
    };
    let mut sources = Vec::new();
    for word in text(m, "ifaddr").unwrap_or("").split(',').filter(|word| !word.is_empty()) {
        sources.push(word.parse::<IpAddr>().map_err(|e| format!("--ifaddr {word}: {e}"))?);
    }
    let web_path = flag(m, "ws").then(|| text(m, "ws-path").unwrap_or("/mqtt").to_owned());
    let tls = match tls {
        true => Some(tls::config(text(m, "cacertfile"), text(m, "certfile"), text(m, "keyfile"))?),
        false => None,
    };
    Ok(Target { addresses, version, layers: Layers { tls, web_path }, sources })
}

/// Resolves `HOST` or `HOST:PORT`. Prefers IPv4 addresses.
fn resolve(host: &str, port: u16) -> Fallible<SocketAddr> {
    let (host, port) = match host.split_once(':') {
        Some((name, own)) if !own.contains(':') => (name, own.parse().map_err(|e| format!("{host}: {e}"))?),
        _ => (host, port),
    };
    let mut addresses: Vec<SocketAddr> = (host, port).to_socket_addrs().map_err(|e| format!("{host}: {e}"))?.collect();
    addresses.sort_by_key(SocketAddr::is_ipv6);
    Ok(*addresses.first().ok_or_else(|| format!("{host} has no address"))?)
}

fn tool(name: &str, m: &ArgMatches) -> Fallible<()> {
    let word = |name| if m.try_contains_id(name).unwrap_or(false) { text(m, name) } else { None };
    let count = |name| if m.try_contains_id(name).unwrap_or(false) { number(m, name) } else { 0 };
    let qos = word("qos").and_then(|q| q.parse().ok()).unwrap_or(0);
    let topic = word("topic").unwrap_or("").to_owned();
    let kind = match name {
        "pub" => Kind::Pub {
            topic,
            qos,
            retain: flag(m, "retain"),
            payload: match word("message") {
                Some(message) => message.as_bytes().to_vec(),
                None => vec![b'a'; usize::try_from(count("size"))?],
            },
            every: Duration::from_millis(count("interval_of_msg")),
            limit: Some(count("limit")).filter(|&n| n > 0),
            inflight: count("inflight").max(1),
        },
        "sub" => Kind::Sub { topic, qos },
        _ => Kind::Conn,
    };
    let rate = number(m, "connrate");
    let plan = Plan {
        kind,
        count: number(m, "count"),
        first: number(m, "startnumber") + 1,
        connect_every: match rate {
            0 => Duration::from_millis(number(m, "interval")),
            rate => Duration::from_secs_f64(1.0 / rate as f64),
        },
        login: Login {
            username: word("username").map(str::to_owned),
            password: word("password").map(str::to_owned),
            keep_alive: m.get_one::<u16>("keepalive").copied().unwrap_or(300),
            clean: flag(m, "clean"),
            expiry: m.get_one::<u32>("session-expiry").copied().unwrap_or(0),
            prefix: match (flag(m, "shortids"), word("prefix")) {
                (true, _) => String::new(),
                (false, Some(prefix)) => prefix.to_owned(),
                (false, None) => format!("{}_bench_{name}_{}_", tool::host_name(), std::process::id()),
            },
        },
        verify: flag(m, "verify"),
        time: Some(number(m, "seconds")).filter(|&n| n > 0).map(Duration::from_secs),
        output: match (word("log_to"), flag(m, "json")) {
            (Some("null"), _) => Output::None,
            (_, true) => Output::Json,
            (_, false) => Output::Text,
        },
    };
    tool::run(target(m)?, plan)
}

/// Returns the scenarios with these names, or all scenarios without names.
pub fn chosen(names: &[String]) -> Fallible<Vec<&'static Scenario>> {
    if names.is_empty() {
        return Ok(SCENARIOS.iter().collect());
    }
    names.iter().map(|name| named(name)).collect()
}

fn run(m: &ArgMatches) -> Fallible<()> {
    let names: Vec<String> = m.get_many("scenario").into_iter().flatten().cloned().collect();
    if names == ["list"] {
        for scenario in SCENARIOS {
            println!("{:20} {}", scenario.name, scenario.about);
        }
        return Ok(());
    }
    let target = target(m)?;
    let mut brokers = Vec::new();
    for word in text(m, "pid").unwrap_or("").split(',').filter(|word| !word.is_empty()) {
        brokers.push(word.parse::<u32>().map_err(|e| format!("--pid {word}: {e}"))?);
    }
    if brokers.is_empty() {
        let local = target.addresses.iter().filter(|address| address.ip().is_loopback());
        brokers.extend(local.filter_map(|address| process::listener(address.port())));
    }
    let options = RunOptions {
        target,
        brokers,
        dir: text(m, "dir").unwrap_or_default().into(),
        is_on_demand: flag(m, "on-demand"),
        measure: Duration::try_from_secs_f64(m.get_one::<f64>("secs").copied().unwrap_or(2.0))?,
        payload: usize::try_from(number(m, "size"))?,
        window: number(m, "window").max(2),
        filters: usize::try_from(number(m, "filters"))?.max(1),
        scale: m.get_one::<f64>("scale").copied().unwrap_or(1.0),
    };
    // Without names, scenarios are skipped that this target does not support.
    let fits = |scenario: &&Scenario| match scenario.needs {
        Needs::Plain | Needs::Memory => true,
        Needs::Tls => options.target.layers.tls.is_some(),
        Needs::WebSocket => options.target.layers.web_path.is_some(),
        Needs::TwoNodes | Needs::Cluster | Needs::Hosts => options.target.addresses.len() > 1,
        Needs::Login | Needs::ReadCheck | Needs::Quorum | Needs::TwoCores => false,
    };
    if options.is_on_demand && !await_request()? {
        return Ok(());
    }
    let all = names.is_empty();
    for scenario in chosen(&names)?.into_iter().filter(|scenario| !all || fits(scenario)) {
        let metrics = (scenario.run)(&options).map_err(|e| format!("{}: {e}", scenario.name))?;
        print(scenario, &metrics, flag(m, "json"));
    }
    Ok(())
}

fn print(scenario: &Scenario, metrics: &Metrics, as_json: bool) {
    if as_json {
        println!("{}", json!({ "scenario": scenario.name, "figures": figures(metrics) }));
        return;
    }
    println!("{} ({})", scenario.name, scenario.about);
    for (name, value) in metrics {
        println!("  {name:28} {value:14.2}");
    }
}

fn hosts(m: &ArgMatches) -> Fallible<Vec<SocketAddr>> {
    text(m, "host").unwrap_or_default().split(',').map(|host| resolve(host, 1883)).collect()
}

fn run_devices(m: &ArgMatches) -> Fallible<()> {
    let plan = operations::Plan {
        prefix: text(m, "prefix").map_or_else(|| format!("device{}", std::process::id()), str::to_owned),
        connected: number(m, "count").try_into()?,
        absent: number(m, "absent").try_into()?,
        rate: number(m, "rate").try_into()?,
        ..operations::Plan::default()
    };
    operations::follow_input(&plan, hosts(m)?, Duration::from_secs(number(m, "patience")))
}

fn run_fleet(m: &ArgMatches) -> Fallible<()> {
    soak::run(&soak::Plan {
        devices: number(m, "devices").try_into()?,
        length: Duration::from_secs(60 * number(m, "minutes")),
        interval: Duration::from_secs(number(m, "interval")),
        old: program(m, "old")?,
        new: program(m, "new")?,
        settings: texts(m, "set"),
        dir: path(m, "dir")?,
        out: text(m, "out").unwrap_or_default().into(),
    })
}

fn run_chaos(m: &ArgMatches) -> Fallible<()> {
    chaos::run(&chaos::Options {
        nodes: hosts(m)?,
        seed: number(m, "seed"),
        rate: number(m, "rate"),
        sink: text(m, "sink").map(|host| resolve(host, 5432)).transpose()?,
        has_ballast: flag(m, "ballast"),
        has_archive: flag(m, "archive"),
        follows_ready: flag(m, "ready"),
        stays: flag(m, "stay"),
        history: Path::new(text(m, "history").unwrap_or_default()),
    })
}

fn run_parts(m: &ArgMatches, all: &[(&str, durable::Part)]) -> Fallible<()> {
    durable::run(&part_options(m)?, all, &texts(m, "parts"))
}

fn run_shipped(m: &ArgMatches) -> Fallible<()> {
    shipped::run(&part_options(m)?, &texts(m, "set"), &texts(m, "parts"))
}

fn path(m: &ArgMatches, name: &str) -> Result<PathBuf, String> {
    let path = text(m, name).unwrap_or_default();
    std::fs::canonicalize(path).map_err(|e| format!("--{name} {path}: {e}"))
}

/// The option names the program `emqx`, or its installation.
fn program(m: &ArgMatches, name: &str) -> Result<PathBuf, String> {
    path(m, name).map(|path| if path.is_dir() { path.join("bin/emqx") } else { path })
}

fn part_options(m: &ArgMatches) -> Fallible<durable::Options> {
    Ok(durable::Options {
        ours: program(m, "ours")?,
        against: text(m, "against").map(|_| program(m, "against")).transpose()?,
        rounds: number(m, "rounds"),
        backlog_bytes: number(m, "backlog") * 1_000_000,
        peers: texts(m, "peer"),
        dir: path(m, "dir")?,
        measure: Duration::try_from_secs_f64(m.get_one("secs").copied().unwrap_or(2.0))?,
        payload_bytes: usize::try_from(number(m, "size"))?,
        windows: m.get_many("windows").into_iter().flatten().copied().collect(),
        scale: m.get_one("scale").copied().unwrap_or(1.0),
    })
}

fn compare_brokers(m: &ArgMatches) -> Fallible<()> {
    let names = |option| text(m, option).unwrap_or("").split([',', ' ']).filter(|word| !word.is_empty());
    let mut scenarios = chosen(&names("only").map(str::to_owned).collect::<Vec<_>>())?;
    for name in names("skip") {
        let skipped = named(name)?;
        scenarios.retain(|scenario| scenario.name != skipped.name);
    }
    let dir = text(m, "dir").unwrap_or_default();
    let fractions = ["secs", "scale"].map(|name| (name, m.get_one::<f64>(name).unwrap_or(&1.0).to_string()));
    let counts = ["size", "window", "filters"].map(|name| (name, number(m, name).to_string()));
    compare::run(&compare::Comparison {
        ours: text(m, "ours").map(Into::into),
        peers: texts(m, "peer"),
        scenarios,
        rounds: match m.get_one::<u64>("rounds") {
            Some(&count) => compare::Rounds::Exactly(count.try_into()?),
            None => compare::Rounds::UntilSettled(Duration::from_secs(number(m, "limit"))),
        },
        placement: compare::Placement {
            broker_core: text(m, "broker-core").unwrap_or("0").to_owned(),
            load_core: text(m, "load-core").unwrap_or("1").to_owned(),
            dir: std::fs::canonicalize(dir).map_err(|e| format!("--dir {dir}: {e}"))?,
            sizes: fractions.into_iter().chain(counts).collect(),
        },
        out: text(m, "out").map(Into::into),
        is_update: flag(m, "update"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The tests of the workspace build this program. Their own are in `build/PACKAGE/HASH/out/` beside it.
    fn broker() -> std::path::PathBuf {
        std::env::current_exe().unwrap().ancestors().nth(5).unwrap().join("emqx")
    }

    /// Each part fails if a message or a topic is missing.
    #[test]
    fn the_views_are_measured_at_a_small_size() {
        let program = broker();
        let words = "emqx_bench views --scale 0.005 --rounds 1 --ours".split(' ').chain(program.to_str());
        let m = command().try_get_matches_from(words).unwrap();
        run_parts(m.subcommand_matches("views").unwrap(), views::PARTS).unwrap();
    }

    #[test]
    fn streams_are_measured_at_a_small_size() {
        let program = broker();
        let words = "emqx_bench streams --scale 0.005 --rounds 1 --ours".split(' ').chain(program.to_str());
        let m = command().try_get_matches_from(words).unwrap();
        run_parts(m.subcommand_matches("streams").unwrap(), streams::PARTS).unwrap();
    }

    #[test]
    fn options_of_emqtt_bench_are_accepted() {
        command().debug_assert();
        let line = "emqx_bench pub -c 100 -I 10 -t bench/%i -s 256 -q 1 -h 10.0.0.1 -p 1884 -C false -S -n 5 -L 9 -r";
        let m = command().try_get_matches_from(line.split(' ')).unwrap();
        let (name, m) = m.subcommand().unwrap();
        assert_eq!(name, "pub");
        assert_eq!((number(m, "count"), number(m, "interval_of_msg"), number(m, "startnumber")), (100, 10, 5));
        assert_eq!(
            (text(m, "host"), text(m, "topic"), text(m, "qos")),
            (Some("10.0.0.1"), Some("bench/%i"), Some("1"))
        );
        assert!(!flag(m, "clean") && flag(m, "ssl") && flag(m, "retain"));
        assert!(command().try_get_matches_from(["emqx_bench", "sub"]).is_err(), "a topic is required");
    }

    #[test]
    fn an_unknown_scenario_is_an_error_with_its_name() {
        let refused = chosen(&["nothing".to_owned()]).err().unwrap().to_string();
        assert!(refused.contains("nothing"), "{refused}");
        assert_eq!(chosen(&[]).unwrap().len(), SCENARIOS.len());
    }
}
