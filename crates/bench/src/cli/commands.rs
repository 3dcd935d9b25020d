//! The commands and their options. `conn`, `pub` and `sub` have those of emqtt-bench.

use clap::{Arg, ArgAction, Command, value_parser};

use crate::{durable, gateways, operations, rules, shipped, sinks, streams, tenants, views};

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
    option(long, short, default, help).value_parser(value_parser!(bool)).num_args(0..=1).default_missing_value("true")
}

fn number_option(arg: Arg) -> Arg {
    arg.value_parser(value_parser!(u64))
}

/// Adds the options of all commands that connect to a broker.
fn broker_options(command: Command, version: &'static str) -> Command {
    command
        .disable_help_flag(true)
        .arg(Arg::new("help").long("help").action(ArgAction::Help).help("this help"))
        .arg(option("host", Some('h'), "localhost", "host names or addresses, HOST or HOST:PORT, with commas between"))
        .arg(
            option("port", Some('p'), "", "the broker's port [default: 1883, 8883 with TLS]")
                .value_parser(value_parser!(u16)),
        )
        .arg(option("version", Some('V'), version, "MQTT version: 3 (3.1), 4 (3.1.1), 5").value_parser(["3", "4", "5"]))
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

pub(super) fn command() -> Command {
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
                .about("The ceiling for a broker: passes messages on, and nothing else")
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
        .subcommand(shipped_command())
        .subcommand(rules_command())
        .subcommand(gateways_command())
        .subcommand(sinks_command())
        .subcommand(tenants_command())
        .subcommand(views_command())
        .subcommand(streams_command())
        .subcommand(operations_command())
        .subcommand(devices_command())
        .subcommand(fleet_command())
        .subcommand(Command::new("fleet-part").about("A process with some devices of a fleet").hide(true))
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

fn views_command() -> Command {
    tenants_command()
        .name("views")
        .about("Measures the views into queues and retained topics, with nodes that it starts on this host")
        .mut_args(|arg| match arg.get_id().as_str() {
            "parts" => arg.default_values(part_names(views::PARTS)).value_parser(part_names(views::PARTS)),
            "scale" => arg.help("multiplies the numbers of messages and topics"),
            _ => arg,
        })
}

fn streams_command() -> Command {
    tenants_command()
        .name("streams")
        .about("Measures streams beside JetStream, with nodes that it starts on this host")
        .mut_args(|arg| match arg.get_id().as_str() {
            "parts" => arg.default_value("peers").value_parser(part_names(streams::PARTS)),
            "peer" => arg.hide(false).help("nats-server, or nats-server=PROGRAM"),
            "rounds" => arg.default_value("2"),
            "scale" => arg.help("multiplies the numbers of messages and devices"),
            _ => arg,
        })
}

fn tenants_command() -> Command {
    rules_command()
        .name("tenants")
        .about("Measures the cost of tenants and their effect on each other, with nodes that it starts on this host")
        .mut_args(|arg| match arg.get_id().as_str() {
            "parts" => arg.default_values(part_names(tenants::PARTS)).value_parser(part_names(tenants::PARTS)),
            "rounds" => arg.default_value("7"),
            "secs" => arg.default_value("1"),
            "scale" => arg.help("multiplies the rates and the number of tenants"),
            "against" => arg.hide(true),
            _ => arg,
        })
}

fn gateways_command() -> Command {
    rules_command()
        .name("gateways")
        .about("Measures MQTT-SN, STOMP, CoAP and LwM2M, with nodes that it starts on this host")
        .mut_args(|arg| match arg.get_id().as_str() {
            "parts" => arg.default_values(part_names(gateways::PARTS)).value_parser(part_names(gateways::PARTS)),
            "rounds" => arg.default_value("9"),
            "secs" => arg.default_value("0.5"),
            "scale" => arg.help("multiplies devices, messages and rates"),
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

fn shipped_command() -> Command {
    durable_command()
        .name("shipped")
        .about("Measures the shipped settings beside other brokers, which it starts on this host")
        .mut_args(|arg| match arg.get_id().as_str() {
            "parts" => arg.default_values(shipped::part_names()).value_parser(shipped::part_names()),
            "ours" => arg.help("the directory of an installation"),
            "against" => arg.help("another installation, which is measured in every part"),
            "peer" => arg.help("mosquitto or flashmq; or NAME=PROGRAM"),
            "rounds" => arg.value_parser(value_parser!(u64).range(1..)),
            "secs" => arg.default_value("3"),
            "scale" => arg.help("multiplies users, devices and queued messages"),
            "backlog" | "windows" => arg.hide(true),
            _ => arg,
        })
        .arg(option("set", None, "", "KEY=VALUE for the emqx.conf of --ours").num_args(1..).action(ArgAction::Append))
}

fn operations_command() -> Command {
    let parts = "upgrade-quorum,upgrade-memory,upgrade-earlier,hand-over,latency-quorum,latency-memory,setting";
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
        .arg(number_option(option("patience", None, "60", "seconds that each wait may take without progress")))
        .arg(option("prefix", None, "", "start of client ids and topics; each run needs a new one"))
}

fn fleet_command() -> Command {
    let at_least = |least: u64| value_parser!(u64).range(least..);
    Command::new("fleet")
        .about("Takes devices through an upgrade and faults, with seven nodes and a PostgreSQL that it starts on this host")
        .arg(option("old", None, "", "the installation with which the nodes begin").required(true))
        .arg(option("new", None, "_rel/emqx", "the installation of the upgrade"))
        .arg(option("devices", None, "100000", "connected devices").value_parser(at_least(100)))
        .arg(number_option(option("minutes", None, "60", "length of the run; slow events add to it")))
        .arg(option("interval", None, "60", "seconds between two readings of a device").value_parser(at_least(1)))
        .arg(option("set", None, "", "KEY=VALUE for emqx.conf").num_args(1..).action(ArgAction::Append))
        .arg(option("dir", None, "/var/tmp", "a directory for the data of the servers"))
        .arg(option("out", None, "", "the directory for samples, plots and logs").required(true))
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
            option("parts", None, "rate,peers,fail-over,fan-out,broadcasts,pause,small,size,queue,restart,backlog-1,backlog-3,returning,new-node,connect", "the parts, with commas between")
                .value_delimiter(',')
                .value_parser(part_names(durable::PARTS)),
        )
        .arg(option("against", None, "", "another build, for the parts against, round and instructions"))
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
        .about("The clients and the checker of `make chaos` and the stories; reads commands from standard input")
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
        .arg(number_option(option("inflight", Some('F'), "1", "messages of QoS 1 and 2 on their way per client")))
}

fn run_command() -> Command {
    broker_options(Command::new("run").about("Runs the loads that brokers are compared by, against one broker"), "4")
        .arg(Arg::new("scenario").num_args(0..).help("which; none: all. `run list` names them"))
        .arg(option(
            "pid",
            None,
            "",
            "the processes whose CPU and memory count; without it, those that listen on the ports of this host",
        ))
        .arg(switch("on-demand", None, "false", "each line of standard input starts a round").hide(true))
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
                 emqx44=DIR, an installation of EMQ X 4.4; relay, the ceiling; or earlier=RELEASE",
            )
            .action(ArgAction::Append),
        )
        .arg(option("only", None, "", "these scenarios, with commas between"))
        .arg(option("skip", None, "", "all scenarios but these, with commas between"))
        .arg(number_option(option(
            "rounds",
            None,
            "",
            "so many rounds; without it, until each ratio has a spread below 15 %",
        )))
        .arg(number_option(option(
            "limit",
            None,
            "30",
            "seconds for the further rounds of a load whose ratios do not settle",
        )))
        .arg(option("broker-core", None, "0", "the core of the brokers (taskset -c)"))
        .arg(option("load-core", None, "1", "the core of the load (taskset -c)"))
        .arg(option("out", None, "", "write FILE.md, all values to FILE.json, and plots to a directory FILE"))
        .arg(
            switch("update", None, "false", "the report keeps the loads that this run does not measure")
                .requires("out"),
        )
        .args(size_options())
        .mut_arg("secs", |arg| arg.default_value("0.15"))
}

fn size_options() -> Vec<Arg> {
    vec![
        option("dir", None, "/var/tmp", "a directory on the disk for durable sessions"),
        option("secs", None, "2", "length of the measured part").value_parser(value_parser!(f64)),
        number_option(option("size", Some('s'), "100", "bytes of a payload")),
        number_option(option("window", Some('w'), "64", "messages of a publisher on their way")),
        number_option(option("filters", None, "100", "filters of each client where subscriptions are counted")),
        option("scale", None, "1", "multiplies clients, subscriptions and messages that are counted")
            .value_parser(value_parser!(f64)),
    ]
}
