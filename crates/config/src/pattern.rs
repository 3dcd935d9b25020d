//! Regular expressions that operators write for the names of clients. A match takes linear time.

use regex::bytes::{Regex, RegexBuilder};

/// Maximum length of a regular expression.
const TEXT_BYTES_MAX: usize = 8_192;
/// Maximum memory of a compiled expression, and of its cache in each thread.
const MEMORY_BYTES_MAX: usize = 512 << 10;
/// Maximum number of look-aheads.
const CONDITIONS_MAX: usize = 8;

/// A regular expression that may match any part of a text. As in PCRE, `\d`, `\w` and `(?i)` know only ASCII, unless the
/// expression itself has other characters.
#[derive(Clone, Debug)]
pub struct Pattern {
    text: Box<str>,
    /// The look-aheads behind a leading `^`, as in `^(?!admin)`, each with the result that it must have.
    conditions: Vec<(Regex, bool)>,
    regex: Regex,
}

impl Pattern {
    /// Compiles a regular expression.
    ///
    /// # Errors
    /// One line with the cause: the text is invalid or too large, or needs backtracking.
    pub fn new(text: &str) -> Result<Pattern, String> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(format!("a regular expression has at most {TEXT_BYTES_MAX} bytes"));
        }
        Pattern::compile(text).map_err(|why| format!("the regular expression {text:?} cannot be used: {why}"))
    }

    fn compile(text: &str) -> Result<Pattern, String> {
        let build = |part: &str| {
            let mut builder = RegexBuilder::new(part);
            builder.unicode(!text.is_ascii() || text.contains("\\p"));
            // The last line of the library's message has the cause. The lines above it repeat the expression.
            let cause =
                |error: regex::Error| error.to_string().lines().last().unwrap_or_default().replace("error: ", "");
            builder.size_limit(MEMORY_BYTES_MAX).dfa_size_limit(MEMORY_BYTES_MAX).build().map_err(cause)
        };
        let (mut rest, mut conditions) = (text.to_owned(), Vec::new());
        loop {
            let outline = scan(&rest)?;
            let is_look_ahead = rest.starts_with("^(?!") || rest.starts_with("^(?=");
            let is_required =
                |end: &usize| !outline.has_alternatives && !rest[end + 1..].starts_with(['*', '+', '?', '{']);
            let end = outline.first_group_end.filter(|end| is_look_ahead && is_required(end));
            let Some(end) = end.filter(|_| conditions.len() < CONDITIONS_MAX) else {
                return Ok(Pattern { text: text.into(), conditions, regex: build(&rest)? });
            };
            conditions.push((build(&format!("^(?:{})", &rest["^(?!".len()..end]))?, rest.starts_with("^(?=")));
            rest.replace_range(1..=end, "");
        }
    }

    pub fn is_match(&self, text: &str) -> bool {
        self.conditions.iter().all(|(regex, wanted)| regex.is_match(text.as_bytes()) == *wanted)
            && self.regex.is_match(text.as_bytes())
    }

    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// The compiled expression, for the groups of a text that [`Pattern::is_match`] accepts.
    pub fn regex(&self) -> &Regex {
        &self.regex
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Pattern) -> bool {
        self.as_str() == other.as_str()
    }
}

impl Eq for Pattern {}

/// The structure of a regular expression, outside its groups.
#[derive(Default)]
struct Outline {
    /// The position of the parenthesis that closes the first group.
    first_group_end: Option<usize>,
    has_alternatives: bool,
}

/// Finds the outline. Fails for a construct that PCRE and the library both accept, but with different meanings.
fn scan(text: &str) -> Result<Outline, &'static str> {
    let (mut rest, mut is_in_class, mut depth, mut outline) = (text.as_bytes(), false, 0, Outline::default());
    loop {
        let length = match (rest, is_in_class) {
            ([], _) => return Ok(outline),
            ([b'\\', b'<' | b'>', ..], _) => return Err("write < and > without a backslash"),
            ([b'\\', b'p' | b'P' | b'x', b'{', ..], _) => {
                rest.iter().position(|byte| *byte == b'}').map_or(2, |end| end + 1)
            }
            ([b'\\', _, ..], _) => 2,
            ([b'*' | b'+' | b'?' | b'}', b'+', ..], false) => return Err("possessive quantifiers are not supported"),
            ([sign @ (b'(' | b')' | b'|'), ..], false) => {
                depth += i32::from(*sign == b'(') - i32::from(*sign == b')');
                outline.has_alternatives |= depth == 0 && *sign == b'|';
                if depth == 0 && *sign == b')' {
                    outline.first_group_end.get_or_insert(text.len() - rest.len());
                }
                1
            }
            ([b'[', after @ ..], false) => {
                is_in_class = true;
                // A bracket at the start of a class is one of its characters.
                let negation = usize::from(after.starts_with(b"^"));
                1 + negation + usize::from(after.get(negation) == Some(&b']'))
            }
            ([b'[', b':', ..], true) => rest.windows(2).position(|pair| pair == b":]").map_or(1, |end| end + 2),
            ([b'[', ..] | [b'&', b'&', ..] | [b'~', b'~', ..] | [b'-', b'-', ..], true) => {
                return Err("[, &&, ~~ and -- need a backslash inside brackets");
            }
            ([b']', ..], true) => {
                is_in_class = false;
                1
            }
            _ => 1,
        };
        rest = &rest[length..];
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_matches_as_in_pcre() {
        for (pattern, text, is_match) in [
            ("dev", "my-device", true),
            ("^dev$", "dev1", false),
            (r"^\w+-\d{2}$", "a_b-12", true),
            (r"^\w+$", "ü", false),
            ("^[äö]+$", "öä", true),
            (r"^[]+[:digit:]]\++$", "]++", true),
            (r"^\p{Lu}+$", "Ü", true),
            ("(?i)^a.*$", "Aü", true),
            ("^(?!admin|r(oo)t).+", "root", false),
            (r"^(?!admin$)(?=.*\d)\w+$", "admin2", true),
        ] {
            assert_eq!(Pattern::new(pattern).expect(pattern).is_match(text), is_match, "{pattern}");
        }
    }

    #[test]
    fn a_pattern_that_would_match_differently_or_is_too_large_is_refused() {
        for (pattern, cause) in [
            ("a(?!dmin)", "look-around"),
            ("^(?!a)b|c", "look-around"),
            (r"(a)\1", "backreferences"),
            ("a++a", "possessive"),
            ("[a&&b]", "need a backslash"),
            (r"\<a", "without a backslash"),
            ("(a{1000}){1000}", "size limit"),
        ] {
            let told = Pattern::new(pattern).expect_err(pattern);
            assert!(told.contains(cause) && !told.contains('\n'), "{told}");
        }
    }
}
