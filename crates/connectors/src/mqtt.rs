//! A client of another MQTT broker, for 3.1, 3.1.1 and 5.0. It stays connected, and reports an outcome for each message. It has no
//! queue: the caller repeats a message that has failed.
//!
//! `session.rs` and its two directions have the protocol, without sockets or a clock. `driver.rs` has the connection.

mod denials;
mod drain;
mod driver;
mod identifiers;
mod incoming;
mod options;
mod outgoing;
mod session;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use mqtt::Message;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, oneshot, watch};

use crate::Server;
use driver::{Channels, Driver};
pub use driver::{Consumer, Status};
pub use identifiers::IDENTIFIED_LEVELS_MAX;
use options::Wanted;
pub use options::{Options, Subscriptions};
pub use outgoing::PublishError;

const CLOSED: &str = "the connection was closed by this node";

/// The handle of a client. It connects at the first call that waits. Dropping it disconnects.
pub struct Client {
    unstarted: Mutex<Option<Box<Driver>>>,
    jobs: mpsc::Sender<driver::Job>,
    drains: mpsc::Sender<oneshot::Sender<()>>,
    /// `None` ends the client.
    wanted: watch::Sender<Option<Wanted>>,
    abandons: Arc<AtomicBool>,
    hurry: Arc<Notify>,
    status: watch::Receiver<Status>,
}

impl Client {
    /// Without a consumer, messages of the broker are acknowledged and dropped.
    pub fn new(server: Server, options: Options, consumer: Option<Arc<dyn Consumer>>) -> Client {
        let (jobs, job_queue) = mpsc::channel(1);
        let (drains, drain_queue) = mpsc::channel(1);
        let (wanted, wishes) = watch::channel(Some(Wanted::default()));
        let (reports, status) = watch::channel(Status::Connecting);
        let (hurry, abandons) = (Arc::new(Notify::new()), Arc::<AtomicBool>::default());
        let channels = Channels {
            jobs: job_queue,
            drains: drain_queue,
            wanted: wishes,
            abandons: abandons.clone(),
            hurry: hurry.clone(),
            status: reports,
        };
        let driver = Box::new(Driver::new(server, options, consumer, channels));
        Client { unstarted: Mutex::new(Some(driver)), jobs, drains, wanted, abandons, hurry, status }
    }

    pub fn status(&self) -> watch::Receiver<Status> {
        self.status.clone()
    }

    /// Replaces the subscriptions. They are made again on each connection, before any message is sent.
    pub fn subscribe(&self, all: Subscriptions) {
        self.change(|wanted| wanted.subscriptions = all);
    }

    /// Names filters that the session may have from an earlier client. The client unsubscribes the unwanted ones.
    pub fn set_former_filters(&self, filters: BTreeSet<String>) {
        self.change(|wanted| wanted.former = filters);
    }

    /// Decides whether a source unsubscribes an unknown filter when a message arrives through it.
    pub fn set_removes_strays(&self, removes: bool) {
        if self.wanted.borrow().as_ref().is_some_and(|wanted| wanted.removes_strays != removes) {
            self.change(|wanted| wanted.removes_strays = removes);
        }
    }

    fn change(&self, change: impl FnOnce(&mut Wanted)) {
        self.wanted.send_modify(|wanted| _ = wanted.as_mut().map(change));
    }

    /// Lets a session of 5.0 expire a minute after [`Client::close`], unless another client resumes it.
    pub fn abandon_session(&self) {
        self.abandons.store(true, Ordering::Relaxed);
    }

    /// Waits for the first attempt to connect, and returns the present state.
    pub async fn connected(&self) -> Result<(), String> {
        if let Some(driver) = self.unstarted.lock().take() {
            tokio::spawn(driver.run());
        }
        match self.status().wait_for(|status| *status != Status::Connecting).await.as_deref() {
            Ok(Status::Connected(_)) => Ok(()),
            Ok(Status::Down(why)) => Err(why.clone()),
            _ => Err(CLOSED.into()),
        }
    }

    /// The same, but a client without a connection makes its next attempt at once.
    pub async fn check(&self) -> Result<(), String> {
        let mut status = self.status();
        if matches!(*status.borrow_and_update(), Status::Down(_)) {
            self.hurry.notify_one();
            let _ = status.changed().await;
        }
        self.connected().await
    }

    /// Sends messages in their order. One of QoS 0 succeeds when it is written, any other when the broker has acknowledged it.
    pub async fn publish(&self, messages: Vec<Message>) -> Vec<Result<(), PublishError>> {
        let (count, (reply, outcomes)) = (messages.len(), oneshot::channel());
        if self.connected().await.is_ok()
            && self.jobs.send((messages, reply)).await.is_ok()
            && let Ok(outcomes) = outcomes.await
        {
            return outcomes;
        }
        let why = self.connected().await.err().unwrap_or_else(|| "the connection has ended".into());
        vec![Err(PublishError::Failed(why)); count]
    }

    /// Returns when the consumer has had all messages that the broker has for this client now, or when the client ends. It needs a
    /// connection, and a ping during which no message of QoS 1 or 2 arrives. A second call ends the first one.
    pub async fn drained(&self) {
        let (reply, done) = oneshot::channel();
        if self.drains.send(reply).await.is_ok() {
            let _ = done.await;
        }
    }

    /// Finishes the exchanges in flight for a short time, disconnects, and waits for that.
    pub async fn close(&self) {
        self.unstarted.lock().take();
        self.wanted.send_replace(None);
        self.jobs.closed().await;
    }
}
