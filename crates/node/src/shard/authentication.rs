//! Enhanced authentication of MQTT 5.0 (§4.12): a client proves that it knows its password in AUTH packets, by SCRAM.

use auth::{AccessControl, Exchange, Mechanism};
use mqtt::packet::{Auth, Connect};
use mqtt::session::{OutputBuffer, authenticate};
use mqtt::{Packet, Properties, Property, Reason, Version, frame_of};

/// Returns the authentication method that a packet names.
pub fn method<'a>(properties: &Properties<'a>) -> Option<&'a str> {
    properties.find(|p| if let Property::AuthMethod(name) = p { Some(name) } else { None })
}

/// Writes the AUTH that answers a CONNECT with a method. An error is the reason for which the client is refused.
pub fn challenge(
    connect: &Connect<'_>,
    access: &AccessControl,
    out: &mut OutputBuffer,
) -> Result<Exchange, Reason> {
    let name = method(&connect.properties).unwrap_or_default();
    let mechanism = Mechanism::parse(name).ok_or(Reason::BadAuthenticationMethod)?;
    let exchange = begin(mechanism, &connect.properties, access, |answer| {
        authenticate(connect, Reason::ContinueAuthentication, name, answer, out);
    })?;
    // A name in the CONNECT must be that of the proof.
    let is_same = connect.username.is_none_or(|username| username == exchange.username);
    if is_same { Ok(exchange) } else { Err(Reason::NotAuthorized) }
}

/// Checks the client's answer to the challenge, a packet of at most `limit` bytes. Returns the data for the CONNACK and the length
/// of the packet; `None` if that is incomplete.
pub fn verify(
    connect: &Connect<'_>,
    exchange: &Exchange,
    bytes: &[u8],
    limit: usize,
) -> Result<Option<(Vec<u8>, usize)>, Reason> {
    let Some(frame) = frame_of(Version::V5, bytes, limit).map_err(|error| error.0)? else { return Ok(None) };
    let Ok(Packet::Auth(auth)) = Packet::decode(Version::V5, &frame) else {
        return Err(Reason::ProtocolError);
    };
    Ok(Some((finish(&auth, method(&connect.properties).unwrap_or_default(), exchange)?, frame.length)))
}

/// A client that has logged in with a method, and may authenticate again with the same one.
pub struct Authenticated {
    pub mechanism: Mechanism,
    pub username: String,
    pub capabilities: mqtt::session::ClientCapabilities,
    /// A new authentication that waits for the client's answer.
    pub exchange: Option<Exchange>,
}

impl Authenticated {
    /// Takes an AUTH of a connected client and writes the answer.
    ///
    /// # Errors
    /// The reason for which the client is disconnected.
    pub fn packet(
        &mut self,
        auth: &Auth<'_>,
        access: &AccessControl,
        out: &mut OutputBuffer,
    ) -> Result<(), Reason> {
        let (name, client) = (self.mechanism.name(), self.capabilities);
        match (auth.reason, self.exchange.take()) {
            (Reason::ReAuthenticate, None) if method(&auth.properties) == Some(name) => {
                let exchange = begin(self.mechanism, &auth.properties, access, |answer| {
                    authenticate(client, Reason::ContinueAuthentication, name, answer, out);
                })?;
                if exchange.username != self.username {
                    return Err(Reason::NotAuthorized);
                }
                self.exchange = Some(exchange);
                Ok(())
            }
            (Reason::ContinueAuthentication, Some(exchange)) => {
                let data = finish(auth, name, &exchange)?;
                authenticate(client, Reason::Success, name, &data, out);
                Ok(())
            }
            _ => Err(Reason::ProtocolError),
        }
    }
}

fn begin(
    mechanism: Mechanism,
    properties: &Properties<'_>,
    access: &AccessControl,
    send: impl FnOnce(&[u8]),
) -> Result<Exchange, Reason> {
    let (exchange, answer) = access.begin_scram(mechanism, data(properties)).ok_or(Reason::NotAuthorized)?;
    send(answer.as_bytes());
    Ok(exchange)
}

fn finish(auth: &Auth<'_>, name: &str, exchange: &Exchange) -> Result<Vec<u8>, Reason> {
    if auth.reason != Reason::ContinueAuthentication || method(&auth.properties) != Some(name) {
        return Err(Reason::ProtocolError);
    }
    exchange.finish(data(&auth.properties)).map(String::into_bytes).ok_or(Reason::NotAuthorized)
}

fn data<'a>(properties: &Properties<'a>) -> &'a [u8] {
    properties.find(|p| if let Property::AuthData(data) = p { Some(data) } else { None }).unwrap_or_default()
}
