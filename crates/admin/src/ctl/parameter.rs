//! The arguments and options of commands: their types, and their fields in a request.

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Arg, ArgAction};
use serde_json::Value;

/// Turns the text of a value into its JSON.
type Read = fn(&str) -> Result<Value, String>;

/// The placeholder of a flag that may have a value.
pub(super) const SWITCH: &str = "BOOL";

/// An argument or an option.
#[derive(Clone, Copy)]
pub(crate) struct Parameter {
    /// `Name` for the argument `<Name>`, and `dry-run` for the option `--dry-run`.
    pub name: &'static str,
    pub short: Option<char>,
    /// The placeholder of an option's value in the help. A flag has none.
    pub placeholder: Option<&'static str>,
    pub help: &'static str,
    pub is_in_query: bool,
    field: Option<&'static str>,
    read: Read,
    choices: &'static [&'static str],
    excluded: Option<&'static str>,
}

/// An option without a value. It sends `true`.
pub(crate) const fn flag(name: &'static str, help: &'static str) -> Parameter {
    Parameter {
        name,
        short: None,
        placeholder: None,
        help,
        is_in_query: false,
        field: None,
        read: |text| Ok(text.into()),
        choices: &[],
        excluded: None,
    }
}

/// An option with a value, which is sent as text unless the option gets a type.
pub(crate) const fn option(name: &'static str, placeholder: &'static str, help: &'static str) -> Parameter {
    Parameter { placeholder: Some(placeholder), ..flag(name, help) }
}

/// Describes an argument of the command's words. Only one with a type, or with another field, needs that.
pub(crate) const fn argument(name: &'static str) -> Parameter {
    option(name, name, "")
}

impl Parameter {
    pub const fn short(self, letter: char) -> Parameter {
        Parameter { short: Some(letter), ..self }
    }

    /// Names the field of the request. `a.b` is the field `b` of the object `a`.
    pub const fn field(self, field: &'static str) -> Parameter {
        Parameter { field: Some(field), ..self }
    }

    /// Sends the value in the query string, although the request has a body.
    pub const fn in_query(self) -> Parameter {
        Parameter { is_in_query: true, ..self }
    }

    pub const fn read(self, read: Read) -> Parameter {
        Parameter { read, ..self }
    }

    pub const fn number(self) -> Parameter {
        self.read(|text| text.parse::<u64>().map(Value::from).map_err(|_| "it must be a whole number".to_owned()))
    }

    pub const fn json(self) -> Parameter {
        self.read(|text| text.parse().map_err(|why| format!("it is not JSON: {why}")))
    }

    /// Refuses an empty value: the unset variable of a script must not widen a selection.
    pub const fn not_empty(self) -> Parameter {
        self.read(|text| if text.is_empty() { Err("the value is empty".to_owned()) } else { Ok(text.into()) })
    }

    /// Lets a flag take `=true` or `=false`.
    pub const fn switch(self) -> Parameter {
        Parameter { placeholder: Some(SWITCH), ..self.json() }
    }

    pub const fn one_of(self, choices: &'static [&'static str]) -> Parameter {
        Parameter { choices, ..self }
    }

    pub const fn excludes(self, other: &'static str) -> Parameter {
        Parameter { excluded: Some(other), ..self }
    }

    /// The field of the request: by default the name in lower case, with `_` for `-`.
    pub fn field_name(&self) -> String {
        self.field.map_or_else(|| self.name.to_lowercase().replace('-', "_"), str::to_owned)
    }

    /// The definition for clap as an argument.
    pub fn to_argument(self) -> Arg {
        let argument = Arg::new(self.name).help(self.help).value_name(self.placeholder.unwrap_or(self.name));
        match self.choices {
            [] => argument.value_parser(self.read),
            choices => argument.value_parser(PossibleValuesParser::new(choices).map(Value::from)),
        }
    }

    /// The definition for clap as an option. Its value may begin with a hyphen, as in `--from -2h`.
    pub fn to_option(self) -> Arg {
        let option = match self.placeholder {
            Some(SWITCH) => self.to_argument().num_args(0..=1).require_equals(true).default_missing_value("true"),
            Some(_) => self.to_argument().allow_hyphen_values(true),
            None => Arg::new(self.name).help(self.help).action(ArgAction::SetTrue).overrides_with(self.name),
        };
        option.long(self.name).short(self.short).conflicts_with_all(self.excluded)
    }
}

/// Reads a number of seconds, or an age with its unit. Zero is refused.
pub(super) fn seconds(text: &str) -> Result<u64, String> {
    let seconds = text.parse().or_else(|_| config::human::age(text).map(|age| age.as_secs()))?;
    if seconds == 0 { Err("it must be at least one second".to_owned()) } else { Ok(seconds) }
}
