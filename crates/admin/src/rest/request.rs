//! Requests to the API: the parts of the path, the query and the body.

use std::collections::HashMap;
use std::time::Duration;

use auth::AccountKind;
use axum::body::Bytes;
use axum::extract::{FromRequest, FromRequestParts, Path, Query, Request as HttpRequest};
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::response::Response;
use management::namespace::{Namespace, TENANT_PARAMETER};
use management::refusal::{Code, Refusal, Result};
use management::{Consent, Requester, Scope};
use serde::de::{Deserialize, DeserializeOwned, Deserializer};
use serde_json::Value;
use serde_json::value::RawValue;

use super::errors::http_error;
use super::large_body::LargeBody;
use crate::http::preferences::{EXTENDED, prefers};
use crate::rest::Principal;
use crate::rest::page::Page;

/// The node name in a path that means the node that answers. It cannot collide with real names, which contain an `@`.
const SELF: &str = "self";

/// The query parameter that allows the losses of a change.
pub const CONSENT_PARAMETER: &str = "yes";

/// Time limit for receiving a request's body.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum number of users or rules in one request from the account of a tenant. Each costs a count of the existing ones.
const TENANT_ITEMS_MAX: usize = 1_000;

/// Query parameters that are not filters: those for the size of a page, and the cache-busting names that HTTP libraries add.
const NO_FILTERS: [&str; 9] = ["_page", "_limit", "_brief", "_", "_t", "t", "ts", "timestamp", "nocache"];

/// Marks a request on an HTTP port, whose answer must have the exact format of EMQ X 4.4. Holds the port's kind of account.
#[derive(Debug, Clone, Copy)]
pub(crate) struct HttpPortMarker(pub AccountKind);

/// True if the answer must have the exact form of EMQ X 4.4.
pub(crate) fn needs_emqx4_format(http: &HttpRequest) -> bool {
    http.extensions().get::<HttpPortMarker>().is_some() && !prefers(http.headers(), EXTENDED)
}

/// A request to one endpoint.
#[derive(Debug, Clone)]
pub(crate) struct Request {
    /// Name of the node that answers.
    own_name: String,
    /// Items per page if the request names no limit.
    row_limit: usize,
    pub path: HashMap<String, String>,
    query: HashMap<String, String>,
    pub bytes: Bytes,
    /// An export that has come in place of `body`.
    pub large_body: Option<LargeBody>,
    /// The kind of account of the HTTP port that received the request. `None` for the Unix socket.
    pub port: Option<AccountKind>,
    is_classic: bool,
    /// The consent to losses that `yes=true` gives.
    pub consent: Consent,
    pub caller: Principal,
    /// See [`is_kubelet`].
    pub is_probe: bool,
    /// The names that the request can reach.
    pub namespace: Namespace,
}

/// True for a probe of Kubernetes. Its request does not tell whether a failure kills the container.
pub(crate) fn is_kubelet(headers: &HeaderMap) -> bool {
    headers.get(header::USER_AGENT).is_some_and(|agent| agent.as_bytes().starts_with(b"kube-probe/"))
}

impl Request {
    /// Returns a request that another API makes for an account on the port of the dashboard. `null` is no body.
    pub fn internal(node: &node::Node, caller: Principal, body: &Value) -> Request {
        Request {
            own_name: node.name().to_owned(),
            row_limit: node.settings().management.row_limit,
            path: HashMap::new(),
            query: HashMap::new(),
            bytes: if body.is_null() { Bytes::new() } else { body.to_string().into() },
            large_body: None,
            port: Some(AccountKind::User),
            is_classic: true,
            consent: Consent::Missing,
            caller,
            is_probe: false,
            namespace: Namespace::PLATFORM,
        }
    }

    /// Reads an HTTP request. If it is malformed, the error is the response to send.
    pub async fn read(http: HttpRequest, own_name: String, row_limit: usize) -> std::result::Result<Request, Response> {
        let port = http.extensions().get::<HttpPortMarker>().map(|HttpPortMarker(kind)| *kind);
        let caller = http.extensions().get().cloned().unwrap_or_else(Principal::nobody);
        let (is_probe, is_classic) = (is_kubelet(http.headers()), needs_emqx4_format(&http));
        let namespace = http.extensions().get::<Namespace>().cloned().unwrap_or_default();
        let large_body = http.extensions().get().cloned();
        let (mut parts, body) = http.into_parts();
        let refuse = |status, text: &str| http_error(status, Code::BadParameter, "bad_request", text);
        let bad = |text: String| refuse(StatusCode::BAD_REQUEST, &text);
        let Path(path) = Path::from_request_parts(&mut parts, &()).await.map_err(|error| bad(error.body_text()))?;
        let path = unescape_dot_segments(path, parts.uri.path());
        let Query::<Vec<(String, String)>>(query) =
            Query::try_from_uri(&parts.uri).map_err(|it| bad(it.body_text()))?;
        let body_selects = port.is_some() && [Method::GET, Method::DELETE].contains(&parts.method);
        let bytes = tokio::time::timeout(BODY_TIMEOUT, Bytes::from_request(HttpRequest::from_parts(parts, body), &()));
        let bytes = bytes.await.map_err(|_| refuse(StatusCode::REQUEST_TIMEOUT, "the body did not arrive in time"))?;
        let bytes = bytes.map_err(|error| refuse(error.status(), &error.body_text()))?;
        // On the HTTP ports filters may also be in the body, as in 4.4. If a name occurs twice, its first value wins.
        let in_body = if body_selects { fields_as_text(&bytes) } else { Vec::new() };
        let mut query: HashMap<_, _> =
            query.into_iter().filter(|(name, _)| name != TENANT_PARAMETER).chain(in_body).rev().collect();
        let consent = Consent::from_word(query.remove(CONSENT_PARAMETER).as_deref());
        Ok(Request {
            own_name,
            row_limit,
            path,
            query,
            bytes,
            large_body,
            port,
            is_classic,
            consent,
            caller,
            is_probe,
            namespace,
        })
    }

    /// True on the HTTP ports, where clients expect the answers of EMQ X 4.4. Answers on the Unix socket have more fields.
    /// A caller can choose this, so it must decide no right: see [`Request::owns_node`].
    pub fn needs_emqx4_format(&self) -> bool {
        self.is_classic
    }

    pub fn requester(&self) -> Requester {
        Requester {
            account: self.caller.name.clone(),
            account_kind: self.port,
            owns_node: self.owns_node(),
            is_api_key: self.port.is_some_and(|kind| kind != self.caller.kind),
            consent: self.consent,
        }
    }

    /// True on the Unix socket, whose user may read every file that the node may read.
    pub fn owns_node(&self) -> bool {
        self.port.is_none()
    }

    /// The tenant inside which the request acts: that of its account, or the one that the platform names by `_tenant`.
    pub fn tenant(&self) -> Option<&str> {
        self.namespace.tenant()
    }

    /// The stored form of the client id in the path.
    pub fn client_id(&self) -> String {
        self.namespace.qualify(&self.path_part("clientid"))
    }

    /// Returns the node that the path names, or else the whole cluster.
    pub fn scope(&self) -> Scope {
        self.path.get("node").map_or(Scope::Cluster, |name| self.scope_of_node(Some(name)))
    }

    /// Returns the node that the path names, or else this node.
    pub fn single_node_scope(&self) -> Scope {
        self.scope_of_node(self.path.get("node").map(String::as_str))
    }

    /// Returns the scope for a node name. `None`, `self` and the node's own name all mean this node.
    pub fn scope_of_node(&self, name: Option<&str>) -> Scope {
        let other = name.map(|name| self.node_named(name)).filter(|name| *name != self.own_name);
        other.map_or(Scope::ThisNode, Scope::Node)
    }

    /// Returns the name of a node, for which the request may say `self`.
    pub fn node_named(&self, name: &str) -> String {
        if name == SELF { self.own_name.clone() } else { name.to_owned() }
    }

    /// A parameter of the path. Empty if this path does not have it.
    pub fn path_part(&self, name: &str) -> String {
        self.path.get(name).cloned().unwrap_or_default()
    }

    /// A parameter that only some paths of a handler have.
    pub fn optional_path_part(&self, name: &str) -> Option<String> {
        self.path.get(name).cloned()
    }

    /// A field of the query string.
    pub fn query(&self, name: &str) -> Option<&str> {
        self.query.get(name).map(String::as_str)
    }

    /// Like [`Request::query`], but an empty value counts as missing.
    pub fn filled_query(&self, name: &str) -> Option<&str> {
        self.query(name).filter(|text| !text.is_empty())
    }

    /// Parses a number from the query string. An empty value counts as missing.
    pub fn query_number(&self, name: &str) -> Result<Option<u64>> {
        let wrong = |text| Refusal::bad_parameter(format!("{name} must be a number, not {text}"));
        self.filled_query(name).map(|text| text.parse().map_err(|_| wrong(text))).transpose()
    }

    /// Returns the sorted names of the query parameters that are not in `known`, except those in `NO_FILTERS`.
    pub fn unknown_filters(&self, known: &[&str]) -> Vec<String> {
        let is_unknown = |name: &&String| !known.contains(&name.as_str()) && !NO_FILTERS.contains(&name.as_str());
        let mut names: Vec<String> = self.query.keys().filter(is_unknown).cloned().collect();
        names.sort();
        names
    }

    /// Refuses a filter that the endpoint does not support. If a DELETE ignored the filter, it would delete all items.
    pub fn check_filters(&self, known: &[&str]) -> Result<()> {
        let refusal = |name: &String| Err(Refusal::bad_parameter(unknown_filter_message(name, known)));
        self.unknown_filters(known).first().map_or(Ok(()), refusal)
    }

    /// Sets a field of the query string.
    pub fn set_query(&mut self, name: &str, value: impl ToString) {
        self.query.insert(name.to_owned(), value.to_string());
    }

    /// `_page` and `_limit` of the query string.
    pub fn page(&self) -> Result<Page> {
        self.page_with_default_limit(self.row_limit)
    }

    /// True if the request asks for a part of a list.
    pub fn has_paging(&self) -> bool {
        ["_page", "_limit"].iter().any(|name| self.filled_query(name).is_some())
    }

    /// Returns `_page` and `_limit` of the query string, with `limit` as the default for `_limit`.
    pub fn page_with_default_limit(&self, limit: usize) -> Result<Page> {
        let is_negative = self.query("_page").and_then(|text| text.parse().ok()).is_some_and(i64::is_negative);
        let page = if is_negative { 0 } else { self.query_usize_or("_page", 1)? };
        let limit = self.query_usize_or("_limit", limit)?.min(self.row_limit.max(Page::LIMIT_MAX));
        Ok(Page { page, limit })
    }

    fn query_usize_or(&self, name: &str, default: usize) -> Result<usize> {
        Ok(self.query_number(name)?.map_or(default, |number| usize::try_from(number).unwrap_or(usize::MAX)))
    }

    /// The JSON of the body.
    pub fn body<T: DeserializeOwned>(&self) -> Result<T> {
        self.merged_body().and_then(serde_json::from_value).map_err(json_refusal)
    }

    /// Returns a field of the body as raw JSON text, so that large numbers keep all their digits.
    pub fn raw_field(&self, name: &str) -> Option<Box<RawValue>> {
        let fields = serde_json::from_slice::<HashMap<String, _>>(&with_escaped_white_space(&self.bytes));
        fields.ok()?.remove(name)?
    }

    /// Returns the items if the body is a JSON array, and otherwise `None`.
    pub fn items(&self) -> Result<Option<Vec<Value>>> {
        Ok(match self.body()? {
            Value::Array(items) if self.namespace.is_by_tenant() && items.len() > TENANT_ITEMS_MAX => {
                return Err(Refusal::bad_parameter(format!("a list may have {TENANT_ITEMS_MAX} items")));
            }
            Value::Array(items) => Some(items),
            _ => None,
        })
    }

    /// Parses the body. On the HTTP ports, query parameters are added as fields and override those of the body, as in 4.4.
    fn merged_body(&self) -> serde_json::Result<Value> {
        if !self.needs_emqx4_format() {
            return serde_json::from_slice(&self.bytes);
        }
        let body = if self.bytes.is_empty() {
            Value::Object(Default::default())
        } else {
            serde_json::from_slice(&self.bytes)
                .or_else(|_| serde_json::from_slice(&with_escaped_white_space(&self.bytes)))?
        };
        let Value::Object(mut fields) = body else { return Ok(body) };
        fields.extend(self.query.iter().map(|(name, text)| (name.clone(), Value::from(text.as_str()))));
        Ok(Value::Object(fields))
    }
}

/// Returns the refusal of a body that cannot be parsed.
pub fn json_refusal(error: serde_json::Error) -> Refusal {
    let text = in_plain_words(&error.to_string());
    match error.classify() {
        serde_json::error::Category::Data if text.starts_with("missing field") => Refusal::missing_parameter(text),
        serde_json::error::Category::Data => Refusal::bad_parameter(text),
        _ => Refusal::new(Code::NotJson, "not_json", format!("the body is not JSON: {text}")),
    }
}

/// Rewords what serde says about a wrong value, such as ``invalid value: integer `-1`, expected u32``.
fn in_plain_words(error: &str) -> String {
    let wrong = error.strip_prefix("invalid type: ").or(error.strip_prefix("invalid value: "));
    let Some((found, expected)) = wrong.and_then(|rest| rest.rsplit_once(", expected ")) else {
        return error.to_owned();
    };
    let kinds = ["integer ", "floating point ", "string ", "boolean "];
    let found = match kinds.iter().find_map(|kind| found.strip_prefix(kind)).unwrap_or(found) {
        "sequence" => "a list",
        "map" => "an object",
        value => value,
    };
    let expected = match expected.split(" at line ").next().unwrap_or_default() {
        "u8" => "a whole number from 0 to 255",
        "u16" => "a whole number from 0 to 65535",
        "u32" => "a whole number from 0 to 4294967295",
        "u64" | "usize" => "a whole number from 0 on",
        "i32" | "i64" => "a whole number",
        "f64" => "a number",
        "a string" => "a text",
        "a boolean" => "true or false",
        "a sequence" => "a list",
        other if other == "a map" || other.starts_with("struct ") => "an object",
        other => other,
    };
    format!("{found} is not {expected}")
}

/// Returns the message about a filter that a path does not have.
pub fn unknown_filter_message(name: &str, known: &[&str]) -> String {
    let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
    format!("unknown filter {name}; this path has {known}")
}

/// Reads the segments `=.` and `=..` as the names `.` and `..`, which browsers remove from a path even if they are encoded. The name
/// `=.` itself is written `%3D.`. The same holds for each level between two `%2F`, because nginx resolves those to choose a location.
fn unescape_dot_segments(mut parameters: HashMap<String, String>, raw_path: &str) -> HashMap<String, String> {
    for name in parameters.values_mut().filter(|name| name.contains("=.")) {
        let Some(raw) = raw_path.split('/').find(|raw| config::percent::decode(raw).as_deref() == Some(name.as_str()))
        else {
            continue;
        };
        let levels = raw.split("%2F").map(|level| if matches!(level, "=." | "=..") { &level[1..] } else { level });
        if let Some(plain) = config::percent::decode(&Vec::from_iter(levels).join("/")) {
            *name = plain;
        }
    }
    parameters
}

/// Returns the fields of a JSON object as pairs of strings, like query parameters.
fn fields_as_text(body: &[u8]) -> Vec<(String, String)> {
    let fields: serde_json::Map<String, Value> = serde_json::from_slice(body).unwrap_or_default();
    let text = |value: Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    fields.into_iter().filter(|(_, value)| !value.is_null()).map(|(name, value)| (name, text(value))).collect()
}

/// Escapes line ends and tabs inside of strings. Shell scripts put them there, and 4.4 accepts that.
fn with_escaped_white_space(json: &[u8]) -> Vec<u8> {
    let (mut out, mut in_string) = (Vec::with_capacity(json.len()), false);
    let mut bytes = json.iter().copied();
    while let Some(byte) = bytes.next() {
        in_string ^= byte == b'"';
        match byte {
            b'\\' => out.extend([byte].into_iter().chain(bytes.next())),
            b'\n' if in_string => out.extend(br"\n"),
            b'\r' if in_string => out.extend(br"\r"),
            b'\t' if in_string => out.extend(br"\t"),
            _ => out.push(byte),
        }
    }
    out
}

/// Deserializes a field so that an explicit `null` becomes `Some`, and differs from a missing field.
pub(crate) fn present<'de, D: Deserializer<'de>>(field: D) -> std::result::Result<Option<Value>, D::Error> {
    Value::deserialize(field).map(Some)
}

/// Deserializes one item of a list in a request body.
pub(crate) fn parse_item<T: DeserializeOwned>(item: Value) -> Result<T> {
    serde_json::from_value(item).map_err(|error| Refusal::bad_parameter(in_plain_words(&error.to_string())))
}
