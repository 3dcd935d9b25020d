//! Reads a stream for people: a range in either direction, a sample of it, and its topics.

use mqtt::Message;

use crate::block::{BLOCK_MESSAGES, Block};
use crate::declaration::{Kind, home_of};
use crate::index;
use crate::log::{Form, Log, Wanted};
use crate::page::{self, Method, PAGE_BYTES, ReadError, Request};

/// A range ends with the page that brings it to this size.
pub const RANGE_BYTES: usize = 16 * PAGE_BYTES;
/// The messages of one step of a sample. A topic may carry several kinds in turn.
const STEP_MESSAGES: usize = 8;
/// The length of the first window of a backward read, in positions.
const FIRST_WINDOW: u64 = 1_000_000;

/// The messages that are still wanted: those of `filter` from `from` to before `until`.
#[derive(Clone, Copy)]
pub struct Selection<'a> {
    pub stream: &'a str,
    pub filter: Option<&'a str>,
    pub from: u64,
    pub until: u64,
}

/// Messages with their positions, in the order in which they were read.
#[derive(Default)]
pub struct Found {
    pub messages: Vec<(u64, Message)>,
    pub has_gap: bool,
    bytes: usize,
}

impl Found {
    fn add(&mut self, messages: impl Iterator<Item = (u64, Message)>) {
        self.messages.extend(messages.inspect(|(_, message)| self.bytes += message.as_bytes().len()));
    }

    fn has_room(&self, limit: usize) -> bool {
        self.messages.len() < limit && self.bytes < RANGE_BYTES
    }
}

impl Selection<'_> {
    /// Takes the oldest messages. With a `step`, it takes only the first few of each so many positions.
    pub async fn take_oldest(
        &mut self,
        log: &impl Log,
        limit: usize,
        step: Option<u64>,
        has_time: impl Fn() -> bool,
    ) -> Result<Found, ReadError> {
        let (mut found, method) = (Found::default(), if self.filter.is_some() { Method::Search } else { Method::Scan });
        loop {
            let most = (limit - found.messages.len()).min(step.map_or(usize::MAX, |_| STEP_MESSAGES));
            let request = Request { stream: self.stream, filter: self.filter, from: self.from, limit: most, method };
            let page = page::read(log, request).await?;
            let next_step = step.zip(page.messages.first()).map_or(0, |(step, (first, _))| first.saturating_add(step));
            self.until = self.until.min(page.horizon.end);
            self.from = page.next.max(next_step).min(self.until);
            found.has_gap |= page.has_gap;
            found.add(page.messages.into_iter().take_while(|(position, _)| *position < self.until));
            if self.from == self.until || !found.has_room(limit) || !has_time() {
                return Ok(found);
            }
        }
    }

    /// Takes the newest messages. A stream is only read forward, so this reads windows before the end: a longer one after a success,
    /// and a shorter one after one that has too many messages.
    pub async fn take_newest(
        &mut self,
        log: &impl Log,
        limit: usize,
        has_time: impl Fn() -> bool,
    ) -> Result<Found, ReadError> {
        let last = Request { stream: self.stream, filter: None, from: u64::MAX, limit: 1, method: Method::Scan };
        self.until = self.until.min(page::read(log, last).await?.horizon.end);
        let (mut found, mut length, end) = (Found::default(), FIRST_WINDOW, self.until);
        while self.from < self.until && found.has_room(limit) && (has_time() || self.until == end) {
            let start = self.until.saturating_sub(length).max(self.from);
            let mut window = Selection { from: start, ..*self };
            let part = window.take_oldest(log, limit + BLOCK_MESSAGES, None, &has_time).await?;
            if window.from < window.until {
                length = (self.until - window.from).div_ceil(2);
                continue;
            }
            let wanted = limit - found.messages.len();
            self.until = part.messages.len().checked_sub(wanted).map_or(start, |first| part.messages[first].0);
            found.has_gap |= part.has_gap;
            found.add(part.messages.into_iter().rev().take(wanted));
            length = length.saturating_mul(4);
        }
        Ok(found)
    }
}

/// Passes the topics that begin with `prefix` to `take`, each at least once. Returns false if the time has run out.
pub async fn visit_topics(
    log: &impl Log,
    stream: &str,
    prefix: &str,
    has_time: impl Fn() -> bool,
    mut take: impl FnMut(&str),
) -> Result<bool, ReadError> {
    let (id, mut from) = (Kind::Stream.id(stream), 0);
    let mut visit = |topic: &str| {
        topic.starts_with(prefix).then(|| take(topic));
        false
    };
    while has_time() {
        let answer = log.read(home_of(&id, log.is_divided()), &id, Wanted::IndexOr(from, 16 * BLOCK_MESSAGES)).await;
        let excerpt = answer.ok_or(ReadError::Unavailable)?.ok_or(ReadError::NoSuchStream)?;
        for (form, bytes) in excerpt.items.iter().filter_map(|item| Some((item.form, &item.bytes.as_ref()?.0))) {
            match form {
                Form::Index => _ = index::search_by(bytes, prefix, &mut visit),
                Form::Block(_) => Block::open(bytes).iter().flat_map(Block::topics).for_each(|it| _ = visit(it)),
                _ => _ = page::decode(bytes).map(|message| visit(message.topic)),
            }
        }
        match excerpt.items.last() {
            Some(last) if excerpt.has_more || last.form == Form::Index => from = last.id.position + 1,
            _ => return Ok(true),
        }
    }
    Ok(false)
}
