//! Feeds the subscriptions to streams of one node. A shard asks for the next batch of a subscription when its client has taken the last.
//!
//! A reader that is behind gets pages from the disk, a few at a time. One at the end waits at the stream's [`Tail`], which reads each
//! new message once for all of them.

mod tail;

use std::collections::{BTreeMap, VecDeque};
use std::pin::pin;
use std::sync::Arc;

use futures_util::future::{Either, LocalBoxFuture, select};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, Stream, StreamExt};
use mqtt::Message;

use crate::block::BLOCK_MESSAGES;
use crate::clock::locate;
use crate::cursor::Cursor;
use crate::log::Log;
use crate::page::{self, Method, Page, ReadError, Request};
use tail::Tail;

/// Maximum number of messages that the readers of one client get at a time.
pub const BATCH_MAX: usize = 1_024;
/// Maximum number of pages that are read at a time. It leaves most of the disk to the queues of sessions.
const SCANS_MAX: usize = 2;
const TICK_MS: u64 = 250;
/// A waiting reader gets its position after this time, so that a later trimming of other topics is no gap for it.
const WAIT_MS: u64 = 30_000;

/// Identifies a request within the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReadId {
    pub shard: u16,
    pub slot: u32,
    pub number: u64,
}

#[derive(Debug)]
pub enum Demand {
    Read(Read),
    /// The subscription has ended. An answer may still come.
    Cancel(ReadId),
}

#[derive(Debug)]
pub struct Read {
    pub id: ReadId,
    pub client: Arc<str>,
    pub cursor: Cursor,
    /// Maximum number of messages. With 0, an empty batch comes after a moment.
    pub limit: usize,
    /// True if the filter has all topics of the stream, so that no index helps.
    pub reads_all: bool,
}

/// The one answer to a [`Read`]. It may have no messages.
#[derive(Debug)]
pub struct Batch {
    pub id: ReadId,
    pub messages: Vec<Message>,
    /// The cursor after them.
    pub cursor: Cursor,
    /// The id of the client, if the batch follows a gap.
    pub has_missed: Option<Arc<str>>,
}

enum Event {
    /// Has the position from which the page was read.
    Scanned(ReadId, Result<(u64, Page), ReadError>),
    Followed(String, Result<Page, ReadError>),
    Tick,
}

struct Readers<'a, L, F> {
    log: &'a L,
    answer: F,
    /// All open requests, each with the time of its arrival. The other fields may name ended ones.
    open: BTreeMap<ReadId, (Read, u64)>,
    behind: VecDeque<ReadId>,
    scans: usize,
    tails: BTreeMap<String, Tail>,
    work: FuturesUnordered<LocalBoxFuture<'a, Event>>,
    is_ticking: bool,
}

/// Answers the demands until they end.
pub async fn serve(log: &impl Log, demands: impl Stream<Item = Demand>, answer: impl FnMut(Batch)) {
    let (open, behind, tails, work) = Default::default();
    let mut readers = Readers { log, answer, open, behind, scans: 0, tails, work, is_ticking: false };
    let mut demands = pin!(demands);
    loop {
        let next = match readers.work.is_empty() {
            true => Either::Right(demands.next().await),
            false => match select(readers.work.next(), demands.next()).await {
                Either::Left((event, _)) => Either::Left(event),
                Either::Right((demand, _)) => Either::Right(demand),
            },
        };
        match next {
            Either::Left(Some(Event::Scanned(id, outcome))) => readers.on_scanned(id, outcome),
            Either::Left(Some(Event::Followed(stream, outcome))) => readers.on_followed(stream, outcome),
            Either::Left(_) => readers.on_tick(),
            Either::Right(Some(Demand::Read(read))) => {
                let id = read.id;
                readers.open.insert(id, (read, log.now().0));
                readers.route(id);
            }
            Either::Right(Some(Demand::Cancel(id))) => drop(readers.close(id)),
            Either::Right(None) => return,
        }
        readers.start_work();
    }
}

impl<L: Log, F: FnMut(Batch)> Readers<'_, L, F> {
    /// Answers a request from the tail, lets it wait there, or queues it for the disk.
    fn route(&mut self, id: ReadId) {
        let Some((read, _)) = self.open.get_mut(&id).filter(|(read, _)| read.limit > 0) else { return };
        let tail = self.tails.get_mut(&read.cursor.stream);
        match tail.and_then(|tail| tail.read_or_wait(read)) {
            Some(messages) if messages.is_empty() => {}
            Some(messages) => self.finish(id, messages),
            None => self.behind.push_back(id),
        }
    }

    fn close(&mut self, id: ReadId) -> Option<Read> {
        let (mut read, _) = self.open.remove(&id)?;
        self.tails.get_mut(&read.cursor.stream).into_iter().for_each(|tail| tail.release(&mut read));
        Some(read)
    }

    fn finish(&mut self, id: ReadId, mut messages: Vec<Message>) {
        let Some(Read { mut cursor, client, .. }) = self.close(id) else { return };
        let first = messages.first_mut().filter(|_| cursor.take_gap());
        let marked = first.map(|it| *it = page::after_gap(&it.view()));
        (self.answer)(Batch { id, messages, cursor, has_missed: marked.map(|()| client) });
    }

    fn start_work(&mut self) {
        let log = self.log;
        while self.scans < SCANS_MAX
            && let Some(id) = self.behind.pop_front()
        {
            let Some((Read { cursor, limit, reads_all, .. }, _)) = self.open.get(&id) else { continue };
            let (cursor, limit, method) =
                (cursor.clone(), *limit, if *reads_all { Method::Scan } else { Method::Search });
            let scan = async move {
                let (stream, filter) = (&*cursor.stream, Some(&*cursor.filter));
                let from = match cursor.start() {
                    Some(start) => locate(log, stream, start).await?,
                    None => cursor.position,
                };
                Ok((from, page::read(log, Request { stream, filter, from, limit, method }).await?))
            };
            self.scans += 1;
            self.work.push(scan.map(move |outcome| Event::Scanned(id, outcome)).boxed_local());
        }
        if !self.open.is_empty() && !std::mem::replace(&mut self.is_ticking, true) {
            self.work.push(log.sleep(TICK_MS).map(|()| Event::Tick).boxed_local());
        }
    }

    fn on_scanned(&mut self, id: ReadId, outcome: Result<(u64, Page), ReadError>) {
        self.scans -= 1;
        let Some((read, _)) = self.open.get_mut(&id) else { return };
        let (was_new, mut is_at_end) = (read.cursor.is_new(), true);
        if let Ok((from, Page { horizon, messages, next, has_gap, .. })) = outcome {
            if was_new {
                read.cursor.place(from);
            }
            if read.cursor.align(horizon) {
                return self.finish(id, Vec::new());
            }
            read.cursor.advance(next, horizon);
            if has_gap {
                read.cursor.mark_gap();
            }
            // The session has to store the position of a new reader at once.
            if !messages.is_empty() || was_new {
                return self.finish(id, messages.into_iter().map(|(_, message)| message).collect());
            }
            is_at_end = next >= horizon.end;
        }
        if !is_at_end {
            return self.behind.push_back(id);
        }
        let stream = read.cursor.stream.clone();
        let is_followed = self.tails.contains_key(&stream);
        let tail = self.tails.entry(stream.clone()).or_insert_with(|| Tail::new(self.log.now().0));
        match tail.read_or_wait(read) {
            Some(messages) if messages.is_empty() => {}
            Some(messages) => self.finish(id, messages),
            None => tail.retry_later(id),
        }
        if !is_followed {
            self.follow(stream, None, 0);
        }
    }

    /// Reads the messages from the known `end` on, after a pause. Without one it only asks for the end.
    fn follow(&mut self, stream: String, end: Option<u64>, pause_ms: u64) {
        let (log, from) = (self.log, end.unwrap_or(u64::MAX));
        let read = async move {
            if pause_ms > 0 {
                log.sleep(pause_ms).await;
            }
            let method = if end.is_some() { Method::Follow } else { Method::Scan };
            let request = Request { stream: &stream, filter: None, from, limit: 4 * BLOCK_MESSAGES, method };
            let outcome = page::read(log, request).await;
            Event::Followed(stream, outcome)
        };
        self.work.push(read.boxed_local());
    }

    fn on_followed(&mut self, stream: String, outcome: Result<Page, ReadError>) {
        let Some(tail) = self.tails.get_mut(&stream) else { return };
        let pause_ms = if outcome.is_ok() { 0 } else { TICK_MS };
        let woken = tail.extend(outcome.ok(), &mut self.open);
        let (end, is_idle) = (tail.end(), woken.is_empty() && tail.is_idle(self.log.now().0));
        woken.into_iter().for_each(|id| self.route(id));
        if is_idle { drop(self.tails.remove(&stream)) } else { self.follow(stream, end, pause_ms) }
    }

    fn on_tick(&mut self) {
        self.is_ticking = false;
        let now = self.log.now().0;
        let due = self.open.iter().filter(|(_, (read, since))| read.limit == 0 || since + WAIT_MS <= now);
        Vec::from_iter(due.map(|(id, _)| *id)).into_iter().for_each(|id| self.finish(id, Vec::new()));
    }
}
