//! The dialect of `emqx_auth_http` of 4.4.

use std::sync::Arc;

use config::secrets::concealed_url;
use config::value::split_credentials;
use config::{HttpBackEnd, HttpRequest, Secret};
use connectors::http::Client;
use connectors::{Fault, TimeLimits};
use hyper::header::{CONTENT_TYPE, HOST, HeaderMap, HeaderName, HeaderValue};
use hyper::{StatusCode, Uri};
use model::access::{Grant, Verdict};
use net::http::BODY_BYTES_MAX;
use serde_json::Value;

use super::body::{Body, Decision};
use super::{Call, FORM, JSON, Reply, Service, Web, add_basic_login, encode_form};
use crate::back_end::dialect::{Dialect, Finding, Unasked, back_end};
use crate::back_end::question::Question;
use crate::back_end::{Explained, LoginAnswer, Opened, Outline, request_time_limit, tenant_fields};
use crate::method::Denial;

pub(crate) fn open(settings: &HttpBackEnd) -> Opened {
    // The requests about superusers have a pool of their own.
    let pool_size = Some(settings.pool_size.saturating_mul(1 + usize::from(settings.superuser.is_some())));
    let (time_limit, has_acl) = (request_time_limit(limits(settings)), settings.acl.is_some());
    back_end(Outline { name: "http", time_limit, pool_size, has_acl, is_named: false }, Web, Plugin::new(settings)?)
}

fn limits(settings: &HttpBackEnd) -> TimeLimits {
    TimeLimits { connect: settings.connect_timeout, answer: settings.timeout }
}

pub(crate) struct Plugin {
    login: Option<Endpoint>,
    superuser: Option<Endpoint>,
    acl: Option<Endpoint>,
}

impl Plugin {
    pub fn new(settings: &HttpBackEnd) -> Result<Plugin, String> {
        let open = |request: &Option<HttpRequest>| {
            let open = |it: &HttpRequest| Endpoint::new(it, settings).map_err(|why| format!("{}: {why}", it.key));
            request.as_ref().map(open).transpose()
        };
        Ok(Plugin { login: open(&settings.login)?, superuser: open(&settings.superuser)?, acl: open(&settings.acl)? })
    }
}

impl Dialect<Call, Reply> for Plugin {
    fn request(&self, question: Question<'_>) -> Result<Call, Unasked> {
        let endpoint = if question.acl.is_some() { &self.acl } else { &self.login };
        endpoint.as_ref().ok_or(Unasked::NO_REQUEST)?.call(question).ok_or(Unasked::Refuse)
    }

    fn judge_login(&self, reply: Reply, question: Question<'_>) -> Result<Finding, Fault> {
        let (url, status, said) = (&*reply.shown, reply.status, Body::parse(&reply.plain_body()?));
        let denial = match status.as_u16() {
            200 if said.decision() == Decision::Ignore => return Ok(Finding::pass_on("")),
            200 if said.decision() == Decision::Deny => Denial::NotAuthorized,
            // Fail on a truncated JSON body: it may lack the mountpoint, without which the client could reach other
            // clients' topics.
            200 if said.is_cut_json => {
                return Err(Fault::BadAnswer(format!("{url} answered with more than {BODY_BYTES_MAX} bytes of JSON")));
            }
            // Reject wildcards in the mountpoint: a service may build it from the client's name, and `+` would match the
            // mountpoints of all clients.
            200 if said.mountpoint().is_some_and(|mount| mount.contains(['+', '#', '\0'])) => {
                tracing::warn!(url, mountpoint = said.mountpoint(), "a mountpoint with wildcards is refused");
                Denial::NotAuthorized
            }
            200 => {
                let member = |name: &str| said.field(name).cloned();
                let grant = tenant_fields::with_plain(tenant_fields::from_object(member), question.client, member);
                let grant = Grant { mountpoint: said.mountpoint().map(str::to_owned), ..grant };
                return Ok(Finding::Answer(LoginAnswer::Allow(grant), "".into()));
            }
            400 | 401 => Denial::BadUserNameOrPassword,
            403 => Denial::NotAuthorized,
            429 => Denial::Banned,
            502 | 503 => return Err(Fault::NoAnswer(reply.describe_status())),
            504 => Denial::ServerBusy,
            // Other statuses do not count as a service failure: one client with an unusual name must not open the circuit
            // breaker.
            _ => {
                tracing::warn!(url, %status, "a login is refused, as the answer is neither yes nor no");
                Denial::ServerUnavailable
            }
        };
        Ok(Finding::deny(denial, ""))
    }

    fn judge_acl(&self, reply: Reply, _: Question<'_>) -> Result<Explained<Option<Verdict>>, Fault> {
        let verdict = match (reply.status.as_u16(), Body::parse(&reply.plain_body()?).decision()) {
            (200, Decision::Allow) => Some(Verdict::Allow),
            (200, Decision::Ignore) => None,
            (502..=504, _) => return Err(Fault::NoAnswer(reply.describe_status())),
            _ => Some(Verdict::Deny),
        };
        Ok((verdict, "".into()))
    }

    fn superuser_request(&self, question: Question<'_>) -> Option<Call> {
        self.superuser.as_ref()?.call(question)
    }

    fn judge_superuser(&self, reply: Result<Reply, Fault>) -> Result<bool, Fault> {
        let grants = |it: Reply| Ok(it.status == StatusCode::OK && Body::parse(&it.plain_body()?).grants_superuser());
        Ok(reply.and_then(grants).unwrap_or_else(|fault| {
            tracing::warn!(why = fault.reason(), "a client is not a superuser, as the service cannot be asked");
            false
        }))
    }
}

/// A URL of the service, with its headers and parameters.
struct Endpoint {
    service: Arc<Service>,
    /// Path and query.
    target: Uri,
    is_post: bool,
    headers: HeaderMap,
    params: Vec<(String, Secret)>,
}

impl Endpoint {
    fn new(request: &HttpRequest, settings: &HttpBackEnd) -> Result<Endpoint, String> {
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
        add_basic_login(&mut headers, url.authority().and_then(|authority| split_credentials(authority.as_str()).1));
        for (name, value) in &request.headers {
            let header = HeaderName::from_bytes(name.as_bytes()).map_err(|why| format!("header {name}: {why}"))?;
            let value = HeaderValue::from_str(value.reveal()).map_err(|why| format!("header {name}: {why}"))?;
            headers.insert(header, value);
        }
        let target = url.path_and_query().map_or("/", |target| target.as_str());
        let target = target.parse().map_err(|why| format!("is not a valid URL: {why}"))?;
        let client = Client::new(&url, &settings.tls, limits(settings), settings.pool_size)?;
        let service = Arc::new(Service { shown: concealed_url(&format!("{scheme}://{host}{path}")).into(), client });
        Ok(Endpoint { service, target, is_post: request.is_post, headers, params: request.params.clone() })
    }

    /// Returns `None` if a value cannot be sent. A password that cannot be encoded in JSON cannot be correct.
    fn call(&self, question: Question<'_>) -> Option<Call> {
        let pairs =
            self.params.iter().map(|(name, it)| [name.clone().into_bytes(), param_value(it.reveal(), question)]);
        let is_json = self.headers.get(CONTENT_TYPE).is_some_and(|it| it.as_bytes().starts_with(JSON.as_bytes()));
        let params = if is_json { encode_json(pairs)? } else { encode_form(pairs) };
        let (target, body) = if self.is_post {
            (self.target.clone(), Some(params.into()))
        } else {
            // A URL with a query gets a second `?`, as in 4.4. Only a very long topic or password makes the URI invalid.
            (Uri::try_from(format!("{}?{params}", self.target)).ok()?, None)
        };
        Some(Call { service: self.service.clone(), target, headers: self.headers.clone(), body })
    }
}

/// Returns the value of a parameter, which may be one placeholder. A missing value becomes `undefined` or `null`, because services
/// expect these strings.
fn param_value(param: &str, question: Question<'_>) -> Vec<u8> {
    let (letter, missing) = match *param.as_bytes() {
        [b'%', b'P'] if question.acl.is_none() => return question.password.unwrap_or(b"undefined").to_vec(),
        [b'%', letter @ (b'u' | b'm')] => (letter, "undefined"),
        [b'%', letter] if b"PcarpCdAtQR".contains(&letter) => (letter, "null"),
        _ => return param.into(),
    };
    question.value_of_letter(letter.into()).unwrap_or(missing.into()).into_owned().into_bytes()
}

/// Encodes the parameters, in order, as a JSON object of strings. Returns `None` if a value is not valid UTF-8.
fn encode_json(pairs: impl Iterator<Item = [Vec<u8>; 2]>) -> Option<String> {
    let string = |bytes: Vec<u8>| String::from_utf8(bytes).ok().map(Value::from);
    let members = pairs.map(|[name, value]| Some(format!("{}:{}", string(name)?, string(value)?)));
    Some(format!("{{{}}}", members.collect::<Option<Vec<_>>>()?.join(",")))
}
