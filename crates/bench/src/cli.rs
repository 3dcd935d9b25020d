//! Runs the command that the command line names.

mod commands;

use std::fmt::Display;
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::str::FromStr;
use std::time::Duration;

use clap::ArgMatches;
use instruction_count::instructions;
use serde_json::json;

use crate::cluster::{Broker, Needs};
use crate::compare::{self, Comparison, side};
use crate::connections::Target;
use crate::load::{Load, Metrics, RunOptions, Work, figures};
use crate::scenarios::SCENARIOS;
use crate::stream::Layers;
use crate::tool::{self, Kind, Output, Plan};
use crate::wire::{Connect, Version};
use crate::{Fallible, chaos, devices, operations, process, relay, soak, tables, tls, transports};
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
        Some(("relay", m)) => {
            let port = m.get_one::<u16>("port").copied().unwrap_or(1883);
            relay::run(SocketAddr::from(([127, 0, 0, 1], port))).map_err(Into::into)
        }
        Some(("compare", m)) => compare_brokers(m),
        Some(("chaos", m)) => run_chaos(m),
        Some(("devices", m)) => run_devices(m),
        Some(("fleet", m)) => run_fleet(m),
        Some(("fleet-part", _)) => devices::run_generator(),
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
    instructions::run(table, Some(&|report| transports::count(Path::new(release), report)), write)
}

fn text<'m>(m: &'m ArgMatches, name: &str) -> Option<&'m str> {
    m.get_one::<String>(name).map(String::as_str)
}

fn texts(m: &ArgMatches, name: &str) -> Vec<String> {
    m.get_many(name).into_iter().flatten().cloned().collect()
}

/// Parses the values of an option, which have commas between them.
fn list<T: FromStr<Err: Display>>(m: &ArgMatches, name: &str) -> Result<Vec<T>, String> {
    let words = text(m, name).unwrap_or("").split([',', ' ']).filter(|word| !word.is_empty());
    words.map(|word| word.parse().map_err(|e| format!("--{name} {word}: {e}"))).collect()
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
    let addresses = hosts(m, port)?;
    let version = match text(m, "version") {
        Some("3") => Version::V3,
        Some("4") => Version::V4,
        _ => Version::V5,
    };
    let web_path = flag(m, "ws").then(|| text(m, "ws-path").unwrap_or("/mqtt").to_owned());
    let tls = tls.then(|| tls::config(text(m, "cacertfile"), text(m, "certfile"), text(m, "keyfile"))).transpose()?;
    Ok(Target { addresses, version, layers: Layers { tls, web_path }, sources: list(m, "ifaddr")? })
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
    let word = |name| m.try_get_one::<String>(name).ok().flatten().map(String::as_str);
    let (qos, topic) = (word("qos").map_or(Ok(0), str::parse)?, word("topic").unwrap_or("").to_owned());
    let kind = match name {
        "pub" => Kind::Pub {
            topic,
            qos,
            retain: flag(m, "retain"),
            payload: match word("message") {
                Some(message) => message.as_bytes().to_vec(),
                None => vec![b'a'; usize::try_from(number(m, "size"))?],
            },
            every: Duration::from_millis(number(m, "interval_of_msg")),
            limit: Some(number(m, "limit")).filter(|&n| n > 0),
            inflight: number(m, "inflight").max(1),
        },
        "sub" => Kind::Sub { topic, qos },
        _ => Kind::Conn,
    };
    let prefix = match (flag(m, "shortids"), word("prefix")) {
        (true, _) => String::new(),
        (false, Some(prefix)) => prefix.to_owned(),
        (false, None) => format!("{}_bench_{name}_{}_", tool::host_name(), std::process::id()),
    };
    let target = target(m)?;
    let plan = Plan {
        kind,
        count: number(m, "count"),
        first: number(m, "startnumber") + 1,
        connect_every: match number(m, "connrate") {
            0 => Duration::from_millis(number(m, "interval")),
            rate => Duration::from_secs_f64(1.0 / rate as f64),
        },
        login: Connect {
            username: word("username"),
            password: word("password"),
            keep_alive: m.get_one::<u16>("keepalive").copied().unwrap_or(300),
            clean: flag(m, "clean"),
            session_expiry: m.get_one::<u32>("session-expiry").copied().unwrap_or(0),
            ..Connect::new(target.version, &prefix)
        },
        verify: flag(m, "verify"),
        time: Some(number(m, "seconds")).filter(|&n| n > 0).map(Duration::from_secs),
        output: match (word("log_to"), flag(m, "json")) {
            (Some("null"), _) => Output::None,
            (_, true) => Output::Json,
            (_, false) => Output::Text,
        },
    };
    tool::run(target, plan)
}

/// Returns the scenario with this name.
fn scenario(name: &str) -> Fallible<&'static Load> {
    let found = SCENARIOS.iter().find(|scenario| scenario.name == name);
    found.ok_or_else(|| format!("no scenario {name}; `emqx_bench run list` names them").into())
}

/// Returns the options of a load whose broker has no known processes.
fn run_options(m: &ArgMatches, target: Target) -> Fallible<RunOptions> {
    Ok(RunOptions {
        target,
        brokers: Vec::new(),
        dir: text(m, "dir").unwrap_or_default().into(),
        ours: PathBuf::new(),
        is_on_demand: false,
        measure: Duration::try_from_secs_f64(m.get_one::<f64>("secs").copied().unwrap_or(2.0))?,
        payload: usize::try_from(number(m, "size"))?,
        window: number(m, "window").max(2),
        filters: usize::try_from(number(m, "filters"))?.max(1),
        scale: m.get_one::<f64>("scale").copied().unwrap_or(1.0),
    })
}

fn run(m: &ArgMatches) -> Fallible<()> {
    let names = texts(m, "scenario");
    if names == ["list"] {
        for scenario in SCENARIOS {
            println!("{:20} {}", scenario.name, scenario.about);
        }
        return Ok(());
    }
    let target = target(m)?;
    let mut brokers: Vec<u32> = list(m, "pid")?;
    if brokers.is_empty() {
        let local = target.addresses.iter().filter(|address| address.ip().is_loopback());
        brokers.extend(local.filter_map(|address| process::listener(address.port())));
    }
    let options = RunOptions { brokers, ..run_options(m, target)? };
    // Without names, scenarios are skipped that this target does not support.
    let fits = |scenario: &&Load| match scenario.setup.needs {
        _ if scenario.setup.nodes > 1 => options.target.addresses.len() > 1,
        Needs::Tls => options.target.layers.tls.is_some(),
        Needs::WebSocket => options.target.layers.web_path.is_some(),
        needs => matches!(needs, Needs::Plain | Needs::Memory),
    };
    let named = names.iter().map(|name| scenario(name)).collect::<Fallible<Vec<_>>>()?;
    for scenario in if named.is_empty() { SCENARIOS.iter().filter(fits).collect() } else { named } {
        let Work::Clients(run) = scenario.work else {
            return Err(format!("{} starts its own nodes", scenario.name).into());
        };
        print(scenario, &run(&options).map_err(|e| format!("{}: {e}", scenario.name))?, flag(m, "json"));
    }
    Ok(())
}

fn print(scenario: &Load, metrics: &Metrics, as_json: bool) {
    if as_json {
        println!("{}", json!({ "scenario": scenario.name, "figures": figures(metrics) }));
        return;
    }
    println!("{} ({})", scenario.name, scenario.about);
    for (name, value) in metrics {
        println!("  {name:28} {value:14.2}");
    }
}

fn hosts(m: &ArgMatches, port: u16) -> Fallible<Vec<SocketAddr>> {
    text(m, "host").unwrap_or_default().split(',').map(|host| resolve(host, port)).collect()
}

fn run_devices(m: &ArgMatches) -> Fallible<()> {
    let plan = operations::Plan {
        prefix: text(m, "prefix").map_or_else(|| format!("device{}", std::process::id()), str::to_owned),
        connected: number(m, "count").try_into()?,
        absent: number(m, "absent").try_into()?,
        rate: number(m, "rate").try_into()?,
        ..operations::Plan::default()
    };
    operations::follow_input(&plan, hosts(m, 1883)?, Duration::from_secs(number(m, "patience")))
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
        nodes: hosts(m, 1883)?,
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

fn path(m: &ArgMatches, name: &str) -> Result<PathBuf, String> {
    let path = text(m, name).unwrap_or_default();
    std::fs::canonicalize(path).map_err(|e| format!("--{name} {path}: {e}"))
}

/// The option names the program `emqx`, or its installation.
fn program(m: &ArgMatches, name: &str) -> Result<PathBuf, String> {
    path(m, name).map(|path| if path.is_dir() { path.join("bin/emqx") } else { path })
}

fn compare_brokers(m: &ArgMatches) -> Fallible<()> {
    if flag(m, "list") {
        tables::all().for_each(|load| println!("{:22} {:22} {}", load.table, load.name, load.about));
        return Ok(());
    }
    let comparison = comparison(m)?;
    let [load, broker] = &texts(m, "side")[..] else { return compare::run(&comparison) };
    let broker = comparison.brokers.iter().find(|it| it.name == *broker).ok_or("no such broker")?;
    side::serve(&comparison, tables::named(load)?, broker);
    Ok(())
}

fn comparison(m: &ArgMatches) -> Fallible<Comparison> {
    let chosen = |option| -> Fallible<Vec<&Load>> {
        Ok(list::<String>(m, option)?.iter().map(|word| tables::chosen(word)).collect::<Fallible<Vec<_>>>()?.concat())
    };
    let (mut loads, skipped, brokers) = (chosen("only")?, chosen("skip")?, brokers(m)?);
    loads.retain(|load| skipped.iter().all(|other| other.name != load.name));
    let ours = brokers.last().ok_or("nothing to compare: name --ours DIR, --peer mosquitto, or both")?.program.clone();
    let nobody = Target { addresses: Vec::new(), version: Version::V4, layers: Layers::default(), sources: Vec::new() };
    Ok(Comparison {
        brokers,
        loads,
        rounds: m.get_one::<u64>("rounds").map(|&count| count as usize),
        limit: Duration::from_secs(number(m, "limit")),
        secs: m.get_one("secs").copied(),
        broker_core: text(m, "broker-core").unwrap_or("0").to_owned(),
        load_core: text(m, "load-core").unwrap_or("1").to_owned(),
        options: RunOptions {
            dir: path(m, "dir")?,
            ours,
            is_on_demand: m.contains_id("side"),
            ..run_options(m, nobody)?
        },
        out: text(m, "out").map(Into::into),
        is_update: flag(m, "update"),
    })
}

/// Returns the peers, and then our own broker.
fn brokers(m: &ArgMatches) -> Fallible<Vec<Broker>> {
    let mut brokers = texts(m, "peer").iter().map(|word| Broker::peer(word)).collect::<Fallible<Vec<_>>>()?;
    if let Some(path) = text(m, "ours") {
        brokers.push(Broker { overrides: texts(m, "set").join("\n"), ..Broker::ours(Path::new(path))? });
    }
    // Two builds of one broker need different names.
    for at in 0..brokers.len() {
        while brokers[..at].iter().any(|other| other.name == brokers[at].name) {
            brokers[at].name.push('′');
        }
    }
    Ok(brokers)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::{await_packets, open};
    use crate::fleet::ClientSpec;
    use crate::wire::{Packet, subscribe};

    /// Runs each of these loads once. It fails if a message, a topic or a figure is missing.
    fn measure_briefly(only: &str, skip: &str) {
        // The tests of the workspace build this program. Their own are in `build/PACKAGE/HASH/out/` beside it.
        let program = std::env::current_exe().unwrap().ancestors().nth(5).unwrap().join("emqx");
        let line = format!("emqx_bench compare --scale 0.005 --secs 0.1 --only={only} --skip={skip} --ours");
        let m = command().try_get_matches_from(line.split(' ').chain(program.to_str())).unwrap();
        let comparison = comparison(m.subcommand_matches("compare").unwrap()).unwrap();
        for load in &comparison.loads {
            let outcome = side::measure(&comparison, load, &comparison.brokers[0]);
            outcome.and_then(|metrics| side::check(load, &metrics)).unwrap_or_else(|e| panic!("{}: {e}", load.name));
        }
    }

    #[test]
    fn the_views_are_measured_at_a_small_size() {
        measure_briefly("views", "");
    }

    #[test]
    fn the_ways_to_publish_and_save_are_measured_at_a_small_size() {
        measure_briefly("million/stream,million/publish", "");
    }

    #[test]
    fn streams_are_measured_at_a_small_size() {
        measure_briefly("streams", "");
    }

    #[test]
    fn rules_and_routes_are_measured_at_a_small_size() {
        measure_briefly("rules,routes", "rule-web,counted-json,counted-protobuf,counted-cbor,counted-paths");
    }

    #[test]
    fn gateways_and_tenants_are_measured_at_a_small_size() {
        measure_briefly("gateways,tenants", "");
    }

    #[test]
    fn durable_sessions_are_measured_at_a_small_size() {
        measure_briefly("rate-one,fail-over-leader,size-small,durable/million", "");
    }

    #[test]
    fn pub_sends_its_last_message_and_keeps_its_size_with_a_numbered_topic() {
        let listener = mio::net::TcpListener::bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = listener.local_addr().unwrap();
        std::thread::spawn(|| relay::serve(listener));
        let mut subscriber = open(address, &ClientSpec::clean("subscriber".into())).unwrap();
        subscribe(&mut subscriber.out, Version::V4, 1, &["t/+"], 0);
        await_packets(&mut subscriber, 1, |packet| matches!(packet, Packet::SubAck { .. })).unwrap();
        let line = format!("emqx_bench pub -V 4 -h {address} -c 1 -t t/%s -I 1 -L 3 -s 100 --verify");
        let m = command().try_get_matches_from(line.split(' ')).unwrap();
        tool("pub", m.subcommand_matches("pub").unwrap()).unwrap();
        let is_whole = |packet: &Packet<'_>| matches!(packet, Packet::Publish { payload, .. } if payload.len() == 100);
        await_packets(&mut subscriber, 3, is_whole).unwrap();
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
        let refused = scenario("nothing").err().unwrap().to_string();
        assert!(refused.contains("nothing"), "{refused}");
        assert!(SCENARIOS.iter().all(|scenario| matches!(scenario.work, Work::Clients(_))));
    }
}
