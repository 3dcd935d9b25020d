//! Publishes the messages from the remote broker in this cluster. Drops echoes, which are messages that this cluster sent,
//! unless they complete a round trip.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use connectors::mqtt::Consumer;
use futures_util::future::join_all;
use mqtt::{Message, MessageRef};
use parking_lot::Mutex;
use serde_json::json;

use super::echoes::{EchoListener, EchoQuery};
use super::mark;
use super::own_echoes::{OwnEchoes, own_echo_hash};
use super::target::Mountpoint;
use super::topics::TopicMap;
use crate::delivery::BoxFuture;
use crate::peers;
use crate::source::{RemoteMessages, SourceChannel};

const ANNOUNCE_EVERY: Duration = Duration::from_secs(2);
const PEER_LIMIT: Duration = Duration::from_secs(3);
/// Time for which a peer is left out of echo queries: after it reported no sink for this broker, or did not answer.
const SKIP_IDLE: Duration = Duration::from_millis(100);
const SKIP_SILENT: Duration = Duration::from_secs(10);

pub(crate) struct Receiver {
    pub channel: Arc<SourceChannel>,
    pub route: Route,
    /// The topics that a bridge sends.
    pub outgoing: Mutex<TopicMap>,
    listener: Mutex<EchoListener>,
    /// The running peers, each with the earliest time of the next query for echoes (own messages that came back).
    peers: Mutex<BTreeMap<String, Instant>>,
}

/// The way of the received messages.
#[derive(Clone, Default)]
pub(crate) struct Route {
    /// The name of the bridge, or the id of the resource.
    pub name: String,
    /// See [`super::target::Address::key`].
    pub broker: u64,
    pub mountpoint: Mountpoint,
    pub topics: TopicMap,
    pub own_echoes: Option<Arc<OwnEchoes>>,
    /// The name of the source and the address of its broker, if only rules get the messages.
    pub for_rules: Option<(String, String)>,
}

impl Receiver {
    pub fn new(channel: &Arc<SourceChannel>, route: Route, listener: String, is_v5: bool) -> Arc<Receiver> {
        let listener = Mutex::new(EchoListener { name: listener, filters: Vec::new(), reads_properties: is_v5 });
        Arc::new(Receiver {
            channel: channel.clone(),
            route,
            outgoing: Mutex::default(),
            listener,
            peers: Mutex::default(),
        })
    }

    /// Sets the filters through which sent messages may come back. Peers use them after the next announcement.
    pub fn set_echo_filters(&self, filters: Vec<String>) {
        self.listener.lock().filters = filters;
        self.build_echo_query(&[]).answer();
    }

    /// True if a subscription matches this topic of the remote broker.
    pub fn hears(&self, topic: &str) -> bool {
        self.listener.lock().receiver_name(topic).is_some()
    }

    fn build_echo_query(&self, messages: &[Message]) -> EchoQuery {
        let listener = self.listener.lock().clone();
        EchoQuery {
            broker: self.route.broker,
            echoes: messages.iter().map(|message| listener.echo_hash(&message.view(), self.route.broker)).collect(),
            listener,
        }
    }

    /// Announces the subscribed filters to all nodes. The nodes forget the filters unless the announcement is repeated.
    pub async fn announce_filters(&self) {
        let claim = self.build_echo_query(&[]);
        claim.answer();
        let running =
            if claim.listener.filters.is_empty() { Vec::new() } else { peers::running(&self.channel.node).await };
        self.peers.lock().retain(|peer, _| running.contains(peer));
        join_all(running.iter().map(|peer| self.ask_peer_for_echoes(peer, &claim))).await;
    }

    pub async fn announce_periodically(self: Arc<Self>) {
        loop {
            self.announce_filters().await;
            tokio::time::sleep(ANNOUNCE_EVERY).await;
        }
    }

    /// Asks a peer which of the received messages it has sent itself (echoes).
    async fn ask_peer_for_echoes(&self, peer: &str, claim: &EchoQuery) -> Option<Vec<bool>> {
        let answer = peers::ask(&self.channel.node, peer, json!({"BridgeEchoes": claim}), PEER_LIMIT).await.ok();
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
    async fn drop_echoes(&self, messages: &mut Vec<Message>) -> BTreeMap<usize, Message> {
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
        let answer = self.route.own_echoes.as_ref().map(claim_own);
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
        self.channel.count_skipped(kept.is_none().into());
        kept.map(|local| mark::as_returned(&local.view()))
    }

    pub fn add_mountpoint_and_origin(&self, message: &MessageRef<'_>) -> Result<Message, &'static str> {
        let topic = &match self.route.topics.map(message.topic) {
            Some((topic, _)) => topic.ok_or("the prefixes make the topic empty or too long")?,
            None => self.route.mountpoint.mount(message.topic).ok_or("the mount point makes the topic too long")?,
        };
        let publisher = mark::marked_publisher(self.route.broker, &self.route.name, message.topic);
        let mut buffer = Vec::new();
        let properties = self.outgoing.lock().request_properties(message, topic, &mut buffer);
        Ok(MessageRef { topic, properties, publisher: publisher.as_bytes(), ..*message }.to_message())
    }
}

impl Consumer for Receiver {
    fn consume(self: Arc<Self>, mut messages: Vec<Message>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let count = messages.len();
            let echoes = self.drop_echoes(&mut messages).await;
            let mut others = messages.into_iter();
            let failed = |why: &str| self.channel.count_failed(why.into());
            let local = |at| match echoes.get(&at) {
                Some(echo) => self.keep_round_trip(&echo.view()),
                None => self.add_mountpoint_and_origin(&others.next()?.view()).map_err(failed).ok(),
            };
            let messages = &Vec::from_iter((0..count).filter_map(local));
            match &self.route.for_rules {
                Some((source_name, server)) => {
                    self.channel.pass_to_rules(RemoteMessages { source_name, server, messages }).await
                }
                None => self.channel.publish(messages).await,
            }
        })
    }
}
