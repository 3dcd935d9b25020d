//! A command as a row: its words, its request, and how the answer is printed (decisions/management.md#a-command-is-a-row).

use hyper::Method;
use serde_json::Value;

use super::call::CommandCall;
use super::failure::{Outcome, Refused};
use super::parameter::{Parameter, argument, flag};
use super::term::escape_control_characters;

/// One command.
///
/// In its path and its texts, `{Name}` stands for an argument. In a text, `{name}` is also a field of the answer.
pub(crate) struct Command {
    /// For example `traces start <Name> topic <Topic> [Seconds]`. `<Key>...` repeats, and `--csv` is a flag that has to be given.
    pub words: &'static str,
    /// A command without a description is not listed in the help.
    pub description: &'static str,
    pub options: &'static [Parameter],
    pub method: Verb,
    /// Below `/api/v4/`, unless it begins with a slash. Other values go into the query, or into the body of a POST or PUT.
    pub path: &'static str,
    /// The path that `flockmq` takes instead, where EMQ X asks only one node.
    pub cluster_path: Option<&'static str>,
    pub has_pages: bool,
    /// True if the list has a short form with all columns of the table.
    pub has_brief_items: bool,
    /// A JSON object with the fields of the body that do not depend on the user.
    pub fields: Option<&'static str>,
    /// A JSON pointer to the part of the answer that is the result.
    pub part: &'static str,
    /// The table, in the form of [`super::table::render`]. `emqx_ctl` prefers the text, if there are both.
    pub columns: Option<&'static str>,
    /// The text of the answer, or of each item of a list. Without a text and columns the command prints `ok`.
    pub text: Option<Text>,
    /// The text of an empty list.
    pub empty: &'static str,
    /// The text of a refusal under `emqx_ctl`, in which `{cause}` is the result of `cause`.
    pub refusal: &'static str,
    pub cause: fn(&Refused) -> String,
    /// The text of the refusal `not_found` under `emqx_ctl`, if it has its own.
    pub missing: Option<&'static str>,
    /// The words before a mistake in the options under `emqx_ctl`.
    pub misuse: &'static str,
    pub run: fn(&mut CommandCall<'_>) -> Outcome,
}

#[derive(Clone, Copy)]
pub(crate) enum Text {
    /// Without the last line end.
    Template(&'static str),
    Lines(fn(&Value) -> String),
}

/// A word of [`Command::words`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Word {
    Literal(&'static str),
    Flag(&'static str),
    Required(&'static str),
    Optional(&'static str),
    Repeated(&'static str),
}

/// Begins a row. It needs a method with a path next.
pub(crate) const fn command(words: &'static str, description: &'static str) -> Command {
    Command {
        words,
        description,
        options: &[],
        method: Verb::Get,
        path: "",
        cluster_path: None,
        has_pages: false,
        has_brief_items: false,
        fields: None,
        part: "",
        columns: None,
        text: None,
        empty: "",
        refusal: "Error: {cause}",
        cause: |refused| escape_control_characters(&refused.message),
        missing: None,
        misuse: "Invalid options: ",
        run: |call| call.run_request(),
    }
}

impl Command {
    pub const fn get(self, path: &'static str) -> Command {
        Command { method: Verb::Get, path, ..self }
    }

    /// Gets a list of any length, page by page.
    pub const fn list(self, path: &'static str) -> Command {
        Command { has_pages: true, ..self.get(path) }
    }

    pub const fn post(self, path: &'static str) -> Command {
        Command { method: Verb::Post, path, ..self }
    }

    pub const fn put(self, path: &'static str) -> Command {
        Command { method: Verb::Put, path, ..self }
    }

    pub const fn delete(self, path: &'static str) -> Command {
        Command { method: Verb::Delete, path, ..self }
    }

    pub const fn cluster_path(self, path: &'static str) -> Command {
        Command { cluster_path: Some(path), ..self }
    }

    pub const fn options(self, options: &'static [Parameter]) -> Command {
        Command { options, ..self }
    }

    pub const fn fields(self, json: &'static str) -> Command {
        Command { fields: Some(json), ..self }
    }

    pub const fn part(self, part: &'static str) -> Command {
        Command { part, ..self }
    }

    pub const fn columns(self, columns: &'static str) -> Command {
        Command { columns: Some(columns), ..self }
    }

    pub const fn text(self, template: &'static str) -> Command {
        Command { text: Some(Text::Template(template)), ..self }
    }

    pub const fn lines(self, lines: fn(&Value) -> String) -> Command {
        Command { text: Some(Text::Lines(lines)), ..self }
    }

    pub const fn empty(self, empty: &'static str) -> Command {
        Command { empty, ..self }
    }

    pub const fn refusal(self, refusal: &'static str) -> Command {
        Command { refusal, ..self }
    }

    pub const fn cause(self, cause: fn(&Refused) -> String) -> Command {
        Command { cause, ..self }
    }

    pub const fn missing(self, text: &'static str) -> Command {
        Command { missing: Some(text), ..self }
    }

    pub const fn misuse(self, misuse: &'static str) -> Command {
        Command { misuse, ..self }
    }

    /// Gives a command with several steps its own function.
    pub const fn run(self, run: fn(&mut CommandCall<'_>) -> Outcome) -> Command {
        Command { run, ..self }
    }

    /// The first word.
    pub fn group(&self) -> &'static str {
        self.words.split(' ').next().unwrap_or_default()
    }

    pub(super) fn pattern(&self) -> impl Iterator<Item = Word> + use<> {
        self.words.split_whitespace().map(|word| {
            let name = word.trim_matches(['<', '>', '[', ']', '.']);
            match word.as_bytes() {
                [b'<', .., b'.'] => Word::Repeated(name),
                [b'<', ..] => Word::Required(name),
                [b'[', ..] => Word::Optional(name),
                _ => word.strip_prefix("--").map_or(Word::Literal(word), Word::Flag),
            }
        })
    }

    pub(super) fn parameter(&self, name: &'static str) -> Parameter {
        self.options.iter().find(|it| it.name == name).copied().unwrap_or(argument(name))
    }

    pub(super) fn arguments(&self) -> impl Iterator<Item = Parameter> {
        self.pattern().filter_map(|word| match word {
            Word::Required(name) | Word::Optional(name) | Word::Repeated(name) => Some(self.parameter(name)),
            Word::Literal(_) | Word::Flag(_) => None,
        })
    }

    /// The options that may be left out. The names of arguments begin with a capital letter.
    pub(super) fn free_options(&self) -> impl Iterator<Item = Parameter> {
        self.options.iter().copied().filter(|it| it.name.starts_with(char::is_lowercase))
    }

    /// The flags among the words.
    pub(super) fn required_flags(&self) -> impl Iterator<Item = Parameter> {
        self.pattern().filter_map(|word| if let Word::Flag(name) = word { Some(flag(name, "")) } else { None })
    }
}

/// The method of a row. That of `hyper` has a destructor, which a constant function cannot run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verb {
    Get,
    Post,
    Put,
    Delete,
}

impl From<Verb> for Method {
    fn from(verb: Verb) -> Method {
        match verb {
            Verb::Get => Method::GET,
            Verb::Post => Method::POST,
            Verb::Put => Method::PUT,
            Verb::Delete => Method::DELETE,
        }
    }
}
