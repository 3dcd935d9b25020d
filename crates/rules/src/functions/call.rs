//! The definition of a built-in function, and typed access to the arguments of a call.

use std::borrow::Cow;
use std::ops::Range;

use schemas::Registry;

use crate::dialect::Dialect;
use crate::event::Column;
use crate::fault::{Budget, Fault};
use crate::host::Host;
use crate::pattern::Pattern;
use crate::value::{Text, Value};

/// The fixed cost of a function call in budget steps. The size of the arguments adds to the cost.
const CALL_STEPS: usize = 20;
/// Number of bytes of text arguments that cost one step of the budget.
const BYTES_PER_STEP: usize = 2;
/// The functions that would write a missing value as the word `undefined`.
const WRITE_TEXT: [&str; 7] = ["concat", "join_to_string", "sprintf", "sprintf_s", "str", "str_utf8", "str_utf16_le"];
/// The functions among these that write each element of an array by itself.
const JOIN_TEXTS: [&str; 3] = ["concat", "join_to_string", "sprintf_s"];

pub(super) type CallResult<'r> = Result<Value<'r>, Fault>;

#[derive(Debug)]
pub(crate) struct Function {
    /// The name and the parameters. Square brackets mark optional ones, and `...` any number of further ones.
    pub signature: &'static str,
    pub needs: Preparation,
    pub body: for<'r> fn(&mut Call<'r, '_>) -> CallResult<'r>,
    #[cfg(test)]
    pub description: &'static str,
    /// An example expression that calls the function, and the expected result as JSON.
    #[cfg(test)]
    pub example: (&'static str, &'static str),
}

/// The preparation that the compiler does for a function.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Preparation {
    Nothing,
    /// The compiler passes this column as the first argument, before the arguments in the SQL text.
    Column(Column),
    /// The second argument is compiled once if it is a constant.
    Pattern,
}

/// Declares `FUNCTIONS`. A row is `signature [needs]: description, example => its value, body;`.
macro_rules! rows {
    ($($signature:literal $([$needs:expr])?: $description:literal, $example:literal => $value:literal, $body:expr;)*) => {
        pub(super) const FUNCTIONS: &[super::call::Function] = &[$(super::call::Function {
            signature: $signature,
            needs: [$($needs,)? super::call::Preparation::Nothing][0],
            body: $body,
            #[cfg(test)]
            description: $description,
            #[cfg(test)]
            example: ($example, $value),
        }),*];
    };
}
pub(super) use rows;

impl Function {
    pub(crate) fn name(&self) -> &'static str {
        self.signature.split('(').next().unwrap_or_default()
    }

    pub(crate) fn accepts_argument_count(&self, arguments: usize) -> bool {
        let count = |list: &str| list.split(',').filter(|it| it.contains(char::is_alphabetic)).count();
        let parameters = &self.signature[self.name().len()..];
        let required = parameters.split('[').next().unwrap_or_default();
        arguments >= count(required) && (arguments <= count(parameters) || parameters.contains("..."))
    }

    pub(crate) fn call<'r>(&self, call: &mut Call<'r, '_>) -> CallResult<'r> {
        let bytes: usize = call.arguments.iter().filter_map(Value::as_bytes).map(<[u8]>::len).sum();
        call.budget.spend_steps(CALL_STEPS + bytes / BYTES_PER_STEP)?;
        let lacks_text = |value: &Value| match value {
            Value::Array(parts) if JOIN_TEXTS.contains(&self.name()) => parts.iter().any(Value::lacks_text),
            other => other.lacks_text(),
        };
        if call.is_strict && call.arguments.iter().any(lacks_text) && WRITE_TEXT.contains(&self.name()) {
            return Ok(Value::Missing);
        }
        (self.body)(call).map_err(|fault| fault.prefixed_with(self.name()))
    }
}

/// One function call. The caller charges the result to the budget, so a function checks the budget only if its result can be
/// much larger than its arguments.
pub(crate) struct Call<'r, 'c> {
    /// The arguments of the call. Their number always matches the signature of the function.
    pub arguments: &'c [Value<'r>],
    pub budget: &'c mut Budget,
    pub host: &'c mut dyn Host,
    pub schemas: &'r Registry,
    pub pattern: Option<&'c Pattern>,
    pub dialect: Dialect,
    pub is_strict: bool,
}

impl<'r, 'c> Call<'r, 'c> {
    pub(super) fn has_argument(&self, index: usize) -> bool {
        index < self.arguments.len()
    }

    /// Returns `Missing` for an optional argument that is left out.
    pub(super) fn value(&self, index: usize) -> &'c Value<'r> {
        self.arguments.get(index).unwrap_or(&Value::Missing)
    }

    pub(super) fn bytes(&self, index: usize) -> Result<&'c [u8], Fault> {
        self.value(index).as_bytes().ok_or_else(|| self.value(index).type_error("a text"))
    }

    /// Reads a text. The extended dialect converts any other value to one.
    pub(super) fn text(&self, index: usize) -> Result<Text<'c>, Fault> {
        if self.dialect.is_classic() {
            self.bytes(index).map(Into::into)
        } else {
            Ok(self.dialect.text(self.value(index)))
        }
    }

    pub(super) fn str(&self, index: usize) -> Result<&'c str, Fault> {
        str::from_utf8(self.bytes(index)?).map_err(|_| Fault::new("a text is not UTF-8"))
    }

    pub(super) fn int(&self, index: usize) -> Result<i64, Fault> {
        if let Value::Int(it) = self.value(index) { Ok(*it) } else { Err(self.value(index).type_error("an integer")) }
    }

    pub(super) fn non_negative_int(&self, index: usize) -> Result<usize, Fault> {
        usize::try_from(self.int(index)?).map_err(|_| Fault::new("a position or length is negative"))
    }

    pub(super) fn float(&self, index: usize) -> Result<f64, Fault> {
        self.value(index).to_float()
    }

    pub(super) fn array(&self, index: usize) -> Result<&'c [Value<'r>], Fault> {
        if let Value::Array(items) = self.value(index) {
            Ok(items)
        } else {
            Err(self.value(index).type_error("an array"))
        }
    }

    /// Reads an argument that must be one of the keywords in `choices`. The first keyword is the default.
    pub(super) fn choice<T: Copy>(&self, index: usize, choices: &[(&str, T)]) -> Result<T, Fault> {
        let word = self.value(index).as_bytes();
        let found = choices.iter().find(|(name, _)| !self.has_argument(index) || word == Some(name.as_bytes()));
        found.map(|(_, choice)| *choice).ok_or_else(|| {
            let names: Vec<_> = choices.iter().map(|(name, _)| *name).collect();
            Fault::new(format!("argument {} must be '{}'", index + 1, names.join("' or '")))
        })
    }

    /// Returns a byte range of the text in the first argument, without a copy if that text is borrowed.
    pub(super) fn substring(&self, range: Range<usize>) -> Value<'r> {
        match self.value(0) {
            Value::Text(Cow::Borrowed(text)) => text[range].into(),
            other => other.as_bytes().map(|text| text[range].to_vec()).into(),
        }
    }
}
