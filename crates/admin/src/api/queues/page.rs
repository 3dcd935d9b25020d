//! One page of a queue, with the query parameters of EMQX 5.

use broker::queue_view::QueueName;
use management::Admin;
use management::queue_view::background;
use management::queue_view::message::{MessageFormat, QueuedMessage};
use management::queue_view::reader::{Cursor, QueueReader, QueueSize};
use platform::Clock;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use crate::rest::{Namespace, Page, Refusal, Result};

pub const PARAMETERS: [&str; 5] = ["position", "limit", "payload", "max_payload_bytes", "truncate"];
/// The position before the first message.
const NONE: &str = "none";
/// A page ends when so many bytes of messages were read for it, whatever the request says.
const READ_BYTES_MAX: usize = 8 << 20;

/// Limits the pages that are put together at a time.
static PAGES: Semaphore = Semaphore::const_new(4);

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct QueuePage {
    #[serde(flatten)]
    pub size: QueueSize,
    /// The position of the first message of the queue, or `none`.
    pub start: String,
    /// The parameter `position` for the next page.
    pub position: String,
    pub hasnext: bool,
    pub messages: Vec<QueuedMessage>,
}

pub struct PageRequest {
    after: Option<Cursor>,
    limit: usize,
    payload_bytes_max: usize,
    format: MessageFormat,
}

impl PageRequest {
    /// Reads [`PARAMETERS`].
    pub fn parse<'a>(namespace: &Namespace, query: impl Fn(&str) -> Option<&'a str>) -> Result<PageRequest> {
        let bytes = |name: &str, default: usize| {
            let parse = |text: &str| text.parse().ok().or_else(|| emqx5::units::parse_bytes(text)?.try_into().ok());
            let size = query(name).map_or(Some(default), parse).filter(|size| *size > 0);
            size.ok_or_else(|| Refusal::bad_parameter(format!("{name} must be a size above 0, such as 1MB")))
        };
        let cursor = |text| {
            Cursor::parse(text).ok_or_else(|| Refusal::bad_parameter("position must be that of an earlier answer"))
        };
        let limit = query("limit").or(query("_limit")).unwrap_or("100").parse().ok();
        let limit = limit.filter(|limit| (1..=Page::LIMIT_MAX).contains(limit));
        let format = MessageFormat::new(namespace, query("payload"))?;
        Ok(PageRequest {
            after: query("position").filter(|text| ![NONE, ""].contains(text)).map(cursor).transpose()?,
            limit: limit
                .ok_or_else(|| Refusal::bad_parameter(format!("limit must be from 1 to {}", Page::LIMIT_MAX)))?,
            payload_bytes_max: bytes("max_payload_bytes", 1 << 20)?,
            format: MessageFormat { truncate: bytes("truncate", usize::MAX)?, ..format },
        })
    }

    /// Reads the page. Its first message may exceed the limits in bytes, so that each message can be reached.
    pub async fn read(mut self, admin: &Admin, queue: QueueName) -> Result<QueuePage> {
        self.format.schemas = Some(admin.integration.schemas.clone());
        let mut reader = QueueReader::open(admin, &self.format.namespace, queue).await?;
        let (size, start) = (reader.size(), reader.first());
        self.after.into_iter().for_each(|cursor| reader.seek(cursor));
        let _permit = PAGES.acquire().await;
        let (mut messages, mut read_bytes, mut payload_bytes, mut is_cut) = (Vec::new(), 0, 0, false);
        while reader.has_more() && !is_cut && messages.len() < self.limit && read_bytes < READ_BYTES_MAX {
            let (batch, format) = (reader.next(admin, self.limit - messages.len()).await?, self.format.clone());
            let now = Clock::epoch().0;
            let show = move || Vec::from_iter(batch.iter().map(|(at, raw)| (*at, raw.size, format.show(raw, now))));
            for (cursor, bytes, message) in background::run(show).await.ok_or_else(Refusal::stopping)? {
                let message = message?;
                read_bytes += bytes;
                payload_bytes += message.payload.as_ref().map_or(0, String::len);
                is_cut =
                    !messages.is_empty() && (payload_bytes > self.payload_bytes_max || read_bytes > READ_BYTES_MAX);
                if is_cut {
                    break;
                }
                self.after = Some(cursor);
                messages.push(message);
            }
        }
        let [start, position] = [start, self.after].map(|it| it.map_or(NONE.to_owned(), |cursor| cursor.to_string()));
        Ok(QueuePage { size, start, position, hasnext: is_cut || reader.has_more(), messages })
    }
}
