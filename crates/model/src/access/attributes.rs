//! Client attributes: named texts from a client's authentication, or from the expressions of its zone.

use config::template::is_attribute_name;
use serde::{Deserialize, Serialize};

/// Maximum number of attributes of a client.
const COUNT_MAX: usize = 64;
/// Maximum size of all their names and values together.
const BYTES_MAX: usize = 16 << 10;

/// The attributes of a client, sorted by name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Attributes(Vec<Attribute>);

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Attribute {
    name: Box<str>,
    value: Box<str>,
    /// True if a `/` in the value may be the client's own choice.
    has_client_slash: bool,
}

/// The reason why an attribute was not set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AttributeError {
    /// No placeholder could refer to this name.
    BadName,
    /// The client would have too many attributes or bytes. Refuse it: a rule that denies may need this attribute.
    TooLarge,
}

impl Attributes {
    /// No attributes.
    pub const NONE: &Attributes = &Attributes(Vec::new());

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        Some(&self.0[self.position(name).ok()?].value)
    }

    /// Returns the names with their values.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|it| (&*it.name, &*it.value))
    }

    /// Sets an attribute whose value an operator has chosen, as in a token or the answer of a back end.
    pub fn insert(&mut self, name: &str, value: &str) -> Result<(), AttributeError> {
        self.set(Attribute { name: name.into(), value: value.into(), has_client_slash: false })
    }

    /// Sets an attribute whose value may have a `/` from the names that the client has sent. An empty value sets nothing.
    pub fn insert_untrusted(&mut self, name: &str, value: &str) -> Result<(), AttributeError> {
        if value.is_empty() {
            return Ok(());
        }
        self.set(Attribute { name: name.into(), value: value.into(), has_client_slash: value.contains('/') })
    }

    /// Adds those attributes of `other` whose names are not set here.
    pub fn fill_from(&mut self, other: &Attributes) -> Result<(), AttributeError> {
        other.0.iter().try_for_each(|it| if self.get(&it.name).is_none() { self.set(it.clone()) } else { Ok(()) })
    }

    pub(super) fn has_client_slash(&self, name: &str) -> bool {
        self.position(name).is_ok_and(|at| self.0[at].has_client_slash)
    }

    fn position(&self, name: &str) -> Result<usize, usize> {
        self.0.binary_search_by(|it| (*it.name).cmp(name))
    }

    fn set(&mut self, new: Attribute) -> Result<(), AttributeError> {
        if !is_attribute_name(&new.name) {
            return Err(AttributeError::BadName);
        }
        let after = self.0.iter().filter(|it| it.name != new.name).chain([&new]);
        let (count, bytes) =
            after.fold((0, 0), |(count, bytes), it| (count + 1, bytes + it.name.len() + it.value.len()));
        if count > COUNT_MAX || bytes > BYTES_MAX {
            return Err(AttributeError::TooLarge);
        }
        match self.position(&new.name) {
            Ok(at) => self.0[at] = new,
            Err(at) => {
                // Most clients have one or two attributes, and keep them as long as their session.
                self.0.reserve_exact(1);
                self.0.insert(at, new);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attributes_are_limited_in_number_and_size() {
        let mut all = Attributes::default();
        assert_eq!(all.insert("a.b", "x"), Err(AttributeError::BadName));
        assert_eq!(all.insert("a", &"x".repeat(BYTES_MAX)), Err(AttributeError::TooLarge));
        (0..COUNT_MAX).for_each(|number| all.insert(&number.to_string(), "x").unwrap());
        assert_eq!((all.insert("more", ""), all.insert("7", "y")), (Err(AttributeError::TooLarge), Ok(())));
        assert_eq!((all.get("7"), all.get("more"), all.iter().count()), (Some("y"), None, COUNT_MAX));
    }

    #[test]
    fn filling_keeps_the_values_that_are_set() {
        let (mut own, mut other) = (Attributes::default(), Attributes::default());
        own.insert("b", "own").unwrap();
        ["a", "b"].into_iter().for_each(|name| other.insert_untrusted(name, "x/y").unwrap());
        own.fill_from(&other).unwrap();
        assert!(own.iter().eq([("a", "x/y"), ("b", "own")]) && own.has_client_slash("a") && !own.has_client_slash("b"));
    }
}
