//! `etc/plugins/emqx_bridge_mqtt.conf`: bridges to other MQTT brokers. The plugin checks addresses and topics, so that a mistake in
//! them does not keep a node from starting.

use std::path::PathBuf;
use std::time::Duration;

use super::back_ends::server::BackEndTls;
use crate::reader::{Reader, Setting, bytes, choice_converter, duration, flag, list, nonzero, secret, string};
use crate::table::{Row, rows, settings};
use crate::value::{self, Secret};

settings! {
    /// `bridge.mqtt.NAME.*`.
    #[derive(Debug, Clone)]
    pub struct Bridge(reader, name: &str) @ AtOnce {
        name: String = name.to_owned();
        /// The other broker, as `HOST` or `HOST:PORT`. The port is 1883 without one. The name of a node is refused.
        address: String = string, ["bridge.mqtt.$name.address": Text];
        /// MQTT 3.1, 3.1.1 or 5.0. Only 5.0 carries properties, and reports a refused message.
        level: u8 = choice_converter([3, 4, 5]), ["bridge.mqtt.$name.proto_ver": OneOf["mqttv3", "mqttv4", "mqttv5"] = "mqttv4"];
        /// Tells the other broker that this client is a bridge, so that it keeps retain flags and returns no message. Mosquitto and
        /// FlockMQ know this mode; some brokers refuse the connection.
        bridge_mode: bool = flag, ["bridge.mqtt.$name.bridge_mode": Boolean = "false"];
        /// For a broker that returns the messages of this bridge only some time after it has acknowledged them. The bridge then drops one
        /// equal message within 15 to 30 s, whoever has sent it. It has no effect with `mqttv5` or `bridge_mode`.
        has_late_echoes: bool = flag, ["bridge.mqtt.$name.late_echoes": Boolean = "false"];
        /// `manual` waits for `emqx_ctl bridges start`.
        starts_itself: bool = |it| it.has_value("auto"), ["bridge.mqtt.$name.start_type": OneOf["manual", "auto"] = "auto"];
        /// Client id at the other broker. In a cluster it needs `${node}`, the name of the node. Without a line it is random.
        client_id: String = string, ["bridge.mqtt.$name.clientid": Text];
        /// With `false` the other broker keeps the messages of the subscriptions while the bridge is away.
        clean_start: bool = flag, ["bridge.mqtt.$name.clean_start": Boolean = "true"];
        /// User name at the other broker.
        username: String = string, ["bridge.mqtt.$name.username": Text];
        /// Its password.
        password: Secret = secret, ["bridge.mqtt.$name.password": Text];
        /// Filters of the messages that go to the other broker, separated by commas. With `$share/GROUP/` before a filter, only one
        /// node of a cluster sends each message.
        forwards: Vec<String> = list, ["bridge.mqtt.$name.forwards": Text];
        /// Prefix of their topics at the other broker. `${node}` is the name of the node.
        forward_mountpoint: String = string, ["bridge.mqtt.$name.forward_mountpoint": Text];
        subscriptions: Vec<(String, u8)> = read_subscriptions, {
            /// Filter of messages that come from the other broker.
            "bridge.mqtt.$name.subscription.$id.topic": Text;
            /// QoS of that subscription.
            "bridge.mqtt.$name.subscription.$id.qos": Integer = "0";
        };
        /// Prefix of their topics here.
        receive_mountpoint: String = string, ["bridge.mqtt.$name.receive_mountpoint": Text];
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
            "bridge.mqtt.$name.verify": Boolean = "false";
            /// Name that the certificate must have, if it is not the one in the address. `disable`: any name.
            "bridge.mqtt.$name.server_name_indication": Text;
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
        /// Directory of the queue, which then outlives a restart. Without a line the queue is in memory.
        queue_dir: Option<PathBuf> = |it| it.text().filter(|dir| !dir.is_empty()).map(|dir| reader.root.join(dir)),
            ["bridge.mqtt.$name.queue.replayq_dir": Text];
        /// With `at_least_once` a message is acknowledged when its copy is on a quorum of disks, and a full buffer refuses publishers.
        is_at_least_once: bool = |it| it.has_value("at_least_once"),
            ["bridge.mqtt.$name.delivery": OneOf["best_effort", "at_least_once"] = "best_effort"];
        /// Size of the queue, beyond which the oldest messages are dropped. Without a line it is 2GB on disk. In memory it is at most 256MB.
        queue_bytes_max: Option<u64> = nonzero(bytes), ["bridge.mqtt.$name.queue.max_total_size": ByteSize];
    }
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

fn read_subscriptions([topics, qos]: &[Setting; 2]) -> Vec<(String, u8)> {
    let qos = |id| value::number(&string(&qos.instance(id))).unwrap_or(u8::MAX);
    topics.instances().iter().filter_map(|(id, topic)| Some((topic.text()?.to_owned(), qos(*id)))).collect()
}
