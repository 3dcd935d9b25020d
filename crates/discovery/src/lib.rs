//! Automatic discovery: in each round a strategy returns node names, these nodes are asked for their clusters, and this node
//! joins the oldest one. [`cluster::discovery`] has the rules for the decision; each strategy has its own file.
//!
//! Discovery never removes a member, even if its name disappears from the results.

mod answer;
mod datagram;
mod dns;
pub mod epmd;
mod etcd;
mod k8s;
mod mcast;
mod node;
mod round;
mod seeds;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use cluster::discovery::{Candidate, Decision, decide, decide_for_vacancy};
use cluster::{Cause, NodeName, Outcome};
use config::{Cluster, Discovery, ProtoDist};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinSet;

use dns::Dns;
use etcd::Etcd;
use k8s::K8s;
use mcast::Mcast;
use round::{AloneReason, CandidateOutcome, Reply, Round};
use seeds::Static;

pub use answer::{DiscoveryAnswer, DiscoveryCandidate};
pub use node::{Node, NodeState};

/// Time limit for a candidate to name its cluster.
const IDENTIFY_LIMIT: Duration = Duration::from_secs(1);
/// Pause between rounds while this node is alone or a candidate is missing, plus a random time up to [`JITTER_MAX`].
const RETRY_PAUSE: Duration = Duration::from_secs(5);
const JITTER_MAX: Duration = Duration::from_secs(1);
/// Pause between rounds while the listeners wait for the first successful join.
const FIRST_JOIN_PAUSE: Duration = Duration::from_millis(400);
/// Pause between rounds when all candidates are members. The rounds go on, so that separate clusters find each other.
const IDLE_PAUSE: Duration = Duration::from_secs(30);
/// Time limit for a join.
const JOIN_LIMIT: Duration = Duration::from_secs(30);
/// Most candidates in a round; further names are ignored.
const CANDIDATES_MAX: usize = 256;

/// Handle to the discovery of this node: starts rounds and returns the last result.
#[derive(Default)]
pub struct DiscoveryHandle {
    last: Mutex<Option<(DiscoveryAnswer, Instant)>>,
    start_round: Notify,
    may_found: AtomicBool,
}

impl DiscoveryHandle {
    /// Starts a round now.
    pub fn start_round(&self) {
        self.start_round.notify_one();
    }

    /// True if, in the last round, another node that was named is a member, or each has answered or refused the connection.
    pub fn may_found(&self) -> bool {
        self.may_found.load(Ordering::Relaxed)
    }

    /// Returns the result of the last round.
    pub fn last_answer(&self) -> Option<DiscoveryAnswer> {
        let last = self.last.lock();
        let (answer, at) = last.as_ref()?;
        let age_ms = u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX);
        Some(DiscoveryAnswer { age_ms, ..answer.clone() })
    }
}

/// Method of finding node names (`cluster.discovery`).
enum Strategy {
    Static(Static),
    Mcast(Box<Mcast>),
    Dns(Dns),
    Etcd(Box<Etcd>),
    K8s(Box<K8s>),
}

impl Strategy {
    fn of(
        settings: &Cluster,
        own: &NodeName,
        cookies: &[Vec<u8>],
        handle: &Arc<DiscoveryHandle>,
    ) -> Option<Strategy> {
        Some(match &settings.discovery {
            Discovery::Manual => return None,
            Discovery::Static(config::StaticDiscovery { seeds }) => Strategy::Static(Static::new(seeds)),
            Discovery::Mcast(config::McastDiscovery { addr, ports, iface, ttl, looped }) => {
                let config = mcast::Config {
                    group: *addr,
                    ports: ports.clone(),
                    iface: *iface,
                    ttl: *ttl,
                    looped: *looped,
                };
                let codec = datagram::Codec {
                    node: own.clone(),
                    cluster: settings.name.clone(),
                    cookies: cookies.to_vec(),
                };
                Strategy::Mcast(Box::new(Mcast::new(config, codec)))
            }
            Discovery::Dns(config::DnsDiscovery { name, app, records }) => {
                Strategy::Dns(Dns::new(name, app, *records))
            }
            Discovery::Etcd(config::EtcdDiscovery { servers, prefix, node_ttl, version, login, ssl }) => {
                Strategy::Etcd(Box::new(Etcd::new(etcd::Config {
                    servers: servers.clone(),
                    prefix: prefix.clone(),
                    cluster: settings.name.clone(),
                    node: own.to_string(),
                    node_ttl: *node_ttl,
                    version: *version,
                    login: login.clone(),
                    ssl: ssl.clone(),
                })))
            }
            Discovery::K8s(config::K8sDiscovery {
                apiserver,
                service_name,
                address_type,
                app_name,
                namespace,
                suffix,
            }) => {
                let naming = k8s::Naming {
                    app: app_name.clone(),
                    kind: *address_type,
                    suffix: suffix.clone(),
                    namespace: namespace.clone(),
                    service: service_name.clone(),
                    ipv6: match own.host().parse::<std::net::IpAddr>() {
                        Ok(address) => address.is_ipv6(),
                        Err(_) => settings.proto_dist == ProtoDist::Inet6Tcp,
                    },
                };
                Strategy::K8s(Box::new(K8s::new(apiserver, naming, handle.clone())))
            }
        })
    }

    /// Describes the query for operators.
    fn query(&self) -> String {
        match self {
            Strategy::Static(seeds) => seeds.query(),
            Strategy::Mcast(mcast) => mcast.query(),
            Strategy::Dns(dns) => dns.query(),
            Strategy::Etcd(etcd) => etcd.query(),
            Strategy::K8s(k8s) => k8s.query(),
        }
    }

    /// Returns the names that the strategy finds, or an error text for operators. The names are not checked yet.
    async fn ask(&mut self) -> Result<Vec<String>, String> {
        match self {
            Strategy::Static(seeds) => Ok(seeds.ask()),
            Strategy::Mcast(mcast) => mcast.ask().await,
            Strategy::Dns(dns) => dns.ask().await,
            Strategy::Etcd(etcd) => etcd.ask().await,
            Strategy::K8s(k8s) => k8s.ask().await,
        }
    }

    /// Ends the round: the join, if there was one, is done.
    async fn finish_round(&mut self) {
        if let Strategy::Etcd(etcd) = self {
            etcd.finish_round().await;
        }
    }

    /// Returns another finding for operators, such as nodes with another cookie. Empty if there is none.
    fn remark(&mut self) -> String {
        match self {
            Strategy::Static(_) | Strategy::Dns(_) => String::new(),
            Strategy::Mcast(mcast) => mcast.remark(),
            Strategy::Etcd(etcd) => etcd.remark(),
            Strategy::K8s(k8s) => k8s.remark(),
        }
    }

    /// Makes other nodes unable to find this one, until the next round.
    async fn withdraw(&mut self) {
        match self {
            Strategy::Static(_) | Strategy::Dns(_) | Strategy::K8s(_) => {}
            Strategy::Mcast(mcast) => mcast.withdraw(),
            Strategy::Etcd(etcd) => etcd.withdraw().await,
        }
    }
}

/// The discovery loop.
struct Discoverer<N> {
    strategy: Strategy,
    own: NodeName,
    node: Arc<N>,
    handle: Arc<DiscoveryHandle>,
    /// Signals the end of the first round.
    first_round: Option<oneshot::Sender<()>>,
    /// Last messages in the log file. The same message is not logged again in every round.
    logged: String,
    logged_alone: Option<AloneReason>,
    logged_failure: Option<(NodeName, Cause)>,
}

/// Starts discovery, unless `cluster.discovery` is `manual`. The receiver is notified at the end of the first round: this node
/// has joined a cluster, or there is no older one.
pub fn start<N: Node>(
    settings: &Cluster,
    own: &NodeName,
    cookies: &[Vec<u8>],
    node: N,
    handle: Arc<DiscoveryHandle>,
) -> Option<(DiscoveryTask, oneshot::Receiver<()>)> {
    let strategy = Strategy::of(settings, own, cookies, &handle)?;
    let (first_round, first_round_ended) = oneshot::channel();
    let (stop, stopped) = oneshot::channel();
    let discoverer = Discoverer {
        strategy,
        own: own.clone(),
        node: Arc::new(node),
        handle,
        first_round: Some(first_round),
        logged: String::new(),
        logged_alone: None,
        logged_failure: None,
    };
    let task = tokio::task::spawn_local(discoverer.run(stopped));
    Some((DiscoveryTask { task, stop }, first_round_ended))
}

/// The running discovery loop.
pub struct DiscoveryTask {
    task: tokio::task::JoinHandle<()>,
    stop: oneshot::Sender<()>,
}

impl DiscoveryTask {
    /// Stops the loop, and removes this node from the registry of its strategy. Takes a second at most.
    pub async fn stop(self) {
        let _ = self.stop.send(());
        let abort = self.task.abort_handle();
        if tokio::time::timeout(Duration::from_secs(1), self.task).await.is_err() {
            abort.abort();
        }
    }
}

impl<N: Node> Discoverer<N> {
    async fn run(mut self, mut stopped: oneshot::Receiver<()>) {
        let handle = self.handle.clone();
        loop {
            let round = async {
                let pause = self.round().await;
                tokio::select! {
                    () = tokio::time::sleep(pause) => {}
                    () = handle.start_round.notified() => {}
                }
            };
            tokio::select! {
                () = round => {}
                _ = &mut stopped => break,
            }
        }
        self.strategy.withdraw().await;
    }

    /// Runs a round and returns the pause until the next one.
    async fn round(&mut self) -> Duration {
        let Some(here) = self.node.state().await else { return RETRY_PAUSE };
        if here.stays_out {
            self.strategy.withdraw().await;
            *self.handle.last.lock() = None;
            self.handle.may_found.store(true, Ordering::Relaxed);
            self.end_first_round();
            return RETRY_PAUSE;
        }
        // The first answer may take long, for example if a firewall drops the query.
        self.handle.last.lock().get_or_insert_with(|| {
            let remarks = vec!["no answer yet".to_owned()];
            let asked = self.strategy.query();
            (DiscoveryAnswer { asked, age_ms: 0, candidates: Vec::new(), remarks }, Instant::now())
        });
        let (names, error) = match self.strategy.ask().await {
            Ok(names) => (names, None),
            Err(why) => (Vec::new(), Some(why)),
        };
        // A name may get its first record only when a node is ready.
        let has_all_names =
            error.is_none() || matches!(&self.strategy, Strategy::Dns(dns) if dns.is_without_records);
        let replies = self.identify_all(names, &here).await;
        let found: Vec<Candidate> = replies.iter().filter_map(round::candidate).collect();
        self.dial_members(&found, &here);
        let decision = match here.missed_by {
            Some(cluster) => decide_for_vacancy(cluster, &found),
            None => decide(here.rank, here.stays_out, &found),
        };
        let mut round =
            Round::new(&here, replies, &decision, self.strategy.query(), error, self.strategy.remark());
        if let Decision::Join(target) = decision {
            self.log(&round);
            tracing::info!(node = %target, "its cluster is older: this node joins it");
            let outcome = self.join(&target).await;
            round.set_join_outcome(&target, outcome);
        }
        self.strategy.finish_round().await;
        round.set_remark(self.strategy.remark());
        self.log(&round);
        self.warn_if_alone(&round);
        self.handle.may_found.store(has_all_names && round.may_found(), Ordering::Relaxed);
        let (is_incomplete, join_failed) = (round.is_incomplete(), round.join_failed());
        *self.handle.last.lock() = Some((round.answer(), Instant::now()));
        // The listeners wait for the first join, up to `cluster.join_wait`. Then they close the channel.
        if join_failed && self.first_round.as_ref().is_some_and(|listeners| !listeners.is_closed()) {
            return FIRST_JOIN_PAUSE;
        }
        self.end_first_round();
        if is_incomplete { RETRY_PAUSE + jitter() } else { IDLE_PAUSE }
    }

    fn end_first_round(&mut self) {
        if let Some(first_round) = self.first_round.take() {
            // The receiver is gone if it has stopped waiting, or the node is stopping.
            let _ = first_round.send(());
        }
    }

    /// Asks all candidates for their clusters at the same time. Returns the replies in the order of the names.
    async fn identify_all(&self, mut names: Vec<String>, here: &NodeState) -> Vec<(String, Reply)> {
        names.truncate(CANDIDATES_MAX);
        let mut requests = JoinSet::new();
        for (number, text) in names.iter().enumerate() {
            let (text, node, own) = (text.clone(), self.node.clone(), self.own.clone());
            let is_running = NodeName::parse(&text).is_ok_and(|name| here.running.contains(&name));
            requests.spawn_local(async move {
                let reply = match NodeName::parse(&text) {
                    Err(_) => Reply::NoName,
                    Ok(name) if name == own => Reply::Myself,
                    // This node is connected to it, and knows its cluster.
                    Ok(_) if is_running => Reply::Member,
                    Ok(name) => identify(&*node, name).await,
                };
                (number, reply)
            });
        }
        let mut replies: Vec<(usize, Reply)> = requests.join_all().await;
        replies.sort_by_key(|(number, _)| *number);
        names.into_iter().zip(replies.into_iter().map(|(_, reply)| reply)).collect()
    }

    /// Connects to members of this cluster that have no link to this node: they may have changed their names, for example when
    /// all addresses of a cluster have changed.
    fn dial_members(&self, found: &[Candidate], here: &NodeState) {
        let members = found.iter().filter(|candidate| candidate.rank.cluster == here.rank.cluster);
        for name in members.map(|candidate| candidate.name.clone()) {
            self.node.dial(name);
        }
    }

    async fn join(&mut self, target: &NodeName) -> CandidateOutcome {
        let cause = match tokio::time::timeout(JOIN_LIMIT, self.node.join(target.clone())).await {
            Ok(Outcome::Failed(cause)) => cause,
            Ok(_) => {
                tracing::info!(node = %target, "this node has joined");
                self.logged_failure = None;
                return CandidateOutcome::Joined;
            }
            Err(_) => Cause::TimedOut,
        };
        let failure = Some((target.clone(), cause));
        if self.logged_failure != failure {
            tracing::warn!(node = %target, %cause, "this node could not join; it tries again");
            self.logged_failure = failure;
        }
        CandidateOutcome::JoinFailed(cause)
    }

    /// Logs the result of a round. A repetition is logged at debug level only.
    fn log(&mut self, round: &Round) {
        let text = round.to_string();
        if text == self.logged {
            tracing::debug!("discovery: {text}");
        } else {
            tracing::info!("discovery: {text}");
            self.logged = text;
        }
    }

    fn warn_if_alone(&mut self, round: &Round) {
        let reason = round.alone_reason();
        if let Some(reason) = reason
            && self.logged_alone != Some(reason)
        {
            tracing::warn!("discovery finds nobody: {}", round.explain(reason));
        }
        self.logged_alone = reason;
    }
}

async fn identify(node: &impl Node, name: NodeName) -> Reply {
    match tokio::time::timeout(IDENTIFY_LIMIT, node.identify(name)).await {
        Ok(Ok(rank)) => Reply::Cluster(rank),
        Ok(Err(Cause::Myself)) => Reply::Myself,
        Ok(Err(cause)) => Reply::Silent(cause),
        Err(_) => Reply::Silent(Cause::TimedOut),
    }
}

/// Returns a random time, so that nodes that were started together do not start every round together.
fn jitter() -> Duration {
    JITTER_MAX.mul_f64(f64::from(u16::from_ne_bytes(platform::random::bytes())) / f64::from(u16::MAX))
}
