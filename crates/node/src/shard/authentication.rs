//! Enhanced authentication of MQTT 5.0 (§4.12): a client proves that it knows its password in AUTH packets, by SCRAM.

use auth::{AccessControl, Mechanism, ScramExchange, ScramRequest, Sources};
use mqtt::packet::{Auth, Connect};
use mqtt::session::{OutputBuffer, send_auth_packet};
use mqtt::{Packet, Properties, Property, Reason, Version, frame_for_version};

use crate::listener::Listener;

/// Returns the authentication method that a packet names.
pub fn authentication_method<'a>(properties: &Properties<'a>) -> Option<&'a str> {
    properties.find(|p| if let Property::AuthMethod(name) = p { Some(name) } else { None })
}

/// Writes the AUTH challenge for a CONNECT that names an authentication method. An error is the reason code for refusal.
pub fn send_challenge(
    connect: &Connect<'_>,
    listener: &Listener,
    access: &AccessControl,
    out: &mut OutputBuffer,
) -> Result<ScramExchange, Reason> {
    let name = authentication_method(&connect.properties).unwrap_or_default();
    let mechanism = Mechanism::parse(name).ok_or(Reason::BadAuthenticationMethod)?;
    let exchange = begin_scram_exchange(scram_request(mechanism, listener), &connect.properties, access, |answer| {
        send_auth_packet(connect, Reason::ContinueAuthentication, name, answer, out);
    })?;
    // If the CONNECT has a user name, it must equal the user name of the SCRAM exchange.
    let is_same = connect.username.is_none_or(|username| username == exchange.username);
    if is_same { Ok(exchange) } else { Err(Reason::NotAuthorized) }
}

/// Checks the client's answer to the challenge, a packet of at most `limit` bytes. Returns the data for the CONNACK and the
/// length of the packet, or `None` if the packet is incomplete.
pub fn verify_challenge_response(
    connect: &Connect<'_>,
    exchange: &ScramExchange,
    bytes: &[u8],
    limit: usize,
) -> Result<Option<(Vec<u8>, usize)>, Reason> {
    let Some(frame) = frame_for_version(Version::V5, bytes, limit).map_err(|error| error.0)? else {
        return Ok(None);
    };
    let Ok(Packet::Auth(auth)) = Packet::decode(Version::V5, &frame) else {
        return Err(Reason::ProtocolError);
    };
    Ok(Some((
        finish_scram_exchange(&auth, authentication_method(&connect.properties).unwrap_or_default(), exchange)?,
        frame.length,
    )))
}

/// State of a client that has used enhanced authentication, and may re-authenticate with the same method.
pub struct EnhancedAuthState {
    pub mechanism: Mechanism,
    pub username: String,
    pub membership: auth::Membership,
    pub capabilities: mqtt::session::ClientCapabilities,
    /// A re-authentication that waits for the client's answer.
    pub exchange: Option<ScramExchange>,
}

impl EnhancedAuthState {
    /// Handles an AUTH packet of a connected client and writes the answer.
    ///
    /// # Errors
    /// Returns the reason code with which the client is disconnected.
    pub fn handle_auth_packet(
        &mut self,
        auth: &Auth<'_>,
        listener: &Listener,
        access: &AccessControl,
        out: &mut OutputBuffer,
    ) -> Result<(), Reason> {
        let (name, client) = (self.mechanism.name(), self.capabilities);
        match (auth.reason, self.exchange.take()) {
            (Reason::ReAuthenticate, None) if authentication_method(&auth.properties) == Some(name) => {
                let exchange = begin_scram_exchange(
                    scram_request(self.mechanism, listener),
                    &auth.properties,
                    access,
                    |answer| {
                        send_auth_packet(client, Reason::ContinueAuthentication, name, answer, out);
                    },
                )?;
                if exchange.username != self.username {
                    return Err(Reason::NotAuthorized);
                }
                self.exchange = Some(exchange);
                Ok(())
            }
            (Reason::ContinueAuthentication, Some(exchange)) => {
                let data = finish_scram_exchange(auth, name, &exchange)?;
                // A connection cannot follow its user into another tenant.
                if exchange.membership != self.membership {
                    return Err(Reason::NotAuthorized);
                }
                send_auth_packet(client, Reason::Success, name, &data, out);
                Ok(())
            }
            _ => Err(Reason::ProtocolError),
        }
    }
}

/// Returns whether a client that has passed the exchange is a superuser.
pub fn is_superuser(connect: &Connect<'_>, listener: &Listener, sources: &Sources) -> bool {
    let login = authentication_method(&connect.properties).and_then(Mechanism::parse).zip(connect.username);
    login.is_some_and(|(mechanism, name)| sources.is_scram_superuser(scram_request(mechanism, listener), name))
}

fn scram_request(mechanism: Mechanism, listener: &Listener) -> ScramRequest<'_> {
    ScramRequest { mechanism, listener: &listener.id, zone: &listener.zone }
}

fn begin_scram_exchange(
    request: ScramRequest<'_>,
    properties: &Properties<'_>,
    access: &AccessControl,
    send: impl FnOnce(&[u8]),
) -> Result<ScramExchange, Reason> {
    let (exchange, answer) =
        access.begin_scram(request, authentication_data(properties)).ok_or(Reason::NotAuthorized)?;
    send(answer.as_bytes());
    Ok(exchange)
}

fn finish_scram_exchange(auth: &Auth<'_>, name: &str, exchange: &ScramExchange) -> Result<Vec<u8>, Reason> {
    if auth.reason != Reason::ContinueAuthentication || authentication_method(&auth.properties) != Some(name) {
        return Err(Reason::ProtocolError);
    }
    exchange.finish(authentication_data(&auth.properties)).map(String::into_bytes).ok_or(Reason::NotAuthorized)
}

fn authentication_data<'a>(properties: &Properties<'a>) -> &'a [u8] {
    properties.find(|p| if let Property::AuthData(data) = p { Some(data) } else { None }).unwrap_or_default()
}
