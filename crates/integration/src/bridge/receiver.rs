//! Publishes the messages from the remote broker in this cluster. Drops echoes, which are messages that this cluster sent,
//! unless they complete a round trip.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use cluster::NodeName;
use connectors::mqtt::Consumer;
use futures_util::future::join_all;
use mqtt::{Message, MessageRef, Version};
use node::{Node, Publisher};
use parking_lot::Mutex;
use serde_json::json;

use super::status::Counters;
use super::topics::TopicMap;
use crate::delivery::BoxFuture;
use crate::sinks::mqtt::echoes::{EchoListener, EchoQuery};
use crate::sinks::mqtt::mark;
use crate::sinks::mqtt::own_echoes::{OwnEchoes, own_echo_hash};
use crate::sinks::mqtt::target::Mountpoint;
use crate::source::{filter_publishable, publish_from_source};

const ANNOUNCE_EVERY: Duration = Duration::from_secs(2);
const PEER_LIMIT: Duration = Duration::from_secs(3);
/// Time for which a peer is left out of echo queries: after it reported no sink for this broker, or did not answer.
const SKIP_IDLE: Duration = Duration::from_millis(100);
const SKIP_SILENT: Duration = Duration::from_secs(10);

pub(crate) struct BridgeReceiver {
    name: String,
    broker: u64,
    mountpoint: Mountpoint,
    topics: TopicMap,
    outgoing: Mutex<TopicMap>,
    node: Arc<Node>,
    publisher: Publisher,
    counters: Arc<Counters>,
    listener: Mutex<EchoListener>,
    own_echoes: Option<Arc<OwnEchoes>>,
    /// The running peers, each with the earliest time of the next query for echoes (own messages that came back).
    peers: Mutex<BTreeMap<String, Instant>>,
}

impl BridgeReceiver {
    pub fn new(
        name: &str,
        broker: u64,
        mountpoint: &Mountpoint,
        listener: String,
        node: &Arc<Node>,
        counters: Arc<Counters>,
    ) -> BridgeReceiver {
        BridgeReceiver {
            name: name.to_owned(),
            broker,
            mountpoint: mountpoint.clone(),
            topics: TopicMap::default(),
            outgoing: Mutex::default(),
            node: node.clone(),
            publisher: node.publisher(),
            counters,
            listener: Mutex::new(EchoListener { name: listener, filters: Vec::new(), reads_properties: false }),
            own_echoes: None,
            peers: Mutex::default(),
        }
    }

    pub fn with_own_echoes(self, own_echoes: Option<Arc<OwnEchoes>>) -> BridgeReceiver {
        BridgeReceiver { own_echoes, ..self }
    }

    pub fn with_version(mut self, version: Version) -> BridgeReceiver {
        self.listener.get_mut().reads_properties = version.is_v5();
        self
    }

    pub(super) fn with_topics(self, topics: TopicMap) -> BridgeReceiver {
        BridgeReceiver { topics, ..self }
    }

    pub(super) fn set_outgoing(&self, outgoing: TopicMap) {
        *self.outgoing.lock() = outgoing;
    }

    /// Sets the filters through which sent messages may come back. Peers use them after the next announcement.
    pub fn set_echo_filters(&self, filters: Vec<String>) {
        self.listener.lock().filters = filters;
        self.build_echo_query(&[]).answer();
    }

    /// True if a subscription matches this topic of the remote broker.
    pub(super) fn hears(&self, topic: &str) -> bool {
        self.listener.lock().receiver_name(topic).is_some()
    }

    fn build_echo_query(&self, messages: &[Message]) -> EchoQuery {
        let listener = self.listener.lock().clone();
        EchoQuery {
            broker: self.broker,
            echoes: messages.iter().map(|message| listener.echo_hash(&message.view(), self.broker)).collect(),
            listener,
        }
    }

    /// Announces the subscribed filters to all nodes. The nodes forget the filters unless the announcement is repeated.
    pub async fn announce_filters(&self) {
        let claim = self.build_echo_query(&[]);
        claim.answer();
        let is_needed = !claim.listener.filters.is_empty() && self.node.has_peers();
        let running = if is_needed { self.node.cluster_status().await.running_nodes } else { Vec::new() };
        self.peers.lock().retain(|peer, _| running.contains(peer));
        join_all(
            running.iter().filter(|peer| **peer != self.node.name()).map(|peer| self.ask_peer_for_echoes(peer, &claim)),
        )
        .await;
    }

    pub async fn announce_periodically(self: Arc<Self>) {
        loop {
            self.announce_filters().await;
            tokio::time::sleep(ANNOUNCE_EVERY).await;
        }
    }

    /// Asks a peer which of the received messages it has sent itself (echoes). `admin/src/api/bridges.rs` answers.
    async fn ask_peer_for_echoes(&self, peer: &str, claim: &EchoQuery) -> Option<Vec<bool>> {
        let (name, body) = (NodeName::parse(peer).ok()?, json!({"BridgeEchoes": claim}).to_string().into_bytes());
        let asked = self.node.ask_member(name, body, PEER_LIMIT);
        let answer: Option<Option<_>> = asked.await.ok()?.ok().and_then(|body| serde_json::from_slice(&body).ok());
        let skip = match answer {
            Some(Some(_)) => Duration::ZERO,
            Some(None) => SKIP_IDLE,
            None => SKIP_SILENT,
        };
        self.peers.lock().insert(peer.to_owned(), Instant::now() + skip);
        answer?
    }

    /// Removes echoes: received messages that this cluster has sent itself. The nodes are asked one after another, so that
    /// one echo matches only one of several identical sent messages.
    /// Returns the removed messages with their positions.
    pub async fn drop_echoes(&self, messages: &mut Vec<Message>) -> BTreeMap<usize, Message> {
        let (count, mut echoes) = (messages.len(), BTreeMap::new());
        let mut remove = |messages: &mut Vec<Message>, answer: Option<Vec<bool>>| {
            let Some(answer) = answer.filter(|it| it.contains(&true)) else { return };
            let left = (0..count).filter(|at| !echoes.contains_key(at));
            let positions: Vec<_> = left.zip(&answer).filter_map(|(at, is_echo)| is_echo.then_some(at)).collect();
            let mut is_echo = answer.into_iter();
            echoes.extend(positions.into_iter().zip(messages.extract_if(.., |_| is_echo.next() == Some(true))));
        };
        let claim_own = |own: &Arc<OwnEchoes>| {
            let all = messages.iter().zip(self.build_echo_query(messages).echoes);
            all.map(|(message, fingerprint)| own.take_if_echo(own_echo_hash(message, fingerprint))).collect()
        };
        let answer = self.own_echoes.as_ref().map(claim_own);
        remove(messages, answer);
        let answer = self.build_echo_query(messages).answer();
        remove(messages, answer);
        let peers = self.peers.lock().clone();
        for (peer, from) in peers {
            if !messages.is_empty() && from <= Instant::now() {
                let answer = self.ask_peer_for_echoes(&peer, &self.build_echo_query(messages)).await;
                remove(messages, answer);
            }
        }
        echoes
    }

    /// Returns the local message of an echo that completes a round trip, and counts any other echo.
    fn keep_round_trip(&self, echo: &MessageRef<'_>) -> Option<Message> {
        let is_kept = |local: &Message| self.outgoing.lock().is_round_trip(echo.topic, local.view().topic);
        let kept = self.add_mountpoint_and_origin(echo).ok().filter(is_kept);
        self.counters.looped.fetch_add(kept.is_none().into(), Ordering::Relaxed);
        kept.map(|local| mark::as_returned(&local.view()))
    }

    /// Counts a dropped message. Logs it only when the total is a power of two.
    fn count_failed(&self, why: &str) {
        let total = self.counters.failed.fetch_add(1, Ordering::Relaxed) + 1;
        if total.is_power_of_two() {
            tracing::error!(bridge = self.name, why, total, "a bridge drops a message");
        }
    }

    pub fn add_mountpoint_and_origin(&self, message: &MessageRef<'_>) -> Result<Message, &'static str> {
        let topic = &match self.topics.map(message.topic) {
            Some((topic, _)) => topic.ok_or("the prefixes make the topic empty or too long")?,
            None => self.mountpoint.mount(message.topic).ok_or("the mount point makes the topic too long")?,
        };
        let publisher = mark::marked_publisher(self.broker, &self.name, message.topic);
        let mut buffer = Vec::new();
        let properties = self.outgoing.lock().request_properties(message, topic, &mut buffer);
        Ok(MessageRef { topic, properties, publisher: publisher.as_bytes(), ..*message }.to_message())
    }
}

impl Consumer for BridgeReceiver {
    fn consume(self: Arc<Self>, mut messages: Vec<Message>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let count = messages.len();
            let echoes = self.drop_echoes(&mut messages).await;
            let mut others = messages.into_iter();
            let local = |at| match echoes.get(&at) {
                Some(echo) => self.keep_round_trip(&echo.view()),
                None => {
                    self.add_mountpoint_and_origin(&others.next()?.view()).map_err(|why| self.count_failed(why)).ok()
                }
            };
            let messages: Vec<_> = (0..count).filter_map(local).collect();
            let messages = filter_publishable(&self.node, &messages, |why| self.count_failed(&why));
            let feeds = |tenant: &str| {
                let (own, prefix) = (format!("bridge.mqtt.{}.", self.name), mqtt::tenant::qualify(tenant, ""));
                self.node.settings().values.iter().any(|(key, value)| key.starts_with(&own) && value.contains(&prefix))
            };
            publish_from_source((&self.node, &self.publisher), &messages, feeds, |why| self.count_failed(&why)).await;
            self.counters.published.fetch_add(messages.len() as u64, Ordering::Relaxed);
        })
    }
}
