//! The continuous backup. One of the nodes that have `backup.target` writes it, and another one goes on when that node is gone.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use age::pq::Recipient;
use config::{BackupTarget, Backups};
use futures_util::future::join_all;
use node::{AlarmKind, BACKUP, LifecyclePhase};
use observe::metrics::{Kind, Metric, Values};
use platform::Clock;
use platform::task::spawn_blocking;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::run::Run;
use super::spans::{self, Span};
use super::state::Standing;
use super::target::Target;
use super::{AskSpans, AskStanding, Result};
use crate::Admin;
use crate::query::{Scope, ask_one_within, running_peers};

const ROUND: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_secs(1);
const ALARM_LAG_MS: u64 = 10_000;
/// A run is given up if an object cannot be written for this time.
const WRITE_PATIENCE: Duration = Duration::from_secs(30);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(10);
const LIST_LIMIT: Duration = Duration::from_secs(120);
/// A run ends after the longer time, or after the shorter one once its changes take as long to restore as its beginning.
const RUN_MS: [u64; 2] = [3_600_000, 86_400_000];
/// The bytes that a restore could read in the time that it takes to ask for an object.
const OBJECT_COST: u64 = 256 << 10;
/// The id of the record with the folder of this cluster. A restored cluster lacks it, and so gets a folder of its own.
const FOLDER: &str = "folder";

/// The state of the continuous backup.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct BackupStatus {
    /// The value of `backup.target`.
    pub target: Option<String>,
    /// True from a restore until `backup/resume`.
    pub is_paused: bool,
    /// The node that writes.
    pub node: Option<String>,
    /// The time by which the backup trails.
    pub lag_ms: Option<u64>,
    /// The reason why it cannot be written or listed.
    pub error: Option<String>,
    pub spans: Vec<Span>,
}

impl Standing {
    fn lag_ms(&self) -> Option<u64> {
        self.safe_until.map(|until| Clock::epoch().0.saturating_sub(until))
    }

    fn lags(&self) -> bool {
        !self.is_beginning && self.lag_ms() >= Some(ALARM_LAG_MS)
    }
}

pub async fn status(admin: &Admin) -> BackupStatus {
    let scope = writer(admin).await.map_or(Scope::ThisNode, |(node, _)| Scope::Node(node));
    let lags = async {
        sleep(ROUND).await;
        while !writer(admin).await.is_some_and(|(_, it)| it.lags()) {
            sleep(POLL).await;
        }
    };
    let spans = tokio::select! {
        listed = ask_one_within(admin, scope, LIST_LIMIT, AskSpans) => listed.map_err(|refusal| refusal.message).flatten(),
        () = lags => Err("the target does not answer in time".into()),
    };
    let (node, standing) = writer(admin).await.unzip();
    BackupStatus {
        target: admin.node.settings().backups.continuous.as_ref().map(|it| it.place.clone()),
        is_paused: admin.node.is_paused_after_restore(),
        node,
        lag_ms: standing.as_ref().and_then(Standing::lag_ms),
        error: standing.and_then(|it| it.error).or(spans.clone().err()),
        spans: spans.unwrap_or_default(),
    }
}

async fn writer(admin: &Admin) -> Option<(String, Standing)> {
    let own = (admin.node.name().to_owned(), admin.backup.standing.lock().clone());
    [own].into_iter().chain(poll(admin).await).find(|(_, it)| it.safe_until.is_some())
}

pub(super) async fn local_spans(admin: &Admin) -> Result<Vec<Span>> {
    let continuous = admin.node.settings().backups.continuous.clone().filter(|_| !admin.node.is_paused_after_restore());
    let Some(BackupTarget { place, .. }) = continuous else { return Ok(Vec::new()) };
    spans::of_target(&Target::of_setting(admin, &place)?).await
}

pub fn lag_metric(admin: &Admin) -> Metric {
    let lag = admin.backup.standing.lock().lag_ms().unwrap_or(0);
    let about = "Time by which the continuous backup trails, on the node that writes it.";
    Metric::new("backup.lag_seconds", Kind::Gauge, about, Values::One(lag as f64 / 1_000.0))
}

async fn poll(admin: &Admin) -> Vec<(String, Standing)> {
    let ask = async |peer: String| {
        Some((peer.clone(), ask_one_within(admin, Scope::Node(peer), POLL, AskStanding).await.ok()?))
    };
    join_all(running_peers(&admin.node).await.into_iter().map(ask)).await.into_iter().flatten().collect()
}

/// Takes part until the future is dropped.
pub async fn take_part(admin: Arc<Admin>, settings: Backups) {
    loop {
        *admin.backup.standing.lock() = Standing::default();
        admin.node.alarms().deactivate(AlarmKind::BackupLags);
        let Some(target) = &settings.continuous else { return };
        while !is_elected(&admin).await {
            sleep(POLL).await;
        }
        let folder = folder(&admin).await;
        *admin.backup.standing.lock() =
            Standing { is_candidate: true, safe_until: Some(Clock::epoch().0), is_beginning: true, error: None };
        tracing::info!(folder, "this node writes the continuous backup");
        let supervise = async {
            while is_elected(&admin).await && self::folder(&admin).await == folder {
                update_alarm(&admin);
                sleep(POLL).await;
            }
        };
        tokio::select! {
            () = supervise => {}
            () = write_runs(&admin, target, settings.time_kept(), &folder) => {}
        }
    }
}

/// A node that writes goes on. Otherwise, and among two that write, the first name wins.
async fn is_elected(admin: &Admin) -> bool {
    let node = &admin.node;
    let is_candidate = node.phase() == LifecyclePhase::Running && !node.is_joining() && !node.is_paused_after_restore();
    let is_idle = {
        let mut standing = admin.backup.standing.lock();
        standing.is_candidate = is_candidate;
        standing.safe_until.is_none()
    };
    let wins =
        |(peer, it): &(String, Standing)| !it.is_candidate || (is_idle, node.name()) < (it.safe_until.is_none(), peer);
    // A node that stops has clients for a while, so it goes on until another one can.
    if !is_idle && node.phase() == LifecyclePhase::Stopping {
        return poll(admin).await.iter().all(|(_, it)| !it.is_candidate);
    }
    is_candidate && poll(admin).await.iter().all(wins)
}

async fn folder(admin: &Admin) -> String {
    if let Some(known) = admin.node.records(BACKUP).get(FOLDER) {
        return String::from_utf8_lossy(&known).into_owned();
    }
    let new = format!("cluster-{:08x}", u32::from_ne_bytes(platform::random::bytes()));
    _ = admin.node.write_records(vec![(BACKUP.key(FOLDER), Some(new.clone().into()))]).await;
    new
}

fn update_alarm(admin: &Admin) {
    let standing = admin.backup.standing.lock().clone();
    if !standing.lags() {
        return admin.node.alarms().deactivate(AlarmKind::BackupLags);
    }
    let reason = standing.error.unwrap_or_else(|| "its target is too slow, or a session group has no quorum".into());
    let message = format!("The continuous backup trails by more than 10 s: {reason}");
    admin.node.alarms().update(AlarmKind::BackupLags, json!({ "reason": reason }), message);
}

async fn write_runs(admin: &Arc<Admin>, target: &BackupTarget, kept: Duration, folder: &str) {
    let (mut pause, mut logged) = (Duration::ZERO, String::new());
    loop {
        let began = Instant::now();
        let Err(why) = async { Writer::new(admin, target, kept, folder)?.write().await }.await;
        set_error(admin, &why);
        if why != logged {
            tracing::warn!(reason = why, "the continuous backup begins anew");
            logged = why;
        }
        pause = if began.elapsed() > 6 * RETRY_PAUSE_MAX {
            Duration::ZERO
        } else {
            (2 * pause + POLL / 4).min(RETRY_PAUSE_MAX)
        };
        sleep(pause).await;
    }
}

fn set_error(admin: &Admin, why: &str) {
    let mut standing = admin.backup.standing.lock();
    (standing.is_beginning, standing.error) = (false, Some(why.to_owned()));
}

struct Writer<'a> {
    admin: &'a Arc<Admin>,
    target: Target,
    key: Recipient,
    kept_ms: u64,
    folder: &'a str,
}

impl<'a> Writer<'a> {
    fn new(admin: &'a Arc<Admin>, setting: &BackupTarget, kept: Duration, folder: &'a str) -> Result<Writer<'a>> {
        let key = setting.key.parse().map_err(|why| format!("backup.key is no public key of age: {why}"))?;
        Ok(Writer {
            admin,
            target: Target::of_setting(admin, &setting.place)?,
            key,
            kept_ms: kept.as_millis() as u64,
            folder,
        })
    }

    /// A run goes on until the next one is whole, so that no gap arises.
    async fn write(&self) -> Result<Infallible> {
        let is_whole = |run: &Run| run.manifest.until > 0;
        let is_old = |run: &Run| {
            let (age, [base, later]) = (Clock::epoch().0.saturating_sub(run.manifest.run), run.bytes);
            let is_long = later + u64::from(run.manifest.number) * OBJECT_COST >= base;
            age >= RUN_MS[usize::from(!is_long)].min(self.kept_ms)
        };
        let mut run = Run::begin(self.admin.clone(), ROUND).await?;
        self.write_and_prune(&mut run, is_whole).await?;
        loop {
            self.write_and_prune(&mut run, is_old).await?;
            let mut next = Run::begin(self.admin.clone(), ROUND).await?;
            tokio::select! {
                written = self.write_until(&mut next, is_whole) => written?,
                failed = self.write_until(&mut run, |_| false) => failed?,
            }
            // An idle run has written nothing for a while.
            run.wanted_until = next.manifest.from;
            self.write_until(&mut run, |run| run.manifest.until >= next.manifest.from).await?;
            run = next;
        }
    }

    async fn write_and_prune(&self, run: &mut Run, is_done: impl Fn(&Run) -> bool) -> Result<()> {
        let current = run.manifest.run;
        let prune = async {
            if let Err(why) = self.prune(current).await {
                tracing::warn!(reason = why, "old backups cannot be deleted");
            }
            std::future::pending().await
        };
        tokio::select! {
            written = self.write_until(run, is_done) => written,
            never = prune => never,
        }
    }

    async fn write_until(&self, run: &mut Run, is_done: impl Fn(&Run) -> bool) -> Result<()> {
        while !is_done(run) {
            if let Some(object) = run.next().await? {
                let (key, name) = (self.key.clone(), spans::name_of(self.folder, run.manifest));
                let sealed = spawn_blocking(move || age::encrypt(&key, &object)).await.map_err(|_| "the node stops")?;
                self.put(&name, sealed.map_err(|why| why.to_string())?).await?;
            }
            let mut standing = self.admin.backup.standing.lock();
            if run.until > 0 {
                *standing = Standing {
                    safe_until: standing.safe_until.max(Some(run.until)),
                    is_beginning: false,
                    error: None,
                    ..*standing
                };
            }
        }
        Ok(())
    }

    async fn put(&self, name: &str, bytes: Vec<u8>) -> Result<()> {
        let began = Instant::now();
        loop {
            match self.target.write(name, bytes.clone()).await {
                Err(why) if began.elapsed() < WRITE_PATIENCE => set_error(self.admin, &why),
                other => return other,
            }
            sleep(POLL).await;
        }
    }

    /// The last objects go first, so that the rest of a run is still a backup after an interruption.
    async fn prune(&self, current: u64) -> Result<()> {
        let runs = spans::runs(self.target.list(&format!("{}/", self.folder)).await?);
        for run in spans::obsolete(&runs, Clock::epoch().0.saturating_sub(self.kept_ms), current) {
            for name in run.leftovers.iter().chain(run.objects.iter().rev().map(|object| &object.name)) {
                self.target.delete(name).await?;
            }
        }
        Ok(())
    }
}
