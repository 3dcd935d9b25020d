//! Traces on all nodes. Their records are replicated, and each node writes a file for each running trace.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use crate::api::cluster_traces::{ClusterTraces, TraceFile, TracePart};
use crate::api::{Refusal, Result, Scope};
use auth::ClusterTrace;
use platform::Clock;
use platform::format::rfc3339;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Operator;
use super::ask::Question;
use node::trace::{Subject, Trace};
use platform::log::Level;

/// Interval of the checks whether a trace begins or ends.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// The traces on all nodes, as this node has applied them.
#[derive(Default)]
pub(super) struct AppliedTraces {
    /// The running ones, by name. Without a [`Trace`] if its file cannot be opened.
    pub running: BTreeMap<String, (ClusterTrace, Option<Arc<Trace>>)>,
    /// The names of the files that belong to a trace. Other files are deleted.
    files: Option<BTreeSet<String>>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum ClusterTracesQuestion {
    ApplyTraces,
    TraceFiles,
    /// Name, position and number of bytes.
    ReadTrace(String, u64, usize),
}

impl Question for ClusterTracesQuestion {
    async fn answer(self, node: &Operator) -> Value {
        match self {
            ClusterTracesQuestion::ApplyTraces => {
                node.apply_cluster_traces().await;
                json!(true)
            }
            ClusterTracesQuestion::TraceFiles => json!(node.local_trace_files()),
            ClusterTracesQuestion::ReadTrace(name, position, bytes) => {
                let Some(path) = node.trace_path(&name) else { return Value::Null };
                let part = tokio::task::spawn_blocking(move || read_part(&path, position, bytes)).await;
                json!(part.ok().and_then(io::Result::ok))
            }
        }
    }
}

impl ClusterTraces for Operator {
    fn cluster_traces(&self) -> BTreeMap<String, ClusterTrace> {
        self.access_control.lists().traces().clone()
    }

    async fn write_cluster_traces(&self, changes: Vec<(String, Option<ClusterTrace>)>) -> Result<()> {
        let record = |(name, trace): (String, Option<ClusterTrace>)| {
            (ClusterTrace::key(&name), trace.map(|trace| json!(trace)))
        };
        self.write_access(changes.into_iter().map(record).collect()).await?;
        self.ask_nodes::<bool>(Scope::Cluster, ClusterTracesQuestion::ApplyTraces).await.map(drop)
    }

    async fn trace_files(&self) -> Result<Vec<(String, BTreeMap<String, TraceFile>)>> {
        self.ask_nodes(Scope::Cluster, ClusterTracesQuestion::TraceFiles).await
    }

    async fn read_trace(
        &self,
        node: Scope,
        name: String,
        position: u64,
        bytes: usize,
    ) -> Result<Option<TracePart>> {
        let question = ClusterTracesQuestion::ReadTrace(name, position, bytes);
        let mut answers = self.ask_nodes(node, question).await?;
        answers.pop().map(|(_, part)| part).ok_or_else(|| Refusal::not_found("the node does not answer"))
    }
}

impl Operator {
    /// Begins and ends traces on time, and applies changes by other nodes. Also ends following messages.
    pub async fn keep_traces(self: Arc<Self>) {
        loop {
            self.apply_cluster_traces().await;
            self.end_following_on_time().await;
            tokio::time::sleep(CHECK_EVERY).await;
        }
    }

    /// Opens the files of the traces that run now, closes those of the others, and deletes the files of deleted traces.
    pub(crate) async fn apply_cluster_traces(&self) {
        let now = Clock::epoch().0 / 1000;
        let known = self.cluster_traces();
        let files = known.iter().map(|(name, trace)| file_name(name, trace)).collect();
        let mut traces = self.traces.lock().await;
        let applied = &mut traces.cluster;
        let is_on = self.settings_in_force().modules.loaded.is_on("emqx_mod_trace");
        let running: BTreeMap<_, _> =
            known.into_iter().filter(|(_, trace)| is_on && trace.status(now) == "running").collect();
        let is_applied = applied.running.iter().map(|(name, (trace, _))| (name, trace)).eq(&running);
        if !is_applied {
            let mut before = std::mem::take(&mut applied.running);
            for (name, trace) in running {
                let open = match before.remove(&name) {
                    Some((former, open)) if former == trace => open,
                    _ => self.open_cluster_trace(&name, &trace),
                };
                applied.running.insert(name, (trace, open));
            }
        }
        if applied.files.as_ref() != Some(&files) {
            delete_other_files(&self.trace_dir, &files);
            applied.files = Some(files);
        }
        if !is_applied {
            self.send_traces(traces).await;
        }
    }

    fn open_cluster_trace(&self, name: &str, trace: &ClusterTrace) -> Option<Arc<Trace>> {
        let subject = match &*trace.kind {
            "ip_address" => Ok(Subject::AddressStart(trace.subject.clone())),
            kind => Subject::parse(kind, &trace.subject),
        };
        let path = self.trace_dir.join(file_name(name, trace));
        let opened =
            subject.and_then(|subject| Trace::open(subject, Level::All, &path).map_err(|e| e.to_string()));
        match opened {
            Ok(trace) => Some(Arc::new(trace)),
            Err(why) => {
                tracing::warn!(trace = name, why, "a trace on all nodes has no file here");
                None
            }
        }
    }

    fn trace_path(&self, name: &str) -> Option<PathBuf> {
        let lists = self.access_control.lists();
        lists.traces().get(name).map(|trace| self.trace_dir.join(file_name(name, trace)))
    }

    fn local_trace_files(&self) -> BTreeMap<String, TraceFile> {
        let file = |(name, trace): (String, ClusterTrace)| {
            let file = file_name(&name, &trace);
            let facts = fs::metadata(self.trace_dir.join(&file)).ok()?;
            let mtime = facts.modified().ok()?.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
            Some((name, TraceFile { file, size: facts.len(), mtime }))
        };
        self.cluster_traces().into_iter().filter_map(file).collect()
    }
}

/// `trace_door_2024-03-05.log`.
fn file_name(name: &str, trace: &ClusterTrace) -> String {
    let start = rfc3339(trace.start_at);
    format!("trace_{name}_{}.log", start.split('T').next().unwrap_or_default())
}

/// Deletes files of traces that do not exist any more.
fn delete_other_files(dir: &Path, known: &BTreeSet<String>) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let is_stale = entry.file_name().to_str().is_some_and(|name| {
            name.starts_with("trace_") && name.ends_with(".log") && !known.contains(name)
        });
        if is_stale && let Err(error) = fs::remove_file(entry.path()) {
            tracing::warn!(file = %entry.path().display(), %error, "the file of a deleted trace remains");
        }
    }
}

/// Reads up to `bytes` bytes. A character at the end that is not complete belongs to the next part.
fn read_part(path: &Path, position: u64, bytes: usize) -> io::Result<TracePart> {
    let mut file = File::open(path)?;
    let position = position.min(file.metadata()?.len());
    file.seek(SeekFrom::Start(position))?;
    let mut part = Vec::new();
    file.take(bytes as u64).read_to_end(&mut part)?;
    if let Err(error) = std::str::from_utf8(&part)
        && error.error_len().is_none()
        && error.valid_up_to() > 0
    {
        part.truncate(error.valid_up_to());
    }
    Ok(TracePart { next: position + part.len() as u64, text: String::from_utf8_lossy(&part).into_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_of_a_file_end_between_characters() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("trace.log");
        fs::write(&path, "aéz").expect("a file");
        let part = |position, bytes| {
            let part = read_part(&path, position, bytes).expect("it can be read");
            (part.text, part.next)
        };
        assert_eq!(part(0, 2), ("a".into(), 1));
        assert_eq!(part(1, 2), ("é".into(), 3));
        assert_eq!(part(3, 9), ("z".into(), 4));
        assert_eq!(part(99, 9), (String::new(), 4));
    }

    #[test]
    fn only_files_of_deleted_traces_are_deleted() {
        let dir = tempfile::tempdir().expect("a directory");
        for name in ["trace_a_2024-03-05.log", "trace_b_2024-03-05.log", "own.log"] {
            fs::write(dir.path().join(name), "").expect("a file");
        }
        delete_other_files(dir.path(), &["trace_a_2024-03-05.log".to_owned()].into());
        let mut left: Vec<_> =
            fs::read_dir(dir.path()).expect("a directory").flatten().map(|entry| entry.file_name()).collect();
        left.sort();
        assert_eq!(left, ["own.log", "trace_a_2024-03-05.log"]);
    }
}
