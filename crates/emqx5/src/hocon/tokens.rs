//! Splits HOCON into tokens. The longest match wins, so `10s` is a text and `10x` a number followed by a word.

/// A token and the number of its first line.
pub(super) type Located = (Token, u32);

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Token {
    /// One of `{ } [ ] , =`. A colon counts as `=`.
    Mark(char),
    Null,
    Bool(bool),
    Number(String),
    /// A word without quotes. As a key, it is split at its dots.
    Word(String),
    Text(String),
    /// `${a.b}`, or `${?a.b}`.
    Reference {
        path: String,
        is_optional: bool,
    },
    Include,
    /// `required("file")`.
    Required(String),
}

const UNITS: [&str; 19] =
    ["ms", "MS", "kb", "KB", "mb", "MB", "gb", "GB", "d", "D", "h", "H", "m", "M", "s", "S", "b", "B", "%"];
const LONG_QUOTE: &str = "\"\"\"";
pub(super) const TOO_MANY: &str = "the configuration has more than 500,000 words, values and punctuation marks";
pub(super) const NEEDS_QUOTES: &str = "a value with this character or in this form needs double quotes";

/// Returns the tokens of a text, or the line and the cause of the first error. More than `most` tokens are an error.
pub(super) fn split(text: &str, most: usize) -> Result<Vec<Located>, (u32, &'static str)> {
    let (mut tokens, mut rest, mut line) = (Vec::new(), text, 1_u32);
    while !rest.is_empty() {
        let (token, length) = read_token(rest).map_err(|why| (line, why))?;
        tokens.extend(token.map(|token| (token, line)));
        if tokens.len() > most {
            return Err((line, TOO_MANY));
        }
        let (read, behind) = rest.split_at(length);
        for byte in read.as_bytes() {
            line = line.saturating_add(u32::from(*byte == b'\n'));
        }
        rest = behind;
    }
    Ok(tokens)
}

/// Returns the first token and its length. Blanks and comments have a length, but are no token.
fn read_token(text: &str) -> Result<(Option<Token>, usize), &'static str> {
    let first = text.chars().next().unwrap_or(' ');
    let (token, length) = match first {
        _ if first.is_whitespace() => return Ok((None, text.len() - text.trim_start().len())),
        _ if first == '#' || text.starts_with("//") => {
            return Ok((None, text.find(['\n', '\r']).unwrap_or(text.len())));
        }
        '{' | '}' | '[' | ']' | ',' | '=' => (Token::Mark(first), 1),
        ':' => (Token::Mark('='), 1),
        '"' if text.starts_with(LONG_QUOTE) => read_long_text(text)?,
        '"' => read_quoted(text).map(|(text, length)| (Token::Text(text), length))?,
        '$' => read_reference(text).ok_or(NEEDS_QUOTES)?,
        _ if first.is_ascii_alphabetic() => read_word(text)?,
        '\'' | '\u{201c}' | '\u{201d}' => return Err("only straight double quotes enclose a text"),
        _ => read_number(text).ok_or(NEEDS_QUOTES)?,
    };
    Ok((Some(token), length))
}

/// Returns the length of the word without quotes at the start of a text, or 0.
pub(super) fn word_length(text: &str) -> usize {
    let end = text.find(|it: char| !it.is_ascii_alphanumeric() && !"_.@%-|".contains(it)).unwrap_or(text.len());
    if text.starts_with(|it: char| it.is_ascii_alphabetic()) { end } else { 0 }
}

fn read_word(text: &str) -> Result<(Token, usize), &'static str> {
    const REQUIRED: &str = "required(";
    if let Some(rest) = text.strip_prefix(REQUIRED).filter(|rest| rest.starts_with('"')) {
        let (file, length) = read_quoted(rest)?;
        let is_closed = rest[length..].starts_with(')');
        return is_closed.then_some((Token::Required(file), REQUIRED.len() + length + 1)).ok_or("a ) is missing");
    }
    let word = &text[..word_length(text)];
    let token = match word {
        "null" => Token::Null,
        "true" | "false" => Token::Bool(word == "true"),
        "include" => Token::Include,
        _ => Token::Word(word.to_owned()),
    };
    Ok((token, word.len()))
}

fn read_reference(text: &str) -> Option<(Token, usize)> {
    let inside = text.strip_prefix("${")?;
    let name = inside.strip_prefix('?').unwrap_or(inside);
    let (path, rest) = name.split_at(word_length(name));
    let token = Token::Reference { path: path.to_owned(), is_optional: name.len() < inside.len() };
    (!path.is_empty() && rest.starts_with('}')).then(|| (token, text.len() - rest.len() + 1))
}

fn read_number(text: &str) -> Option<(Token, usize)> {
    let digits_end = |from: usize| from + text[from..].bytes().take_while(u8::is_ascii_digit).count();
    let sign = usize::from(text.starts_with(['+', '-']));
    let whole = digits_end(sign);
    let minus = if text.starts_with('-') { "-" } else { "" };
    let digits = Some(text[sign..whole].trim_start_matches('0')).filter(|it| !it.is_empty()).unwrap_or("0");
    if text[whole..].starts_with('.') && digits_end(whole + 1) > whole + 1 {
        let mut end = digits_end(whole + 1);
        if text[end..].starts_with(['e', 'E']) {
            let start = end + 1 + usize::from(text[end + 1..].starts_with(['+', '-']));
            end = Some(digits_end(start)).filter(|it| *it > start).unwrap_or(end);
        }
        return Some((Token::Number(format!("{minus}{digits}{}", &text[whole..end])), end));
    }
    let may_have_unit = sign == 0 && matches!(text.as_bytes().get(whole), Some(b'%' | b'A'..=b'Z' | b'a'..=b'z'));
    let units: &[&str] = if may_have_unit { &UNITS } else { &[] };
    match units.iter().find(|unit| text[whole..].starts_with(**unit)) {
        _ if whole == sign => None,
        Some(unit) => Some((Token::Text(text[..whole + unit.len()].to_owned()), whole + unit.len())),
        None => Some((Token::Number(format!("{minus}{digits}")), whole)),
    }
}

/// Reads a text in double quotes. A backslash before an unknown letter stays, as regular expressions rely on that.
fn read_quoted(text: &str) -> Result<(String, usize), &'static str> {
    let (mut read, mut rest) = (String::new(), &text[1..]);
    loop {
        let at = rest.find(['"', '\\', '\n']).filter(|at| !rest[*at..].starts_with('\n'));
        let (plain, special) = rest.split_at(at.ok_or("a closing quote is missing in this line")?);
        read.push_str(plain);
        if special.starts_with('"') {
            return Ok((read, text.len() - special.len() + 1));
        }
        let (letter, length) = match special.as_bytes().get(1) {
            Some(b'"') => ('"', 2),
            Some(b'\\') => ('\\', 2),
            Some(b'n') => ('\n', 2),
            Some(b't') => ('\t', 2),
            Some(b'r') => ('\r', 2),
            Some(b'b') => ('\u{8}', 2),
            Some(b'f') => ('\u{c}', 2),
            _ => ('\\', 1),
        };
        read.push(letter);
        rest = &special[length..];
    }
}

fn read_long_text(text: &str) -> Result<(Token, usize), &'static str> {
    let (inside, _) = text[LONG_QUOTE.len()..].split_once(LONG_QUOTE).ok_or("three closing quotes are missing")?;
    let read = inside.strip_prefix("~\n").map_or_else(|| inside.to_owned(), remove_indentation);
    Ok((Token::Text(read), inside.len() + 2 * LONG_QUOTE.len()))
}

fn remove_indentation(text: &str) -> String {
    let text = text.strip_suffix('~').unwrap_or(text);
    let indentation = |line: &str| line.len() - line.trim_start_matches(' ').len();
    // The closing quotes may be indented less than the text.
    let counted = text.trim_end_matches(' ').split('\n').filter(|line| !line.is_empty());
    let common = counted.map(indentation).min().unwrap_or(0);
    text.split('\n').map(|line| &line[common.min(indentation(line))..]).collect::<Vec<_>>().join("\n")
}
