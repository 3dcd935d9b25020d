//! The four gateways: their names, and the properties by which the broker and the node treat their clients.

/// The protocol of a gateway.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    Sn,
    Stomp,
    Coap,
    Lwm2m,
}

/// The differences between gateways that matter outside them. The names are those of EMQ X 4.4.
#[derive(Debug)]
pub struct Properties {
    plugin: &'static str,
    protocol_name: &'static str,
    listener_prefix: &'static str,
    /// The value of the field `protocol` in events and in requests to back ends.
    pub lowercase_name: &'static str,
    /// The `reason` of a connection that its client has ended.
    pub normal_reason: &'static str,
    /// The `reason` of a connection whose client was silent for too long.
    pub timeout_reason: &'static str,
    /// The `reason` of a connection that is lost.
    pub lost_reason: &'static str,
    /// True if the protocol has no goodbye, so that a timeout is no fault.
    pub is_timeout_normal: bool,
    /// True if a client names its protocol version. Otherwise the version is always 1.
    pub has_version_text: bool,
    /// True if all clients log in with the user name and password from the gateway's settings.
    pub has_shared_login: bool,
    /// True if a client with a password takes only sessions of its own user, whatever `mqtt.session_owner` says.
    pub takes_only_own_sessions: bool,
    /// True if the zone's `ignore_loop_deliver` applies to the subscriptions of clients.
    pub obeys_ignore_loop_deliver: bool,
    /// The length of the alphanumeric id for a client that has none; `None` for an id like that of an MQTT client.
    pub assigned_id_length: Option<u8>,
    /// The longest time in seconds that a client may sleep, for which its session may outlast the expiry of its zone.
    pub sleep_secs_max: u32,
}

const SN: Properties = Properties {
    plugin: "emqx_sn",
    protocol_name: "MQTT-SN",
    listener_prefix: "mqttsn",
    lowercase_name: "mqtt-sn",
    timeout_reason: "keepalive_timeout",
    has_shared_login: true,
    obeys_ignore_loop_deliver: true,
    // A duration has 16 bits, and a tolerance of 10 %.
    sleep_secs_max: (u16::MAX as u32 * 11).div_ceil(10),
    ..USUAL
};

const STOMP: Properties = Properties {
    plugin: "emqx_stomp",
    protocol_name: "STOMP",
    listener_prefix: "stomp",
    lowercase_name: "stomp",
    timeout_reason: "heartbeat_timeout",
    lost_reason: "tcp_closed",
    has_version_text: true,
    takes_only_own_sessions: true,
    assigned_id_length: Some(47),
    ..USUAL
};

const COAP: Properties = Properties {
    plugin: "emqx_coap",
    protocol_name: "CoAP",
    listener_prefix: "coap",
    lowercase_name: "coap",
    timeout_reason: "check_alive",
    is_timeout_normal: true,
    ..USUAL
};

const LWM2M: Properties = Properties {
    plugin: "emqx_lwm2m",
    protocol_name: "LwM2M",
    listener_prefix: "lwm2m",
    lowercase_name: "lwm2m",
    normal_reason: "deregister",
    timeout_reason: "life_timer_expired",
    has_version_text: true,
    ..USUAL
};

const USUAL: Properties = Properties {
    plugin: "",
    protocol_name: "",
    listener_prefix: "",
    lowercase_name: "",
    normal_reason: "normal",
    timeout_reason: "",
    lost_reason: "closed",
    is_timeout_normal: false,
    has_version_text: false,
    has_shared_login: false,
    takes_only_own_sessions: false,
    obeys_ignore_loop_deliver: false,
    assigned_id_length: None,
    sleep_secs_max: 0,
};

impl Kind {
    pub const ALL: [Kind; 4] = [Kind::Sn, Kind::Stomp, Kind::Coap, Kind::Lwm2m];

    pub fn properties(self) -> &'static Properties {
        [&SN, &STOMP, &COAP, &LWM2M][self as usize]
    }

    /// Returns the gateway of a plugin; `None` for other plugins.
    pub fn from_plugin_name(name: &str) -> Option<Kind> {
        Kind::ALL.into_iter().find(|kind| kind.plugin() == name)
    }

    /// Returns the name of the plugin.
    pub fn plugin(self) -> &'static str {
        self.properties().plugin
    }

    /// Returns the name of the protocol, as in `proto_name`.
    pub fn protocol_name(self) -> &'static str {
        self.properties().protocol_name
    }

    /// Returns the first word in the names of the gateway's listeners, such as `coap`.
    pub fn listener_prefix(self) -> &'static str {
        self.properties().listener_prefix
    }

    /// Returns the prefix of the gateway's setting keys, without the trailing dot.
    pub(crate) fn key_prefix(self) -> &'static str {
        if self == Kind::Sn { "mqtt.sn" } else { self.listener_prefix() }
    }
}
