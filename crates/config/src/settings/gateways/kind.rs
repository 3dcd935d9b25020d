//! The four gateways, and their names.

/// The protocol of a gateway.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    Sn,
    Stomp,
    Coap,
    Lwm2m,
}

impl Kind {
    pub const ALL: [Kind; 4] = [Kind::Sn, Kind::Stomp, Kind::Coap, Kind::Lwm2m];

    /// Returns the gateway of a plugin; `None` for other plugins.
    pub fn from_plugin_name(name: &str) -> Option<Kind> {
        Kind::ALL.into_iter().find(|kind| kind.plugin() == name)
    }

    /// Returns the name of the plugin.
    pub fn plugin(self) -> &'static str {
        ["emqx_sn", "emqx_stomp", "emqx_coap", "emqx_lwm2m"][self as usize]
    }

    /// Returns the name of the protocol, as in `proto_name`.
    pub fn protocol_name(self) -> &'static str {
        ["MQTT-SN", "STOMP", "CoAP", "LwM2M"][self as usize]
    }

    /// Returns the first word in the names of the gateway's listeners, such as `coap`.
    pub fn listener_prefix(self) -> &'static str {
        ["mqttsn", "stomp", "coap", "lwm2m"][self as usize]
    }

    /// Returns the prefix of the gateway's setting keys, without the trailing dot.
    pub(crate) fn key_prefix(self) -> &'static str {
        if self == Kind::Sn { "mqtt.sn" } else { self.listener_prefix() }
    }
}
