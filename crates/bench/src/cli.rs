//! The command line. `conn`, `pub` and `sub` have the options of emqtt-bench.

use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use serde_json::{Map, Value, json};

use crate::connections::Target;
use crate::scenarios::{Metrics, Needs, RunOptions, SCENARIOS, Scenario};
use crate::stream::Layers;
use crate::tool::{self, Kind, Login, Output, Plan};
use crate::wire::Version;
use crate::{
    Fallible, chaos, compare, durable, guard, operations, process, relay, rules, sinks, tables, tls,
};

fn option(long: &'static str, short: Option<char>, default: &'static str, help: &'static str) -> Arg {
    let arg = Arg::new(long).long(long).help(help).action(ArgAction::Set);
    let arg = if default.is_empty() { arg } else { arg.default_value(default) };
    match short {
        Some(short) => arg.short(short),
        None => arg,
    }
}

/// An option with an optional value: `--clean`, `--clean true`, `-C false`.
fn switch(long: &'static str, short: Option<char>, default: &'static str, help: &'static str) -> Arg {
    option(long, short, default, help)
        .value_parser(value_parser!(bool))
        .num_args(0..=1)
        .default_missing_value("true")
}

fn number_option(arg: Arg) -> Arg {
    arg.value_parser(value_parser!(u64))
}

/// Adds the options of all commands that connect to a broker.
fn broker_options(command: Command, version: &'static str) -> Command {
    command
        .disable_help_flag(true)
        .arg(Arg::new("help").long("help").action(ArgAction::Help).help("this help"))
        .arg(option(
            "host",
            Some('h'),
            "localhost",
            "host names or addresses, HOST or HOST:PORT, with commas between",
        ))
        .arg(
            option("port", Some('p'), "", "the broker's port [default: 1883, 8883 with TLS]")
                .value_parser(value_parser!(u16)),
        )
        .arg(
            option("version", Some('V'), version, "MQTT version: 3 (3.1), 4 (3.1.1), 5")
                .value_parser(["3", "4", "5"]),
        )
        .arg(switch("ssl", Some('S'), "false", "TLS"))
        .arg(switch("ws", None, "false", "WebSocket"))
        .arg(option("ws-path", None, "/mqtt", "path of the WebSocket"))
        .arg(option("cacertfile", None, "", "trust this CA only; without it any certificate is accepted"))
        .arg(option("certfile", None, "", "client certificate, PEM"))
        .arg(option("keyfile", None, "", "client key, PEM"))
        .arg(option("ifaddr", None, "", "own addresses, with commas between, used in turn"))
        .arg(switch("json", None, "false", "one JSON object a line"))
}

fn client_options(command: Command) -> Command {
    broker_options(command, "5")
        .arg(number_option(option("count", Some('c'), "200", "how many clients")))
        .arg(number_option(option("startnumber", Some('n'), "0", "their first number, less one")))
        .arg(number_option(option("interval", Some('i'), "10", "milliseconds between two connects")))
        .arg(number_option(option("connrate", Some('R'), "0", "connects per second, instead of --interval")))
        .arg(option("username", Some('u'), "", "user name; %i and %c are replaced"))
        .arg(option("password", Some('P'), "", "password"))
        .arg(option("keepalive", Some('k'), "300", "keep alive in seconds").value_parser(value_parser!(u16)))
        .arg(switch("clean", Some('C'), "true", "clean session, clean start"))
        .arg(
            option("session-expiry", Some('x'), "0", "session expiry in seconds (version 5)")
                .value_parser(value_parser!(u32)),
        )
        .arg(option("prefix", None, "", "client ids are PREFIX and the number"))
        .arg(switch("lowmem", Some('l'), "false", "without effect: memory is low already"))
        .arg(option("log_to", None, "console", "console or null").value_parser(["console", "null"]))
        .arg(switch("shortids", None, "false", "client ids are the number alone"))
        .arg(switch(
            "verify",
            None,
            "false",
            "payloads carry a proof; sub reports lost, duplicated, reordered, corrupt and latency",
        ))
        .arg(number_option(option("seconds", None, "0", "stop after so many seconds; 0: never")))
}

fn qos_option(help: &'static str) -> Arg {
    option("qos", Some('q'), "0", help).value_parser(["0", "1", "2"])
}

fn topic_option(help: &'static str) -> Arg {
    option("topic", Some('t'), "", help).required(true)
}

fn command() -> Command {
    Command::new("emqx_bench")
        .about("Load for MQTT brokers. conn, pub and sub take the words of emqtt-bench.")
        .subcommand_required(true)
        .subcommand(client_options(Command::new("conn").about("Connects clients and keeps them connected")))
        .subcommand(
            client_options(Command::new("sub").about("Connects clients that subscribe"))
                .arg(topic_option("filter; %u, %c and %i become user name, client id and number"))
                .arg(qos_option("QoS of the subscription")),
        )
        .subcommand(pub_command())
        .subcommand(run_command())
        .subcommand(
            Command::new("guard")
                .about("Counts the hot path's instructions with callgrind and compares them with a table")
                .arg(option("table", None, "crates/bench/instructions.tsv", "the table"))
                .arg(option("ours", None, "", "the directory of a release, for the cases of a whole node"))
                .arg(switch("write", None, "false", "renews the table"))
                .arg(option("work", None, "", "the work of one case, for callgrind to look at").hide(true)),
        )
        .subcommand(
            Command::new("relay")
                .about("The ceiling for QoS 0: passes messages on, and nothing else")
                .arg(option("port", Some('p'), "1883", "port on 127.0.0.1").value_parser(value_parser!(u16))),
        )
        .subcommand(
            Command::new("tables")
                .about("What a table of filters costs as it grows: no broker is asked")
                .arg(number_option(option("filters", None, "1000000", "up to so many")))
                .arg(option("work", None, "", "one figure, in a process of its own").hide(true)),
        )
        .subcommand(compare_command())
        .subcommand(chaos_command())
        .subcommand(durable_command())
        .subcommand(rules_command())
        .subcommand(sinks_command())
        .subcommand(operations_command())
        .subcommand(devices_command())
}

fn part_names(parts: &[(&'static str, durable::Part)]) -> Vec<&'static str> {
    parts.iter().map(|(name, _)| *name).collect()
}

/// It has the options of `durable` that do not concern sessions.
fn rules_command() -> Command {
    durable_command()
        .name("rules")
        .about("Measures the cost of rules and actions, with nodes and an nginx that it starts on this host")
        .mut_args(|arg| match arg.get_id().as_str() {
            "parts" => arg.default_value("cpu,hang,instructions").value_parser(part_names(rules::PARTS)),
            "against" => arg.help("another build, for the part instructions"),
            "scale" => arg.help("multiplies rules, counted messages and the time of the hang"),
            "peer" | "backlog" | "size" | "windows" => arg.hide(true),
            _ => arg,
        })
}

fn sinks_command() -> Command {
    durable_command()
        .name("sinks")
        .about("Measures sinks, with nodes and servers that it starts on this host")
        .mut_args(|arg| match arg.get_id().as_str() {
            "parts" => arg.default_values(part_names(sinks::PARTS)).value_parser(part_names(sinks::PARTS)),
            "rounds" => arg.default_value("9"),
            "secs" => arg.default_value("1"),
            "backlog" => arg.default_value("1000").help("megabytes of payloads in the part outage"),
            "size" => arg.default_value("1000").help("bytes of a payload in the part outage"),
            "scale" => arg.help("multiplies rates, messages, kills and the time that a sink is away"),
            "peer" | "against" | "windows" => arg.hide(true),
            _ => arg,
        })
}

fn operations_command() -> Command {
    let parts =
        "upgrade-quorum,upgrade-memory,upgrade-earlier,hand-over,latency-quorum,latency-memory,setting";
    durable_command()
        .name("operations")
        .about("Measures upgrades, drains and changes of settings, with nodes that it starts on this host")
        .mut_args(|arg| match arg.get_id().as_str() {
            "parts" => arg.default_value(parts).value_parser(part_names(operations::PARTS)),
            "against" => arg.help("the earlier release, for the part upgrade-earlier"),
            "secs" => arg.help("seconds of traffic between two steps"),
            "scale" => arg.help("multiplies clients, sessions and rates"),
            "peer" | "rounds" | "backlog" | "size" | "windows" => arg.hide(true),
            _ => arg,
        })
}

fn devices_command() -> Command {
    Command::new("devices")
        .about("Persistent clients that send QoS 1 messages until standard input ends, and count losses")
        .arg(option("host", None, "", "HOST or HOST:PORT; several with commas between").required(true))
        .arg(option("count", None, "300", "connected clients").value_parser(value_parser!(u64).range(2..)))
        .arg(number_option(option("absent", None, "60", "further clients, which return at the end")))
        .arg(number_option(option("rate", None, "200", "messages a second of all clients")))
        .arg(number_option(option("patience", None, "60", "seconds that each wait may take")))
        .arg(option("prefix", None, "", "start of client ids and topics; each run needs a new one"))
}

fn durable_command() -> Command {
    Command::new("durable")
        .about("Measures persistent sessions on disk, with brokers that it starts on this host")
        .arg(option("ours", None, "_rel/emqx", "the program emqx, or the directory of a release"))
        .arg(
            option("peer", None, "", "mosquitto, flashmq or nats-server; or NAME=PROGRAM")
                .action(ArgAction::Append),
        )
        .arg(
            option("parts", None, "rate,peers,fail-over,fan-out,size,queue,restart,backlog-1,backlog-3,returning,new-node,connect", "the parts, with commas between")
                .value_delimiter(',')
                .value_parser(part_names(durable::PARTS)),
        )
        .arg(option("against", None, "", "another build, for the parts against and instructions"))
        .arg(number_option(option("rounds", None, "3", "turns of each side of a comparison")))
        .arg(number_option(option("backlog", None, "2000", "megabytes of the queue that exceeds the memory")))
        .arg(option("dir", None, "/var/tmp", "a directory on the disk to measure"))
        .arg(
            option("secs", None, "2", "length of each measurement of a rate")
                .value_parser(value_parser!(f64)),
        )
        .arg(
            option("size", Some('s'), "100", "bytes of a payload")
                .value_parser(value_parser!(u64).range(24..)),
        )
        .arg(
            option("windows", None, "1,8,64", "messages of a publisher on their way; one run for each")
                .value_delimiter(',')
                .value_parser(value_parser!(u64).range(1..)),
        )
        .arg(
            option("scale", None, "1", "multiplies sessions, messages and kills")
                .value_parser(value_parser!(f64)),
        )
}

fn chaos_command() -> Command {
    Command::new("chaos")
        .about("The clients and the checker of `make chaos` and `make stories`; reads commands from standard input")
        .arg(option("host", None, "", "the nodes, HOST or HOST:PORT, with commas between").required(true))
        .arg(option("history", None, "", "the file for all events").required(true))
        .arg(number_option(option("seed", None, "1", "seed of the clients' choices")))
        .arg(number_option(option("rate", None, "150", "messages a second of all publishers")))
        .arg(option("sink", None, "", "HOST:PORT of a PostgreSQL whose table `records` must get all messages"))
        .arg(switch("ballast", None, "false", "one more client sends large messages"))
        .arg(switch("archive", None, "false", "one more subscriber gets all messages, and can be sent away"))
        .arg(switch("ready", None, "false", "clients connect only to nodes whose GET /ready answers 200"))
        .arg(switch("stay", None, "false", "clients keep their connections, and none has a will"))
}

fn pub_command() -> Command {
    client_options(Command::new("pub").about("Connects clients that publish"))
        .arg(topic_option("topic; %u, %c, %i and %s become user name, client id, number and message number"))
        .arg(qos_option("QoS"))
        .arg(number_option(option(
            "interval_of_msg",
            Some('I'),
            "1000",
            "milliseconds between two messages of a client; 0: as fast as it goes",
        )))
        .arg(number_option(option("size", Some('s'), "256", "bytes of a payload")))
        .arg(option("message", Some('m'), "", "the payload itself"))
        .arg(switch("retain", Some('r'), "false", "retained messages"))
        .arg(number_option(option("limit", Some('L'), "0", "stop after so many messages; 0: never")))
        .arg(number_option(option(
            "inflight",
            Some('F'),
            "1",
            "messages of QoS 1 and 2 on their way per client",
        )))
}

fn run_command() -> Command {
    broker_options(
        Command::new("run").about("Runs the loads that brokers are compared by, against one broker"),
        "4",
    )
    .arg(Arg::new("scenario").num_args(0..).help("which; none: all. `run list` names them"))
    .arg(option(
        "pid",
        None,
        "",
        "the processes whose CPU and memory count; without it, those that listen on the ports of this host",
    ))
    .args(size_options())
}

fn compare_command() -> Command {
    Command::new("compare")
        .about("Runs the loads against brokers on this host in turn and writes what came out")
        .arg(option("ours", None, "", "the directory of a release (holds bin/emqx)"))
        .arg(
            option(
                "peer",
                None,
                "",
                "a further broker: mosquitto, flashmq (NAME=PROGRAM where it is not on the PATH); \
                 relay, the ceiling; or earlier=RELEASE",
            )
            .action(ArgAction::Append),
        )
        .arg(option("only", None, "", "these scenarios, with commas between"))
        .arg(number_option(option("rounds", None, "5", "how often each broker gets each load")))
        .arg(option("broker-core", None, "0", "the core of the brokers (taskset -c)"))
        .arg(option("load-core", None, "1", "the core of the load (taskset -c)"))
        .arg(option("out", None, "", "write FILE.md, and plots beside it in a directory FILE"))
        .args(size_options())
}

fn size_options() -> Vec<Arg> {
    vec![
        option("secs", None, "2", "length of the measured part").value_parser(value_parser!(f64)),
        number_option(option("size", Some('s'), "100", "bytes of a payload")),
        number_option(option("window", Some('w'), "64", "messages of a publisher on their way")),
        number_option(option(
            "filters",
            None,
            "100",
            "filters of each client where subscriptions are counted",
        )),
        option("scale", None, "1", "multiplies clients, subscriptions and messages that are counted")
            .value_parser(value_parser!(f64)),
    ]
}

/// Runs the program.
pub fn main() -> ExitCode {
    let matches = command().get_matches();
    process::raise_files_max();
    let outcome = match matches.subcommand() {
        Some(("run", m)) => run(m),
        Some(("guard", m)) => match text(m, "work") {
            Some(name) => guard::work(name),
            None => guard::run(
                Path::new(text(m, "table").unwrap_or_default()),
                text(m, "ours").map(Path::new),
                flag(m, "write"),
            ),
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
        Some(("operations", m)) => run_parts(m, operations::PARTS),
        Some(("devices", m)) => run_devices(m),
        Some(("sinks", m)) => run_parts(m, sinks::PARTS),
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

fn text<'m>(m: &'m ArgMatches, name: &str) -> Option<&'m str> {
    m.get_one::<String>(name).map(String::as_str)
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
    let mut addresses: Vec<SocketAddr> =
        (host, port).to_socket_addrs().map_err(|e| format!("{host}: {e}"))?.collect();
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
    let find = |name: &String| {
        let found = SCENARIOS.iter().find(|s| s.name == name);
        found.ok_or_else(|| format!("no scenario {name}; `emqx_bench run list` names them").into())
    };
    names.iter().map(find).collect()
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
        dir: std::env::temp_dir(),
        measure: Duration::from_secs_f64(m.get_one::<f64>("secs").copied().unwrap_or(2.0)),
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
        Needs::Login | Needs::Quorum | Needs::TwoCores => false,
    };
    let all = names.is_empty();
    for scenario in chosen(&names)?.into_iter().filter(|scenario| !all || fits(scenario)) {
        let metrics = (scenario.run)(&options).map_err(|e| format!("{}: {e}", scenario.name))?;
        print(scenario, &metrics, flag(m, "json"));
    }
    Ok(())
}

fn print(scenario: &Scenario, metrics: &Metrics, as_json: bool) {
    if as_json {
        let map: Map<String, Value> = metrics.iter().map(|(k, v)| ((*k).to_owned(), json!(v))).collect();
        println!("{}", json!({ "scenario": scenario.name, "figures": map }));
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
        patience: Duration::from_secs(number(m, "patience")),
    };
    operations::follow_input(&plan, hosts(m)?)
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
    let path = |name| {
        let path = text(m, name).unwrap_or_default();
        std::fs::canonicalize(path).map_err(|e| format!("--{name} {path}: {e}"))
    };
    let program = |name| path(name).map(|path| if path.is_dir() { path.join("bin/emqx") } else { path });
    let options = durable::Options {
        ours: program("ours")?,
        against: text(m, "against").map(|_| program("against")).transpose()?,
        rounds: number(m, "rounds"),
        backlog_bytes: number(m, "backlog") * 1_000_000,
        peers: m.get_many("peer").into_iter().flatten().cloned().collect(),
        dir: path("dir")?,
        measure: Duration::try_from_secs_f64(m.get_one("secs").copied().unwrap_or(2.0))?,
        payload_bytes: usize::try_from(number(m, "size"))?,
        windows: m.get_many("windows").into_iter().flatten().copied().collect(),
        scale: m.get_one("scale").copied().unwrap_or(1.0),
    };
    let parts: Vec<String> = m.get_many("parts").into_iter().flatten().cloned().collect();
    durable::run(&options, all, &parts)
}

fn compare_brokers(m: &ArgMatches) -> Fallible<()> {
    let only = text(m, "only").unwrap_or("");
    let only: Vec<String> = only.split(',').filter(|word| !word.is_empty()).map(str::to_owned).collect();
    compare::run(&compare::Comparison {
        ours: text(m, "ours").map(Into::into),
        peers: m.get_many("peer").into_iter().flatten().cloned().collect(),
        scenarios: chosen(&only)?,
        rounds: usize::try_from(number(m, "rounds"))?.max(1),
        broker_core: text(m, "broker-core").unwrap_or("0").to_owned(),
        load_core: text(m, "load-core").unwrap_or("1").to_owned(),
        out: text(m, "out").map(Into::into),
        sizes: ["secs", "scale"]
            .iter()
            .map(|name| (*name, m.get_one::<f64>(name).copied().unwrap_or(1.0).to_string()))
            .chain(["size", "window", "filters"].iter().map(|name| (*name, number(m, name).to_string())))
            .collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_of_emqtt_bench_are_accepted() {
        command().debug_assert();
        let line = "emqx_bench pub -c 100 -I 10 -t bench/%i -s 256 -q 1 -h 10.0.0.1 -p 1884 -C false -S -n 5 -L 9 -r";
        let m = command().try_get_matches_from(line.split(' ')).unwrap();
        let (name, m) = m.subcommand().unwrap();
        assert_eq!(name, "pub");
        assert_eq!(
            (number(m, "count"), number(m, "interval_of_msg"), number(m, "startnumber")),
            (100, 10, 5)
        );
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
