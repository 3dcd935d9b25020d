//! The limits of a replicated queue, and the messages that it drops to keep them.

use crate::queues::backlog::Backlog;
use crate::queues::item::QueueItem;
use crate::queues::queue::QueueContents;
use crate::queues::room::QueueRoom;
use crate::request::{AUTO, BacklogSize};

/// Maximum number of QoS 1 and 2 messages that one request to shorten a queue drops.
pub(crate) const SHORTENED_MAX: u64 = 32_768;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct QueueLimits {
    /// Maximum number of messages in the backlog; 0 means no limit.
    pub count: u64,
    /// It may have [`config::AUTO_BYTES`], until [`QueueLimits::within`] resolves that.
    pub bytes: u64,
    pub refuses: bool,
    /// See [`crate::request::ConnectionFacts::window`].
    pub in_flight: u16,
    /// Maximum number of QoS 0 messages in the backlog; 0 means no limit.
    pub qos0: u32,
}

impl QueueLimits {
    /// True if the queue has `auto`, and has not given way.
    pub fn holds(&self) -> bool {
        self.refuses && self.count == u64::from(AUTO)
    }

    /// The limit by count; 0 means no limit.
    pub fn count_max(&self) -> u64 {
        if self.count == u64::from(AUTO) { 0 } else { self.count }
    }

    #[inline]
    pub fn within(self, room: QueueRoom) -> QueueLimits {
        QueueLimits { bytes: room.resolve(self.bytes), ..self }
    }

    pub fn is_automatic(&self) -> bool {
        self.bytes >= config::AUTO_BYTES
    }

    pub fn are_reached(&self, count: u64, bytes: u64) -> bool {
        (1..=count).contains(&self.count) || (1..=bytes).contains(&self.bytes)
    }
}

/// The limits of the absent clients. A broadcast would spend most of its time on decoding them from the facts of each session.
#[derive(Default)]
pub(crate) struct AbsentLimits {
    /// Zones and tenants have few different limits. A session with further ones is missing here.
    distinct: Vec<QueueLimits>,
    /// The index in `distinct` for each slot, or `u8::MAX`.
    by_slot: Vec<u8>,
}

impl AbsentLimits {
    pub fn set(&mut self, slot: u32, limits: Option<QueueLimits>) {
        let index = limits.map_or(u8::MAX.into(), |limits| {
            let index = self.distinct.iter().position(|it| *it == limits).unwrap_or(self.distinct.len());
            self.distinct.extend((index == self.distinct.len() && index < u8::MAX.into()).then_some(limits));
            index
        });
        self.by_slot.resize(self.by_slot.len().max(slot as usize + 1), u8::MAX);
        self.by_slot[slot as usize] = index as u8;
    }

    #[inline]
    pub fn get(&self, slot: u32) -> Option<QueueLimits> {
        self.distinct.get(usize::from(*self.by_slot.get(slot as usize)?)).copied()
    }
}

impl QueueContents {
    /// Drops the oldest messages of a backlog that is above its limits, to make space for `count` new messages with `bytes`.
    /// Messages that were inherited or imported may exceed the limits. Returns the number of dropped messages.
    pub fn free_capacity(
        &mut self,
        count: u64,
        bytes: u64,
        room: QueueRoom,
        mut dropped: impl FnMut(QueueItem),
    ) -> u64 {
        let (backlog, limits) = (&mut self.backlog, self.limits.within(room));
        let most = |limit: u64, now: u64, new| {
            if limit == 0 { u64::MAX } else { limit.max(now.saturating_sub(new)) }
        };
        let (before, count_max, bytes_max) =
            (backlog.len, most(limits.count, backlog.len, count), most(limits.bytes, backlog.bytes, bytes));
        while !limits.refuses && backlog.len > 1 && (backlog.len > count_max || backlog.bytes > bytes_max) {
            backlog.pop().into_iter().for_each(&mut dropped);
        }
        before - backlog.len
    }

    /// Drops the oldest QoS 0 messages that exceed the QoS 0 limit, or the previous count `earlier` if that was higher.
    /// Returns the number of dropped messages.
    #[inline]
    pub fn limit_qos0(&mut self, earlier: u32, dropped: impl FnMut(QueueItem)) -> u64 {
        let (before, most) = (self.backlog.len, self.limits.qos0.max(earlier));
        if self.limits.qos0 > 0 && self.backlog.qos0 > most {
            self.backlog.drop_qos0(most, self.limits.qos0 / 8, dropped);
        }
        before - self.backlog.len
    }

    /// Drops the oldest QoS 0 messages that fill a queue which [holds](QueueLimits::holds). Returns their number.
    #[inline]
    pub fn shed_qos0(&mut self, room: QueueRoom, mut dropped: impl FnMut(QueueItem)) -> u64 {
        let before = self.backlog.len;
        while self.backlog.qos0 > 0 && self.limits.holds() && self.limits.within(room).are_reached(0, self.bytes()) {
            self.backlog.drop_qos0(self.backlog.qos0 - 1, self.backlog.qos0 / 8, &mut dropped);
        }
        before - self.backlog.len
    }

    /// Drops the oldest messages for a new one with `bytes`, as long as `kept_bytes` remain. Returns their number.
    pub fn displace(&mut self, bytes: u64, kept_bytes: u64, mut dropped: impl FnMut(QueueItem)) -> u64 {
        let (before, goal) = (self.backlog.len, self.bytes().saturating_sub(bytes));
        while self.backlog.len > 1
            && self.bytes() > goal
            && self.backlog.front().is_some_and(|first| self.bytes() - first.bytes() >= kept_bytes)
        {
            self.backlog.pop().into_iter().for_each(&mut dropped);
        }
        before - self.backlog.len
    }

    /// Shortens the backlog, see [`crate::request::Extension::Shorten`]. The newest message stays. Returns the number of
    /// dropped messages.
    pub fn shorten(&mut self, most: BacklogSize, mut dropped: impl FnMut(QueueItem)) -> u64 {
        let QueueContents { backlog, limits, .. } = self;
        let before = backlog.len;
        backlog.drop_qos0(0, 0, &mut dropped);
        let least = backlog.len.saturating_sub(SHORTENED_MAX).max(1);
        let is_above = |backlog: &Backlog| match most {
            BacklogSize::Messages(most) => backlog.len > most,
            BacklogSize::Bytes(most) => backlog.bytes > most,
        };
        while !limits.refuses && backlog.len > least && is_above(backlog) {
            backlog.pop().into_iter().for_each(&mut dropped);
        }
        before - backlog.len
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slot_has_its_own_limits_or_none() {
        let (mut all, limits) =
            (AbsentLimits::default(), |count: u32| QueueLimits { count: count.into(), ..Default::default() });
        (0..600).for_each(|slot| all.set(slot, Some(limits(slot % 300))));
        all.set(7, None);
        let expected = |slot| (slot != 7 && slot < 600 && slot % 300 < 255).then(|| limits(slot % 300));
        assert!((0..700).all(|slot| all.get(slot) == expected(slot)));
    }
}
