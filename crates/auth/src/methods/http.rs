//! Authentication and ACL by a web service. For the plugin the status of an answer decides, for a named source its field `result`.

mod body;
mod encoding;
pub(super) mod named;
pub(super) mod plugin;

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use connectors::Fault;
use connectors::http::Client;
use http_body_util::Full;
use hyper::body::Bytes;
use hyper::header::{AUTHORIZATION, HeaderMap, HeaderValue};
use hyper::{Method, Request, StatusCode, Uri};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC};

use crate::back_end::dialect::Adapter;

const FORM: &str = "application/x-www-form-urlencoded";
const JSON: &str = "application/json";

/// The connections to the server of a URL.
struct Service {
    /// The URL without credentials, path and query, for messages.
    shown: Arc<str>,
    client: Client,
}

/// A GET, or a POST if there is a body. It names its service, as the plugin has three.
pub(crate) struct Call {
    service: Arc<Service>,
    target: Uri,
    headers: HeaderMap,
    body: Option<Bytes>,
}

pub(crate) struct Reply {
    /// See [`Service::shown`].
    pub shown: Arc<str>,
    pub status: StatusCode,
    /// Empty unless the status is 200.
    pub body: Bytes,
    pub encoding: Option<HeaderValue>,
    pub content_type: Option<HeaderValue>,
}

struct Web;

impl Adapter for Web {
    type Request = Call;
    type Reply = Reply;

    async fn ask(&self, Call { service, target, headers, body }: Call) -> Result<Reply, Fault> {
        let request = || {
            let mut request = Request::new(Full::new(body.clone().unwrap_or_default()));
            *request.method_mut() = if body.is_some() { Method::POST } else { Method::GET };
            *request.uri_mut() = target.clone();
            *request.headers_mut() = headers.clone();
            request
        };
        let shown = service.shown.clone();
        match service.client.send(request).await {
            Ok((status, body, [encoding, content_type])) => Ok(Reply { shown, status, body, encoding, content_type }),
            Err(why) => Err(Fault::NoAnswer(format!("{shown} {why}"))),
        }
    }
}

impl Reply {
    /// Returns the body without its compression. A body that cannot be decompressed is an error, as it may hold a denial.
    fn plain_body(&self) -> Result<Bytes, Fault> {
        let (shown, header) = (&self.shown, self.encoding.as_ref().map_or(&[][..], HeaderValue::as_bytes));
        encoding::decompress_body(self.body.clone(), header).map_err(|name| {
            Fault::BadAnswer(format!("{shown} answered with a body in {name} that cannot be decompressed"))
        })
    }

    fn describe_status(&self) -> String {
        format!("{} answered {}", self.shown, self.status)
    }
}

/// Adds the credentials of a URL. A header of the settings replaces them.
fn add_basic_login(headers: &mut HeaderMap, login: Option<(String, String)>) {
    if let Some((name, password)) = login {
        let login = format!("Basic {}", BASE64_STANDARD.encode(format!("{name}:{password}")));
        headers.insert(AUTHORIZATION, HeaderValue::try_from(login).expect("Base64 is valid in a header"));
    }
}

/// Returns names and values as `application/x-www-form-urlencoded`.
fn encode_form(pairs: impl Iterator<Item = [Vec<u8>; 2]>) -> String {
    Vec::from_iter(pairs.map(|pair| pair.map(|it| percent_encode(&it)).join("="))).join("&").replace("%20", "+")
}

fn percent_encode(bytes: &[u8]) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
    percent_encoding::percent_encode(bytes, ESCAPED).collect()
}
