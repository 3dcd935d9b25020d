//! One bridge. Its queue, forwarder and connection have different lifetimes, so a stop, reload or unload loses no queued
//! message.

use futures_util::future::OptionFuture;

use super::forwarder::{Forwarder, ForwarderRegistration};
use super::link::{BridgeConnection, BridgeServices};
use super::setup::BridgeSetup;
use super::status::{BridgeChange, BridgeStatus, BridgeSubscription};
use crate::delivery::Queue;

pub(super) struct Bridge {
    setup: BridgeSetup,
    services: BridgeServices,
    /// The queue of outgoing messages. It exists from the first start of the bridge on.
    pub queue: Option<Queue>,
    /// The forwarder exists from a start of the bridge until the plugin is unloaded.
    pub forwarder: Option<ForwarderRegistration>,
    /// The connection to the remote broker. It exists from a start of the bridge until its stop.
    pub link: Option<BridgeConnection>,
}

impl Bridge {
    pub fn new(setup: BridgeSetup, services: BridgeServices) -> Bridge {
        setup.warn_of_old_queue();
        Bridge { setup, services, queue: None, forwarder: None, link: None }
    }

    pub async fn configure(&mut self, setup: BridgeSetup) {
        let starts = setup.starts_itself || self.link.is_some();
        self.stop().await;
        self.setup = setup;
        if !starts {
            self.replace_forwarder().await;
        } else if let Err(why) = self.start().await {
            self.services.set_alarm(&self.setup.name, Some(&why));
        }
    }

    async fn start(&mut self) -> Result<(), String> {
        let sink = self.link.get_or_insert_with(|| BridgeConnection::open(&self.setup, &self.services)).sink.clone();
        let queue =
            self.services.delivery.open(&format!("bridge:{}", self.setup.name), self.setup.queue.clone(), sink)?;
        self.queue = Some(queue);
        self.replace_forwarder().await;
        Ok(())
    }

    async fn replace_forwarder(&mut self) {
        if let Some(queue) = self.queue.clone().filter(|_| self.forwarder.is_some() || self.link.is_some()) {
            let forwarder = Forwarder::new(&self.setup, queue, self.services.counters.clone());
            ForwarderRegistration::replace_forwarder(&mut self.forwarder, &self.services.node, forwarder).await;
        }
    }

    async fn stop(&mut self) {
        if let Some(link) = self.link.take() {
            link.close().await;
            self.services.set_alarm(&self.setup.name, None);
        }
    }

    pub async fn unload(&mut self) {
        self.forwarder = None;
        self.stop().await;
    }

    pub async fn apply_change(&mut self, change: &BridgeChange) -> Result<(), String> {
        match change {
            BridgeChange::Start => self.start().await?,
            BridgeChange::Stop => self.stop().await,
            BridgeChange::AddForward(filter) => self.setup.add_forward(filter)?,
            BridgeChange::DeleteForward(filter) => self.setup.forwards.retain(|other| other != filter),
            BridgeChange::AddSubscription(added) => self.setup.add_subscription(&added.topic, added.qos)?,
            BridgeChange::DeleteSubscription(filter) => _ = self.setup.subscriptions.remove(filter),
            BridgeChange::ResendDeadLetters => {
                _ = OptionFuture::from(self.queue.as_ref().map(Queue::resend_dead_letters)).await.transpose()?
            }
            BridgeChange::DeleteDeadLetters => {
                _ = OptionFuture::from(self.queue.as_ref().map(Queue::delete_dead_letters)).await.transpose()?
            }
        }
        match (change, &self.link) {
            (BridgeChange::AddForward(_) | BridgeChange::DeleteForward(_), _) => self.replace_forwarder().await,
            (BridgeChange::AddSubscription(_) | BridgeChange::DeleteSubscription(_), Some(link)) => {
                link.subscribe(&self.setup.subscriptions)
            }
            _ => {}
        }
        Ok(())
    }

    pub fn status(&self) -> BridgeStatus {
        let (status, error) = self.link.as_ref().map(BridgeConnection::state).unwrap_or_default();
        let subscriptions = self.setup.subscriptions.iter();
        BridgeStatus {
            node: self.services.node.name().to_owned(),
            name: self.setup.name.clone(),
            address: self.setup.address.clone(),
            status,
            error,
            forwards: self.setup.forwards.clone(),
            subscriptions: subscriptions
                .map(|(topic, options)| BridgeSubscription { topic: topic.clone(), qos: options.qos as u8 })
                .collect(),
            echoes: self.link.as_ref().and_then(|link| link.sink.own_echoes.as_ref()?.returns_own_messages()),
            queue: self.queue.as_ref().map(Queue::metrics).unwrap_or_default(),
        }
    }
}
