//! `etc/plugins/emqx_bridge_mqtt.conf`: bridges to other MQTT brokers. The plugin checks addresses and topics, so that a mistake in
//! them does not keep a node from starting.

use std::path::PathBuf;
use std::time::Duration;

use super::back_ends::server::BackEndTls;
use crate::reader::{
    Reader, Setting, bytes, choice_converter, duration, flag, list, nonzero, optional, secret, string,
};
use crate::table::{Row, rows, settings};
use crate::value::{self, Secret};

settings! {
    /// `bridge.mqtt.NAME.*`.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct Bridge(reader, name: &str) @ AtOnce {
        name: String = name.to_owned();
        /// The other broker, as `HOST` or `HOST:PORT`. The port is 1883 without one. The name of a node is refused.
        address: String = string, ["bridge.mqtt.$name.address": Text];
        /// Further addresses, separated by commas. The bridge tries them in turn when a connection fails.
        fallback_addresses: Vec<String> = list, ["bridge.mqtt.$name.fallback_addresses": Text];
        /// `on`: the bridge stays with any address that works. `off`: it returns to `address` as soon as that port is
        /// open again.
        is_round_robin: bool = flag, ["bridge.mqtt.$name.round_robin": Flag = "off"];
        /// With `one`, an elected node holds the connection for the whole cluster. Each node needs the same settings. `auto` is `one`
        /// for a bridge with `at_least_once` that subscribes or has a client id, unless that id or its state topic has `${node}`.
        has_one_connection: Option<bool> = choice_converter([None, Some(false), Some(true)]),
            ["bridge.mqtt.$name.connections": OneOf["auto", "each_node", "one"] = "auto"];
        /// With `connections = one`: a new node connects only after it has joined a cluster, or after `emqx_ctl bridges
        /// start`. So it cannot take the session of the cluster that it is about to join.
        waits_for_cluster: bool = flag, ["bridge.mqtt.$name.wait_for_cluster": Flag = "off"];
        /// MQTT 3.1, 3.1.1 or 5.0. Only 5.0 carries properties, and reports a refused message.
        level: u8 = choice_converter([3, 4, 5]), ["bridge.mqtt.$name.proto_ver": OneOf["mqttv3", "mqttv4", "mqttv5"] = "mqttv4"];
        /// Tells the other broker that this client is a bridge, so that it keeps retain flags and returns no message. Mosquitto and
        /// FlockMQ know this mode; some brokers refuse the connection.
        bridge_mode: bool = flag, ["bridge.mqtt.$name.bridge_mode": Boolean = "false"];
        /// Connects without `bridge_mode` if the other broker refuses that mode.
        has_bridge_mode_fallback: bool = flag, ["bridge.mqtt.$name.bridge_mode_fallback": Flag = "off"];
        /// For a broker that returns the messages of this bridge only some time after it has acknowledged them. The bridge then drops one
        /// equal message within 15 to 30 s, whoever has sent it. It has no effect with `mqttv5` or `bridge_mode`.
        has_late_echoes: bool = flag, ["bridge.mqtt.$name.late_echoes": Boolean = "false"];
        /// `manual` waits for `emqx_ctl bridges start`.
        starts_itself: bool = |it| it.has_value("auto"), ["bridge.mqtt.$name.start_type": OneOf["manual", "auto"] = "auto"];
        /// Client id at the other broker. `${node}` is the name of the node. Without a line it follows from the id of the cluster.
        client_id: String = string, ["bridge.mqtt.$name.clientid": Text];
        /// With `false` the other broker keeps the messages of the subscriptions while the bridge is away.
        clean_start: bool = flag, ["bridge.mqtt.$name.clean_start": Boolean = "false"];
        /// Time for which the other broker keeps the session, with `mqttv5` and `clean_start = false`. Without a line
        /// there is no limit.
        session_expiry: Option<Duration> = |it| it.text().map(|text| value::duration(text).unwrap_or_default()),
            ["bridge.mqtt.$name.session_expiry": DurationOr["0"]];
        /// User name at the other broker.
        username: String = string, ["bridge.mqtt.$name.username": Text];
        /// Its password.
        password: Secret = secret, ["bridge.mqtt.$name.password": Text];
        /// Filters of the messages that go to the other broker, separated by commas. With `best_effort` each node sends each
        /// message, unless the filter begins with `$share/GROUP/`.
        forwards: Vec<String> = list, ["bridge.mqtt.$name.forwards": Text];
        /// Prefix of their topics at the other broker. `${node}` is the name of the node.
        forward_mountpoint: String = string, ["bridge.mqtt.$name.forward_mountpoint": Text];
        subscriptions: Vec<(String, u8)> = read_subscriptions, {
            /// Filter of messages that come from the other broker.
            "bridge.mqtt.$name.subscription.$id.topic": Text;
            /// QoS of that subscription.
            "bridge.mqtt.$name.subscription.$id.qos": Integer = "1";
        };
        /// Prefix of their topics here.
        receive_mountpoint: String = string, ["bridge.mqtt.$name.receive_mountpoint": Text];
        topics: Vec<BridgeTopic> = read_topics, {
            /// Filter of bridged messages, without the prefixes. If it is empty, each prefix is a whole topic. Of
            /// several entries that match a message, the one with the lowest number gives the prefixes.
            "bridge.mqtt.$name.topic.$id.filter": Text;
            /// `out`: to the other broker. `in`: from it.
            "bridge.mqtt.$name.topic.$id.direction": OneOf["out", "in", "both"] = "out";
            /// Highest QoS of these messages, in both directions.
            "bridge.mqtt.$name.topic.$id.qos": OneOf["0", "1", "2"] = "1";
            /// Beginning of their topics here. It is removed from outgoing messages, and added to incoming ones.
            "bridge.mqtt.$name.topic.$id.local_prefix": Text;
            /// Beginning of their topics at the other broker. It is added to outgoing messages, and removed from
            /// incoming ones.
            "bridge.mqtt.$name.topic.$id.remote_prefix": Text;
        };
        /// After each connect the bridge sends the retained messages of its outgoing topics, and asks for those of its
        /// incoming topics.
        syncs_retained: bool = flag, ["bridge.mqtt.$name.sync_retained": Flag = "off"];
        /// `off` clears the retain flag of all outgoing messages, for a broker without retained messages.
        forwards_retain_flag: bool = flag, ["bridge.mqtt.$name.forward_retain_flag": Flag = "on"];
        /// Adds the publisher and the time to each outgoing message, for a FlockMQ that has this bridge in `mqtt.sites`. It needs MQTT 5.0.
        forwards_origin: bool = flag, ["bridge.mqtt.$name.forward_origin": Flag = "off"];
        /// Largest packet that the bridge sends. A larger message becomes a dead letter.
        packet_bytes_max: Option<u64> = nonzero(bytes), ["bridge.mqtt.$name.max_packet_size": ByteSize];
        /// Topic of a retained message with the state of the connection: `1` or `0`.
        state_topic: String = string, ["bridge.mqtt.$name.state_topic": Text];
        /// Publishes that state at the other broker too, where `0` is the will of the bridge.
        has_remote_state: bool = flag, ["bridge.mqtt.$name.remote_state": Flag = "off"];
        tls: Option<BackEndTls> = |[ssl, rest @ ..]: &[Setting; 6]| flag(ssl).then(|| BackEndTls::read(rest.each_ref())), {
            /// Connects with TLS 1.2 or 1.3.
            "bridge.mqtt.$name.ssl": Flag = "off";
            /// Certificates of the authorities that may vouch for the other broker. Without a file, those of the system count.
            "bridge.mqtt.$name.cacertfile": Text;
            /// Certificate of the node, if the other broker wants one.
            "bridge.mqtt.$name.certfile": Text;
            /// Private key of this certificate.
            "bridge.mqtt.$name.keyfile": Text;
            /// `true`: the certificate of the other broker is checked.
            "bridge.mqtt.$name.verify": Boolean = "true";
            /// Name that the certificate must have, if it is not the one in the address. `disable`: any name.
            "bridge.mqtt.$name.server_name_indication": Text;
        };
        tls_options: TlsOptions = read_tls_options, {
            /// `off`: with `verify` the certificate needs a trusted authority, but may have any name.
            "bridge.mqtt.$name.verify_hostname": Flag = "on";
            /// Oldest version of TLS that the bridge accepts.
            "bridge.mqtt.$name.min_tls_version": OneOf["tlsv1.2", "tlsv1.3"] = "tlsv1.2";
            /// Protocol name that the bridge offers in the TLS handshake (ALPN).
            "bridge.mqtt.$name.alpn": Text;
            /// Identity for TLS with a pre-shared key instead of certificates. It needs `ssl = on`.
            "bridge.mqtt.$name.psk_identity": Text;
            /// That key, in hexadecimal digits.
            "bridge.mqtt.$name.psk_secret": Text;
        };
        /// Keep-alive of the connection.
        keep_alive: Duration = duration, ["bridge.mqtt.$name.keepalive": Seconds = "10s"];
        /// Longest pause between attempts to connect. It is at most 5s unless the other broker refuses the login.
        reconnect_interval: Duration = duration, ["bridge.mqtt.$name.reconnect_interval": Duration = "30s"];
        /// Time limit for an answer. After it the bridge connects again, and repeats the unacknowledged messages.
        retry_interval: Duration = duration, ["bridge.mqtt.$name.retry_interval": Seconds = "20s"];
        /// Most messages without an acknowledgement; 0 stands for 32. A distant broker needs more for the same rate.
        inflight_max: u16 = |it| value::integer(&string(it)).map_or(0, |max| max.clamp(0, 65_535) as u16),
            ["bridge.mqtt.$name.max_inflight_size": Integer = "0"];
        /// Directory of a queue with `best_effort`. Without a line it is below `data/buffers`. With `none` it is in memory, and a crash empties it.
        queue_dir: Option<PathBuf> = |it| it.text().filter(|dir| !["", "none"].contains(dir)).map(|dir| reader.root.join(dir)),
            ["bridge.mqtt.$name.queue.replayq_dir": Text];
        has_queue_in_memory: bool = queue_dir.is_none() && reader.values.text(&format!("bridge.mqtt.{name}.queue.replayq_dir")).is_some();
        /// Outgoing messages that are queued while the other broker is away: `all`, those with QoS 1 and 2, or `none`.
        offline_qos_min: u8 = choice_converter([0, 1, 3]),
            ["bridge.mqtt.$name.queue.offline": OneOf["all", "qos12", "none"] = "all"];
        names_delivery: bool = reader.values.text(&format!("bridge.mqtt.{name}.delivery")).is_some();
        /// With `at_least_once` a message is acknowledged when its copy is on disk, and a full queue refuses publishers. A line
        /// `queue.replayq_dir` makes `best_effort` the default.
        is_at_least_once: bool = |it| it.has_value("at_least_once") && (names_delivery || (queue_dir.is_none() && !has_queue_in_memory)),
            ["bridge.mqtt.$name.delivery": OneOf["best_effort", "at_least_once"] = "at_least_once"];
        /// Size of the queue. Without a line it is a quarter of the smallest disk. In memory it is at most 256MB.
        queue_bytes_max: Option<u64> = nonzero(bytes), ["bridge.mqtt.$name.queue.max_total_size": ByteSize];
    }
}

/// `bridge.mqtt.NAME.topic.ID.*`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BridgeTopic {
    pub filter: String,
    pub is_outgoing: bool,
    pub is_incoming: bool,
    pub qos: u8,
    pub local_prefix: String,
    pub remote_prefix: String,
}

/// The settings of an outgoing TLS connection beyond those of [`BackEndTls`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TlsOptions {
    pub accepts_any_name: bool,
    pub needs_tls13: bool,
    pub alpn: Option<String>,
    /// The identity, and the key in hexadecimal digits.
    pub psk: Option<(String, Secret)>,
}

const FIXED_TLS: &str = "bridges use TLS 1.2 and 1.3 with certificates and their safe cipher suites";

pub(crate) const IGNORED: &[Row] = rows! {
    "bridge.mqtt.$name.ciphers": Text => NoEffect(FIXED_TLS);
    "bridge.mqtt.$name.psk_ciphers": Text => NoEffect(FIXED_TLS);
    "bridge.mqtt.$name.tls_versions": Text = "tlsv1.3,tlsv1.2,tlsv1.1,tlsv1" => NoEffect(FIXED_TLS);
    "bridge.mqtt.$name.batch_size": Integer = "0" => NoEffect("only bridges by Erlang RPC have batches");
    "bridge.mqtt.$name.queue.replayq_seg_bytes": ByteSize => NoEffect("the size of the files follows from that of the queue");
};

/// Reads all bridges, also if their plugin is off.
pub(crate) fn read_bridges(reader: &Reader) -> Vec<Bridge> {
    let names = reader.values.names_under_prefix("bridge.mqtt").into_iter();
    names.map(|name| Bridge::read(&reader.with_scope(&["bridge", "mqtt", name]), name)).collect()
}

fn read_topics(all: &[Setting; 5]) -> Vec<BridgeTopic> {
    let mut ids: Vec<&str> = all[0].instances().into_iter().map(|(id, _)| id).collect();
    // Shorter ids go first, so that 10 follows 9.
    ids.sort_unstable_by_key(|id| (id.len(), *id));
    let read = |id| {
        let [filter, direction, qos, local_prefix, remote_prefix] = all.each_ref().map(|setting| setting.instance(id));
        BridgeTopic {
            filter: string(&filter),
            is_outgoing: !direction.has_value("in"),
            is_incoming: !direction.has_value("out"),
            qos: choice_converter([0, 1, 2])(&qos),
            local_prefix: string(&local_prefix),
            remote_prefix: string(&remote_prefix),
        }
    };
    ids.into_iter().map(read).collect()
}

fn read_tls_options([verify_hostname, version, alpn, identity, key]: &[Setting; 5]) -> TlsOptions {
    TlsOptions {
        accepts_any_name: !flag(verify_hostname),
        needs_tls13: version.has_value("tlsv1.3"),
        alpn: optional(string)(alpn).filter(|name| !name.is_empty()),
        psk: identity.text().or(key.text()).map(|_| (string(identity), secret(key))),
    }
}

fn read_subscriptions([topics, qos]: &[Setting; 2]) -> Vec<(String, u8)> {
    let qos = |id| value::number(&string(&qos.instance(id))).unwrap_or(u8::MAX);
    topics.instances().iter().filter_map(|(id, topic)| Some((topic.text()?.to_owned(), qos(*id)))).collect()
}
