//! Bridges, hooks and rules. This version accepts their settings and ignores them.

use crate::table::{Row, rows};

/// `etc/plugins/emqx_bridge_mqtt.conf`.
pub(crate) const MQTT: &[Row] = rows! {
    "bridge.mqtt.$name.address": Text;
    "bridge.mqtt.$name.proto_ver": OneOf["mqttv3", "mqttv4", "mqttv5"];
    "bridge.mqtt.$name.bridge_mode": Boolean = "false";
    "bridge.mqtt.$name.start_type": OneOf["manual", "auto"] = "auto";
    "bridge.mqtt.$name.clientid": Text;
    "bridge.mqtt.$name.clean_start": Boolean = "true";
    "bridge.mqtt.$name.username": Text;
    "bridge.mqtt.$name.password": Text;
    "bridge.mqtt.$name.forwards": Text;
    "bridge.mqtt.$name.forward_mountpoint": Text;
    "bridge.mqtt.$name.subscription.$id.topic": Text;
    "bridge.mqtt.$name.subscription.$id.qos": Integer;
    "bridge.mqtt.$name.receive_mountpoint": Text;
    "bridge.mqtt.$name.ssl": Flag = "off";
    "bridge.mqtt.$name.cacertfile": Text;
    "bridge.mqtt.$name.certfile": Text;
    "bridge.mqtt.$name.keyfile": Text;
    "bridge.mqtt.$name.verify": Boolean;
    "bridge.mqtt.$name.server_name_indication": Text;
    "bridge.mqtt.$name.ciphers": Text;
    "bridge.mqtt.$name.psk_ciphers": Text;
    "bridge.mqtt.$name.keepalive": Seconds = "10s";
    "bridge.mqtt.$name.tls_versions": Text = "tlsv1.3,tlsv1.2,tlsv1.1,tlsv1";
    "bridge.mqtt.$name.reconnect_interval": Duration = "30s";
    "bridge.mqtt.$name.retry_interval": Seconds = "20s";
    "bridge.mqtt.$name.max_inflight_size": Integer = "0";
    "bridge.mqtt.$name.batch_size": Integer = "0";
    "bridge.mqtt.$name.queue.replayq_dir": Text;
    "bridge.mqtt.$name.queue.replayq_seg_bytes": ByteSize;
    "bridge.mqtt.$name.queue.max_total_size": ByteSize;
};
