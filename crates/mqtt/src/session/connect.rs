//! Validates a CONNECT and answers it with a CONNACK.

use config::Zone;

use super::{CloseCause, OutputBuffer, Session};
use crate::codec::property::on;
use crate::codec::{Properties, Property};
use crate::packet::{Auth, Connack, Connect, Will};
use crate::{Reason, Version, topic};

/// Values that the broker supplies for the CONNACK of an accepted client.
#[derive(Clone, Copy, Debug, Default)]
pub struct ConnackParams<'a> {
    /// True if the client resumes the session of an earlier connection.
    pub session_present: bool,
    /// Client id that the server has assigned, if the CONNECT has none.
    pub assigned_id: Option<&'a str>,
    /// Time in seconds that the session will outlive its connection.
    pub expiry: u32,
    /// Final Authentication Data for a client that has used enhanced authentication (AUTH packets).
    pub proof: Option<&'a [u8]>,
    /// The mount point of a gateway's client.
    pub mountpoint: Option<&'a str>,
}

impl Session {
    /// Sends a successful CONNACK with only the properties that differ from their defaults. MQTT does not prescribe an order
    /// of properties; the order here is the same as in other brokers.
    pub fn send_connack(
        &mut self,
        connect: &Connect<'_>,
        zone: &Zone,
        welcome: ConnackParams<'_>,
        out: &mut OutputBuffer,
    ) {
        let ConnackParams { session_present, assigned_id, expiry, proof, mountpoint } = welcome;
        self.rules.is_resumed = session_present;
        let mut list = Vec::new();
        if self.version().is_v5() {
            let mut add = |property: Property<'_>| property.write(&mut list);
            if expiry != self.session_expiry {
                add(Property::SessionExpiry(expiry));
            }
            let keep_alive = zone.granted_keepalive(connect.keep_alive);
            if keep_alive != connect.keep_alive {
                add(Property::ServerKeepAlive(keep_alive));
            }
            if zone.max_topic_alias > 0 {
                add(Property::TopicAliasMax(zone.max_topic_alias));
            }
            if let Some(id) = assigned_id {
                add(Property::AssignedClientId(id));
            }
            if let Some(text) = mountpoint {
                add(Property::User((crate::gateway::MOUNTPOINT, text)));
            }
            if !zone.retain_available {
                add(Property::RetainAvailable(0));
            }
            if let Some(bytes) = zone.max_packet_size {
                add(Property::MaxPacketSize(bytes));
            }
            if let Some(messages) = zone.max_awaiting_rel {
                add(Property::ReceiveMax(messages));
            }
            if zone.max_qos_allowed < 2 {
                add(Property::MaxQos(zone.max_qos_allowed));
            }
            if !zone.wildcard_subscription {
                add(Property::WildcardAvailable(0));
            }
            if !zone.shared_subscription {
                add(Property::SharedAvailable(0));
            }
            if let Some((method, data)) = auth_method(connect).zip(proof) {
                add(Property::AuthMethod(method));
                add(Property::AuthData(data));
            }
            let wants_response = connect.properties.iter().any(|p| p == Property::RequestResponseInfo(1));
            if let Some(text) = zone.response_information.as_deref().filter(|_| wants_response) {
                add(Property::ResponseInfo(text));
            }
        }
        let connack =
            Connack { session_present, reason: Reason::Success, properties: Properties::from_trusted_bytes(&list) };
        self.send_packet(out, |bytes| connack.encode(self.version(), bytes));
    }
}

/// Returns the authentication method that a CONNECT names.
fn auth_method<'a>(connect: &Connect<'a>) -> Option<&'a str> {
    connect.properties.find(|p| if let Property::AuthMethod(name) = p { Some(name) } else { None })
}

/// Checks a CONNECT against the rules of its protocol version and the settings of its zone, but not the credentials or the
/// client id length. `is_proved` is true if the client has passed the authentication method named in the CONNECT.
pub fn check_connect(connect: &Connect<'_>, zone: &Zone, is_proved: bool) -> Result<(), Reason> {
    if zone.refused_protocol_levels.contains(&connect.version.level()) {
        return Err(Reason::UnsupportedProtocolVersion);
    }
    // 3.1.1 allows an empty client id only with Clean Session [MQTT-3.1.3-8]. 3.1 never allows it.
    let may_be_empty = match connect.version {
        Version::V31 => false,
        Version::V311 => connect.clean_start,
        Version::V5 => true,
    };
    if connect.client_id.is_empty() && !(may_be_empty && zone.allow_empty_clientid) {
        return Err(Reason::ClientIdNotValid);
    }
    if zone.clientid_prefix.as_deref().is_some_and(|prefix| !connect.client_id.starts_with(prefix)) {
        return Err(Reason::NotAuthorized);
    }
    if auth_method(connect).is_some() && !is_proved {
        return Err(Reason::BadAuthenticationMethod);
    }
    if zone.strict_mode {
        if topic::has_discouraged_characters(connect.client_id) {
            return Err(Reason::ClientIdNotValid);
        }
        if connect.username.is_some_and(topic::has_discouraged_characters) {
            return Err(Reason::MalformedPacket);
        }
    }
    connect.will.as_ref().map_or(Ok(()), |will| check_will(will, zone))
}

/// Checks a will against the settings of its zone. Does not check the ACL.
pub fn check_will(will: &Will<'_>, zone: &Zone) -> Result<(), Reason> {
    if topic::has_discouraged_characters(will.topic) {
        return Err(Reason::MalformedPacket);
    }
    if !topic::valid_name(will.topic, zone.max_topic_levels) {
        return Err(Reason::TopicNameInvalid);
    }
    if will.qos as u8 > zone.max_qos_allowed {
        return Err(Reason::QosNotSupported);
    }
    if will.retain && !zone.retain_available {
        return Err(Reason::RetainNotSupported);
    }
    Ok(())
}

/// The protocol version and the maximum packet size of a client. Packets to the client are encoded accordingly.
#[derive(Clone, Copy, Debug)]
pub struct ClientCapabilities {
    /// Protocol version of the client.
    pub version: Version,
    pub(super) packet_bytes_max: u32,
}

impl From<&Connect<'_>> for ClientCapabilities {
    fn from(connect: &Connect<'_>) -> ClientCapabilities {
        let max = connect.properties.find(|p| if let Property::MaxPacketSize(n) = p { Some(n) } else { None });
        ClientCapabilities { version: connect.version, packet_bytes_max: max.unwrap_or(u32::MAX) }
    }
}

/// Default capabilities for a client whose CONNECT could not be decoded completely.
impl From<Version> for ClientCapabilities {
    fn from(version: Version) -> ClientCapabilities {
        ClientCapabilities { version, packet_bytes_max: u32::MAX }
    }
}

/// Sends an AUTH packet (§4.12), unless the packet exceeds the client's Maximum Packet Size [MQTT-3.1.2-24].
pub fn send_auth_packet(
    client: impl Into<ClientCapabilities>,
    reason: Reason,
    method: &str,
    data: &[u8],
    out: &mut OutputBuffer,
) {
    let mut list = Vec::new();
    Property::AuthMethod(method).write(&mut list);
    Property::AuthData(data).write(&mut list);
    let auth = Auth { reason, properties: Properties::from_trusted_bytes(&list) };
    out.append_packet_within(client.into().packet_bytes_max as usize, |bytes| auth.encode(bytes));
}

/// Refuses a CONNECT and closes the connection. There is no CONNACK if a client of 3.x has violated the protocol,
/// because 3.x has no return code for that [MQTT-3.2.2-6], or if the CONNACK is larger than the client accepts
/// [MQTT-3.1.2-24].
pub fn refuse_connect(client: impl Into<ClientCapabilities>, reason: Reason, out: &mut OutputBuffer) {
    refuse_connect_with(client, reason, None, out);
}

/// Like [`refuse_connect`], but a client of MQTT 5.0 also gets a property: a Server Reference, or a Reason String.
pub fn refuse_connect_with(
    client: impl Into<ClientCapabilities>,
    reason: Reason,
    property: Option<Property<'_>>,
    out: &mut OutputBuffer,
) {
    let ClientCapabilities { version, packet_bytes_max } = client.into();
    let is_violation = matches!(
        reason,
        Reason::MalformedPacket | Reason::ProtocolError | Reason::PacketTooLarge | Reason::TopicNameInvalid
    );
    if version.is_v5() || !is_violation {
        let reason = reason.or_unspecified(on::CONNACK);
        send_with_optional_property(property, packet_bytes_max as usize, out, |properties, bytes| {
            Connack { session_present: false, reason, properties }.encode(version, bytes);
        });
    }
    out.close(CloseCause::ByServer(reason));
}

/// Sends a packet with a property, or without it if the packet would be too large. Returns false if neither fits.
pub(super) fn send_with_optional_property(
    property: Option<Property<'_>>,
    bytes_max: usize,
    out: &mut OutputBuffer,
    write: impl Fn(Properties<'_>, &mut Vec<u8>),
) -> bool {
    let mut list = Vec::new();
    let is_too_long =
        |it: &Property<'_>| matches!(it, Property::ServerReference(text) if text.len() > usize::from(u16::MAX));
    if let Some(property) = property.filter(|it| !is_too_long(it)) {
        property.write(&mut list);
    }
    out.append_packet_within(bytes_max, |bytes| write(Properties::from_trusted_bytes(&list), bytes))
        || out.append_packet_within(bytes_max, |bytes| write(Properties::NONE, bytes))
}
