//! The environment variables of a node. `overrides.rs` turns them into settings.

use std::collections::BTreeMap;

use crate::front_end::FrontEnd;

/// Environment variables.
#[derive(Debug, Clone, Default)]
pub struct Environment {
    variables: BTreeMap<String, String>,
    /// The reader of the files and variables, if they do not have the form of 4.x.
    pub(crate) front_end: Option<&'static dyn FrontEnd>,
    /// True if the built-in configuration opens its ports on loopback only. Files, variables and values of the cluster count as ever.
    pub prefers_loopback: bool,
}

impl Environment {
    /// Returns the variables of this process, except those that are not UTF-8: they cannot be settings.
    pub fn from_process() -> Self {
        Self::from_pairs(
            std::env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?))),
        )
    }

    /// Returns an environment with these variables.
    pub fn from_pairs<K: Into<String>, V: Into<String>>(variables: impl IntoIterator<Item = (K, V)>) -> Self {
        let variables = variables.into_iter().map(|(name, value)| (name.into(), value.into())).collect();
        Self { variables, ..Self::default() }
    }

    /// Lets `front_end` read the configuration. No variable has its meaning of 4.x then.
    pub fn with_front_end(self, front_end: &'static dyn FrontEnd) -> Self {
        Self { front_end: Some(front_end), ..self }
    }

    pub fn has_front_end(&self) -> bool {
        self.front_end.is_some()
    }

    /// Returns the value of a variable. It may be empty.
    pub fn variable(&self, name: &str) -> Option<&str> {
        self.variables.get(name).map(String::as_str)
    }

    /// Returns the names in a variable that holds a list. Any character except letters, digits and `_` separates them.
    pub fn list_items(&self, name: &str) -> impl Iterator<Item = String> {
        let is_separator = |c: char| !c.is_ascii_alphanumeric() && c != '_';
        let names = self.variable(name).filter(|_| !self.has_front_end()).unwrap_or_default().split(is_separator);
        names.filter(|name| !name.is_empty()).map(str::to_owned)
    }

    /// Returns the value of a variable that holds a number of seconds.
    pub fn seconds(&self, name: &str) -> Option<u64> {
        self.variable(name)?.parse().ok()
    }

    /// Sets a variable.
    pub fn set(&mut self, name: &str, value: &str) {
        self.variables.insert(name.to_owned(), value.to_owned());
    }

    /// Sets a variable, unless it is set already.
    pub fn or_insert(&mut self, name: &str, value: &str) {
        self.variables.entry(name.to_owned()).or_insert_with(|| value.to_owned());
    }

    /// Returns the port of epmd if `WITH_EPMD` is not empty: peers are then found with epmd.
    pub fn epmd_port(&self) -> Option<u16> {
        let with = self.variable("WITH_EPMD").is_some_and(|value| !value.is_empty());
        let port = self.variable("ERL_EPMD_PORT").and_then(|text| text.parse().ok());
        with.then(|| port.unwrap_or(EPMD_PORT))
    }

    /// Returns all variables with their values.
    pub fn variables(&self) -> impl Iterator<Item = (&str, &str)> {
        self.variables.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }
}

/// Default port of epmd; `ERL_EPMD_PORT` overrides it.
pub const EPMD_PORT: u16 = 4369;
