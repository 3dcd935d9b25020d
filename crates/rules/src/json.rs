//! Reading JSON without building a tree. One pass validates a text and records the positions of its values.
//!
//! A rule then converts only the values that it uses. Integers keep all their digits, and texts without escapes are
//! borrowed.

mod scan;

pub(crate) use scan::{JsonError, Tape};
use scan::{TapeEntry, unescape};

use crate::fault::{Budget, Fault};
use crate::value::{Text, VALUE_BYTES, Value, number};

/// Parses a whole JSON text into a value.
pub(crate) fn parse<'t>(text: &'t [u8], budget: &mut Budget) -> Result<Value<'t>, Fault> {
    budget.spend_steps(text.len() / SCANNED_BYTES_PER_STEP)?;
    let mut tape = Tape::default();
    tape.scan(text)?;
    Json::root(text, &tape).to_value(budget)
}

impl<'t> Value<'t> {
    /// Parses a JSON text, within the depth and size limits of a rule.
    pub fn from_json(text: &'t [u8]) -> Option<Value<'t>> {
        parse(text, &mut Budget::new(text.len())).ok()
    }
}

pub(crate) const SCANNED_BYTES_PER_STEP: usize = 4;

pub(crate) fn is_valid(text: &[u8]) -> bool {
    Tape::default().scan(text).is_ok()
}

/// A reference to one value in a scanned JSON text.
#[derive(Clone, Copy)]
pub(crate) struct Json<'t, 'n> {
    text: &'t [u8],
    /// The tape entry of this value, followed by the entries of all values nested in it.
    nodes: &'n [TapeEntry],
}

impl<'t, 'n> Json<'t, 'n> {
    /// Returns the top-level value. `tape` must have scanned `text` without an error.
    pub(crate) fn root(text: &'t [u8], tape: &'n Tape) -> Self {
        Json { text, nodes: tape.nodes() }
    }

    pub(crate) fn is_text(self) -> bool {
        self.first_byte() == b'"'
    }

    /// Finds a member of an object. If a key occurs several times, the last member wins.
    #[inline]
    pub(crate) fn member(self, key: &[u8], budget: &mut Budget) -> Result<Option<Self>, Fault> {
        let (mut found, mut steps) = (None, 0);
        if self.first_byte() == b'{' {
            for child in self.children() {
                let node = &child.nodes[0];
                steps += if node.key_has_escapes { node.key_range().len() } else { 1 };
                if (node.key_range().len() == key.len() || node.key_has_escapes) && *child.key() == *key {
                    found = Some(child);
                }
            }
        }
        budget.spend_steps(steps)?;
        Ok(found)
    }

    /// Returns the elements of an array, and nothing for any other value.
    pub(crate) fn elements(self) -> impl Iterator<Item = Self> {
        self.children().take_while(move |_| self.first_byte() == b'[')
    }

    /// Converts the JSON into a `Value`. The caller must charge the result to the budget.
    #[inline]
    pub(crate) fn to_value(self, budget: &Budget) -> Result<Value<'t>, Fault> {
        budget.check_bytes(self.nodes.len() * VALUE_BYTES)?;
        self.build_value()
    }

    fn build_value(self) -> Result<Value<'t>, Fault> {
        Ok(match &self.text[self.nodes[0].value_range()] {
            [b'"', inside @ .., _] if inside.contains(&b'\\') => unescape(inside).into(),
            [b'"', inside @ .., _] => inside.into(),
            [b't', ..] => Value::Bool(true),
            [b'f', ..] => Value::Bool(false),
            [b'n', ..] => Value::Null,
            [b'[', ..] => Value::Array(self.children().map(Json::build_value).collect::<Result<_, _>>()?),
            [b'{', ..] => Value::Object(
                self.children().map(|it| Ok((it.key(), it.build_value()?))).collect::<Result<_, Fault>>()?,
            ),
            digits => return number::parse_literal(digits),
        })
    }

    fn first_byte(self) -> u8 {
        self.text[self.nodes[0].value_range().start]
    }

    #[inline]
    fn key(self) -> Text<'t> {
        let key = &self.text[self.nodes[0].key_range()];
        if self.nodes[0].key_has_escapes { unescape(key).into() } else { key.into() }
    }

    fn children(self) -> impl Iterator<Item = Self> {
        let mut rest = &self.nodes[1..];
        std::iter::from_fn(move || {
            let descendants = rest.first()?.descendants as usize;
            Some(Json { text: self.text, nodes: rest.split_off(..descendants + 1)? })
        })
    }
}
