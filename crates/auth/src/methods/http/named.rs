//! The dialect of a named source, as in EMQX 5.

use std::sync::Arc;

use config::secrets::concealed_url;
use config::value::split_credentials;
use config::{HttpSource, Secret, SourceConnection};
use connectors::Fault;
use connectors::http::Client;
use hyper::Uri;
use hyper::body::Bytes;
use hyper::header::{ACCEPT, CACHE_CONTROL, CONTENT_TYPE, HOST, HeaderMap, HeaderName, HeaderValue};
use model::access::{Grant, Verdict};
use net::http::BODY_BYTES_MAX;
use percent_encoding::{AsciiSet, CONTROLS};
use platform::Clock;
use serde_json::{Map, Value};

use super::{Call, FORM, JSON, Reply, Service, Web, add_basic_login, encode_form, percent_encode};
use crate::back_end::dialect::{Adapter, Dialect, Finding, Unasked, back_end};
use crate::back_end::question::Question;
use crate::back_end::tenant_fields::with_plain;
use crate::back_end::{ClientProfile, Explained, LoginAnswer, Opened, Outline, time_limits};
use crate::method::Denial;
use crate::methods::answers::{json_object, plain_text, read_grant};

/// Headers about the connection, which the client of the node manages itself.
const OWN_HEADERS: [&str; 4] = ["connection", "keep-alive", "content-length", "transfer-encoding"];

pub(crate) fn open(settings: &HttpSource, outline: Outline) -> Opened {
    back_end(outline, Web, Named::new(settings)?)
}

pub(crate) struct Named {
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

impl Named {
    pub fn new(settings: &HttpSource) -> Result<Named, String> {
        let endpoint = Endpoint::new(&settings.url, settings.headers.as_ref(), &settings.connection)?;
        let content_type = endpoint.headers.iter().rfind(|(name, _)| name == CONTENT_TYPE);
        let content_type = content_type.map_or(JSON.to_owned(), |(_, text)| text.to_ascii_lowercase());
        if settings.is_post && !content_type.starts_with(JSON) && !content_type.starts_with(FORM) {
            return Err(format!("the header content-type must be {JSON} or {FORM}"));
        }
        let body = json_object("body", settings.body.as_ref().map(Secret::reveal))?.into();
        Ok(Named { endpoint, is_post: settings.is_post, is_form: content_type.starts_with(FORM), body })
    }

    fn form(&self, question: Question<'_>) -> String {
        encode_form(self.body.as_object().into_iter().flatten().map(|(name, value)| match value {
            Value::String(text) => [question.bytes(name), question.bytes(text)],
            other => [question.bytes(name), question.json(other).unwrap_or_default().to_string().into_bytes()],
        }))
    }
}

impl Dialect<Call, Reply> for Named {
    fn request(&self, question: Question<'_>) -> Result<Call, Unasked> {
        let (parameters, body) = match (self.is_post, self.is_form) {
            (false, _) => (self.form(question), None),
            (true, true) => (String::new(), Some(self.form(question))),
            (true, false) => {
                (String::new(), Some(question.json(&self.body).ok_or(Unasked::BINARY_PASSWORD)?.to_string()))
            }
        };
        let call = self.endpoint.call(question, &parameters, body.map(Bytes::from));
        call.map_err(|why| Unasked::Fault(Fault::BadAnswer(why)))
    }

    fn judge_login(&self, reply: Reply, question: Question<'_>) -> Result<Finding, Fault> {
        Ok(match read_reply(&reply, "")? {
            Said::Nothing(cause) => Finding::pass_on(cause),
            Said::Deny => Finding::deny(Denial::NotAuthorized, "the result is deny"),
            Said::Allow(fields) => match read_login(&fields) {
                Ok(grant) => {
                    let grant = with_plain(grant, question.client, |name| fields.get(name).cloned());
                    Finding::Answer(LoginAnswer::Allow(grant), "the service allows it".into())
                }
                Err(why) => {
                    tracing::warn!(url = &*reply.shown, why, "a login is refused for an invalid answer");
                    Finding::deny(Denial::BadUserNameOrPassword, why)
                }
            },
        })
    }

    fn judge_acl(&self, reply: Reply, _: Question<'_>) -> Result<Explained<Option<Verdict>>, Fault> {
        // Only an answer about the ACL counts as JSON without a content type.
        Ok(match read_reply(&reply, JSON)? {
            Said::Allow(_) => (Some(Verdict::Allow), "the service allows it".into()),
            Said::Nothing(cause) => (None, cause.into()),
            Said::Deny => (Some(Verdict::Deny), "the result is deny".into()),
        })
    }
}

fn read_reply(reply: &Reply, usual_type: &str) -> Result<Said, Fault> {
    match reply.status.as_u16() {
        200 if reply.body.len() < BODY_BYTES_MAX => {}
        200 => return Err(Fault::BadAnswer(format!("{} answered with {BODY_BYTES_MAX} bytes or more", reply.shown))),
        204 => return Ok(Said::Allow(Value::Null)),
        // This class leaves the circuit breaker closed. A client that provokes errors must not make others skip the source.
        500.. => return Err(Fault::BadQuery(reply.describe_status())),
        _ => return Ok(Said::Nothing(reply.describe_status())),
    }
    let body = reply.plain_body()?;
    let content_type = reply.content_type.as_ref().and_then(|it| it.to_str().ok()).unwrap_or(usual_type);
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

/// A URL with its headers, which may have placeholders.
pub(crate) struct Endpoint {
    service: Arc<Service>,
    path: String,
    query: String,
    /// The headers that the settings may replace.
    usual_headers: HeaderMap,
    headers: Vec<(HeaderName, String)>,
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
        add_basic_login(&mut usual_headers, login);
        let mut own = Vec::new();
        for (name, value) in json_object("headers", headers.map(Secret::reveal))? {
            let name = HeaderName::from_bytes(name.as_bytes()).map_err(|_| "a header has an invalid name")?;
            let value = plain_text(&value).into_owned();
            HeaderValue::from_str(&value).map_err(|_| format!("the header {name} has a control character"))?;
            own.extend((!OWN_HEADERS.contains(&name.as_str())).then_some((name, value)));
        }
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let client = Client::new(&origin, &connection.tls, time_limits(connection), connection.pool_size)?;
        let service = Arc::new(Service { shown: concealed_url(&format!("{scheme}://{host}{path}")).into(), client });
        let (path, query) = (if path.is_empty() { "/" } else { path }.to_owned(), query.to_owned());
        let endpoint = Endpoint { service, path, query, usual_headers, headers: own };
        endpoint.target(Question::of_login(&ClientProfile::nobody(), None), "")?;
        Ok(endpoint)
    }

    /// Returns the URL without credentials, path and query, for messages.
    pub fn shown(&self) -> &str {
        &self.service.shown
    }

    /// Fetches a document that is the same for all clients.
    pub async fn download(&self) -> Result<Vec<u8>, String> {
        let call = self.call(Question::of_login(&ClientProfile::nobody(), None), "", None)?;
        let Reply { status, body, .. } = Web.ask(call).await.map_err(|fault| fault.reason().to_owned())?;
        if status == 200 { Ok(body.into()) } else { Err(format!("it answered {status}")) }
    }

    fn call(&self, question: Question<'_>, parameters: &str, body: Option<Bytes>) -> Result<Call, String> {
        let (target, mut headers) = (self.target(question, parameters)?, self.usual_headers.clone());
        if body.is_some() {
            headers.insert(CONTENT_TYPE, HeaderValue::from_static(JSON));
        }
        for (name, text) in &self.headers {
            let value = HeaderValue::try_from(question.bytes(text));
            headers.insert(name, value.map_err(|_| format!("the header {name} gets a control character"))?);
        }
        Ok(Call { service: self.service.clone(), target, headers, body })
    }

    /// Returns the path and the query, with `parameters` at the end.
    fn target(&self, question: Question<'_>, parameters: &str) -> Result<Uri, String> {
        const ESCAPED: &AsciiSet =
            &CONTROLS.add(b' ').add(b'"').add(b'#').add(b'<').add(b'>').add(b'`').add(b'{').add(b'}');
        let encode = |value: &[u8], filled: &mut Vec<u8>| filled.extend(percent_encode(value).bytes());
        let path = question.fill(&self.path, encode);
        // A client with the name `..` must not choose another path.
        if self.path.contains("${") && path.split(|byte| *byte == b'/').any(|it| it == b".." || it == b".") {
            return Err("a placeholder in the path is . or ..".into());
        }
        let query = [question.fill(&self.query, encode), parameters.into()].into_iter().filter(|it| !it.is_empty());
        let query = query.collect::<Vec<_>>().join(&b'&');
        let target = if query.is_empty() { path } else { [path, query].join(&b'?') };
        let target: String = percent_encoding::percent_encode(&target, ESCAPED).collect();
        Uri::try_from(target).map_err(|why| format!("the URL is not valid: {why}"))
    }
}
