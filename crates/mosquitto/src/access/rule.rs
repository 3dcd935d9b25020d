//! ACL rules between Mosquitto's syntax and ours.

use std::collections::BTreeMap;

use auth::{AclRule, Action, Restriction};

/// Placeholders inside a [`Rule`]. No topic has a NUL, so no text of a user can be mistaken for them.
const CLIENT_ID: &str = "\0c";
const USERNAME: &str = "\0u";

/// The only topics below `$SYS` to which Mosquitto lets a client publish.
pub(super) const BRIDGE_STATE: &str = "$SYS/broker/connection/+/state";

/// The rules of one file. In each list the first match decides. An operation that no rule matches is denied.
#[derive(Default)]
pub(super) struct Acl {
    pub users: BTreeMap<String, Vec<Rule>>,
    /// The rules of clients without a user name.
    pub anonymous: Vec<Rule>,
    /// The rules that follow those of each client, unless its names have a wildcard.
    pub patterns: Vec<Rule>,
    /// Rules about SUBSCRIBE that must follow the patterns, because ours also apply at delivery.
    pub last: Vec<(Clients, Vec<Rule>)>,
    /// False if each SUBSCRIBE is granted.
    pub checks_subscriptions: bool,
    /// False unless every client may join shared subscriptions.
    pub has_shared_subscriptions: bool,
}

impl Acl {
    pub fn lists(&self) -> impl Iterator<Item = &Vec<Rule>> {
        self.users.values().chain([&self.anonymous, &self.patterns]).chain(self.last.iter().map(|(_, rules)| rules))
    }
}

pub(super) enum Clients {
    All,
    Anonymous,
    User(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Rule {
    pub filter: String,
    /// True if the wildcards of the filter are only text.
    pub is_literal: bool,
    pub action: Action,
    pub allow: bool,
}

/// The places in which `%c` and `%u` stand for the names of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Placeholders {
    WholeLevels,
    Anywhere,
}

impl Placeholders {
    /// Returns the filter for a [`Rule`].
    pub fn mark(self, filter: &str) -> String {
        let replace = |text: &str| text.replace("%c", CLIENT_ID).replace("%u", USERNAME);
        let mark = |level: &str| match self {
            Placeholders::WholeLevels if level.len() != 2 => level.to_owned(),
            _ => replace(level),
        };
        filter.split('/').map(mark).collect::<Vec<_>>().join("/")
    }
}

pub(super) fn is_valid_filter(filter: &str) -> bool {
    filter.len() <= usize::from(u16::MAX) && !filter.contains('\0') && mqtt::topic::valid_filter(filter, None)
}

impl Rule {
    pub fn new(filter: impl Into<String>, action: Action, allow: bool) -> Rule {
        Rule { filter: filter.into(), is_literal: false, action, allow }
    }

    pub fn has_placeholder(&self) -> bool {
        self.filter.contains('\0')
    }

    pub fn first_level(&self) -> &str {
        self.filter.split('/').next().unwrap_or_default()
    }

    /// Returns the rules that remain, as Mosquitto refuses publishes to `$SYS` and `$share` before it asks an ACL.
    pub fn without_reserved_topics(self) -> Vec<Rule> {
        let is_reserved = self.filter.starts_with("$SYS") || self.filter.starts_with("$share");
        if !is_reserved || !self.allow || !matches!(self.action, Action::Pub | Action::PubSub) {
            return vec![self];
        }
        let write = part_about_bridge_states(&self.filter).map(|filter| Rule::new(filter, Action::Pub, true));
        let read = (self.action == Action::PubSub).then_some(Rule { action: Action::Sub, ..self });
        read.into_iter().chain(write).collect()
    }

    /// Returns our rule for a listener with that mount point, which is empty or ends with `/`. Mosquitto checks a topic with its
    /// mount point, and we check it without. `None` if the rule is about other topics.
    ///
    /// # Errors
    /// The cause if no rule of ours has the same meaning.
    pub fn convert(&self, mount: &str) -> Result<Option<AclRule>, String> {
        let Some(filter) = self.filter_below(mount)? else { return Ok(None) };
        // Below a mount point Mosquitto's wildcards match `$` topics and ours do not, so a denial could miss such a topic.
        if filter.is_empty() || (!mount.is_empty() && self.allow && filter.starts_with('$')) {
            return Ok(None);
        }
        let topic = match (self.is_literal, filter.starts_with("eq ")) {
            (false, false) => {
                filter.replace("${", "${$}{").replace(CLIENT_ID, "${clientid}").replace(USERNAME, "${username}")
            }
            (false, true) if filter.contains(['+', '#', '\0']) => {
                return Err(self.fault("begins with \"eq \", which has another meaning here"));
            }
            _ => format!("eq {filter}"),
        };
        Ok(Some(AclRule { topic, action: self.action, allow: self.allow, only: Restriction::default() }))
    }

    fn filter_below(&self, mount: &str) -> Result<Option<&str>, String> {
        if self.is_literal {
            return Ok(self.filter.strip_prefix(mount));
        }
        let mut rest = self.filter.as_str();
        if mount.starts_with('$') && rest.starts_with(['+', '#']) {
            return Ok(None);
        }
        for wanted in mount.split_terminator('/') {
            match rest.split_once('/') {
                _ if rest == "#" => break,
                Some((level, _)) if level.contains('\0') => {
                    return Err(self.fault(&format!("has %c or %u within the mount_point {mount:?}")));
                }
                Some((level, after)) if level == "+" || level == wanted => rest = after,
                _ => return Ok(None),
            }
        }
        Ok(Some(rest))
    }

    fn fault(&self, cause: &str) -> String {
        let filter = self.filter.replace(CLIENT_ID, "%c").replace(USERNAME, "%u");
        format!("the rule for {filter:?} cannot be converted: it {cause}")
    }
}

/// Returns the intersection of a filter and [`BRIDGE_STATE`].
fn part_about_bridge_states(filter: &str) -> Option<String> {
    let (mut levels, mut both) = (filter.split('/').peekable(), Vec::new());
    for state in BRIDGE_STATE.split('/') {
        both.push(match levels.next_if(|level| *level != "#").or_else(|| levels.peek().copied())? {
            "+" | "#" => state,
            level if state == "+" || level == state => level,
            _ => return None,
        });
    }
    matches!(levels.next(), None | Some("#")).then(|| both.join("/"))
}
