//! Error messages for command lines that match no command.

use super::command::Command;
use super::failure::Failure;
use super::term::escape_control_characters;

/// Returns the failure for an unknown first word of a command line, with a suggestion.
pub(super) fn unknown_first_word(word: &str, commands: impl Iterator<Item = &'static Command>) -> Failure {
    let nearest = config::nearest_word(&word.to_lowercase(), commands.map(|command| command.first_word()));
    let hint = nearest.map(|word| format!(" Did you mean `{word}`?")).unwrap_or_default();
    let text = format!("Unknown command `{word}`.{hint}\n`emqx_ctl help` lists all commands.\n");
    Failure::message("unknown_command", &format!("there is no command {word}"), text)
}

/// Explains at which word a command line stops matching any command. Quotes no argument, because it may be a password.
pub(super) fn explain_mismatch(words: &[&str], commands: impl Iterator<Item = &'static Command>) -> String {
    let patterns: Vec<Vec<&str>> = commands.map(|command| command.words.split_whitespace().collect()).collect();
    let is_argument = |word: &str| word.starts_with(['<', '[']);
    let fitting = |pattern: &[&str]| {
        pattern.iter().zip(words).take_while(|(expected, word)| expected == word || is_argument(expected)).count()
    };
    let Some(best) = patterns.iter().rev().max_by_key(|pattern| fitting(pattern)) else {
        return String::new();
    };
    let count = fitting(best);
    let start = best[..count].join(" ");
    let next = patterns.iter().filter(|pattern| fitting(pattern) == count).filter_map(|pattern| pattern.get(count));
    let mut next = next.copied().peekable();
    match words.get(count) {
        None if next.peek().is_some() => format!("`{start}` is incomplete"),
        None => format!("`{start}` has no such option"),
        Some(_) if next.peek().is_none() => format!("`{start}` takes no further words"),
        Some(word) => match config::nearest_word(&word.to_lowercase(), next) {
            Some(meant) => {
                format!("`{start} {}` is no command; the nearest is `{start} {meant}`", escape_control_characters(word))
            }
            None => format!("`{start}` has no such subcommand"),
        },
    }
}
