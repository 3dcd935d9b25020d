//! Splits a statement into tokens.

const KEYWORDS: [&str; 18] = [
    "SELECT", "FOREACH", "DO", "INCASE", "FROM", "WHERE", "AS", "CASE", "WHEN", "THEN", "ELSE", "END", "IF", "ELSIF",
    "AND", "OR", "NOT", "IN",
];
/// Operators and punctuation. A longer symbol such as `<=` must be listed before its prefix `<`.
const SYMBOLS: [&str; 19] =
    ["=~", "~=", "!=", "<>", "<=", ">=", "=", "<", ">", "+", "-", "*", "/", "(", ")", "[", "]", ",", "."];

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Token<'s> {
    /// A token with a fixed text: an operator, punctuation, or a keyword in its canonical letter case.
    Fixed(&'static str),
    /// An identifier, either bare or in double quotes. The quotes are removed.
    Name(&'s str),
    /// A string literal, without its single quotes.
    Text(&'s str),
    Integer,
    Decimal,
    Range(i64, i64),
    /// A character that starts no token, or an unclosed quote. The parser reports it together with the expected token.
    Invalid,
    End,
}

/// A token with its offset and its text in the statement.
#[derive(Clone, Copy)]
pub(super) struct Lexeme<'s> {
    pub token: Token<'s>,
    pub at: usize,
    pub text: &'s str,
}

/// Splits a statement into tokens. The last token is always `End` or `Invalid`.
pub(super) fn tokenize(sql: &str) -> Vec<Lexeme<'_>> {
    let blanks = [' ', '\t', '\r', '\n'];
    let sql = sql.trim_end_matches(blanks);
    // A `--` comment must end with a newline, so `2--3` on the last line is a subtraction.
    let last_line = sql.rfind('\n').unwrap_or(0);
    let (mut lexemes, mut rest) = (Vec::new(), sql);
    loop {
        rest = rest.trim_start_matches(blanks);
        let at = sql.len() - rest.len();
        if rest.starts_with("--") && at < last_line {
            rest = rest.trim_start_matches(|it| it != '\n');
            continue;
        }
        let (token, length) = first_token(rest);
        lexemes.push(Lexeme { token, at, text: &rest[..length] });
        if matches!(token, Token::End | Token::Invalid) {
            return lexemes;
        }
        rest = &rest[length..];
    }
}

/// Returns the first token and its length.
fn first_token(text: &str) -> (Token<'_>, usize) {
    let Some(first) = text.chars().next() else { return (Token::End, 0) };
    let symbol = || SYMBOLS.into_iter().find(|it| text.starts_with(it)).map(|it| (Token::Fixed(it), it.len()));
    let found = match first {
        '\'' => quoted_prefix(text, first).map(|all| (Token::Text(all.trim_matches(first)), all.len())),
        '"' => quoted_prefix(text, first).map(|all| (Token::Name(all.trim_matches(first)), all.len())),
        'a'..='z' | 'A'..='Z' => Some(lex_name_or_keyword(text)),
        '0'..='9' => Some(lex_number(text)),
        _ => lex_range(text).or_else(symbol),
    };
    found.unwrap_or((Token::Invalid, first.len_utf8()))
}

/// Returns the quoted string at the start of `text`, including its quotes. A doubled quote does not end the string.
fn quoted_prefix(text: &str, quote: char) -> Option<&str> {
    let mut end = 0;
    while text[end..].starts_with(quote) {
        end += text[end + 1..].find(quote)? + 2;
    }
    Some(&text[..end])
}

fn lex_name_or_keyword(text: &str) -> (Token<'_>, usize) {
    let length = text.bytes().take_while(|it| it.is_ascii_alphanumeric() || b"_$@~".contains(it)).count();
    let token = match &text[..length] {
        "div" => Token::Fixed("div"),
        word => KEYWORDS.into_iter().find(|it| it.eq_ignore_ascii_case(word)).map_or(Token::Name(word), Token::Fixed),
    };
    (token, length)
}

fn lex_number(text: &str) -> (Token<'_>, usize) {
    let rest = skip_digits(text).unwrap_or(text);
    let Some(rest) = rest.strip_prefix('.').and_then(skip_digits) else {
        return (Token::Integer, text.len() - rest.len());
    };
    let rest = rest.strip_prefix(['e', 'E']).and_then(parse_signed_integer).map_or(rest, |(_, rest)| rest);
    (Token::Decimal, text.len() - rest.len())
}

/// Reads a range such as `[1..5]`, which must not contain white space.
fn lex_range(text: &str) -> Option<(Token<'_>, usize)> {
    let (first, rest) = parse_signed_integer(text.strip_prefix('[')?)?;
    let (last, rest) = parse_signed_integer(rest.strip_prefix("..")?)?;
    Some((Token::Range(first, last), text.len() - rest.strip_prefix(']')?.len()))
}

fn parse_signed_integer(text: &str) -> Option<(i64, &str)> {
    let rest = skip_digits(text.strip_prefix(['+', '-']).unwrap_or(text))?;
    Some((text[..text.len() - rest.len()].parse().ok()?, rest))
}

fn skip_digits(text: &str) -> Option<&str> {
    Some(text.trim_start_matches(|it: char| it.is_ascii_digit())).filter(|rest| rest.len() < text.len())
}
