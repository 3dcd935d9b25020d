//! A web service as a named source. The field `result` of its answer decides.

use base64::prelude::{BASE64_STANDARD, Engine};
use config::secrets::concealed_url;
use config::value::split_credentials;
use config::{HttpSource, Secret, SourceConnection};
use connectors::http::{Client, ResponseParts};
use connectors::{Fault, TimeLimits};
use http_body_util::Full;
use hyper::body::Bytes;
use hyper::header::{ACCEPT, AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE, HOST, HeaderMap, HeaderName, HeaderValue};
use hyper::{Method, Request, Uri};
use model::access::{Grant, Verdict};
use net::http::BODY_BYTES_MAX;
use platform::Clock;
use serde_json::{Map, Value};

use super::answers::{pass_on, pass_on_binary_password, read_grant, refuse};
use super::remote::{Explained, Remote};
use super::values::{Values, json_object, plain_text};
use crate::back_end::tenant_fields::with_plain;
use crate::back_end::{BackEndFuture, ClientProfile, LoginAnswer};
use crate::method::Denial;
use crate::methods::http::append_form_encoded;
use crate::methods::http::encoding::decompress_body;

const FORM: &str = "application/x-www-form-urlencoded";
const JSON: &str = "application/json";
/// Headers about the connection, which the client of the node manages itself.
const OWN_HEADERS: [&str; 4] = ["connection", "keep-alive", "content-length", "transfer-encoding"];

/// A URL with its headers, and the connections to its server.
pub(super) struct Endpoint {
    /// The URL without credentials, path and query, for messages.
    pub shown: String,
    pub limits: TimeLimits,
    path: String,
    query: String,
    /// The headers that the settings may replace.
    usual_headers: HeaderMap,
    headers: Vec<(HeaderName, String)>,
    client: Client,
}

impl Endpoint {
    pub fn new(url: &Secret, headers: Option<&Secret>, connection: &SourceConnection) -> Result<Endpoint, String> {
        let (scheme, rest) = url.reveal().split_once("://").ok_or("the URL has no scheme")?;
        let (authority, target) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        let (host, login) = split_credentials(authority);
        let no_host = "the URL has no valid host; placeholders may only stand in its path and query";
        let origin = Uri::try_from(format!("{scheme}://{host}")).ok();
        let origin = origin.filter(|origin| origin.host().is_some_and(|host| !host.is_empty())).ok_or(no_host)?;
        let mut usual_headers = HeaderMap::new();
        usual_headers.insert(HOST, HeaderValue::from_str(&host).map_err(|_| no_host)?);
        usual_headers.insert(ACCEPT, HeaderValue::from_static(JSON));
        usual_headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
        if let Some((name, password)) = login {
            let login = format!("Basic {}", BASE64_STANDARD.encode(format!("{name}:{password}")));
            usual_headers.insert(AUTHORIZATION, HeaderValue::try_from(login).map_err(|why| why.to_string())?);
        }
        let mut own = Vec::new();
        for (name, value) in json_object("headers", headers.map(Secret::reveal))? {
            let name = HeaderName::from_bytes(name.as_bytes()).map_err(|_| "a header has an invalid name")?;
            let value = plain_text(&value).into_owned();
            HeaderValue::from_str(&value).map_err(|_| format!("the header {name} has a control character"))?;
            own.extend((!OWN_HEADERS.contains(&name.as_str())).then_some((name, value)));
        }
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let limits = TimeLimits { connect: connection.connect_timeout, answer: connection.timeout };
        let endpoint = Endpoint {
            shown: concealed_url(&format!("{scheme}://{host}{path}")),
            limits,
            path: if path.is_empty() { "/" } else { path }.to_owned(),
            query: query.to_owned(),
            usual_headers,
            headers: own,
            client: Client::new(&origin, &connection.tls, limits, connection.pool_size)?,
        };
        let nobody = nobody();
        endpoint.target(Values::of_login(&nobody, None), "").map_err(|fault| fault.reason().to_owned())?;
        Ok(endpoint)
    }

    /// Fetches a document that is the same for all clients.
    pub async fn download(&self) -> Result<Vec<u8>, String> {
        let nobody = nobody();
        let answer = self.send(Values::of_login(&nobody, None), "", None).await;
        match answer.map_err(|fault| fault.reason().to_owned())? {
            (status, body, _) if status == 200 => Ok(body.into()),
            (status, ..) => Err(format!("it answered {status}")),
        }
    }

    /// Returns the path and the query, with `parameters` at the end.
    fn target(&self, values: Values<'_>, parameters: &str) -> Result<Uri, Fault> {
        let encode = |value: &[u8], filled: &mut Vec<u8>| {
            let mut text = String::new();
            append_form_encoded(value, &mut text);
            filled.extend(text.replace('+', "%20").bytes());
        };
        let path = values.fill(&self.path, encode);
        // A client with the name `..` must not choose another path.
        if self.path.contains("${") && path.split(|byte| *byte == b'/').any(|it| it == b".." || it == b".") {
            return Err(Fault::BadAnswer("a placeholder in the path is . or ..".into()));
        }
        let query = [values.fill(&self.query, encode), parameters.into()].into_iter().filter(|it| !it.is_empty());
        let query = query.collect::<Vec<_>>().join(&b'&');
        let mut target = Vec::with_capacity(path.len() + 1 + query.len());
        let mark = if query.is_empty() { &b""[..] } else { b"?" };
        for byte in [path.as_slice(), mark, query.as_slice()].concat() {
            match byte {
                b'"' | b'<' | b'>' | b'`' | b'{' | b'}' | b'#' | ..=b' ' | 0x7f.. => {
                    target.extend(format!("%{byte:02X}").bytes());
                }
                _ => target.push(byte),
            }
        }
        Uri::try_from(target).map_err(|why| Fault::BadAnswer(format!("the URL is not valid: {why}")))
    }

    /// Sends a GET, or a POST if there is a body.
    async fn send(&self, values: Values<'_>, parameters: &str, body: Option<Bytes>) -> Result<ResponseParts, Fault> {
        let (target, mut headers) = (self.target(values, parameters)?, self.usual_headers.clone());
        if body.is_some() {
            headers.insert(CONTENT_TYPE, HeaderValue::from_static(JSON));
        }
        for (name, text) in &self.headers {
            let value = HeaderValue::try_from(values.bytes(text));
            let value = value.map_err(|_| Fault::BadAnswer(format!("the header {name} gets a control character")))?;
            headers.insert(name, value);
        }
        let request = || {
            let mut request = Request::new(Full::new(body.clone().unwrap_or_default()));
            *request.method_mut() = if body.is_some() { Method::POST } else { Method::GET };
            *request.uri_mut() = target.clone();
            *request.headers_mut() = headers.clone();
            request
        };
        self.client.send(request).await.map_err(|why| Fault::NoAnswer(format!("{} {why}", self.shown)))
    }
}

fn nobody() -> ClientProfile {
    ClientProfile::new(String::new(), None, ([0; 4], 0).into())
}

pub(super) struct WebService {
    endpoint: Endpoint,
    is_post: bool,
    is_form: bool,
    body: Value,
}

/// The meaning of an answer.
enum Said {
    /// The fields of the answer.
    Allow(Value),
    Deny,
    /// The cause.
    Nothing(String),
}

impl WebService {
    pub fn new(settings: &HttpSource) -> Result<WebService, String> {
        let endpoint = Endpoint::new(&settings.url, settings.headers.as_ref(), &settings.connection)?;
        let content_type = endpoint.headers.iter().rfind(|(name, _)| name == CONTENT_TYPE);
        let content_type = content_type.map_or(JSON.to_owned(), |(_, text)| text.to_ascii_lowercase());
        if settings.is_post && !content_type.starts_with(JSON) && !content_type.starts_with(FORM) {
            return Err(format!("the header content-type must be {JSON} or {FORM}"));
        }
        let body = json_object("body", settings.body.as_ref().map(Secret::reveal))?.into();
        Ok(WebService { endpoint, is_post: settings.is_post, is_form: content_type.starts_with(FORM), body })
    }

    /// Returns `None` if the password cannot be written in JSON.
    async fn ask(&self, values: Values<'_>) -> Result<Option<Said>, Fault> {
        let answer = match (self.is_post, self.is_form) {
            (false, _) => self.endpoint.send(values, &self.form(values), None).await?,
            (true, true) => self.endpoint.send(values, "", Some(self.form(values).into())).await?,
            (true, false) => {
                let Some(body) = values.json(&self.body) else { return Ok(None) };
                self.endpoint.send(values, "", Some(body.to_string().into())).await?
            }
        };
        // Only an answer about the ACL counts as JSON without a content type.
        self.read(answer, values.acl.map(|_| JSON)).map(Some)
    }

    fn form(&self, values: Values<'_>) -> String {
        let mut form = String::new();
        for (name, value) in self.body.as_object().into_iter().flatten() {
            form += if form.is_empty() { "" } else { "&" };
            append_form_encoded(&values.bytes(name), &mut form);
            form.push('=');
            match value {
                Value::String(text) => append_form_encoded(&values.bytes(text), &mut form),
                other => append_form_encoded(values.json(other).unwrap_or_default().to_string().as_bytes(), &mut form),
            }
        }
        form
    }

    fn read(&self, answer: ResponseParts, usual_type: Option<&str>) -> Result<Said, Fault> {
        let (shown, (status, body, [encoding, content_type])) = (&self.endpoint.shown, answer);
        match status.as_u16() {
            200 if body.len() < BODY_BYTES_MAX => {}
            200 => return Err(Fault::BadAnswer(format!("{shown} answered with {BODY_BYTES_MAX} bytes or more"))),
            204 => return Ok(Said::Allow(Value::Null)),
            // This class leaves the circuit breaker closed. A client that provokes errors must not make others skip the source.
            500.. => return Err(Fault::BadQuery(format!("{shown} answered {status}"))),
            _ => return Ok(Said::Nothing(format!("{shown} answered {status}"))),
        }
        let body = decompress_body(body, encoding.as_ref().map_or(&[][..], HeaderValue::as_bytes)).map_err(|name| {
            Fault::BadAnswer(format!("{shown} answered with a body in {name} that cannot be decompressed"))
        })?;
        let content_type = content_type.as_ref().and_then(|it| it.to_str().ok()).or(usual_type).unwrap_or_default();
        let fields = match content_type.to_ascii_lowercase() {
            name if name.starts_with(JSON) => {
                serde_json::from_slice(body.strip_prefix(b"\xef\xbb\xbf").unwrap_or(&body[..])).unwrap_or_default()
            }
            name if name.starts_with(FORM) => Value::Object(parse_form(&String::from_utf8_lossy(&body))),
            _ => return Ok(Said::Nothing("the content type of the answer is neither JSON nor a form".into())),
        };
        Ok(match fields["result"].as_str() {
            Some("allow") => Said::Allow(fields),
            Some("deny") => Said::Deny,
            Some("ignore") => Said::Nothing("the result is ignore".into()),
            _ => Said::Nothing("the answer has no field result with allow, deny or ignore".into()),
        })
    }
}

fn parse_form(text: &str) -> Map<String, Value> {
    let decode = config::percent::decode_form;
    let pairs = text.trim_end().split('&').filter_map(|pair| pair.split_once('='));
    pairs.map(|(name, value)| (decode(name), decode(value).into())).collect()
}

/// Reads the fields of an answer that admits a client.
fn read_login(fields: &Value) -> Result<Grant, String> {
    let now_ms = Clock::epoch().0;
    // A much larger number is probably in milliseconds, and would never expire.
    let is_plausible = |seconds: &u64| (now_ms / 1_000..=now_ms / 2).contains(seconds);
    let seconds = |end: &Value| end.as_u64().filter(is_plausible).ok_or("expire_at is no future time in seconds");
    let end = fields.get("expire_at").map(seconds).transpose()?;
    let acl = fields.get("acl");
    if acl.is_some_and(|acl| !acl.is_array()) {
        return Err("acl is no list of rules".into());
    }
    Ok(Grant { expires_at: end.map(|end| end * 1_000), ..read_grant(fields, acl, end.map(|end| end as f64))? })
}

impl Remote for WebService {
    fn limits(&self) -> TimeLimits {
        self.endpoint.limits
    }

    fn login<'a>(&'a self, values: Values<'a>) -> BackEndFuture<'a, Explained<LoginAnswer>> {
        Box::pin(async move {
            Ok(match self.ask(values).await? {
                None => pass_on_binary_password(),
                Some(Said::Nothing(cause)) => pass_on(cause),
                Some(Said::Deny) => (LoginAnswer::Deny(Denial::NotAuthorized), "the result is deny".into()),
                Some(Said::Allow(fields)) => match read_login(&fields)
                    .map(|grant| with_plain(grant, values.client, |name| fields.get(name).cloned()))
                {
                    Ok(grant) => (LoginAnswer::Allow(grant), "the service allows it".into()),
                    Err(why) => {
                        tracing::warn!(url = self.endpoint.shown, why, "a login is refused for an invalid answer");
                        refuse(why)
                    }
                },
            })
        })
    }

    fn authorize<'a>(&'a self, values: Values<'a>) -> BackEndFuture<'a, Explained<Option<Verdict>>> {
        Box::pin(async move {
            Ok(match self.ask(values).await? {
                Some(Said::Allow(_)) => (Some(Verdict::Allow), "the service allows it".into()),
                Some(Said::Nothing(cause)) => (None, cause.into()),
                Some(Said::Deny) | None => (Some(Verdict::Deny), "the result is deny".into()),
            })
        })
    }
}
