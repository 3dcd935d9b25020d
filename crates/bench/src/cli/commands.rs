//! The commands and their options. `conn`, `pub` and `sub` have those of emqtt-bench.

use clap::{Arg, ArgAction, Command, value_parser};

fn option(long: &'static str, short: Option<char>, default: &'static str, help: &'static str) -> Arg {
    Arg::new(long).long(long).short(short).help(help).default_value((!default.is_empty()).then_some(default))
}

/// An option with an optional value: `--clean`, `--clean true`, `-C false`.
fn switch(long: &'static str, short: Option<char>, default: &'static str, help: &'static str) -> Arg {
    option(long, short, default, help).value_parser(value_parser!(bool)).num_args(0..=1).default_missing_value("true")
}

fn number_option(long: &'static str, short: Option<char>, default: &'static str, help: &'static str) -> Arg {
    option(long, short, default, help).value_parser(value_parser!(u64))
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
        .arg(number_option("count", Some('c'), "200", "how many clients"))
        .arg(number_option("startnumber", Some('n'), "0", "their first number, less one"))
        .arg(number_option("interval", Some('i'), "10", "milliseconds between two connects"))
        .arg(number_option("connrate", Some('R'), "0", "connects per second, instead of --interval"))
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
        .arg(number_option("seconds", None, "0", "stop after so many seconds; 0: never"))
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
        .subcommand(compare_command())
        .subcommand(chaos_command())
        .subcommand(devices_command())
        .subcommand(fleet_command())
        .subcommand(Command::new("fleet-part").about("A process with some devices of a fleet").hide(true))
}

fn devices_command() -> Command {
    Command::new("devices")
        .about("Persistent clients that send QoS 1 messages until standard input ends, and count losses")
        .arg(option("host", None, "", "HOST or HOST:PORT; several with commas between").required(true))
        .arg(option("count", None, "300", "connected clients").value_parser(value_parser!(u64).range(2..)))
        .arg(number_option("absent", None, "60", "further clients, which return at the end"))
        .arg(number_option("rate", None, "200", "messages a second of all clients"))
        .arg(number_option("patience", None, "60", "seconds that each wait may take without progress"))
        .arg(option("prefix", None, "", "start of client ids and topics; each run needs a new one"))
}

fn fleet_command() -> Command {
    let at_least = |least: u64| value_parser!(u64).range(least..);
    Command::new("fleet")
        .about("Takes devices through an upgrade and faults, with seven nodes and a PostgreSQL that it starts on this host")
        .arg(option("old", None, "", "the installation with which the nodes begin").required(true))
        .arg(option("new", None, "_rel/emqx", "the installation of the upgrade"))
        .arg(option("devices", None, "100000", "connected devices").value_parser(at_least(100)))
        .arg(number_option("minutes", None, "60", "length of the run; slow events add to it"))
        .arg(option("interval", None, "60", "seconds between two readings of a device").value_parser(at_least(1)))
        .arg(option("set", None, "", "KEY=VALUE for emqx.conf").num_args(1..).action(ArgAction::Append))
        .arg(option("dir", None, "/var/tmp", "a directory for the data of the servers"))
        .arg(option("out", None, "", "the directory for samples, plots and logs").required(true))
}

fn chaos_command() -> Command {
    Command::new("chaos")
        .about("The clients and the checker of `make chaos` and the stories; reads commands from standard input")
        .arg(option("host", None, "", "the nodes, HOST or HOST:PORT, with commas between").required(true))
        .arg(option("history", None, "", "the file for all events").required(true))
        .arg(number_option("seed", None, "1", "seed of the clients' choices"))
        .arg(number_option("rate", None, "150", "messages a second of all publishers"))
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
        .arg(number_option(
            "interval_of_msg",
            Some('I'),
            "1000",
            "milliseconds between two messages of a client; 0: as fast as it goes",
        ))
        .arg(number_option("size", Some('s'), "256", "bytes of a payload"))
        .arg(option("message", Some('m'), "", "the payload itself"))
        .arg(switch("retain", Some('r'), "false", "retained messages"))
        .arg(number_option("limit", Some('L'), "0", "stop after so many messages; 0: never"))
        .arg(number_option("inflight", Some('F'), "1", "messages of QoS 1 and 2 on their way per client"))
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
        .args(size_options())
}

fn compare_command() -> Command {
    let peer = "a further broker: mosquitto, flashmq, nats-server (NAME=PROGRAM where it is not on the PATH); \
                emqx44=DIR, an installation of EMQ X 4.4; relay, the ceiling; or earlier=RELEASE";
    Command::new("compare")
        .about("Runs the loads against brokers on this host in turn and writes what came out")
        .arg(option("ours", None, "", "the directory of a release (holds bin/emqx)"))
        .arg(option("peer", None, "", peer).action(ArgAction::Append))
        .arg(option("set", None, "", "KEY=VALUE for the emqx.conf of --ours").num_args(1..).action(ArgAction::Append))
        .arg(option("only", None, "compare", "these loads, tables or pages, with commas between"))
        .arg(option("skip", None, "", "but not these"))
        .arg(switch("list", None, "false", "only names the tables and their loads"))
        .arg(number_option("rounds", None, "", "so many rounds; without it, the usual ones of each load"))
        .arg(number_option("limit", None, "30", "seconds for further rounds, while ratios do not settle"))
        .arg(option("broker-core", None, "0", "the core of the brokers (taskset -c)"))
        .arg(option("load-core", None, "1", "the core of the load (taskset -c)"))
        .arg(option("side", None, "", "one load and one broker, in a process of their own").num_args(2).hide(true))
        .arg(option("out", None, "", "write FILE.md, all values to FILE.json, and plots to a directory FILE"))
        .arg(
            switch("update", None, "false", "the report keeps the loads that this run does not measure")
                .requires("out"),
        )
        .args(size_options())
        .mut_arg("secs", |arg| {
            arg.default_value(None).help("length of a round; without it, the usual one of each load")
        })
}

fn size_options() -> Vec<Arg> {
    vec![
        option("dir", None, "/var/tmp", "a directory on the disk for durable sessions"),
        option("secs", None, "2", "length of the measured part").value_parser(value_parser!(f64)),
        number_option("size", Some('s'), "100", "bytes of a payload"),
        number_option("window", Some('w'), "64", "messages of a publisher on their way"),
        number_option("filters", None, "100", "filters of each client where subscriptions are counted"),
        option("scale", None, "1", "multiplies clients, subscriptions and messages that are counted")
            .value_parser(value_parser!(f64)),
    ]
}
