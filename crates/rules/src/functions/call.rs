//! The row of a function, and the access to its arguments.

use std::borrow::Cow;
use std::ops::Range;

use crate::event::Column;
use crate::fault::{Budget, Fault};
use crate::host::Host;
use crate::pattern::Pattern;
use crate::value::Value;

/// The cost of a call, apart from the size of its arguments.
const CALL_STEPS: usize = 20;
/// The bytes of a text that a function processes for one step.
const BYTES_PER_STEP: usize = 2;

pub(super) type Returned<'r> = Result<Value<'r>, Fault>;

#[derive(Debug)]
pub(crate) struct Function {
    /// The name and the parameters. Square brackets mark optional ones, and `...` any number of further ones.
    pub signature: &'static str,
    pub needs: Needs,
    pub body: for<'r> fn(&mut Call<'r, '_>) -> Returned<'r>,
    #[cfg(test)]
    pub description: &'static str,
    /// An expression, and its value as JSON.
    #[cfg(test)]
    pub example: (&'static str, &'static str),
}

/// The preparation that the compiler does for a function.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Needs {
    Nothing,
    /// The column is passed before the written arguments.
    Column(Column),
    /// The second argument is compiled once if it is a constant.
    Pattern,
}

/// Declares `FUNCTIONS`. A row is `signature [needs]: description, example => its value, body;`.
macro_rules! rows {
    ($($signature:literal $([$needs:expr])?: $description:literal, $example:literal => $value:literal, $body:expr;)*) => {
        pub(super) const FUNCTIONS: &[super::call::Function] = &[$(super::call::Function {
            signature: $signature,
            needs: [$($needs,)? super::call::Needs::Nothing][0],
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

    pub(crate) fn takes(&self, arguments: usize) -> bool {
        let count = |list: &str| list.split(',').filter(|it| it.contains(char::is_alphabetic)).count();
        let parameters = &self.signature[self.name().len()..];
        let required = parameters.split('[').next().unwrap_or_default();
        arguments >= count(required) && (arguments <= count(parameters) || parameters.contains("..."))
    }

    pub(crate) fn call<'r>(&self, call: &mut Call<'r, '_>) -> Returned<'r> {
        let bytes: usize = call.arguments.iter().filter_map(Value::as_bytes).map(<[u8]>::len).sum();
        call.budget.spend_steps(CALL_STEPS + bytes / BYTES_PER_STEP)?;
        (self.body)(call).map_err(|fault| fault.within(self.name()))
    }
}

/// One call. The caller pays for the result, so a function checks the budget only if the result can far exceed the arguments.
pub(crate) struct Call<'r, 'c> {
    /// Their number fits the signature.
    pub arguments: &'c [Value<'r>],
    pub budget: &'c mut Budget,
    pub host: &'c mut dyn Host,
    pub pattern: Option<&'c Pattern>,
}

impl<'r, 'c> Call<'r, 'c> {
    pub(super) fn has(&self, index: usize) -> bool {
        index < self.arguments.len()
    }

    /// Returns `Missing` for an optional argument that is left out.
    pub(super) fn value(&self, index: usize) -> &'c Value<'r> {
        self.arguments.get(index).unwrap_or(&Value::Missing)
    }

    pub(super) fn bytes(&self, index: usize) -> Result<&'c [u8], Fault> {
        self.value(index).as_bytes().ok_or_else(|| self.value(index).is_not("a text"))
    }

    pub(super) fn str(&self, index: usize) -> Result<&'c str, Fault> {
        str::from_utf8(self.bytes(index)?).map_err(|_| Fault::new("a text is not UTF-8"))
    }

    pub(super) fn int(&self, index: usize) -> Result<i64, Fault> {
        if let Value::Int(it) = self.value(index) {
            Ok(*it)
        } else {
            Err(self.value(index).is_not("an integer"))
        }
    }

    pub(super) fn count(&self, index: usize) -> Result<usize, Fault> {
        usize::try_from(self.int(index)?).map_err(|_| Fault::new("a position or length is negative"))
    }

    pub(super) fn float(&self, index: usize) -> Result<f64, Fault> {
        self.value(index).to_float()
    }

    pub(super) fn array(&self, index: usize) -> Result<&'c [Value<'r>], Fault> {
        if let Value::Array(items) = self.value(index) {
            Ok(items)
        } else {
            Err(self.value(index).is_not("an array"))
        }
    }

    /// Reads one of several words. The first one is the default.
    pub(super) fn choice<T: Copy>(&self, index: usize, choices: &[(&str, T)]) -> Result<T, Fault> {
        let word = self.value(index).as_bytes();
        let found = choices.iter().find(|(name, _)| !self.has(index) || word == Some(name.as_bytes()));
        found.map(|(_, choice)| *choice).ok_or_else(|| {
            let names: Vec<_> = choices.iter().map(|(name, _)| *name).collect();
            Fault::new(format!("argument {} must be '{}'", index + 1, names.join("' or '")))
        })
    }

    /// Returns a part of the text in the first argument. It is not copied if that text is borrowed.
    pub(super) fn part(&self, range: Range<usize>) -> Value<'r> {
        match self.value(0) {
            Value::Text(Cow::Borrowed(text)) => text[range].into(),
            other => other.as_bytes().map(|text| text[range].to_vec()).into(),
        }
    }
}
