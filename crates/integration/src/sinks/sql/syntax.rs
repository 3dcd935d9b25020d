//! Turns an SQL template into a statement with parameters. The server parses the statement; this file only knows where a
//! value is allowed, and whether an `INSERT` can have many rows.

use std::ops::RangeInclusive;

use connectors::sql::{PARAMETERS_MAX, Statement};

use super::lexer::{Dialect, Token, TokenKind, tokenize};

/// The allowed first keywords. Other statements take no parameters, or would change the session or transaction of a batch.
const VERBS: &[&str] = &["INSERT", "UPDATE", "DELETE", "REPLACE", "UPSERT", "MERGE", "CALL", "SELECT", "WITH"];
/// Type names that can precede a string literal, as in `interval '5 seconds'`.
const LITERAL_TYPES: &[&str] = &["date", "time", "timestamp", "timestamptz", "interval", "json", "jsonb", "uuid"];

/// The syntactic position of a parameter in an SQL statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ParameterPosition {
    Bare,
    Quoted,
    /// Next to an arithmetic operator.
    Operand,
}

pub(super) struct ParsedSql {
    /// The text of a [`Statement`].
    pub statement: String,
    /// The template of each parameter.
    pub parameters: Vec<(String, ParameterPosition)>,
}

struct SqlTokens<'a> {
    tokens: Vec<Token<'a>>,
    dialect: Dialect,
}

pub(super) fn parse(sql: &str, dialect: Dialect) -> Result<ParsedSql, String> {
    if sql.contains([Statement::PARAMETER, Statement::ROW]) {
        return Err("the statement has a control character".into());
    }
    let mut syntax = SqlTokens { tokens: tokenize(sql, dialect)?, dialect };
    while syntax.tokens.pop_if(|token| token.is_any_of(&[";"])).is_some() {}
    syntax.check()?;
    let parameters: Vec<_> = (0..syntax.tokens.len()).filter_map(|at| syntax.parameter_at(at)).collect();
    if parameters.len() > PARAMETERS_MAX {
        return Err(format!("the statement has more than {PARAMETERS_MAX} placeholders"));
    }
    let statement = match (dialect, syntax.repeatable_row_range()) {
        (Dialect::ClickHouse, None) => return Err("the statement must be INSERT INTO … VALUES (…)".into()),
        (Dialect::ClickHouse, Some(row)) => {
            syntax.json_each_row(&row).unwrap_or_else(|| syntax.build_statement(Some(row)))
        }
        (_, row) => syntax.build_statement(row),
    };
    Ok(ParsedSql { statement, parameters })
}

impl SqlTokens<'_> {
    /// Returns the token at the offset `distance` from index `at`.
    fn token_at_offset(&self, at: usize, distance: isize) -> Option<&Token<'_>> {
        self.tokens.get(at.checked_add_signed(distance)?)
    }

    fn token_is_any_of(&self, at: usize, distance: isize, texts: &[&str]) -> bool {
        self.token_at_offset(at, distance).is_some_and(|token| token.is_any_of(texts))
    }

    fn check(&self) -> Result<(), String> {
        if !self.token_is_any_of(0, 0, VERBS) {
            return Err(format!("the statement must begin with one of {}", VERBS.join(", ")));
        }
        let source = self.insert_source_index().unwrap_or(0);
        for (at, token @ Token { text, .. }) in self.tokens.iter().enumerate() {
            let is_name = match token.kind {
                TokenKind::Symbol if *text == ";" => {
                    return Err("there must be only one statement; use an action for each".into());
                }
                TokenKind::QuotedName | TokenKind::Hint => text.contains("${"),
                _ => token.is_parameter() && (at < source || self.is_identifier_position(at)),
            };
            if is_name {
                return Err(format!("{text} stands for a name, but only values can come from placeholders"));
            }
            if token.is_parameter() && self.touches_adjacent_token(at) {
                return Err(format!(
                    "{text} is a part of a name or a value; only a value in quotes can have parts, as in 'dev-${{clientid}}'"
                ));
            }
        }
        Ok(())
    }

    fn is_identifier_position(&self, at: usize) -> bool {
        let is_outside = self.tokens[at].depth == 0;
        self.token_is_any_of(at, -1, &["INTO", "UPDATE", "JOIN", "CALL", "SET", "AS", "."])
            || self.token_is_any_of(at, 1, &["(", "."])
            || (is_outside && self.token_is_any_of(at, -1, &["FROM"]) && !self.token_is_any_of(at, -2, &["DISTINCT"]))
            || (is_outside && self.token_is_any_of(at, -1, &[","]) && self.token_is_any_of(at, 1, &["="]))
    }

    /// True if the token is directly attached to a word or another value, without a space.
    fn touches_adjacent_token(&self, at: usize) -> bool {
        let touch = |pair: &[Token]| !pair[1].is_spaced && pair.iter().all(|token| token.kind != TokenKind::Symbol);
        match self.tokens[at].kind {
            TokenKind::Placeholder => self.tokens[at - 1..].windows(2).take(2).any(touch),
            // The prefixes of bit strings and hexadecimal strings, as in `x'1F'`.
            _ => self.token_is_any_of(at, -1, &["b", "x"]),
        }
    }

    fn parameter_at(&self, at: usize) -> Option<(String, ParameterPosition)> {
        let (template, place) = match &self.tokens[at].kind {
            TokenKind::Placeholder => (self.tokens[at].text, ParameterPosition::Bare),
            TokenKind::Template(content) => (content.as_str(), ParameterPosition::Quoted),
            _ => return None,
        };
        Some((template.to_owned(), if self.is_operand(at) { ParameterPosition::Operand } else { place }))
    }

    /// True if the parameter must be a number. `+`, `-` and `%` alone do not prove that, as they also apply to times, JSON
    /// and texts.
    fn is_operand(&self, at: usize) -> bool {
        let is_number = |token: &Token| {
            token.kind == TokenKind::Placeholder || token.text.starts_with(|it: char| it.is_ascii_digit())
        };
        let has_operator = |side: isize| {
            self.token_is_any_of(at, side, &["*", "/", "DIV"])
                || (self.token_is_any_of(at, side, &["+", "-", "%"])
                    && self.token_at_offset(at, 2 * side).is_some_and(is_number)
                    && !self.token_is_any_of(at, 3, &[":"]))
        };
        (has_operator(-1) || has_operator(1)) && !self.token_is_any_of(at, 1, &[":"])
    }

    /// Returns the index of the keyword, such as `VALUES` or `SELECT`, that follows the table and columns of an `INSERT`.
    fn insert_source_index(&self) -> Option<usize> {
        let is_source = |at: &usize| {
            self.token_is_any_of(*at, 0, &["SELECT", "WITH"])
                || (self.token_is_any_of(*at, 0, &["VALUES", "VALUE", "SET"])
                    && self.tokens[*at].depth == 0
                    && !self.token_is_any_of(*at, -1, &["INTO", "."]))
        };
        (0..self.tokens.len()).find(is_source).filter(|_| self.token_is_any_of(0, 0, &["INSERT", "REPLACE"]))
    }

    /// Returns the token range of the rows of an `INSERT`, if repeating the rows has the same effect as repeating the
    /// statement.
    fn repeatable_row_range(&self) -> Option<RangeInclusive<usize>> {
        let start = 1 + self
            .insert_source_index()
            .filter(|at| self.token_is_any_of(*at, 0, &["VALUES", "VALUE"]) && self.token_is_any_of(*at, 1, &["("]))?;
        let length = self.tokens[start..]
            .iter()
            .take_while(|token| token.depth > 0 || token.is_any_of(&["(", ")", ","]))
            .count();
        let (row, tail) = self.tokens[start..].split_at(length);
        let has = |tokens: &[Token], word| tokens.iter().any(|token| token.is_any_of(&[word]));
        // A subquery would not see the earlier rows of its batch.
        let is_plain = !has(row, "SELECT")
            && !tail.iter().any(Token::is_parameter)
            && tail.first().is_none_or(|token| token.is_any_of(&["ON", "AS", "RETURNING"]));
        let can_repeat = match self.dialect {
            // One statement cannot update a row twice.
            Dialect::Postgresql => is_plain && !has(tail, "UPDATE"),
            // A statement with `RETURNING` is not batched: if its result is too long to read, the write must be rolled back.
            Dialect::Mysql => is_plain && !has(tail, "RETURNING"),
            Dialect::ClickHouse => tail.is_empty(),
        };
        can_repeat.then_some(start..=start + length - 1)
    }

    fn build_statement(&self, row: Option<RangeInclusive<usize>>) -> String {
        let last = self.tokens.len() - 1;
        let Some((start, end)) = row.map(RangeInclusive::into_inner) else {
            return self.render_tokens(0..=last);
        };
        [0..=start - 1, start..=end, end + 1..=last]
            .map(|part| self.render_tokens(part))
            .join(&Statement::ROW.to_string())
    }

    fn render_tokens(&self, part: RangeInclusive<usize>) -> String {
        let (mut text, mark) = (String::new(), Statement::PARAMETER);
        for at in part {
            let token = &self.tokens[at];
            // A parameter that replaces a quoted string needs a space to separate it from an adjacent word.
            let is_spaced = token.is_spaced
                || (token.kind != TokenKind::Symbol
                    && self.token_at_offset(at, -1).is_some_and(|before| {
                        before.kind != TokenKind::Symbol && (before.is_parameter() || token.is_parameter())
                    }));
            if at > 0 && is_spaced && !text.ends_with(' ') {
                text.push(' ');
            }
            match self.literal_type(at) {
                Some(name) => text += &format!("CAST({mark} AS {name})"),
                None if self.literal_type(at + 1).is_some() => {}
                None if !token.is_parameter() => text += token.text,
                // Without a cast, the server infers the type from the other operand, and a timestamp overflows the `integer`
                // of `/ 1000`.
                None if self.dialect == Dialect::Postgresql && self.is_operand(at) => {
                    text += &format!("{mark}::numeric")
                }
                None => text.push(mark),
            }
        }
        text
    }

    /// Returns the type name that precedes a string with placeholders. PostgreSQL allows no parameter there, so it needs a
    /// cast.
    fn literal_type(&self, at: usize) -> Option<&str> {
        let is_string =
            self.dialect == Dialect::Postgresql && matches!(self.tokens.get(at)?.kind, TokenKind::Template(_));
        self.token_at_offset(at, -1)
            .filter(|before| is_string && before.is_any_of(LITERAL_TYPES))
            .map(|before| before.text)
    }

    /// Returns the statement in ClickHouse's format `JSONEachRow`, if it lists its columns and each value is a plain
    /// parameter.
    fn json_each_row(&self, row: &RangeInclusive<usize>) -> Option<String> {
        let (head, values) = (&self.tokens[..row.start() - 1], &self.tokens[row.clone()]);
        let columns = &head[head.len().checked_sub(values.len())?..];
        let mut members = Vec::new();
        for (column, value) in columns.iter().zip(values) {
            let name = column.text.trim_matches(['`', '"']);
            match column.kind {
                TokenKind::Symbol if column.text == value.text => {}
                TokenKind::Word | TokenKind::QuotedName if value.is_parameter() && !name.contains(['`', '"', '\\']) => {
                    members.push(format!("\"{name}\":{}", Statement::PARAMETER));
                }
                _ => return None,
            }
        }
        Some(format!(
            "{} FORMAT JSONEachRow\n{mark}{{{}}}{mark}",
            self.render_tokens(0..=head.len() - 1),
            members.join(","),
            mark = Statement::ROW
        ))
    }
}
