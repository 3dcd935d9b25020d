//! A *run* makes the objects of a backup: the maps, the files of each journal, and beside and after those the changes of both.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use node::status::{GroupStatus, Role};
use platform::Clock;
use platform::task::spawn_blocking;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::maps::MapScanner;
use super::object::{Manifest, Member, Object};
use super::taps::{self, Chunk, GroupState};
use super::{Close, Groups, Open, ReadFile, ReadRecords, Result};
use crate::Admin;
use crate::query::{Query, Scope, ask_one_within};
use crate::queue_view::background;

/// An object takes no further part of a kind once it has so many bytes of that kind.
const KIND_BYTES: usize = 4 << 20;
/// So many bytes fit into the reply of another node.
const REMOTE_BYTES: usize = 700 << 10;
const ASK_LIMIT: Duration = Duration::from_secs(20);
/// A replica learns of a commit a moment after its leader.
const COMMIT_DELAY_MS: u64 = 500;
/// The maps are scanned for at most a twentieth of the time, but at least so often.
const SCAN_PAUSE_MAX: Duration = Duration::from_secs(30);
/// An idle cluster still tells so often that its backup is current.
const SIGN_OF_LIFE_MS: u64 = 60_000;
const ARCHIVE_ROUND: Duration = Duration::from_millis(100);
/// An archive fails if its journals make no progress for this time.
const ARCHIVE_PATIENCE: Duration = Duration::from_secs(30);

pub(super) struct Run {
    admin: Arc<Admin>,
    /// That of the last object.
    pub manifest: Manifest,
    /// The latest time that needs no further object; 0 while the run is not whole.
    pub until: u64,
    /// The bytes of the objects before and after the run became whole.
    pub bytes: [u64; 2],
    feeds: Vec<Feed>,
    maps: MapScanner,
    scan: Scan,
    round: Duration,
    round_at: Instant,
    /// An object has to reach this time even if nothing changes, for instance because records were read then.
    pub wanted_until: u64,
    /// False if its work gives way to that for clients. A continuous backup would then fall behind on a busy node.
    is_urgent: bool,
}

enum Scan {
    DueAt(Instant),
    /// With the time that it has taken so far.
    UnderWay(Duration),
}

/// The journal of one session group on one node.
struct Feed {
    group: u8,
    node: String,
    generation: u32,
    tap: u64,
    has_files: bool,
    has_records: bool,
    /// Times, each with the last entry that was committed then, which has not been read yet.
    awaited: VecDeque<(u64, u64)>,
    until: u64,
}

/// Sends the objects of an archive with all that the cluster has acknowledged so far. It ends early if nobody takes them.
pub async fn write_archive(admin: Arc<Admin>, objects: &mpsc::Sender<Vec<u8>>) -> Result<()> {
    let (mut run, mut progress_at) = (Run::begin(admin, ARCHIVE_ROUND).await?, Instant::now());
    run.is_urgent = false;
    while run.manifest.until == 0 {
        if let Some(object) = run.next().await? {
            objects.send(object).await.map_err(|_| "the client has gone")?;
            progress_at = Instant::now();
        } else if progress_at.elapsed() > ARCHIVE_PATIENCE {
            return Err("a session group has no quorum".into());
        }
    }
    Ok(())
}

/// Returns the reason why a backup cannot begin now.
pub async fn check(admin: &Admin) -> Result<()> {
    taps::groups(&admin.node).await.iter().try_for_each(|group| source(admin, group).map(drop))
}

/// Returns the node whose journal of a group is copied.
fn source(admin: &Admin, group: &GroupStatus) -> Result<String> {
    let own = matches!(group.role, Role::Leader | Role::Voter).then(|| admin.node.name().to_owned());
    let source = own.or_else(|| group.leader.clone()).filter(|_| group.has_quorum);
    source.ok_or_else(|| format!("session group {} has no quorum: flockmq durable status", group.group))
}

async fn ask<T, Q: Query<Reply = Result<T>>>(admin: &Admin, node: &str, query: Q) -> Result<T> {
    let reply = ask_one_within(admin, Scope::Node(node.into()), ASK_LIMIT, query).await;
    reply.map_err(|refusal| refusal.message).flatten().map_err(|why| format!("{node}: {why}"))
}

impl Run {
    /// The journals are read in each `round`.
    pub async fn begin(admin: Arc<Admin>, round: Duration) -> Result<Run> {
        check(&admin).await?;
        let lineage = admin.node.cluster_id().await.lineage();
        Ok(Run {
            admin,
            manifest: Manifest { run: Clock::epoch().0, lineage, ..Manifest::default() },
            until: 0,
            bytes: [0; 2],
            feeds: Vec::new(),
            maps: MapScanner::default(),
            scan: Scan::UnderWay(Duration::ZERO),
            round,
            round_at: Instant::now(),
            wanted_until: 0,
            is_urgent: true,
        })
    }

    /// Returns the next object, or `None` after a round in which nothing has changed.
    pub async fn next(&mut self) -> Result<Option<Vec<u8>>> {
        let mut members = Vec::new();
        if self.manifest.from == 0 {
            self.read_maps(&mut members).await?;
            if matches!(self.scan, Scan::DueAt(_)) {
                self.open_feeds().await?;
            }
        } else {
            self.await_work().await?;
            self.read_records(&mut members).await?;
            self.read_files(&mut members).await?;
            self.read_maps(&mut members).await?;
            let until = self.feeds.iter().map(|feed| if feed.has_files { 0 } else { feed.until }).min();
            let until = until.unwrap_or(Clock::epoch().0);
            // The clock may go back, but a whole run stays whole.
            self.until = if until >= self.manifest.from { self.until.max(until) } else { self.until };
            let written = self.manifest.until;
            let is_news = written < self.wanted_until || self.until >= written + SIGN_OF_LIFE_MS;
            if members.is_empty() && !(is_news && self.until > written) {
                return Ok(None);
            }
        }
        self.bytes[usize::from(self.manifest.until > 0)] +=
            members.iter().map(|it| it.bytes().len() as u64).sum::<u64>();
        self.manifest = Manifest { number: self.manifest.number + 1, until: self.until, ..self.manifest };
        let object = Object { members, manifest: self.manifest };
        let encoded = match self.is_urgent {
            true => spawn_blocking(|| object.encode(|| ())).await.ok(),
            false => background::run(|| object.encode(platform::background::yield_if_busy)).await,
        };
        encoded.ok_or("the node stops")?.map(Some).map_err(|why| why.to_string())
    }

    async fn open_feeds(&mut self) -> Result<()> {
        for status in taps::groups(&self.admin.node).await {
            let (group, node, generation) = (status.group, source(&self.admin, &status)?, status.generation);
            let (tap, awaited) = (ask(&self.admin, &node, Open(group)).await?, VecDeque::new());
            self.feeds.push(Feed {
                group,
                node,
                generation,
                tap,
                has_files: true,
                has_records: true,
                awaited,
                until: 0,
            });
        }
        (self.manifest.from, self.manifest.groups) = (Clock::epoch().0, self.feeds.len() as u64);
        // Operators name times in whole seconds.
        self.wanted_until = self.manifest.from + 1_000;
        Ok(())
    }

    /// Waits for the next round unless there is more to read. A round notes what is committed, and finds replaced journals.
    async fn await_work(&mut self) -> Result<()> {
        if matches!(self.scan, Scan::DueAt(_)) && !self.feeds.iter().any(|feed| feed.has_files || feed.has_records) {
            sleep_until(self.round_at).await;
        } else if Instant::now() < self.round_at {
            return Ok(());
        }
        self.round_at = Instant::now() + self.round;
        let (time, mut states) = (Clock::epoch().0 - COMMIT_DELAY_MS, BTreeMap::<String, Vec<GroupState>>::new());
        if self.feeds.is_empty() && self.admin.node.has_raft_log() {
            return Err("the sessions are replicated now".into());
        }
        for feed in &mut self.feeds {
            if !states.contains_key(&feed.node) {
                let asked =
                    ask_one_within(&self.admin, Scope::Node(feed.node.clone()), self.round + ASK_LIMIT / 10, Groups)
                        .await;
                states.insert(feed.node.clone(), asked.map_err(|refusal| refusal.message)?);
            }
            let state = states[&feed.node].iter().find(|it| (it.group, it.generation) == (feed.group, feed.generation));
            let state =
                state.ok_or_else(|| format!("{}: its replica of session group {} has ended", feed.node, feed.group))?;
            feed.awaited.extend(state.committed.map(|index| (time, index)));
            feed.has_records = true;
        }
        Ok(())
    }

    async fn read_records(&mut self, members: &mut Vec<Member>) -> Result<()> {
        let mut size = 0;
        // The group that has waited longest goes first.
        self.feeds.sort_by_key(|feed| feed.until);
        for feed in &mut self.feeds {
            let mut bytes = Vec::new();
            while feed.has_records && size + bytes.len() < KIND_BYTES {
                let query = ReadRecords(feed.tap, feed.bytes_max(&self.admin));
                let (Chunk(part), last_entry) = ask(&self.admin, &feed.node, query).await?;
                bytes.extend(part);
                feed.has_records = last_entry.is_none();
                while let Some((time, _)) = feed.awaited.pop_front_if(|(_, index)| Some(*index) <= last_entry) {
                    feed.until = time;
                }
            }
            if !bytes.is_empty() {
                (size, self.wanted_until) = (size + bytes.len(), self.wanted_until.max(Clock::epoch().0));
                members.push(Member::Records { group: feed.group, bytes });
            }
        }
        Ok(())
    }

    async fn read_files(&mut self, members: &mut Vec<Member>) -> Result<()> {
        let mut size = 0;
        for feed in &mut self.feeds {
            while feed.has_files && size < KIND_BYTES {
                let part = ask(&self.admin, &feed.node, ReadFile(feed.tap, feed.bytes_max(&self.admin))).await?;
                feed.has_files = part.is_some();
                if let Some((name, offset, Chunk(bytes))) = part {
                    size += bytes.len();
                    members.push(Member::File { group: feed.group, name, offset, bytes });
                }
            }
        }
        Ok(())
    }

    async fn read_maps(&mut self, members: &mut Vec<Member>) -> Result<()> {
        let (began, mut page, mut has_ended) = (Instant::now(), Vec::new(), false);
        let earlier = match self.scan {
            Scan::DueAt(due) if began < due => return Ok(()),
            Scan::DueAt(_) => Duration::ZERO,
            Scan::UnderWay(taken) => taken,
        };
        while !has_ended && page.len() < KIND_BYTES && (self.manifest.from == 0 || began.elapsed() < self.round) {
            has_ended = self.maps.step(&self.admin.node, &mut page).await?;
        }
        let taken = earlier + began.elapsed();
        self.scan =
            if has_ended { Scan::DueAt(began + (20 * taken).min(SCAN_PAUSE_MAX)) } else { Scan::UnderWay(taken) };
        members.extend((!page.is_empty()).then_some(Member::Maps(page)));
        Ok(())
    }
}

impl Feed {
    fn bytes_max(&self, admin: &Admin) -> usize {
        if self.node == admin.node.name() { KIND_BYTES } else { REMOTE_BYTES }
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        for Feed { node, tap, .. } in self.feeds.drain(..) {
            let admin = self.admin.clone();
            // A node that misses this closes the tap when it is idle.
            platform::task::spawn(
                async move { _ = ask_one_within(&admin, Scope::Node(node), ASK_LIMIT, Close(tap)).await },
            );
        }
    }
}
