//! Alarms and log lines about dropped and refused messages: one alarm for each reason, with the count and the most affected
//! clients. So the number of alarms and log lines depends neither on the number of clients nor on the number of messages
//! (decisions/cluster.md#one-list-of-problems).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use broker::{DropReason, DropTally, Drops};
use parking_lot::Mutex;
use platform::Clock;
use serde_json::json;

use crate::control::message::ControlHandle;
use crate::shard::message::{ShardCommand, ShardHandle};

const COLLECT_EVERY: Duration = Duration::from_millis(500);
/// Minimum time between two log lines for the same drop reason.
const LOG_EVERY: Duration = Duration::from_secs(10);
/// An alarm is deactivated when no message was dropped for its reason during this time.
const QUIET: Duration = Duration::from_secs(15);
/// Maximum number of clients that an alarm message or log line names.
const NAMED_MAX: usize = 3;

/// Statistics of the messages that this node has dropped or refused.
#[derive(Default)]
pub struct NodeDrops {
    /// Drops that were reported from outside the shards and are not collected yet.
    pending: Mutex<Drops>,
    records: Mutex<BTreeMap<DropReason, DropReasonStats>>,
}

/// Statistics of the messages dropped for one reason since the start of the node.
#[derive(Clone, Default)]
pub struct DropReasonStats {
    pub total: u64,
    /// Time of the last drop in milliseconds since 1970.
    pub last_at: Option<u64>,
    /// Counts of the drops during the active alarm, or during the last alarm if none is active.
    pub last_episode: DropTally,
}

impl NodeDrops {
    /// Reports messages that were dropped outside a shard.
    pub fn add(&self, client: &str, reason: DropReason, count: u64) {
        self.pending.lock().add(client, reason, count);
    }

    /// Returns the number of dropped messages for each reason since the start of the node.
    pub fn totals(&self) -> BTreeMap<DropReason, u64> {
        self.records.lock().iter().map(|(reason, record)| (*reason, record.total)).collect()
    }

    pub fn stats_for(&self, reason: DropReason) -> DropReasonStats {
        self.records.lock().get(&reason).cloned().unwrap_or_default()
    }
}

/// A period during which messages are repeatedly dropped for one reason.
struct DropEpisode {
    all: DropTally,
    /// Counts of the drops since the last log line.
    unlogged: DropTally,
    last_at: Instant,
    log_at: Instant,
}

/// Collects drops and updates their alarms until the future is dropped.
pub async fn run_drop_alarms(node: Arc<NodeDrops>, shards: Vec<ShardHandle>, control: ControlHandle) {
    let mut episodes = DropEpisodes::default();
    loop {
        platform::task::tick(COLLECT_EVERY).await;
        let now = episodes.collect(&node, &shards, &control).await;
        episodes.expire(now).into_iter().for_each(|reason| control.deactivate_alarm(reason));
    }
}

/// Writes the messages dropped during shutdown to the log file and the alarm history.
pub async fn report_shutdown_drops(node: &NodeDrops, shards: &[ShardHandle], control: &ControlHandle) {
    shards.iter().for_each(|shard| shard.tell(ShardCommand::Abandon));
    let mut episodes = DropEpisodes::default();
    episodes.collect(node, shards, control).await;
    episodes.0.keys().for_each(|reason| control.deactivate_alarm(*reason));
}

#[derive(Default)]
struct DropEpisodes(BTreeMap<DropReason, DropEpisode>);

impl DropEpisodes {
    /// Collects the drops since the last call, and updates their alarms. Returns the current time.
    async fn collect(&mut self, node: &NodeDrops, shards: &[ShardHandle], control: &ControlHandle) -> Instant {
        let mut drops = std::mem::take(&mut *node.pending.lock());
        for shard in shards {
            drops.merge(&shard.ask(ShardCommand::TakeDrops).await.unwrap_or_default());
        }
        let now = Instant::now();
        for (reason, tally) in drops.iter() {
            let all = self.add(reason, tally, now);
            let (total, last_at) = (node.stats_for(reason).total + tally.total(), Some(Clock::epoch().0));
            node.records.lock().insert(reason, DropReasonStats { total, last_at, last_episode: all.clone() });
            let (_, list, name) = counted_by(reason);
            let worst: Vec<_> =
                all.top_clients().iter().map(|(id, count)| json!({ name: id, "count": count })).collect();
            let details = json!({ "reason": reason.short_name(), "count": all.total(), list: worst });
            control.update_alarm(reason, details, describe_drops(reason, all));
        }
        now
    }

    /// Adds drops to the current episode of their reason. Returns the counts of the whole episode.
    fn add(&mut self, reason: DropReason, tally: &DropTally, now: Instant) -> &DropTally {
        let begin =
            || DropEpisode { all: DropTally::default(), unlogged: DropTally::default(), last_at: now, log_at: now };
        let episode = self.0.entry(reason).or_insert_with(begin);
        episode.all.merge(tally);
        episode.unlogged.merge(tally);
        episode.last_at = now;
        &episode.all
    }

    /// Writes the log lines that are due, and returns the reasons whose episodes have ended.
    fn expire(&mut self, now: Instant) -> Vec<DropReason> {
        for (reason, episode) in &mut self.0 {
            if now >= episode.log_at && episode.log(*reason) {
                episode.log_at = now + LOG_EVERY;
            }
        }
        let ended = self.0.extract_if(.., |_, episode| now >= episode.last_at + QUIET);
        ended.map(|(reason, _)| reason).collect()
    }
}

/// When the node stops, write the drops that are not logged yet to the log file.
impl Drop for DropEpisodes {
    fn drop(&mut self) {
        for (reason, episode) in &mut self.0 {
            episode.log(*reason);
        }
    }
}

impl DropEpisode {
    /// Logs the drops since the last log line. Returns false if there are none.
    fn log(&mut self, reason: DropReason) -> bool {
        let unlogged = std::mem::take(&mut self.unlogged);
        if unlogged.total() > 0 {
            tracing::warn!(reason = reason.short_name(), "{}", describe_drops(reason, &unlogged));
        }
        unlogged.total() > 0
    }
}

/// Describes drops for an alarm or log line. Client ids are untrusted, so they are quoted and control characters escaped.
fn describe_drops(reason: DropReason, tally: &DropTally) -> String {
    let (total, worst) = (tally.total(), tally.top_clients());
    let text = format!("{total} {} {}", if total == 1 { "message" } else { "messages" }, reason.text());
    if worst.is_empty() {
        return text;
    }
    let named = &worst[..worst.len().min(NAMED_MAX)];
    let clients: Vec<String> = named.iter().map(|(id, count)| format!("{id:?} ({count})")).collect();
    let others = if named.iter().map(|(_, count)| count).sum::<u64>() < total { " and others" } else { "" };
    let (label, ..) = counted_by(reason);
    format!("{text}. {label}: {}{others}", clients.join(", "))
}

/// Returns the label of the names in a tally, and their keys in the details of an alarm.
fn counted_by(reason: DropReason) -> (&'static str, &'static str, &'static str) {
    match reason {
        DropReason::Abandoned => ("Users", "users", "username"),
        _ if reason.is_counted_by_node() => ("Nodes", "nodes", "node"),
        _ => ("Clients", "clients", "clientid"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tally(clients: &[(&str, u64)]) -> DropTally {
        let mut drops = Drops::default();
        clients.iter().for_each(|(id, count)| drops.add(id, DropReason::Quota, *count));
        drops.iter().next().unwrap().1.clone()
    }

    #[test]
    fn a_sentence_names_the_worst_clients_as_text() {
        let all = tally(&[("a", 1), ("b\n\u{202e}\"", 9), ("c", 3), ("d", 2)]);
        let text = describe_drops(DropReason::Quota, &all);
        assert!(text.starts_with("15 messages refused"), "{text}");
        assert!(text.ends_with(r#"Clients: "b\n\u{202e}\"" (9), "c" (3), "d" (2) and others"#), "{text}");
    }

    #[test]
    fn an_episode_is_logged_at_intervals_and_ends_after_a_quiet_time() {
        let (mut episodes, start) = (DropEpisodes::default(), Instant::now());
        let unlogged = |episodes: &DropEpisodes| episodes.0[&DropReason::Quota].unlogged.total();
        for (second, waiting) in [(0, 0), (1, 2), (9, 4), (10, 0), (11, 2)] {
            let now = start + Duration::from_secs(second);
            episodes.add(DropReason::Quota, &tally(&[("a", 2)]), now);
            assert_eq!((episodes.expire(now), unlogged(&episodes)), (vec![], waiting), "{second}");
        }
        assert_eq!((episodes.expire(start + Duration::from_secs(25)), unlogged(&episodes)), (vec![], 0));
        assert_eq!(episodes.expire(start + Duration::from_secs(26)), [DropReason::Quota]);
    }
}
