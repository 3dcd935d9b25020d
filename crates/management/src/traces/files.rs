//! The files of the traces that run on all nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use mqtt::tenant;
use node::ObserverHandle;
use observe::packet_trace::{Trace, TraceTarget};
use platform::Clock;
use platform::format::rfc3339;
use platform::log::Level;

use super::{ClusterTrace, TRACES};
use crate::Admin;

/// All traces, by name.
pub fn cluster_traces(admin: &Admin) -> BTreeMap<String, ClusterTrace> {
    let records = admin.node.records(TRACES).all();
    records.iter().filter_map(|(name, value)| Some((name.to_string(), serde_json::from_slice(value).ok()?))).collect()
}

/// Opens the files of the traces that run now, closes those of the others, and deletes the files of deleted traces.
pub async fn update_trace_files(admin: &Admin) {
    let now = Clock::epoch_secs();
    let known = cluster_traces(admin);
    let files = known.iter().map(|(name, trace)| file_name(name, trace)).collect();
    let mut traces = admin.traces.lock().await;
    let applied = &mut traces.cluster;
    let is_on = admin.node.settings().modules.loaded.is_on("emqx_mod_trace");
    let running: BTreeMap<_, _> =
        known.into_iter().filter(|(_, trace)| is_on && trace.status(now) == "running").collect();
    let is_applied = applied.running.iter().map(|(name, (trace, _))| (name, trace)).eq(&running);
    if !is_applied {
        let mut before = std::mem::take(&mut applied.running);
        for (name, trace) in running {
            let open = match before.remove(&name) {
                Some((former, open)) if former == trace => open,
                _ => open_cluster_trace(admin, &name, &trace),
            };
            applied.running.insert(name, (trace, open));
        }
    }
    if applied.files.as_ref() != Some(&files) {
        delete_stale_trace_files(&trace_dir(admin), &files);
        applied.files = Some(files);
    }
}

/// Returns the file name of a trace, such as `trace_door_2024-03-05.log` for the trace `door`.
pub fn file_name(name: &str, trace: &ClusterTrace) -> String {
    let start = rfc3339(trace.start_at);
    format!("trace_{}_{}.log", flat_name(name), start.split('T').next().unwrap_or_default())
}

/// Returns a stored name without its slashes. The result is unique, as no name of a trace has a dot.
pub fn flat_name(stored: &str) -> String {
    tenant::split(stored).map_or_else(|| stored.to_owned(), |(tenant, name)| format!("{tenant}.{name}"))
}

pub fn trace_dir(admin: &Admin) -> PathBuf {
    admin.node.settings().node.data_dir.join("trace")
}

fn open_cluster_trace(admin: &Admin, name: &str, trace: &ClusterTrace) -> Option<ObserverHandle<Trace>> {
    let subject = match &*trace.kind {
        "ip_address" => Ok(TraceTarget::AddressStart(trace.subject.clone())),
        kind => TraceTarget::parse(kind, &trace.subject),
    };
    let path = trace_dir(admin).join(file_name(name, trace));
    let open = |subject| match tenant::of(name) {
        Some(tenant) => Trace::open_for_tenant(tenant, subject, &path),
        None => Trace::open(subject, Level::All, &path),
    };
    let opened = subject.and_then(|subject| open(subject).map_err(|e| e.to_string()));
    match opened {
        Ok(trace) => Some(admin.node.add_observer(trace)),
        Err(why) => {
            tracing::warn!(trace = name, why, "a trace on all nodes has no file here");
            None
        }
    }
}

/// Deletes files of traces that do not exist any more.
fn delete_stale_trace_files(dir: &Path, known: &BTreeSet<String>) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let is_stale = entry
            .file_name()
            .to_str()
            .is_some_and(|name| name.starts_with("trace_") && name.ends_with(".log") && !known.contains(name));
        if is_stale && let Err(error) = fs::remove_file(entry.path()) {
            tracing::warn!(file = %entry.path().display(), %error, "the file of a deleted trace remains");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_files_of_deleted_traces_are_deleted() {
        let dir = tempfile::tempdir().expect("a directory");
        for name in ["trace_a_2024-03-05.log", "trace_b_2024-03-05.log", "own.log"] {
            fs::write(dir.path().join(name), "").expect("a file");
        }
        delete_stale_trace_files(dir.path(), &["trace_a_2024-03-05.log".to_owned()].into());
        let mut left: Vec<_> =
            fs::read_dir(dir.path()).expect("a directory").flatten().map(|entry| entry.file_name()).collect();
        left.sort();
        assert_eq!(left, ["own.log", "trace_a_2024-03-05.log"]);
    }
}
