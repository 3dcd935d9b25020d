//! Finds the row of a command line and reads its values, or explains why no row fits.
//!
//! Each row is one flat command of clap, in which a literal word is an argument with one possible value. Subcommands would take
//! a rule named `delete` for the verb in `rules dead-letters <RuleId> delete`.

use std::cmp::Reverse;
use std::error::Error as _;

use clap::error::{ContextKind, ErrorKind};
use clap::{Arg, ArgMatches};
use serde_json::{Value, json};

use super::command::{Command, Verb, Word};
use super::failure::{Failure, invalid_options};
use super::parameter::{Parameter, flag, option};
use super::secrets::{LITERAL, has_secret};
use super::term::{Program, escape_control_characters};

/// The options of all commands. `emqx_ctl` has only the first.
const GENERAL: [Parameter; 4] = [
    flag("json", "print one JSON document"),
    option("server", "URL", "manage another machine's node; also FLOCKMQ_SERVER"),
    option("api-key", "ID:SECRET", "its key; better in FLOCKMQ_API_KEY"),
    option("cacert", "FILE", "its private CA; also FLOCKMQ_CACERT"),
];
const YES: Parameter = flag("yes", "allow the losses that a refusal or a dry run names").short('y');
const TENANT: Parameter = option("tenant", "NAME", "act inside this tenant").not_empty();

/// The groups whose commands can act inside a tenant.
const WITH_TENANT: &str = "users user clientid acl banned admins mgmt clients sessions queues streams schemas subscriptions retainer devices request cert";
/// The ids of literal words, by their position.
const POSITIONS: [&str; 8] = ["0", "1", "2", "3", "4", "5", "6", "7"];

/// The commands of a program.
pub(super) struct Parser {
    pub program: Program,
    /// The rows of version 5 come first, and so win over rows with the same words.
    pub rows: Vec<&'static Command>,
    /// Number of rows at the start that know no tenants.
    pub further: usize,
}

/// The reason why a line does not fit a row.
pub(super) enum Mismatch {
    /// A word is missing or too much.
    Words(String),
    Options(Failure),
}

/// For a command of the platform whose `--tenant` only tells whose client id or filter it names, returns that argument.
pub(super) fn argument_of_tenant(row: &Command) -> Option<&'static str> {
    if row.words.starts_with("message follow <Topic>") {
        return Some("Topic");
    }
    let is_meant = ["acl explain", "message", "trace"].iter().any(|it| row.words.starts_with(it));
    (is_meant && row.words.contains("<ClientId>")).then_some("ClientId")
}

impl Parser {
    pub fn group(&self, name: &str) -> impl Iterator<Item = &'static Command> {
        self.rows.iter().copied().filter(move |row| row.group() == name)
    }

    pub fn general_options(&self) -> &'static [Parameter] {
        if self.program == Program::Flockmq { &GENERAL } else { &GENERAL[..1] }
    }

    /// Returns `--tenant`, `--yes` and `--literal`, as far as a row takes them.
    pub fn shared_options(&self, row: &Command) -> impl Iterator<Item = Parameter> + use<> {
        let takes_tenant = (WITH_TENANT.split(' ').any(|group| group == row.group())
            || argument_of_tenant(row).is_some())
            && !self.rows[..self.further].iter().any(|further| std::ptr::eq(*further, row))
            && row.options.iter().all(|own| own.name != TENANT.name);
        takes_tenant
            .then_some(TENANT)
            .into_iter()
            .chain((row.method != Verb::Get).then_some(YES))
            .chain(has_secret(row).then_some(LITERAL))
    }

    /// Returns the words of a line from its group on, without `--json`.
    pub fn command_words(&self, line: &[String]) -> Result<Vec<String>, Failure> {
        let words = Arg::new("words").num_args(0..).allow_hyphen_values(true);
        let parser = self.new_command().args(self.general_options().iter().map(|it| it.to_option())).arg(words);
        let matches = parser.try_get_matches_from(line).map_err(|error| invalid_options(&sentence(&error)))?;
        Ok(matches.get_many::<String>("words").into_iter().flatten().filter(|it| *it != "--json").cloned().collect())
    }

    /// Returns the row of a line, and the values by their names. `words` are its [`Parser::command_words`].
    pub fn parse(&self, line: &[String], words: &[&str]) -> Result<(&'static Command, Value), Mismatch> {
        let mut rows = Vec::from_iter(self.group(words[0]));
        rows.sort_by_key(|row| Reverse(fixed_words(row)));
        if let Some(found) = rows.iter().find_map(|row| Some((*row, self.parse_row(row, line).ok()?))) {
            return Ok(found);
        }
        let meant = rows.into_iter().filter(|row| has_fixed_words(row, words));
        let meant = meant.max_by_key(|row| (fixed_words(row), row.pattern().count()));
        match meant.and_then(|row| Some((row, self.parse_row(row, line).err()??))) {
            Some((row, why)) => {
                let text = format!("{}{}\n", row.misuse, escape_control_characters(&why));
                Err(Mismatch::Options(Failure::new("bad_parameter", why).with_text(text)))
            }
            None => Err(Mismatch::Words(self.explain_words(words))),
        }
    }

    pub fn new_command(&self) -> clap::Command {
        clap::Command::new(self.program.name())
            .no_binary_name(true)
            .disable_help_flag(true)
            .disable_help_subcommand(true)
    }

    /// The error is the mistake in the options, or `None` if the words do not fit.
    fn parse_row(&self, row: &Command, line: &[String]) -> Result<Value, Option<String>> {
        let options = row.free_options().chain(self.shared_options(row)).chain(self.general_options().iter().copied());
        let options = Vec::from_iter(options);
        let words = row.pattern().zip(POSITIONS).map(|(word, position)| word_for_clap(row, word, position));
        let parser = self.new_command().args(words).args(options.iter().map(|it| it.to_option()));
        let matches = parser.try_get_matches_from(line).map_err(|error| match error.kind() {
            ErrorKind::UnknownArgument => unknown_option(row, &error),
            ErrorKind::MissingRequiredArgument => None,
            _ => Some(sentence(&error)),
        })?;
        let mut given = json!({});
        for parameter in row.arguments().chain(options).chain(row.required_flags()) {
            let name = parameter.name;
            if parameter.placeholder.is_none() {
                if matches.get_flag(name) {
                    given[name] = true.into();
                }
            } else if let Some(mut values) = matches.get_many::<Value>(name) {
                self.refuse_options_as_values(row, &matches, name, line)?;
                let is_list = row.pattern().any(|word| word == Word::Repeated(name));
                given[name] =
                    if is_list { values.cloned().collect() } else { values.next().cloned().unwrap_or_default() };
            }
        }
        Ok(given)
    }

    /// A value may begin with a hyphen. But an option, also a mistyped one, must not become a password or a name, except after `--`.
    fn refuse_options_as_values(
        &self,
        row: &Command,
        matches: &ArgMatches,
        name: &str,
        line: &[String],
    ) -> Result<(), String> {
        let is_option = |word: &str| match word.split('=').next().and_then(|word| word.strip_prefix("--")) {
            Some(long) => {
                let own = self.rows.iter().flat_map(|row| row.free_options().chain(row.required_flags()));
                long == "help" || own.chain(GENERAL).chain([YES, TENANT, LITERAL]).any(|option| option.name == long)
            }
            None => word == "-y" || (word == "-h" && self.program == Program::Flockmq),
        };
        let (words, escaped) = line.split_at(line.iter().position(|word| word == "--").unwrap_or(line.len()));
        let is_value = |word: &str| matches.get_raw(name).into_iter().flatten().any(|value| value == word);
        for word in words.iter().filter(|word| is_value(word) && !escaped.contains(word)) {
            let typed = word.split('=').next().unwrap_or_default();
            if is_option(word) && name.starts_with(char::is_lowercase) {
                return Err(format!("--{name} needs a value"));
            } else if is_option(word) {
                return Err(format!("{typed} does not fit here"));
            } else if let Some(meant) =
                self.mistyped_option(row, typed).filter(|_| !name.starts_with(char::is_lowercase))
            {
                return Err(format!(
                    "there is no option {typed}; the nearest is {meant}. Write `--` before such a value"
                ));
            }
        }
        Ok(())
    }

    /// Returns the option of the row's group that a word is near to.
    fn mistyped_option(&self, row: &Command, word: &str) -> Option<String> {
        word.strip_prefix("--")?;
        let own = self.group(row.group()).flat_map(|row| row.free_options().chain(row.required_flags()));
        let all = own.chain(self.shared_options(row)).chain(self.general_options().iter().copied());
        let longs = Vec::from_iter(all.map(|it| format!("--{}", it.name)));
        config::nearest_word(word, longs.iter().map(String::as_str)).map(str::to_owned)
    }

    /// Explains at which word a line stops matching any row. Quotes no argument, because it may be a password.
    fn explain_words(&self, words: &[&str]) -> String {
        let patterns = Vec::from_iter(self.group(words[0]).map(|row| Vec::from_iter(row.words.split_whitespace())));
        let fitting = |pattern: &[&str]| {
            let fits = |(expected, word): &(&&str, &&str)| {
                expected == word || (expected.starts_with(['<', '[']) && !word.starts_with("--"))
            };
            pattern.iter().zip(words).take_while(fits).count()
        };
        let Some(best) = patterns.iter().rev().max_by_key(|pattern| fitting(pattern)) else { return String::new() };
        let count = fitting(best);
        let start = best[..count].join(" ");
        let next = patterns.iter().filter(|pattern| fitting(pattern) == count).filter_map(|pattern| pattern.get(count));
        let next = Vec::from_iter(next.copied());
        let literals = next.iter().copied().filter(|word| !word.starts_with(['<', '[']));
        match words.get(count).map(|word| (word, config::nearest_word(&word.to_lowercase(), literals))) {
            _ if next.is_empty() => format!("`{start}` takes no further words"),
            Some((word, Some(meant))) => {
                format!("`{start} {}` is no command; the nearest is `{start} {meant}`", escape_control_characters(word))
            }
            Some((word, None)) if !word.starts_with("--") => format!("`{start}` has no such subcommand"),
            Some(_) if !next.iter().any(|word| word.starts_with('<')) => format!("`{start}` has no such option"),
            _ => format!("`{start}` is incomplete"),
        }
    }
}

fn fixed_words(row: &Command) -> usize {
    row.pattern().filter(|word| matches!(word, Word::Literal(_) | Word::Flag(_))).count()
}

fn has_fixed_words(row: &Command, words: &[&str]) -> bool {
    row.pattern().enumerate().all(|(at, word)| match word {
        Word::Literal(literal) => words.get(at) == Some(&literal),
        Word::Flag(name) => words.iter().any(|word| word.strip_prefix("--") == Some(name)),
        _ => true,
    })
}

fn word_for_clap(row: &Command, word: Word, position: &'static str) -> Arg {
    match word {
        Word::Literal(literal) => Arg::new(position).value_parser([literal]).required(true),
        Word::Flag(name) => flag(name, "").to_option().required(true),
        Word::Optional(name) => row.parameter(name).to_argument(),
        Word::Repeated(name) => row.parameter(name).to_argument().num_args(1..).required(true),
        Word::Required(name) => {
            // A client id or a password may begin with a hyphen. Beside short options, `-dTEXT` is one of them.
            let is_any_text =
                !["Node", "Tags", "Path"].contains(&name) && row.options.iter().all(|it| it.short.is_none());
            row.parameter(name).to_argument().required(true).allow_hyphen_values(is_any_text)
        }
    }
}

/// Quotes the word only if it is near an option: any other may be a password.
fn unknown_option(row: &Command, error: &clap::Error) -> Option<String> {
    let word = error.get(ContextKind::InvalidArg)?.to_string();
    let longs = Vec::from_iter(row.free_options().map(|it| format!("--{}", it.name)));
    match config::nearest_word(&word, longs.iter().map(String::as_str)).filter(|_| word.starts_with("--")) {
        Some(meant) => Some(format!("there is no option {word}; the nearest is {meant}")),
        None if longs.is_empty() => None,
        None => Some(format!("an unknown option or too many arguments; the options are {}", longs.join(", "))),
    }
}

/// Words an error of clap, whose own text quotes the value.
fn sentence(error: &clap::Error) -> String {
    let context = |kind| error.get(kind).map(ToString::to_string).unwrap_or_default();
    let name =
        |kind| context(kind).split([' ', '=']).next().unwrap_or_default().trim_matches(['<', '>', '[', ']']).to_owned();
    let (option, other) = (name(ContextKind::InvalidArg), name(ContextKind::PriorArg));
    match (error.kind(), error.source()) {
        (ErrorKind::ArgumentConflict, _) if option == other => format!("{option} is given twice"),
        (ErrorKind::ArgumentConflict, _) => format!("{option} cannot be used with {other}"),
        (ErrorKind::TooManyValues, _) => format!("{option} takes no value"),
        (_, Some(why)) => format!("{option}: {why}"),
        _ if context(ContextKind::ValidValue).is_empty() => format!("{option} needs a value"),
        _ => format!("{option} is one of {}", context(ContextKind::ValidValue)),
    }
}
