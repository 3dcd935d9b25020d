//! Splits an SQL template into tokens, just well enough to find the position of each placeholder.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Dialect {
    Postgresql,
    Mysql,
    ClickHouse,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum TokenKind {
    /// A keyword, a name or digits.
    Word,
    QuotedName,
    /// A string without placeholders.
    Constant,
    /// A string with placeholders: its content, without quotes and escapes.
    Template(String),
    Placeholder,
    /// A comment that the server interprets, such as a MySQL optimizer hint.
    Hint,
    /// Any other character.
    Symbol,
}

#[derive(Clone, Debug)]
pub(super) struct Token<'a> {
    pub kind: TokenKind,
    pub text: &'a str,
    /// Whether white space or a comment precedes the token.
    pub is_spaced: bool,
    /// The number of brackets that enclose the token.
    pub depth: usize,
}

impl Token<'_> {
    pub fn is_any_of(&self, texts: &[&str]) -> bool {
        texts.iter().any(|text| self.text.eq_ignore_ascii_case(text))
    }

    pub fn is_parameter(&self) -> bool {
        matches!(self.kind, TokenKind::Placeholder | TokenKind::Template(_))
    }
}

/// Returns the tokens without comments.
pub(super) fn tokenize(mut rest: &str, dialect: Dialect) -> Result<Vec<Token<'_>>, String> {
    let (mut tokens, mut depth) = (Vec::new(), 0_usize);
    loop {
        let start = skip_comments(rest, dialect)?;
        let Some(first) = start.chars().next() else {
            return if depth == 0 { Ok(tokens) } else { Err("a bracket is not closed".into()) };
        };
        let (kind, length) = first_token(first, start, dialect)?;
        depth =
            depth.checked_sub(matches!(first, ')' | ']').into()).ok_or("a bracket is closed, but was not opened")?;
        tokens.push(Token { kind, text: &start[..length], is_spaced: start.len() < rest.len(), depth });
        depth += usize::from(matches!(first, '(' | '['));
        rest = &start[length..];
    }
}

fn skip_comments(mut text: &str, dialect: Dialect) -> Result<&str, String> {
    loop {
        text = text.trim_start();
        text = match (text.as_bytes(), dialect) {
            ([b'-', b'-', b'!'..=u8::MAX, ..] | [b'/', b'*', b'!' | b'+', ..], Dialect::Mysql) => {
                return Ok(text);
            }
            ([b'-', b'-', ..], _) | ([b'#', ..], Dialect::Mysql | Dialect::ClickHouse) => {
                text.split_once('\n').map_or("", |(_, rest)| rest)
            }
            ([b'/', b'*', ..], _) => &text[comment_length(text, dialect)?..],
            _ => return Ok(text),
        };
    }
}

/// Returns the length of the block comment at the start of `text`. Comments can be nested, except in MySQL.
fn comment_length(text: &str, dialect: Dialect) -> Result<usize, String> {
    let (mut at, mut depth) = (2, 1);
    while depth > 0 {
        (at, depth) = match text.as_bytes()[at..] {
            [] => return Err("a comment is not closed".into()),
            [b'*', b'/', ..] => (at + 2, depth - 1),
            [b'/', b'*', ..] if dialect != Dialect::Mysql => (at + 2, depth + 1),
            _ => (at + 1, depth),
        };
    }
    Ok(at)
}

/// Returns the kind and the length of the token at the start of a text.
fn first_token(first: char, text: &str, dialect: Dialect) -> Result<(TokenKind, usize), String> {
    let escapes = (dialect != Dialect::Postgresql).then_some(dialect);
    Ok(match (text.as_bytes(), dialect) {
        ([b'$', b'{', ..], _) => {
            let end = text.find(['}', '\n']).filter(|end| text[*end..].starts_with('}'));
            (TokenKind::Placeholder, end.ok_or("a placeholder is not closed")? + 1)
        }
        ([b'$', b'0'..=b'9', ..], Dialect::Postgresql) | ([b'?', ..], Dialect::Mysql) => {
            return Err("write a placeholder such as ${clientid} instead of $1 or ?".into());
        }
        ([b'$', ..], Dialect::Postgresql | Dialect::ClickHouse) => {
            dollar_string(text).ok_or("a string in dollar signs is not closed")?
        }
        ([b'\'', ..], _) | ([b'"', ..], Dialect::Mysql) => lex_quoted_string(text, 0, escapes)?,
        ([b'e' | b'E', b'\'', ..], Dialect::Postgresql) => lex_quoted_string(text, 1, Some(dialect))?,
        ([b'n' | b'N', b'\'', ..], _) => lex_quoted_string(text, 1, escapes)?,
        ([b'"' | b'`', ..], _) => {
            (TokenKind::QuotedName, lex_quoted_string(text, 0, escapes.filter(|it| *it == Dialect::ClickHouse))?.1)
        }
        ([b'/', b'*', ..], _) => (TokenKind::Hint, comment_length(text, dialect)?),
        _ if is_word_character(first) => {
            let ends =
                |(at, it): &(usize, char)| !(is_word_character(*it) || *it == '$') || text[*at..].starts_with("${");
            (TokenKind::Word, text.char_indices().find(ends).map_or(text.len(), |(at, _)| at))
        }
        _ => (TokenKind::Symbol, first.len_utf8()),
    })
}

fn is_word_character(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_'
}

/// Reads a dollar-quoted string: `$tag$ … $tag$`.
fn dollar_string(text: &str) -> Option<(TokenKind, usize)> {
    let tag_end = 1 + text[1..].find(|it| !is_word_character(it))?;
    let quote = text.get(..=tag_end).filter(|quote| quote.ends_with('$'))?;
    let (content, _) = text[quote.len()..].split_once(quote)?;
    let kind = if content.contains("${") { TokenKind::Template(content.into()) } else { TokenKind::Constant };
    Some((kind, content.len() + 2 * quote.len()))
}

/// Reads the string whose opening quote is at `start`. `escapes` is the dialect if backslash escapes apply, and else `None`.
fn lex_quoted_string(text: &str, start: usize, escapes: Option<Dialect>) -> Result<(TokenKind, usize), String> {
    let mut letters = text[start..].chars();
    let (quote, mut content, mut unknown) = (letters.next(), String::new(), None);
    let unclosed = "a quote is not closed";
    loop {
        match letters.next().ok_or(unclosed)? {
            '\\' if escapes.is_some() => match letters.next().ok_or(unclosed)? {
                'n' => content.push('\n'),
                'r' => content.push('\r'),
                't' => content.push('\t'),
                same @ ('\\' | '\'' | '"') => content.push(same),
                wildcard @ ('%' | '_') if escapes != Some(Dialect::Postgresql) => content.extend(['\\', wildcard]),
                other => unknown = Some(other),
            },
            letter if Some(letter) != quote => content.push(letter),
            letter if letters.as_str().starts_with(letter) => content.extend(letters.next()),
            _ => break,
        }
    }
    let length = text.len() - letters.as_str().len();
    match unknown {
        _ if !text[..length].contains("${") => Ok((TokenKind::Constant, length)),
        Some(letter) => Err(format!("a string with a placeholder cannot have the escape \\{letter}")),
        None => Ok((TokenKind::Template(content), length)),
    }
}
