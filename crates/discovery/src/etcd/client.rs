//! Client for a group of etcd servers: fail-over to the next server, logins, and short error texts.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use config::{ClientTls, Secret};
use hyper::{Method, StatusCode};
use net::grpc::{CallError, Channel, Endpoint};
use net::http;
use net::tls::outbound::OutboundTls;
use prost::Message;
use serde_json::Value;

use super::messages::{Empty, Login, RangeRequest, Token};

/// Default port of etcd.
const PORT: u16 = 2379;
/// Time limit for a request to one server, including the connect. After this time the next server is tried.
const ANSWER_LIMIT: Duration = Duration::from_secs(3);

/// Client for the etcd servers of the settings.
pub(super) struct Client {
    servers: Vec<String>,
    /// Index of the server that answered last.
    current: Cell<usize>,
    login: Option<(String, Secret)>,
    ssl: ClientTls,
    /// The authentication token for API v3.
    token: RefCell<Option<String>>,
}

/// The fields of a form. A request without fields has no body.
type Form<'a> = &'a [(&'a str, &'a str)];

impl Client {
    pub fn new(servers: Vec<String>, login: Option<(String, Secret)>, ssl: ClientTls) -> Client {
        let servers = servers.iter().map(|server| server.trim_end_matches('/').to_owned()).collect();
        Client { servers, current: Cell::new(0), login, ssl, token: RefCell::default() }
    }

    pub fn server_list_text(&self) -> String {
        self.servers.join(", ")
    }

    /// True if the servers have API v3 with locks (etcd 3.4 and later).
    pub async fn has_v3(&self) -> Result<bool, String> {
        let response = self.send(Method::GET, "/version", &[]).await;
        let version = response.as_ref().ok().and_then(|(_, answer)| answer["etcdserver"].as_str());
        let Some(version) = version else {
            // Some servers offer only gRPC on this port.
            let request = RangeRequest { key: b"version".to_vec(), range_end: Vec::new() };
            let answer = self.request_v3_with_failover::<Empty>("etcdserverpb.KV/Range", &request, ANSWER_LIMIT).await;
            return match (answer, response) {
                (Ok(_) | Err(CallError::Refused(..)), _) => Ok(true),
                (Err(_), Err(why)) => Err(why),
                (Err(failure), Ok(_)) => Err(failure.to_string()),
            };
        };
        let mut numbers = version.split('.').map(|part| part.parse::<u32>().unwrap_or(0));
        Ok((numbers.next(), numbers.next()) >= (Some(3), Some(4)))
    }

    /// Sends a request with API v2, and returns the status and the JSON document. Each request carries the credentials.
    pub async fn request_v2(&self, method: Method, path: &str, form: Form<'_>) -> Result<(StatusCode, Value), String> {
        self.send(method, &format!("/v2/keys/{path}"), form).await
    }

    /// Sends a request with API v3. `limit` is the time for all servers together.
    pub async fn request_v3<A: Message + Default>(
        &self,
        method: &str,
        request: &impl Message,
        limit: Option<Duration>,
    ) -> Result<A, String> {
        let limit = limit.map_or(ANSWER_LIMIT, |limit| limit.div_f64(self.servers.len() as f64));
        for attempt in 0..2 {
            if self.login.is_some() && self.token.borrow().is_none() {
                self.log_in().await?;
            }
            match self.request_v3_with_failover(method, request, limit).await {
                Ok(answer) => return Ok(answer),
                Err(CallError::Refused(code, words)) if attempt == 0 && needs_new_login(code, &words) => {
                    if self.token.borrow_mut().take().is_none() {
                        return Err(words);
                    }
                }
                Err(CallError::Refused(_, words) | CallError::Unreached(words)) => return Err(words),
                Err(other) => return Err(other.to_string()),
            }
        }
        Err("the login is not accepted".into())
    }

    async fn log_in(&self) -> Result<(), String> {
        let Some((name, password)) = &self.login else { return Ok(()) };
        let request = Login { name: name.clone(), password: password.reveal().to_owned() };
        match self.request_v3_with_failover("etcdserverpb.Auth/Authenticate", &request, ANSWER_LIMIT).await {
            Ok(Token { token }) => {
                *self.token.borrow_mut() = Some(token);
                Ok(())
            }
            // The operator may configure the credentials before authentication is enabled in etcd.
            Err(CallError::Refused(_, words)) if words.contains("authentication is not enabled") => Ok(()),
            Err(CallError::Refused(_, words) | CallError::Unreached(words)) => {
                Err(format!("the login as {name} failed: {words}"))
            }
            Err(other) => Err(other.to_string()),
        }
    }

    /// Sends the request to one server after the other until one accepts or refuses it.
    async fn request_v3_with_failover<A: Message + Default>(
        &self,
        method: &str,
        request: &impl Message,
        limit: Duration,
    ) -> Result<A, CallError> {
        let token = self.token.borrow().clone();
        let token = token.as_deref().map(|token| ("token", token));
        let mut refusal = None;
        let answer = self.try_each_server(async |server| {
            let channel = Channel::new(Endpoint::new(server, PORT, || OutboundTls::with_webpki_checks(&self.ssl))?);
            match channel.call(method, token.as_slice(), &request.encode_to_vec(), limit).await {
                Err(failure @ (CallError::Unreached(_) | CallError::TimedOut)) => Err(failure.to_string()),
                Err(CallError::Refused(code, words)) if is_server_specific_error(code, &words) => Err(words),
                Err(refused) => {
                    refusal = Some(refused);
                    Ok(None)
                }
                Ok(answer) => A::decode(answer).map(Some).map_err(|why| why.to_string()),
            }
        });
        match answer.await {
            Ok(Some(answer)) => Ok(answer),
            Ok(None) => Err(refusal.unwrap_or_else(|| CallError::Unreached("no answer".into()))),
            Err(why) => Err(CallError::Unreached(why)),
        }
    }

    /// Calls `send` for one server after the other until it succeeds, starting with the server that answered last.
    async fn try_each_server<A>(&self, mut send: impl AsyncFnMut(&str) -> Result<A, String>) -> Result<A, String> {
        let mut failures = Vec::new();
        for offset in 0..self.servers.len() {
            let number = (self.current.get() + offset) % self.servers.len();
            let server = &self.servers[number];
            match send(server).await {
                Ok(answer) => {
                    self.current.set(number);
                    return Ok(answer);
                }
                Err(why) => failures.push(format!("{server}: {why}")),
            }
        }
        Err(failures.join("; "))
    }

    async fn send(&self, method: Method, path: &str, form: Form<'_>) -> Result<(StatusCode, Value), String> {
        self.try_each_server(async |server| {
            let (status, answer) = self.send_to(server, &method, path, form).await?;
            let words = answer["message"].as_str().or(answer["error"].as_str()).unwrap_or_default();
            // An etcd server that is cut off from its cluster, or is a learner, answers with these errors.
            if status.is_server_error() || words.contains("learner") {
                return Err(format!("{} {words}", status.as_u16()));
            }
            Ok((status, answer))
        })
        .await
    }

    async fn send_to(
        &self,
        server: &str,
        method: &Method,
        path: &str,
        form: Form<'_>,
    ) -> Result<(StatusCode, Value), String> {
        // Create a new client for each request: the certificate files may have changed.
        let client = http::Client::new(server, &self.ssl)?;
        let mut request = client.request(method.clone(), &format!("{server}{path}")).timeout(ANSWER_LIMIT);
        if !form.is_empty() {
            let text = Vec::from_iter(form.iter().map(|(name, value)| format!("{name}={}", form_escape(value))));
            request = request.header("content-type", "application/x-www-form-urlencoded").body(text.join("&"));
        }
        if let Some((name, password)) = self.login.as_ref().filter(|_| path.starts_with("/v2/")) {
            request = request.basic_auth(name, password.reveal());
        }
        let answer = request.send().await?;
        let status = answer.status();
        let bytes = answer.body(http::BODY_BYTES_MAX).await?;
        Ok((status, serde_json::from_slice(&bytes).unwrap_or(Value::Null)))
    }
}

/// Returns whether a new login would help: the token has expired, a permission change has invalidated signed tokens, or
/// authentication was just enabled in etcd.
fn needs_new_login(code: u32, words: &str) -> bool {
    const UNAUTHENTICATED: u32 = 16;
    let all = ["invalid auth token", "revision of auth store is old", "user name is empty"];
    code == UNAUTHENTICATED || all.iter().any(|it| words.contains(it))
}

/// Returns whether another server may accept the request, because the current server has no leader, is stopping or is a
/// learner. The error code for learners differs between etcd versions.
fn is_server_specific_error(code: u32, words: &str) -> bool {
    const UNAVAILABLE: u32 = 14;
    code == UNAVAILABLE || words.contains("learner")
}

/// Escapes a value for an HTML form.
fn form_escape(text: &str) -> String {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
    text.bytes().map(|byte| if plain(byte) { char::from(byte).to_string() } else { format!("%{byte:02X}") }).collect()
}
