//! The queues and streams that a shard knows, and the subscriptions `$stream/NAME[@START][/FILTER]`.

use std::borrow::Cow;
use std::collections::BTreeMap;

use config::human;
use mqtt::tenant;

use crate::cursor::{Cursor, Start};
use crate::declaration::{Declaration, Terms};

pub const PREFIX: &str = "$stream/";
/// The user property of a SUBSCRIBE that may give START.
pub const START_PROPERTY: &str = "stream-offset";
const SUBSCRIPTION_BYTES_MAX: usize = 4_096;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Catalog {
    /// The filter of each stream, by its qualified name.
    streams: BTreeMap<String, String>,
    has_platform_streams: bool,
    /// [`crate::declaration::QueueTerms::allows_clean`] by the key of the shared group.
    queues: BTreeMap<String, bool>,
}

/// The meaning of a subscription to a stream.
#[derive(Debug, PartialEq, Eq)]
pub struct Address<'a> {
    /// The qualified name. The stream may not exist.
    pub stream: String,
    pub exists: bool,
    pub start: Option<&'a str>,
    /// The topics to read, with the mountpoint.
    pub filter: String,
    /// The two filters that the ACL has to allow: that of the history, and that of the topics.
    pub rights: [String; 2],
}

impl Catalog {
    pub fn new<'a>(declarations: impl Iterator<Item = &'a Declaration>) -> Catalog {
        let mut catalog = Catalog::default();
        for it in declarations {
            match it.terms {
                Terms::Queue(terms) => _ = catalog.queues.insert(it.subscription(), terms.allows_clean),
                Terms::Stream(_) => _ = catalog.streams.insert(it.name.clone(), it.filter.clone()),
            }
        }
        catalog.has_platform_streams = catalog.streams.keys().any(|name| !tenant::is_reserved(name));
        catalog
    }

    #[inline]
    pub fn has_queues(&self) -> bool {
        !self.queues.is_empty()
    }

    /// True if only replicated sessions may take the messages of this shared group.
    pub fn needs_persistent_workers(&self, key: &str) -> bool {
        self.queues.get(key) == Some(&false)
    }

    /// True if a reader gets all topics of its stream.
    pub fn reads_all(&self, cursor: &Cursor) -> bool {
        cursor.filter == "#" || self.streams.get(&cursor.stream) == Some(&cursor.filter)
    }

    /// Reads the filter of a client with this mountpoint. It is an ordinary one unless its tenant, or else the platform, has a stream.
    #[inline]
    pub fn address<'a>(&self, mount: &str, text: &'a str) -> Option<Address<'a>> {
        if self.streams.is_empty() { None } else { self.parse(mount, text) }
    }

    /// The filters that the ACL has to allow for a subscription: its own, or the two [rights](Address::rights).
    #[inline]
    pub fn rights<'a>(&self, mount: &str, text: &'a str) -> impl Iterator<Item = Cow<'a, str>> + use<'a> {
        let (first, second) = match self.address(mount, text) {
            Some(Address { rights: [history, topics], .. }) => (history.into(), Some(topics.into())),
            None => (text.into(), None),
        };
        std::iter::once(first).chain(second)
    }

    fn parse<'a>(&self, mount: &str, text: &'a str) -> Option<Address<'a>> {
        // A client of the platform names the tenant itself.
        let own = if mount.is_empty() { tenant::device_name(text) } else { text };
        let (named, rest) = (&text[..text.len() - own.len()], own.strip_prefix(PREFIX)?);
        let mount = [mount, named].concat();
        let owner = &mount[..mount.len() - tenant::device_name(&mount).len()];
        let first = self.streams.range(owner.to_owned()..).next();
        let has_streams = first.is_some_and(|(name, _)| name.starts_with(owner));
        (if owner.is_empty() { self.has_platform_streams } else { has_streams }).then_some(())?;

        let (head, filter) = rest.split_once('/').map_or((rest, None), |(head, filter)| (head, Some(filter)));
        let (name, start) = head.split_once('@').map_or((head, None), |(name, start)| (name, Some(start)));
        let stream = [owner, name].concat();
        let stored = self.streams.get(&stream);
        let filter = filter.or_else(|| stored?.strip_prefix(&mount)).unwrap_or("#");
        Some(Address {
            exists: stored.is_some() && text.len() <= SUBSCRIPTION_BYTES_MAX,
            stream,
            start,
            rights: [format!("{named}{PREFIX}{name}/{filter}"), [named, filter].concat()],
            filter: mount + filter,
        })
    }
}

/// Reads START: `latest`, `earliest`, or a [time](human::time).
pub fn parse_start(text: &str, now: human::Now) -> Result<Start, String> {
    match text {
        "latest" => Ok(Start::Latest(now.unix_ms.saturating_mul(1_000))),
        "earliest" => Ok(Start::At(0)),
        _ => human::time(text, now).map(Start::At),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::declaration::StreamTerms;

    fn catalog(streams: &[(&str, &str)]) -> Catalog {
        let terms = Terms::Stream(StreamTerms { max_age_secs: 0, max_bytes: 1, refuses: false });
        let declare = |&(name, filter): &(&str, &str)| Declaration {
            name: name.into(),
            filter: filter.into(),
            terms,
            created_at: 0,
            changed_at: 0,
        };
        Catalog::new(Vec::from_iter(streams.iter().map(declare)).iter())
    }

    #[test]
    fn a_subscription_names_its_stream_its_topics_and_two_rights() {
        let all = catalog(&[("m", "dev/#"), ("$tenants/a/m", "$tenants/a/own/#")]);
        for (mount, text, expected) in [
            ("", "$stream/m", "m dev/# $stream/m/dev/# dev/#"),
            ("", "$stream/m@-2h/dev/7/+", "m dev/7/+ $stream/m/dev/7/+ dev/7/+"),
            ("dev/7/", "$stream/m@earliest", "m dev/7/# $stream/m/# #"),
            ("$tenants/a/", "$stream/m", "$tenants/a/m $tenants/a/own/# $stream/m/own/# own/#"),
            ("", "$tenants/a/$stream/m/x", "$tenants/a/m $tenants/a/x $tenants/a/$stream/m/x $tenants/a/x"),
        ] {
            let Address { stream, exists, filter, rights: [history, topics], .. } = all.address(mount, text).unwrap();
            assert_eq!(([stream, filter, history, topics].join(" ").as_str(), exists), (expected, true));
        }
        assert!(!all.address("", "$stream/+").unwrap().exists);
    }

    #[test]
    fn without_a_stream_of_its_own_tenant_the_filter_is_an_ordinary_one() {
        let all = catalog(&[("$tenants/ab/m", "$tenants/ab/#")]);
        for (mount, text) in [("", "$stream/m"), ("$tenants/a/", "$stream/m"), ("$tenants/b/", "$tenants/ab/$stream/m")]
        {
            assert_eq!(all.address(mount, text), None, "{mount}{text}");
        }
    }

    #[test]
    fn a_start_is_a_word_a_time_or_an_age() {
        let start = |text| parse_start(text, human::Now { unix_ms: 10_000_000, utc_offset: None }).ok();
        assert_eq!(["earliest", "1970-01-01T00:00:17Z", "-2h", "-5ms", "-9999d", "1799409600"].map(start), {
            [0, 17_000_000, 2_800_000_000, 9_999_995_000, 0, 1_799_409_600_000_000].map(|at| Some(Start::At(at)))
        });
        assert_eq!(start("latest"), Some(Start::Latest(10_000_000_000)));
        assert_eq!(["", "-2", "-h", "2h", "+7", "17", "-6M"].map(start), [None; 7]);
    }
}
