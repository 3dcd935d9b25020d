//! The two dialects of statements and templates (decisions/rules.md#declared-definitions-and-dialects).

use crate::value::print::write_decimals;
use crate::value::{Text, Value};

/// Maximum number of digits after the decimal point when the extended dialect writes a decimal as text.
const EXTENDED_DECIMALS: usize = 10;

/// Selects the columns of events, and the few operators and texts whose meanings exclude each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Dialect {
    #[default]
    Classic,
    Extended,
}

impl Dialect {
    /// The word in requests, parameters and settings.
    pub fn name(self) -> &'static str {
        if self == Dialect::Classic { "classic" } else { "extended" }
    }

    pub fn from_name(name: &str) -> Option<Dialect> {
        [Dialect::Classic, Dialect::Extended].into_iter().find(|dialect| dialect.name() == name)
    }

    pub fn is_classic(&self) -> bool {
        *self == Dialect::Classic
    }

    /// Returns a value as plain text.
    pub(crate) fn text<'v>(self, value: &'v Value) -> Text<'v> {
        let (Dialect::Extended, Value::Float(number)) = (self, value) else { return value.to_text() };
        let mut out = Vec::new();
        write_decimals(*number, EXTENDED_DECIMALS, &mut out);
        out.into()
    }
}
