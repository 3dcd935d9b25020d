//! Recursive descent for clauses, and a Pratt parser for expressions.

use super::lexer::{Lexeme, Token, tokenize};
use super::{
    Case, ExprKind, ExprNode, FIELDS_MAX, Field, ForeachClauses, NESTING_MAX, Path, Query, SQL_BYTES_MAX, Segment,
    SyntaxError,
};
use crate::dialect::Dialect;
use crate::operator::{Arithmetic, Comparison};
use crate::path::PathSegment;
use crate::value::number;

type ParseResult<T> = Result<T, SyntaxError>;

pub(crate) fn parse(sql: &str, dialect: Dialect) -> ParseResult<Query<'_>> {
    if sql.len() > SQL_BYTES_MAX {
        return Err(SyntaxError::new(sql, 0, format!("expected a statement of at most {SQL_BYTES_MAX} bytes")));
    }
    Parser { sql, dialect, lexemes: tokenize(sql), next: 0, depth: 0 }.parse_query()
}

/// Operator precedence levels, from lowest to highest.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
enum Precedence {
    Or,
    And,
    Compare,
    Sum,
    Product,
    Sign,
}

/// The position of an expression in a statement, which decides the forms that the expression may have.
#[derive(Clone, Copy, PartialEq)]
enum ExprPosition {
    /// The expression is a field or an operand. In this position, parentheses may contain only arithmetic.
    Value,
    /// A function argument. Comparisons and `CASE` are allowed as operands here.
    Argument,
    /// A condition. `AND`, `OR`, `NOT` and `IN` are allowed here.
    Condition,
}

impl ExprPosition {
    /// The position that applies to the operands of arithmetic and comparisons inside this expression.
    fn for_operands(self) -> ExprPosition {
        if self == ExprPosition::Condition { ExprPosition::Value } else { self }
    }

    fn precedence_in_parentheses(self) -> Precedence {
        match self {
            ExprPosition::Value => Precedence::Sum,
            ExprPosition::Argument => Precedence::Compare,
            ExprPosition::Condition => Precedence::Or,
        }
    }
}

#[derive(Clone, Copy)]
enum Infix {
    Or,
    And,
    In,
    NotIn,
    Compare(Comparison),
    Arithmetic(Arithmetic),
}

impl Infix {
    fn from_token(token: Token, place: ExprPosition) -> Option<Infix> {
        let Token::Fixed(symbol) = token else { return None };
        match (symbol, place) {
            ("OR", ExprPosition::Condition) => Some(Infix::Or),
            ("AND", ExprPosition::Condition) => Some(Infix::And),
            ("IN", ExprPosition::Condition) => Some(Infix::In),
            ("NOT", ExprPosition::Condition) => Some(Infix::NotIn),
            _ => Comparison::from_symbol(symbol)
                .map(Infix::Compare)
                .or(Arithmetic::from_symbol(symbol).map(Infix::Arithmetic)),
        }
    }

    /// Returns the precedence of the operator, and the minimum precedence inside its right operand.
    fn precedences(self) -> (Precedence, Precedence) {
        match self {
            Infix::Or => (Precedence::Or, Precedence::And),
            Infix::And => (Precedence::And, Precedence::Compare),
            Infix::In | Infix::NotIn | Infix::Compare(_) => (Precedence::Compare, Precedence::Sum),
            Infix::Arithmetic(Arithmetic::Add | Arithmetic::Subtract) => (Precedence::Sum, Precedence::Product),
            Infix::Arithmetic(_) => (Precedence::Product, Precedence::Sign),
        }
    }
}

struct Parser<'s> {
    sql: &'s str,
    dialect: Dialect,
    lexemes: Vec<Lexeme<'s>>,
    /// The index of the next lexeme. No grammar rule consumes the last lexeme, so the index is always valid.
    next: usize,
    depth: usize,
}

impl<'s> Parser<'s> {
    fn parse_query(&mut self) -> ParseResult<Query<'s>> {
        let is_foreach = self.accept("FOREACH");
        if !is_foreach {
            self.expect("SELECT", "SELECT or FOREACH")?;
        }
        let fields = self.parse_fields()?;
        let each = is_foreach.then(|| self.parse_foreach_clauses()).transpose()?;
        let expected = match &each {
            None => "a comma or FROM",
            Some(each) if each.condition.is_some() => "AND, OR or FROM",
            Some(each) if each.fields.is_empty() => "a comma, DO, INCASE or FROM",
            Some(_) => "a comma, INCASE or FROM",
        };
        self.expect("FROM", expected)?;
        let topics = self.comma_separated(Parser::parse_topic)?;
        let condition = self.optional_clause("WHERE", Parser::parse_condition)?;
        match (self.peek().token, &condition) {
            (Token::End, _) => Ok(Query { fields, each, topics, condition }),
            (_, Some(_)) => Err(self.unexpected_token_error("AND, OR or the end")),
            (_, None) => Err(self.unexpected_token_error("a comma, WHERE or the end")),
        }
    }

    fn parse_foreach_clauses(&mut self) -> ParseResult<ForeachClauses<'s>> {
        let fields = self.optional_clause("DO", Parser::parse_fields)?.unwrap_or_default();
        Ok(ForeachClauses { fields, condition: self.optional_clause("INCASE", Parser::parse_condition)? })
    }

    fn parse_topic(&mut self) -> ParseResult<(usize, &'s str)> {
        let (Token::Name(topic) | Token::Text(topic)) = self.peek().token else {
            return Err(self.unexpected_token_error("a topic in quotes"));
        };
        Ok((self.advance().at, topic))
    }

    fn parse_fields(&mut self) -> ParseResult<Vec<Field<'s>>> {
        let fields = self.comma_separated(Parser::parse_field)?;
        if fields.len() > FIELDS_MAX { Err(self.limit_error(FIELDS_MAX, "fields")) } else { Ok(fields) }
    }

    fn parse_field(&mut self) -> ParseResult<Field<'s>> {
        if let Token::Fixed("*") | Token::Name("*") = self.peek().token {
            return Ok(Field::Star { at: self.advance().at });
        }
        let brackets = self.lexemes[self.next..].iter().take_while(|it| it.text == "(").count();
        let node = if self.lexemes[self.next + brackets].token == Token::Fixed("CASE") {
            self.next += brackets;
            let case = self.parse_operand(ExprPosition::Argument)?;
            (0..brackets).try_for_each(|_| self.expect(")", "`)`"))?;
            case
        } else {
            self.parse_value()?
        };
        let has_alias = self.accept("AS")
            || (matches!(self.peek().token, Token::Name(_)) && !matches!(node.kind, ExprKind::Compare(..)));
        Ok(Field::Value { node, alias: has_alias.then(|| self.parse_path("a name")).transpose()? })
    }

    fn parse_condition(&mut self) -> ParseResult<ExprNode<'s>> {
        self.parse_expression(Precedence::Or, ExprPosition::Condition)
    }

    fn parse_value(&mut self) -> ParseResult<ExprNode<'s>> {
        self.parse_expression(Precedence::Compare, ExprPosition::Value)
    }

    fn parse_expression(&mut self, power_min: Precedence, place: ExprPosition) -> ParseResult<ExprNode<'s>> {
        let mut left = self.with_depth_limit(|parser| parser.parse_operand(place))?;
        // Only `AND` and `OR` can follow a boolean expression.
        let mut is_truth =
            place == ExprPosition::Condition && (left.is_logical() || matches!(left.kind, ExprKind::Compare(..)));
        while let Some(infix) = Infix::from_token(self.peek().token, place) {
            let (power, _) = infix.precedences();
            if power < power_min || (is_truth && power >= Precedence::Compare) {
                break;
            }
            self.advance();
            left =
                ExprNode { at: left.at, kind: self.with_depth_limit(|parser| parser.parse_infix(left, infix, place))? };
            is_truth = power <= Precedence::Compare;
        }
        Ok(left)
    }

    fn parse_infix(&mut self, left: ExprNode<'s>, infix: Infix, place: ExprPosition) -> ParseResult<ExprKind<'s>> {
        let (_, power) = infix.precedences();
        Ok(match infix {
            Infix::Or => {
                let mut terms = if let ExprKind::Or(terms) = left.kind { terms } else { vec![left] };
                terms.push(self.parse_expression(power, place)?);
                ExprKind::Or(terms)
            }
            Infix::And => {
                let mut terms = if let ExprKind::And(terms) = left.kind { terms } else { vec![left] };
                terms.push(self.parse_expression(power, place)?);
                ExprKind::And(terms)
            }
            Infix::In => {
                self.expect("(", "`(`")?;
                let values = self.comma_separated(Parser::parse_value)?;
                self.expect(")", "a comma or `)`")?;
                ExprKind::In(left.into(), values)
            }
            Infix::NotIn => {
                self.expect("IN", "IN")?;
                ExprKind::Not(ExprNode { at: left.at, kind: self.parse_infix(left, Infix::In, place)? }.into())
            }
            Infix::Compare(operator) => {
                ExprKind::Compare(operator, [left, self.parse_expression(power, place.for_operands())?].into())
            }
            Infix::Arithmetic(operator) => {
                let (first, mut rest) = if let ExprKind::Arithmetic(first, rest) = left.kind {
                    (first, rest)
                } else {
                    (left.into(), Vec::new())
                };
                rest.push((operator, self.parse_expression(power, place.for_operands())?));
                ExprKind::Arithmetic(first, rest)
            }
        })
    }

    fn parse_operand(&mut self, place: ExprPosition) -> ParseResult<ExprNode<'s>> {
        let at = self.peek().at;
        let kind = if self.accept("(") {
            let inner = self.parse_expression(place.precedence_in_parentheses(), place)?;
            return self.expect(")", "`)`").map(|()| inner);
        } else if self.accept("+") {
            return self.parse_expression(Precedence::Sign, place.for_operands());
        } else if self.accept("-") {
            ExprKind::Negate(self.parse_expression(Precedence::Sign, place.for_operands())?.into())
        } else if place == ExprPosition::Condition && self.accept("NOT") {
            ExprKind::Not(self.parse_expression(Precedence::Compare, place)?.into())
        } else if place == ExprPosition::Argument && self.accept("CASE") {
            self.parse_case()?
        } else {
            let element = self.parse_array_element("an expression")?;
            let name = self.sql[at..self.peek().at].trim_end();
            match element.kind {
                ExprKind::Path(path) if self.accept("(") => {
                    self.parse_call(if path.segments.is_empty() { path.name } else { name })?
                }
                other => other,
            }
        };
        Ok(ExprNode { at, kind })
    }

    fn parse_call(&mut self, name: &'s str) -> ParseResult<ExprKind<'s>> {
        let mut arguments = Vec::new();
        if !self.accept(")") {
            arguments =
                self.comma_separated(|parser| parser.parse_expression(Precedence::Compare, ExprPosition::Argument))?;
            self.expect(")", "a comma or `)`")?;
        }
        Ok(ExprKind::Call(name, arguments))
    }

    fn parse_case(&mut self) -> ParseResult<ExprKind<'s>> {
        let subject = (self.peek().token != Token::Fixed("WHEN")).then(|| self.parse_value()).transpose()?;
        self.expect("WHEN", "WHEN")?;
        let mut branches = Vec::new();
        while branches.is_empty() || self.accept("WHEN") {
            let when = self.parse_condition()?;
            self.expect("THEN", "THEN")?;
            branches.push((when, self.parse_value()?));
        }
        let otherwise = self.optional_clause("ELSE", Parser::parse_value)?;
        self.expect("END", if otherwise.is_some() { "END" } else { "WHEN, ELSE or END" })?;
        Ok(ExprKind::Case(Case { subject, branches, otherwise }.into()))
    }

    /// Reads one of the forms that an array can hold: a constant, a path or an array.
    fn parse_array_element(&mut self, expected: &str) -> ParseResult<ExprNode<'s>> {
        let Lexeme { token, at, text } = self.peek();
        let kind = match token {
            Token::Text(text) => ExprKind::Constant(text.to_owned().into()),
            Token::Integer | Token::Decimal => ExprKind::Constant(
                number::parse_literal(text.as_bytes()).map_err(|_| self.unexpected_token_error("a smaller number"))?,
            ),
            Token::Name(_) if matches!(text, "true" | "false") => ExprKind::Constant((text == "true").into()),
            Token::Range(first, last) => ExprKind::Range(first, last),
            Token::Fixed("[") => return Ok(ExprNode { at, kind: self.with_depth_limit(Parser::parse_array)? }),
            _ => match (self.parse_path(expected)?, self.peek().token) {
                (path, Token::Range(first, last)) => ExprKind::Slice(path, first, last),
                (path, _) => return Ok(ExprNode { at, kind: ExprKind::Path(path) }),
            },
        };
        self.advance();
        Ok(ExprNode { at, kind })
    }

    fn parse_array(&mut self) -> ParseResult<ExprKind<'s>> {
        self.advance();
        let mut items = Vec::new();
        while !self.accept("]") {
            items.push(match self.dialect {
                Dialect::Classic => self.parse_array_element("a column, a constant without a sign or `]`")?,
                Dialect::Extended => self.parse_expression(Precedence::Compare, ExprPosition::Argument)?,
            });
            if self.peek().text != "]" {
                self.expect(",", "a comma or `]`")?;
            }
        }
        Ok(ExprKind::Array(items))
    }

    fn parse_path(&mut self, expected: &str) -> ParseResult<Path<'s>> {
        let Token::Name(name) = self.peek().token else { return Err(self.unexpected_token_error(expected)) };
        self.advance();
        let mut segments = Vec::new();
        while segments.len() <= NESTING_MAX {
            if self.accept(".") {
                segments.push(self.parse_key()?);
            } else if self.accept("[") {
                segments.push(self.with_depth_limit(Parser::parse_index)?);
                self.expect("]", "`]`")?;
            } else {
                return Ok(Path { name, segments });
            }
        }
        Err(self.limit_error(NESTING_MAX, "keys and indices in a path"))
    }

    fn parse_key(&mut self) -> ParseResult<Segment<'s>> {
        let key = match self.peek().token {
            Token::Name(key) | Token::Text(key) => key,
            Token::Integer => self.peek().text,
            _ => {
                return Err(
                    self.unexpected_token_error("a key (in quotes, if it is a keyword or has special characters)")
                );
            }
        };
        self.advance();
        Ok(Segment::Fixed(PathSegment::Key(key.as_bytes().to_vec().into())))
    }

    fn parse_index(&mut self) -> ParseResult<Segment<'s>> {
        let is_negative = self.accept("-");
        let has_sign = is_negative || self.accept("+");
        if self.peek().token != Token::Integer {
            return if has_sign {
                Err(self.unexpected_token_error("an integer"))
            } else {
                self.parse_path("an integer or a name").map(Segment::Variable)
            };
        }
        Ok(Segment::Fixed(match (self.advance().text.parse().unwrap_or(i64::MAX), is_negative) {
            (0, false) => PathSegment::Front,
            (0, true) => PathSegment::Back,
            (index, false) => PathSegment::Index(index),
            (index, true) => PathSegment::Index(-index),
        }))
    }

    fn comma_separated<T>(&mut self, item: fn(&mut Self) -> ParseResult<T>) -> ParseResult<Vec<T>> {
        let mut items = Vec::new();
        while items.is_empty() || self.accept(",") {
            items.push(item(self)?);
        }
        Ok(items)
    }

    fn optional_clause<T>(
        &mut self,
        keyword: &'static str,
        clause: fn(&mut Self) -> ParseResult<T>,
    ) -> ParseResult<Option<T>> {
        self.accept(keyword).then(|| clause(self)).transpose()
    }

    fn with_depth_limit<T>(&mut self, part: impl FnOnce(&mut Self) -> ParseResult<T>) -> ParseResult<T> {
        if self.depth == NESTING_MAX {
            return Err(self.limit_error(NESTING_MAX, "levels of nesting"));
        }
        self.depth += 1;
        let parsed = part(self);
        self.depth -= 1;
        parsed
    }

    fn peek(&self) -> Lexeme<'s> {
        self.lexemes[self.next]
    }

    fn advance(&mut self) -> Lexeme<'s> {
        self.next += 1;
        self.lexemes[self.next - 1]
    }

    fn accept(&mut self, symbol: &'static str) -> bool {
        let is_next = self.peek().token == Token::Fixed(symbol);
        self.next += usize::from(is_next);
        is_next
    }

    fn expect(&mut self, symbol: &'static str, expected: &str) -> ParseResult<()> {
        if self.accept(symbol) { Ok(()) } else { Err(self.unexpected_token_error(expected)) }
    }

    fn limit_error(&self, limit: usize, things: &str) -> SyntaxError {
        SyntaxError::new(self.sql, self.peek().at, format!("expected at most {limit} {things}"))
    }

    fn unexpected_token_error(&self, expected: &str) -> SyntaxError {
        let Lexeme { at, text, .. } = self.peek();
        let found = match text {
            "" => "the end".to_owned(),
            "'" | "\"" => "a quote that is not closed".to_owned(),
            _ => format!("`{text:.40}`"),
        };
        let hint = match text.to_ascii_uppercase().as_str() {
            "-" if self.sql[at..].starts_with("--") => "; a comment cannot be on the last line",
            "=" if self.sql[..at].ends_with('=') => "; compare with a single `=`",
            "%" => "; use mod(a, b)",
            "LIKE" => "; use regex_match(text, pattern), or =~ for topics",
            "IS" => "; use is_null(x) or is_not_null(x)",
            "BETWEEN" => "; use x >= a AND x <= b",
            "CASE" => "; CASE must be a whole field or the argument of a function",
            _ => "",
        };
        SyntaxError::new(self.sql, at, format!("expected {expected}, found {found}{hint}"))
    }
}
