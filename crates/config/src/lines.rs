//! The lines of a configuration file.
//!
//! A line is `key = value`, `include path`, a comment, or blank. `#` begins a comment only at the start of a line; after a
//! value it is part of the value.

use crate::problem::Problem;
use crate::table;

/// The parsed lines of a configuration file.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct ParsedLines {
    /// Key, value and number of the line, in the order of the file.
    pub settings: Vec<(String, String, u32)>,
    /// Included paths with the numbers of their lines.
    pub includes: Vec<(String, u32)>,
    /// A syntax error for each line that is not a setting, an include, a comment or blank.
    pub problems: Vec<Problem>,
}

/// Parses the text of a configuration file. `file` is the name used in error messages.
pub(crate) fn parse(text: &str, file: &str) -> ParsedLines {
    let mut found = ParsedLines::default();
    for (number, line) in (1_u32..).zip(text.lines().map(str::trim)) {
        let placeholder = line.starts_with("{{") && line.ends_with("}}");
        if line.is_empty() || line.starts_with('#') || placeholder {
            continue;
        }
        if let Some(path) = included_path(line) {
            found.includes.push((path.to_owned(), number));
            continue;
        }
        match parse_setting_line(line) {
            Ok((key, value)) => found.settings.push((key.to_owned(), value.to_owned(), number)),
            Err(why) => {
                let text = format!("Syntax error in {file} after line {number} column 1, parsing incomplete ({why})");
                found.problems.push(Problem::new(None, None, text));
            }
        }
    }
    found
}

fn included_path(line: &str) -> Option<&str> {
    let rest = line.strip_prefix("include")?;
    let path = rest.trim_start();
    // `include = x` and `include.x = y` are (unknown) settings.
    (path.len() < rest.len() && !path.is_empty() && !path.starts_with('=')).then_some(path)
}

fn parse_setting_line(line: &str) -> Result<(&str, &str), &'static str> {
    let (key, value) = line.split_once('=').ok_or("expected key = value")?;
    // `trim` also removes the special blanks of text that was copied from a web page.
    let (key, value) = (key.trim_end(), value.trim_start());
    if !table::split_words(key).all(is_valid_key_word) {
        return Err("that is not a key");
    }
    if value.is_empty() {
        return Err("there is no value behind =");
    }
    Ok((key, value))
}

pub(crate) fn is_valid_key_word(word: &str) -> bool {
    let bare = word.replace("\\.", "");
    let legal = |c: char| c.is_ascii_alphanumeric() || "_-@/:".contains(c);
    !word.is_empty() && bare.chars().all(legal)
}

/// Returns the keys in `$(…)` inside a value, in their order.
pub(crate) fn references(value: &str) -> Vec<&str> {
    let mut found = Vec::new();
    let mut rest = value;
    while let Some((_, tail)) = rest.split_once("$(") {
        let Some((key, after)) = tail.split_once(')') else { break };
        found.push(key);
        rest = after;
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_a_setting_an_include_a_comment_or_blank() {
        let text = "## x\r\n\r\n  a.b\u{a0}= \u{a0}c # d = e  \r\n#z = 1\ninclude etc/other.conf\n{{ template }}\na\\.b.c = 1\ninclude.x=2";
        let found = parse(text, "f");
        assert_eq!(found.problems, []);
        assert_eq!(
            found.settings,
            [
                ("a.b".into(), "c # d = e".into(), 3),
                ("a\\.b.c".into(), "1".into(), 7),
                ("include.x".into(), "2".into(), 8)
            ]
        );
        assert_eq!(found.includes, [("etc/other.conf".to_owned(), 5)]);
    }

    #[test]
    fn every_invalid_line_is_reported() {
        let found = parse("a = 1\nb =\nc\n.d = 1\ne..f = 1\ng h = 1\n= 2\ni = j", "etc/emqx.conf");
        let texts: Vec<_> = found.problems.iter().map(|problem| problem.text.as_str()).collect();
        assert_eq!(texts.len(), 6);
        assert!(texts[0].starts_with("Syntax error in etc/emqx.conf after line 2 column 1, parsing incomplete"));
        assert_eq!(found.settings.len(), 2);
    }

    #[test]
    fn references_are_found_in_order() {
        assert_eq!(references("a$(b.c)d$(e)$("), ["b.c", "e"]);
    }
}
