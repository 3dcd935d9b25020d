//! The topic filters to which a cluster link subscribes.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use connectors::mqtt::IDENTIFIED_LEVELS_MAX;
use mqtt::topic::intersection;
use mqtt::topic::{ParsedFilter, has_discouraged_characters, matches};

use crate::link::target::parse_filter;

/// Maximum number of filters. With more filters or more bytes, a link subscribes to all its configured topics instead. The
/// byte limit ensures that the filters fit into one reply between nodes.
const FILTERS_MAX: usize = 10_000;
const FILTERS_BYTES_MAX: usize = 480 << 10;
const TOPICS_MAX: usize = 100;
const FILTER_BYTES_MAX: usize = 1_024;

/// The topic filters that a link may carry, from its setting `topics`.
#[derive(Clone)]
pub(super) struct LinkTopics(BTreeSet<String>);

impl LinkTopics {
    pub fn parse(text: &str) -> Result<LinkTopics, String> {
        let check = |filter: &str| match parse_filter(filter)? {
            ParsedFilter::Plain(_) if filter.starts_with("$SYS/") => Err("a link does not carry $SYS".into()),
            ParsedFilter::Plain(_) if widen_unusual_filter(filter) == filter => Ok(filter.to_owned()),
            _ => Err(format!(
                "{filter:?} must be a plain, printable filter of up to {IDENTIFIED_LEVELS_MAX} levels and {FILTER_BYTES_MAX} bytes"
            )),
        };
        let filters = text.split([',', '\n']).map(str::trim).filter(|filter| !filter.is_empty());
        let all: BTreeSet<_> = filters.map(check).collect::<Result<_, String>>()?;
        if !(1..=TOPICS_MAX).contains(&all.len()) {
            return Err(format!("topics must have 1 to {TOPICS_MAX} filters"));
        }
        Ok(LinkTopics(all))
    }

    pub fn all(&self) -> BTreeSet<String> {
        self.0.clone()
    }

    pub fn matches_topic(&self, topic: &str) -> bool {
        self.0.iter().any(|filter| matches(filter, topic))
    }

    /// The filters that the link needs for the filter of a client: its intersections with the configured topics.
    pub fn intersect(&self, filter: &str) -> impl Iterator<Item = String> {
        let met = self.0.iter().filter(move |own| intersection(own, filter).is_some());
        met.filter_map(move |own| intersection(own, &widen_unusual_filter(filter)))
    }

    /// Returns the given filters, or all configured topics if there are too many filters.
    pub fn filters_or_all<'a>(&self, mut filters: impl Iterator<Item = &'a String>) -> BTreeSet<String> {
        let mut all = BoundedFilterSet::default();
        filters.try_for_each(|filter| all.insert(filter.clone())).map_or_else(|| self.all(), |()| all.filters)
    }
}

/// Replaces the end of a too deep, too long or unprintable filter by `#`. The remote broker might close the connection
/// because of such a filter, and so one client would break the link for all clients.
fn widen_unusual_filter(filter: &str) -> Cow<'_, str> {
    let mut start = 0;
    for (number, level) in filter.split('/').enumerate() {
        if number == IDENTIFIED_LEVELS_MAX
            || start + level.len() > FILTER_BYTES_MAX
            || has_discouraged_characters(level)
        {
            return format!("{}#", &filter[..start]).into();
        }
        start += level.len() + 1;
    }
    filter.into()
}

/// A set of filters that checks the count and size limits of a link.
#[derive(Default)]
pub(super) struct BoundedFilterSet {
    pub filters: BTreeSet<String>,
    bytes: usize,
}

impl BoundedFilterSet {
    /// Adds a filter. Returns `None` if the set now exceeds its limits.
    pub fn insert(&mut self, filter: String) -> Option<()> {
        let bytes = filter.len();
        if self.filters.insert(filter) {
            self.bytes += bytes;
        }
        (self.filters.len() <= FILTERS_MAX && self.bytes <= FILTERS_BYTES_MAX).then_some(())
    }
}

/// The filters that clients need now, and filters that stay subscribed for the linger time after their last use.
pub(super) struct LingeringFilters {
    linger: Duration,
    wanted: BTreeSet<String>,
    /// The filters that are no longer needed, each with the time at which it expires.
    leaving: BTreeMap<String, Instant>,
}

impl LingeringFilters {
    pub fn new(linger: Duration) -> LingeringFilters {
        LingeringFilters { linger, wanted: BTreeSet::new(), leaving: BTreeMap::new() }
    }

    pub fn all(&self) -> impl Iterator<Item = &String> {
        self.wanted.iter().chain(self.leaving.keys())
    }

    /// Replaces the wanted filters. Returns true if a new filter has to be subscribed.
    pub fn set_wanted(&mut self, wanted: BTreeSet<String>, now: Instant) -> bool {
        let new = wanted.difference(&self.wanted).filter(|filter| self.leaving.remove(*filter).is_none()).count();
        self.leaving.extend(self.wanted.difference(&wanted).map(|filter| (filter.clone(), now + self.linger)));
        self.wanted = wanted;
        new > 0
    }

    /// Removes expired filters, and returns true if any was removed. With too many unused filters, the oldest go early.
    pub fn expire(&mut self, now: Instant) -> bool {
        let before = self.leaving.len();
        self.leaving.retain(|_, end| *end > now);
        while self.leaving.len() > 2 * FILTERS_MAX {
            let oldest = self.leaving.values().min().copied();
            self.leaving.retain(|_, end| Some(*end) != oldest);
        }
        self.leaving.len() != before
    }
}

#[cfg(test)]
mod tests {
    use mqtt::topic::{valid_filter, valid_name};

    use super::*;

    #[test]
    fn an_intersection_matches_exactly_the_topics_of_both_filters() {
        let mut texts = Vec::from(["a", "$a", "", "+", "#"].map(String::from));
        for at in 0..25 {
            texts.extend(["a", "", "+", "#"].map(|level| format!("{}/{level}", texts[at])));
        }
        let filters = || texts.iter().filter(|text| valid_filter(text, None));
        for (a, b) in filters().flat_map(|a| filters().map(move |b| (a, b))) {
            let common = intersection(a, b);
            assert!(common.iter().all(|common| valid_filter(common, None)), "{a} {b}");
            for topic in texts.iter().filter(|text| valid_name(text, None)) {
                let is_common = common.as_ref().is_some_and(|common| matches(common, topic));
                assert_eq!(is_common, matches(a, topic) && matches(b, topic), "{a} {b} {topic}");
            }
        }
    }

    #[test]
    fn unusual_filters_and_too_many_are_widened_within_the_topics() {
        let topics = LinkTopics::parse("a/+/c, b/#\n").unwrap();
        let met = |filter: &str| topics.intersect(filter).collect::<Vec<_>>().join(" ");
        assert_eq!(["#", "+/x/#", "c", "a/\u{1}/c"].map(met), ["a/+/c b/#", "a/x/c b/x/#", "", "a/+/c"]);
        assert_eq!(met(&"b/".repeat(300)), "b/".repeat(14) + "#");
        assert_eq!(met(&format!("b/{}", "x".repeat(2_000))), "b/#");
        let many: Vec<_> = (0..=FILTERS_MAX).map(|number| format!("b/{number}")).collect();
        assert_eq!(
            (topics.filters_or_all(many[1..].iter()).len(), topics.filters_or_all(many.iter())),
            (FILTERS_MAX, topics.all())
        );
        assert!([" ,", "a/#/b", "$share/g/a", "$SYS/#"].iter().all(|text| LinkTopics::parse(text).is_err()));
    }

    #[test]
    fn a_filter_lingers_from_the_end_of_its_last_subscriber() {
        let (start, mut filters) = (Instant::now(), LingeringFilters::new(Duration::from_secs(10)));
        let at = |seconds| start + Duration::from_secs(seconds);
        let steps = [(Some("a"), 0), (None, 1), (Some("a"), 2), (None, 20)];
        let are_new = steps
            .map(|(filter, second)| filters.set_wanted(filter.map(String::from).into_iter().collect(), at(second)));
        assert_eq!(are_new, [true, false, false, false]);
        assert_eq!([29, 30].map(|second| (filters.expire(at(second)), filters.all().count())), [(false, 1), (true, 0)]);
    }
}
