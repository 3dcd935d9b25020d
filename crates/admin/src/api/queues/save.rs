//! Streams a queue as JSON Lines. The next batch is read when the caller has taken the previous one.

use std::collections::HashSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::IntoResponse;
use broker::queue_view::{QueueName, STEP_MESSAGES};
use futures_util::stream::poll_fn;
use management::Admin;
use management::queue_view::background;
use management::queue_view::local::RawMessage;
use management::queue_view::message::{MessageFormat, QueuedMessage};
use management::queue_view::reader::QueueReader;
use platform::Clock;
use serde::{Deserialize, Serialize};
use tokio::sync::{Semaphore, mpsc};

use crate::api::clients;
use crate::rest::answer::TOTAL_HEADER;
use crate::rest::{Answer, Code, Namespace, Refusal, Result};

/// Limits the saves of a node. The tenants cannot take those of the platform.
static OF_PLATFORM: Semaphore = Semaphore::const_new(4);
static OF_TENANTS: Semaphore = Semaphore::const_new(4);

/// Time limit for a caller that does not read.
const SEND_TIMEOUT: Duration = Duration::from_secs(60);
/// Number of written messages that a save remembers. A later one comes twice if it is in flight at the end.
const REMEMBERED_MAX: usize = 100_000;

#[derive(Serialize)]
struct Line {
    /// `inflight` or `queued`.
    state: &'static str,
    #[serde(flatten)]
    message: QueuedMessage,
}

/// The last line of a complete file.
#[derive(Serialize, Deserialize)]
pub struct LastLine {
    pub complete: bool,
    pub messages: u64,
    /// True if no leader has answered, so that the latest messages may be missing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub without_leader: bool,
}

/// Begins to save a queue. The messages that a client has in flight come first.
pub async fn start(admin: &Arc<Admin>, queue: QueueName, format: MessageFormat) -> Result<Answer> {
    let permit = if format.namespace.is_platform() { &OF_PLATFORM } else { &OF_TENANTS }.try_acquire();
    let permit = permit.map_err(|_| Refusal::new(Code::Unreachable, "busy", "too many queues are being saved"))?;
    let session = match &queue {
        QueueName::Queued(id) => Some((id.clone(), session_start(admin, id).await)),
        _ => None,
    };
    // The queue is opened first, so that a message which is sent meanwhile is in one of the lists.
    let mut queued = QueueReader::open(admin, &format.namespace, queue).await?;
    queued.gap.take().map_or(Ok(()), Err)?;
    let mut readers = vec![("queued", queued)];
    if let Some((id, _)) = &session {
        let inflight = QueueName::Inflight(id.clone());
        readers.insert(0, ("inflight", QueueReader::open(admin, &format.namespace, inflight).await?));
    }
    let total: u64 = readers.iter().map(|(_, reader)| reader.size().count).sum();
    let ((chunks, mut received), admin) = (mpsc::channel(1), admin.clone());
    platform::task::spawn(async move {
        if let Err(cause) = write(&admin, readers, session, &format, &chunks).await {
            tracing::warn!(%cause, "a queue was not saved completely");
        }
        drop(permit);
    });
    // The body ends well only with an explicit `None`. Any other end of its writer breaks the HTTP transfer.
    let piece = |next: Option<Option<Bytes>>| next.ok_or(io::Error::from(io::ErrorKind::UnexpectedEof)).transpose();
    let body = Body::from_stream(poll_fn(move |cx| received.poll_recv(cx).map(piece)));
    let headers = [(CONTENT_TYPE, "application/x-ndjson"), (CONTENT_DISPOSITION, "attachment")];
    // Without the second header nginx would copy the stream to its disk.
    let further = [(TOTAL_HEADER, &*total.to_string()), ("x-accel-buffering", "no")];
    Ok(Answer::File((headers, further, body).into_response()))
}

/// Returns the creation time of the session with a stored client id.
async fn session_start(admin: &Admin, id: &str) -> Option<u64> {
    clients::find(admin, &Namespace::PLATFORM, id).await.ok().map(|client| client.created_at_ms)
}

async fn write(
    admin: &Admin,
    readers: Vec<(&'static str, QueueReader)>,
    session: Option<(String, Option<u64>)>,
    format: &MessageFormat,
    chunks: &mpsc::Sender<Option<Bytes>>,
) -> io::Result<()> {
    let without_leader = readers.iter().any(|(_, reader)| reader.lacks_leader());
    let is_replicated = readers.iter().any(|(_, reader)| reader.is_replicated());
    let (mut messages, mut written) = (0, HashSet::new());
    for (state, mut reader) in readers {
        let expected = messages + reader.size().count;
        let remember = |raw: &RawMessage| {
            if !is_replicated && written.len() < REMEMBERED_MAX {
                written.insert(raw.placement.at.id);
            }
            true
        };
        messages += write_list(admin, &mut reader, state, format, chunks, remember).await?;
        // Missing messages were usually delivered meanwhile. These are the other causes.
        if messages < expected && reader.has_failed_over {
            return Err(io::Error::other("a replica has failed, and another one lacks messages"));
        }
        if let Some((id, start)) = session.as_ref().filter(|_| messages < expected)
            && session_start(admin, id).await != *start
        {
            return Err(io::Error::other("a new session has replaced the queue"));
        }
    }
    // A message leaves a queue in memory when it is sent, perhaps before it was read here. It may still be unacknowledged.
    if let Some((id, _)) = session.filter(|_| !is_replicated) {
        let mut reader = QueueReader::open(admin, &format.namespace, QueueName::Inflight(id)).await.map_err(failed)?;
        let is_missing = |raw: &RawMessage| !written.contains(&raw.placement.at.id);
        messages += write_list(admin, &mut reader, "inflight", format, chunks, is_missing).await?;
    }
    let last = serde_json::to_string(&LastLine { complete: true, messages, without_leader })? + "\n";
    send(chunks, Some(last.into())).await?;
    send(chunks, None).await
}

/// Writes the wanted messages of a reader, and returns their number.
async fn write_list(
    admin: &Admin,
    reader: &mut QueueReader,
    state: &'static str,
    format: &MessageFormat,
    chunks: &mpsc::Sender<Option<Bytes>>,
    mut is_wanted: impl FnMut(&RawMessage) -> bool,
) -> io::Result<u64> {
    let mut messages = 0;
    while reader.has_more() {
        let (mut batch, format) = (reader.next(admin, STEP_MESSAGES).await.map_err(failed)?, format.clone());
        batch.retain(|(_, raw)| is_wanted(raw));
        messages += batch.len() as u64;
        let encode = move || {
            let (mut lines, now) = (Vec::new(), Clock::epoch().0);
            for (_, raw) in batch {
                serde_json::to_writer(&mut lines, &Line { state, message: format.show(&raw, now).map_err(failed)? })?;
                lines.push(b'\n');
            }
            io::Result::Ok(lines)
        };
        let lines = background::run(encode).await.ok_or_else(|| failed(Refusal::stopping()))??;
        send(chunks, Some(lines.into())).await?;
    }
    Ok(messages)
}

async fn send(chunks: &mpsc::Sender<Option<Bytes>>, chunk: Option<Bytes>) -> io::Result<()> {
    chunks.send_timeout(chunk, SEND_TIMEOUT).await.map_err(|_| io::Error::other("the caller does not read it"))
}

fn failed(refusal: Refusal) -> io::Error {
    io::Error::other(refusal.message)
}
