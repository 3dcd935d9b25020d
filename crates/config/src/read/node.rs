//! Reads the settings of the node, its log and its broker.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use super::reader::Reader;
use crate::check;
use crate::input::Environment;
use crate::log_level::Level;
use crate::problem::Phase;
use crate::settings::{Audit, Backups, Broker, Log, LogTo, MemoryLimit, Node, SharedStrategy};
use crate::ssl_dist;
use crate::value::{self, Secret};

pub(super) fn node(reader: &mut Reader, environment: &Environment) -> Node {
    let name = reader.string("node.name");
    if let Err(why) = check::node_name(&name) {
        reader.problem("node.name", Phase::Validation, why);
    }
    // As in Erlang: the system chooses a port if there is no first one, and the first port is the only one if there is no last one.
    let first = reader.number::<u16>("node.dist_listen_min").unwrap_or(0);
    let last = reader.number::<u16>("node.dist_listen_max");
    let last = if first == 0 { 0 } else { last.unwrap_or(first) };
    if last < first {
        reader.invalid("node.dist_listen_max", "must not be less than node.dist_listen_min");
    }
    let max_memory = match reader.set("node.max_memory").as_deref() {
        None => MemoryLimit::Share,
        Some("off") => MemoryLimit::Off,
        Some(_) => MemoryLimit::Bytes(reader.size("node.max_memory").unwrap_or(u64::MAX)),
    };
    let proto_dist = reader.string("cluster.proto_dist");
    let mut optfile = reader.path("node.ssl_dist_optfile");
    if reader.text("node.ssl_dist_optfile").is_some_and(|path| path.contains(' ')) {
        reader.invalid("node.ssl_dist_optfile", "the path must not contain a blank");
    }
    if proto_dist == "inet_tls" {
        let path = optfile.get_or_insert_with(|| reader.root.join("etc/ssl_dist.conf"));
        if let Err(why) = ssl_dist::read(path, reader.root) {
            reader.invalid("node.ssl_dist_optfile", &why);
        }
    }
    let inet6 = proto_dist == "inet6_tcp";
    let everywhere = if inet6 { IpAddr::from([0_u16; 8]) } else { IpAddr::V4(Ipv4Addr::UNSPECIFIED) };
    let interface = reader.set("node.dist_use_interface").and_then(|text| text.parse::<IpAddr>().ok());
    // The shipped file has 0.0.0.0. A node that uses IPv6 between nodes listens on all IPv6 addresses instead.
    let interface = interface.filter(|ip| !(inet6 && *ip == IpAddr::V4(Ipv4Addr::UNSPECIFIED)));
    Node {
        name,
        cookie: reader.secret("node.cookie").unwrap_or_default(),
        cookie_accept: reader.list("node.cookie_accept").into_iter().map(Secret::new).collect(),
        data_dir: reader.path("node.data_dir").unwrap_or_else(|| reader.root.join("data")),
        dist_use_interface: interface.unwrap_or(everywhere),
        dist_listen: (first, last),
        ssl_dist_optfile: optfile,
        epmd: environment.epmd(),
        shards: reader.number("node.shards").unwrap_or(0),
        max_memory,
        coalesce_wakeups: reader.flag("node.coalesce_wakeups"),
        io_uring: reader.flag("node.io_uring"),
    }
}

pub(super) fn backups(reader: &mut Reader) -> Option<Backups> {
    let keep = reader.number("backup.keep").unwrap_or(7);
    if keep == 0 {
        reader.invalid("backup.keep", "must be at least 1");
    }
    if reader.string("backup.interval") == "off" {
        return None;
    }
    let interval = reader.duration("backup.interval");
    if interval < Duration::from_secs(60) {
        reader.invalid("backup.interval", "must be at least 1m");
    }
    Some(Backups { interval, keep })
}

pub(super) fn log(reader: &mut Reader) -> Log {
    let to = match reader.string("log.to").as_str() {
        "console" => LogTo::Console,
        "both" => LogTo::Both,
        _ => LogTo::File,
    };
    let rotation = reader.flag("log.rotation").then(|| {
        let bytes = reader.size("log.rotation.size").unwrap_or(10 << 20);
        (bytes.max(4096), reader.number("log.rotation.count").unwrap_or(5))
    });
    let mut level_files = Vec::new();
    for word in reader.names_under("log").into_iter().filter(|word| word != "audit") {
        let key = format!("log.{word}.file");
        if reader.values.entry(&key).is_none() {
            continue;
        }
        match word.parse::<Level>() {
            Ok(level) => level_files.push((level, reader.string(&key))),
            Err(why) => reader.invalid(&key, &why),
        }
    }
    let dir = reader.path("log.dir").unwrap_or_else(|| reader.root.join("log"));
    let audit = Some(reader.string("log.audit.file")).filter(|file| file != "off").map(|file| {
        let (size_max, count_max) = rotation.unwrap_or((10 << 20, 5));
        Audit { file: dir.join(file), size_max, count_max }
    });
    Log {
        to,
        level: reader.parsed("log.level", |text| text.parse::<Level>()).unwrap_or(Level::Warning),
        dir,
        audit,
        file: reader.string("log.file"),
        json: reader.string("log.formatter") == "json",
        chars_limit: reader.parsed("log.chars_limit", value::integer).and_then(|n| usize::try_from(n).ok()),
        rotation,
        level_files,
        queue_max: reader.number("log.drop_mode_qlen").unwrap_or(3000),
    }
}

pub(super) fn broker(reader: &mut Reader) -> Broker {
    let strategy = |text: &str| match text {
        "random" => SharedStrategy::Random,
        "sticky" => SharedStrategy::Sticky,
        "hash" | "hash_clientid" => SharedStrategy::HashClientId,
        "hash_topic" => SharedStrategy::HashTopic,
        "local" => SharedStrategy::Local,
        _ => SharedStrategy::RoundRobin,
    };
    let mut of_group = BTreeMap::new();
    for group in reader.names_under("broker") {
        let key = format!("broker.{group}.shared_subscription_strategy");
        if let Some(text) = reader.values.entry(&key).and_then(|_| reader.text(&key)) {
            of_group.insert(group.replace("\\.", "."), strategy(&text));
        }
    }
    Broker {
        sys_interval: reader.duration("broker.sys_interval"),
        sys_heartbeat: reader.duration("broker.sys_heartbeat"),
        enable_session_registry: reader.flag("broker.enable_session_registry"),
        session_replicas: reader.string("mqtt.session_replicas").parse().unwrap_or(3),
        session_alone_after: (reader.string("mqtt.session_alone_after") != "off")
            .then(|| reader.duration("mqtt.session_alone_after")),
        session_move_rate: reader.size("mqtt.session_move_rate").filter(|rate| *rate > 0),
        session_quorum_wait: reader.duration("mqtt.session_quorum_wait"),
        shared_strategy: strategy(&reader.string("broker.shared_subscription_strategy")),
        shared_strategy_of: of_group,
        shared_dispatch_ack: reader.truth("broker.shared_dispatch_ack_enabled"),
        client_disconnect_discarded: reader.flag("broker.client_disconnect_discarded"),
        client_disconnect_takeovered: reader.flag("broker.client_disconnect_takeovered"),
    }
}
