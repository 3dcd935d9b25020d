//! Reads the messages of a stream, and the dead letters of a queue.

use std::time::{Duration, Instant};

use broker::streams::catalog::parse_start;
use broker::streams::clock::locate;
use broker::streams::cursor::Start;
use broker::streams::declaration::Kind;
use broker::streams::log::{Failure, Form};
use broker::streams::page::{self, Method, PAGE_BYTES, ReadError};
use management::Admin;
use management::queue_view::message::{MessageFormat, QueuedMessage};
use management::refusal::run_blocking;
use management::streams::letters::{self, LetterId, Removal};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use streaming::NodeLog;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use super::find;
use crate::rest::{Answer, Refusal, Request, Result};

const LIMIT_MAX: u64 = 10_000;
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
    let (log, runtime) = (NodeLog(admin.node.clone()), Handle::current());
    let _permit = SEARCHES[usize::from(request.namespace.is_platform())].acquire().await;
    let read = move || {
        let position = |start| runtime.block_on(locate(&log, &stream.name, start)).map_err(unreadable);
        let (next, until) = (from.map_or(Ok(0), position)?, until.map_or(Ok(u64::MAX), position)?);
        let mut found = HistoryPage { messages: Vec::new(), next, until, hasnext: true, has_gap: false };
        let (began, mut bytes, method) =
            (Instant::now(), 0, if filter.is_some() { Method::Search } else { Method::Scan });
        while found.hasnext && found.messages.len() < limit && bytes < 16 * PAGE_BYTES && began.elapsed() < SEARCH_LIMIT
        {
            let (filter, from, limit) = (filter.as_deref(), found.next, limit - found.messages.len());
            let wanted = page::Request { stream: &stream.name, filter, from, limit, method };
            let page = runtime.block_on(page::read(&log, wanted)).map_err(unreadable)?;
            (found.until, found.has_gap) = (found.until.min(page.horizon.end), found.has_gap || page.has_gap);
            (found.next, found.hasnext) = (page.next.min(found.until), page.next < found.until);
            for (ts, message) in page.messages.iter().take_while(|(ts, _)| *ts < found.until) {
                let shown = format.show_stored(message.as_bytes())?;
                bytes += message.as_bytes().len() + shown.decoded.json.as_ref().map_or(0, String::len);
                found.messages.push(StoredMessage { ts: *ts, message: shown });
            }
        }
        Answer::data(&found)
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
    match letters::remove(&NodeLog(admin.node.clone()), &queue, only, removal).await? {
        0 if only.is_some() => Err(Refusal::not_found("no dead letter has this id")),
        count => Answer::data(&LetterCount { count }),
    }
}
