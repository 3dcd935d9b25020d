//! The position of a subscription in a stream. A session stores it as a *marker* beside that subscription.

use std::fmt;

use model::assignment::CURSOR_PREFIX;
use model::routing::groups::stable_hash;
use mqtt::Epoch;

use crate::log::Horizon;

/// The place at which a new reader begins, in microseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    At(u64),
    /// An age, which the clock of the reader's node has turned into a time.
    Ago(u64),
    /// The end of the stream. The time of the SUBSCRIBE counts if the first read comes late.
    Latest(u64),
}

/// The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    NewAtEnd = 0,
    New = 1,
    Reading = 2,
    /// Messages before the position were gone before the reader got them, and it has not been told.
    AfterGap = 3,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cursor {
    /// The filter of the subscription, with its mountpoint.
    pub subscription: String,
    pub stream: String,
    /// The topics to read. A stream that is made again with more topics does not widen them.
    pub filter: String,
    /// The reader has got all its messages before this position.
    pub position: u64,
    stage: Stage,
    /// The history in which `position` counts, and the last position that it has in common with any other. For a new
    /// reader, that is the time of its SUBSCRIBE.
    history: u32,
    common: u64,
    /// A hash of the START that a user property has given, or 0. Release 0.6 ignores this field and the next.
    offset: u32,
    /// True while the position is a [`Start::Ago`].
    is_age: bool,
}

impl Cursor {
    /// `offset` is the text of `start`, if the subscription does not have that.
    pub fn new(subscription: String, stream: String, filter: String, start: Start, offset: Option<&str>) -> Cursor {
        let (position, stage) = match start {
            Start::At(position) | Start::Ago(position) => (position, Stage::New),
            Start::Latest(position) => (position, Stage::NewAtEnd),
        };
        let offset = offset.map_or(0, |text| stable_hash(text.as_bytes()) as u32 | 1);
        let is_age = matches!(start, Start::Ago(_));
        Cursor { subscription, stream, filter, position, stage, history: 0, common: u64::MAX, offset, is_age }
    }

    /// Notes the time of the SUBSCRIBE, for a new reader whose first read may come much later.
    pub fn subscribed_at(self, now: Epoch) -> Cursor {
        Cursor { common: now.0.saturating_mul(1_000), ..self }
    }

    /// For a new reader that has subscribed before its stream existed: all messages are later than that.
    pub fn before_stream(self) -> Cursor {
        let position = if let Some(Start::At(position)) = self.start() { position } else { 0 };
        Cursor { position, stage: Stage::New, common: u64::MAX, is_age: false, ..self }
    }

    /// True if a session can have only one of two readers.
    pub fn reads_same(&self, other: &Cursor) -> bool {
        self.stream == other.stream && self.filter == other.filter
    }

    /// Returns the reader after a SUBSCRIBE that would make the `new` one, unless that has another START.
    pub fn repeated_by(&self, new: &Cursor) -> Option<Cursor> {
        let is_same_offset = self.offset == new.offset || self.offset == 0 || new.offset == 0;
        let offset = if new.offset == 0 { self.offset } else { new.offset };
        // Release 0.6 has taken nanoseconds for microseconds.
        let is_reachable = self.position / 1_000 != new.position || new.position == 0;
        (self.subscription == new.subscription && is_same_offset && is_reachable)
            .then(|| Cursor { offset, ..self.clone() })
    }

    /// For a new reader in the place of `old`. It is told of a gap if trimming has passed both.
    pub fn replacing(self, old: &Cursor) -> Cursor {
        Cursor { common: if old.is_new() { self.common } else { self.common.min(old.position) }, ..self }
    }

    /// The start of a reader that has not read yet.
    pub fn start(&self) -> Option<Start> {
        match self.stage {
            Stage::NewAtEnd => Some(Start::Latest(self.position)),
            Stage::New if self.is_age => Some(Start::Ago(self.position)),
            Stage::New => Some(Start::At(self.position)),
            Stage::Reading | Stage::AfterGap => None,
        }
    }

    /// Puts a new reader at the position that its start has been [located](crate::clock::locate) at.
    pub fn place(&mut self, position: u64) {
        (self.position, self.is_age) = (position, false);
    }

    pub fn is_new(&self) -> bool {
        matches!(self.stage, Stage::New | Stage::NewAtEnd)
    }

    /// Adapts the position to the state of the stream. Returns true if it has gone back, so that a read from it is useless.
    pub fn align(&mut self, horizon: Horizon) -> bool {
        let asked = self.position;
        match self.stage {
            Stage::NewAtEnd => self.position = asked.min(horizon.end),
            Stage::Reading | Stage::AfterGap if self.history != horizon.history.id => {
                let continued = horizon.history.former.into_iter().find(|(id, _)| *id == self.history);
                self.position = continued.map_or(self.common, |(_, end)| asked.min(end));
            }
            _ => {}
        }
        self.stage = match self.stage {
            Stage::New | Stage::NewAtEnd if self.position.max(self.common) >= horizon.trimmed_until => Stage::Reading,
            _ if self.position < horizon.trimmed_until => Stage::AfterGap,
            stage => stage,
        };
        (self.history, self.common) = (horizon.history.id, self.common.min(self.position));
        self.advance(horizon.trimmed_until, horizon);
        self.position < asked
    }

    /// True if the messages of this history from the position `since` on have all that the reader lacks.
    pub fn continues(&self, horizon: Horizon, since: u64) -> bool {
        !self.is_new() && self.history == horizon.history.id && self.position >= since
    }

    /// Moves on to a position of an [aligned](Cursor::align) history.
    pub fn advance(&mut self, position: u64, horizon: Horizon) {
        self.position = self.position.max(position);
        if !horizon.is_forked {
            self.common = self.position;
        }
    }

    pub fn mark_gap(&mut self) {
        self.stage = Stage::AfterGap;
    }

    /// Returns true once after each gap.
    pub fn take_gap(&mut self) -> bool {
        std::mem::replace(&mut self.stage, Stage::Reading) == Stage::AfterGap
    }

    /// The inverse of `to_string`.
    pub fn from_marker(marker: &str) -> Option<Cursor> {
        let (numbers, texts) = marker.strip_prefix(CURSOR_PREFIX)?.split_once('/')?;
        let mut numbers = numbers.split('.').map(|digits| u64::from_str_radix(digits, 16).ok());
        let mut next = || numbers.next()?;
        let (position, common, history) = (next()?, next()?, next()?.try_into().ok()?);
        let stage = *[Stage::NewAtEnd, Stage::New, Stage::Reading, Stage::AfterGap].get(next()? as usize)?;
        let (stream, texts) = texts.split_at_checked(next()? as usize)?;
        let (filter, subscription) = texts.split_at_checked(next()? as usize)?;
        let (offset, is_age) = (next().unwrap_or(0).try_into().ok()?, next() == Some(1));
        let [subscription, stream, filter] = [subscription, stream, filter].map(str::to_owned);
        Some(Cursor { subscription, stream, filter, position, stage, history, common, offset, is_age })
    }
}

/// Writes the marker.
impl fmt::Display for Cursor {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Cursor { subscription, stream, filter, position, stage, history, common, offset, is_age } = self;
        write!(out, "{CURSOR_PREFIX}{position:x}.{common:x}.{history:x}.{:x}", *stage as u8)?;
        write!(out, ".{:x}.{:x}", stream.len(), filter.len())?;
        if *offset != 0 || *is_age {
            write!(out, ".{offset:x}.{}", u8::from(*is_age))?;
        }
        write!(out, "/{stream}{filter}{subscription}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::History;

    fn cursor(start: Start) -> Cursor {
        Cursor::new("$stream/m".into(), "m".into(), "é/#".into(), start, None).subscribed_at(Epoch(1))
    }

    #[test]
    fn a_marker_of_format_1_stays_readable() {
        let stored = "$assigned1+@ff.3e8.0.1.1.4/mé/#$stream/m";
        assert_eq!(cursor(Start::At(255)).to_string(), stored);
        assert_eq!(Cursor::from_marker(stored), Some(cursor(Start::At(255))));
        assert!(model::assignment::is_marker(stored) && model::assignment::parse_marker(stored).is_none());
        assert_eq!(Cursor::from_marker(&stored.replace(".4/", ".1/")), None);
    }

    #[test]
    fn only_another_start_moves_a_reader() {
        let with = |text: &str, offset| Cursor::new(text.into(), "m".into(), "#".into(), Start::Ago(7), offset);
        let stored = |it: Cursor| Cursor::from_marker(&it.to_string()).unwrap();
        let (plain, first) = (with("$stream/m", None), stored(with("$stream/m", Some("-1h"))));
        assert_eq!(first.start(), Some(Start::Ago(7)));
        assert_eq!([first.repeated_by(&first), first.repeated_by(&plain)], [Some(first.clone()), Some(first.clone())]);
        assert_eq!(plain.repeated_by(&first), Some(first.clone()), "release 0.6 has not stored the property");
        assert_eq!(first.repeated_by(&with("$stream/m", Some("-2h"))), None);
        assert_eq!(plain.repeated_by(&with("$stream/m@-2h", None)), None);
        assert_eq!(cursor(Start::At(7_000)).repeated_by(&cursor(Start::At(7))), None);
    }

    #[test]
    fn what_was_trimmed_before_the_subscription_is_no_gap() {
        let mut late = cursor(Start::At(0));
        assert!(!late.align(Horizon { end: 2_000, trimmed_until: 1_001, ..Horizon::default() }) && late.take_gap());
        let (mut own, horizon) = (cursor(Start::At(0)), Horizon { end: 90, trimmed_until: 10, ..Horizon::default() });
        assert!(!own.align(horizon) && !own.take_gap());
        assert!(!own.align(Horizon { trimmed_until: 11, ..horizon }));
        assert_eq!((own.position, own.take_gap(), own.take_gap()), (11, true, false));
    }

    #[test]
    fn a_reader_goes_back_to_the_fork_only_in_a_history_that_does_not_continue_its_own() {
        let fork = |mut horizon: Horizon, id, end| {
            horizon.history.fork(id, horizon.end);
            Horizon { end, is_forked: true, ..horizon }
        };
        let before = Horizon { end: 20, history: History { id: 1, ..History::default() }, ..Horizon::default() };
        let (mut own, alone) = (cursor(Start::Latest(99)), fork(before, 2, 50));
        assert!(own.align(before) && !own.align(alone));
        own.advance(50, alone);
        let position_in = |horizon| {
            let mut own = own.clone();
            own.align(horizon);
            own.position
        };
        let others = [fork(alone, 3, 70), fork(Horizon { end: 30, ..alone }, 4, 70), fork(before, 5, 70)];
        assert_eq!(others.map(position_in), [50, 30, 20]);
    }
}
