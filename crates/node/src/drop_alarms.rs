//! Alarms and log lines about dropped and refused messages: one alarm for each reason, with the count and the clients that have most.
//! So the number of alarms and lines depends neither on the number of clients nor on that of messages (ADR 0026).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use broker::{DropReason, Drops, Tally};
use parking_lot::Mutex;
use platform::Clock;
use serde_json::json;

use crate::control::message::ControlHandle;
use crate::shard::message::{ShardCommand, ShardHandle};

const COLLECT_EVERY: Duration = Duration::from_millis(500);
/// Shortest time between two log lines of one reason.
const LOG_EVERY: Duration = Duration::from_secs(10);
/// An alarm ends when its reason has not occurred for so long.
const QUIET: Duration = Duration::from_secs(15);
/// Clients that a sentence names.
const NAMED_MAX: usize = 3;

/// The dropped and refused messages of the node.
#[derive(Default)]
pub struct NodeDrops {
    /// Messages that no shard has counted, until they are collected.
    pending: Mutex<Drops>,
    records: Mutex<BTreeMap<DropReason, DropRecord>>,
}

/// The messages of one reason since the start of the node.
#[derive(Clone, Default)]
pub struct DropRecord {
    pub total: u64,
    /// Milliseconds since 1970.
    pub last_at: Option<u64>,
    /// The messages of the active or last alarm.
    pub last_episode: Tally,
}

impl NodeDrops {
    /// Reports messages outside a shard.
    pub fn add(&self, client: &str, reason: DropReason, count: u64) {
        self.pending.lock().add(client, reason, count);
    }

    /// The numbers since the start of the node.
    pub fn totals(&self) -> BTreeMap<DropReason, u64> {
        self.records.lock().iter().map(|(reason, record)| (*reason, record.total)).collect()
    }

    pub fn record(&self, reason: DropReason) -> DropRecord {
        self.records.lock().get(&reason).cloned().unwrap_or_default()
    }
}

/// The time in which one reason occurs again and again.
struct Episode {
    all: Tally,
    /// The messages since the last log line.
    unlogged: Tally,
    last_at: Instant,
    log_at: Instant,
}

/// Keeps the alarms current for as long as it is polled.
pub async fn watch(node: Arc<NodeDrops>, shards: Vec<ShardHandle>, control: ControlHandle) {
    let mut episodes = Episodes::default();
    loop {
        tokio::time::sleep(COLLECT_EVERY).await;
        let now = episodes.collect(&node, &shards, &control).await;
        episodes.expire(now).into_iter().for_each(|reason| control.deactivate(reason.alarm()));
    }
}

/// Writes what a stop has dropped into the log file and the history of alarms.
pub async fn report_last(node: &NodeDrops, shards: &[ShardHandle], control: &ControlHandle) {
    shards.iter().for_each(|shard| shard.tell(ShardCommand::Abandon));
    let mut episodes = Episodes::default();
    episodes.collect(node, shards, control).await;
    episodes.0.keys().for_each(|reason| control.deactivate(reason.alarm()));
}

#[derive(Default)]
struct Episodes(BTreeMap<DropReason, Episode>);

impl Episodes {
    /// Takes the drops since the last call, and updates their alarms. Returns the time.
    async fn collect(
        &mut self,
        node: &NodeDrops,
        shards: &[ShardHandle],
        control: &ControlHandle,
    ) -> Instant {
        let mut drops = std::mem::take(&mut *node.pending.lock());
        for shard in shards {
            drops.merge(&shard.ask(ShardCommand::TakeDrops).await.unwrap_or_default());
        }
        let now = Instant::now();
        for (reason, tally) in drops.iter() {
            let all = self.add(reason, tally, now);
            let (total, last_at) = (node.record(reason).total + tally.total(), Some(Clock::epoch().0));
            node.records.lock().insert(reason, DropRecord { total, last_at, last_episode: all.clone() });
            let (list, name) = if reason.names_nodes() { ("nodes", "node") } else { ("clients", "clientid") };
            let worst: Vec<_> =
                all.worst().iter().map(|(id, count)| json!({ name: id, "count": count })).collect();
            let details = json!({ "reason": reason.word(), "count": all.total(), list: worst });
            control.update_alarm(reason.alarm(), details, sentence(reason, all));
        }
        now
    }

    /// Returns the messages of the whole episode.
    fn add(&mut self, reason: DropReason, tally: &Tally, now: Instant) -> &Tally {
        let begin =
            || Episode { all: Tally::default(), unlogged: Tally::default(), last_at: now, log_at: now };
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

/// The node stops, and the log file gets the rest.
impl Drop for Episodes {
    fn drop(&mut self) {
        for (reason, episode) in &mut self.0 {
            episode.log(*reason);
        }
    }
}

impl Episode {
    /// Returns false if there is nothing to log.
    fn log(&mut self, reason: DropReason) -> bool {
        let unlogged = std::mem::take(&mut self.unlogged);
        if unlogged.total() > 0 {
            tracing::warn!(reason = reason.word(), "{}", sentence(reason, &unlogged));
        }
        unlogged.total() > 0
    }
}

/// Clients choose their ids, so these are quoted and have their control characters escaped.
fn sentence(reason: DropReason, tally: &Tally) -> String {
    let (total, worst) = (tally.total(), tally.worst());
    let text = format!("{total} {} {}", if total == 1 { "message" } else { "messages" }, reason.text());
    if worst.is_empty() {
        return text;
    }
    let named = &worst[..worst.len().min(NAMED_MAX)];
    let clients: Vec<String> = named.iter().map(|(id, count)| format!("{id:?} ({count})")).collect();
    let others = if named.iter().map(|(_, count)| count).sum::<u64>() < total { " and others" } else { "" };
    let label = if reason.names_nodes() { "Nodes" } else { "Clients" };
    format!("{text}. {label}: {}{others}", clients.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tally(clients: &[(&str, u64)]) -> Tally {
        let mut drops = Drops::default();
        clients.iter().for_each(|(id, count)| drops.add(id, DropReason::Quota, *count));
        drops.iter().next().unwrap().1.clone()
    }

    #[test]
    fn a_sentence_names_the_worst_clients_as_text() {
        let all = tally(&[("a", 1), ("b\n\u{202e}\"", 9), ("c", 3), ("d", 2)]);
        let text = sentence(DropReason::Quota, &all);
        assert!(text.starts_with("15 messages refused"), "{text}");
        assert!(text.ends_with(r#"Clients: "b\n\u{202e}\"" (9), "c" (3), "d" (2) and others"#), "{text}");
    }

    #[test]
    fn an_episode_is_logged_at_intervals_and_ends_after_a_quiet_time() {
        let (mut episodes, start) = (Episodes::default(), Instant::now());
        let unlogged = |episodes: &Episodes| episodes.0[&DropReason::Quota].unlogged.total();
        for (second, waiting) in [(0, 0), (1, 2), (9, 4), (10, 0), (11, 2)] {
            let now = start + Duration::from_secs(second);
            episodes.add(DropReason::Quota, &tally(&[("a", 2)]), now);
            assert_eq!((episodes.expire(now), unlogged(&episodes)), (vec![], waiting), "{second}");
        }
        assert_eq!((episodes.expire(start + Duration::from_secs(25)), unlogged(&episodes)), (vec![], 0));
        assert_eq!(episodes.expire(start + Duration::from_secs(26)), [DropReason::Quota]);
    }
}
