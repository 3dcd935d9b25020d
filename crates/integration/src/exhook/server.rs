//! The connections to one hook server. `Server` is also the sink for the notifications to that server.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use net::grpc::{CallError, Channel, Endpoint};
use net::tls::outbound::OutboundTls;
use parking_lot::Mutex;
use serde_json::json;
use tokio::sync::Notify;

use super::health::Health;
use super::hooks::{Hook, RegisteredHooks};
use super::messages::LoadedResponse;
use crate::delivery::{BoxFuture, KeyOrdering, Outcome, Record, Sink, SinkLimits};

const SERVICE: &str = "emqx.exhook.v1.HookProvider";
const CONNECTIONS_MAX: usize = 256;
/// Maximum number of notifications in flight. More would delay authentication calls in a server with few threads.
const NOTIFICATIONS_MAX: usize = 16;
/// Status codes of gRPC.
const RESOURCE_EXHAUSTED: u32 = 8;
const INTERNAL: u32 = 13;
const UNAVAILABLE: u32 = 14;

pub(super) struct Server {
    pub name: String,
    pub url: String,
    pub timeout: Duration,
    /// The number of calls of each hook. The counts survive a reload.
    pub counts: Arc<[AtomicU64; Hook::ALL.len()]>,
    /// Signals that the connection has failed. The server may come back with other hooks.
    pub lost: Arc<Notify>,
    /// Signals a change of [`Server::error`].
    pub error_changed: Notify,
    channels: Vec<Channel>,
    health: Mutex<Health>,
}

impl Server {
    /// Reads the certificate files, and does not connect yet.
    pub fn new(own: &config::HookServer, all: &config::ExHook) -> Result<Server, String> {
        let default_port = if own.url.starts_with("https:") { 443 } else { 80 };
        let endpoint = Endpoint::new(&own.url, default_port, || OutboundTls::with_openssl_checks(&own.tls));
        let mut endpoint = endpoint.map_err(|why| format!("exhook.server.{}: {why}", own.name))?;
        endpoint.socket = Some(own.socket);
        let connections = all.pool_size.unwrap_or_else(|| std::thread::available_parallelism().map_or(1, Into::into));
        Ok(Server {
            name: own.name.clone(),
            channels: (0..connections.min(CONNECTIONS_MAX)).map(|_| Channel::new(endpoint.clone())).collect(),
            url: endpoint.origin,
            timeout: all.request_timeout,
            counts: Arc::default(),
            lost: endpoint.closed,
            error_changed: Notify::new(),
            health: Mutex::default(),
        })
    }

    /// Calls `OnProviderLoaded` to get the hooks of the server. After a failure, [`Server::error`] has the cause.
    pub async fn load(&self, request: &[u8]) -> Option<RegisteredHooks> {
        let answer = self.call_method::<LoadedResponse>("OnProviderLoaded", 0, request).await;
        let hooks =
            answer.map_err(|failure| failure.to_string()).and_then(|answer| RegisteredHooks::parse(answer.hooks));
        self.change_health(|health| {
            *health = Health::default();
            health.load_error = hooks.as_ref().err().cloned();
        });
        hooks.ok()
    }

    pub async fn unload(&self, request: &[u8]) {
        if let Err(why) = self.call_method::<()>("OnProviderUnloaded", 0, request).await {
            tracing::info!(server = self.name, %why, "a hook server could not be told of its unload");
        }
    }

    /// Calls a hook. `key` selects the connection, so that all calls for one client use the same connection.
    pub async fn call<A: prost::Message + Default>(
        &self,
        hook: Hook,
        key: u64,
        request: &[u8],
    ) -> Result<A, CallError> {
        if self.health.lock().is_circuit_open(hook.method(), Instant::now()) {
            return Err(CallError::TimedOut);
        }
        self.counts[hook as usize].fetch_add(1, Ordering::Relaxed);
        let answer = self.call_method(hook.method(), key, request).await;
        self.change_health(|health| health.record_call(hook.method(), answer.as_ref().err(), Instant::now()));
        if let Err(CallError::Unreached(_) | CallError::Refused(UNAVAILABLE, _)) = answer {
            self.lost.notify_waiters();
        }
        answer
    }

    pub fn error(&self) -> Option<String> {
        self.health.lock().error()
    }

    async fn call_method<A: prost::Message + Default>(
        &self,
        method: &str,
        key: u64,
        request: &[u8],
    ) -> Result<A, CallError> {
        let channel = &self.channels[(key % self.channels.len() as u64) as usize];
        let answer = channel.call(&format!("{SERVICE}/{method}"), &[], request, self.timeout).await?;
        A::decode(answer).map_err(|why| CallError::Refused(INTERNAL, why.to_string()))
    }

    fn change_health(&self, change: impl FnOnce(&mut Health)) {
        let mut health = self.health.lock();
        let before = health.error();
        change(&mut health);
        if health.error() != before {
            self.error_changed.notify_one();
        }
    }

    async fn notify(&self, record: &Record) -> Outcome {
        let Some((hook, request)) = decode_notification_record(&record.data) else {
            return Outcome::Rejected("it names no hook".into());
        };
        let Err(failure) = self.call::<()>(hook, record.key, request).await else {
            return Outcome::Delivered;
        };
        let why = format!("{}: {failure}", hook.method());
        match failure {
            CallError::Unreached(_) | CallError::Refused(UNAVAILABLE, _) => Outcome::Retry(why),
            CallError::TimedOut | CallError::Refused(RESOURCE_EXHAUSTED, _) => Outcome::Failed(why),
            CallError::Refused(..) => Outcome::Rejected(why),
        }
    }
}

/// Encodes a notification as the data of a record. The format need not be stable, as such records are never written to disk.
pub(super) fn encode_notification_record(hook: Hook, mut request: Vec<u8>) -> Vec<u8> {
    request.push(hook as u8);
    request
}

fn decode_notification_record(data: &[u8]) -> Option<(Hook, &[u8])> {
    let (hook, request) = data.split_last()?;
    Some((*Hook::ALL.get(usize::from(*hook))?, request))
}

impl Sink for Server {
    fn send<'a>(&'a self, _: usize, batch: &'a [Record]) -> BoxFuture<'a, Vec<Outcome>> {
        Box::pin(futures_util::future::join_all(batch.iter().map(|record| self.notify(record))))
    }

    /// The gRPC service has no call without side effects, so this health check reports the result of the last calls.
    fn check(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { self.error().map_or(Ok(()), Err) })
    }

    fn limits(&self) -> SinkLimits {
        SinkLimits { lanes: NOTIFICATIONS_MAX, batch_max: 1, order: KeyOrdering::ByKey }
    }

    fn describe(&self, data: &[u8]) -> serde_json::Value {
        let (target, request) =
            decode_notification_record(data).map(|(hook, request)| (hook.method(), request)).unwrap_or_default();
        json!({"target": target, "payload": request.escape_ascii().to_string()})
    }
}
