//! MQTT reason codes. For each code, a table gives the byte on the wire, the name in logs and metrics, the equivalent
//! CONNACK return code of 3.x (§3.2.2.3 of 3.1.1), and the packets of 5.0 that may carry the code (§2.4).

use crate::codec::property::on::{AUTH, CONNACK, DISCONNECT, PUBACK, PUBCOMP, PUBREC, PUBREL, SUBACK, UNSUBACK};

/// Packet flag for a DISCONNECT from a client. [`DISCONNECT`] is the flag for a DISCONNECT from the server.
pub(crate) const CLIENT_DISCONNECT: u16 = 1;

/// Packet flags for a DISCONNECT from either side.
const ANY_DISCONNECT: u16 = DISCONNECT | CLIENT_DISCONNECT;
/// Packet flags for the responses to PUBLISH.
const PUBLISH_ACKS: u16 = PUBACK | PUBREC;
/// Packet flags for the responses to SUBSCRIBE and UNSUBSCRIBE.
const SUBSCRIBE_ACKS: u16 = SUBACK | UNSUBACK;

macro_rules! reasons {
    ($($(#[$doc:meta])* $name:ident = $code:literal, $text:literal, $v3:literal, $on:expr;)*) => {
        /// A reason code.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u8)]
        pub enum Reason { $($(#[$doc])* $name = $code,)* }

        impl Reason {
            /// All reason codes in ascending order.
            pub const ALL: &[Reason] = &[$(Reason::$name),*];

            /// Returns the reason for a byte on the wire.
            pub fn from_code(code: u8) -> Option<Reason> {
                match code { $($code => Some(Reason::$name),)* _ => None }
            }

            /// Returns the name in logs and metrics.
            pub fn name(self) -> &'static str {
                match self { $(Reason::$name => $text,)* }
            }

            /// Returns the CONNACK return code that replaces this reason in 3.x.
            pub fn connack_v3(self) -> u8 {
                match self { $(Reason::$name => $v3,)* }
            }

            /// Returns the flags of the packets that may carry this reason.
            fn allowed_packets(self) -> u16 {
                match self { $(Reason::$name => $on,)* }
            }
        }
    };
}

reasons! {
    /// Success, normal disconnection, granted QoS 0.
    Success = 0x00, "success", 0, CONNACK | PUBLISH_ACKS | PUBREL | PUBCOMP | SUBSCRIBE_ACKS | AUTH | ANY_DISCONNECT;
    /// Granted QoS 1.
    GrantedQos1 = 0x01, "granted_qos1", 0, SUBACK;
    /// Granted QoS 2.
    GrantedQos2 = 0x02, "granted_qos2", 0, SUBACK;
    /// Disconnection by the client, with publication of the will.
    DisconnectWithWill = 0x04, "disconnect_with_will_message", 0, CLIENT_DISCONNECT;
    /// The server accepted the message, but there are no subscribers.
    NoMatchingSubscribers = 0x10, "no_matching_subscribers", 0, PUBLISH_ACKS;
    /// The subscription did not exist.
    NoSubscriptionExisted = 0x11, "no_subscription_existed", 0, UNSUBACK;
    /// The authentication continues with another step.
    ContinueAuthentication = 0x18, "continue_authentication", 0, AUTH;
    /// The client starts a new authentication.
    ReAuthenticate = 0x19, "re_authenticate", 0, AUTH;
    /// An error without a code of its own.
    Unspecified = 0x80, "unspecified_error", 3, CONNACK | PUBLISH_ACKS | SUBSCRIBE_ACKS | ANY_DISCONNECT;
    /// The packet is malformed.
    MalformedPacket = 0x81, "malformed_packet", 3, CONNACK | ANY_DISCONNECT;
    /// The packet is not allowed, or not at this time.
    ProtocolError = 0x82, "protocol_error", 3, CONNACK | ANY_DISCONNECT;
    /// The packet is valid, but this server does not accept it.
    ImplementationSpecific = 0x83, "implementation_specific_error", 3, CONNACK | PUBLISH_ACKS | SUBSCRIBE_ACKS | ANY_DISCONNECT;
    /// The server does not support this protocol version.
    UnsupportedProtocolVersion = 0x84, "unsupported_protocol_version", 1, CONNACK;
    /// The server does not accept the client id.
    ClientIdNotValid = 0x85, "client_identifier_not_valid", 2, CONNACK;
    /// The user name or the password is wrong.
    BadUserNameOrPassword = 0x86, "bad_username_or_password", 4, CONNACK;
    /// The client is not authorized.
    NotAuthorized = 0x87, "not_authorized", 5, CONNACK | PUBLISH_ACKS | SUBSCRIBE_ACKS | DISCONNECT;
    /// The server is not available.
    ServerUnavailable = 0x88, "server_unavailable", 3, CONNACK;
    /// The server is busy.
    ServerBusy = 0x89, "server_busy", 3, CONNACK | DISCONNECT;
    /// The client is banned.
    Banned = 0x8A, "banned", 5, CONNACK;
    /// The server is shutting down.
    ServerShuttingDown = 0x8B, "server_shutting_down", 3, DISCONNECT;
    /// The authentication method is not supported, or differs from the one in the CONNECT.
    BadAuthenticationMethod = 0x8C, "bad_authentication_method", 4, CONNACK | DISCONNECT;
    /// No packet arrived for 1.5 times the keep-alive.
    KeepAliveTimeout = 0x8D, "keepalive_timeout", 3, DISCONNECT;
    /// Another connection uses the same client id.
    SessionTakenOver = 0x8E, "session_taken_over", 3, DISCONNECT;
    /// The topic filter is well formed, but not accepted.
    TopicFilterInvalid = 0x8F, "topic_filter_invalid", 3, SUBSCRIBE_ACKS | DISCONNECT;
    /// The topic name is well formed, but not accepted.
    TopicNameInvalid = 0x90, "topic_name_invalid", 3, CONNACK | PUBLISH_ACKS | ANY_DISCONNECT;
    /// The packet identifier is in use.
    PacketIdInUse = 0x91, "packet_identifier_inuse", 3, PUBLISH_ACKS | SUBSCRIBE_ACKS;
    /// The packet identifier is not known.
    PacketIdNotFound = 0x92, "packet_identifier_not_found", 3, PUBREL | PUBCOMP;
    /// More unacknowledged QoS 1 and 2 messages than the Receive Maximum.
    ReceiveMaximumExceeded = 0x93, "receive_maximum_exceeded", 3, ANY_DISCONNECT;
    /// The topic alias is 0 or above the maximum.
    TopicAliasInvalid = 0x94, "topic_alias_invalid", 3, ANY_DISCONNECT;
    /// The packet is larger than the Maximum Packet Size.
    PacketTooLarge = 0x95, "packet_too_large", 3, CONNACK | ANY_DISCONNECT;
    /// The message rate is above the limit.
    MessageRateTooHigh = 0x96, "message_rate_too_high", 3, ANY_DISCONNECT;
    /// A quota is exceeded.
    QuotaExceeded = 0x97, "quota_exceeded", 3, CONNACK | PUBLISH_ACKS | SUBACK | ANY_DISCONNECT;
    /// An operator closed the connection.
    AdministrativeAction = 0x98, "administrative_action", 3, ANY_DISCONNECT;
    /// The payload does not have the format that its indicator states.
    PayloadFormatInvalid = 0x99, "payload_format_invalid", 3, CONNACK | PUBLISH_ACKS | ANY_DISCONNECT;
    /// The server does not support retained messages.
    RetainNotSupported = 0x9A, "retain_not_supported", 3, CONNACK | DISCONNECT;
    /// The QoS is above the maximum.
    QosNotSupported = 0x9B, "qos_not_supported", 3, CONNACK | DISCONNECT;
    /// The client should use another server for now.
    UseAnotherServer = 0x9C, "use_another_server", 3, CONNACK | DISCONNECT;
    /// The client should use another server permanently.
    ServerMoved = 0x9D, "server_moved", 3, CONNACK | DISCONNECT;
    /// The server does not support shared subscriptions.
    SharedNotSupported = 0x9E, "shared_subscriptions_not_supported", 3, SUBACK | DISCONNECT;
    /// The rate of new connections is above the limit.
    ConnectionRateExceeded = 0x9F, "connection_rate_exceeded", 3, CONNACK | DISCONNECT;
    /// The connection has reached its maximum duration.
    MaximumConnectTime = 0xA0, "maximum_connect_time", 3, DISCONNECT;
    /// The server does not support subscription identifiers.
    SubscriptionIdsNotSupported = 0xA1, "subscription_identifiers_not_supported", 3, SUBACK | DISCONNECT;
    /// The server does not support wildcard subscriptions.
    WildcardsNotSupported = 0xA2, "wildcard_subscriptions_not_supported", 3, SUBACK | DISCONNECT;
}

impl Reason {
    /// Returns the byte on the wire.
    pub fn code(self) -> u8 {
        self as u8
    }

    /// Returns whether this is an error.
    pub fn is_error(self) -> bool {
        self.code() >= 0x80
    }

    /// Decodes a reason code. `on` gives the packet type as flags of [`crate::codec::property::on`]. A code that is not
    /// allowed in that packet type is a protocol error.
    pub(crate) fn read(code: u8, on: u16) -> Result<Reason, Reason> {
        Reason::from_code(code).filter(|r| r.allowed_packets() & on != 0).ok_or(Reason::ProtocolError)
    }

    /// Returns this reason if it is allowed in the packet type `on`, otherwise [`Reason::Unspecified`].
    pub(crate) fn or_unspecified(self, on: u16) -> Reason {
        if self.allowed_packets() & on != 0 { self } else { Reason::Unspecified }
    }

    /// Returns the reason for a CONNACK return code of 3.x.
    pub fn from_connack_v3(code: u8) -> Option<Reason> {
        Some(match code {
            0 => Reason::Success,
            1 => Reason::UnsupportedProtocolVersion,
            2 => Reason::ClientIdNotValid,
            3 => Reason::ServerUnavailable,
            4 => Reason::BadUserNameOrPassword,
            5 => Reason::NotAuthorized,
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reason_codes_are_encoded_and_decoded_and_unknown_ones_are_refused() {
        assert_eq!(Reason::ALL.len(), 43);
        for reason in Reason::ALL {
            assert_eq!(Reason::from_code(reason.code()), Some(*reason));
            assert_eq!(reason.is_error(), reason.connack_v3() != 0);
        }
        assert_eq!((0..=255u8).filter_map(Reason::from_code).count(), 43);
    }

    #[test]
    fn a_reason_code_is_refused_in_packets_that_may_not_carry_it() {
        assert_eq!(Reason::read(0x10, PUBACK), Ok(Reason::NoMatchingSubscribers));
        assert_eq!(Reason::read(0x10, PUBCOMP), Err(Reason::ProtocolError));
        assert_eq!(Reason::read(0x8E, CLIENT_DISCONNECT), Err(Reason::ProtocolError));
        assert_eq!(Reason::read(0x03, CONNACK), Err(Reason::ProtocolError));
        assert_eq!(Reason::Banned.or_unspecified(DISCONNECT), Reason::Unspecified);
        assert_eq!(Reason::Banned.or_unspecified(CONNACK), Reason::Banned);
    }

    #[test]
    fn return_codes_of_3_x_are_encoded_and_decoded() {
        for code in 0..=5 {
            assert_eq!(Reason::from_connack_v3(code).map(Reason::connack_v3), Some(code));
        }
        assert_eq!(Reason::from_connack_v3(6), None);
    }
}
