//! The CONNECT frame: version, heart-beats, and the choice between the gateway's own user and the back ends.

use config::gateways::Stomp;
use mqtt::{Now, Reason};
use subtle::ConstantTimeEq;

use super::fault::Fault;
use super::frame::{Command, Frame, Version};
use super::heart_beats::HeartBeats;
use crate::session::{Login, SessionId, Sessions};

/// Maximum number of messages in flight for a persistent session. The gateway never acknowledges them on the client's
/// behalf.
pub(super) const PERSISTENT_INFLIGHT_MAX: u16 = 1_000;

/// The parameters from a CONNECT frame that the session needs.
pub(super) struct ConnectParameters {
    pub beats: HeartBeats,
    /// The client id; empty if the node assigns one.
    pub client_id: Box<str>,
    pub is_persistent: bool,
}

/// The actions through which a STOMP connection reaches the broker.
pub trait Effects {
    /// The sessions of the gateway.
    fn sessions(&mut self) -> &mut dyn Sessions;

    /// Begins a login. `Event::Connected` or `Event::Ended` follows within a limited time.
    ///
    /// # Errors
    /// A text is invalid, the listener is full, or too many logins are pending.
    fn open(&mut self, session: SessionId, login: &Login<'_>) -> Result<(), Reason>;
}

/// Begins the login for the first frame of a connection.
pub(super) fn begin(
    session: SessionId,
    frame: &Frame<'_>,
    settings: &Stomp,
    now: Now,
    fx: &mut dyn Effects,
) -> Result<(Version, ConnectParameters), Fault> {
    if !matches!(frame.command, Command::Connect | Command::Stomp) {
        return Err(Fault::Rule("The first frame must be CONNECT"));
    }
    let [accepted, beats, name, passcode, client_id, clean] =
        frame.header_values(["accept-version", "heart-beat", "login", "passcode", "client-id", "clean-session"]);
    let version = accepted.map_or(Some(Version::V10), Version::negotiate).ok_or(Fault::Version)?;
    let beats = HeartBeats::parse(beats.unwrap_or("0,0"), now)
        .ok_or(Fault::Rule("heart-beat is not two numbers, such as 10000,10000"))?;
    // The standard exempts only the CONNECT frame from escaping, but some clients do not escape the STOMP frame either.
    let escapes = if frame.command == Command::Stomp { version } else { Version::V10 };
    let [name, passcode, client_id] =
        [name, passcode, client_id].map(|text| text.map(|text| escapes.unescape(text).unwrap_or(text.into())));
    // `client-id` is ignored without `clean-session`: applications for other brokers may use the same id for several
    // connections.
    let (client_id, is_persistent) = match (client_id.as_deref().unwrap_or_default(), clean.map(str::trim)) {
        (_, None) => ("", false),
        (id, Some("true")) => (id, false),
        ("", Some("false")) => return Err(Fault::Missing("client-id")),
        (id, Some("false")) => (id, true),
        _ => return Err(Fault::Rule("clean-session is neither true nor false")),
    };
    let (username, password) =
        (name.as_deref().filter(|name| !name.is_empty()), passcode.as_deref().map(str::as_bytes));
    let is_passcode = |given: &[u8]| given.ct_eq(settings.passcode.reveal().as_bytes()).into();
    let is_authenticated = match settings.own_verdict(username, password.is_some_and(is_passcode)) {
        Some(false) => return Err(Fault::Login),
        verdict => verdict.is_some(),
    };
    let login = Login {
        client_id,
        is_persistent,
        inflight_max: is_persistent.then_some(PERSISTENT_INFLIGHT_MAX),
        username,
        password: password.filter(|_| !is_authenticated),
        is_authenticated,
        keep_alive: beats.keep_alive(),
        version: version.name(),
        ..Login::default()
    };
    fx.open(session, &login).map_err(refusal_fault)?;
    Ok((version, ConnectParameters { beats, client_id: client_id.into(), is_persistent }))
}

/// The error for a refused login. It does not reveal whether the name or the passcode was wrong.
pub(super) fn refusal_fault(reason: Reason) -> Fault {
    match reason {
        Reason::BadUserNameOrPassword | Reason::NotAuthorized => Fault::Login,
        other => Fault::Refused(other),
    }
}
