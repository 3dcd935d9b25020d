//! Reads the messages of a stream, and the dead letters of a queue.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use broker::streams::browse::{RANGE_BYTES, Selection, visit_topics};
use broker::streams::catalog::parse_start;
use broker::streams::clock::locate;
use broker::streams::cursor::Start;
use broker::streams::declaration::Kind;
use broker::streams::log::{Failure, Form};
use broker::streams::page::ReadError;
use management::Admin;
use management::queue_view::message::{MessageFormat, QueuedMessage};
use management::refusal::run_blocking;
use management::streams::letters::{self, LetterId, Removal, Removed};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use streaming::NodeLog;
use streaming::records::declarations;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use super::find;
use crate::rest::{Answer, Refusal, Request, Result};

const LIMIT_MAX: u64 = 10_000;
const LEVEL_NAMES_MAX: usize = 200;
/// A page ends after this time, also if its search has found nothing yet.
const SEARCH_LIMIT: Duration = Duration::from_secs(2);
/// Limits the searches of a node. The tenants cannot take those of the platform.
static SEARCHES: [Semaphore; 2] = [Semaphore::const_new(1), Semaphore::const_new(2)];

#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "HistoryPage")]
pub struct HistoryPage<M = StoredMessage> {
    pub messages: Vec<M>,
    /// The values of `from` and `until` for the next page. It may follow an empty one.
    pub next: u64,
    pub until: u64,
    pub hasnext: bool,
    /// True if some of the wanted messages are lost: damaged on all disks, or trimmed during a split.
    pub has_gap: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct StoredMessage {
    /// Its position in the stream, which is its time in microseconds since 1970.
    pub ts: u64,
    #[serde(flatten)]
    pub message: QueuedMessage,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct LetterPage {
    pub messages: Vec<DeadJob>,
    pub hasnext: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct DeadJob {
    pub id: String,
    /// Milliseconds since 1970.
    pub failed_at: u64,
    pub cause: String,
    pub deliveries: u8,
    #[serde(flatten)]
    pub message: QueuedMessage,
}

#[derive(Serialize, JsonSchema)]
pub struct LetterCount {
    count: usize,
}

#[derive(Serialize, JsonSchema)]
pub struct TopicLevel {
    /// The rest of each name on the level of the prefix, and whether it has levels below.
    names: BTreeMap<String, bool>,
    /// False if there are more than 200, or the search has taken too long.
    is_complete: bool,
}

fn format_and_limit(admin: &Admin, request: &Request) -> Result<(MessageFormat, usize)> {
    let mut format = MessageFormat::new(&request.namespace, request.query("payload"))?;
    format.schemas = Some(admin.integration.schemas.clone());
    format.sites = admin.node.settings().broker.sites.clone();
    format.truncate = request.query_number("truncate")?.map_or(usize::MAX, |bytes| bytes as usize);
    let limit = request.query_number("limit")?.unwrap_or(100);
    let invalid = || Refusal::bad_parameter(format!("limit must be from 1 to {LIMIT_MAX}"));
    (1..=LIMIT_MAX).contains(&limit).then_some((format, limit as usize)).ok_or_else(invalid)
}

fn start(request: &Request, name: &str) -> Result<Option<Start>> {
    let parsed = request.query(name).map(|text| parse_start(text, platform::format::now()));
    parsed.transpose().map_err(|cause| Refusal::bad_parameter(format!("{name}: {cause}")))
}

fn unreadable(error: ReadError) -> Refusal {
    match error {
        ReadError::NoSuchStream => Refusal::no_quorum("the Raft log does not have this stream yet".into()),
        ReadError::Unavailable => Refusal::no_quorum("the Raft log does not answer".into()),
    }
}

pub async fn history(admin: &Admin, request: Request) -> Result<Answer> {
    let (stream, (format, limit)) = (find(admin, Kind::Stream, &request)?, format_and_limit(admin, &request)?);
    let (from, until) = (start(&request, "from")?, start(&request, "until")?);
    if request.query("filter").is_some_and(|filter| !mqtt::topic::valid_filter(filter, None)) {
        return Err(Refusal::bad_parameter("filter must be a topic filter, such as dev/4711/#"));
    }
    let owner = mqtt::tenant::of(&stream.name);
    let filter = request.query("filter").map(|filter| mqtt::tenant::stored_name(owner, filter).into_owned());
    let (step, is_backward) = (request.query_number("step")?, request.query("order") == Some("newest"));
    if request.query("order").is_some_and(|order| order != "oldest" && (!is_backward || step.is_some())) {
        return Err(Refusal::bad_parameter("order must be oldest, or newest without a step"));
    }
    let (log, runtime) = (NodeLog(admin.node.clone()), Handle::current());
    let _permit = SEARCHES[usize::from(request.namespace.is_platform())].acquire().await;
    let read = move || {
        let position = |start| runtime.block_on(locate(&log, &stream.name, start)).map_err(unreadable);
        let (from, until) = (from.map_or(Ok(0), position)?, until.map_or(Ok(u64::MAX), position)?);
        let mut rest = Selection { stream: &stream.name, filter: filter.as_deref(), from, until };
        let found = match is_backward {
            true => runtime.block_on(rest.take_newest(&log, limit, search_timer())),
            false => runtime.block_on(rest.take_oldest(&log, limit, step, search_timer())),
        };
        let (found, mut messages, mut decoded_bytes) = (found.map_err(unreadable)?, Vec::new(), 0);
        for (ts, message) in found.messages {
            if decoded_bytes >= RANGE_BYTES {
                rest = if is_backward { Selection { until: ts + 1, ..rest } } else { Selection { from: ts, ..rest } };
                break;
            }
            let message = format.show_stored(message.as_bytes())?;
            decoded_bytes += message.decoded.json.as_ref().map_or(0, String::len);
            messages.push(StoredMessage { ts, message });
        }
        let (Selection { from, until, .. }, has_gap) = (rest, found.has_gap);
        Answer::data(&HistoryPage { messages, next: from, until, hasnext: from < until, has_gap })
    };
    run_blocking(read).await?
}

/// Returns a function that is true for [`SEARCH_LIMIT`].
fn search_timer() -> impl Fn() -> bool {
    let began = Instant::now();
    move || began.elapsed() < SEARCH_LIMIT
}

/// The platform gets only the topics of its own streams.
pub async fn level(admin: &Admin, request: Request) -> Result<Answer> {
    let owner = request.namespace.tenant();
    let prefix = mqtt::tenant::stored_name(owner, request.query("prefix").unwrap_or_default()).into_owned();
    let mut streams = declarations(&admin.node);
    streams.retain(|it| it.kind() == Kind::Stream && mqtt::tenant::of(&it.name) == owner);
    let (log, runtime) = (NodeLog(admin.node.clone()), Handle::current());
    let _permit = SEARCHES[usize::from(request.namespace.is_platform())].acquire().await;
    let read = move || {
        let (mut names, mut is_complete, has_time) = (BTreeMap::<String, bool>::new(), true, search_timer());
        for stream in streams {
            let take = |topic: &str| {
                let rest = &topic[prefix.len()..];
                let name = rest.split('/').next().unwrap_or_default();
                *names.entry(name.to_owned()).or_default() |= name.len() < rest.len();
                is_complete &= names.len() <= LEVEL_NAMES_MAX || names.pop_last().is_none();
            };
            let visit = visit_topics(&log, &stream.name, &prefix, &has_time, take);
            let has_all = runtime.block_on(visit).map_err(unreadable)?;
            is_complete &= has_all;
        }
        Answer::data(&TopicLevel { names, is_complete })
    };
    run_blocking(read).await?
}

pub async fn dead_letters(admin: &Admin, request: Request) -> Result<Answer> {
    let (queue, (format, limit)) = (find(admin, Kind::Queue, &request)?, format_and_limit(admin, &request)?);
    let after = request.query("after").map(LetterId::parse).transpose()?.unwrap_or_default();
    let (letters, hasnext) = letters::list(&NodeLog(admin.node.clone()), &queue.id(), after, limit).await?;
    let show = move || {
        let mut messages = Vec::new();
        for (id, item) in letters {
            let (Form::DeadLetter(cause, deliveries), Some(bytes)) = (item.form, item.bytes) else { continue };
            let message = format.show_stored(&bytes.0)?;
            messages.push(DeadJob {
                id: id.to_string(),
                failed_at: id.0 / 1_000,
                cause: describe(cause),
                deliveries,
                message,
            });
        }
        Answer::data(&LetterPage { messages, hasnext })
    };
    run_blocking(show).await?
}

fn describe(cause: Failure) -> String {
    match cause {
        Failure::Refused(code) => format!("{} with 0x{code:02X}", cause.text()),
        _ => cause.text().to_owned(),
    }
}

pub async fn remove_letters(admin: &Admin, resends: bool, request: Request) -> Result<Answer> {
    request.check_filters(&["id"])?;
    let (queue, only) = (find(admin, Kind::Queue, &request)?, request.query("id").map(LetterId::parse).transpose()?);
    let removal = if resends { Removal::Resend } else { Removal::Delete(request.consent) };
    let why = |count| format!("{count} dead letters stay, as the expiry interval of their publisher has passed");
    match letters::remove(&NodeLog(admin.node.clone()), &queue, only, removal).await? {
        Removed { count: 0, expired: 0 } if only.is_some() => Err(Refusal::not_found("no dead letter has this id")),
        Removed { count: 0, expired: expired @ 1.. } => Err(Refusal::bad_parameter(why(expired))),
        Removed { count, expired } => {
            Ok(Answer::data(&LetterCount { count })?.with_warnings((expired > 0).then(|| why(expired)).as_slice()))
        }
    }
}
