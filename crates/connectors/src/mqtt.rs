//! A client of another MQTT broker, for 3.1, 3.1.1 and 5.0. It stays connected, and reports an outcome for each message. It has no
//! queue: the caller repeats a message that has failed.
//!
//! `session.rs`, `incoming.rs` and `outgoing.rs` implement the protocol without sockets or a clock. `driver.rs` does the
//! I/O.

mod denials;
mod drain;
mod driver;
mod identifiers;
mod incoming;
mod options;
mod outgoing;
mod pace;
mod session;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use mqtt::Message;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot, watch};

use crate::Server;
use driver::{Channels, Driver, Signals};
pub use driver::{Consumer, Status};
pub use identifiers::IDENTIFIED_LEVELS_MAX;
use options::DesiredSubscriptions;
pub use options::{BridgeOptions, Options, Subscriptions};
pub use outgoing::PublishError;

const CLOSED: &str = "the connection was closed by this node";

/// The handle of an MQTT client. It connects at the first call that needs a connection. Dropping it disconnects.
pub struct Client {
    unstarted: Mutex<Option<Box<Driver>>>,
    jobs: mpsc::Sender<driver::PublishJob>,
    drains: mpsc::Sender<oneshot::Sender<()>>,
    /// The desired subscriptions; `None` tells the client's task to stop.
    wanted: watch::Sender<Option<DesiredSubscriptions>>,
    signals: Arc<Signals>,
    status: watch::Receiver<Status>,
    /// True until the next attempt to connect has ended, if a message may have ended the last connection. That is no outage.
    is_returning: watch::Receiver<bool>,
}

impl Client {
    /// Creates a client. Without a consumer, messages from the broker are acknowledged and dropped.
    pub fn new(server: Server, options: Options, consumer: Option<Arc<dyn Consumer>>) -> Client {
        let (jobs, job_queue) = mpsc::channel(1);
        let (drains, drain_queue) = mpsc::channel(1);
        let (wanted, wishes) = watch::channel(Some(DesiredSubscriptions::default()));
        let (reports, status) = watch::channel(Status::Connecting);
        let (returns, is_returning) = watch::channel(false);
        let signals = Arc::<Signals>::default();
        let channels = Channels {
            jobs: job_queue,
            drains: drain_queue,
            wanted: wishes,
            signals: signals.clone(),
            status: reports,
            is_returning: returns,
        };
        let driver = Box::new(Driver::new(server, options, consumer, channels));
        Client { unstarted: Mutex::new(Some(driver)), jobs, drains, wanted, signals, status, is_returning }
    }

    pub fn status(&self) -> watch::Receiver<Status> {
        self.status.clone()
    }

    /// Returns the number of connections that brokers have accepted so far.
    pub fn connection_count(&self) -> u64 {
        self.signals.connections.load(Ordering::Relaxed)
    }

    /// Replaces the subscriptions. The client subscribes again on each connection, before it sends any message.
    pub fn subscribe(&self, all: Subscriptions) {
        self.update_desired_state(|wanted| wanted.subscriptions = all);
    }

    /// Sets the filters that an earlier client may have subscribed in the same session. Unwanted ones are unsubscribed.
    pub fn set_former_filters(&self, filters: BTreeSet<String>) {
        self.update_desired_state(|wanted| wanted.former = filters);
    }

    /// The same for filters that were subscribed with other options. A wanted one is unsubscribed and subscribed again, as
    /// Mosquitto changes only the QoS of an existing subscription.
    pub fn set_outdated_filters(&self, filters: BTreeSet<String>) {
        self.update_desired_state(|wanted| (wanted.former, wanted.are_former_outdated) = (filters, true));
    }

    /// Sets whether the client unsubscribes a filter that it does not know when a message arrives through that filter.
    pub fn set_removes_unknown_filters(&self, removes: bool) {
        if self.wanted.borrow().as_ref().is_some_and(|wanted| wanted.removes_strays != removes) {
            self.update_desired_state(|wanted| wanted.removes_strays = removes);
        }
    }

    fn update_desired_state(&self, change: impl FnOnce(&mut DesiredSubscriptions)) {
        self.wanted.send_modify(|wanted| _ = wanted.as_mut().map(change));
    }

    /// Makes an MQTT 5.0 session expire one minute after [`Client::close`], unless another client resumes it.
    pub fn abandon_session(&self) {
        self.signals.abandons.store(true, Ordering::Relaxed);
    }

    /// Starts the client if necessary, waits for its first connection attempt, and returns the current state.
    pub async fn wait_connected(&self) -> Result<(), String> {
        if let Some(driver) = self.unstarted.lock().take() {
            platform::task::spawn(driver.run());
        }
        drop(self.is_returning.clone().wait_for(|is_returning| !is_returning).await);
        match self.status().wait_for(|status| *status != Status::Connecting).await.as_deref() {
            Ok(Status::Connected(_)) => Ok(()),
            Ok(Status::Down(why)) => Err(why.clone()),
            _ => Err(CLOSED.into()),
        }
    }

    /// Like [`Client::wait_connected`], but a disconnected client skips its back-off and retries immediately.
    pub async fn check_connection(&self) -> Result<(), String> {
        let mut status = self.status();
        if matches!(*status.borrow_and_update(), Status::Down(_)) {
            self.signals.hurry.notify_one();
            let _ = status.changed().await;
        }
        self.wait_connected().await
    }

    /// Sends messages in order. A QoS 0 message succeeds when it is written, others when the broker has acknowledged them.
    pub async fn publish(&self, messages: Vec<Message>) -> Vec<Result<(), PublishError>> {
        let (count, (reply, outcomes)) = (messages.len(), oneshot::channel());
        if self.wait_connected().await.is_ok()
            && self.jobs.send((messages, reply)).await.is_ok()
            && let Ok(outcomes) = outcomes.await
        {
            return outcomes;
        }
        let why = self.wait_connected().await.err().unwrap_or_else(|| "the connection has ended".into());
        vec![Err(PublishError::Failed(why)); count]
    }

    /// Returns when the consumer has received all messages that the broker now holds for this client, or when the client
    /// ends. The client detects this by a ping during which no QoS 1 or 2 message arrives.
    pub async fn wait_drained(&self) {
        let (reply, done) = oneshot::channel();
        if self.drains.send(reply).await.is_ok() {
            let _ = done.await;
        }
    }

    /// Gives the exchanges in flight a short time to finish, then disconnects and waits until the client has stopped.
    pub async fn close(&self) {
        self.unstarted.lock().take();
        self.wanted.send_replace(None);
        self.jobs.closed().await;
    }
}
