//! Filters of the list of clients, with the names and types of 4.4.

use broker::list_index::{Sieve, bucket_of};
use broker::{ClientListFields, ProtocolVersion};
use serde::{Deserialize, Serialize};

use crate::rest::{Namespace, Refusal, Request, Result};

/// The number that travels between nodes in place of a text version such as `1.2`. No MQTT client has this version.
pub(super) const TEXT_VERSION: u8 = 1;

/// Filter conditions for the list of clients. A client must meet every condition that is set.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientFilter {
    /// The other conditions apply to the names inside it.
    #[serde(skip_serializing_if = "Namespace::is_platform")]
    pub namespace: Namespace,
    pub clientid: Option<String>,
    pub username: Option<String>,
    /// Client ids and user names, of which a client must have one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub clientids: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub usernames: Vec<String>,
    proto_name: Option<String>,
    zone: Option<String>,
    pub ip_address: Option<String>,
    pub conn_state: Option<String>,
    pub clean_start: Option<bool>,
    pub proto_ver: Option<u64>,
    /// A protocol version with a dot, such as `1.2`. It has priority over `proto_ver`.
    proto_ver_text: Option<String>,
    /// Substrings of the client id and of the user name.
    pub like_clientid: Option<String>,
    pub like_username: Option<String>,
    /// Range of the creation time, in milliseconds since 1970.
    pub created_at: Range,
    pub connected_at: Range,
    /// Range of the disconnect time. If a bound is set, no connected client matches.
    #[serde(skip_serializing_if = "is_unlimited")]
    disconnected_at: Range,
    mqueue_len: Range,
    #[serde(skip_serializing_if = "is_unlimited")]
    mqueue_bytes: Range,
    mqueue_dropped: Range,
}

/// The names of the query parameters that filter or sort the list of clients.
pub(in crate::api) const FILTERS: [&str; 24] = [
    "clientid",
    "username",
    "conn_state",
    "ip_address",
    "proto_name",
    "proto_ver",
    "clean_start",
    "zone",
    "_like_clientid",
    "_like_username",
    "_gte_created_at",
    "_lte_created_at",
    "_gte_connected_at",
    "_lte_connected_at",
    "_gte_disconnected_at",
    "_lte_disconnected_at",
    "_gte_mqueue_bytes",
    "_lte_mqueue_bytes",
    "_gte_mqueue_len",
    "_lte_mqueue_len",
    "_gte_mqueue_dropped",
    "_lte_mqueue_dropped",
    "_sort",
    "_order",
];

/// Inclusive lower and upper bound. `None` is no bound.
pub type Range = (Option<u64>, Option<u64>);

fn is_unlimited(range: &Range) -> bool {
    *range == (None, None)
}

impl ClientFilter {
    /// Reads the filters of a request; `None` if it has none.
    pub(in crate::api) fn from_request(request: &Request) -> Result<Option<ClientFilter>> {
        let text = |name: &str| request.query(name).map(str::to_owned);
        let number = |name: &str| {
            let parse = |text: &str| text.parse::<u64>().map_err(|_| conversion_error(text, "integer"));
            request.query(name).map(parse).transpose()
        };
        let truth = |text: &str| text.parse().map_err(|_| conversion_error(text, "atom"));
        let range = |name: &str, unit: u64| -> Result<Range> {
            let in_unit = |bound: Option<u64>| bound.map(|bound| bound.saturating_mul(unit));
            let (least, most) = (number(&format!("_gte_{name}"))?, number(&format!("_lte_{name}"))?);
            Ok((in_unit(least), in_unit(most)))
        };
        let proto_ver_text = text("proto_ver").filter(|version| version.contains('.'));
        let query = ClientFilter {
            clientid: text("clientid"),
            username: text("username"),
            proto_name: text("proto_name"),
            zone: text("zone"),
            ip_address: text("ip_address"),
            conn_state: text("conn_state"),
            clean_start: request.query("clean_start").map(truth).transpose()?,
            proto_ver: if proto_ver_text.is_some() { Some(TEXT_VERSION.into()) } else { number("proto_ver")? },
            proto_ver_text,
            like_clientid: text("_like_clientid"),
            like_username: text("_like_username"),
            created_at: range("created_at", 1_000)?,
            connected_at: range("connected_at", 1_000)?,
            disconnected_at: range("disconnected_at", 1_000)?,
            mqueue_len: range("mqueue_len", 1)?,
            mqueue_bytes: range("mqueue_bytes", 1)?,
            mqueue_dropped: range("mqueue_dropped", 1)?,
            ..ClientFilter::default()
        };
        Ok(Some(query).filter(|query| *query != ClientFilter::default()))
    }

    /// Restricts the filter to the clients of a namespace.
    pub fn within(self, namespace: &Namespace) -> ClientFilter {
        ClientFilter { namespace: namespace.clone(), ..self }
    }

    /// Returns a sieve that all matching clients pass, if a condition has one.
    pub(super) fn sieve(&self) -> Option<Sieve> {
        let only =
            |one: &Option<String>, any: &[String]| one.as_ref().or(any.first().filter(|_| any.len() == 1)).cloned();
        let bucket = only(&self.clientid, &self.clientids).map(|id| bucket_of(&self.namespace.qualify(&id)));
        (bucket.map(|bucket| Sieve::Buckets(bucket..bucket + 1)))
            .or_else(|| only(&self.username, &self.usernames).map(|name| Sieve::username(&name)))
            .or_else(|| self.namespace.tenant().map(Sieve::tenant))
    }

    /// True if the client fulfils all conditions.
    pub fn matches(&self, client: &ClientListFields<'_>) -> bool {
        let is = |wanted: &Option<String>, value: &str| wanted.as_ref().is_none_or(|wanted| wanted == value);
        let has = |part: &Option<String>, value: &str| part.as_ref().is_none_or(|part| value.contains(part.as_str()));
        let within = |(least, most): Range, value: u64| {
            least.is_none_or(|least| value >= least) && most.is_none_or(|most| value <= most)
        };
        let is_among = |all: &[String], value: &str| all.is_empty() || all.iter().any(|one| one == value);
        let Some(id) = self.namespace.strip(client.identity.client_id) else { return false };
        let username = client.identity.username.unwrap_or_default();
        let state = if client.connected { "connected" } else { "disconnected" };
        is(&self.clientid, id)
            && is(&self.username, username)
            && is_among(&self.clientids, id)
            && is_among(&self.usernames, username)
            && has(&self.like_clientid, id)
            && has(&self.like_username, username)
            && is(&self.proto_name, client.protocol.name())
            && is(&self.zone, client.zone)
            && is(&self.conn_state, state)
            && self.ip_address.as_ref().is_none_or(|wanted| *wanted == client.identity.peer.ip().to_string())
            && self.clean_start.is_none_or(|wanted| wanted == client.clean_start)
            && self.proto_ver.is_none_or(|wanted| self.matches_version(wanted, client.protocol.version))
            && within(self.created_at, client.created_at)
            && within(self.connected_at, client.connected_at)
            && client.disconnected_at.map_or(is_unlimited(&self.disconnected_at), |at| within(self.disconnected_at, at))
            && within(self.mqueue_bytes, client.mqueue_bytes)
            && within(self.mqueue_len, client.mqueue_len as u64)
            && within(self.mqueue_dropped, client.mqueue_dropped)
    }

    fn matches_version(&self, number: u64, version: ProtocolVersion) -> bool {
        match (version, &self.proto_ver_text) {
            (ProtocolVersion::Number(own), wanted) => wanted.is_none() && u64::from(own) == number,
            (ProtocolVersion::Text(own), Some(wanted)) => own.as_str() == wanted,
            (ProtocolVersion::Text(own), None) => own.as_str().parse() == Ok(number),
        }
    }
}

fn conversion_error(text: &str, kind: &str) -> Refusal {
    Refusal::bad_parameter(format!("Can't convert <<\"{text}\">> to {kind} type"))
}
