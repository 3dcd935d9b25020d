//! A client of another MQTT broker, for 3.1, 3.1.1 and 5.0. It stays connected, and reports an outcome for each message. It has no
//! queue: the caller repeats a message that has failed.
//!
//! `session.rs` and its two directions have the protocol, without sockets or a clock. `driver.rs` has the connection.

mod driver;
mod incoming;
mod options;
mod outgoing;
mod session;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use mqtt::Message;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, oneshot, watch};

use crate::Server;
use driver::{Channels, Driver};
pub use driver::{Consumer, Status};
pub use options::{Options, Subscriptions};
pub use outgoing::PublishError;

const CLOSED: &str = "the connection was closed by this node";

/// The handle of a client. It connects at the first call that waits. Dropping it disconnects.
pub struct Client {
    unstarted: Mutex<Option<Box<Driver>>>,
    jobs: mpsc::Sender<driver::Job>,
    /// `None` ends the client.
    wanted: watch::Sender<Option<Subscriptions>>,
    hurry: Arc<Notify>,
    status: watch::Receiver<Status>,
}

impl Client {
    /// Without a consumer, messages of the broker are acknowledged and dropped.
    pub fn new(server: Server, options: Options, consumer: Option<Arc<dyn Consumer>>) -> Client {
        let (jobs, job_queue) = mpsc::channel(1);
        let (wanted, wishes) = watch::channel(Some(BTreeMap::new()));
        let (reports, status) = watch::channel(Status::Connecting);
        let hurry = Arc::new(Notify::new());
        let channels = Channels { jobs: job_queue, wanted: wishes, hurry: hurry.clone(), status: reports };
        let driver = Box::new(Driver::new(server, options, consumer, channels));
        Client { unstarted: Mutex::new(Some(driver)), jobs, wanted, hurry, status }
    }

    pub fn status(&self) -> watch::Receiver<Status> {
        self.status.clone()
    }

    /// Replaces the subscriptions. They are made again on each connection, before any message is sent.
    pub fn subscribe(&self, all: Subscriptions) {
        self.wanted.send_modify(|wanted| *wanted = wanted.as_ref().and(Some(all)));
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

    /// Finishes the exchanges in flight for a short time, disconnects, and waits for that.
    pub async fn close(&self) {
        self.unstarted.lock().take();
        self.wanted.send_replace(None);
        self.jobs.closed().await;
    }
}
