//! `--tenant`, `--role` and `--platform`, which many commands take at any place after their first two words.

use super::failure::Failure;
use super::options::invalid_options;

/// The first words of the commands that can act inside a tenant.
const WITH_TENANT: &[&str] = &[
    "users",
    "user",
    "clientid",
    "acl",
    "banned",
    "admins",
    "mgmt",
    "clients",
    "sessions",
    "queues",
    "streams",
    "schemas",
    "subscriptions",
    "retainer",
];

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct LoginOptions<'a> {
    pub tenant: Option<&'a str>,
    pub role: Option<&'a str>,
    pub is_platform: bool,
}

impl<'a> LoginOptions<'a> {
    /// Returns the options of a command line, and its other words. An incomplete option fails, or it would become a password.
    pub fn split(words: &[&'a str]) -> Result<(LoginOptions<'a>, Vec<&'a str>), Failure> {
        let mut options = LoginOptions::default();
        let (topic, verb, mut rest) = match words {
            [topic, verb, rest @ ..] if WITH_TENANT.contains(topic) => (*topic, *verb, rest.iter().copied()),
            _ => return Ok((options, words.to_vec())),
        };
        let mut others = vec![topic, verb];
        while let Some(word) = rest.next() {
            let (name, attached) = word.split_once('=').map_or((word, None), |(name, value)| (name, Some(value)));
            let option = match (name, topic, verb) {
                ("--tenant", ..) => &mut options.tenant,
                ("--role", "admins", "add") | ("--role", "mgmt", "insert") => &mut options.role,
                ("--platform", "users" | "user" | "clientid", "add") if attached.is_none() => {
                    options.is_platform = true;
                    continue;
                }
                ("--role" | "--platform", ..) => return Err(invalid_options(&format!("{name} does not fit here"))),
                _ => {
                    others.push(word);
                    continue;
                }
            };
            let value = attached.or_else(|| rest.next()).filter(|value| !value.is_empty() && !value.starts_with('-'));
            if option.replace(value.ok_or_else(|| invalid_options(&format!("{name} needs a value")))?).is_some() {
                return Err(invalid_options(&format!("{name} is given twice")));
            }
        }
        if options.is_platform && options.tenant.is_some() {
            return Err(invalid_options("the user of a tenant cannot be a platform client"));
        }
        Ok((options, others))
    }
}
