//! Commands with options in the style of getopt: `-d TEXT`, `-dTEXT`, `--descr TEXT` or `--descr=TEXT`, in any order.

use serde_json::{Value, json};

use super::failure::Failure;
use super::term::escape_control_characters;

/// An argument or option, and its field in the body of the request.
pub(super) struct Parameter {
    field: &'static str,
    short: &'static str,
    long: &'static str,
    is_json: bool,
}

impl Parameter {
    pub const fn text(field: &'static str, short: &'static str, long: &'static str) -> Parameter {
        Parameter { field, short, long, is_json: false }
    }

    /// Returns an option without a short form.
    pub const fn long(field: &'static str, long: &'static str) -> Parameter {
        Parameter::text(field, long, long)
    }

    pub const fn json(self) -> Parameter {
        Parameter { is_json: true, ..self }
    }

    /// Returns the value if `word` is this option with an attached value, as in `-dTEXT` or `--descr=TEXT`.
    fn attached_value<'a>(&self, word: &'a str) -> Option<&'a str> {
        let after_short = word.strip_prefix(self.short).filter(|_| self.short != self.long);
        after_short.or_else(|| word.strip_prefix(self.long)?.strip_prefix('='))
    }
}

pub(super) fn invalid_options(why: &str) -> Failure {
    Failure::message("bad_parameter", why, format!("Invalid options: {}\n", escape_control_characters(why)))
}

/// Parses the arguments and options of a command into the JSON body of its request.
pub(super) fn parse(words: &[&str], arguments: &[Parameter], options: &[Parameter]) -> Result<Value, Failure> {
    let invalid = |why: String| invalid_options(&why);
    let (mut words, mut arguments, mut body) = (words.iter().copied(), arguments.iter(), json!({}));
    while let Some(word) = words.next() {
        let (parameter, text) = if let Some(option) = options.iter().find(|it| [it.short, it.long].contains(&word)) {
            (option, words.next().ok_or_else(|| invalid(format!("{word} needs a value")))?)
        } else if let Some(found) = options.iter().find_map(|option| Some((option, option.attached_value(word)?))) {
            found
        } else {
            let known = options.iter().map(|option| option.short).collect::<Vec<_>>().join(", ");
            let unknown = || invalid(format!("an unknown option or too many arguments; the options are {known}"));
            (arguments.next().ok_or_else(unknown)?, word)
        };
        if body.get(parameter.field).is_some() {
            return Err(invalid(format!("{} is given twice", parameter.field)));
        }
        let value = if parameter.is_json { text.parse() } else { Ok(json!(text)) };
        body[parameter.field] = value.map_err(|why| invalid(format!("{} is not JSON: {why}", parameter.field)))?;
    }
    arguments.next().map_or(Ok(body), |missing| Err(invalid(format!("{} is missing", missing.field))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_have_four_forms_and_any_place() {
        let (id, config) =
            ([Parameter::text("id", "-i", "--id")], [Parameter::text("config", "-c", "--config").json()]);
        let body = |line: &str| parse(&line.split(' ').collect::<Vec<_>>(), &id, &config).ok();
        for line in ["a -c {}", "-c{} a", "--config {} a", "a --config={}"] {
            assert_eq!(body(line), Some(json!({"id": "a", "config": {}})), "{line}");
        }
        assert!(["a -c", "a -c {", "a b", "a -x 1", "-c {}", "a -c {} -c {}"].iter().all(|line| body(line).is_none()));
    }
}
