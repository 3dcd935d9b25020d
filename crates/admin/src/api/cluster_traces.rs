//! Traces of a client, a topic or an address on all nodes, as those of the module `emqx_mod_trace` of 4.4: list, start, stop,
//! and their files.
//!
//! The trace definitions are replicated records, and each node writes a file for each running trace.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::IntoResponse;
use management::Admin;
use management::access::records;
use management::access::tenant_state::check_tenant;
use management::refusal::run_blocking;
use management::traces::files::{cluster_traces, file_name, flat_name, trace_dir, update_trace_files};
use management::traces::{ClusterTrace, TRACES};
use mqtt::tenant;
use platform::Clock;
use platform::format::{read_seconds, rfc3339};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::{Mutex, Semaphore};

use super::message_trace;
use crate::rest::archive::stream_archive;
use crate::rest::schema::Archive;
use crate::rest::{
    Answer, Code, Done, Endpoint, Namespace, Refusal, Request, Result, Scope, endpoint_table, query, query_table,
};

/// Maximum number of traces, including stopped ones.
const TRACES_MAX: usize = 30;
/// The same for each tenant, and the maximum number of unfinished traces of all tenants. Each of these needs a thread.
const TENANT_TRACES_MAX: usize = 5;
const UNFINISHED_OF_TENANTS_MAX: usize = 100;
/// Limits of a tenant's trace: the time until its end, and the sizes of its name and subject.
const TENANT_SECONDS_MAX: u64 = 24 * 3600;
const TENANT_NAME_BYTES_MAX: usize = 128;
const TENANT_SUBJECT_BYTES_MAX: usize = 1_024;
/// Duration of a trace that has no `end_at`, in seconds.
const SECONDS_DEFAULT: u64 = 600;
/// Maximum number of bytes that are read from a trace file at a time.
const PART_BYTES_MAX: usize = 256 << 10;
/// Interval of the check for traces that must start or stop.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// Locked between the count of the traces and the write that depends on it.
static TURN: Mutex<()> = Mutex::const_new(());
/// Leaves some of the node's concurrent downloads to the platform.
static TENANT_DOWNLOADS: Semaphore = Semaphore::const_new(2);

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/trace" [Tenants] list, "Lists the traces on all nodes, the latest start first." -> Vec<ClusterTraceJson>;
    POST "/api/v4/trace" [Tenants] start, "Starts a trace on all nodes. Fields: name, type (clientid, topic, ip_address), a field of that name with the subject, start_at, end_at." (NewTrace) -> Done;
    DELETE "/api/v4/trace" [Tenants] delete_all, "Deletes all traces and their files." -> Done;
    DELETE "/api/v4/trace/{name}" [Tenants] delete, "Deletes a trace and its files." -> Done;
    PUT "/api/v4/trace/{name}/stop" [Tenants] stop, "Stops a trace. Its files remain." -> Stopped;
    GET "/api/v4/trace/{name}/detail" [Tenants] detail, "Returns size and time of the file on each node." -> Vec<FileDetail>;
    GET "/api/v4/trace/{name}/download" [Tenants] download, "Returns a ZIP archive with the files of all nodes." -> Archive;
    GET "/api/v4/trace/{name}/log" [Tenants] log, "Returns a part of the file of one node. Query: node, position, bytes." -> LogPart where ["node", "position", "bytes"];
};

query_table! {
    "ApplyTraces" Apply -> bool = |admin| { update_trace_files(admin).await; true };
    "TraceFiles" ListFiles -> BTreeMap<String, TraceFile> = |admin| local_trace_files(admin);
    "ReadTrace" ReadPart(name: String, position: u64, bytes: usize) -> Option<TracePart> = |admin| read_local_trace_part(admin, &name, position, bytes).await;
}

/// The file of a trace on one node.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct TraceFile {
    pub file: String,
    pub size: u64,
    /// Time of the last change, in seconds since 1970.
    pub mtime: u64,
}

/// A chunk of a trace file.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct TracePart {
    /// Empty at the end of the file.
    pub text: String,
    /// The position of the next part.
    pub next: u64,
}

/// `GET /trace`. The subject is in a field whose name is the type.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ClusterTraceJson {
    pub name: String,
    #[serde(rename = "type")]
    pub kind: String,
    #[serde(flatten)]
    pub subject: BTreeMap<String, String>,
    /// RFC 3339 with the offset of the node that answers.
    pub start_at: String,
    pub end_at: String,
    /// `waiting`, `running` or `stopped`.
    pub status: String,
    /// Bytes of the file on each node.
    pub log_size: BTreeMap<String, u64>,
}

/// The body of `POST /trace`. The subject is in the field whose name is the type.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
struct NewTrace {
    #[schemars(with = "String")]
    name: Value,
    /// `clientid`, `topic` or `ip_address`.
    #[serde(rename = "type")]
    #[schemars(with = "String")]
    kind: Value,
    #[schemars(with = "Option<String>")]
    clientid: Value,
    #[schemars(with = "Option<String>")]
    topic: Value,
    #[schemars(with = "Option<String>")]
    ip_address: Value,
    /// RFC 3339; now if it is missing.
    #[schemars(with = "Option<String>")]
    start_at: Value,
    /// RFC 3339; ten minutes after the start if it is missing.
    #[schemars(with = "Option<String>")]
    end_at: Value,
}

/// `PUT /trace/{name}/stop`.
#[derive(Serialize, JsonSchema)]
struct Stopped {
    name: String,
    enable: bool,
}

/// `GET /trace/{name}/detail`: the file on one node.
#[derive(Serialize, JsonSchema)]
struct FileDetail {
    node: String,
    size: u64,
    /// Time of the last change, in seconds since 1970.
    mtime: u64,
}

/// `GET /trace/{name}/log`.
#[derive(Serialize, JsonSchema)]
struct LogPart {
    meta: LogPosition,
    /// Empty at the end of the file.
    items: String,
}

#[derive(Serialize, JsonSchema)]
struct LogPosition {
    /// The position of the next part.
    position: u64,
    bytes: u64,
}

/// Writes traces, and deletes those without a value. Returns once the running nodes have applied the changes.
async fn write_traces(admin: &Admin, changes: Vec<(String, Option<ClusterTrace>)>) -> Result<()> {
    let record = |(name, trace): (String, Option<ClusterTrace>)| (TRACES.key(&name), trace.map(|trace| json!(trace)));
    records::write(&admin.node, changes.into_iter().map(record).collect()).await?;
    query::ask_cluster(admin, Apply).await.map(drop)
}

fn trace_refusal(word: &str, message: impl Into<String>) -> Refusal {
    Refusal::new(Code::Word, word, message)
}

fn incorrect_params(message: impl Into<String>) -> Refusal {
    trace_refusal("INCORRECT_PARAMS", message)
}

/// The traces of a namespace, by their names there.
fn traces_in(admin: &Admin, namespace: &Namespace) -> BTreeMap<String, ClusterTrace> {
    cluster_traces(admin).into_iter().filter_map(|(name, it)| Some((namespace.strip(&name)?.to_owned(), it))).collect()
}

/// Returns the trace that the path names, with its stored name.
fn find_trace(admin: &Admin, request: &Request) -> Result<(String, ClusterTrace)> {
    let name = request.path_part("name");
    let trace = cluster_traces(admin).remove_entry(&request.namespace.qualify(&name));
    trace.ok_or_else(|| trace_refusal("NOT_FOUND", format!("{name} NOT FOUND")))
}

async fn list(admin: &Admin, request: Request) -> Result<Answer> {
    let (files, now) = (query::ask_scope(admin, Scope::Cluster, ListFiles).await?, Clock::epoch_secs());
    let mut traces: Vec<_> = traces_in(admin, &request.namespace).into_iter().collect();
    traces.sort_by_key(|(_, trace)| std::cmp::Reverse(trace.start_at));
    let json = |(name, trace): (String, ClusterTrace)| {
        let stored = request.namespace.qualify(&name);
        let size = |files: &BTreeMap<String, TraceFile>| files.get(&stored).map_or(0, |file| file.size);
        ClusterTraceJson {
            log_size: files.iter().map(|(node, files)| (node.clone(), size(files))).collect(),
            start_at: rfc3339(trace.start_at),
            end_at: rfc3339(trace.end_at),
            status: trace.status(now).into(),
            subject: [(trace.kind.clone(), trace.subject)].into(),
            kind: trace.kind,
            name,
        }
    };
    Answer::items(traces.into_iter().map(json))
}

async fn start(admin: &Admin, request: Request) -> Result<Answer> {
    let (name, trace) = parse_new_trace(&request.body()?, Clock::epoch_secs())?;
    let _turn = TURN.lock().await;
    let mut known = traces_in(admin, &request.namespace);
    known.retain(|name, _| !tenant::is_reserved(name));
    if known.contains_key(&name) {
        return Err(trace_refusal("ALREADY_EXISTED", format!("{name}Already Exists")));
    }
    let is_same = |other: &ClusterTrace| {
        (&other.kind, &other.subject, other.start_at) == (&trace.kind, &trace.subject, trace.start_at)
    };
    if let Some((other, _)) = known.iter().find(|(_, other)| is_same(other)) {
        return Err(trace_refusal("DUPLICATE_CONDITION", format!("{other}Duplication Condition")));
    }
    let most = if request.namespace.is_platform() { TRACES_MAX } else { TENANT_TRACES_MAX };
    if known.len() >= most {
        return Err(incorrect_params(format!("there are {most} traces: delete those that are not needed")));
    }
    if let Some(tenant) = request.tenant() {
        check_tenant(&admin.node, tenant).map_err(incorrect_params)?;
        check_trace_of_tenant(admin, &name, &trace).map_err(incorrect_params)?;
    }
    write_traces(admin, vec![(request.namespace.qualify(&name), Some(trace))]).await?;
    Answer::ok()
}

fn check_trace_of_tenant(admin: &Admin, name: &str, trace: &ClusterTrace) -> std::result::Result<(), String> {
    let now = Clock::epoch_secs();
    if name.len() > TENANT_NAME_BYTES_MAX || trace.subject.len() > TENANT_SUBJECT_BYTES_MAX {
        return Err(format!("a name may have {TENANT_NAME_BYTES_MAX} bytes, and a subject {TENANT_SUBJECT_BYTES_MAX}"));
    }
    if trace.end_at > now + TENANT_SECONDS_MAX {
        return Err(format!("the trace of a tenant must end within {} hours", TENANT_SECONDS_MAX / 3600));
    }
    let is_unfinished = |(name, it): &(String, ClusterTrace)| tenant::is_reserved(name) && it.status(now) != "stopped";
    if cluster_traces(admin).into_iter().filter(is_unfinished).count() >= UNFINISHED_OF_TENANTS_MAX {
        return Err("the cluster has no capacity for another trace: try again later".to_owned());
    }
    Ok(())
}

/// Reads the name and the fields of a new trace.
fn parse_new_trace(fields: &NewTrace, now: u64) -> Result<(String, ClusterTrace)> {
    let name = fields.name.as_str().ok_or_else(|| incorrect_params("name required"))?;
    let is_valid = name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'_')
        && name.len() <= 200;
    if !is_valid {
        return Err(incorrect_params("Name should be ^[0-9A-Za-z]+[A-Za-z0-9-_]*$"));
    }
    let kind = fields.kind.as_str().filter(|kind| ["clientid", "topic", "ip_address"].contains(kind));
    let kind = kind.ok_or_else(|| incorrect_params("type=[topic,clientid,ip_address] required"))?;
    let subject = match kind {
        "topic" => &fields.topic,
        "ip_address" => &fields.ip_address,
        _ => &fields.clientid,
    };
    let subject = subject.as_str().ok_or_else(|| incorrect_params(format!("required {kind} field")))?;
    let fault = match kind {
        "topic" if !mqtt::topic::valid_filter(subject, None) => Some(format!("topic: {subject} invalid")),
        "ip_address" if !is_address_prefix(subject) => Some("ip address: einval".to_owned()),
        "clientid" if subject.is_empty() => Some("required clientid field".to_owned()),
        _ => None,
    };
    if let Some(fault) = fault {
        return Err(incorrect_params(fault));
    }
    let time = |value: &Value| match value {
        Value::Null => Ok(None),
        value => match value.as_str().and_then(|text| read_seconds(text).ok()) {
            Some(seconds) => Ok(Some(seconds)),
            None => Err(incorrect_params(format!("The rfc3339 specification not satisfied: {value}"))),
        },
    };
    let start_at = time(&fields.start_at)?.unwrap_or(now).max(now);
    let end_at = time(&fields.end_at)?;
    if end_at.is_some_and(|end| end <= now) {
        return Err(incorrect_params("end_at time has already passed"));
    }
    let end_at = end_at.unwrap_or(start_at + SECONDS_DEFAULT);
    if start_at >= end_at {
        return Err(incorrect_params("failed by start_at >= end_at"));
    }
    let (kind, subject) = (kind.to_owned(), subject.to_owned());
    Ok((name.to_owned(), ClusterTrace { kind, subject, start_at, end_at, is_stopped: false }))
}

/// True if the text may be an IP address or a prefix of one, such as `10.0.0`.
fn is_address_prefix(text: &str) -> bool {
    !text.is_empty() && text.len() <= 39 && text.bytes().all(|b| b.is_ascii_hexdigit() || b == b'.' || b == b':')
}

async fn delete(admin: &Admin, request: Request) -> Result<Answer> {
    let (name, _) = find_trace(admin, &request)?;
    write_traces(admin, vec![(name, None)]).await?;
    Answer::ok()
}

async fn delete_all(admin: &Admin, request: Request) -> Result<Answer> {
    let names = traces_in(admin, &request.namespace).into_keys();
    write_traces(admin, names.map(|name| (request.namespace.qualify(&name), None)).collect()).await?;
    Answer::ok()
}

async fn stop(admin: &Admin, request: Request) -> Result<Answer> {
    let (name, trace) = find_trace(admin, &request)?;
    write_traces(admin, vec![(name, Some(ClusterTrace { is_stopped: true, ..trace }))]).await?;
    Answer::data(&Stopped { name: request.path_part("name"), enable: false })
}

async fn detail(admin: &Admin, request: Request) -> Result<Answer> {
    let (name, _) = find_trace(admin, &request)?;
    let files = query::ask_scope(admin, Scope::Cluster, ListFiles).await?;
    let row = |(node, mut files): (String, BTreeMap<String, TraceFile>)| {
        let TraceFile { size, mtime, .. } = files.remove(&name)?;
        Some(FileDetail { node, size, mtime })
    };
    Answer::items(files.into_iter().filter_map(row))
}

async fn log(admin: &Admin, request: Request) -> Result<Answer> {
    let (name, _) = find_trace(admin, &request)?;
    let number = |field: &str, default: u64| match request.query(field) {
        None => Ok(default),
        Some(text) => text.parse().map_err(|_| incorrect_params(format!("{field} must be a number, not {text}"))),
    };
    let (position, bytes) = (number("position", 0)?, number("bytes", 1000)?);
    let scope = request.scope_of_node(request.query("node"));
    let wanted = usize::try_from(bytes).unwrap_or(PART_BYTES_MAX).clamp(1, PART_BYTES_MAX);
    let part = query::ask_one(admin, scope, ReadPart(name, position, wanted)).await;
    let name = request.path_part("name");
    let part = part.map_err(|refused| trace_refusal("NOT_FOUND", refused.message))?;
    let part = part.ok_or_else(|| trace_refusal("NOT_FOUND", format!("{name} has no file on this node")))?;
    Answer::data(&LogPart { meta: LogPosition { position: part.next, bytes }, items: part.text })
}

async fn download(admin: &Arc<Admin>, request: Request) -> Result<Answer> {
    let (name, _) = find_trace(admin, &request)?;
    let files = query::ask_scope(admin, Scope::Cluster, ListFiles).await?;
    let disposition = format!("attachment; filename=\"{}.zip\"", flat_name(&request.path_part("name")));
    let busy = || trace_refusal("BUSY", "other downloads are under way: try again later");
    let permit =
        request.namespace.is_by_tenant().then(|| TENANT_DOWNLOADS.try_acquire()).transpose().map_err(|_| busy())?;
    let admin = admin.clone();
    let body = stream_archive(move |writer| {
        let _permit = permit;
        for (owner, mut files) in files {
            let Some(TraceFile { file, size, mtime }) = files.remove(&name) else { continue };
            let mut position = 0;
            writer.add_file(&format!("{owner}-{file}"), mtime, |runtime| {
                if position >= size {
                    return Ok(None);
                }
                let part = ReadPart(name.clone(), position, PART_BYTES_MAX);
                let part = query::ask_one(&admin, Scope::Node(owner.clone()), part);
                let part = runtime.block_on(part).map_err(|refused| io::Error::other(refused.message))?;
                let part = part.filter(|part| part.next > position);
                position = part.as_ref().map_or(size, |part| part.next);
                Ok(part.map(|part| part.text))
            })?;
        }
        Ok(())
    });
    let headers = [(CONTENT_TYPE, "application/zip"), (CONTENT_DISPOSITION, &disposition)];
    Ok(Answer::File((headers, body.ok_or_else(busy)?).into_response()))
}

/// Starts and stops packet traces on time, and applies changes from other nodes. Also ends an expired message trace.
pub(crate) async fn run_trace_schedule(admin: Arc<Admin>) {
    loop {
        update_trace_files(&admin).await;
        message_trace::stop_if_expired(&admin).await;
        platform::task::tick(CHECK_EVERY).await;
    }
}

fn local_trace_files(admin: &Admin) -> BTreeMap<String, TraceFile> {
    let file = |(name, trace): (String, ClusterTrace)| {
        let file = file_name(&name, &trace);
        let facts = fs::metadata(trace_dir(admin).join(&file)).ok()?;
        let mtime = facts.modified().ok()?.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
        Some((name, TraceFile { file, size: facts.len(), mtime }))
    };
    cluster_traces(admin).into_iter().filter_map(file).collect()
}

/// Reads up to `bytes` bytes of a trace file. An incomplete UTF-8 character at the end is left for the next read.
fn read_trace_chunk(path: &Path, position: u64, bytes: usize) -> io::Result<TracePart> {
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

/// A part of the file of a trace; `None` if this node has no such file.
async fn read_local_trace_part(admin: &Admin, name: &str, position: u64, bytes: usize) -> Option<TracePart> {
    let path = trace_dir(admin).join(file_name(name, cluster_traces(admin).get(name)?));
    run_blocking(move || read_trace_chunk(&path, position, bytes)).await.ok()?.ok()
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
            let part = read_trace_chunk(&path, position, bytes).expect("it can be read");
            (part.text, part.next)
        };
        assert_eq!(part(0, 2), ("a".into(), 1));
        assert_eq!(part(1, 2), ("é".into(), 3));
        assert_eq!(part(3, 9), ("z".into(), 4));
        assert_eq!(part(99, 9), (String::new(), 4));
    }

    #[test]
    fn faults_have_the_words_and_messages_of_4_4() {
        let refused = |body: Value| {
            let refusal = parse_new_trace(&NewTrace::deserialize(body).expect("an object"), Clock::epoch_secs())
                .expect_err("a fault");
            (refusal.error, refusal.message)
        };
        let trace = |changes: Value| {
            let mut trace = json!({"name": "new", "type": "clientid", "clientid": "c9"});
            let fields = trace.as_object_mut().expect("an object");
            fields.extend(changes.as_object().expect("an object").clone());
            trace
        };
        for (fields, message) in [
            (json!({}), "name required"),
            (json!({"name": "x"}), "type=[topic,clientid,ip_address] required"),
            (json!({"name": "_x"}), "Name should be"),
            (json!({"name": "x", "type": "topic"}), "required topic field"),
            (json!({"name": "x", "type": "topic", "topic": "a/#/b"}), "topic: a/#/b invalid"),
            (json!({"name": "x", "type": "ip_address", "ip_address": "here"}), "ip address: einval"),
            (trace(json!({"end_at": "2020-01-01T00:00:00Z"})), "end_at time has already passed"),
            (trace(json!({"end_at": "soon"})), "The rfc3339 specification not satisfied"),
            (
                trace(json!({"start_at": "2100-01-02T00:00:00Z", "end_at": "2100-01-01T00:00:00Z"})),
                "failed by start_at >= end_at",
            ),
        ] {
            let (word, text) = refused(fields);
            assert!(word == "INCORRECT_PARAMS" && text.starts_with(message), "{word}: {text}");
        }
    }
}
