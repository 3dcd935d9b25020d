//! The task of an MQTT client: connects, does the socket I/O for the session, and reconnects.

use std::future::{pending, poll_fn};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;

use mqtt::packet::Disconnect;
use mqtt::{Message, Now, Packet, Properties, Property, Reason};
use net::dial::AsyncStream;
use platform::Clock;
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::options::{DesiredSubscriptions, Options, reason_text};
use super::outgoing::{Outcomes, PublishError};
use super::session::{DisconnectCause, Session, SubscribeResults};
use crate::Server;

const PAUSE_MIN: Duration = Duration::from_millis(100);
/// Maximum reconnect delay, unless the broker refuses the CONNECT. A connection that lasts this long resets the back-off.
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// The same after a connection that a message may have ended. The other messages wait for the next one.
const SUSPECT_PAUSE_MAX: Duration = Duration::from_millis(800);
/// Interval at which a client that is connected to a fallback tries the port of the first server.
const RETURN_INTERVAL: Duration = Duration::from_secs(5);
/// Milliseconds that the exchanges in flight get to finish when the client is closed.
const CLOSE_MS: u64 = 2_000;
const ABANDONED_EXPIRY_SECS: u32 = 60;
const READ_BYTES: usize = 16 << 10;
const CONNACK_BYTES_MAX: usize = 256 << 10;

type ConsumeFuture = Pin<Box<dyn Future<Output = ()> + Send>>;
pub(super) type PublishJob = (Vec<Message>, oneshot::Sender<Outcomes>);

/// The receiver of the messages of a client's subscriptions.
pub trait Consumer: Send + Sync {
    /// Handles a batch, and may take any time. When the future ends, the client acknowledges the batch and passes the next.
    fn consume(self: Arc<Self>, messages: Vec<Message>) -> ConsumeFuture;
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Status {
    /// The first connection attempt has not finished yet.
    Connecting,
    /// The broker has answered all subscriptions.
    Connected(SubscribeResults),
    Down(String),
}

impl Status {
    /// The cause of a lost connection, or of a refused subscription.
    pub fn error(&self) -> Option<String> {
        match self {
            Status::Connecting => None,
            Status::Connected(grants) => grants.values().find_map(|grant| grant.clone().err()),
            Status::Down(why) => Some(why.clone()),
        }
    }
}

/// The state that the client handle and its driver share.
#[derive(Default)]
pub(super) struct Signals {
    pub abandons: AtomicBool,
    pub hurry: Notify,
    pub connections: AtomicU64,
}

/// The driver's ends of the channels to the client handle.
pub(super) struct Channels {
    pub jobs: mpsc::Receiver<PublishJob>,
    pub drains: mpsc::Receiver<oneshot::Sender<()>>,
    pub wanted: watch::Receiver<Option<DesiredSubscriptions>>,
    pub signals: Arc<Signals>,
    pub status: watch::Sender<Status>,
    pub is_returning: watch::Sender<bool>,
}

pub(super) struct Driver {
    /// The first server and its fallbacks; the index of the one in use; the index of the one that has the session.
    servers: Vec<Server>,
    current: usize,
    session_at: usize,
    options: Options,
    session: Session,
    channels: Channels,
    /// Reply channel for the outcomes of the batch that the session is sending.
    reply: Option<oneshot::Sender<Outcomes>>,
    /// Reply channels that complete [`super::Client::wait_drained`].
    drained: Vec<oneshot::Sender<()>>,
    consumer: Option<Arc<dyn Consumer>>,
    consuming: Option<ConsumeFuture>,
    began: Instant,
}

impl Driver {
    pub fn new(server: Server, options: Options, consumer: Option<Arc<dyn Consumer>>, channels: Channels) -> Driver {
        let random = u16::from_ne_bytes(platform::random::bytes());
        let session = Session::new(&options, server.limits.answer.as_millis() as u64, random);
        Driver {
            servers: std::iter::once(server).chain(options.bridge.fallbacks.iter().cloned()).collect(),
            current: 0,
            session_at: 0,
            options,
            session,
            channels,
            reply: None,
            drained: Vec::new(),
            consumer,
            consuming: None,
            began: Instant::now(),
        }
    }

    fn now(&self) -> Now {
        Now(self.began.elapsed().as_millis() as u64)
    }

    pub async fn run(mut self) {
        let (mut pause, signals) = (PAUSE_MIN, self.channels.signals.clone());
        while let Some(greeted) = self
            .run_while_offline(open_and_send_connect(self.servers[self.current].clone(), self.options.clone()))
            .await
        {
            let (began, mut pause_max) = (Instant::now(), PAUSE_MAX);
            let mut next = (self.current + 1) % self.servers.len();
            let end = match greeted {
                Err(why) => DisconnectCause::Other(why),
                Ok((stream, mut input)) => match self.handle_connack(&mut input) {
                    Ok(()) => self.serve(stream, input).await.err().unwrap_or_else(|| {
                        next = 0;
                        DisconnectCause::Other("this node has disconnected".into())
                    }),
                    Err(why) => {
                        pause_max = self.options.reconnect_max;
                        DisconnectCause::Other(why)
                    }
                },
            };
            let outgoing = &self.session.outgoing;
            let is_suspect = matches!(end, DisconnectCause::ByBroker(_))
                && (outgoing.has_inflight_messages() || outgoing.has_refusal);
            self.on_disconnected(&end, is_suspect);
            self.current = next;
            pause = if began.elapsed() > PAUSE_MAX { PAUSE_MIN } else { pause * 2 };
            pause_max = if is_suspect { SUSPECT_PAUSE_MAX } else { pause_max };
            pause = pause.min(pause_max).min(self.options.reconnect_max).max(PAUSE_MIN);
            self.run_while_offline(timeout(pause, signals.hurry.notified())).await;
        }
    }

    /// Waits for `work` while disconnected, and keeps feeding the consumer. `None` if the client is closed first.
    async fn run_while_offline<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        let (mut work, mut wanted) = (pin!(work), self.channels.wanted.clone());
        loop {
            self.pass_batch_to_consumer();
            let is_returning = *self.channels.is_returning.borrow();
            tokio::select! {
                biased;
                () = async { drop(wanted.wait_for(Option::is_none).await) } => return None,
                // Drop a publish request while offline: the client handle then fails it with the error from the connection
                // status.
                Some(_refused) = self.channels.jobs.recv(), if !is_returning => {}
                () = await_consumer(&mut self.consuming) => self.session.acknowledge_consumed(self.now()),
                result = &mut work => return Some(result),
            }
        }
    }

    /// Takes the CONNACK from the input, and starts the session if the broker has accepted the connection.
    fn handle_connack(&mut self, input: &mut Vec<u8>) -> Result<(), String> {
        let frame = mqtt::frame_for_version(self.options.version, input, CONNACK_BYTES_MAX).ok().flatten();
        let Some((Ok(Packet::Connack(connack)), length)) =
            frame.map(|frame| (Packet::decode(self.options.version, &frame), frame.length))
        else {
            return Err("the answer is no CONNACK of this MQTT version".into());
        };
        if connack.reason == Reason::UnsupportedProtocolVersion && self.options.bridge.has_mode_fallback {
            self.options.bridge_mode = false;
        }
        if connack.reason.is_error() {
            return Err(format!("the broker has refused the connection: {}", reason_text(connack.reason.code())));
        }
        // Another server knows nothing of the interrupted exchanges, even if it has a session of this client id.
        if std::mem::replace(&mut self.session_at, self.current) != self.current {
            self.session.outgoing.forget_session();
            self.session.incoming.forget_session();
        }
        self.channels.signals.connections.fetch_add(1, Ordering::Relaxed);
        self.session.on_connected(&self.options, &connack, self.now());
        self.session.subscribe(&self.channels.wanted.borrow_and_update().clone().ok_or("this node has disconnected")?);
        input.drain(..length);
        Ok(())
    }

    /// Runs a connection until it fails, the client is closed, or the first server is back.
    async fn serve(&mut self, stream: Box<dyn AsyncStream>, mut input: Vec<u8>) -> Result<(), DisconnectCause> {
        let (mut reader, mut writer) = tokio::io::split(stream);
        let broken = |why: std::io::Error| DisconnectCause::ByBroker(format!("the connection has ended: {why}"));
        let mut close_at = None;
        let first = (self.current > 0 && self.options.bridge.returns_to_first).then(|| self.servers[0].clone());
        let mut first_is_back = pin!(wait_for_open_port(first));
        self.receive(&mut input)?;
        loop {
            self.run_due_work()?;
            let is_idle = self.reply.is_none() && self.session.incoming.is_empty();
            if close_at.is_some_and(|at| is_idle || at <= self.now()) {
                break;
            }
            let wake_at = self.session.wake_at().into_iter().chain(close_at).min();
            input.reserve(READ_BYTES);
            tokio::select! {
                read = reader.read_buf(&mut input), if self.session.wants_input() => match read.map_err(broken)? {
                    0 => return Err(DisconnectCause::ByBroker("the broker has closed the connection".into())),
                    _ => self.receive(&mut input)?,
                },
                bytes = write(&mut writer, &self.session.out) => self.session.on_bytes_written(bytes.map_err(broken)?, self.now()),
                () = await_consumer(&mut self.consuming) => self.session.acknowledge_consumed(self.now()),
                Some((batch, reply)) = self.channels.jobs.recv(), if self.reply.is_none() && close_at.is_none() => {
                    self.session.outgoing.begin(batch);
                    self.reply = Some(reply);
                }
                Some(reply) = self.channels.drains.recv() => {
                    self.session.drain.begin();
                    self.drained.push(reply);
                }
                changed = self.channels.wanted.changed(), if close_at.is_none() => {
                    let wanted = self.channels.wanted.borrow_and_update().clone();
                    match changed.ok().and(wanted) {
                        Some(wanted) => self.session.subscribe(&wanted),
                        None => close_at = Some(self.now().plus(CLOSE_MS)),
                    }
                }
                () = &mut first_is_back, if close_at.is_none() => close_at = Some(self.now().plus(CLOSE_MS)),
                () = sleep_until(self.began + Duration::from_millis(wake_at.unwrap_or_default().0)), if wake_at.is_some() => {}
            }
        }
        let mut last = std::mem::take(&mut self.session.out);
        let mut list = Vec::new();
        if self.options.version.is_v5() && self.channels.signals.abandons.load(Ordering::Relaxed) {
            Property::SessionExpiry(ABANDONED_EXPIRY_SECS).write(&mut list);
        }
        // A DISCONNECT would discard the will.
        let has_will = self.options.bridge.will.is_some();
        if !has_will {
            Disconnect { reason: Reason::Success, properties: Properties::from_trusted_bytes(&list) }
                .encode(self.options.version, &mut last);
        }
        // Closing a socket with unread input would reset it, and the broker could lose the last acknowledgements.
        let leave = async {
            writer.write_all(&last).await?;
            writer.flush().await?;
            if has_will {
                writer.shutdown().await?;
            }
            tokio::io::copy(&mut reader, &mut tokio::io::sink()).await
        };
        let _ = timeout(Duration::from_millis(CLOSE_MS / 2), leave).await;
        Ok(())
    }

    fn receive(&mut self, input: &mut Vec<u8>) -> Result<(), DisconnectCause> {
        let used = self.session.receive(input, self.now(), Clock::epoch())?;
        input.drain(..used);
        if input.is_empty() {
            input.shrink_to(4 * READ_BYTES);
        }
        Ok(())
    }

    fn run_due_work(&mut self) -> Result<(), DisconnectCause> {
        self.drained.retain(|reply| !reply.is_closed());
        if self.drained.is_empty() {
            self.session.drain.cancel();
        }
        self.session.send_due_packets(self.now(), Clock::epoch())?;
        if self.session.has_drained() {
            self.drained.drain(..).for_each(|reply| _ = reply.send(()));
        }
        if let Some(grants) = self.session.take_subscribe_results() {
            self.channels.status.send_replace(Status::Connected(grants));
            self.channels.is_returning.send_replace(false);
        }
        if self.session.out.is_empty()
            && let Some(outcomes) = self.session.take_outcomes(self.now())
        {
            self.send_outcomes(outcomes);
        }
        self.pass_batch_to_consumer();
        Ok(())
    }

    fn send_outcomes(&mut self, outcomes: Outcomes) {
        if let Some(reply) = self.reply.take() {
            // The receiver is gone if the caller has given up.
            let _ = reply.send(outcomes);
        }
    }

    fn pass_batch_to_consumer(&mut self) {
        if let Some(messages) = self.session.incoming.take_batch() {
            self.consuming = Some(match self.consumer.clone() {
                Some(consumer) => consumer.consume(messages),
                None => Box::pin(async {}),
            });
        }
    }

    fn on_disconnected(&mut self, end: &DisconnectCause, is_suspect: bool) {
        let (DisconnectCause::ByBroker(why) | DisconnectCause::Other(why)) = end;
        let why = format!("{}: {why}", self.servers[self.current].address);
        let error = if is_suspect { PublishError::Suspect } else { PublishError::Failed };
        let outcomes = self.session.outgoing.abort(&error(why.clone()));
        self.channels.is_returning.send_replace(is_suspect);
        self.session.incoming.on_disconnected();
        self.channels.status.send_replace(Status::Down(why));
        self.send_outcomes(outcomes);
    }
}

/// Connects, sends the CONNECT, and reads until the first packet is complete or invalid.
async fn open_and_send_connect(server: Server, options: Options) -> Result<(Box<dyn AsyncStream>, Vec<u8>), String> {
    let greeting = async {
        let mut stream = server.upgrade_to_tls(server.connect().await?).await?;
        let (mut connect, mut input) = (Vec::new(), Vec::new());
        options.encode_connect(&mut connect);
        stream.write_all(&connect).await.and(stream.flush().await).map_err(|why| why.to_string())?;
        while mqtt::frame_for_version(options.version, &input, CONNACK_BYTES_MAX) == Ok(None) {
            if stream.read_buf(&mut input).await.map_err(|why| why.to_string())? == 0 {
                return Err("the broker has closed the connection without a CONNACK".into());
            }
        }
        Ok((stream, input))
    };
    server.limits.with_connect_timeout(greeting).await
}

/// Completes when a TCP connection to the server succeeds. Never completes without a server.
async fn wait_for_open_port(server: Option<Server>) {
    let Some(server) = server else { return pending().await };
    loop {
        sleep(RETURN_INTERVAL).await;
        if server.limits.with_connect_timeout(server.connect()).await.is_ok() {
            return;
        }
    }
}

/// Writes some of `bytes`. If `bytes` is empty, flushes the TLS buffer and then completes only with an error.
async fn write(writer: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> std::io::Result<usize> {
    if bytes.is_empty() {
        writer.flush().await?;
        return pending().await;
    }
    writer.write(bytes).await
}

/// Waits until the future in `slot` completes, and clears the slot. Never completes if the slot is empty.
async fn await_consumer(slot: &mut Option<ConsumeFuture>) {
    poll_fn(|cx| slot.as_mut().map_or(Poll::Pending, |future| future.as_mut().poll(cx))).await;
    *slot = None;
}
