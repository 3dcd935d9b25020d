//! Reads the next messages of a filter from a stream. Blocks and head come from one state, so there is no change from history to live.

use mqtt::{Message, MessageRef, Properties, Property};

use crate::block::{BLOCK_MESSAGES, Block};
use crate::declaration::{Kind, home_of};
use crate::index;
use crate::log::{Excerpt, Form, Horizon, Item, Log, Wanted};

/// The user properties with the position of a message, and for the first message after lost ones.
pub const POSITION_PROPERTY: &str = "ts";
pub const GAP_PROPERTY: &str = "stream-gap";
/// The publisher of a [`gap_mark`]. No client id has U+0000.
const GAP_PUBLISHER: &[u8] = b"\0gap";
/// A page ends with the message that brings it to this size.
pub const PAGE_BYTES: usize = 256 << 10;
/// A search reads this many blocks at a time.
const SEARCHED_BLOCKS: usize = 16;

#[derive(Clone, Copy)]
pub struct Request<'a> {
    pub stream: &'a str,
    /// `None` reads all topics, also those that begin with `$`.
    pub filter: Option<&'a str>,
    pub from: u64,
    /// Maximum number of messages.
    pub limit: usize,
    pub method: Method,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Method {
    /// For a filter that has most messages.
    Scan,
    /// Uses the indexes.
    Search,
    /// Like `Scan`, but waits a moment at the end of the stream.
    Follow,
}

pub struct Page {
    pub horizon: Horizon,
    /// See [`Excerpt::now`].
    pub now: Option<u64>,
    /// Each with its position, which it also has as a property.
    pub messages: Vec<(u64, Message)>,
    /// The filter has no other messages before this position. The page may have none, although the stream has more.
    pub next: u64,
    /// True if some messages are lost before the first one of this page, or before `next`.
    pub has_gap: bool,
    /// The number of all messages in the items that were read.
    pub scanned: usize,
    bytes: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadError {
    NoSuchStream,
    Unavailable,
}

pub async fn read(log: &impl Log, request: Request<'_>) -> Result<Page, ReadError> {
    let (id, Request { from, limit, .. }) = (Kind::Stream.id(request.stream), request);
    let ask = async |wanted| {
        let answer = log.read(home_of(&id, log.is_divided()), &id, wanted).await;
        answer.ok_or(ReadError::Unavailable)?.ok_or(ReadError::NoSuchStream)
    };
    let searched = SEARCHED_BLOCKS * BLOCK_MESSAGES;
    let mut excerpt = ask(match request.method {
        Method::Scan => Wanted::From(from, limit),
        Method::Search => Wanted::IndexOr(from, searched),
        Method::Follow => Wanted::Next(from, limit),
    })
    .await?;
    let mut end = excerpt.horizon.end;
    if let [Item { id, form: Form::Index, bytes }] = &excerpt.items[..] {
        let (history, after_index) = (excerpt.horizon.history, id.position + 1);
        match bytes.as_ref().zip(request.filter).and_then(|(index, filter)| index::search(&index.0, filter)) {
            Some(mut blocks) => {
                blocks.retain(|position| *position >= from);
                end = blocks.get(SEARCHED_BLOCKS).map_or(after_index, |_| blocks[SEARCHED_BLOCKS - 1] + 1);
                blocks.truncate(SEARCHED_BLOCKS);
                excerpt = match blocks.is_empty() {
                    true => Excerpt { items: Vec::new(), has_more: false, ..excerpt },
                    false => ask(Wanted::Blocks(blocks)).await?,
                };
            }
            None => {
                excerpt = ask(Wanted::From(from, searched)).await?;
                end = excerpt.horizon.end;
            }
        }
        (excerpt.horizon.history == history).then_some(()).ok_or(ReadError::Unavailable)?;
    }
    Ok(Page::from_excerpt(&excerpt, end, request))
}

impl Page {
    /// `end` is the position up to which the excerpt has all wanted items, unless it has more.
    fn from_excerpt(excerpt: &Excerpt, end: u64, Request { filter, from, limit, .. }: Request<'_>) -> Page {
        let (horizon, messages) = (excerpt.horizon, Vec::new());
        let mut page = Page { horizon, now: excerpt.now, messages, next: from, has_gap: false, scanned: 0, bytes: 0 };
        let is_wanted = |topic: &str| filter.is_none_or(|filter| mqtt::topic::matches(filter, topic));
        let mut properties = Vec::new();
        for Item { id, form, bytes } in &excerpt.items {
            let (earlier, mut is_cut) = (page.messages.len(), false);
            let mut take = |position: u64, message: MessageRef<'_>| {
                is_cut |= position >= from && (page.messages.len() >= limit || page.bytes >= PAGE_BYTES);
                if position >= from && !is_cut {
                    let message = with_position(&message, position, &mut properties);
                    (page.bytes, page.next) = (page.bytes + message.as_bytes().len(), position + 1);
                    page.messages.push((position, message));
                }
            };
            let is_intact = bytes.as_ref().and_then(|bytes| match form {
                Form::Block(_) => Block::open(&bytes.0)?.read(is_wanted, take),
                _ => decode(&bytes.0).map(|it| is_wanted(it.topic).then(|| take(id.position, it))).map(drop),
            });
            page.scanned += if let Form::Block(count) = form { usize::from(*count) } else { 1 };
            // The gap has to come before the first message of a page.
            if is_cut || (is_intact.is_none() && earlier > 0) {
                return page;
            }
            (page.has_gap, page.next) = (page.has_gap || is_intact.is_none(), id.position + 1);
        }
        page.next = page.next.max(if excerpt.has_more { 0 } else { end });
        page
    }
}

/// Returns a message as readers get it: without an expiry, with its position, and without a publisher's values for the two properties.
fn with_position(message: &MessageRef<'_>, position: u64, buffer: &mut Vec<u8>) -> Message {
    buffer.clear();
    let is_reserved = |it: &Property<'_>| matches!(it, Property::User((POSITION_PROPERTY | GAP_PROPERTY, _)));
    message.properties.iter().filter(|it| !is_reserved(it)).for_each(|it| it.write(buffer));
    Property::User((POSITION_PROPERTY, &position.to_string())).write(buffer);
    MessageRef { properties: Properties::from_trusted_bytes(buffer), expiry: None, ..*message }.to_message()
}

/// The inverse of [`with_position`].
pub(crate) fn position_of(message: &MessageRef<'_>) -> Option<u64> {
    message
        .properties
        .find(|it| if let Property::User((POSITION_PROPERTY, text)) = it { text.parse().ok() } else { None })
}

/// Returns a message of a page with the property that tells its reader of missing messages before it.
pub(crate) fn after_gap(message: &MessageRef<'_>) -> Message {
    let mut properties = message.properties.raw().to_vec();
    Property::User((GAP_PROPERTY, "true")).write(&mut properties);
    MessageRef { properties: Properties::from_trusted_bytes(&properties), ..*message }.to_message()
}

/// An item that stands for the messages that are missing before `next`. It is read like a damaged one, so all readers learn of the gap.
pub fn gap_mark(next: &MessageRef<'_>) -> MessageRef<'static> {
    let (topic, properties, MessageRef { qos, created, .. }) = ("$stream-gap", Properties::NONE, *next);
    MessageRef { topic, payload: &[], properties, qos, retain: false, created, expiry: None, publisher: GAP_PUBLISHER }
}

/// Decodes an item of the head. Returns `None` if it is damaged, or a [`gap_mark`].
pub(crate) fn decode(bytes: &[u8]) -> Option<MessageRef<'_>> {
    mqtt::message::decode(bytes).ok().filter(|it| it.publisher != GAP_PUBLISHER)
}
