//! Turns an SQL template into a statement with parameters. The server parses the statement; this file only knows where a value can stand,
//! and whether an `INSERT` can have many rows.

use std::ops::RangeInclusive;

use connectors::sql::{PARAMETERS_MAX, Statement};

use super::lexer::{Dialect, Kind, Token, tokens};

/// Other statements take no parameters, or would change the session or the transaction of a batch.
const VERBS: &[&str] =
    &["INSERT", "UPDATE", "DELETE", "REPLACE", "UPSERT", "MERGE", "CALL", "SELECT", "WITH"];
/// Types that stand before a string, as in `interval '5 seconds'`.
const LITERAL_TYPES: &[&str] =
    &["date", "time", "timestamp", "timestamptz", "interval", "json", "jsonb", "uuid"];

/// The place of a parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    Bare,
    Quoted,
    /// Beside an arithmetic operator.
    Operand,
}

pub(super) struct Parsed {
    /// The text of a [`Statement`].
    pub statement: String,
    /// The template of each parameter.
    pub parameters: Vec<(String, Place)>,
}

struct Syntax<'a> {
    tokens: Vec<Token<'a>>,
    dialect: Dialect,
}

pub(super) fn parse(sql: &str, dialect: Dialect) -> Result<Parsed, String> {
    if sql.contains([Statement::PARAMETER, Statement::ROW]) {
        return Err("the statement has a control character".into());
    }
    let mut syntax = Syntax { tokens: tokens(sql, dialect)?, dialect };
    while syntax.tokens.pop_if(|token| token.is(&[";"])).is_some() {}
    syntax.check()?;
    let parameters: Vec<_> = (0..syntax.tokens.len()).filter_map(|at| syntax.parameter(at)).collect();
    if parameters.len() > PARAMETERS_MAX {
        return Err(format!("the statement has more than {PARAMETERS_MAX} placeholders"));
    }
    let statement = match (dialect, syntax.row()) {
        (Dialect::ClickHouse, None) => return Err("the statement must be INSERT INTO … VALUES (…)".into()),
        (Dialect::ClickHouse, Some(row)) => {
            syntax.json_each_row(&row).unwrap_or_else(|| syntax.statement(Some(row)))
        }
        (_, row) => syntax.statement(row),
    };
    Ok(Parsed { statement, parameters })
}

impl Syntax<'_> {
    /// Returns the token at a distance from another one.
    fn near(&self, at: usize, distance: isize) -> Option<&Token<'_>> {
        self.tokens.get(at.checked_add_signed(distance)?)
    }

    fn is(&self, at: usize, distance: isize, texts: &[&str]) -> bool {
        self.near(at, distance).is_some_and(|token| token.is(texts))
    }

    fn check(&self) -> Result<(), String> {
        if !self.is(0, 0, VERBS) {
            return Err(format!("the statement must begin with one of {}", VERBS.join(", ")));
        }
        let source = self.source().unwrap_or(0);
        for (at, token @ Token { text, .. }) in self.tokens.iter().enumerate() {
            let is_name = match token.kind {
                Kind::Symbol if *text == ";" => {
                    return Err("there must be only one statement; use an action for each".into());
                }
                Kind::QuotedName | Kind::Hint => text.contains("${"),
                _ => token.is_parameter() && (at < source || self.is_place_of_name(at)),
            };
            if is_name {
                return Err(format!("{text} stands for a name, but only values can come from placeholders"));
            }
            if token.is_parameter() && self.is_joined(at) {
                return Err(format!(
                    "{text} is a part of a name or a value; only a value in quotes can have parts, as in 'dev-${{clientid}}'"
                ));
            }
        }
        Ok(())
    }

    fn is_place_of_name(&self, at: usize) -> bool {
        let is_outside = self.tokens[at].depth == 0;
        self.is(at, -1, &["INTO", "UPDATE", "JOIN", "CALL", "SET", "AS", "."])
            || self.is(at, 1, &["(", "."])
            || (is_outside && self.is(at, -1, &["FROM"]) && !self.is(at, -2, &["DISTINCT"]))
            || (is_outside && self.is(at, -1, &[","]) && self.is(at, 1, &["="]))
    }

    /// True if the token touches a word or another value.
    fn is_joined(&self, at: usize) -> bool {
        let touch =
            |pair: &[Token]| !pair[1].is_spaced && pair.iter().all(|token| token.kind != Kind::Symbol);
        match self.tokens[at].kind {
            Kind::Placeholder => self.tokens[at - 1..].windows(2).take(2).any(touch),
            // Strings of bits and of hexadecimal digits.
            _ => self.is(at, -1, &["b", "x"]),
        }
    }

    fn parameter(&self, at: usize) -> Option<(String, Place)> {
        let (template, place) = match &self.tokens[at].kind {
            Kind::Placeholder => (self.tokens[at].text, Place::Bare),
            Kind::Template(content) => (content.as_str(), Place::Quoted),
            _ => return None,
        };
        Some((template.to_owned(), if self.is_operand(at) { Place::Operand } else { place }))
    }

    /// True if the value has to be a number. `+`, `-` and `%` also apply to times, documents and texts.
    fn is_operand(&self, at: usize) -> bool {
        let is_number = |token: &Token| {
            token.kind == Kind::Placeholder || token.text.starts_with(|it: char| it.is_ascii_digit())
        };
        let has_operator = |side: isize| {
            self.is(at, side, &["*", "/", "DIV"])
                || (self.is(at, side, &["+", "-", "%"])
                    && self.near(at, 2 * side).is_some_and(is_number)
                    && !self.is(at, 3, &[":"]))
        };
        (has_operator(-1) || has_operator(1)) && !self.is(at, 1, &[":"])
    }

    /// Returns the position of the word behind the table and the columns of an `INSERT`.
    fn source(&self) -> Option<usize> {
        let is_source = |at: &usize| {
            self.is(*at, 0, &["SELECT", "WITH"])
                || (self.is(*at, 0, &["VALUES", "VALUE", "SET"])
                    && self.tokens[*at].depth == 0
                    && !self.is(*at, -1, &["INTO", "."]))
        };
        (0..self.tokens.len()).find(is_source).filter(|_| self.is(0, 0, &["INSERT", "REPLACE"]))
    }

    /// Returns the rows of an `INSERT`, if repeating them has the same effect as repeating the statement.
    fn row(&self) -> Option<RangeInclusive<usize>> {
        let start = 1 + self
            .source()
            .filter(|at| self.is(*at, 0, &["VALUES", "VALUE"]) && self.is(*at, 1, &["("]))?;
        let length = self.tokens[start..]
            .iter()
            .take_while(|token| token.depth > 0 || token.is(&["(", ")", ","]))
            .count();
        let (row, tail) = self.tokens[start..].split_at(length);
        let has = |tokens: &[Token], word| tokens.iter().any(|token| token.is(&[word]));
        // A subquery would not see the earlier rows of its batch.
        let is_plain = !has(row, "SELECT")
            && !tail.iter().any(Token::is_parameter)
            && tail.first().is_none_or(|token| token.is(&["ON", "AS", "RETURNING"]));
        let can_repeat = match self.dialect {
            // One statement cannot update a row twice.
            Dialect::Postgresql => is_plain && !has(tail, "UPDATE"),
            // A result that is too long to be read must end in a rollback.
            Dialect::Mysql => is_plain && !has(tail, "RETURNING"),
            Dialect::ClickHouse => tail.is_empty(),
        };
        can_repeat.then_some(start..=start + length - 1)
    }

    fn statement(&self, row: Option<RangeInclusive<usize>>) -> String {
        let last = self.tokens.len() - 1;
        let Some((start, end)) = row.map(RangeInclusive::into_inner) else { return self.text(0..=last) };
        [0..=start - 1, start..=end, end + 1..=last]
            .map(|part| self.text(part))
            .join(&Statement::ROW.to_string())
    }

    fn text(&self, part: RangeInclusive<usize>) -> String {
        let (mut text, mark) = (String::new(), Statement::PARAMETER);
        for at in part {
            let token = &self.tokens[at];
            // A parameter has no quotes that separate it from a word.
            let is_spaced = token.is_spaced
                || (token.kind != Kind::Symbol
                    && self.near(at, -1).is_some_and(|before| {
                        before.kind != Kind::Symbol && (before.is_parameter() || token.is_parameter())
                    }));
            if at > 0 && is_spaced && !text.ends_with(' ') {
                text.push(' ');
            }
            match self.literal_type(at) {
                Some(name) => text += &format!("CAST({mark} AS {name})"),
                None if self.literal_type(at + 1).is_some() => {}
                None if !token.is_parameter() => text += token.text,
                // The server would take the type of the other operand, and a timestamp does not fit the `integer` of `/ 1000`.
                None if self.dialect == Dialect::Postgresql && self.is_operand(at) => {
                    text += &format!("{mark}::numeric")
                }
                None => text.push(mark),
            }
        }
        text
    }

    /// Returns the type before a string with placeholders. PostgreSQL takes no parameter there.
    fn literal_type(&self, at: usize) -> Option<&str> {
        let is_string =
            self.dialect == Dialect::Postgresql && matches!(self.tokens.get(at)?.kind, Kind::Template(_));
        self.near(at, -1).filter(|before| is_string && before.is(LITERAL_TYPES)).map(|before| before.text)
    }

    /// Returns the statement in ClickHouse's format `JSONEachRow`, if it names its columns and has only a parameter for each.
    fn json_each_row(&self, row: &RangeInclusive<usize>) -> Option<String> {
        let (head, values) = (&self.tokens[..row.start() - 1], &self.tokens[row.clone()]);
        let columns = &head[head.len().checked_sub(values.len())?..];
        let mut members = Vec::new();
        for (column, value) in columns.iter().zip(values) {
            let name = column.text.trim_matches(['`', '"']);
            match column.kind {
                Kind::Symbol if column.text == value.text => {}
                Kind::Word | Kind::QuotedName if value.is_parameter() && !name.contains(['`', '"', '\\']) => {
                    members.push(format!("\"{name}\":{}", Statement::PARAMETER));
                }
                _ => return None,
            }
        }
        Some(format!(
            "{} FORMAT JSONEachRow\n{mark}{{{}}}{mark}",
            self.text(0..=head.len() - 1),
            members.join(","),
            mark = Statement::ROW
        ))
    }
}
