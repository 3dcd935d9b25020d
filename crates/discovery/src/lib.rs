//! Automatic discovery: in each round a strategy returns node names, these nodes are asked for their clusters, and this node
//! joins the oldest one. [`cluster::discovery`] has the rules for the decision; each strategy that asks somebody has its own file.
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
mod one_sided;
mod own_name;
mod round;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use cluster::discovery::{Candidate, Decision, decide_join, decide_replacement};
use cluster::{Cause, DiscoveryMode, Listing, NodeName, Outcome, RankFactors};
use config::{ClientTls, Cluster, Discovery, ProtoDist};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinSet;

use dns::Dns;
use etcd::Etcd;
use k8s::K8s;
use mcast::Mcast;
use one_sided::{AwaitedNodes, Finders, Outsider};
use round::{AloneReason, CandidateOutcome, CandidateReply, RoundResult};

pub use answer::{DiscoveryAnswer, DiscoveryCandidate};
pub use node::{Node, NodeState};
pub use one_sided::{JoinFacts, JoinPolicy};
pub use own_name::loopback_warning;

/// Time limit for a candidate node to report which cluster it belongs to.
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
/// Maximum number of candidates in a discovery round; further names are ignored.
const CANDIDATES_MAX: usize = 256;

/// Handle to the discovery of this node: starts rounds and returns the last result.
#[derive(Default)]
pub struct DiscoveryHandle {
    last: Mutex<Option<(DiscoveryAnswer, Instant)>>,
    start_round: Notify,
    may_found: AtomicBool,
    finders: Mutex<Finders>,
    /// The names of the last answer, and the standing that they have by it.
    listed: Mutex<(Vec<String>, Listing)>,
    is_automatic: bool,
    cluster_name: String,
}

impl DiscoveryHandle {
    pub fn new(settings: &Cluster) -> DiscoveryHandle {
        let (is_automatic, cluster_name) = (settings.discovery.is_automatic(), settings.name.clone());
        DiscoveryHandle { is_automatic, cluster_name, ..DiscoveryHandle::default() }
    }

    pub fn join_facts(&self, here: &NodeState) -> JoinFacts {
        JoinFacts { policy: self.join_policy(here), cluster_name: self.cluster_name.clone(), has_data: here.has_data }
    }

    fn join_policy(&self, here: &NodeState) -> JoinPolicy {
        match here.mode {
            _ if here.missed_by.is_some() => JoinPolicy::Suspended,
            DiscoveryMode::OffUntilStart => JoinPolicy::Suspended,
            DiscoveryMode::On if self.is_automatic => JoinPolicy::Automatic,
            DiscoveryMode::On | DiscoveryMode::Off => JoinPolicy::ByCommand,
        }
    }

    /// Makes a node that has found this one a candidate of the next rounds.
    pub fn add_finder(&self, name: NodeName) {
        if self.is_automatic && self.finders.lock().add(name, Instant::now()) {
            self.start_round();
        }
    }

    /// Returns the entry of a name in the last answer of the strategy.
    pub fn listing_of(&self, name: &NodeName) -> Listing {
        let (names, listing) = &*self.listed.lock();
        if names.iter().any(|it| it == name.as_str()) { *listing } else { Listing::Unlisted }
    }

    /// Starts a round for a node that may be new in the list. Returns false if there is no list, or if it is fresh.
    pub fn refresh_listing(&self) -> bool {
        let is_stale = self.last.lock().as_ref().is_some_and(|(_, at)| at.elapsed() > FIRST_JOIN_PAUSE);
        let is_due = is_stale && self.listed.lock().1 != Listing::Unlisted;
        if is_due {
            self.start_round();
        }
        is_due
    }

    /// Starts a round now.
    pub fn start_round(&self) {
        self.start_round.notify_one();
    }

    /// Returns whether this node may create a new cluster: in the last discovery round another candidate was a member of its
    /// cluster, or every candidate answered or refused the connection.
    pub fn may_found_cluster(&self) -> bool {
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
    /// The names of `cluster.static.seeds`.
    Static(Vec<String>),
    Mcast(Box<Mcast>),
    Dns(Dns),
    Etcd(Box<Etcd>),
    K8s(Box<K8s>),
}

impl Strategy {
    fn from_settings(
        settings: &Cluster,
        own: &NodeName,
        cookies: &[Vec<u8>],
        handle: &Arc<DiscoveryHandle>,
    ) -> Option<Strategy> {
        Some(match &settings.discovery {
            Discovery::Manual => return None,
            Discovery::Static(listed) => Strategy::Static(listed.seeds.clone()),
            Discovery::Mcast(mcast) => {
                let codec =
                    datagram::Codec { node: own.clone(), cluster: settings.name.clone(), cookies: cookies.to_vec() };
                Strategy::Mcast(Box::new(Mcast::new(mcast.clone(), codec)))
            }
            Discovery::Dns(dns) => Strategy::Dns(Dns::new(dns.clone())),
            Discovery::Etcd(etcd) => Strategy::Etcd(Box::new(Etcd::new(etcd, &settings.name, own.as_str()))),
            Discovery::K8s(k8s) => {
                let ipv6 = match own.host().parse::<std::net::IpAddr>() {
                    Ok(address) => address.is_ipv6(),
                    Err(_) => settings.proto_dist == ProtoDist::Inet6Tcp,
                };
                Strategy::K8s(Box::new(K8s::new(k8s.clone(), ipv6, handle.clone())))
            }
        })
    }

    /// Describes the query for operators.
    fn describe_query(&self) -> String {
        match self {
            Strategy::Static(seeds) if seeds.is_empty() => "cluster.static.seeds, which is empty".into(),
            Strategy::Static(_) => "cluster.static.seeds".into(),
            Strategy::Mcast(mcast) => mcast.describe_query(),
            Strategy::Dns(dns) => dns.describe_query(),
            Strategy::Etcd(etcd) => etcd.describe_query(),
            Strategy::K8s(k8s) => k8s.describe_query(),
        }
    }

    /// Returns the names that the strategy finds, or an error text for operators. The names are not checked yet.
    async fn discover_nodes(&mut self) -> Result<Vec<String>, String> {
        match self {
            Strategy::Static(seeds) => {
                let mut seen = BTreeSet::new();
                Ok(seeds.iter().filter(|seed| seen.insert(*seed)).cloned().collect())
            }
            Strategy::Mcast(mcast) => mcast.discover_nodes().await,
            Strategy::Dns(dns) => dns.discover_nodes().await,
            Strategy::Etcd(etcd) => etcd.discover_nodes().await,
            Strategy::K8s(k8s) => k8s.discover_nodes().await,
        }
    }

    fn listing(&self) -> Listing {
        match self {
            Strategy::Mcast(_) => Listing::Unlisted,
            Strategy::Static(_) | Strategy::Dns(_) => Listing::Written,
            Strategy::Etcd(_) | Strategy::K8s(_) => Listing::Registered,
        }
    }

    /// Ends the discovery round. Call it after the join, if there was one.
    async fn finish_round(&mut self) {
        if let Strategy::Etcd(etcd) = self {
            etcd.finish_round().await;
        }
    }

    /// Returns an extra diagnostic for operators, such as nodes with a different cookie. Empty if there is none.
    fn diagnostic_text(&mut self, own: &NodeName) -> String {
        match self {
            Strategy::Dns(dns) if dns.gives_addresses() => own_name::address_warning(own).unwrap_or_default(),
            Strategy::Static(_) | Strategy::Dns(_) => String::new(),
            Strategy::Mcast(mcast) => mcast.diagnostic_text(),
            Strategy::Etcd(etcd) => etcd.diagnostic_text(),
            Strategy::K8s(k8s) => k8s.diagnostic_text(),
        }
    }

    /// Stops advertising this node to other nodes, until the next round.
    async fn stop_advertising(&mut self) {
        match self {
            Strategy::Static(_) | Strategy::Dns(_) | Strategy::K8s(_) => {}
            Strategy::Mcast(mcast) => mcast.leave_group(),
            Strategy::Etcd(etcd) => etcd.deregister().await,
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
    /// The last logged round result, kept so that the same message is not logged again in every round.
    logged: String,
    logged_alone: Option<AloneReason>,
    logged_failure: Option<(NodeName, Cause)>,
    awaited: AwaitedNodes,
}

/// Starts discovery, unless `cluster.discovery` is `manual`. The receiver is notified at the end of the first round, when
/// this node has joined a cluster or has found no older cluster.
pub fn start<N: Node>(
    settings: &Cluster,
    own: &NodeName,
    cookies: &[Vec<u8>],
    node: N,
    handle: Arc<DiscoveryHandle>,
) -> Option<(DiscoveryTask, oneshot::Receiver<()>)> {
    let strategy = Strategy::from_settings(settings, own, cookies, &handle)?;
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
        awaited: AwaitedNodes::default(),
    };
    let task = platform::task::spawn_local(discoverer.run(stopped));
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
                let pause = self.run_round().await;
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
        self.strategy.stop_advertising().await;
    }

    fn diagnostic_text(&mut self, names: &[String]) -> String {
        let of_strategy = Some(self.strategy.diagnostic_text(&self.own)).filter(|text| !text.is_empty());
        Vec::from_iter(of_strategy.into_iter().chain(loopback_warning(&self.own, names))).join("; ")
    }

    /// Runs a round and returns the pause until the next one.
    async fn run_round(&mut self) -> Duration {
        let Some(here) = self.node.state().await else { return RETRY_PAUSE };
        if here.mode != DiscoveryMode::On {
            *self.handle.finders.lock() = Finders::default();
            *self.handle.listed.lock() = Default::default();
            self.awaited = AwaitedNodes::default();
            self.node.report_needed_join(None);
            self.strategy.stop_advertising().await;
            *self.handle.last.lock() = None;
            self.handle.may_found.store(true, Ordering::Relaxed);
            self.end_first_round();
            return RETRY_PAUSE;
        }
        // The first answer may take long, for example if a firewall drops the query.
        self.handle.last.lock().get_or_insert_with(|| {
            let remarks = vec!["no answer yet".to_owned()];
            let asked = self.strategy.describe_query();
            (DiscoveryAnswer { asked, age_ms: 0, candidates: Vec::new(), remarks }, Instant::now())
        });
        let (names, error) = match self.strategy.discover_nodes().await {
            Ok(names) => (names, None),
            Err(why) => (Vec::new(), Some(why)),
        };
        *self.handle.listed.lock() = (names.clone(), self.strategy.listing());
        // An empty DNS answer counts as complete: the DNS name may get its first record only when a node is ready.
        let has_all_names = error.is_none() || matches!(&self.strategy, Strategy::Dns(dns) if dns.is_without_records);
        let mut finders = self.handle.finders.lock().names(Instant::now());
        finders.retain(|name| !names.contains(name));
        let replies = self.query_candidate_clusters([&finders[..], &names].concat(), &here).await;
        let found: Vec<Candidate> = replies.iter().filter_map(round::candidate_from_reply).collect();
        self.dial_members(&found, &here);
        let unjoined = self.introduce_to(found.iter().filter(|it| names.contains(&it.name.to_string())), &here).await;
        // This node may have got data, a member or a command while it waited for the answers.
        let Some(here) = self.node.state().await.filter(|it| it.mode == DiscoveryMode::On) else {
            return FIRST_JOIN_PAUSE;
        };
        let is_any_silent = replies.iter().any(|(_, reply)| matches!(reply, CandidateReply::Silent(_)));
        let joinable = unjoined.iter().find(|it| it.may_be_joined(here.rank, &self.handle.cluster_name, is_any_silent));
        // The settings of another node must not cost this one its data (decisions/cluster.md#discovery-and-joins).
        let trusted =
            Vec::from_iter(found.iter().filter(|it| !here.has_data || names.contains(&it.name.to_string())).cloned());
        let decision = match (here.missed_by, decide_join(here.rank, false, &trusted), joinable) {
            (Some(cluster), ..) => decide_replacement(cluster, &found),
            (None, Decision::Stay | Decision::Wait, Some(other)) => Decision::Join(other.candidate.name.clone()),
            (None, decision, _) => decision,
        };
        let mut round = RoundResult::new(
            &here,
            replies,
            &decision,
            self.strategy.describe_query(),
            error,
            self.diagnostic_text(&names),
        );
        let unjoined = if matches!(decision, Decision::Join(_)) { &[] } else { &unjoined[..] };
        unjoined.iter().for_each(|it| round.set_join_outcome(&it.candidate.name, CandidateOutcome::NeedsCommand));
        let finder = match (&decision, decide_join(here.rank, false, &found)) {
            (Decision::Stay | Decision::Wait, Decision::Join(finder)) if here.missed_by.is_none() => Some(finder),
            _ => None,
        };
        finder.iter().for_each(|name| round.set_join_outcome(name, CandidateOutcome::NeedsCommand));
        let of_outsider = unjoined.first().map(|other| match other.facts.has_data && other.precedes(here.rank) {
            true => (&self.own, &other.candidate.name),
            false => (&other.candidate.name, &self.own),
        });
        // A member may list a new node only some moments after its start.
        match round.refused_by().filter(|_| self.first_round.as_ref().is_none_or(oneshot::Sender::is_closed)) {
            Some(member) => self.node.report_needed_invitation(&self.own, member),
            None => self.node.report_needed_join(finder.as_ref().map(|name| (&self.own, name)).or(of_outsider)),
        }
        if let Decision::Join(target) = decision {
            self.log_round(&round);
            tracing::info!(node = %target, "its cluster has precedence: this node joins it");
            let outcome = self.join(&target).await;
            round.set_join_outcome(&target, outcome);
        }
        self.strategy.finish_round().await;
        round.set_remark(self.diagnostic_text(&names), &self.own);
        self.log_round(&round);
        self.warn_if_alone(&round);
        self.handle
            .may_found
            .store((has_all_names || round.has_company()) && round.may_found_cluster(), Ordering::Relaxed);
        let (is_incomplete, join_failed) = (round.is_incomplete(), round.join_failed());
        *self.handle.last.lock() = Some((round.into_answer(), Instant::now()));
        // Retry a failed join sooner while the listeners still wait for it. They close the `first_round` channel after
        // `cluster.join_wait`.
        if join_failed && self.first_round.as_ref().is_some_and(|listeners| !listeners.is_closed()) {
            return FIRST_JOIN_PAUSE;
        }
        self.end_first_round();
        if is_incomplete { RETRY_PAUSE + jitter() } else { IDLE_PAUSE }
    }

    /// Introduces this node to the candidates of other clusters, whose strategies may not name it. Returns those without
    /// precedence that do not join by themselves.
    async fn introduce_to(&mut self, found: impl Iterator<Item = &Candidate>, here: &NodeState) -> Vec<Outsider> {
        let (mut requests, is_free) = (JoinSet::new(), self.handle.join_policy(here) == JoinPolicy::Automatic);
        for candidate in found.filter(|it| is_free && it.rank.cluster != here.rank.cluster).cloned() {
            let (node, handle) = (self.node.clone(), self.handle.clone());
            requests.spawn_local(async move {
                let answer = node.introduce(candidate.name.clone(), &handle.cluster_name);
                (tokio::time::timeout(IDENTIFY_LIMIT, answer).await.ok().flatten(), candidate)
            });
        }
        let mut outsiders = Vec::new();
        for (facts, candidate) in requests.join_all().await {
            let RankFactors { stays_out, is_blank, .. } = candidate.rank.standing;
            let assumed = || JoinFacts {
                policy: if stays_out { JoinPolicy::Suspended } else { JoinPolicy::Automatic },
                cluster_name: self.handle.cluster_name.clone(),
                has_data: !is_blank,
            };
            // A join of a removed member would undo the operator's command.
            if (stays_out || here.rank.precedes(candidate.rank)) && !here.removed.contains(&candidate.name) {
                outsiders.push(Outsider { candidate, facts: facts.unwrap_or_else(assumed) });
            }
        }
        let policies = Vec::from_iter(outsiders.iter().map(|it| (it.candidate.name.clone(), it.facts.policy)));
        let unjoined = self.awaited.update(&policies, Instant::now());
        outsiders.retain(|it| unjoined.contains(&it.candidate.name));
        outsiders.sort_by_key(|it| (!it.facts.has_data, it.candidate.rank.cluster, it.candidate.name.clone()));
        outsiders
    }

    fn end_first_round(&mut self) {
        if let Some(first_round) = self.first_round.take() {
            // The receiver is gone if it has stopped waiting, or the node is stopping.
            let _ = first_round.send(());
        }
    }

    /// Asks all candidates for their clusters at the same time. Returns the replies in the order of the names.
    async fn query_candidate_clusters(
        &self,
        mut names: Vec<String>,
        here: &NodeState,
    ) -> Vec<(String, CandidateReply)> {
        names.truncate(CANDIDATES_MAX);
        let mut requests = JoinSet::new();
        for (number, text) in names.iter().enumerate() {
            let (text, node, own) = (text.clone(), self.node.clone(), self.own.clone());
            let is_running = NodeName::parse(&text).is_ok_and(|name| here.running.contains(&name));
            requests.spawn_local(async move {
                let reply = match NodeName::parse(&text) {
                    Err(_) => CandidateReply::NoName,
                    Ok(name) if name == own => CandidateReply::Myself,
                    // This node is already connected to the candidate, so it knows the candidate's cluster.
                    Ok(_) if is_running => CandidateReply::Member,
                    Ok(name) => query_candidate_cluster(&*node, name).await,
                };
                (number, reply)
            });
        }
        let mut replies: Vec<(usize, CandidateReply)> = requests.join_all().await;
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
    fn log_round(&mut self, round: &RoundResult) {
        let text = round.to_string();
        if text == self.logged {
            tracing::debug!("discovery: {text}");
        } else {
            tracing::info!("discovery: {text}");
            self.logged = text;
        }
    }

    fn warn_if_alone(&mut self, round: &RoundResult) {
        let reason = round.alone_reason();
        if let Some(reason) = reason
            && self.logged_alone != Some(reason)
        {
            tracing::warn!("discovery finds nobody: {}", round.explain(reason));
        }
        self.logged_alone = reason;
    }
}

async fn query_candidate_cluster(node: &impl Node, name: NodeName) -> CandidateReply {
    match tokio::time::timeout(IDENTIFY_LIMIT, node.query_cluster_rank(name)).await {
        Ok(Ok(rank)) => CandidateReply::Cluster(rank),
        Ok(Err(Cause::Myself)) => CandidateReply::Myself,
        Ok(Err(cause)) => CandidateReply::Silent(cause),
        Err(_) => CandidateReply::Silent(Cause::TimedOut),
    }
}

/// Returns a random time, so that nodes that were started together do not start every round together.
fn jitter() -> Duration {
    JITTER_MAX.mul_f64(f64::from(u16::from_ne_bytes(platform::random::bytes())) / f64::from(u16::MAX))
}

/// Returns the files that a strategy reads for TLS with its server.
pub fn tls_files(discovery: &Discovery) -> ClientTls {
    match discovery {
        Discovery::Etcd(etcd) => etcd.ssl.clone(),
        Discovery::K8s(_) => k8s::tls_files(),
        _ => ClientTls::default(),
    }
}
