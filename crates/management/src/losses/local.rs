//! The counts of waiting data on one node.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use auth::{BanTarget, Kind};
use broker::{ClientListFields, ProtocolVersion};
use config::{QueueLimit, Settings};
use integration::delivery::{QueueOptions, Storage};
use mqtt::Message;
use node::Node;
use platform::Clock;
use serde::{Deserialize, Serialize};

use crate::{ClientScan, Losses, Refusal, Result};

/// A message that expires within this time counts as deleted by a new limit, as nobody could take the change back before.
const SOON: Duration = Duration::from_secs(60);
/// Number of retained messages that are read under one lock.
const STEP: usize = 1_000;

/// Some sessions, and the messages that their end deletes.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct Tally {
    pub sessions: u64,
    pub persistent: u64,
    pub replicated: u64,
    pub messages: u64,
}

impl Tally {
    fn of(client: &ClientListFields<'_>) -> Tally {
        let (persistent, replicated) = (client.is_persistent.into(), client.is_replicated.into());
        Tally { sessions: 1, persistent, replicated, messages: client.waiting as u64 }
    }

    pub(super) fn plus(self, other: Tally) -> Tally {
        Tally {
            sessions: self.sessions + other.sessions,
            persistent: self.persistent + other.persistent,
            replicated: self.replicated + other.replicated,
            messages: self.messages + other.messages,
        }
    }
}

impl Losses {
    /// Adds a sentence such as `20 waiting messages are deleted`, unless the number is 0. `(s)` marks the plural.
    pub fn count(mut self, number: u64, things: &str) -> Losses {
        let (plural, verb) = if number == 1 { ("", "is") } else { ("s", "are") };
        self.0.extend((number > 0).then(|| format!("{number} {} {verb} deleted", things.replacen("(s)", plural, 1))));
        self
    }

    pub fn of_sessions(messages: u64) -> Losses {
        Losses::default().count(messages, "waiting message(s)")
    }

    pub fn and_retained(self, messages: u64) -> Losses {
        self.count(messages, "retained message(s)")
    }

    /// Adds the nodes that have not counted.
    pub fn uncounted(mut self, nodes: impl IntoIterator<Item = String>) -> Losses {
        self.0.extend(nodes.into_iter().map(|node| format!("{node} does not answer, and the messages may be there")));
        self
    }
}

/// Refuses a change whose losses this node cannot know, as the other side of a split may have accepted messages.
pub async fn require_quorum(node: &Node) -> Result<()> {
    node.read_through_quorum().await.then_some(()).ok_or_else(no_quorum)
}

pub fn no_quorum() -> Refusal {
    Refusal::no_quorum(
        "there is no quorum, so the data that this would delete cannot be counted. Nothing has changed".into(),
    )
}

/// Waits until the replicas of this node are current, if it has any. Returns `None` without a quorum.
pub async fn catch_up(node: &Node) -> Option<()> {
    (!node.has_raft_log() || node.read_through_quorum().await).then_some(())
}

/// A test of a session, which runs on the threads of the shards.
pub trait Selection: Fn(&ClientListFields<'_>) -> bool + Send + Sync + 'static {}
impl<F: Fn(&ClientListFields<'_>) -> bool + Send + Sync + 'static> Selection for F {}

/// Counts the selected sessions that this node lists. Returns `None` if the node stops.
pub async fn count_here(node: &Node, selects: impl Selection) -> Option<Tally> {
    let (selects, mut all) = (Arc::new(selects), Tally::default());
    let of_members = selects.clone();
    all.messages = count_in_shared_groups(node, move |it| of_members(it)).await?;
    let mut scan = ClientScan::new(node, move |it| selects(it).then(|| Tally::of(it)));
    while let Some((_, found)) = scan.next_batch().await.ok()? {
        all = found.into_iter().fold(all, Tally::plus);
    }
    Some(all)
}

/// Like [`count_here`] among these sessions, which needs no search.
pub(super) async fn count_ids(node: &Node, ids: BTreeSet<String>, selects: impl Selection) -> Option<Tally> {
    let (shared, mut all) = (Arc::new((ids, selects)), Tally::default());
    let mut missing = Vec::from_iter(shared.0.iter().cloned());
    // The replica comes last, and has also the sessions whose connections have just ended.
    for (shard, is_replica) in (0..node.shard_count()).map(|shard| (shard, false)).chain([(0, true)]) {
        let shared = shared.clone();
        let step = node.query_shard(shard, move |view| {
            missing.retain(|id| {
                let found = match is_replica {
                    true => view.replica.and_then(|it| it.list_fields(id).or_else(|| it.attached_here(id))),
                    false => view.shard.directory().list_fields(id),
                };
                all = found.iter().filter(|it| shared.1(it)).map(Tally::of).fold(all, Tally::plus);
                found.is_none()
            });
            (all, missing)
        });
        (all, missing) = step.await.ok()?;
    }
    all.messages +=
        count_in_shared_groups(node, move |it| shared.0.contains(it.identity.client_id) && shared.1(it)).await?;
    Some(all)
}

/// Counts the messages of the replicated shared groups of which all members are selected.
pub async fn count_in_shared_groups(node: &Node, selects: impl Selection) -> Option<u64> {
    node.query_shard(0, move |view| view.replica.map_or(0, |it| it.orphaned_group_messages(selects))).await.ok()
}

pub(super) async fn count_banned(node: &Node, bans: Vec<(String, String)>) -> Option<Tally> {
    catch_up(node).await?;
    let settings = node.settings();
    let can_be_banned = move |it: &ClientListFields<'_>| settings.zones.get(it.zone).is_none_or(|zone| zone.enable_ban);
    if bans.iter().all(|(kind, _)| kind == Kind::ClientId.as_str()) {
        return count_ids(node, bans.into_iter().map(|(_, who)| who).collect(), can_be_banned).await;
    }
    let targets = Vec::from_iter(bans.iter().filter_map(|(kind, who)| BanTarget::parse(Kind::parse(kind)?, who).ok()));
    let is_banned = move |it: &ClientListFields<'_>| {
        let matches = |ban: &BanTarget| ban.matches(it.identity.client_id, it.identity.username, it.identity.peer.ip());
        can_be_banned(it) && targets.iter().any(matches)
    };
    count_here(node, is_banned).await
}

/// False for the topics that the nodes publish again by themselves.
pub fn is_user_topic(topic: &str) -> bool {
    !topic.starts_with("$SYS/")
}

/// Counts the retained messages of users that pass a test.
pub async fn count_retained(node: &Node, counts: impl Fn(&mqtt::MessageRef<'_>) -> bool) -> u64 {
    let (mut count, mut last) = (0, None::<Message>);
    loop {
        let mut batch = node.retained().messages_after(last.as_ref().map(|it| it.view().topic), STEP);
        count += batch.iter().map(Message::view).filter(|it| is_user_topic(it.topic) && counts(it)).count() as u64;
        last = batch.pop();
        if last.is_none() {
            return count;
        }
        tokio::task::yield_now().await;
    }
}

/// The messages that new settings delete at once.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Expiring {
    pub of_sessions: u64,
    pub retained: u64,
    /// True if a node could not count, for lack of a quorum.
    pub is_incomplete: bool,
}

impl Expiring {
    /// Counts on this node. Returns `None` if no limit is lowered.
    pub async fn count(node: &Node, before: &Settings, after: &Arc<Settings>) -> Option<Expiring> {
        let is_lower = |new: Option<usize>, old: Option<usize>| new.unwrap_or(usize::MAX) < old.unwrap_or(usize::MAX);
        let is_stricter = |new: &config::Zone, old: &config::Zone| {
            let [new_max, old_max] = [new.force_shutdown_policy, old.force_shutdown_policy];
            new.session_expiry_interval < old.session_expiry_interval
                || is_lower(new_max.messages, old_max.messages)
                || is_lower(new_max.bytes, old_max.bytes)
        };
        let mut zones = after.zones.clone();
        zones.retain(|name, new| before.zones.get(name).is_some_and(|old| is_stricter(new, old)));
        let age_max =
            after.retainer.expiry_interval.filter(|new| before.retainer.expiry_interval.is_none_or(|old| *new < old));
        if zones.is_empty() && age_max.is_none() {
            return None;
        }
        let now = Clock::epoch().0;
        let is_older = move |at: u64, age: Duration| Duration::from_millis(now.saturating_sub(at)) + SOON >= age;
        let ends = move |it: &ClientListFields<'_>| {
            let Some(zone) = zones.get(it.zone) else { return false };
            let QueueLimit { messages, bytes } = zone.force_shutdown_policy;
            let is_overfull =
                is_lower(messages, Some(it.mqueue_len)) || is_lower(bytes, Some(it.mqueue_bytes as usize));
            let has_expired = it.disconnected_at.is_some_and(|at| is_older(at, zone.session_expiry_interval));
            (is_overfull && !it.is_replicated) || (has_expired && it.protocol.version != ProtocolVersion::Number(5))
        };
        let is_incomplete = !node.read_through_quorum().await;
        let mut retained = 0;
        if let Some(age) = age_max {
            retained = count_retained(node, |it| it.expiry.is_none() && is_older(it.created.0, age)).await;
        }
        Some(Expiring { of_sessions: count_here(node, ends).await?.messages, retained, is_incomplete })
    }

    /// Adds the count of another node. All nodes have the same retained messages.
    pub fn merge(self, other: Expiring) -> Expiring {
        Expiring {
            of_sessions: self.of_sessions + other.of_sessions,
            retained: self.retained.max(other.retained),
            is_incomplete: self.is_incomplete || other.is_incomplete,
        }
    }

    pub fn losses(self) -> Result<Losses> {
        if self.is_incomplete {
            return Err(no_quorum());
        }
        Ok(Losses::of_sessions(self.of_sessions).and_retained(self.retained))
    }
}

/// True for a buffer whose records are lost with this node.
pub fn is_only_here(options: &QueueOptions) -> bool {
    !matches!(options.storage, Storage::Replicated | Storage::Transient)
}
