//! Traces of a client, a topic or an address on all nodes, as those of the module `emqx_mod_trace` of 4.4: list, start, stop,
//! and their files.

use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::sync::Arc;

use auth::ClusterTrace;
use platform::Clock;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::Node;
use super::answer::{Answer, Done};
use super::archive::archive;
use super::endpoint::{Endpoint, endpoint_table};
use super::openapi::Archive;
use super::refusal::{Code, Refusal, Result};
use super::request::{Request, SELF, Scope};
use platform::format::{parse_rfc3339, rfc3339};

/// Most traces at a time, the stopped ones included.
const TRACES_MAX: usize = 30;

/// Duration of a trace without an end, in seconds.
const SECONDS_DEFAULT: u64 = 600;

/// Most bytes of a file that are read at a time.
const PART_BYTES_MAX: usize = 256 << 10;

pub(super) fn endpoints<N: Node>() -> Vec<Endpoint<N>> {
    endpoint_table! {
        GET "/api/v4/trace" list, "Lists the traces on all nodes, the latest start first." -> Vec<ClusterTraceJson>;
        POST "/api/v4/trace" start, "Starts a trace on all nodes. Fields: name, type (clientid, topic, ip_address), a field of that name with the subject, start_at, end_at." (NewTrace) -> Done;
        DELETE "/api/v4/trace" delete_all, "Deletes all traces and their files." -> Done;
        DELETE "/api/v4/trace/{name}" delete, "Deletes a trace and its files." -> Done;
        PUT "/api/v4/trace/{name}/stop" stop, "Stops a trace. Its files remain." -> Stopped;
        GET "/api/v4/trace/{name}/detail" detail, "Returns size and time of the file on each node." -> Vec<FileDetail>;
        GET "/api/v4/trace/{name}/download" download, "Returns a ZIP archive with the files of all nodes." -> Archive;
        GET "/api/v4/trace/{name}/log" log, "Returns a part of the file of one node. Query: node, position, bytes." -> LogPart where ["node", "position", "bytes"];
    }
}

pub trait ClusterTraces: Send + Sync + 'static {
    /// All traces, by name.
    fn cluster_traces(&self) -> BTreeMap<String, ClusterTrace>;

    /// Writes traces, and deletes those without a value. Returns once the running nodes have applied the changes.
    fn write_cluster_traces(
        &self,
        changes: Vec<(String, Option<ClusterTrace>)>,
    ) -> impl Future<Output = Result<()>> + Send;

    /// The files of the traces on each running node, by the names of node and trace.
    fn trace_files(&self) -> impl Future<Output = Result<Vec<(String, BTreeMap<String, TraceFile>)>>> + Send;

    /// A part of the file of a trace on one node; `None`: that node has no such file.
    fn read_trace(
        &self,
        node: Scope,
        name: String,
        position: u64,
        bytes: usize,
    ) -> impl Future<Output = Result<Option<TracePart>>> + Send;
}

/// The file of a trace on one node.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct TraceFile {
    pub file: String,
    pub size: u64,
    /// Time of the last change, in seconds since 1970.
    pub mtime: u64,
}

/// A part of a file.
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

fn now() -> u64 {
    Clock::epoch().0 / 1000
}

fn refusal(word: &str, message: impl Into<String>) -> Refusal {
    Refusal::new(Code::Word, word, message)
}

fn incorrect(message: impl Into<String>) -> Refusal {
    refusal("INCORRECT_PARAMS", message)
}

fn find<N: Node>(node: &N, name: &str) -> Result<ClusterTrace> {
    let trace = node.cluster_traces().remove(name);
    trace.ok_or_else(|| refusal("NOT_FOUND", format!("{name} NOT FOUND")))
}

async fn list<N: Node>(node: Arc<N>, _: Request) -> Result<Answer> {
    let (files, now) = (node.trace_files().await?, now());
    let mut traces: Vec<_> = node.cluster_traces().into_iter().collect();
    traces.sort_by_key(|(_, trace)| std::cmp::Reverse(trace.start_at));
    let json = |(name, trace): (String, ClusterTrace)| {
        let size = |files: &BTreeMap<String, TraceFile>| files.get(&name).map_or(0, |file| file.size);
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
    Answer::data(&traces.into_iter().map(json).collect::<Vec<_>>())
}

async fn start<N: Node>(node: Arc<N>, request: Request) -> Result<Answer> {
    let (name, trace) = read_trace(&request.body()?, now())?;
    let known = node.cluster_traces();
    if known.contains_key(&name) {
        return Err(refusal("ALREADY_EXISTED", format!("{name}Already Exists")));
    }
    let is_same = |other: &ClusterTrace| {
        (&other.kind, &other.subject, other.start_at) == (&trace.kind, &trace.subject, trace.start_at)
    };
    if let Some((other, _)) = known.iter().find(|(_, other)| is_same(other)) {
        return Err(refusal("DUPLICATE_CONDITION", format!("{other}Duplication Condition")));
    }
    if known.len() >= TRACES_MAX {
        return Err(incorrect(format!("there are {TRACES_MAX} traces: delete those that are not needed")));
    }
    node.write_cluster_traces(vec![(name, Some(trace))]).await?;
    Answer::ok()
}

/// Reads the name and the fields of a new trace.
fn read_trace(fields: &NewTrace, now: u64) -> Result<(String, ClusterTrace)> {
    let name = fields.name.as_str().ok_or_else(|| incorrect("name required"))?;
    let is_valid = name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'_')
        && name.len() <= 200;
    if !is_valid {
        return Err(incorrect("Name should be ^[0-9A-Za-z]+[A-Za-z0-9-_]*$"));
    }
    let kind = fields.kind.as_str().filter(|kind| ["clientid", "topic", "ip_address"].contains(kind));
    let kind = kind.ok_or_else(|| incorrect("type=[topic,clientid,ip_address] required"))?;
    let subject = match kind {
        "topic" => &fields.topic,
        "ip_address" => &fields.ip_address,
        _ => &fields.clientid,
    };
    let subject = subject.as_str().ok_or_else(|| incorrect(format!("required {kind} field")))?;
    let fault = match kind {
        "topic" if !mqtt::topic::valid_filter(subject, None) => Some(format!("topic: {subject} invalid")),
        "ip_address" if !is_start_of_address(subject) => Some("ip address: einval".to_owned()),
        "clientid" if subject.is_empty() => Some("required clientid field".to_owned()),
        _ => None,
    };
    if let Some(fault) = fault {
        return Err(incorrect(fault));
    }
    let time = |value: &Value| match value {
        Value::Null => Ok(None),
        value => match value.as_str().and_then(parse_rfc3339) {
            Some(seconds) => Ok(Some(seconds)),
            None => Err(incorrect(format!("The rfc3339 specification not satisfied: {value}"))),
        },
    };
    let start_at = time(&fields.start_at)?.unwrap_or(now).max(now);
    let end_at = time(&fields.end_at)?;
    if end_at.is_some_and(|end| end <= now) {
        return Err(incorrect("end_at time has already passed"));
    }
    let end_at = end_at.unwrap_or(start_at + SECONDS_DEFAULT);
    if start_at >= end_at {
        return Err(incorrect("failed by start_at >= end_at"));
    }
    let (kind, subject) = (kind.to_owned(), subject.to_owned());
    Ok((name.to_owned(), ClusterTrace { kind, subject, start_at, end_at, is_stopped: false }))
}

/// True for the text of an address or its first part, `10.0.0`.
fn is_start_of_address(text: &str) -> bool {
    !text.is_empty()
        && text.len() <= 39
        && text.bytes().all(|b| b.is_ascii_hexdigit() || b == b'.' || b == b':')
}

async fn delete<N: Node>(node: Arc<N>, request: Request) -> Result<Answer> {
    let name = request.path_part("name");
    find(&*node, &name)?;
    node.write_cluster_traces(vec![(name, None)]).await?;
    Answer::ok()
}

async fn delete_all<N: Node>(node: Arc<N>, _: Request) -> Result<Answer> {
    let all: Vec<_> = node.cluster_traces().into_keys().map(|name| (name, None)).collect();
    node.write_cluster_traces(all).await?;
    Answer::ok()
}

async fn stop<N: Node>(node: Arc<N>, request: Request) -> Result<Answer> {
    let name = request.path_part("name");
    let trace = ClusterTrace { is_stopped: true, ..find(&*node, &name)? };
    node.write_cluster_traces(vec![(name.clone(), Some(trace))]).await?;
    Answer::data(&Stopped { name, enable: false })
}

async fn detail<N: Node>(node: Arc<N>, request: Request) -> Result<Answer> {
    let name = request.path_part("name");
    find(&*node, &name)?;
    let files = node.trace_files().await?;
    let row = |(node, mut files): (String, BTreeMap<String, TraceFile>)| {
        let TraceFile { size, mtime, .. } = files.remove(&name)?;
        Some(FileDetail { node, size, mtime })
    };
    Answer::data(&files.into_iter().filter_map(row).collect::<Vec<_>>())
}

async fn log<N: Node>(node: Arc<N>, request: Request) -> Result<Answer> {
    let name = request.path_part("name");
    find(&*node, &name)?;
    let number = |field: &str, default: u64| match request.query(field) {
        None => Ok(default),
        Some(text) => text.parse().map_err(|_| incorrect(format!("{field} must be a number, not {text}"))),
    };
    let (position, bytes) = (number("position", 0)?, number("bytes", 1000)?);
    let scope = scope(request.query("node").unwrap_or(SELF), &*node);
    let wanted = usize::try_from(bytes).unwrap_or(PART_BYTES_MAX).clamp(1, PART_BYTES_MAX);
    let part = node.read_trace(scope, name.clone(), position, wanted).await;
    let part = part.map_err(|refused| refusal("NOT_FOUND", refused.message))?;
    let part = part.ok_or_else(|| refusal("NOT_FOUND", format!("{name} has no file on this node")))?;
    Answer::data(&LogPart { meta: LogPosition { position: part.next, bytes }, items: part.text })
}

fn scope<N: Node>(name: &str, node: &N) -> Scope {
    if name == SELF || name == node.name() { Scope::ThisNode } else { Scope::Node(name.to_owned()) }
}

async fn download<N: Node>(node: Arc<N>, request: Request) -> Result<Answer> {
    let name = request.path_part("name");
    find(&*node, &name)?;
    let files = node.trace_files().await?;
    let archive_name = format!("{name}.zip");
    let body = archive(move |writer| {
        for (owner, mut files) in files {
            let Some(TraceFile { file, size, mtime }) = files.remove(&name) else { continue };
            let mut position = 0;
            writer.add_file(&format!("{owner}-{file}"), mtime, |runtime| {
                if position >= size {
                    return Ok(None);
                }
                let part = node.read_trace(scope(&owner, &*node), name.clone(), position, PART_BYTES_MAX);
                let part = runtime.block_on(part).map_err(|refused| io::Error::other(refused.message))?;
                let part = part.filter(|part| part.next > position);
                position = part.as_ref().map_or(size, |part| part.next);
                Ok(part.map(|part| part.text))
            })?;
        }
        Ok(())
    });
    let body = body.ok_or_else(|| refusal("BUSY", "other downloads are under way: try again later"))?;
    Ok(Answer::Archive(archive_name, body))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::api::fake::{FakeNode, Server, check_endpoints};

    const TEXT: &str = "2024-03-05T08:00:00.000Z [debug] c1@127.0.0.1:5 [MQTT] RECV PINGREQ(Q0, R0, D0)\n";

    impl ClusterTraces for FakeNode {
        fn cluster_traces(&self) -> BTreeMap<String, ClusterTrace> {
            let door = ClusterTrace {
                kind: "clientid".into(),
                subject: "c1".into(),
                start_at: 1_709_622_000,
                end_at: u64::from(u32::MAX),
                is_stopped: false,
            };
            let bell = ClusterTrace { start_at: 1_709_622_001, is_stopped: true, ..door.clone() };
            [("door".into(), door), ("bell".into(), bell)].into()
        }

        async fn write_cluster_traces(&self, changes: Vec<(String, Option<ClusterTrace>)>) -> Result<()> {
            for (name, trace) in changes {
                let what = trace.map_or("deleted", |trace| trace.status(now()));
                self.record(format!("trace {name} {what}"));
            }
            Ok(())
        }

        async fn trace_files(&self) -> Result<Vec<(String, BTreeMap<String, TraceFile>)>> {
            let file = "trace_door_2024-03-05.log".to_owned();
            let file = TraceFile { file, size: TEXT.len() as u64, mtime: 1_709_622_060 };
            Ok(vec![("emqx@s1.emqx.io".into(), [("door".into(), file)].into())])
        }

        async fn read_trace(
            &self,
            node: Scope,
            name: String,
            position: u64,
            bytes: usize,
        ) -> Result<Option<TracePart>> {
            if let Scope::Node(node) = node {
                return Err(Refusal::node_down(&node));
            }
            let rest = TEXT.get(position as usize..).unwrap_or_default();
            let text = rest[..bytes.min(rest.len())].to_owned();
            Ok((name == "door").then(|| TracePart { next: position + text.len() as u64, text }))
        }
    }

    #[test]
    fn every_endpoint_answers() {
        let rows = endpoints().into_iter().filter(|row| !row.path.ends_with("/download")).collect::<Vec<_>>();
        let fields = json!({"name": "door", "type": "topic", "topic": "a/#"});
        check_endpoints(&rows[2..], fields.clone());
        check_endpoints(&rows[..1], fields);
        let server = Server::start(FakeNode::default());
        let body = r#"{"name": "new", "type": "ip_address", "ip_address": "10.0.0"}"#;
        assert_eq!(server.send("POST", "/api/v4/trace", body).1["code"], 0);
        assert_eq!(server.node.requests(), ["trace new running"]);
    }

    #[test]
    fn the_list_has_the_fields_of_4_4_and_the_latest_start_first() {
        let server = Server::start(FakeNode::default());
        let list = &server.get("/api/v4/trace")["data"];
        assert_eq!((&list[0]["name"], &list[0]["status"]), (&json!("bell"), &json!("stopped")));
        let door = &list[1];
        assert_eq!((&door["clientid"], &door["status"]), (&json!("c1"), &json!("running")));
        assert_eq!(door["log_size"], json!({"emqx@s1.emqx.io": TEXT.len()}));
        assert_eq!(door["start_at"].as_str().and_then(parse_rfc3339), Some(1_709_622_000));
    }

    #[test]
    fn a_file_is_read_in_parts_until_one_is_empty() {
        let server = Server::start(FakeNode::default());
        let (mut text, mut position) = (String::new(), json!(0));
        loop {
            let part = server.get(&format!("/api/v4/trace/door/log?position={position}&bytes=30"));
            let part = &part["data"];
            if part["items"] == "" {
                break;
            }
            text.push_str(part["items"].as_str().expect("a text"));
            position = part["meta"]["position"].clone();
        }
        assert_eq!(text, TEXT);
        assert_eq!(server.get("/api/v4/trace/door/log?node=e@h")["error"], "NOT_FOUND");
        assert_eq!(server.get("/api/v4/trace/none/log")["message"], "none NOT FOUND");
    }

    #[test]
    fn faults_have_the_words_and_messages_of_4_4() {
        let server = Server::start(FakeNode::default());
        let refused = |body: Value| {
            let answer = server.send("POST", "/api/v4/trace", &body.to_string()).1;
            (answer["error"].clone(), answer["message"].as_str().unwrap_or_default().to_owned())
        };
        let trace = |changes: Value| {
            let mut trace = json!({"name": "new", "type": "clientid", "clientid": "c9"});
            let fields = trace.as_object_mut().expect("an object");
            fields.extend(changes.as_object().expect("an object").clone());
            trace
        };
        assert_eq!(refused(trace(json!({"name": "door"}))).0, "ALREADY_EXISTED");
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
