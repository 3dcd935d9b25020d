//! Runs a rule over the history of a stream (decisions/rules.md#last-seen-devices-and-replays).
//!
//! A rule has at most one *replay*, which is a record of the cluster. The node that runs it writes its progress as another record, so
//! that it cannot bring a cancelled replay back.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker::streams::clock::locate;
use broker::streams::cursor::Start;
use broker::streams::page::{self, Method, ReadError};
use integration::engine::Replayer;
use integration::record_kinds::RULES;
use node::{LifecyclePhase, Node, RecordKind};
use platform::Clock;
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use streaming::NodeLog;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::access::records;
use crate::refusal::run_blocking;
use crate::{Admin, Code, Refusal, Result};

/// Both have the id of the rule.
const REPLAYS: RecordKind = RecordKind("replay");
const PROGRESS: RecordKind = RecordKind("replay_progress");
const PAUSE: Duration = Duration::from_secs(1);
const PAGE_MESSAGES: usize = 4_000;

/// Positions are times in microseconds since 1970.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct Replay {
    pub stream: String,
    pub from: u64,
    pub until: u64,
    /// Milliseconds since 1970.
    pub started_at: u64,
    /// A later rule of the same id does not inherit the replay.
    rule_created_at: u64,
    /// It runs on this node, or on the first one while that is away.
    pub node: String,
}

#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct Progress {
    /// That of its replay.
    started_at: u64,
    /// The buffers of the rule have all before this position.
    pub next: u64,
    /// The messages on which the rule has run.
    pub messages: u64,
    /// The messages on which its SQL or an action has failed.
    pub failed: u64,
    /// True if the stream has lost or trimmed some of the wanted messages.
    pub has_gap: bool,
    pub has_ended: bool,
    /// The reason why it has ended early.
    pub error: Option<String>,
}

fn read<T: DeserializeOwned>(node: &Node, kind: RecordKind, rule_id: &str) -> Option<T> {
    serde_json::from_slice(&node.records(kind).get(rule_id)?).ok()
}

fn rule_created_at(node: &Node, rule_id: &str) -> Option<u64> {
    read::<serde_json::Value>(node, RULES, rule_id)?["created_at"].as_u64()
}

pub fn find(node: &Node, rule_id: &str) -> Option<(Replay, Progress)> {
    let is_own = |it: &Replay| rule_created_at(node, rule_id).is_none_or(|at| at == it.rule_created_at);
    let replay = read(node, REPLAYS, rule_id).filter(is_own)?;
    let progress = read::<Progress>(node, PROGRESS, rule_id).filter(|it| it.started_at == replay.started_at);
    let first = Progress { started_at: replay.started_at, next: replay.from, ..Progress::default() };
    Some((replay, progress.unwrap_or(first)))
}

/// Begins a replay. It ends at `until`, and at the latest where the stream ends now.
pub async fn begin(admin: &Admin, rule_id: &str, stream: &str, [from, until]: [Option<Start>; 2]) -> Result<()> {
    let (node, log) = (&admin.node, NodeLog(admin.node.clone()));
    let rule_created_at = admin
        .integration
        .engine
        .statement(rule_id)
        .and(rule_created_at(node, rule_id))
        .ok_or_else(|| Refusal::new(Code::NotFound, "not_found", format!("there is no rule {rule_id}")))?;
    if find(node, rule_id).is_some_and(|(_, progress)| !progress.has_ended) {
        let text = format!("a replay of this rule is under way. This ends it: flockmq rules replay {rule_id} --cancel");
        return Err(Refusal::new(Code::BadRequest, "already_running", text));
    }
    let positions = async {
        let last = page::Request { stream, filter: None, from: u64::MAX, limit: 1, method: Method::Scan };
        let horizon = page::read(&log, last).await?.horizon;
        let from =
            locate(&log, stream, from.filter(|it| *it != Start::At(0)).unwrap_or(Start::At(horizon.trimmed_until)))
                .await?;
        Ok((from, locate(&log, stream, until.unwrap_or(Start::At(u64::MAX))).await?, horizon.end))
    };
    let (from, until, end) = positions.await.map_err(|why| match why {
        ReadError::NoSuchStream => {
            Refusal::new(Code::NotFound, "no_such_stream", format!("there is no stream {stream}"))
        }
        ReadError::Unavailable => Refusal::no_quorum("the Raft log does not answer".into()),
    })?;
    if until < from {
        return Err(Refusal::bad_parameter("until is before from, or before the first message that the stream keeps"));
    }
    let (stream, started_at) = (stream.to_owned(), Clock::epoch().0);
    let replay =
        Replay { stream, from, until: until.min(end), started_at, rule_created_at, node: node.name().to_owned() };
    records::write_many(node, vec![(REPLAYS.key(rule_id), records::encode(&replay))]).await
}

/// Ends a replay, and forgets it. The records in the buffers are still sent.
pub async fn cancel(node: &Arc<Node>, rule_id: &str) -> Result<()> {
    records::write_many(node, [REPLAYS, PROGRESS].map(|kind| (kind.key(rule_id), None)).into()).await
}

/// Runs the replays of this node, until the future is dropped.
pub async fn run(admin: Arc<Admin>) {
    let (node, has_news) = (&admin.node, admin.node.watch_records(&[REPLAYS]));
    // Dropping a set ends its task.
    let mut own = BTreeMap::<(String, u64), JoinSet<()>>::new();
    loop {
        let (all, mut before, mut is_idle) = (node.records(REPLAYS).all(), std::mem::take(&mut own), true);
        for (rule_id, (replay, progress)) in all.keys().filter_map(|id| Some((id.to_string(), find(node, id)?))) {
            is_idle &= progress.has_ended;
            if progress.has_ended || node.phase() != LifecyclePhase::Running || node.is_joining() {
                continue;
            }
            let running = node.cluster_status().await.running_nodes;
            if running.iter().find(|it| **it == replay.node).or(running.first()).is_some_and(|it| it == node.name()) {
                let key = (rule_id.clone(), replay.started_at);
                let task = before.remove(&key).unwrap_or_else(|| {
                    let mut task = JoinSet::new();
                    task.spawn_local(play(admin.clone(), rule_id, replay, progress));
                    task
                });
                own.insert(key, task);
            }
        }
        drop(before);
        tokio::select! {
            () = has_news.notified() => {}
            () = sleep(PAUSE), if !is_idle => {}
        }
    }
}

async fn play(admin: Arc<Admin>, rule_id: String, replay: Replay, mut progress: Progress) {
    let node = &admin.node;
    let is_deleted = async {
        while node.records(RULES).get(&rule_id).is_some() {
            sleep(PAUSE).await;
        }
    };
    let outcome = tokio::select! {
        outcome = feed(&admin, &rule_id, &replay, &mut progress) => outcome,
        () = is_deleted => Err("the rule is deleted".into()),
    };
    (progress.has_ended, progress.error) = (true, outcome.err());
    tracing::info!(rule = rule_id, messages = progress.messages, error = progress.error, "a replay has ended");
    save(node, &rule_id, &progress).await;
}

async fn save(node: &Node, rule_id: &str, progress: &Progress) {
    // After a lost write some messages come again, with the same ids.
    _ = node.write_records(vec![(PROGRESS.key(rule_id), records::encode(progress))]).await;
}

async fn feed(
    admin: &Admin,
    rule_id: &str,
    replay: &Replay,
    progress: &mut Progress,
) -> std::result::Result<(), String> {
    let (mut replayer, mut saved_at) =
        (Replayer::new(&admin.integration.engine, rule_id, &replay.stream), Instant::now());
    while progress.next < replay.until {
        replayer.await_room().await;
        let (log, runtime, stream) = (NodeLog(admin.node.clone()), Handle::current(), replay.stream.clone());
        let (from, until) = (progress.next, replay.until);
        let step = run_blocking(move || {
            let wanted =
                page::Request { stream: &stream, filter: None, from, limit: PAGE_MESSAGES, method: Method::Scan };
            let read = runtime.block_on(page::read(&log, wanted)).map(|page| {
                let count = replayer.evaluate(&page.messages[..page.messages.partition_point(|(at, _)| *at < until)]);
                (count, page.next, page.has_gap || page.horizon.trimmed_until > from)
            });
            (replayer, read)
        });
        let read;
        (replayer, read) = step.await.map_err(|refusal| refusal.message)?;
        match read {
            Err(ReadError::NoSuchStream) => return Err("the stream is deleted".into()),
            Ok((count, next, has_gap)) if next > from => {
                let (count, failed) = count?;
                replayer.commit().await?;
                (progress.next, progress.messages) = (next.min(until), progress.messages + count);
                progress.failed += failed;
                progress.has_gap |= has_gap;
            }
            _ => sleep(PAUSE).await,
        }
        if saved_at.elapsed() >= PAUSE {
            saved_at = Instant::now();
            save(&admin.node, rule_id, progress).await;
        }
    }
    Ok(())
}
