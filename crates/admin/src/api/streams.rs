//! The endpoints of streams and declared queues (decisions/streams.md#a-stream-is-a-session-without-a-client).

pub(crate) mod messages;

use broker::streams::catalog::ROUTED_PREFIX;
use broker::streams::declaration::{Declaration, Kind};
use broker::streams::log::Status;
use management::Admin;
use management::manifest::settling::settle;
use management::streams::entries::{Entry, QueueEntry, StreamEntry};
use management::streams::writer::Writer;
use mqtt::tenant;
use platform::Clock;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value, json};
use streaming::records::{declarations, record_of};
use streaming::{NodeLog, Overview};

use self::messages::{HistoryPage, LetterCount, LetterPage, TopicLevel, dead_letters, history, level, remove_letters};
use crate::rest::answer::Done;
use crate::rest::request::parse_item;
use crate::rest::{Answer, Code, Endpoint, Refusal, Request, Result, endpoint_table};

pub(super) const STREAMS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/streams" [Tenants] list(Kind::Stream), "Lists the streams with their sizes." -> Vec<StreamState>;
    POST "/api/v4/streams" [Tenants] create(Kind::Stream), "Creates a stream. Fields: name, filter, max_age, max_bytes, overflow." (StreamEntry) -> StreamState;
    GET "/api/v4/streams/{name}" [Tenants] show(Kind::Stream), "Returns a stream." -> StreamState;
    PUT "/api/v4/streams/{name}" [Tenants] update(Kind::Stream), "Changes the given limits of a stream. If that deletes messages, it needs `yes=true`." (StreamEntry) -> StreamState;
    DELETE "/api/v4/streams/{name}" [Tenants] delete(Kind::Stream), "Deletes a stream. With messages it needs `yes=true`." -> Done;
    GET "/api/v4/streams/{name}/messages" [Tenants] history, "Reads the messages of a filter. `from` and `until` are times such as `-2h` or `2027-01-31T12:00:00Z`, or positions. `order=newest` begins at the end. `step` takes a few of each so many microseconds." -> HistoryPage where ["filter", "from", "until", "order", "step", "limit", "payload", "truncate"];
    GET "/api/v4/stream_topics" [Tenants] level, "Lists one level of the topics in all streams. `prefix` is their beginning, such as `plant/`." -> TopicLevel where ["prefix"];
};

pub(super) const QUEUES: &[Endpoint] = endpoint_table! {
    GET "/api/v4/queues" [Tenants] list(Kind::Queue), "Lists the declared queues with their jobs and workers." -> Vec<QueueState>;
    POST "/api/v4/queues" [Tenants] create(Kind::Queue), "Declares a queue. Fields: name, filter, ack_timeout, max_deliveries, retry_after, prefetch, max_jobs, max_bytes, allow_clean." (QueueEntry) -> QueueState;
    GET "/api/v4/queues/{name}" [Tenants] show(Kind::Queue), "Returns a declared queue." -> QueueState;
    PUT "/api/v4/queues/{name}" [Tenants] update(Kind::Queue), "Changes the given limits of a declared queue." (QueueEntry) -> QueueState;
    DELETE "/api/v4/queues/{name}" [Tenants] delete(Kind::Queue), "Deletes a declared queue. With jobs or dead letters it needs `yes=true`." -> Done;
    GET "/api/v4/queues/{name}/dead_letters" [Tenants] dead_letters, "Lists the dead letters, the oldest first. `after` is the id of the last one of the previous page." -> LetterPage where ["after", "limit", "payload", "truncate"];
    POST "/api/v4/queues/{name}/dead_letters/resend" [Tenants] remove_letters(true), "Makes all dead letters jobs again, or that of `id`." -> LetterCount where ["id"];
    DELETE "/api/v4/queues/{name}/dead_letters" [Tenants] remove_letters(false), "Deletes all dead letters, or that of `id`. It needs `yes=true`." -> LetterCount where ["id"];
};

/// The numbers are null while the Raft log does not answer.
#[derive(Serialize, JsonSchema)]
#[schemars(extend("additionalProperties" = true))]
struct StreamState {
    #[serde(flatten)]
    entry: StreamEntry,
    /// Milliseconds since 1970.
    created_at: u64,
    messages: Option<u64>,
    /// On each replica.
    bytes: Option<u64>,
    /// The stream has all messages from this time on, in milliseconds since 1970.
    complete_since: Option<u64>,
    /// The filter by which a client reads all of it.
    subscription: String,
    /// True if it refuses publishers.
    is_full: bool,
}

/// The numbers are null while the Raft log does not answer.
#[derive(Serialize, JsonSchema)]
#[schemars(extend("additionalProperties" = true))]
struct QueueState {
    #[serde(flatten)]
    entry: QueueEntry,
    /// Milliseconds since 1970.
    created_at: u64,
    /// The filter that workers subscribe to.
    subscription: String,
    /// The jobs that wait for a worker, or for the end of a pause.
    waiting: Option<u64>,
    waiting_bytes: Option<u64>,
    oldest_age_ms: Option<u64>,
    /// The jobs that workers have not acknowledged yet.
    working: Option<u64>,
    workers: Option<u64>,
    dead_letters: Option<u64>,
    /// True if it refuses publishers.
    is_full: bool,
}

fn state_of(declaration: &Declaration, overview: &Overview) -> Value {
    let parts = overview.parts(declaration);
    let sum = |value: fn(&Status) -> u64| parts.clone().map(|all| all.map(value).sum());
    let (created_at, is_full) = (declaration.created_at, sum(|it| it.is_full.into()) > Some(0));
    match Entry::from_declaration(declaration) {
        Entry::Stream(entry) => json!(StreamState {
            subscription: format!("{ROUTED_PREFIX}{}@earliest/{}", entry.name, entry.filter),
            entry,
            created_at,
            messages: sum(|it| it.extent.messages + it.head.count),
            bytes: sum(|it| it.extent.items.bytes + it.head.bytes),
            complete_since: sum(|it| it.extent.trimmed_until / 1_000),
            is_full,
        }),
        Entry::Queue(entry) => json!(QueueState {
            subscription: format!("$share/{}/{}", entry.name, entry.filter),
            entry,
            created_at,
            waiting: sum(|it| it.waiting.count),
            waiting_bytes: sum(|it| it.waiting.bytes),
            oldest_age_ms: (parts.clone().into_iter().flatten().filter_map(|it| it.waiting_since).min())
                .map(|since| Clock::epoch().0.saturating_sub(since)),
            working: sum(|it| it.working),
            workers: sum(|it| it.workers.into()),
            dead_letters: sum(|it| it.head.count),
            is_full,
        }),
    }
}

/// Returns the states of some streams or queues, and a warning if this node has no quorum.
async fn states(admin: &Admin, all: &[Declaration]) -> (Vec<Value>, Vec<String>) {
    let overview = Overview::of(&NodeLog(admin.node.clone()), all.iter().map(Declaration::id).collect()).await;
    let warning = "this node has no quorum, so its streams, queues and their numbers may be out of date";
    let warnings = Vec::from_iter((admin.node.has_raft_log() && overview.may_be_stale()).then(|| warning.to_owned()));
    (all.iter().map(|it| state_of(it, &overview)).collect(), warnings)
}

fn id_of(kind: Kind, request: &Request) -> String {
    kind.id(&request.namespace.qualify(&request.path_part("name")))
}

fn not_found(kind: Kind, request: &Request) -> Refusal {
    Refusal::not_found(format!("there is no {} {}", kind.word(), request.path_part("name")))
}

fn find(admin: &Admin, kind: Kind, request: &Request) -> Result<Declaration> {
    record_of(&admin.node, &id_of(kind, request)).declaration.ok_or_else(|| not_found(kind, request))
}

async fn list(admin: &Admin, kind: Kind, request: Request) -> Result<Answer> {
    let mut all = declarations(&admin.node);
    all.retain(|it| it.kind() == kind && request.namespace.includes(tenant::of(&it.name)));
    let (states, warnings) = states(admin, &all).await;
    Ok(Answer::data(&states)?.with_warnings(&warnings))
}

async fn show(admin: &Admin, kind: Kind, request: Request) -> Result<Answer> {
    let (states, warnings) = states(admin, &[find(admin, kind, &request)?]).await;
    Ok(Answer::data(&states[0])?.with_warnings(&warnings))
}

fn to_declaration(kind: Kind, fields: Value) -> Result<Declaration> {
    let entry =
        if kind == Kind::Queue { Entry::Queue(parse_item(fields)?) } else { Entry::Stream(parse_item(fields)?) };
    entry.to_declaration().map_err(|(_, why)| Refusal::bad_parameter(why))
}

async fn create(admin: &Admin, kind: Kind, request: Request) -> Result<Answer> {
    let new = to_declaration(kind, super::tenants::body_with_owner(admin, &request)?)?;
    let writer = Writer::open(&admin.node, vec![new.id()]).await;
    if writer.find(&new.id()).is_some() {
        let why = format!("the {} {} exists already", kind.word(), tenant::device_name(&new.name));
        return Err(Refusal::new(Code::BadRequest, "already_exists", why));
    }
    put(admin, writer, new, &request).await
}

/// Opens the writer for the stream or queue that the path names.
async fn open(admin: &Admin, kind: Kind, request: &Request) -> Result<(Writer, Declaration)> {
    let id = id_of(kind, request);
    let writer = Writer::open(&admin.node, vec![id.clone()]).await;
    if admin.node.has_raft_log() {
        writer.require_quorum()?;
    }
    let old = writer.find(&id).cloned().ok_or_else(|| not_found(kind, request))?;
    Ok((writer, old))
}

async fn update(admin: &Admin, kind: Kind, request: Request) -> Result<Answer> {
    let (writer, old) = open(admin, kind, &request).await?;
    let mut fields = Entry::from_declaration(&old).fields();
    request.body::<Map<String, Value>>()?.into_iter().for_each(|(name, value)| fields[name] = value);
    let new = to_declaration(kind, fields)?;
    if new.name != old.name {
        return Err(Refusal::bad_parameter("the name and the tenant cannot change"));
    }
    put(admin, writer, new, &request).await
}

async fn put(admin: &Admin, mut writer: Writer, new: Declaration, request: &Request) -> Result<Answer> {
    writer.put(new.clone());
    let warning = writer.disk_warning().filter(|_| request.namespace.is_platform());
    writer.write(request.consent).await?;
    // The next subscription may reach any node.
    settle(admin, Vec::new()).await?;
    let (states, _) = states(admin, &[record_of(&admin.node, &new.id()).declaration.unwrap_or(new)]).await;
    Ok(Answer::data(&states[0])?.with_warnings(warning.as_slice()))
}

async fn delete(admin: &Admin, kind: Kind, request: Request) -> Result<Answer> {
    let (mut writer, old) = open(admin, kind, &request).await?;
    writer.delete(&old.id());
    writer.write(request.consent).await?;
    Answer::ok()
}
