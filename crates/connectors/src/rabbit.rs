//! Publishes to RabbitMQ with confirms. lapin speaks AMQP 0-9-1, and has a thread for each connection. So a client has one connection, and
//! a channel for each batch in flight.

mod transport;

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use config::Secret;
use futures_util::FutureExt;
use futures_util::future::maybe_done;
use lapin::options::{BasicPublishOptions, ExchangeDeclareOptions};
use lapin::uri::{AMQPUri, AMQPUserInfo, SASLMechanism};
use lapin::{BasicProperties, Channel, Confirmation, ErrorKind, ExchangeKind};
use net::dial::run_hedged_attempts;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

use crate::server::Server;

/// Maximum length in AMQP of each text in [`Options`], [`Exchange`] and [`Message`], except credentials. lapin panics above
/// it.
pub const NAME_BYTES_MAX: usize = 255;
/// Time to wait for a server's answer before the next server is tried in parallel.
const HEDGE_DELAY: Duration = Duration::from_secs(1);
const BLOCKED: &str = "RabbitMQ blocks publishers, as it is short of memory or disk space";
/// Reply codes.
const NOT_FOUND: u16 = 404;
const PRECONDITION_FAILED: u16 = 406;

pub struct Options {
    /// User name and password. With `None` the client certificate authenticates the client.
    pub account: Option<(String, Secret)>,
    pub virtual_host: String,
    pub heartbeat: Duration,
    /// Maximum number of concurrent batches, each on its own channel.
    pub channels: usize,
    /// The name that RabbitMQ shows in its list of connections.
    pub connection_name: String,
}

/// An exchange to publish to. It is declared if it does not exist.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Exchange<'a> {
    pub name: &'a str,
    pub kind: &'a str,
    /// True if the exchange is durable and its messages are published as persistent.
    pub is_durable: bool,
}

#[derive(Clone, Copy)]
pub struct Message<'a> {
    /// The message id, which must be unique within a batch.
    pub id: &'a str,
    pub routing_key: &'a str,
    pub payload: &'a [u8],
}

/// RabbitMQ's publisher confirm for one message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Confirm {
    Queued,
    /// No queue is bound to the message's routing key.
    Unroutable,
    /// A target queue is full or unavailable.
    Refused,
}

/// The reason why a batch has no confirms. Some of its messages may be in their queues.
#[derive(Debug)]
pub enum Error {
    /// The server is unreachable or busy, or has refused authentication.
    Connection(String),
    /// A request has timed out. For a batch, this is reported only if the server still answers on a new connection.
    TimedOut(String),
    /// The server has closed the channel because of the exchange or a routing key.
    Channel(String),
    /// At least the largest message of the batch exceeds the server's size limit.
    TooLarge(String),
}

pub struct Client {
    servers: Vec<Server>,
    options: Options,
    permits: Semaphore,
    connection: tokio::sync::Mutex<Option<Arc<Connection>>>,
}

struct Connection {
    amqp: lapin::Connection,
    _socket: transport::ShutdownOnDrop,
    idle: Mutex<Vec<Channel>>,
    /// Exchanges that are known to exist.
    exchanges: Mutex<HashSet<String>>,
    has_timed_out: AtomicBool,
}

impl Client {
    /// `servers` is not empty.
    pub fn new(servers: Vec<Server>, options: Options) -> Client {
        Client { servers, permits: Semaphore::new(options.channels), options, connection: Default::default() }
    }

    pub async fn check(&self) -> Result<(), String> {
        let answer = self.run_request(|connection| async move { connection.ping().await }).await;
        answer.map_err(|error| {
            let (Error::Connection(why) | Error::TimedOut(why) | Error::Channel(why) | Error::TooLarge(why)) = error;
            why
        })
    }

    /// Tests the server on a separate connection. On the shared connection a request would wait behind a message that hangs.
    pub async fn probe(&self) -> Result<(), String> {
        self.servers[0].limits.with_answer_timeout(self.connect_to_any_server()).await.flatten().map(drop)
    }

    /// Publishes the messages in their order, and returns a confirm for each.
    pub async fn publish(&self, exchange: Exchange<'_>, messages: &[Message<'_>]) -> Result<Vec<Confirm>, Error> {
        let _permit = self.permits.acquire().await;
        let publishing = self.run_request(|connection| async move {
            connection.ensure_exchange(exchange).await?;
            connection.publish(exchange, messages).await.inspect_err(|_| connection.exchanges.lock().clear())
        });
        match publishing.await {
            Err(Error::TimedOut(why)) if Box::pin(self.probe()).await.is_err() => Err(Error::Connection(why)),
            other => other,
        }
    }

    /// Runs a request within the timeout, which includes the time to open a new connection.
    async fn run_request<T, Asking>(&self, request: impl FnOnce(Arc<Connection>) -> Asking) -> Result<T, Error>
    where
        Asking: Future<Output = lapin::Result<T>>,
    {
        let limit = self.servers[0].limits.answer;
        let end = Instant::now() + limit;
        let silence = || format!("RabbitMQ gave no answer within {limit:?}");
        let connection =
            timeout_at(end, self.connection()).await.unwrap_or_else(|_| Err(silence())).map_err(Error::Connection)?;
        // Keep a connection that RabbitMQ has blocked for a resource alarm. It continues when the alarm ends, and a new
        // connection would publish the batch a second time.
        if connection.amqp.status().blocked() {
            return Err(Error::Connection(BLOCKED.into()));
        }
        match timeout_at(end, request(connection.clone())).await {
            Ok(answer) => answer.map_err(|why| classify_error(&why)),
            Err(_) if connection.amqp.status().blocked() => Err(Error::Connection(BLOCKED.into())),
            Err(_) => {
                connection.has_timed_out.store(true, Ordering::Relaxed);
                Err(Error::TimedOut(silence()))
            }
        }
    }

    async fn connection(&self) -> Result<Arc<Connection>, String> {
        let mut current = self.connection.lock().await;
        current.take_if(|open| !open.amqp.status().connected() || open.has_timed_out.load(Ordering::Relaxed));
        if let Some(open) = &*current {
            return Ok(open.clone());
        }
        Ok(current.insert(Arc::new(self.connect_to_any_server().await?)).clone())
    }

    async fn connect_to_any_server(&self) -> Result<Connection, String> {
        let mut errors = Vec::new();
        let opened =
            run_hedged_attempts(self.servers.len(), HEDGE_DELAY, |index| self.open(&self.servers[index]), &mut errors)
                .await;
        opened.ok_or_else(|| errors.join("; "))
    }

    async fn open(&self, server: &Server) -> Result<Connection, String> {
        let mut uri = AMQPUri { vhost: self.options.virtual_host.clone(), ..AMQPUri::default() };
        uri.query.heartbeat =
            Some(u16::try_from(self.options.heartbeat.as_secs()).unwrap_or(u16::MAX)).filter(|seconds| *seconds > 0);
        match &self.options.account {
            Some((username, password)) => {
                uri.authority.userinfo =
                    AMQPUserInfo { username: username.clone(), password: password.reveal().to_owned() };
            }
            None => uri.query.auth_mechanism = Some(SASLMechanism::External),
        }
        let opened = transport::connect(server, uri, &self.options.connection_name).await;
        let (amqp, _socket) =
            opened.map_err(|why| format!("RabbitMQ at {}: {}", server.address, describe_error(&why)))?;
        Ok(Connection {
            amqp,
            _socket,
            idle: Mutex::default(),
            exchanges: Mutex::default(),
            has_timed_out: false.into(),
        })
    }
}

impl Connection {
    /// Returns a channel without outstanding confirms. The channel closes unless the caller returns it to `idle`.
    async fn channel(&self) -> lapin::Result<Channel> {
        let idle = self.idle.lock().pop();
        if let Some(channel) = idle.filter(|channel| channel.status().connected()) {
            return Ok(channel);
        }
        let channel = self.amqp.create_channel().await?;
        channel.confirm_select(Default::default()).await?;
        Ok(channel)
    }

    /// Sends a request that needs no permission and changes nothing.
    async fn ping(&self) -> lapin::Result<()> {
        let channel = self.channel().await?;
        channel.basic_qos(0, Default::default()).await?;
        self.idle.lock().push(channel);
        Ok(())
    }

    /// Declares an exchange if it does not exist. An existing exchange is used as it is, which needs no configure
    /// permission.
    async fn ensure_exchange(&self, exchange: Exchange<'_>) -> lapin::Result<()> {
        if exchange.name.is_empty() || self.exchanges.lock().contains(exchange.name) {
            return Ok(());
        }
        for passive in [true, false] {
            let (channel, kind) = (self.channel().await?, ExchangeKind::Custom(exchange.kind.to_owned()));
            let options = ExchangeDeclareOptions { passive, durable: exchange.is_durable, ..Default::default() };
            match channel.exchange_declare(exchange.name.into(), kind, options, Default::default()).await {
                Err(why) if passive && reply_code(&why) == Some(NOT_FOUND) => {}
                Err(why) => return Err(why),
                Ok(()) => {
                    self.idle.lock().push(channel);
                    break;
                }
            }
        }
        self.exchanges.lock().insert(exchange.name.to_owned());
        Ok(())
    }

    async fn publish(&self, exchange: Exchange<'_>, messages: &[Message<'_>]) -> lapin::Result<Vec<Confirm>> {
        let channel = self.channel().await?;
        // Without `mandatory`, RabbitMQ confirms and drops a message that no queue takes.
        let options = BasicPublishOptions { mandatory: true, immediate: false };
        let properties = BasicProperties::default().with_delivery_mode(if exchange.is_durable { 2 } else { 1 });
        let mut writes = Vec::with_capacity(messages.len());
        for &Message { id, routing_key, payload } in messages {
            let properties = properties.clone().with_message_id(id.into());
            let write = channel.basic_publish(exchange.name.into(), routing_key.into(), options, payload, properties);
            // Poll once, which queues the frames, but do not await the write: that would cost a system call and two wake-ups
            // per message.
            let mut write = Box::pin(maybe_done(write));
            write.as_mut().now_or_never();
            writes.push(write);
        }
        let (mut confirms, mut returned) = (Vec::with_capacity(messages.len()), HashSet::new());
        for mut write in writes {
            write.as_mut().await;
            let confirmation: Confirmation = write.as_mut().take_output().expect("the write has ended")?.await?;
            confirms.push(if confirmation.is_ack() { Confirm::Queued } else { Confirm::Refused });
            returned.extend(confirmation.take_message().and_then(|message| message.properties.message_id().clone()));
        }
        // Match returned messages by id, because lapin attaches them to the next confirm, which may belong to another
        // message.
        for (confirm, message) in confirms.iter_mut().zip(messages) {
            if returned.contains(message.id) {
                *confirm = Confirm::Unroutable;
            }
        }
        self.idle.lock().push(channel);
        Ok(confirms)
    }
}

fn classify_error(error: &lapin::Error) -> Error {
    let cause = format!("RabbitMQ: {}", describe_error(error));
    match reply_code(error) {
        Some(PRECONDITION_FAILED) if cause.contains("PRECONDITION_FAILED - message size") => Error::TooLarge(cause),
        _ if error.is_amqp_soft_error() || matches!(error.kind(), ErrorKind::InvalidChannelState(..)) => {
            Error::Channel(cause)
        }
        _ => Error::Connection(cause),
    }
}

fn reply_code(error: &lapin::Error) -> Option<u16> {
    if let ErrorKind::ProtocolError(reply) = error.kind() { Some(reply.get_id()) } else { None }
}

fn describe_error(error: &lapin::Error) -> String {
    match error.kind() {
        ErrorKind::ProtocolError(reply) => format!("{} {}", reply.get_id(), reply.get_message()),
        ErrorKind::IOError(why) => why.to_string(),
        ErrorKind::ParsingError(_) => "the answer is not AMQP 0-9-1".into(),
        _ => error.to_string(),
    }
}
