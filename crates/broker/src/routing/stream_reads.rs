//! The readers of streams on one shard (decisions/streams.md#a-stream-is-a-session-without-a-client). A reader is in one of two places. While its
//! client has messages to take, it waits in the mailbox like a replay of retained messages, with its marker in `after`. While it waits for a batch, it is here.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::Options;
use streams::catalog::Catalog;
use streams::cursor::Cursor;
use streams::readers::{BATCH_MAX, Demand, Read, ReadId};
use streams::seeks::Seeks;

use crate::Effects;
use crate::clients::client::Client;
use crate::clients::mailbox::{Mailbox, RetainedReplay};

pub(crate) const READERS_MAX: usize = 100;

#[derive(Default)]
pub(crate) struct StreamReads {
    pub catalog: Arc<Catalog>,
    pub seeks: Seeks,
    /// The slots of the clients that may have subscribed to a stream before it exists.
    pub early: BTreeSet<u32>,
    asked: BTreeMap<(u32, u64), (ReadId, Cursor)>,
    last_number: u64,
}

impl RetainedReplay {
    pub(crate) fn from_cursor(cursor: &Cursor) -> RetainedReplay {
        let (filter, after) = (cursor.subscription.as_str().into(), Some(cursor.to_string().into()));
        RetainedReplay { filter, options: Options::default(), after }
    }

    pub(crate) fn cursor(&self) -> Option<Cursor> {
        Cursor::from_marker(self.after.as_deref()?)
    }
}

impl Mailbox {
    /// Adds the reader of a stored marker. Of two for one subscription, which a merge may leave, the earlier one stays.
    pub(crate) fn restore_reader(&mut self, cursor: &Cursor) {
        let is_same = |it: &Cursor| it.subscription == cursor.subscription;
        if self
            .replays()
            .filter_map(RetainedReplay::cursor)
            .find(is_same)
            .is_none_or(|it| it.position > cursor.position)
        {
            self.end_replays(&cursor.subscription);
            self.replays_mut().push_back(RetainedReplay::from_cursor(cursor));
        }
    }
}

impl StreamReads {
    pub fn asked_by(&self, slot: u32) -> impl Iterator<Item = &Cursor> {
        self.asked.range((slot, 0)..=(slot, u64::MAX)).map(|(_, (_, cursor))| cursor)
    }

    pub fn cursors_of(&self, slot: u32, client: &Client) -> Vec<Cursor> {
        client.mailbox.replays().filter_map(RetainedReplay::cursor).chain(self.asked_by(slot).cloned()).collect()
    }

    /// Asks for the next batch. All batches of a client fill at most half of its queue.
    pub fn ask(&mut self, shard: u16, slot: u32, client: &Client, cursor: Cursor, fx: &mut impl Effects) {
        let readers = 1 + client.mailbox.replays().count() + self.asked_by(slot).count();
        let most = client.zone.max_mqueue_len.map_or(BATCH_MAX, |max| BATCH_MAX.min(max.div_ceil(2)));
        let queued = client.mailbox.total_queued();
        let is_delayed = self.seeks.delays(slot, &cursor, queued, fx.epoch());
        let limit = if is_delayed { 0 } else { most.saturating_sub(queued).div_ceil(readers) };
        self.last_number += 1;
        let (id, reads_all) = (ReadId { shard, slot, number: self.last_number }, self.catalog.reads_all(&cursor));
        self.asked.insert((slot, id.number), (id, cursor.clone()));
        fx.read_stream(Demand::Read(Read { id, client: client.id.clone(), cursor, limit, reads_all }));
    }

    /// Returns the cursor before the batch, unless its subscription has ended.
    pub fn take(&mut self, id: ReadId) -> Option<Cursor> {
        self.asked.remove(&(id.slot, id.number)).map(|(_, cursor)| cursor)
    }

    #[inline]
    pub fn cancel(&mut self, slot: u32, subscription: &str, fx: &mut impl Effects) {
        if !self.asked.is_empty() {
            let own = self.asked.extract_if((slot, 0)..=(slot, u64::MAX), |_, it| it.1.subscription == subscription);
            own.for_each(|(_, (id, _))| fx.read_stream(Demand::Cancel(id)));
        }
    }
}
