//! Publishes the messages of the other broker in this cluster, without the echoes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use cluster::NodeName;
use connectors::mqtt::Consumer;
use futures_util::future::join_all;
use mqtt::{Message, MessageRef};
use node::control::message::ControlCommand;
use node::{Node, Publisher};
use parking_lot::Mutex;
use serde_json::json;

use super::status::Counters;
use crate::delivery::BoxFuture;
use crate::sinks::mqtt::echoes::{Claim, Listener};
use crate::sinks::mqtt::mark;
use crate::sinks::mqtt::own_echoes::{OwnEchoes, echo_of};
use crate::sinks::mqtt::target::Mountpoint;
use crate::source::{publish_safely, publishable};

const ANNOUNCE_EVERY: Duration = Duration::from_secs(2);
const PEER_LIMIT: Duration = Duration::from_secs(3);
/// A peer is not asked for echoes for so long after it had no sink for the broker, and after it was silent.
const SKIP_IDLE: Duration = Duration::from_millis(100);
const SKIP_SILENT: Duration = Duration::from_secs(10);

pub(crate) struct Receiver {
    name: String,
    broker: u64,
    mountpoint: Mountpoint,
    node: Arc<Node>,
    publisher: Publisher,
    counters: Arc<Counters>,
    listener: Mutex<Listener>,
    own_echoes: Option<Arc<OwnEchoes>>,
    /// The running peers, each with the time from which it is asked.
    peers: Mutex<BTreeMap<String, Instant>>,
}

impl Receiver {
    pub fn new(
        name: &str,
        broker: u64,
        mountpoint: &Mountpoint,
        listener: String,
        node: &Arc<Node>,
        counters: Arc<Counters>,
    ) -> Receiver {
        Receiver {
            name: name.to_owned(),
            broker,
            mountpoint: mountpoint.clone(),
            node: node.clone(),
            publisher: node.publisher(),
            counters,
            listener: Mutex::new(Listener { name: listener, filters: Vec::new() }),
            own_echoes: None,
            peers: Mutex::default(),
        }
    }

    pub fn with_own_echoes(self, own_echoes: Option<Arc<OwnEchoes>>) -> Receiver {
        Receiver { own_echoes, ..self }
    }

    /// This node expects echoes for these filters at once, and the peers after the next announcement.
    pub fn listen(&self, filters: Vec<String>) {
        self.listener.lock().filters = filters;
        self.claim(&[]).answer();
    }

    fn claim(&self, messages: &[Message]) -> Claim {
        let listener = self.listener.lock().clone();
        Claim {
            broker: self.broker,
            echoes: messages.iter().map(|message| listener.echo_of(&message.view())).collect(),
            listener,
        }
    }

    /// Tells all nodes the filters. They forget them without the next announcement.
    pub async fn announce(&self) {
        let claim = self.claim(&[]);
        claim.answer();
        let is_needed =
            !claim.listener.filters.is_empty() && self.node.shared.has_peers.load(Ordering::Relaxed);
        let running = if is_needed { self.node.status().await.running_nodes } else { Vec::new() };
        self.peers.lock().retain(|peer, _| running.contains(peer));
        join_all(running.iter().filter(|peer| **peer != self.node.name).map(|peer| self.ask(peer, &claim)))
            .await;
    }

    pub async fn keep_announced(self: Arc<Self>) {
        loop {
            self.announce().await;
            tokio::time::sleep(ANNOUNCE_EVERY).await;
        }
    }

    /// `admin/src/api/bridges.rs` answers this query.
    async fn ask(&self, peer: &str, claim: &Claim) -> Option<Vec<bool>> {
        let (name, body) =
            (NodeName::parse(peer).ok()?, json!({"BridgeEchoes": claim}).to_string().into_bytes());
        let asked =
            self.node.control.ask(|reply| ControlCommand::AskMember { name, body, limit: PEER_LIMIT, reply });
        let answer: Option<Option<_>> =
            asked.await.ok()?.ok().and_then(|body| serde_json::from_slice(&body).ok());
        let skip = match answer {
            Some(Some(_)) => Duration::ZERO,
            Some(None) => SKIP_IDLE,
            None => SKIP_SILENT,
        };
        self.peers.lock().insert(peer.to_owned(), Instant::now() + skip);
        answer?
    }

    /// Asks one node after the other, so that an echo uses up only one of several equal expectations.
    pub async fn drop_echoes(&self, messages: &mut Vec<Message>) {
        let remove = |messages: &mut Vec<Message>, answer: Option<Vec<bool>>| {
            let (before, mut is_echo) = (messages.len(), answer.into_iter().flatten());
            messages.retain(|_| is_echo.next() != Some(true));
            self.counters.looped.fetch_add((before - messages.len()) as u64, Ordering::Relaxed);
        };
        let claim_own = |own: &Arc<OwnEchoes>| {
            let all = messages.iter().zip(self.claim(messages).echoes);
            all.map(|(message, fingerprint)| own.claim(echo_of(message, fingerprint))).collect()
        };
        let answer = self.own_echoes.as_ref().map(claim_own);
        remove(messages, answer);
        let answer = self.claim(messages).answer();
        remove(messages, answer);
        let peers = self.peers.lock().clone();
        for (peer, from) in peers {
            if !messages.is_empty() && from <= Instant::now() {
                let answer = self.ask(&peer, &self.claim(messages)).await;
                remove(messages, answer);
            }
        }
    }

    /// The log gets ever fewer of them.
    fn count_failed(&self, why: &str) {
        let total = self.counters.failed.fetch_add(1, Ordering::Relaxed) + 1;
        if total.is_power_of_two() {
            tracing::error!(bridge = self.name, why, total, "a bridge drops a message");
        }
    }

    pub fn mount_and_mark(&self, message: &MessageRef<'_>) -> Result<Message, &'static str> {
        let topic =
            &self.mountpoint.mount(message.topic).ok_or("the mount point makes the topic too long")?;
        let publisher = mark::publisher(self.broker, &self.name, message.topic);
        Ok(MessageRef { topic, publisher: publisher.as_bytes(), ..*message }.to_message())
    }
}

impl Consumer for Receiver {
    fn consume(self: Arc<Self>, mut messages: Vec<Message>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            self.drop_echoes(&mut messages).await;
            let report = |why| self.count_failed(why);
            let messages: Vec<_> = messages
                .into_iter()
                .filter_map(|message| self.mount_and_mark(&message.view()).map_err(report).ok())
                .collect();
            let messages = publishable(&self.node, &messages, |why| self.count_failed(&why));
            publish_safely(&self.node, &self.publisher, &messages).await;
            self.counters.published.fetch_add(messages.len() as u64, Ordering::Relaxed);
        })
    }
}
