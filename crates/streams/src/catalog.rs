//! The queues and streams that a shard knows, and the subscriptions `$stream/NAME[@START][/FILTER]`.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use config::human;
use model::routing::groups::shared_key;
use mqtt::topic::{ParsedFilter, intersection};
use mqtt::{Epoch, Properties, Property, Reason, tenant};

use crate::cursor::{Cursor, Start};
use crate::declaration::{Declaration, Kind, Terms};

pub const PREFIX: &str = "$stream/";
/// The other spelling. Clients that match each message against their filters remove `$share/GROUP/` from those.
pub const ROUTED_PREFIX: &str = "$share/$stream:";
/// The user property of a SUBSCRIBE that may give START.
const START_PROPERTY: &str = "stream-offset";
const SUBSCRIPTION_BYTES_MAX: usize = 4_096;
pub const UNFIT_WORKER: &str = "a worker needs QoS 1 or 2 and a persistent session: switch clean session off, and with MQTT 5.0 give a \
    session expiry. Or update the queue with --allow-clean";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Catalog {
    /// The filter of each stream, by its qualified name.
    streams: BTreeMap<String, String>,
    has_platform_streams: bool,
    /// The qualified names of the streams that may have readers: those that exist, and deleted ones.
    read: BTreeSet<String>,
    /// [`crate::declaration::QueueTerms::allows_clean`] by the key of the shared group.
    queues: BTreeMap<String, bool>,
    /// All streams and queues, by their qualified names in lower case. A queue hides a stream of its name.
    by_name: BTreeMap<String, Declaration>,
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

#[derive(Clone, Copy)]
pub struct Subscriber<'a> {
    pub mount: &'a str,
    pub is_persistent: bool,
    /// True for a persistent session in the Raft log.
    pub outlives_node: bool,
}

/// Each text is for the operator.
#[derive(Debug, PartialEq, Eq)]
pub enum Admission {
    /// No reader. The text has the right form if it nearly names a stream or queue.
    Ordinary(Option<String>),
    /// The text has the right form if its filter has no topic of the stream.
    Reader(Cursor, Option<String>),
    Refused(Reason, String),
}

impl Catalog {
    pub fn new<'a>(declarations: impl Iterator<Item = &'a Declaration>) -> Catalog {
        let mut catalog = Catalog::default();
        for it in declarations {
            match it.terms {
                Terms::Queue(terms) => _ = catalog.queues.insert(it.subscription(), terms.allows_clean),
                Terms::Stream(_) => _ = catalog.streams.insert(it.name.clone(), it.filter.clone()),
            }
            let named = catalog.by_name.entry(it.name.to_ascii_lowercase()).or_insert_with(|| it.clone());
            if it.kind() == Kind::Queue {
                named.clone_from(it);
            }
        }
        catalog.has_platform_streams = catalog.streams.keys().any(|name| !tenant::is_reserved(name));
        catalog.read.extend(catalog.streams.keys().cloned());
        catalog
    }

    /// Adds the names of deleted streams. Their readers wait for a new one.
    pub fn with_deleted(mut self, names: impl Iterator<Item = String>) -> Catalog {
        self.read.extend(names);
        self
    }

    /// The keys of the shared groups that have taken any worker in the catalog `before`, and no longer do.
    pub fn newly_strict<'a>(&'a self, before: &'a Catalog) -> impl Iterator<Item = &'a str> {
        self.queues
            .iter()
            .filter(|(key, allows_clean)| !**allows_clean && !before.needs_persistent_workers(key))
            .map(|(key, _)| &**key)
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.by_name.is_empty()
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

    /// True if a message with this topic would match the subscription of a reader. Such a message goes to nobody.
    #[inline]
    pub fn is_replay_topic(&self, topic: &str) -> bool {
        !self.read.is_empty() && self.names_stream(topic)
    }

    /// The prefix may follow any mountpoint.
    fn names_stream(&self, topic: &str) -> bool {
        let is_stream = |rest: &str| {
            let name = rest.split(['@', '/']).next().unwrap_or_default();
            self.read.contains(&[owner_of(topic), name].concat())
        };
        topic.contains('$') && topic.split(PREFIX).skip(1).any(is_stream)
    }

    /// Decides what a subscription with this QoS and the properties of its SUBSCRIBE is.
    pub fn admit(
        &self,
        who: Subscriber<'_>,
        (subscribed, qos): (ParsedFilter<'_>, u8),
        properties: Properties<'_>,
        now: Epoch,
    ) -> Admission {
        let mounted = [who.mount, subscribed.filter()].concat();
        let unfit = |cause: &str| Admission::Refused(Reason::ImplementationSpecific, cause.into());
        if let ParsedFilter::Shared { group, .. } = subscribed
            && self.needs_persistent_workers(&shared_key(group, &mounted))
            && (qos == 0 || !who.outlives_node)
        {
            return unfit(UNFIT_WORKER);
        }
        let Some(address) = self.address(who.mount, subscribed.filter()) else {
            return Admission::Ordinary(self.advice(who.mount, subscribed));
        };
        let offset =
            properties.find(|it| if let Property::User((START_PROPERTY, text)) = it { Some(text) } else { None });
        let (name, offset) = (tenant::device_name(&address.stream), offset.filter(|_| address.start.is_none()));
        // The time zone of a client is unknown.
        let start =
            parse_start(address.start.or(offset).unwrap_or("latest"), human::Now { unix_ms: now.0, utc_offset: None });
        let cause = match start {
            _ if !address.exists => match self.advice(who.mount, subscribed) {
                Some(advice) => format!("there is no stream {name}; {advice}"),
                None => format!("there is no stream {name}"),
            },
            _ if subscribed.filter().len() > SUBSCRIPTION_BYTES_MAX => {
                format!("the filter of a reader may have {SUBSCRIPTION_BYTES_MAX} bytes")
            }
            _ if !matches!(subscribed, ParsedFilter::Plain(_)) => {
                format!("readers cannot share a position; subscribe to {ROUTED_PREFIX}{name}@START/FILTER")
            }
            Err(cause) => format!("START is latest, earliest or a time: {cause}"),
            Ok(_) if who.is_persistent && !who.outlives_node => {
                return unfit("a persistent reader needs a replicated session");
            }
            Ok(start) => {
                let stored = &self.streams[&address.stream];
                let (is_idle, own) =
                    (intersection(stored, &address.filter).is_none(), stored.strip_prefix(who.mount).unwrap_or("#"));
                let advice = is_idle.then(|| {
                    format!("the stream has no such topic; subscribe to {ROUTED_PREFIX}{name}@earliest/{own}")
                });
                let cursor = Cursor::new(mounted, address.stream, address.filter, start, offset);
                return Admission::Reader(if who.is_persistent { cursor.subscribed_at(now) } else { cursor }, advice);
            }
        };
        Admission::Refused(Reason::TopicFilterInvalid, cause)
    }

    /// Tells the right form of a subscription that has the name of a stream or queue, but is no reader or worker of it.
    fn advice(&self, mount: &str, subscribed: ParsedFilter<'_>) -> Option<String> {
        let (mounted, own) = ([mount, subscribed.filter()].concat(), tenant::device_name(subscribed.filter()));
        let (group, levels) = match subscribed {
            ParsedFilter::Shared { group, .. } if self.queues.contains_key(&shared_key(group, &mounted)) => {
                return None;
            }
            ParsedFilter::Shared { group: "$queue" | "$stream", .. } => ("", own),
            ParsedFilter::Shared { group, .. } => (group, ""),
            // Such as `$streams/NAME`, `$stream:NAME`, `$q/NAME` and `stream/NAME@START`.
            _ if own.starts_with('$') && !own.starts_with("$SYS/") && !own.starts_with("$events/") => ("", own),
            _ if own.contains('@') && own.starts_with("stream/") => ("", &own["stream/".len()..]),
            // A shell leaves `/NAME/FILTER` of `"$share/NAME/FILTER"`, and `/:NAME@START/FILTER` of the other form.
            _ => ("", own.strip_prefix("share/").or_else(|| own.strip_prefix('/'))?),
        };
        let count = if levels.starts_with('$') { 2 } else { 1 };
        let mut words = levels.split('/').take(count).chain([group]).flat_map(|level| level.split([':', '@']));
        let named = words.find_map(|word| {
            self.by_name.get(&[owner_of(&mounted), word.trim_start_matches("$stream.")].concat().to_ascii_lowercase())
        })?;
        let (name, filter) = (tenant::device_name(&named.name), named.filter.strip_prefix(mount).unwrap_or("#"));
        // An ordinary topic may begin with a slash and such a name.
        (!own.starts_with('/') || own.starts_with("/:") || own == format!("/{name}/{filter}")).then_some(())?;
        Some(match named.kind() {
            Kind::Queue => format!("workers of the queue {name} subscribe to {}", shared_key(name, filter)),
            Kind::Stream => {
                format!("readers of the stream {name} subscribe to {ROUTED_PREFIX}{name}@earliest/{filter}")
            }
        })
    }

    fn parse<'a>(&self, mount: &str, text: &'a str) -> Option<Address<'a>> {
        // A client of the platform names the tenant itself.
        let own = if mount.is_empty() { tenant::device_name(text) } else { text };
        let (named, rest) = (&text[..text.len() - own.len()], own.strip_prefix(PREFIX)?);
        let mount = [mount, named].concat();
        let (head, filter) = rest.split_once('/').map_or((rest, None), |(head, filter)| (head, Some(filter)));
        let (name, start) = head.split_once('@').map_or((head, None), |(name, start)| (name, Some(start)));

        let owner = owner_of(&mount);
        let first = self.streams.range(owner.to_owned()..).next();
        // A tenant that asks for a stream of the platform is refused, and does not wait in vain.
        let has_streams = first.is_some_and(|(name, _)| name.starts_with(owner)) || self.streams.contains_key(name);
        (if owner.is_empty() { self.has_platform_streams } else { has_streams }).then_some(())?;

        let stream = [owner, name].concat();
        let stored = self.streams.get(&stream);
        let filter = filter.or_else(|| stored?.strip_prefix(&mount)).unwrap_or("#");
        Some(Address {
            exists: stored.is_some(),
            stream,
            start,
            rights: [format!("{named}{PREFIX}{name}/{filter}"), [named, filter].concat()],
            filter: mount + filter,
        })
    }
}

/// The prefix of the tenant that a stored name belongs to; empty for the platform.
fn owner_of(stored: &str) -> &str {
    &stored[..stored.len() - tenant::device_name(stored).len()]
}

/// Both spellings of a reader's filter are the same subscription, which is stored and checked with [`PREFIX`].
#[inline]
pub fn plain_spelling(text: &str) -> Cow<'_, str> {
    text.strip_prefix(ROUTED_PREFIX).map_or(text.into(), |rest| [PREFIX, rest].concat().into())
}

/// True for the name of the shared group that release 0.6 makes of [`ROUTED_PREFIX`].
pub fn is_routed_group(name: &str) -> bool {
    name.starts_with("$stream:")
}

/// True if a filter, without its mountpoint, is that of a reader once its stream exists.
#[inline]
pub fn has_prefix(text: &str) -> bool {
    text.starts_with('$') && tenant::device_name(text).starts_with(PREFIX)
}

/// Reads START: `latest`, `earliest`, or a [time](human::time).
pub fn parse_start(text: &str, now: human::Now) -> Result<Start, String> {
    let time = |unix_ms| human::time(text, human::Now { unix_ms, ..now });
    match text {
        "latest" | "now" => Ok(Start::Latest(now.unix_ms.saturating_mul(1_000))),
        "earliest" => Ok(Start::At(0)),
        _ if human::age(text).is_ok() && time(now.unix_ms).is_err() && text.ends_with(char::is_alphabetic) => {
            Err(format!("{text:?} is no time: write -{text} for an age"))
        }
        _ if time(now.unix_ms) == time(now.unix_ms + 1) => time(now.unix_ms).map(Start::At),
        _ => time(now.unix_ms).map(Start::Ago),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::declaration::{QueueTerms, StreamTerms};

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
    fn a_tenant_is_refused_a_stream_of_the_platform() {
        let who = Subscriber { mount: "$tenants/a/", is_persistent: false, outlives_node: false };
        let admit =
            |text| catalog(&[("m", "#")]).admit(who, (ParsedFilter::Plain(text), 1), Properties::NONE, Epoch(1));
        assert_eq!(admit("$stream/m"), Admission::Refused(Reason::TopicFilterInvalid, "there is no stream m".into()));
        assert_eq!(admit("$stream/own"), Admission::Ordinary(None));
    }

    #[test]
    fn only_the_topics_that_match_a_reader_are_closed() {
        let all = catalog(&[("m", "dev/#"), ("$tenants/a/own", "$tenants/a/#")]);
        for topic in ["$stream/m", "$stream/m@-2h/dev/1", "plant/$stream/m/x", "$tenants/a/$stream/own/x"] {
            assert!(all.is_replay_topic(topic) && !Catalog::default().is_replay_topic(topic), "{topic}");
        }
        assert!(Catalog::default().with_deleted(["m".into()].into_iter()).is_replay_topic("$stream/m"));
        for topic in ["dev/1", "stream/m", "$stream/mm", "$stream/own", "$tenants/b/$stream/m", "$SYS/m"] {
            assert!(!all.is_replay_topic(topic), "{topic}");
        }
    }

    #[test]
    fn a_near_miss_gets_the_right_form() {
        let terms = Terms::Queue(QueueTerms::default());
        let queue = Declaration { name: "print".into(), filter: "jobs/#".into(), terms, created_at: 0, changed_at: 0 };
        let all = Catalog::new(catalog(&[("meters", "dev/#")]).by_name.values().chain([&queue]));
        let advice = |mount, text| all.advice(mount, ParsedFilter::parse(text, None).unwrap());
        for text in [
            "$queue/print/jobs/#",
            "$queue/print",
            "$share/print/jobs/+",
            "$share/Print/jobs/#",
            "$q/print",
            "share/print/jobs/#",
            "/print/jobs/#",
        ] {
            assert!(advice("", text).unwrap().ends_with(" $share/print/jobs/#"), "{text}");
        }
        for text in [
            "$streams/meters",
            "$stream:meters@-2h",
            "$share/$stream.meters/#",
            "stream/meters@-2h",
            "$stream/Meters",
            "$share/$stream/meters/dev/#",
            "/:meters@-2h/dev/#",
        ] {
            assert!(advice("", text).unwrap().ends_with(" $share/$stream:meters@earliest/dev/#"), "{text}");
        }
        for text in [
            "$share/print/jobs/#",
            "$share/audit/jobs/#",
            "$queue/jobs/print",
            "jobs/#",
            "meters",
            "/print/status",
            "$SYS/print",
        ] {
            assert_eq!(advice("", text), None, "{text}");
        }
        assert_eq!(advice("$tenants/a/", "$share/print/jobs/+"), None, "a tenant learns nothing of the platform");
    }

    #[test]
    fn a_start_is_a_word_a_time_or_an_age() {
        let start = |text| parse_start(text, human::Now { unix_ms: 10_000_000, utc_offset: None }).ok();
        assert_eq!(["earliest", "1970-01-01T00:00:17Z", "-2h", "-5ms", "-9999d", "1799409600"].map(start), {
            let (at, ago) = (Start::At, Start::Ago);
            [at(0), at(17_000_000), ago(2_800_000_000), ago(9_999_995_000), at(0), at(1_799_409_600_000_000)].map(Some)
        });
        assert_eq!(start("latest"), Some(Start::Latest(10_000_000_000)));
        assert_eq!(["", "-2", "-h", "2h", "+7", "17", "-6M"].map(start), [None; 7]);
    }
}
