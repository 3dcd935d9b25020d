//! The HTTP client of `emqx_ctl`: HTTP/1.1 over the node's Unix socket, one request after another. `flockmq` may
//! name the port of another node.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::thread;
use std::time::Duration;

use http_body_util::{BodyExt, Full};
use hyper::body::Bytes;
use hyper::client::conn::http1::SendRequest;
use hyper::{Method, Request, StatusCode, header};
use hyper_util::rt::TokioIo;
use management::namespace::TENANT_PARAMETER;
use net::http::Client;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;
use serde_json::value::RawValue;
use tokio::runtime::Runtime;

use super::failure::{Failure, Outcome, Refused};
use super::remote::Server;
use crate::http::socket;
use crate::rest::answer::TOTAL_HEADER;

/// Time limit for GET requests. The node itself allows 10 s for the answers of other nodes.
const READ_TIMEOUT: Duration = Duration::from_secs(15);

/// Time limit for requests that change something.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(120);

/// Time limit for a whole download from another machine.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(6 * 3_600);

/// Number of list items per request. 5,000 clients are about 2 MB.
const PAGE_ITEMS: usize = 5_000;

const JSON: &str = "application/json";

/// The status and the body of an answer.
type Exchanged = Result<(StatusCode, Bytes), Failure>;

/// The node that `emqx_ctl` controls.
#[derive(Debug, Clone)]
pub struct ControlledNode {
    /// The data directory, which contains the socket.
    pub data_dir: PathBuf,
    /// The node name from the settings. It is only used in messages about a node that does not answer.
    pub name: String,
}

/// A client of a node's API. It connects with the first request.
pub(crate) struct ApiClient {
    pub node: ControlledNode,
    /// Time limit for requests that change something.
    pub change_timeout: Duration,
    connection: Option<(Runtime, SendRequest<Full<Bytes>>)>,
    /// The node on another machine that takes the place of `node`.
    pub(super) server: Option<Arc<Server>>,
    remote: Option<(Runtime, Client)>,
    /// The members that did not contribute to one of the answers so far, because they are down or did not answer.
    pub silent: BTreeSet<String>,
    /// The warnings from the answers, also from the answer to a failed change.
    pub warnings: Vec<String>,
    /// The tenant inside which all requests act.
    pub tenant: Option<String>,
    /// True if the user allows the losses that a change causes.
    pub has_consent: bool,
}

#[derive(Deserialize)]
struct AnswerWarnings {
    warnings: Vec<String>,
}

#[derive(Deserialize)]
struct Envelope<T> {
    data: T,
    #[serde(default)]
    meta: Meta,
    #[serde(default)]
    warnings: Vec<String>,
}

#[derive(Deserialize, Default)]
struct Meta {
    #[serde(default)]
    hasnext: bool,
    #[serde(default)]
    silent: Vec<String>,
}

impl ApiClient {
    pub fn new(node: &ControlledNode) -> ApiClient {
        ApiClient {
            node: node.clone(),
            change_timeout: CHANGE_TIMEOUT,
            connection: None,
            server: None,
            remote: None,
            silent: BTreeSet::new(),
            warnings: Vec::new(),
            tenant: None,
            has_consent: false,
        }
    }

    /// Returns a new API client for the same node, with a connection of its own.
    pub fn with_new_connection(&self) -> ApiClient {
        let (tenant, server) = (self.tenant.clone(), self.server.clone());
        ApiClient { tenant, server, has_consent: self.has_consent, ..ApiClient::new(&self.node) }
    }

    /// True if the node cannot read the files of this machine.
    pub fn is_remote(&self) -> bool {
        self.server.is_some()
    }

    /// Sends a GET request, and returns the field `data` of the answer.
    pub fn get<T: DeserializeOwned>(&mut self, path: &str) -> Result<T, Failure> {
        Ok(self.request::<T>(&Method::GET, path, None)?.data)
    }

    /// Gets a list with items from all running nodes. Also returns the names of the members that did not answer.
    pub fn get_from_all_nodes<T: DeserializeOwned>(&mut self, path: &str) -> Result<(Vec<T>, Vec<String>), Failure> {
        let answer = self.request::<Vec<T>>(&Method::GET, path, None)?;
        Ok((answer.data, answer.meta.silent))
    }

    /// Requests a change. Returns the data of the answer.
    pub fn send<T: DeserializeOwned>(&mut self, method: Method, path: &str, body: Option<Value>) -> Result<T, Failure> {
        Ok(self.request::<T>(&method, path, body)?.data)
    }

    /// Like [`ApiClient::send`], for a POST whose body is JSON already.
    pub fn post_text<T: DeserializeOwned>(&mut self, path: &str, body: &str) -> Result<T, Failure> {
        Ok(decode::<Envelope<T>>(&self.exchange(&Method::POST, path, JSON, body)?.1)?.data)
    }

    /// Passes the JSON of each item of a list to `take`. Meanwhile another thread gets the next page.
    pub fn for_each_item(&mut self, path: &str, mut take: impl FnMut(&str) -> Outcome) -> Outcome {
        let (sender, pages) = sync_channel(1);
        thread::scope(|threads| {
            threads.spawn(move || {
                for number in 1.. {
                    let path = with_query(path, &format!("_page={number}&_limit={PAGE_ITEMS}"));
                    let page = self.request::<Vec<Box<RawValue>>>(&Method::GET, &path, None);
                    let has_next = page.as_ref().is_ok_and(|page| page.meta.hasnext);
                    if sender.send(page).is_err() || !has_next {
                        break;
                    }
                }
            });
            pages.into_iter().try_for_each(|page| page?.data.iter().try_for_each(|item| take(item.get())))
        })
    }

    /// Sends a GET request whose answer is not wrapped in `code` and `data`.
    pub fn get_without_envelope<T: DeserializeOwned>(&mut self, path: &str) -> Result<T, Failure> {
        decode(&self.exchange(&Method::GET, path, JSON, "")?.1)
    }

    /// Sends a GET request, and returns the answer as plain text.
    pub fn get_text(&mut self, path: &str) -> Result<String, Failure> {
        Ok(String::from_utf8_lossy(&self.exchange(&Method::GET, path, JSON, "")?.1).into_owned())
    }

    /// Sends a request to a path below `/api/v5/`, and returns the answer. An empty answer is `null`.
    pub fn v5<T: DeserializeOwned>(&mut self, method: Method, path: &str, body: Option<Value>) -> Result<T, Failure> {
        let answer = self.send_v5(&method, path, JSON, &body.map(|json| json.to_string()).unwrap_or_default())?;
        serde_json::from_slice(if answer.is_empty() { &b"null"[..] } else { &answer[..] })
            .map_err(Failure::invalid_answer)
    }

    /// Like [`ApiClient::v5`], with plain text in both directions.
    pub fn v5_text(&mut self, method: Method, path: &str, body: &str) -> Result<String, Failure> {
        Ok(String::from_utf8_lossy(&self.send_v5(&method, path, "text/plain", body)?).into_owned())
    }

    fn send_v5(&mut self, method: &Method, path: &str, media_type: &str, body: &str) -> Result<Bytes, Failure> {
        #[derive(Deserialize)]
        struct ErrorJson {
            code: String,
            message: String,
        }
        let (status, answer) = self.exchange(method, &format!("/api/v5/{path}"), media_type, body)?;
        if status.is_success() {
            return Ok(answer);
        }
        let ErrorJson { code, message } = serde_json::from_slice(&answer).map_err(Failure::invalid_answer)?;
        Err(Failure::Refused(Refused { error: code.to_lowercase(), message, ..Refused::default() }))
    }

    fn request<T: DeserializeOwned>(
        &mut self,
        method: &Method,
        path: &str,
        body: Option<Value>,
    ) -> Result<Envelope<T>, Failure> {
        let (_, answer) = self.exchange(method, path, JSON, &body.map(|json| json.to_string()).unwrap_or_default())?;
        if method != Method::GET {
            self.warnings
                .extend(serde_json::from_slice(&answer).into_iter().flat_map(|it: AnswerWarnings| it.warnings));
        }
        let envelope: Envelope<T> = decode(&answer)?;
        self.warnings.extend(envelope.warnings.iter().filter(|_| method == Method::GET).cloned());
        self.silent.extend(envelope.meta.silent.iter().cloned());
        Ok(envelope)
    }

    /// Gets an answer of any length. `take` gets the expected number of items, and each chunk.
    pub fn get_lines(
        &self,
        path: &str,
        mut take: impl FnMut(u64, &[u8]) -> std::io::Result<()>,
    ) -> Result<(), Failure> {
        if let Some(server) = &self.server {
            return new_runtime()?.block_on(async {
                let (connection, path) = (server.connect().await?, self.scoped(path));
                let mut answer = server.send(&connection, &Method::GET, &path, (JSON, ""), DOWNLOAD_TIMEOUT).await?;
                let Some(total) = answer.headers().get(TOTAL_HEADER).and_then(|it| it.to_str().ok()?.parse().ok())
                else {
                    let whole = answer.body(usize::MAX).await.map_err(Failure::Broken)?;
                    return decode::<IgnoredAny>(&whole).and_then(|_| Ok(take(0, &whole)?));
                };
                while let Some(chunk) = answer.chunk().await.map_err(Failure::Broken)? {
                    take(total, &chunk)?;
                }
                Ok(())
            });
        }
        let (runtime, mut sender) = connect(&self.node)?;
        let request = Request::get(self.scoped(path)).header(header::HOST, "node").body(Full::default());
        let request = request.map_err(|error| Failure::Broken(error.to_string()))?;
        let broken = |_| Failure::Broken("the transfer broke off, see the log of the node".into());
        runtime.block_on(async {
            let response = tokio::time::timeout(CHANGE_TIMEOUT, sender.send_request(request)).await;
            let (head, mut body) = response.map_err(|_| Failure::TimedOut)?.map_err(broken)?.into_parts();
            let Some(total) = head.headers.get(TOTAL_HEADER).and_then(|it| it.to_str().ok()?.parse().ok()) else {
                let whole = body.collect().await.map_err(broken)?.to_bytes();
                return decode::<IgnoredAny>(&whole).and_then(|_| Ok(take(0, &whole)?));
            };
            while let Some(frame) =
                tokio::time::timeout(CHANGE_TIMEOUT, body.frame()).await.map_err(|_| Failure::TimedOut)?
            {
                take(total, &frame.map_err(broken)?.into_data().unwrap_or_default())?;
            }
            Ok(())
        })
    }

    /// Adds the tenant to a path.
    fn scoped(&self, path: &str) -> String {
        let with_tenant = |name| with_query(path, &format!("{TENANT_PARAMETER}={}", percent_encode(name)));
        self.tenant.as_deref().map_or_else(|| path.to_owned(), with_tenant)
    }

    fn exchange(&mut self, method: &Method, path: &str, media_type: &str, body: &str) -> Exchanged {
        let path = self.scoped(path);
        let path = &if self.has_consent && method != Method::GET { with_query(&path, "yes=true") } else { path };
        let is_reused = self.connection.is_some();
        match self.send_once(method, path, media_type, body) {
            // The node closes idle connections, for instance while the user reads the previous page of output. A GET request
            // is safe to repeat.
            Err(Failure::Broken(_)) if is_reused && method == Method::GET => {
                self.connection = None;
                self.send_once(method, path, media_type, body)
            }
            answer => answer,
        }
    }

    fn send_once(&mut self, method: &Method, path: &str, media_type: &str, body: &str) -> Exchanged {
        let limit = if *method == Method::GET { READ_TIMEOUT } else { self.change_timeout };
        if let Some(server) = &self.server {
            let (runtime, connection) = match &mut self.remote {
                Some(remote) => remote,
                None => {
                    let runtime = new_runtime()?;
                    let connection = runtime.block_on(server.connect())?;
                    self.remote.insert((runtime, connection))
                }
            };
            return runtime.block_on(async {
                let answer = server.send(connection, method, path, (media_type, body), limit).await?;
                Ok((answer.status(), answer.body(usize::MAX).await.map_err(Failure::Broken)?.into()))
            });
        }
        let (runtime, sender) = match &mut self.connection {
            Some(connection) => connection,
            None => self.connection.insert(connect(&self.node)?),
        };
        let request = Request::builder()
            .method(method.clone())
            .uri(path)
            .header(header::HOST, "node")
            .header(header::CONTENT_TYPE, media_type)
            .header(header::ACCEPT, media_type)
            .body(Full::new(Bytes::copy_from_slice(body.as_bytes())))
            .map_err(|error| Failure::Broken(error.to_string()))?;
        let answer = async {
            sender.ready().await?;
            let response = sender.send_request(request).await?;
            Ok::<_, hyper::Error>((response.status(), response.into_body().collect().await?.to_bytes()))
        };
        match runtime.block_on(async { tokio::time::timeout(limit, answer).await }) {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(error)) if error.is_parse() => Err(Failure::invalid_answer(error)),
            Ok(Err(_)) => Err(Failure::Broken("the node ended the conversation".into())),
            Err(_) => Err(Failure::TimedOut),
        }
    }
}

/// Appends `name=value` pairs to the query string of a path.
pub(super) fn with_query(path: &str, pairs: &str) -> String {
    format!("{path}{}{pairs}", if path.contains('?') { '&' } else { '?' })
}

fn decode<T: DeserializeOwned>(answer: &[u8]) -> Result<T, Failure> {
    // A long answer is not read twice.
    if !answer.starts_with(br#"{"code":0,"#)
        && let Ok(refused) = serde_json::from_slice::<Refused>(answer)
    {
        return Err(Failure::Refused(refused));
    }
    serde_json::from_slice(answer).map_err(Failure::invalid_answer)
}

pub(super) fn new_runtime() -> Result<Runtime, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(|error| Failure::Broken(error.to_string()))
}

fn connect(node: &ControlledNode) -> Result<(Runtime, SendRequest<Full<Bytes>>), Failure> {
    let broken = |error: &dyn std::fmt::Display| Failure::Broken(error.to_string());
    let stream = socket::connect(&node.data_dir).map_err(|error| match error.kind() {
        std::io::ErrorKind::PermissionDenied => Failure::Denied(node.data_dir.join(socket::SOCKET_NAME)),
        _ => Failure::NotRunning,
    })?;
    let runtime = new_runtime()?;
    let sender = runtime.block_on(async {
        stream.set_nonblocking(true).map_err(|error| broken(&error))?;
        let stream = tokio::net::UnixStream::from_std(stream).map_err(|error| broken(&error))?;
        let (sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(|error| broken(&error))?;
        platform::task::spawn(async move {
            // A connection error is ignored here: the request in progress fails and reports it.
            let _ = connection.await;
        });
        Ok::<_, Failure>(sender)
    })?;
    Ok((runtime, sender))
}

/// Percent-encodes a text as one segment of a URL path.
pub(crate) fn percent_encode(word: &str) -> String {
    const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');
    utf8_percent_encode(word, ENCODED).to_string()
}
