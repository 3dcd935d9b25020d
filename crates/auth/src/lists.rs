//! Bans, users and ACL entries, which every node of the cluster holds, and their records.
//!
//! The key of a record is a list of words separated by NUL; its value is JSON.

mod acl;

use std::collections::HashMap;
use std::net::IpAddr;

use broker::access::rules::{Operations, filter_covers};
use broker::access::{AclSubject, Operation, Verdict};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::accounts::{ACCOUNT, Account, AccountKind};
use crate::restriction::Restriction;
use crate::scram::ScramKeys;
use acl::Acl;

/// Kind of name that a ban, a user or an ACL entry belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    ClientId,
    Username,
    /// IP address of the client.
    PeerHost,
    /// All clients. The name is empty.
    All,
}

impl Kind {
    /// Returns the name of this kind in commands and record keys.
    pub fn as_str(self) -> &'static str {
        match self {
            Kind::ClientId => "clientid",
            Kind::Username => "username",
            Kind::PeerHost => "peerhost",
            Kind::All => "all",
        }
    }

    /// Parses the name of a kind, as [`Kind::as_str`] returns it.
    pub fn parse(word: &str) -> Option<Kind> {
        [Kind::ClientId, Kind::Username, Kind::PeerHost, Kind::All].into_iter().find(|k| k.as_str() == word)
    }
}

/// A ban. Times are seconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ban {
    pub by: String,
    pub reason: String,
    pub at: u64,
    /// End of the ban; `None`: it has no end.
    pub until: Option<u64>,
}

/// A built-in user.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// Password hash for [`super::passwords::verify`].
    pub hash: String,
    /// SCRAM keys derived from the same password, if the user may log in by SCRAM.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scram: Option<ScramKeys>,
    /// Milliseconds since 1970.
    pub created_at: u64,
}

/// Operation that an ACL entry allows or denies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Action {
    Pub,
    Sub,
    PubSub,
}

impl Action {
    /// Returns the name of this action in record keys.
    fn as_str(self) -> &'static str {
        match self {
            Action::Pub => "pub",
            Action::Sub => "sub",
            Action::PubSub => "pubsub",
        }
    }

    /// Splits `PubSub` into `Pub` and `Sub`, because each has a separate record.
    pub fn single_actions(self) -> &'static [Action] {
        match self {
            Action::Pub => &[Action::Pub],
            Action::Sub => &[Action::Sub],
            Action::PubSub => &[Action::Pub, Action::Sub],
        }
    }
}

impl From<Action> for Operations {
    fn from(action: Action) -> Operations {
        match action {
            Action::Pub => Operations::Publish,
            Action::Sub => Operations::Subscribe,
            Action::PubSub => Operations::Both,
        }
    }
}

/// An ACL entry that an operator added by command. It allows or denies an operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclEntry {
    pub topic: String,
    pub action: Action,
    pub allow: bool,
    #[serde(flatten)]
    pub only: Restriction,
    /// Milliseconds since 1970. Of the ACL entries that match, the newest decides.
    pub created_at: u64,
}

/// A map whose key is a name together with its kind (client id, user name, address or all clients).
#[derive(Debug)]
struct ByName<T>(HashMap<Kind, HashMap<Box<str>, T>>);

impl<T> Default for ByName<T> {
    fn default() -> ByName<T> {
        ByName(HashMap::new())
    }
}

impl<T> ByName<T> {
    fn get(&self, kind: Kind, name: &str) -> Option<&T> {
        self.0.get(&kind)?.get(name)
    }

    fn set(&mut self, kind: Kind, name: &str, value: Option<T>) {
        let of_kind = self.0.entry(kind).or_default();
        match value {
            Some(value) => drop(of_kind.insert(name.into(), value)),
            None => drop(of_kind.remove(name)),
        }
        if of_kind.is_empty() {
            self.0.remove(&kind);
        }
    }

    fn take(&mut self, kind: Kind, name: &str) -> Option<T> {
        self.0.get_mut(&kind)?.remove(name)
    }

    fn len(&self) -> usize {
        self.0.values().map(HashMap::len).sum()
    }

    /// Returns all values, sorted by kind and name.
    fn all(&self) -> Vec<(Kind, &str, &T)> {
        let each = |(kind, names): (&Kind, _)| {
            let names: &HashMap<Box<str>, T> = names;
            let kind = *kind;
            names.iter().map(move |(name, value)| (kind, &**name, value)).collect::<Vec<_>>()
        };
        let mut all: Vec<_> = self.0.iter().flat_map(|(kind, names)| each((kind, names))).collect();
        all.sort_by_key(|(kind, name, _)| (*kind, *name));
        all
    }
}

/// Bans, users, ACL entries, and the accounts of operators.
#[derive(Default)]
pub struct Lists {
    accounts: ByName<Account>,
    bans: ByName<Ban>,
    users: ByName<User>,
    acl: ByName<Acl>,
}

impl Lists {
    /// Returns the ban of the client's id, user name or address at `now` (seconds since 1970).
    pub(crate) fn ban_of(
        &self,
        client_id: &str,
        username: Option<&str>,
        peer: IpAddr,
        now: u64,
    ) -> Option<(Kind, &Ban)> {
        if self.bans.0.is_empty() {
            return None;
        }
        let ban =
            |kind: Kind, name: &str| self.bans.get(kind, name).filter(|ban| ban.is_active(now)).map(|ban| (kind, ban));
        let of_address = || {
            self.bans.0.get(&Kind::PeerHost)?;
            ban(Kind::PeerHost, &peer.to_canonical().to_string())
        };
        ban(Kind::ClientId, client_id).or_else(|| ban(Kind::Username, username?)).or_else(of_address)
    }

    /// True if there is a ban for exactly this name at `now` (seconds since 1970).
    pub fn is_banned_as(&self, kind: Kind, name: &str, now: u64) -> bool {
        self.bans.get(kind, name).is_some_and(|ban| ban.is_active(now))
    }

    /// Returns the password hashes for the client id and the user name, as far as there are such users.
    pub(crate) fn password_hashes(&self, client_id: &str, username: Option<&str>) -> Vec<String> {
        let by_id = self.users.get(Kind::ClientId, client_id);
        let by_name = username.and_then(|name| self.users.get(Kind::Username, name));
        by_id.into_iter().chain(by_name).map(|user| user.hash.clone()).collect()
    }

    /// True if any ACL entry applies to this client, for any topic.
    pub(crate) fn has_acl_for(&self, who: &AclSubject<'_>) -> bool {
        !self.acl.0.is_empty() && self.acl_entries_for(who).next().is_some()
    }

    /// Returns the first matching ACL entry, with the kind of name that it belongs to. Entries of the client id are checked
    /// first, then those of the user name, then those for all clients.
    pub fn first_matching_acl_entry<'a>(
        &'a self,
        who: &AclSubject<'a>,
        operation: Operation,
        topic: &str,
    ) -> Option<(Kind, &'a AclEntry)> {
        let fits = |(_, entry): &(Kind, &AclEntry)| {
            Operations::from(entry.action).applies_to(operation)
                && entry.only.conditions().are_met_by(operation)
                && match entry.topic.strip_prefix("eq ") {
                    Some(exact) => exact == topic,
                    None => filter_covers(&entry.topic, topic, who, entry.verdict()),
                }
        };
        self.acl_entries_for(who).find(fits)
    }

    fn acl_entries_for<'a>(&'a self, who: &AclSubject<'a>) -> impl Iterator<Item = (Kind, &'a AclEntry)> {
        let by_id = self.acl.get(Kind::ClientId, who.client_id);
        let by_name = who.username.and_then(|name| self.acl.get(Kind::Username, name));
        let by_kind = [(Kind::ClientId, by_id), (Kind::Username, by_name), (Kind::All, self.acl.get(Kind::All, ""))];
        by_kind
            .into_iter()
            .flat_map(|(kind, entries)| entries.into_iter().flat_map(Acl::newest_first).map(move |r| (kind, r)))
    }

    /// Returns the bans that are in force at `now` (seconds since 1970).
    pub fn bans(&self, now: u64) -> Vec<(Kind, &str, &Ban)> {
        self.bans.all().into_iter().filter(|(_, _, ban)| ban.is_active(now)).collect()
    }

    /// Returns the record keys of the bans that have ended by `now` (seconds since 1970).
    pub fn expired_bans(&self, now: u64) -> Vec<Vec<u8>> {
        let has_ended = |ban: &Ban| ban.until.is_some_and(|until| until <= now);
        let ended = self.bans.all().into_iter().filter(|(_, _, ban)| has_ended(ban));
        ended.map(|(kind, name, _)| record_key(BAN, kind, name)).collect()
    }

    /// Returns the number of all entries.
    pub fn count(&self) -> usize {
        let entries = self.acl.all().into_iter().map(|(_, _, acl)| acl.newest_first().count()).sum::<usize>();
        self.accounts.len() + self.bans.len() + self.users.len() + entries
    }

    /// Returns the account of that name.
    pub fn account(&self, kind: AccountKind, name: &str) -> Option<&Account> {
        self.accounts.get(kind.record_key_kind(), name)
    }

    /// Returns the accounts of a kind, sorted by name.
    pub fn accounts(&self, kind: AccountKind) -> impl Iterator<Item = (&str, &Account)> {
        let all = self.accounts.all().into_iter();
        all.filter(move |(names, ..)| *names == kind.record_key_kind()).map(|(_, name, account)| (name, account))
    }

    /// Returns the user of that name.
    pub fn user(&self, kind: Kind, name: &str) -> Option<&User> {
        self.users.get(kind, name)
    }

    pub(crate) fn has_users(&self) -> bool {
        self.users.len() > 0
    }

    /// Returns all users, sorted by kind and name.
    pub fn users(&self) -> Vec<(Kind, &str, &User)> {
        self.users.all()
    }

    /// Returns the ACL entries of one client id or user name, or those for all clients, newest first.
    pub fn acl_entries_of_name(&self, kind: Kind, name: &str) -> impl Iterator<Item = &AclEntry> + use<'_> {
        self.acl.get(kind, name).into_iter().flat_map(Acl::newest_first)
    }

    /// Returns all ACL entries, sorted by the kind and name that they belong to, and then newest first.
    pub fn all_acl_entries(&self) -> Vec<(Kind, &str, &AclEntry)> {
        let all = self.acl.all().into_iter();
        all.flat_map(|(kind, name, acl)| acl.newest_first().map(move |entry| (kind, name, entry))).collect()
    }

    /// True if the lists are built from records with this key.
    pub fn owns_key(key: &[u8]) -> bool {
        let first_word = key.split(|byte| *byte == 0).next();
        [BAN, ACCOUNT, USER, ACL_ENTRY].iter().any(|word| Some(word.as_bytes()) == first_word)
    }

    /// Applies a changed record; a `value` of `None` means that it was removed. Unknown kinds of records are ignored.
    pub fn apply(&mut self, key: &[u8], value: Option<&[u8]>) -> Option<ListChange> {
        let text = std::str::from_utf8(key).ok()?;
        let words: Vec<&str> = text.split('\0').collect();
        let [record, kind, name, rest @ ..] = words.as_slice() else { return None };
        let kind = Kind::parse(kind)?;
        match (*record, rest) {
            (BAN, []) => {
                let ban: Option<Ban> = decode_json_value(value);
                let is_new = ban.is_some();
                self.bans.set(kind, name, ban);
                is_new.then(|| ListChange::Banned(kind, (*name).to_owned()))
            }
            (ACCOUNT, []) => {
                self.accounts.set(kind, name, decode_json_value(value));
                None
            }
            (USER, []) => {
                self.users.set(kind, name, decode_json_value(value));
                None
            }
            (ACL_ENTRY, _) => {
                let mut acl = self.acl.take(kind, name).unwrap_or_default();
                acl.remove(rest);
                let entry = decode_json_value::<AclEntry>(value).filter(|entry| entry.key_suffix() == rest.join("\0"));
                entry.into_iter().for_each(|entry| acl.insert(entry));
                self.acl.set(kind, name, Some(acl).filter(|acl| !acl.is_empty()));
                Some(ListChange::Acl)
            }
            _ => None,
        }
    }
}

/// Effect of a changed record on connected clients.
#[derive(Debug, PartialEq, Eq)]
pub enum ListChange {
    /// A name was banned: connected clients with that name must be disconnected.
    Banned(Kind, String),
    /// The permissions of all clients must be checked again.
    Acl,
}

fn decode_json_value<T: for<'de> Deserialize<'de>>(value: Option<&[u8]>) -> Option<T> {
    serde_json::from_slice(value?).ok()
}

const BAN: &str = "ban";
const USER: &str = "user";
const ACL_ENTRY: &str = "right";

fn record_key(record: &str, kind: Kind, name: &str) -> Vec<u8> {
    format!("{record}\0{}\0{name}", kind.as_str()).into_bytes()
}

impl Ban {
    /// True if the ban is in force at `now` (seconds since 1970).
    fn is_active(&self, now: u64) -> bool {
        self.until.is_none_or(|until| until > now)
    }

    /// Returns the record key of a ban. IP addresses get their canonical form.
    pub fn key(kind: Kind, who: &str) -> Vec<u8> {
        let address = (kind == Kind::PeerHost).then(|| who.parse::<IpAddr>().ok()).flatten();
        match address {
            Some(ip) => record_key(BAN, kind, &ip.to_canonical().to_string()),
            None => record_key(BAN, kind, who),
        }
    }
}

impl User {
    /// Returns the record key of a user.
    pub fn key(kind: Kind, name: &str) -> Vec<u8> {
        record_key(USER, kind, name)
    }
}

impl AclEntry {
    pub(super) fn verdict(&self) -> Verdict {
        if self.allow { Verdict::Allow } else { Verdict::Deny }
    }

    /// Returns the record key of this ACL entry. Publish and subscribe have separate records, so each can change alone. A
    /// QoS or retain restriction is part of the key, so that an older release skips the record instead of applying it
    /// without the restriction.
    pub fn key(&self, kind: Kind, name: &str) -> Vec<u8> {
        [record_key(ACL_ENTRY, kind, name), self.key_suffix().into_bytes()].join(&0u8)
    }

    /// Returns the part of the record key after the kind and name: topic, action and optional restriction.
    fn key_suffix(&self) -> String {
        let only = self.only.to_string();
        [&self.topic, self.action.as_str(), &only][..if only.is_empty() { 2 } else { 3 }].join("\0")
    }

    fn time_and_topic(&self) -> (u64, &str) {
        (self.created_at, &self.topic)
    }

    fn sort_key(&self) -> impl Ord {
        (self.time_and_topic(), self.action, &self.only)
    }

    /// Returns whether `words` equal the part of this entry's record key after the kind and name.
    fn has_key(&self, words: &[&str]) -> bool {
        let [topic, action, only @ ..] = words else { return false };
        self.topic == *topic && self.action.as_str() == *action && self.only.to_string() == only.join("\0")
    }
}

/// True if the name can be part of a record key. MQTT forbids NUL in names too.
pub fn is_valid_name(name: &str) -> bool {
    !name.is_empty() && !name.contains('\0') && name.len() <= 65_535
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;

    fn entry(topic: &str, action: Action, allow: bool, created_at: u64) -> AclEntry {
        AclEntry { topic: topic.into(), action, allow, only: Restriction::default(), created_at }
    }

    #[test]
    fn only_a_restricted_acl_entry_has_a_record_that_older_versions_skip() {
        let whole = entry("t", Action::Pub, true, 1);
        assert_eq!(whole.key(Kind::All, ""), b"right\0all\0\0t\0pub");
        let json = r#"{"topic":"t","action":"pub","allow":true,"created_at":1}"#;
        assert_eq!(serde_json::to_string(&whole).expect("JSON"), json);
        let restricted = AclEntry { only: Restriction::from_words("qos1").expect("words"), ..whole };
        assert_eq!(restricted.key(Kind::All, ""), b"right\0all\0\0t\0pub\0qos1");
    }

    fn who(id: &'static str, username: Option<&'static str>) -> AclSubject<'static> {
        let peer = "127.0.0.1:1".parse().expect("an address");
        AclSubject { client_id: id, username, peer, no_match: Verdict::Deny, sources: &[], grant: None }
    }

    fn put<T: Serialize>(lists: &mut Lists, key: &[u8], value: &T) -> Option<ListChange> {
        lists.apply(key, Some(&serde_json::to_vec(value).expect("JSON")))
    }

    #[test]
    fn a_ban_ends_on_time_and_applies_to_every_form_of_an_address() {
        let mut lists = Lists::default();
        let ban = Ban { by: "x".into(), reason: String::new(), at: 1, until: Some(10) };
        put(&mut lists, &Ban::key(Kind::PeerHost, "::ffff:10.0.0.1"), &ban);
        let ip: IpAddr = "10.0.0.1".parse().expect("an address");
        assert_eq!(lists.ban_of("a", None, ip, 9), Some((Kind::PeerHost, &ban)));
        assert_eq!(lists.ban_of("a", None, ip, 10), None);
        assert_eq!(lists.expired_bans(10).len(), 1);
        let change = put(&mut lists, &Ban::key(Kind::Username, "joe"), &ban);
        assert_eq!(change, Some(ListChange::Banned(Kind::Username, "joe".into())));
        let is_banned = |lists: &Lists| lists.ban_of("a", Some("joe"), "::1".parse().expect("an address"), 2).is_some();
        assert!(is_banned(&lists));
        lists.apply(&Ban::key(Kind::Username, "joe"), None);
        assert!(!is_banned(&lists));
    }

    #[test]
    fn the_newest_matching_acl_entry_of_the_client_itself_decides_before_those_of_all() {
        let mut lists = Lists::default();
        let both = Action::PubSub;
        for (kind, name, topic, allow, at) in [
            (Kind::All, "", "#", false, 3),
            (Kind::Username, "joe", "a/#", true, 1),
            (Kind::Username, "joe", "a/b", false, 2),
        ] {
            let entry = entry(topic, both, allow, at);
            put(&mut lists, &entry.key(kind, name), &entry);
        }
        let joe = who("c", Some("joe"));
        let first = |who: &AclSubject<'_>, topic| {
            lists.first_matching_acl_entry(who, Operation::SUBSCRIBE, topic).map(|(kind, entry)| (kind, entry.allow))
        };
        assert_eq!(first(&joe, "a/c"), Some((Kind::Username, true)));
        assert_eq!(first(&joe, "a/b"), Some((Kind::Username, false)));
        assert_eq!(first(&who("c", None), "a/c"), Some((Kind::All, false)));
        assert!(lists.has_acl_for(&joe));
        lists.apply(&entry("#", both, false, 3).key(Kind::All, ""), None);
        assert!(!lists.has_acl_for(&who("c", None)));
    }

    #[test]
    fn acl_entries_with_the_same_time_have_the_same_order_on_every_node() {
        let record = |topic: &str, action, allow| {
            let entry = entry(topic, action, allow, 1);
            (entry.key(Kind::All, ""), entry)
        };
        let mut entries =
            [record("a/#", Action::Pub, true), record("a/b", Action::Pub, false), record("a/b", Action::Sub, true)];
        let mut decided = || {
            let mut lists = Lists::default();
            for (key, entry) in &entries {
                put(&mut lists, key, entry);
            }
            entries.reverse();
            [Operation::PUBLISH, Operation::SUBSCRIBE].map(|operation| {
                lists.first_matching_acl_entry(&who("c", None), operation, "a/b").map(|(_, entry)| entry.allow)
            })
        };
        assert_eq!(decided(), [Some(false), Some(true)]);
        assert_eq!(decided(), [Some(false), Some(true)]);
    }

    #[test]
    fn many_acl_entries_of_one_holder_keep_their_order_through_changes() {
        let (mut lists, mut expected) = (Lists::default(), BTreeMap::new());
        for step in 0..60_000_u64 {
            let topic = format!("t/{}", step * 7_919 % 20_011 % (1 + step));
            let entry = entry(&topic, Action::Pub, true, step * 31 % 1_000);
            if step % 5 == 4 {
                lists.apply(&entry.key(Kind::Username, "joe"), None);
                expected.remove(&topic);
            } else {
                put(&mut lists, &entry.key(Kind::Username, "joe"), &entry);
                expected.insert(topic, entry.created_at);
            }
        }
        let expected: BTreeSet<_> = expected.iter().map(|(topic, time)| (*time, topic.as_str())).collect();
        assert!(expected.len() > 10_000);
        assert!(
            lists
                .acl_entries_of_name(Kind::Username, "joe")
                .map(AclEntry::time_and_topic)
                .eq(expected.into_iter().rev())
        );
    }

    #[test]
    fn unknown_records_have_no_effect() {
        let mut lists = Lists::default();
        assert_eq!(lists.apply(b"ban\0someone\0x", Some(b"{}")), None);
        assert_eq!(lists.apply(b"\xff", None), None);
        assert_eq!(lists.apply(b"later\0all\0", Some(b"{}")), None);
        assert!(lists.bans(0).is_empty());
    }
}
