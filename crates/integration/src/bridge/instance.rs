//! One bridge. Its three parts have different lifetimes, so that a stop, a reload or an unload loses no queued message.

use futures_util::future::OptionFuture;

use super::forwarder::{Forwarder, Forwarding};
use super::link::{Link, Services};
use super::setup::Setup;
use super::status::{BridgeStatus, BridgeSubscription, Change};
use crate::delivery::Queue;

pub(super) struct Bridge {
    setup: Setup,
    services: Services,
    /// From the first start on.
    pub queue: Option<Queue>,
    /// From a start until the plugin is unloaded.
    pub forwarder: Option<Forwarding>,
    /// From a start until a stop.
    pub link: Option<Link>,
}

impl Bridge {
    pub fn new(setup: Setup, services: Services) -> Bridge {
        setup.warn_of_old_queue();
        Bridge { setup, services, queue: None, forwarder: None, link: None }
    }

    pub async fn configure(&mut self, setup: Setup) {
        let starts = setup.starts_itself || self.link.is_some();
        self.stop().await;
        self.setup = setup;
        if !starts {
            self.renew_forwarder().await;
        } else if let Err(why) = self.start().await {
            self.services.set_alarm(&self.setup.name, Some(&why));
        }
    }

    async fn start(&mut self) -> Result<(), String> {
        let sink = self.link.get_or_insert_with(|| Link::open(&self.setup, &self.services)).sink.clone();
        let queue = self.services.delivery.open(
            &format!("bridge:{}", self.setup.name),
            self.setup.queue.clone(),
            sink,
        )?;
        self.queue = Some(queue);
        self.renew_forwarder().await;
        Ok(())
    }

    async fn renew_forwarder(&mut self) {
        if let Some(queue) = self.queue.clone().filter(|_| self.forwarder.is_some() || self.link.is_some()) {
            let forwarder = Forwarder::new(&self.setup, queue, self.services.counters.clone());
            Forwarding::renew(&mut self.forwarder, &self.services.node, forwarder).await;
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

    pub async fn change(&mut self, change: &Change) -> Result<(), String> {
        match change {
            Change::Start => self.start().await?,
            Change::Stop => self.stop().await,
            Change::AddForward(filter) => self.setup.add_forward(filter)?,
            Change::DeleteForward(filter) => self.setup.forwards.retain(|other| other != filter),
            Change::AddSubscription(added) => self.setup.add_subscription(&added.topic, added.qos)?,
            Change::DeleteSubscription(filter) => _ = self.setup.subscriptions.remove(filter),
            Change::ResendDeadLetters => {
                _ = OptionFuture::from(self.queue.as_ref().map(Queue::resend_dead_letters))
                    .await
                    .transpose()?
            }
            Change::DeleteDeadLetters => {
                _ = OptionFuture::from(self.queue.as_ref().map(Queue::delete_dead_letters))
                    .await
                    .transpose()?
            }
        }
        match (change, &self.link) {
            (Change::AddForward(_) | Change::DeleteForward(_), _) => self.renew_forwarder().await,
            (Change::AddSubscription(_) | Change::DeleteSubscription(_), Some(link)) => {
                link.subscribe(&self.setup.subscriptions)
            }
            _ => {}
        }
        Ok(())
    }

    pub fn status(&self) -> BridgeStatus {
        let (status, error) = self.link.as_ref().map(Link::state).unwrap_or_default();
        let subscriptions = self.setup.subscriptions.iter();
        BridgeStatus {
            node: self.services.node.name.clone(),
            name: self.setup.name.clone(),
            address: self.setup.address.clone(),
            status,
            error,
            forwards: self.setup.forwards.clone(),
            subscriptions: subscriptions
                .map(|(topic, options)| BridgeSubscription { topic: topic.clone(), qos: options.qos as u8 })
                .collect(),
            echoes: self.link.as_ref().and_then(|link| link.sink.own_echoes.as_ref()?.broker_echoes()),
            queue: self.queue.as_ref().map(Queue::metrics).unwrap_or_default(),
        }
    }
}
