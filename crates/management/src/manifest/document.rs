//! Reads the JSON of a manifest. The sections that grow with a fleet stay text, and are parsed entry by entry.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::value::RawValue;
use serde_json::{Deserializer, Map, Value};

use super::entries::{AclEntry, BanEntry, Manifest, UserEntry};
use super::owners::Section;
use super::plan::Plan;
use super::secrets;
use crate::refusal::Mistake;

/// Maximum size of the files of a set, and of their JSON.
pub const BYTES_MAX: usize = 256 << 20;

/// A manifest whose secrets are checked.
pub struct Document {
    /// All sections but the following ones.
    pub manifest: Manifest,
    pub users: Entries<UserEntry>,
    pub acl: Entries<AclEntry>,
    pub bans: Entries<BanEntry>,
    /// The size of the JSON.
    pub bytes: usize,
}

impl Document {
    /// `sections` are parts of `body`. The plan gets the mistakes in secrets.
    pub fn read(
        body: &Bytes,
        mut sections: BTreeMap<String, &RawValue>,
        plan: &mut Plan,
    ) -> serde_json::Result<Document> {
        let mut take = |name: &str| {
            let list = sections.extract_if(.., |key, json| key == name && json.get().starts_with('[')).next();
            list.map(|(_, json)| body.slice_ref(json.get().as_bytes())).unwrap_or_default()
        };
        let has_fit_secrets =
            |it: &UserEntry| it.password.iter().chain(&it.password_hash).all(|text| secrets::check(text).is_ok());
        let users = Entries { section: Section::Users, json: take("users"), is_plain: has_fit_secrets };
        let acl = Entries { section: Section::Acl, json: take("acl"), is_plain: |_| true };
        let bans = Entries { section: Section::Bans, json: take("bans"), is_plain: |_| true };
        let mut others = Map::new();
        for (name, json) in sections {
            let mut value: Value = json.get().parse()?;
            match (Section::parse(&name), &mut value) {
                (Some(section), Value::Array(entries)) => entries.iter_mut().enumerate().for_each(|(index, entry)| {
                    plan.checked(section, index, secrets::admit_entry(section, entry));
                }),
                (Some(section), Value::Object(values)) => values.iter_mut().for_each(|(key, value)| {
                    secrets::admit_setting(key, value).unwrap_or_else(|why| plan.add_problem(section, None, key, why));
                }),
                _ => {}
            }
            others.insert(name, value);
        }
        Ok(Document { manifest: serde_json::from_value(others.into())?, users, acl, bans, bytes: body.len() })
    }
}

/// The entries of a section, as a JSON array.
#[derive(Clone)]
pub struct Entries<T> {
    section: Section,
    json: Bytes,
    /// False for an entry whose secrets need a closer look.
    is_plain: fn(&T) -> bool,
}

impl<T: DeserializeOwned> Entries<T> {
    /// Returns each entry with its offset, by which [`Entries::at`] reads it again.
    pub fn iter(&self) -> impl Iterator<Item = (u32, Result<T, Mistake>)> {
        items(&self.json, |start| self.read(start))
    }

    pub fn count(&self) -> usize {
        serde_json::from_slice::<Vec<IgnoredAny>>(&self.json).map_or(0, |all| all.len())
    }

    /// Returns an entry that [`Entries::iter`] has found valid.
    pub fn at(&self, offset: u32) -> T {
        self.read(offset as usize).and_then(|(entry, _)| entry.ok()).expect("the text of an entry does not change")
    }

    fn read(&self, start: usize) -> Option<(Result<T, Mistake>, usize)> {
        if let Some((entry, end)) = parse_at(&self.json, start).filter(|(entry, _)| (self.is_plain)(entry)) {
            return Some((Ok(entry), end));
        }
        let (_, end) = parse_at::<IgnoredAny>(&self.json, start)?;
        let entry = serde_json::from_slice(&self.json[start..end]).map_err(|why| ("", why.to_string()));
        let entry = entry.and_then(|mut value| {
            secrets::admit_entry(self.section, &mut value)?;
            serde_json::from_value(value).map_err(|why| ("", why.to_string()))
        });
        Some((entry, end))
    }
}

/// Returns the items of a valid JSON array one by one.
pub fn values(array: &RawValue) -> impl Iterator<Item = Value> {
    let json = array.get().as_bytes();
    items(json, move |start| parse_at(json, start)).map(|(_, value)| value)
}

/// `read` returns the item at an offset, and its end.
fn items<T>(json: &[u8], read: impl Fn(usize) -> Option<(T, usize)>) -> impl Iterator<Item = (u32, T)> {
    let mut end = 0;
    std::iter::from_fn(move || {
        let start = json.len() - json[end..].trim_ascii_start().strip_prefix(if end == 0 { b"[" } else { b"," })?.len();
        let item;
        (item, end) = read(start)?;
        Some((start as u32, item))
    })
}

fn parse_at<T: DeserializeOwned>(json: &[u8], start: usize) -> Option<(T, usize)> {
    let mut stream = Deserializer::from_slice(&json[start..]).into_iter();
    Some((stream.next()?.ok()?, start + stream.byte_offset()))
}
