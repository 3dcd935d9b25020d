//! The times at which a condition has held.

/// Milliseconds between two looks of a run at its conditions.
pub(super) const WATCH_MS: u64 = 100;
/// Closer observations make one period.
const GAP_MS: u64 = 150;
/// Milliseconds after a split or a start in which all nodes agree again, by the manual.
pub(super) const AGREE_MS: u64 = 3_000;

/// The first and the last time of each period, in their order.
#[derive(Clone, Debug, Default)]
pub(super) struct Periods(Vec<(u64, u64)>);

impl Periods {
    pub fn note(&mut self, now: u64) {
        match self.0.last_mut() {
            Some((_, end)) if now <= *end + GAP_MS => *end = now.max(*end),
            _ => self.0.push((now, now)),
        }
    }

    pub fn note_if(&mut self, holds: bool, now: u64) {
        if holds {
            self.note(now);
        }
    }

    pub fn during(&self, from: u64, to: u64) -> bool {
        self.0.iter().any(|(begin, end)| *begin <= to && from <= end + GAP_MS)
    }

    pub fn since(&self, time: u64) -> bool {
        self.during(time, u64::MAX)
    }

    /// Like [`Periods::during`], but each period lasts until the nodes agree again.
    pub fn affects(&self, from: u64, to: u64) -> bool {
        self.during(from.saturating_sub(AGREE_MS), to)
    }

    pub fn is_recent(&self, now: u64) -> bool {
        self.affects(now, now)
    }

    pub fn ends(&self) -> impl Iterator<Item = u64> {
        self.0.iter().map(|(_, end)| *end)
    }

    /// The beginning of the periods that lead up to `time` with gaps of at most `aftermath`.
    pub fn began_at(&self, time: u64, aftermath: u64) -> u64 {
        self.0.iter().rev().fold(time, |at, (begin, end)| if at <= end + aftermath { at.min(*begin) } else { at })
    }

    /// The first time from `time` on that is at least `aftermath` behind all periods that have begun.
    pub fn over_at(&self, time: u64, aftermath: u64) -> u64 {
        self.0.iter().fold(time, |at, (begin, end)| if *begin <= at { at.max(end + aftermath) } else { at })
    }
}
