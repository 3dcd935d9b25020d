//! Authentication and ACL by a web service (`emqx_auth_http` of 4.4).

mod body;
pub(crate) mod encoding;

use std::borrow::Cow;
use std::fmt::Write;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use config::secrets::concealed_url;
use config::value::split_credentials;
use config::{HttpBackEnd, HttpRequest};
use connectors::http::Client;
use connectors::{Fault, TimeLimits};
use http_body_util::Full;
use hyper::body::Bytes;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST, HeaderMap, HeaderName, HeaderValue};
use hyper::{Method, Request, StatusCode, Uri};
use model::access::{Grant, Operation, Verdict};
use net::http::BODY_BYTES_MAX;
use serde_json::Value;

use crate::back_end::{BackEnd, BackEndFuture, ClientProfile, LoginAnswer, request_time_limit, tenant_fields};
use crate::method::Denial;
use body::{Body, Decision};

const FORM: &str = "application/x-www-form-urlencoded";
const JSON: &str = "application/json";
/// Placeholders that a parameter may have as its whole value.
const PLACEHOLDERS: [&str; 13] = ["%u", "%c", "%P", "%a", "%r", "%p", "%C", "%d", "%m", "%A", "%t", "%Q", "%R"];

/// An HTTP service that authenticates and authorizes clients.
pub(crate) struct WebService {
    login: Option<Endpoint>,
    superuser: Option<Endpoint>,
    acl: Option<Endpoint>,
    limits: TimeLimits,
    pool_size: usize,
}

impl WebService {
    /// Reads the certificate files. The service is not contacted until a client connects.
    ///
    /// # Errors
    /// The setting or file that cannot be used, and the reason.
    pub fn new(settings: &HttpBackEnd) -> Result<WebService, String> {
        let limits = TimeLimits { connect: settings.connect_timeout, answer: settings.timeout };
        let open = |request: &Option<HttpRequest>| {
            let open = |request: &HttpRequest| {
                Endpoint::new(request, settings, limits).map_err(|why| format!("{}: {why}", request.key))
            };
            request.as_ref().map(open).transpose()
        };
        Ok(WebService {
            login: open(&settings.login)?,
            superuser: open(&settings.superuser)?,
            acl: open(&settings.acl)?,
            limits,
            pool_size: settings.pool_size,
        })
    }

    /// Queries the superuser endpoint. Returns false if the service does not answer.
    async fn is_superuser(&self, facts: &PlaceholderValues<'_>) -> bool {
        let Some(endpoint) = &self.superuser else { return false };
        match endpoint.send_request(facts).await {
            Ok(answer) => answer.is_some_and(|(status, body)| status == StatusCode::OK && body.grants_superuser()),
            Err(fault) => {
                tracing::warn!(why = fault.reason(), "a client is not a superuser, as the service cannot be asked");
                false
            }
        }
    }
}

impl BackEnd for WebService {
    fn name(&self) -> &'static str {
        "http"
    }

    fn pool_size(&self) -> Option<usize> {
        // The requests about superusers have a pool of their own.
        Some(self.pool_size.saturating_mul(1 + usize::from(self.superuser.is_some())))
    }

    fn time_limit(&self) -> Duration {
        request_time_limit(self.limits)
    }

    fn login<'a>(&'a self, client: &'a ClientProfile, password: Option<&'a [u8]>) -> BackEndFuture<'a, LoginAnswer> {
        Box::pin(async move {
            let facts = &PlaceholderValues { client, password, acl: None };
            let Some(endpoint) = &self.login else { return Ok(LoginAnswer::Unknown) };
            let Some((status, said)) = endpoint.send_request(facts).await? else {
                return Ok(LoginAnswer::Deny(Denial::BadUserNameOrPassword));
            };
            let denial = match status.as_u16() {
                200 if said.decision() == Decision::Ignore => return Ok(LoginAnswer::Unknown),
                200 if said.decision() == Decision::Deny => Denial::NotAuthorized,
                // Fail on a truncated JSON body: it may lack the mountpoint, without which the client could reach other
                // clients' topics.
                200 if said.is_cut_json => {
                    let why = format!("{} answered with more than {BODY_BYTES_MAX} bytes of JSON", endpoint.shown);
                    return Err(Fault::BadAnswer(why));
                }
                200 => {
                    let mountpoint = said.mountpoint().map(str::to_owned);
                    // Reject wildcards in the mountpoint: a service may build it from the client's name, and `+` would match
                    // the mountpoints of all clients.
                    if mountpoint.as_ref().is_some_and(|mount| mount.contains(['+', '#', '\0'])) {
                        tracing::warn!(
                            url = endpoint.shown,
                            mountpoint = mountpoint.as_deref(),
                            "a mountpoint with wildcards is refused"
                        );
                        return Ok(LoginAnswer::Deny(Denial::NotAuthorized));
                    }
                    let is_superuser = self.is_superuser(facts).await;
                    let member = |name: &str| said.field(name).cloned();
                    let grant = tenant_fields::with_plain(tenant_fields::from_object(member), client, member);
                    return Ok(LoginAnswer::Allow(Grant { is_superuser, mountpoint, ..grant }));
                }
                400 | 401 => Denial::BadUserNameOrPassword,
                403 => Denial::NotAuthorized,
                429 => Denial::Banned,
                502 | 503 => return Err(endpoint.unavailable_fault(status)),
                504 => Denial::ServerBusy,
                // Other statuses do not count as a service failure: one client with an unusual name must not open the
                // circuit breaker.
                _ => {
                    tracing::warn!(url = endpoint.shown, %status, "a login is refused, as the answer is neither yes nor no");
                    Denial::ServerUnavailable
                }
            };
            Ok(LoginAnswer::Deny(denial))
        })
    }

    fn has_acl(&self) -> bool {
        self.acl.is_some()
    }

    fn authorize<'a>(
        &'a self,
        client: &'a ClientProfile,
        operation: Operation,
        topic: &'a str,
    ) -> BackEndFuture<'a, Option<Verdict>> {
        let facts = PlaceholderValues { client, password: None, acl: Some((operation, topic)) };
        Box::pin(async move {
            let Some(endpoint) = &self.acl else { return Ok(None) };
            let Some((status, body)) = endpoint.send_request(&facts).await? else {
                return Ok(Some(Verdict::Deny));
            };
            match status.as_u16() {
                200 => Ok(match body.decision() {
                    Decision::Allow => Some(Verdict::Allow),
                    Decision::Deny => Some(Verdict::Deny),
                    Decision::Ignore => None,
                }),
                502..=504 => Err(endpoint.unavailable_fault(status)),
                _ => Ok(Some(Verdict::Deny)),
            }
        })
    }
}

/// A URL of the service, with its headers and parameters.
struct Endpoint {
    /// The URL without credentials, path and query string, for log and error messages.
    shown: String,
    /// Path and query.
    target: Uri,
    is_post: bool,
    is_json: bool,
    headers: HeaderMap,
    params: Vec<(String, Param)>,
    service: Client,
}

/// Value of a parameter.
enum Param {
    Fixed(String),
    /// The letter of a placeholder.
    Placeholder(u8),
}

impl Endpoint {
    fn new(request: &HttpRequest, settings: &HttpBackEnd, limits: TimeLimits) -> Result<Endpoint, String> {
        let url: Uri = request.url.reveal().parse().map_err(|why| format!("is not a valid URL: {why}"))?;
        let host = url.host().filter(|host| !host.is_empty()).ok_or("has no host")?;
        let (scheme, path) = (url.scheme_str().unwrap_or_default(), url.path());
        let usual = if scheme == "https" { 443 } else { 80 };
        let port = url.port_u16().filter(|port| *port != usual);
        let host = port.map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"));
        let mut headers = HeaderMap::new();
        headers.insert(HOST, HeaderValue::from_str(&host).map_err(|why| why.to_string())?);
        if request.is_post {
            headers.insert(CONTENT_TYPE, HeaderValue::from_static(FORM));
        }
        // A header of the settings replaces this one.
        if let Some((name, password)) = url.authority().and_then(|authority| split_credentials(authority.as_str()).1) {
            let login = format!("Basic {}", BASE64_STANDARD.encode(format!("{name}:{password}")));
            headers.insert(AUTHORIZATION, HeaderValue::try_from(login).map_err(|why| why.to_string())?);
        }
        for (name, value) in &request.headers {
            let header = HeaderName::from_bytes(name.as_bytes()).map_err(|why| format!("header {name}: {why}"))?;
            let value = HeaderValue::from_str(value.reveal()).map_err(|why| format!("header {name}: {why}"))?;
            headers.insert(header, value);
        }
        let content_type = headers.get(CONTENT_TYPE).map_or(&[][..], HeaderValue::as_bytes);
        let param = |value: &str| match PLACEHOLDERS.contains(&value) {
            true => Param::Placeholder(value.as_bytes()[1]),
            false => Param::Fixed(value.to_owned()),
        };
        let target = url.path_and_query().map_or("/", |target| target.as_str());
        Ok(Endpoint {
            shown: concealed_url(&format!("{scheme}://{host}{path}")),
            target: target.parse().map_err(|why| format!("is not a valid URL: {why}"))?,
            is_post: request.is_post,
            is_json: content_type.starts_with(JSON.as_bytes()),
            headers,
            params: request.params.iter().map(|(name, value)| (name.clone(), param(value.reveal()))).collect(),
            service: Client::new(&url, &settings.tls, limits, settings.pool_size)?,
        })
    }

    /// Sends the request. Returns `None` if the password cannot be encoded in JSON, because such a password cannot be
    /// correct.
    async fn send_request(&self, facts: &PlaceholderValues<'_>) -> Result<Option<(StatusCode, Body)>, Fault> {
        let params = if self.is_json { self.encode_as_json(facts) } else { Some(self.encode_as_form(facts)) };
        let Some(params) = params else { return Ok(None) };
        let (method, target, body) = if self.is_post {
            (Method::POST, self.target.clone(), Bytes::from(params))
        } else {
            // A URL with a query gets a second `?`, as in 4.4.
            let target = Uri::try_from(format!("{}?{params}", self.target));
            // Only a very long topic or password makes the URI invalid.
            let Ok(target) = target else { return Ok(None) };
            (Method::GET, target, Bytes::new())
        };
        let request = || {
            let mut request = Request::new(Full::new(body.clone()));
            *request.method_mut() = method.clone();
            *request.uri_mut() = target.clone();
            *request.headers_mut() = self.headers.clone();
            request
        };
        let answer = self.service.send(request).await;
        let (status, body, [header, _]) = answer.map_err(|why| Fault::NoAnswer(format!("{} {why}", self.shown)))?;
        Ok(Some((status, self.decode_body(body, header.as_ref().map_or(&[][..], HeaderValue::as_bytes))?)))
    }

    /// Decompresses and parses a response body. A body that cannot be decompressed is an error, as it may hold a denial.
    fn decode_body(&self, bytes: Bytes, content_encoding: &[u8]) -> Result<Body, Fault> {
        let shown = &self.shown;
        let bytes = encoding::decompress_body(bytes, content_encoding).map_err(|name| {
            Fault::BadAnswer(format!("{shown} answered with a body in {name} that cannot be decompressed"))
        })?;
        Ok(Body::parse(&bytes))
    }

    fn encode_as_form(&self, facts: &PlaceholderValues<'_>) -> String {
        let mut text = String::with_capacity(256);
        for (name, param) in &self.params {
            if !text.is_empty() {
                text.push('&');
            }
            append_form_encoded(name.as_bytes(), &mut text);
            text.push('=');
            append_form_encoded(&facts.value(param), &mut text);
        }
        text
    }

    /// Encodes the parameters, in order, as a JSON object of strings. Returns `None` if a value is not valid UTF-8.
    fn encode_as_json(&self, facts: &PlaceholderValues<'_>) -> Option<String> {
        let mut text = String::with_capacity(256);
        for (name, param) in &self.params {
            let value = facts.value(param);
            let value = std::str::from_utf8(&value).ok()?;
            let start = if text.is_empty() { '{' } else { ',' };
            let _ = write!(text, "{start}{}:{}", Value::from(name.as_str()), Value::from(value));
        }
        text.push_str(if text.is_empty() { "{}" } else { "}" });
        Some(text)
    }

    fn unavailable_fault(&self, status: StatusCode) -> Fault {
        Fault::NoAnswer(format!("{} answered {status}", self.shown))
    }
}

/// Appends `bytes` to `text` in `application/x-www-form-urlencoded` encoding.
pub(crate) fn append_form_encoded(bytes: &[u8], text: &mut String) {
    for byte in bytes {
        match byte {
            b'0'..=b'9' | b'A'..=b'Z' | b'a'..=b'z' | b'-' | b'.' | b'_' => text.push(char::from(*byte)),
            b' ' => text.push('+'),
            _ => {
                const DIGITS: &[u8; 16] = b"0123456789ABCDEF";
                let [high, low] = [byte >> 4, byte & 15].map(|half| char::from(DIGITS[usize::from(half)]));
                text.extend(['%', high, low]);
            }
        }
    }
}

/// The values that placeholders in request parameters can refer to.
struct PlaceholderValues<'a> {
    client: &'a ClientProfile,
    password: Option<&'a [u8]>,
    /// The operation and topic of an ACL request; `None` for a login request.
    acl: Option<(Operation, &'a str)>,
}

impl PlaceholderValues<'_> {
    /// Returns the value of a parameter. Missing values become `undefined` or `null`, because services expect these strings.
    fn value<'a>(&'a self, param: &'a Param) -> Cow<'a, [u8]> {
        let client = self.client;
        let text = |value: Option<&'a str>, missing: &'static str| value.unwrap_or(missing).as_bytes().into();
        let placeholder = match param {
            Param::Fixed(value) => return value.as_bytes().into(),
            Param::Placeholder(letter) => letter,
        };
        match placeholder {
            b'u' => text(client.username.as_deref(), "undefined"),
            b'c' => client.client_id.as_bytes().into(),
            b'P' if self.acl.is_some() => b"null".into(),
            b'P' => self.password.unwrap_or(b"undefined").into(),
            b'a' => client.peer.ip().to_canonical().to_string().into_bytes().into(),
            b'r' => model::endpoint::Protocol::lowercase_name(client.gateway).as_bytes().into(),
            b'p' => client.listener_port.to_string().into_bytes().into(),
            b'C' => text(client.common_name.as_deref(), "null"),
            b'd' => text(client.subject.as_deref(), "null"),
            b'm' => text(client.mountpoint.as_deref(), "undefined"),
            b'A' => text(self.acl.map(|(operation, _)| access_param(operation)), "null"),
            b'Q' => text(self.acl.map(|(operation, _)| qos_param(operation)), "null"),
            b'R' => text(self.acl.map(|(operation, _)| retain_param(operation)), "null"),
            _ => text(self.acl.map(|(_, topic)| topic), "null"),
        }
    }
}

pub(crate) fn qos_param(operation: Operation) -> &'static str {
    ["0", "1", "2"][operation.qos() as usize]
}

fn retain_param(operation: Operation) -> &'static str {
    match operation {
        Operation::Publish { retain: true, .. } => "1",
        _ => "0",
    }
}

pub(crate) fn access_param(operation: Operation) -> &'static str {
    match operation {
        Operation::Subscribe { .. } | Operation::Receive { .. } => "1",
        Operation::Publish { .. } => "2",
    }
}
