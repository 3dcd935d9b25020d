//! The task of a client: connects, moves bytes for the session, and connects again.

use std::future::{pending, poll_fn};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

use mqtt::packet::Disconnect;
use mqtt::{Message, Now, Packet, Properties, Property, Reason};
use net::dial::AsyncStream;
use platform::Clock;
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::time::{Instant, sleep_until, timeout};

use super::options::{Options, Wanted, reason_text};
use super::outgoing::Outcomes;
use super::session::{End, Grants, Session};
use crate::Server;

const PAUSE_MIN: Duration = Duration::from_millis(100);
/// The longest pause, unless the broker refuses the login. A connection that lasts so long resets the back-off.
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// Time for the exchanges in flight when the client is closed.
const CLOSE_MS: u64 = 2_000;
const ABANDONED_EXPIRY_SECS: u32 = 60;
const READ_BYTES: usize = 16 << 10;
const CONNACK_BYTES_MAX: usize = 256 << 10;

type Consuming = Pin<Box<dyn Future<Output = ()> + Send>>;
pub(super) type Job = (Vec<Message>, oneshot::Sender<Outcomes>);

/// The receiver of the messages of a client's subscriptions.
pub trait Consumer: Send + Sync {
    /// The client acknowledges the messages when the future ends, and then brings the next ones. It may take any time.
    fn consume(self: Arc<Self>, messages: Vec<Message>) -> Consuming;
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Status {
    /// The first attempt has not ended.
    Connecting,
    /// The broker has answered all subscriptions.
    Connected(Grants),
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

/// The ends of the channels to the handle.
pub(super) struct Channels {
    pub jobs: mpsc::Receiver<Job>,
    pub drains: mpsc::Receiver<oneshot::Sender<()>>,
    pub wanted: watch::Receiver<Option<Wanted>>,
    pub abandons: Arc<AtomicBool>,
    pub hurry: Arc<Notify>,
    pub status: watch::Sender<Status>,
}

pub(super) struct Driver {
    server: Server,
    options: Options,
    session: Session,
    channels: Channels,
    /// For the outcomes of the batch that the session has.
    reply: Option<oneshot::Sender<Outcomes>>,
    /// For the end of [`super::Client::drained`].
    drained: Option<oneshot::Sender<()>>,
    consumer: Option<Arc<dyn Consumer>>,
    consuming: Option<Consuming>,
    began: Instant,
}

impl Driver {
    pub fn new(
        server: Server,
        options: Options,
        consumer: Option<Arc<dyn Consumer>>,
        channels: Channels,
    ) -> Driver {
        let random = u16::from_ne_bytes(platform::random::bytes());
        let session = Session::new(&options, server.limits.answer.as_millis() as u64, random);
        Driver {
            server,
            options,
            session,
            channels,
            reply: None,
            drained: None,
            consumer,
            consuming: None,
            began: Instant::now(),
        }
    }

    fn now(&self) -> Now {
        Now(self.began.elapsed().as_millis() as u64)
    }

    pub async fn run(mut self) {
        let (mut pause, hurry) = (PAUSE_MIN, self.channels.hurry.clone());
        while let Some(greeted) = self.offline(greet(self.server.clone(), self.options.clone())).await {
            let (began, mut pause_max) = (Instant::now(), PAUSE_MAX);
            let end = match greeted {
                Err(why) => End::Other(why),
                Ok((stream, mut input)) => match self.accept(&mut input) {
                    Ok(()) => self
                        .serve(stream, input)
                        .await
                        .err()
                        .unwrap_or_else(|| End::Other("this node has disconnected".into())),
                    Err(why) => {
                        pause_max = self.options.reconnect_max;
                        End::Other(why)
                    }
                },
            };
            let now = self.now();
            let is_strike = matches!(&end, End::ByBroker(why) if self.session.outgoing.blame(why, now));
            self.disconnected(&end);
            pause = if is_strike || began.elapsed() > PAUSE_MAX { PAUSE_MIN } else { pause * 2 };
            pause = pause.min(pause_max).min(self.options.reconnect_max).max(PAUSE_MIN);
            self.offline(timeout(pause, hurry.notified())).await;
        }
    }

    /// Waits for `work` without a connection. `None` if the client is closed first.
    async fn offline<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        let (mut work, mut wanted) = (pin!(work), self.channels.wanted.clone());
        loop {
            self.feed_consumer();
            tokio::select! {
                biased;
                () = async { drop(wanted.wait_for(Option::is_none).await) } => return None,
                // The handle takes the cause from the status.
                Some(_refused) = self.channels.jobs.recv() => {}
                () = finish(&mut self.consuming) => self.session.consumed(self.now()),
                result = &mut work => return Some(result),
            }
        }
    }

    /// Takes the CONNACK out of the input.
    fn accept(&mut self, input: &mut Vec<u8>) -> Result<(), String> {
        let frame = mqtt::frame_of(self.options.version, input, CONNACK_BYTES_MAX).ok().flatten();
        let Some((Ok(Packet::Connack(connack)), length)) =
            frame.map(|frame| (Packet::decode(self.options.version, &frame), frame.length))
        else {
            return Err("the answer is no CONNACK of this MQTT version".into());
        };
        if connack.reason.is_error() {
            return Err(format!(
                "the broker has refused the connection: {}",
                reason_text(connack.reason.code())
            ));
        }
        self.session.connected(&self.options, &connack, self.now());
        self.session.subscribe(
            &self.channels.wanted.borrow_and_update().clone().ok_or("this node has disconnected")?,
        );
        input.drain(..length);
        Ok(())
    }

    /// Runs a connection until it fails, or the client is closed.
    async fn serve(&mut self, stream: Box<dyn AsyncStream>, mut input: Vec<u8>) -> Result<(), End> {
        let (mut reader, mut writer) = tokio::io::split(stream);
        let broken = |why: std::io::Error| End::ByBroker(format!("the connection has ended: {why}"));
        let mut close_at = None;
        self.receive(&mut input)?;
        loop {
            self.advance()?;
            let is_idle = self.reply.is_none() && self.session.incoming.is_empty();
            if close_at.is_some_and(|at| is_idle || at <= self.now()) {
                break;
            }
            let wake_at = self.session.wake_at().into_iter().chain(close_at).min();
            input.reserve(READ_BYTES);
            tokio::select! {
                read = reader.read_buf(&mut input), if self.session.wants_input() => match read.map_err(broken)? {
                    0 => return Err(End::ByBroker("the broker has closed the connection".into())),
                    _ => self.receive(&mut input)?,
                },
                bytes = write(&mut writer, &self.session.out) => self.session.written(bytes.map_err(broken)?, self.now()),
                () = finish(&mut self.consuming) => self.session.consumed(self.now()),
                Some((batch, reply)) = self.channels.jobs.recv(), if self.reply.is_none() && close_at.is_none() => {
                    self.session.outgoing.begin(batch);
                    self.reply = Some(reply);
                }
                Some(reply) = self.channels.drains.recv() => {
                    self.session.drain.begin();
                    self.drained = Some(reply);
                }
                changed = self.channels.wanted.changed(), if close_at.is_none() => {
                    let wanted = self.channels.wanted.borrow_and_update().clone();
                    match changed.ok().and(wanted) {
                        Some(wanted) => self.session.subscribe(&wanted),
                        None => close_at = Some(self.now().plus(CLOSE_MS)),
                    }
                }
                () = sleep_until(self.began + Duration::from_millis(wake_at.unwrap_or_default().0)), if wake_at.is_some() => {}
            }
        }
        let mut last = std::mem::take(&mut self.session.out);
        let mut list = Vec::new();
        if self.options.version.is_v5() && self.channels.abandons.load(Ordering::Relaxed) {
            Property::SessionExpiry(ABANDONED_EXPIRY_SECS).write(&mut list);
        }
        Disconnect { reason: Reason::Success, properties: Properties::trusted(&list) }
            .encode(self.options.version, &mut last);
        // Closing a socket with unread input would reset it, and the broker could lose the last acknowledgements.
        let leave = async {
            writer.write_all(&last).await?;
            writer.flush().await?;
            tokio::io::copy(&mut reader, &mut tokio::io::sink()).await
        };
        let _ = timeout(Duration::from_millis(CLOSE_MS / 2), leave).await;
        Ok(())
    }

    fn receive(&mut self, input: &mut Vec<u8>) -> Result<(), End> {
        let used = self.session.receive(input, self.now(), Clock::epoch())?;
        input.drain(..used);
        if input.is_empty() {
            input.shrink_to(4 * READ_BYTES);
        }
        Ok(())
    }

    fn advance(&mut self) -> Result<(), End> {
        if self.drained.take_if(|reply| reply.is_closed()).is_some() {
            self.session.drain.cancel();
        }
        self.session.advance(self.now(), Clock::epoch())?;
        if self.session.has_drained()
            && let Some(reply) = self.drained.take()
        {
            let _ = reply.send(());
        }
        if let Some(grants) = self.session.take_grants() {
            self.channels.status.send_replace(Status::Connected(grants));
        }
        if self.session.out.is_empty()
            && let Some(outcomes) = self.session.outgoing.finish()
        {
            self.answer(outcomes);
        }
        self.feed_consumer();
        Ok(())
    }

    fn answer(&mut self, outcomes: Outcomes) {
        if let Some(reply) = self.reply.take() {
            // The receiver is gone if the caller has given up.
            let _ = reply.send(outcomes);
        }
    }

    fn feed_consumer(&mut self) {
        if let Some(messages) = self.session.incoming.take() {
            self.consuming = Some(match self.consumer.clone() {
                Some(consumer) => consumer.consume(messages),
                None => Box::pin(async {}),
            });
        }
    }

    fn disconnected(&mut self, (End::ByBroker(why) | End::Other(why)): &End) {
        let why = format!("{}: {why}", self.server.address);
        let outcomes = self.session.outgoing.abort(&why);
        self.session.incoming.disconnected();
        self.channels.status.send_replace(Status::Down(why));
        self.answer(outcomes);
    }
}

/// Connects, sends the CONNECT, and reads until the first packet is complete or invalid.
async fn greet(server: Server, options: Options) -> Result<(Box<dyn AsyncStream>, Vec<u8>), String> {
    let greeting = async {
        let mut stream = server.encrypt(server.connect().await?).await?;
        let (mut connect, mut input) = (Vec::new(), Vec::new());
        options.encode_connect(&mut connect);
        stream.write_all(&connect).await.and(stream.flush().await).map_err(|why| why.to_string())?;
        while mqtt::frame_of(options.version, &input, CONNACK_BYTES_MAX) == Ok(None) {
            if stream.read_buf(&mut input).await.map_err(|why| why.to_string())? == 0 {
                return Err("the broker has closed the connection without a CONNACK".into());
            }
        }
        Ok((stream, input))
    };
    server.limits.connecting(greeting).await
}

/// Writes some bytes. Without any it flushes the buffer of TLS, and ends only with an error.
async fn write(writer: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> std::io::Result<usize> {
    if bytes.is_empty() {
        writer.flush().await?;
        return pending().await;
    }
    writer.write(bytes).await
}

/// Waits until the future ends, and removes it. Without one it waits for ever.
async fn finish(slot: &mut Option<Consuming>) {
    poll_fn(|cx| slot.as_mut().map_or(Poll::Pending, |future| future.as_mut().poll(cx))).await;
    *slot = None;
}
