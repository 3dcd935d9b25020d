//! The thread of a gateway. Its loop waits for events, runs one iteration of the driver, and then wakes the shards once.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use mio::{Events, Poll, Registry, Token, Waker};
use mqtt::Now;
use node::Node;
use platform::allocator::{RELEASE_EVERY, release_free_memory};
use platform::inbox::{Inbox, Sender, defer_wake_ups, inbox};
use tokio::sync::{oneshot, watch};

use crate::pipes::Pipes;

/// The token of wake-ups, which a driver ignores.
pub const WAKE: Token = Token(usize::MAX);

/// The sockets of a gateway, and the state machine between those sockets and the broker sessions.
pub trait Driver: Send + 'static {
    /// The state that other threads can query.
    type Machine;

    fn machine(&mut self) -> &mut Self::Machine;

    fn pipes(&mut self) -> &mut Pipes;

    /// Handles a limited amount of input, the broker's events and the timers, and writes. Returns whether more input is
    /// waiting.
    fn run_turn(&mut self, events: &Events, registry: &Registry, now: Now) -> bool;

    /// The time at which the driver must run again if no event arrives.
    fn wake_at(&self) -> Option<Now>;

    /// Ends all sessions, and tells their clients.
    fn stop(&mut self, now: Now);
}

enum Command<M> {
    Ask(Query<M>),
    /// The query runs after the last input.
    Stop(Query<M>),
}

type Query<M> = Box<dyn FnOnce(&mut M) + Send>;

/// The handle of a running gateway thread. The gateway stops when the handle is dropped.
pub struct GatewayHandle<M> {
    commands: Sender<Command<M>>,
    /// Signals the end of the thread, which drops the receiver after it has closed its sockets.
    alive: watch::Sender<()>,
}

impl<M> GatewayHandle<M> {
    /// Runs a query on the thread of the gateway; `None` if the thread has stopped.
    pub async fn ask<T: Send + 'static>(&self, query: impl FnOnce(&mut M) -> T + Send + 'static) -> Option<T> {
        let (reply, answer) = oneshot::channel();
        self.commands.send(Command::Ask(Box::new(move |machine| drop(reply.send(query(machine))))));
        tokio::select! {
            answer = answer => answer.ok(),
            () = self.alive.closed() => None,
        }
    }

    /// Ends the sessions, and waits until the thread has closed its sockets.
    pub async fn stop(&self) {
        self.stop_and_ask(|_| ()).await;
    }

    /// The same, with a query of the last state.
    pub async fn stop_and_ask<T: Send + 'static>(&self, query: impl FnOnce(&mut M) -> T + Send + 'static) -> Option<T> {
        let (reply, mut answer) = oneshot::channel();
        self.commands.send(Command::Stop(Box::new(move |machine| drop(reply.send(query(machine))))));
        self.alive.closed().await;
        answer.try_recv().ok()
    }
}

impl<M> Drop for GatewayHandle<M> {
    fn drop(&mut self) {
        self.commands.send(Command::Stop(Box::new(|_| ())));
    }
}

/// Starts the thread for the driver that `prepare` creates. `listener` may be any listener of the gateway, as all have the
/// same zone.
pub fn start<D: Driver>(
    name: &str,
    node: Arc<Node>,
    listener: Arc<node::listeners::GatewayListener>,
    prepare: impl FnOnce(&Registry, Pipes) -> io::Result<D>,
) -> io::Result<GatewayHandle<D::Machine>> {
    let poll = Poll::new()?;
    let waker = Arc::new(Waker::new(poll.registry(), WAKE)?);
    let driver = prepare(poll.registry(), Pipes::new(node.clone(), listener, Box::new(waker.clone())))?;
    let ((commands, received), (alive, held)) = (inbox(Box::new(waker)), watch::channel(()));
    std::thread::Builder::new().name(name.into()).spawn(move || {
        run(driver, poll, &received, &node);
        drop(held);
        release_free_memory();
    })?;
    Ok(GatewayHandle { commands, alive })
}

fn run<D: Driver>(mut driver: D, mut poll: Poll, inbox: &Inbox<Command<D::Machine>>, node: &Node) {
    let (mut events, mut commands) = (Events::with_capacity(1024), Vec::new());
    let (mut has_more, mut is_stopping) = (true, false);
    let (mut now, mut release_at) = (Now(0), Now(0));
    while !is_stopping {
        let due = driver.wake_at().map_or(release_at, |at| at.min(release_at));
        let wait = if has_more || !driver.pipes().may_sleep() { 0 } else { due.since(now) };
        // Only a signal makes a valid poll fail, and then there are no events.
        let _ = poll.poll(&mut events, Some(Duration::from_millis(wait)));
        let began = Instant::now();
        now = node.now();
        inbox.take(&mut commands);
        is_stopping = commands.iter().any(|command| matches!(command, Command::Stop(_)));
        let turn = AssertUnwindSafe(|| {
            driver.pipes().begin_iteration();
            has_more = driver.run_turn(&events, poll.registry(), now);
            for command in commands.drain(..) {
                match command {
                    Command::Ask(query) => query(driver.machine()),
                    Command::Stop(query) => {
                        driver.stop(now);
                        query(driver.machine());
                    }
                }
            }
        });
        let mut has_panicked = false;
        defer_wake_ups(|| has_panicked = catch_unwind(turn).is_err());
        if has_panicked {
            // One device must not bring down the node and its MQTT clients. The panic has been logged.
            tracing::error!("a gateway has failed and goes on; reload its plugin if this repeats");
            commands.clear();
            has_more = true;
            std::thread::sleep(Duration::from_millis(10));
        }
        if now >= release_at {
            release_free_memory();
            release_at = now.plus(RELEASE_EVERY.as_millis() as u64);
        }
        match driver.pipes().end_iteration(now) {
            // Yield, so that a shard on the same processor can empty the pipes.
            _ if has_more => std::thread::yield_now(),
            Some(interval) => std::thread::sleep(interval.saturating_sub(began.elapsed())),
            None => {}
        }
    }
}
