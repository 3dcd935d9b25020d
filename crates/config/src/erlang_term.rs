//! Parser and formatter of Erlang terms, the format of `etc/acl.conf`, `ssl_dist.conf` and the lists of modules.
//!
//! A file is a sequence of terms, each with a full stop at its end. Atoms, numbers, strings, binaries, lists, tuples and maps are supported.
//! Nothing is evaluated.

use std::fmt;

/// An Erlang term.
#[derive(Debug, Clone, PartialEq)]
pub enum Term {
    /// An atom, such as `allow` or `'emqx@h'`.
    Atom(String),
    /// An integer, such as `42` or `$a`. Numbers of more than 64 bits are refused.
    Integer(i64),
    /// A float, such as `0.75`.
    Float(f64),
    /// A string, such as `"text"`. In Erlang it is a list of characters.
    Text(String),
    /// A binary, such as `<<"text">>` or `<<1,2>>`.
    Binary(Vec<u8>),
    /// A list, such as `[a, b]`.
    List(Vec<Term>),
    /// A tuple, such as `{a, b}`.
    Tuple(Vec<Term>),
    /// A map, such as `#{a => b}`.
    Map(Vec<(Term, Term)>),
}

/// Syntax error in a sequence of terms.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TermError {
    /// Line, from 1.
    pub line: usize,
    /// Column in characters, from 1.
    pub column: usize,
    /// Description of the error.
    pub what: String,
}

impl fmt::Display for TermError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {} column {}: {}", self.line, self.column, self.what)
    }
}

impl std::error::Error for TermError {}

/// Maximum depth of nested terms. Without a limit a malicious file could exhaust the stack.
const DEPTH_MAX: usize = 64;

/// Parses all terms of a text.
///
/// # Errors
/// The position of the first syntax error.
pub fn parse(text: &str) -> Result<Vec<Term>, TermError> {
    Ok(parse_lines(text)?.into_iter().map(|(_, term)| term).collect())
}

/// Parses all terms, each with the number of its first line.
///
/// # Errors
/// The position of the first syntax error.
pub fn parse_lines(text: &str) -> Result<Vec<(usize, Term)>, TermError> {
    let mut parser = Parser { text, rest: text };
    let (mut terms, mut line, mut counted) = (Vec::new(), 1, 0);
    while parser.peek_token().is_some() {
        line += parser.consumed()[counted..].matches('\n').count();
        counted = parser.consumed().len();
        terms.push((line, parser.parse_term(0)?));
        parser.expect('.')?;
    }
    Ok(terms)
}

struct Parser<'a> {
    text: &'a str,
    rest: &'a str,
}

impl<'a> Parser<'a> {
    fn consumed(&self) -> &'a str {
        &self.text[..self.text.len() - self.rest.len()]
    }

    fn next(&mut self) -> Option<char> {
        let letter = self.rest.chars().next()?;
        self.rest = &self.rest[letter.len_utf8()..];
        Some(letter)
    }

    /// Consumes `prefix` if the rest begins with it.
    fn accept(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    /// Consumes up to `limit` characters, as long as they are `wanted`.
    fn take_while(&mut self, limit: usize, wanted: impl Fn(char) -> bool) -> &'a str {
        let length = self.rest.chars().take(limit).take_while(|letter| wanted(*letter)).map(char::len_utf8).sum();
        let taken;
        (taken, self.rest) = self.rest.split_at(length);
        taken
    }

    /// Skips blanks and comments, and returns the character behind them without consuming it.
    fn peek_token(&mut self) -> Option<char> {
        self.rest = self.rest.trim_start();
        while self.accept("%") {
            self.rest = self.rest.trim_start_matches(|letter| letter != '\n').trim_start();
        }
        self.rest.chars().next()
    }

    fn error<T>(&self, what: impl Into<String>) -> Result<T, TermError> {
        let line = self.consumed().matches('\n').count() + 1;
        let column = self.consumed().chars().rev().take_while(|c| *c != '\n').count() + 1;
        Err(TermError { line, column, what: what.into() })
    }

    fn expect(&mut self, wanted: char) -> Result<(), TermError> {
        match self.peek_token() {
            Some(found) if found == wanted => self.next(),
            Some(found) => return self.error(format!("expected {wanted:?}, found {found:?}")),
            None => return self.error(format!("expected {wanted:?}, found the end")),
        };
        Ok(())
    }

    fn parse_term(&mut self, depth: usize) -> Result<Term, TermError> {
        if depth > DEPTH_MAX {
            return self.error("terms are nested too deeply");
        }
        let element = |parser: &mut Self| parser.parse_term(depth + 1);
        let pair = |parser: &mut Self| {
            let key = element(parser)?;
            parser.expect('=')?;
            parser.expect('>')?;
            Ok((key, element(parser)?))
        };
        match self.peek_token() {
            Some('{') => self.parse_sequence("{", "}", element).map(Term::Tuple),
            Some('[') => self.parse_sequence("[", "]", element).map(Term::List),
            Some('#') => self.parse_sequence("#{", "}", pair).map(Term::Map),
            Some('<') => self.parse_sequence("<<", ">>", Self::parse_segment).map(|parts| Term::Binary(parts.concat())),
            Some('"') => self.parse_adjacent_strings(),
            Some('\'') => self.parse_quoted('\'').map(Term::Atom),
            Some('$') => self.parse_char_literal(),
            Some('+' | '-' | '0'..='9') => self.parse_number(),
            Some(letter) if letter.is_lowercase() => {
                Ok(Term::Atom(self.take_while(usize::MAX, |c| c.is_alphanumeric() || c == '_' || c == '@').to_owned()))
            }
            Some(letter) => self.error(format!("{letter:?} begins no term")),
            None => self.error("a term is missing at the end"),
        }
    }

    /// Parses parts with commas between them, enclosed by `open` and `close`.
    fn parse_sequence<T>(
        &mut self,
        open: &str,
        close: &str,
        parse_part: impl Fn(&mut Self) -> Result<T, TermError>,
    ) -> Result<Vec<T>, TermError> {
        open.chars().try_for_each(|letter| self.expect(letter))?;
        let mut parts = Vec::new();
        if self.peek_token() != close.chars().next() {
            parts.push(parse_part(self)?);
            while self.peek_token().is_some() && self.accept(",") {
                parts.push(parse_part(self)?);
            }
        }
        close.chars().try_for_each(|letter| self.expect(letter))?;
        Ok(parts)
    }

    /// Parses a part of a binary: a string or one byte.
    fn parse_segment(&mut self) -> Result<Vec<u8>, TermError> {
        if self.peek_token() != Some('"') {
            return match self.parse_number()? {
                Term::Integer(byte @ 0..256) => Ok(vec![byte as u8]),
                _ => self.error("a binary holds bytes from 0 to 255"),
            };
        }
        let text = self.parse_quoted('"')?;
        if self.accept("/utf8") {
            return Ok(text.into_bytes());
        }
        // As in Erlang, each character is one byte without /utf8.
        let byte =
            |c: char| u8::try_from(c).or_else(|_| self.error(format!("{c:?} is more than a byte without /utf8")));
        text.chars().map(byte).collect()
    }

    /// Parses a string. Adjacent strings are joined.
    fn parse_adjacent_strings(&mut self) -> Result<Term, TermError> {
        let mut text = String::new();
        while self.peek_token() == Some('"') {
            text.push_str(&self.parse_quoted('"')?);
        }
        Ok(Term::Text(text))
    }

    fn parse_quoted(&mut self, quote: char) -> Result<String, TermError> {
        self.next();
        let mut text = String::new();
        loop {
            match self.next() {
                None => return self.error(format!("a {quote} is not closed")),
                Some(letter) if letter == quote => return Ok(text),
                Some('\\') => text.push(self.parse_escape()?),
                Some(letter) => text.push(letter),
            }
        }
    }

    fn parse_escape(&mut self) -> Result<char, TermError> {
        if let Ok(code) = u32::from_str_radix(self.take_while(3, |c| c.is_digit(8)), 8) {
            return self.character(code);
        }
        let letter = match self.next() {
            None => return self.error("the text ends inside an escape"),
            Some('n') => '\n',
            Some('t') => '\t',
            Some('r') => '\r',
            Some('s') => ' ',
            Some('b') => '\u{8}',
            Some('d') => '\u{7f}',
            Some('e') => '\u{1b}',
            Some('f') => '\u{c}',
            Some('v') => '\u{b}',
            Some('x') => return self.parse_hex_escape(),
            Some(other) => other,
        };
        Ok(letter)
    }

    fn parse_hex_escape(&mut self) -> Result<char, TermError> {
        let braces = self.accept("{");
        let digits = self.take_while(if braces { 6 } else { 2 }, |c| c.is_ascii_hexdigit());
        match u32::from_str_radix(digits, 16) {
            Ok(code) if !braces || self.accept("}") => self.character(code),
            _ => self.error("that is no \\x escape"),
        }
    }

    fn character(&self, code: u32) -> Result<char, TermError> {
        char::try_from(code).or_else(|_| self.error("that is no character"))
    }

    fn parse_char_literal(&mut self) -> Result<Term, TermError> {
        self.next();
        let letter = match self.next() {
            Some('\\') => self.parse_escape()?,
            Some(letter) => letter,
            None => return self.error("a character is missing behind $"),
        };
        Ok(Term::Integer(i64::from(u32::from(letter))))
    }

    /// Consumes digits with an optional sign. Returns false if there is no digit.
    fn accept_integer(&mut self) -> bool {
        self.take_while(1, |c| matches!(c, '+' | '-'));
        !self.take_while(usize::MAX, |c| c.is_ascii_digit()).is_empty()
    }

    fn parse_number(&mut self) -> Result<Term, TermError> {
        let start = self.consumed().len();
        if !self.accept_integer() {
            return self.error("a digit is missing");
        }
        // A full stop before a digit is a decimal point. Otherwise it ends the term.
        let float = matches!(self.rest.as_bytes(), [b'.', b'0'..=b'9', ..]);
        if float {
            self.next();
            self.accept_integer();
            if (self.accept("e") || self.accept("E")) && !self.accept_integer() {
                return self.error("a digit is missing in the exponent");
            }
        }
        let text = &self.consumed()[start..];
        let term = if float { text.parse().ok().map(Term::Float) } else { text.parse().ok().map(Term::Integer) };
        term.map_or_else(|| self.error("the number is too large"), Ok)
    }
}

/// Formats an atom as Erlang prints it: in quotes, unless it is a plain word.
pub fn quote_atom(atom: &str) -> String {
    let mut letters = atom.chars();
    let bare = letters.next().is_some_and(|first| first.is_ascii_lowercase())
        && letters.all(|c| c.is_ascii_alphanumeric() || c == '_' || c == '@');
    if bare { atom.to_owned() } else { format!("'{}'", escape(atom, '\'')) }
}

fn escape(text: &str, quote: char) -> String {
    let mut out = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            '\n' => out.push_str("\\n"),
            '\t' => out.push_str("\\t"),
            '\r' => out.push_str("\\r"),
            '\\' => out.push_str("\\\\"),
            letter if letter == quote => out.extend(['\\', letter]),
            letter if letter.is_control() => out.push_str(&format!("\\x{{{:x}}}", u32::from(letter))),
            letter => out.push(letter),
        }
    }
    out
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Term::Atom(atom) => f.write_str(&quote_atom(atom)),
            Term::Integer(number) => number.fmt(f),
            Term::Float(number) => write!(f, "{number:?}"),
            Term::Text(text) => write!(f, "\"{}\"", escape(text, '"')),
            Term::Binary(bytes) => match std::str::from_utf8(bytes) {
                Ok(text) if text.is_ascii() => write!(f, "<<\"{}\">>", escape(text, '"')),
                Ok(text) => write!(f, "<<\"{}\"/utf8>>", escape(text, '"')),
                Err(_) => write!(f, "<<{}>>", join(bytes)),
            },
            Term::List(parts) => write!(f, "[{}]", join(parts)),
            Term::Tuple(parts) => write!(f, "{{{}}}", join(parts)),
            Term::Map(pairs) => {
                write!(f, "#{{{}}}", join(pairs.iter().map(|(key, value)| format!("{key} => {value}"))))
            }
        }
    }
}

fn join(parts: impl IntoIterator<Item: ToString>) -> String {
    parts.into_iter().map(|part| part.to_string()).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn atom(text: &str) -> Term {
        Term::Atom(text.to_owned())
    }

    #[test]
    fn access_rules_are_parsed() {
        let text = "%% rules\n{allow, {user, \"dashboard\"}, subscribe, [\"$SYS/#\"]}.\n{deny, all, subscribe, [\"$SYS/#\", {eq, \"#\"}]}.\n{allow, all}.";
        let terms = parse(text).unwrap();
        assert_eq!(terms.len(), 3);
        assert_eq!(terms[2], Term::Tuple(vec![atom("allow"), atom("all")]));
        assert_eq!(terms[0].to_string(), "{allow,{user,\"dashboard\"},subscribe,[\"$SYS/#\"]}");
        // Some editors write CRLF.
        assert_eq!(parse(&text.replace('\n', "\r\n")).unwrap(), terms);
    }

    #[test]
    fn every_kind_of_term_is_parsed_and_printed() {
        let cases = [
            ("'emqx@s1.emqx.io'.", "'emqx@s1.emqx.io'"),
            ("emqx@localhost.", "emqx@localhost"),
            ("-12 .", "-12"),
            ("1.5e3.", "1500.0"),
            ("$a.", "97"),
            ("\"a\" \"b\\n\".", "\"ab\\n\""),
            ("<<\"ab\">>.", "<<\"ab\">>"),
            ("<<\"\u{e9}\"/utf8>>.", "<<\"\u{e9}\"/utf8>>"),
            ("<<1, 255>>.", "<<1,255>>"),
            ("[].", "[]"),
            ("{ }.", "{}"),
            ("#{ a => 1 , \"b\" => [c] }.", "#{a => 1,\"b\" => [c]}"),
            ("'it\\'s'.", "'it\\'s'"),
            ("\"\\x{1F600}\\x41\\101\".", "\"\u{1F600}AA\""),
        ];
        for (text, printed) in cases {
            let terms = parse(text).unwrap_or_else(|error| panic!("{text}: {error}"));
            assert_eq!(terms.len(), 1, "{text}");
            assert_eq!(terms[0].to_string(), printed);
        }
    }

    #[test]
    fn a_syntax_error_has_a_place() {
        for text in [
            "{a",
            "a",
            "{a,}.",
            "[a b].",
            "Var.",
            "\"x",
            "<<256>>.",
            "99999999999999999999.",
            "#{a}.",
            "$",
            "'\\",
            "1.5e.",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
        let error = parse("{a,\n  ?}.").unwrap_err();
        assert_eq!((error.line, error.column), (2, 3));
        let deep = "[".repeat(100_000);
        assert!(parse(&deep).unwrap_err().what.contains("deeply"));
    }

    #[test]
    fn random_text_causes_no_panic() {
        let alphabet = "{}[]<>#=,.%'\"\\x$a1-+ \n\u{e9}e";
        let letters: Vec<char> = alphabet.chars().collect();
        let mut state = 7_u64;
        for _ in 0..20_000 {
            let mut text = String::new();
            for _ in 0..12 {
                state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                text.push(letters[(state >> 33) as usize % letters.len()]);
            }
            let _ = parse(&text);
        }
    }
}
