//! Recursive descent for clauses, and a Pratt parser for expressions.

use super::lexer::{Lexeme, Token, lexemes};
use super::{
    Case, Each, FIELDS_MAX, Field, Kind, NESTING_MAX, Node, Path, Query, SQL_BYTES_MAX, Segment, SyntaxError,
};
use crate::operator::{Arithmetic, Comparison};
use crate::path::Step;
use crate::value::number;

type Parsed<T> = Result<T, SyntaxError>;

pub(crate) fn parse(sql: &str) -> Parsed<Query<'_>> {
    if sql.len() > SQL_BYTES_MAX {
        return Err(SyntaxError::new(
            sql,
            0,
            format!("expected a statement of at most {SQL_BYTES_MAX} bytes"),
        ));
    }
    Parser { sql, lexemes: lexemes(sql), next: 0, depth: 0 }.query()
}

/// Binding powers, from weak to strong.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
enum Power {
    Or,
    And,
    Compare,
    Sum,
    Product,
    Sign,
}

/// The place of an expression decides which forms it may have.
#[derive(Clone, Copy, PartialEq)]
enum Place {
    /// Brackets hold only arithmetic.
    Value,
    /// Comparisons and `CASE` are operands like any other.
    Argument,
    /// `AND`, `OR`, `NOT` and `IN` exist.
    Condition,
}

impl Place {
    /// The place of the operands of arithmetic and comparisons.
    fn of_operands(self) -> Place {
        if self == Place::Condition { Place::Value } else { self }
    }

    fn power_in_brackets(self) -> Power {
        match self {
            Place::Value => Power::Sum,
            Place::Argument => Power::Compare,
            Place::Condition => Power::Or,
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
    fn of(token: Token, place: Place) -> Option<Infix> {
        let Token::Fixed(symbol) = token else { return None };
        match (symbol, place) {
            ("OR", Place::Condition) => Some(Infix::Or),
            ("AND", Place::Condition) => Some(Infix::And),
            ("IN", Place::Condition) => Some(Infix::In),
            ("NOT", Place::Condition) => Some(Infix::NotIn),
            _ => Comparison::of(symbol).map(Infix::Compare).or(Arithmetic::of(symbol).map(Infix::Arithmetic)),
        }
    }

    /// Returns the power of the operator, and the least power within its right operand.
    fn powers(self) -> (Power, Power) {
        match self {
            Infix::Or => (Power::Or, Power::And),
            Infix::And => (Power::And, Power::Compare),
            Infix::In | Infix::NotIn | Infix::Compare(_) => (Power::Compare, Power::Sum),
            Infix::Arithmetic(Arithmetic::Add | Arithmetic::Subtract) => (Power::Sum, Power::Product),
            Infix::Arithmetic(_) => (Power::Product, Power::Sign),
        }
    }
}

struct Parser<'s> {
    sql: &'s str,
    lexemes: Vec<Lexeme<'s>>,
    /// No rule accepts the last lexeme, so this index is always valid.
    next: usize,
    depth: usize,
}

impl<'s> Parser<'s> {
    fn query(&mut self) -> Parsed<Query<'s>> {
        let is_foreach = self.accept("FOREACH");
        if !is_foreach {
            self.expect("SELECT", "SELECT or FOREACH")?;
        }
        let fields = self.fields()?;
        let each = is_foreach.then(|| self.each()).transpose()?;
        let expected = match &each {
            None => "a comma or FROM",
            Some(each) if each.condition.is_some() => "AND, OR or FROM",
            Some(each) if each.fields.is_empty() => "a comma, DO, INCASE or FROM",
            Some(_) => "a comma, INCASE or FROM",
        };
        self.expect("FROM", expected)?;
        let topics = self.list(Parser::topic)?;
        let condition = self.optional("WHERE", Parser::condition)?;
        match (self.peek().token, &condition) {
            (Token::End, _) => Ok(Query { fields, each, topics, condition }),
            (_, Some(_)) => Err(self.expected("AND, OR or the end")),
            (_, None) => Err(self.expected("a comma, WHERE or the end")),
        }
    }

    fn each(&mut self) -> Parsed<Each<'s>> {
        let fields = self.optional("DO", Parser::fields)?.unwrap_or_default();
        Ok(Each { fields, condition: self.optional("INCASE", Parser::condition)? })
    }

    fn topic(&mut self) -> Parsed<(usize, &'s str)> {
        let (Token::Name(topic) | Token::Text(topic)) = self.peek().token else {
            return Err(self.expected("a topic in quotes"));
        };
        Ok((self.advance().at, topic))
    }

    fn fields(&mut self) -> Parsed<Vec<Field<'s>>> {
        let fields = self.list(Parser::field)?;
        if fields.len() > FIELDS_MAX { Err(self.too_many(FIELDS_MAX, "fields")) } else { Ok(fields) }
    }

    fn field(&mut self) -> Parsed<Field<'s>> {
        if let Token::Fixed("*") | Token::Name("*") = self.peek().token {
            return Ok(Field::Star { at: self.advance().at });
        }
        let brackets = self.lexemes[self.next..].iter().take_while(|it| it.text == "(").count();
        let node = if self.lexemes[self.next + brackets].token == Token::Fixed("CASE") {
            self.next += brackets;
            let case = self.operand(Place::Argument)?;
            (0..brackets).try_for_each(|_| self.expect(")", "`)`"))?;
            case
        } else {
            self.value()?
        };
        let has_alias = self.accept("AS")
            || (matches!(self.peek().token, Token::Name(_)) && !matches!(node.kind, Kind::Compare(..)));
        Ok(Field::Value { node, alias: has_alias.then(|| self.path("a name")).transpose()? })
    }

    fn condition(&mut self) -> Parsed<Node<'s>> {
        self.expression(Power::Or, Place::Condition)
    }

    fn value(&mut self) -> Parsed<Node<'s>> {
        self.expression(Power::Compare, Place::Value)
    }

    fn expression(&mut self, power_min: Power, place: Place) -> Parsed<Node<'s>> {
        let mut left = self.nested(|parser| parser.operand(place))?;
        // Only AND and OR can follow a truth value.
        let mut is_truth =
            place == Place::Condition && (left.is_logical() || matches!(left.kind, Kind::Compare(..)));
        while let Some(infix) = Infix::of(self.peek().token, place) {
            let (power, _) = infix.powers();
            if power < power_min || (is_truth && power >= Power::Compare) {
                break;
            }
            self.advance();
            left = Node { at: left.at, kind: self.nested(|parser| parser.infix(left, infix, place))? };
            is_truth = power <= Power::Compare;
        }
        Ok(left)
    }

    fn infix(&mut self, left: Node<'s>, infix: Infix, place: Place) -> Parsed<Kind<'s>> {
        let (_, power) = infix.powers();
        Ok(match infix {
            Infix::Or => {
                let mut terms = if let Kind::Or(terms) = left.kind { terms } else { vec![left] };
                terms.push(self.expression(power, place)?);
                Kind::Or(terms)
            }
            Infix::And => {
                let mut terms = if let Kind::And(terms) = left.kind { terms } else { vec![left] };
                terms.push(self.expression(power, place)?);
                Kind::And(terms)
            }
            Infix::In => {
                self.expect("(", "`(`")?;
                let values = self.list(Parser::value)?;
                self.expect(")", "a comma or `)`")?;
                Kind::In(left.into(), values)
            }
            Infix::NotIn => {
                self.expect("IN", "IN")?;
                Kind::Not(Node { at: left.at, kind: self.infix(left, Infix::In, place)? }.into())
            }
            Infix::Compare(operator) => {
                Kind::Compare(operator, [left, self.expression(power, place.of_operands())?].into())
            }
            Infix::Arithmetic(operator) => {
                let (first, mut rest) = if let Kind::Arithmetic(first, rest) = left.kind {
                    (first, rest)
                } else {
                    (left.into(), Vec::new())
                };
                rest.push((operator, self.expression(power, place.of_operands())?));
                Kind::Arithmetic(first, rest)
            }
        })
    }

    fn operand(&mut self, place: Place) -> Parsed<Node<'s>> {
        let at = self.peek().at;
        let kind = if self.accept("(") {
            let inner = self.expression(place.power_in_brackets(), place)?;
            return self.expect(")", "`)`").map(|()| inner);
        } else if self.accept("+") {
            return self.expression(Power::Sign, place.of_operands());
        } else if self.accept("-") {
            Kind::Negate(self.expression(Power::Sign, place.of_operands())?.into())
        } else if place == Place::Condition && self.accept("NOT") {
            Kind::Not(self.expression(Power::Compare, place)?.into())
        } else if place == Place::Argument && self.accept("CASE") {
            self.case()?
        } else {
            let element = self.element("an expression")?;
            let name = self.sql[at..self.peek().at].trim_end();
            match element.kind {
                Kind::Path(path) if self.accept("(") => {
                    self.call(if path.segments.is_empty() { path.name } else { name })?
                }
                other => other,
            }
        };
        Ok(Node { at, kind })
    }

    fn call(&mut self, name: &'s str) -> Parsed<Kind<'s>> {
        let mut arguments = Vec::new();
        if !self.accept(")") {
            arguments = self.list(|parser| parser.expression(Power::Compare, Place::Argument))?;
            self.expect(")", "a comma or `)`")?;
        }
        Ok(Kind::Call(name, arguments))
    }

    fn case(&mut self) -> Parsed<Kind<'s>> {
        let subject = (self.peek().token != Token::Fixed("WHEN")).then(|| self.value()).transpose()?;
        self.expect("WHEN", "WHEN")?;
        let mut branches = Vec::new();
        while branches.is_empty() || self.accept("WHEN") {
            let when = self.condition()?;
            self.expect("THEN", "THEN")?;
            branches.push((when, self.value()?));
        }
        let otherwise = self.optional("ELSE", Parser::value)?;
        self.expect("END", if otherwise.is_some() { "END" } else { "WHEN, ELSE or END" })?;
        Ok(Kind::Case(Case { subject, branches, otherwise }.into()))
    }

    /// Reads one of the forms that an array can hold: a constant, a path or an array.
    fn element(&mut self, expected: &str) -> Parsed<Node<'s>> {
        let Lexeme { token, at, text } = self.peek();
        let kind = match token {
            Token::Text(text) => Kind::Constant(text.to_owned().into()),
            Token::Integer | Token::Decimal => Kind::Constant(
                number::parse_literal(text.as_bytes()).map_err(|_| self.expected("a smaller number"))?,
            ),
            Token::Name(_) if matches!(text, "true" | "false") => Kind::Constant((text == "true").into()),
            Token::Range(first, last) => Kind::Range(first, last),
            Token::Fixed("[") => return Ok(Node { at, kind: self.nested(Parser::array)? }),
            _ => match (self.path(expected)?, self.peek().token) {
                (path, Token::Range(first, last)) => Kind::Slice(path, first, last),
                (path, _) => return Ok(Node { at, kind: Kind::Path(path) }),
            },
        };
        self.advance();
        Ok(Node { at, kind })
    }

    fn array(&mut self) -> Parsed<Kind<'s>> {
        self.advance();
        let mut items = Vec::new();
        while !self.accept("]") {
            items.push(self.element("a column, a constant without a sign or `]`")?);
            if self.peek().text != "]" {
                self.expect(",", "a comma or `]`")?;
            }
        }
        Ok(Kind::Array(items))
    }

    fn path(&mut self, expected: &str) -> Parsed<Path<'s>> {
        let Token::Name(name) = self.peek().token else { return Err(self.expected(expected)) };
        self.advance();
        let mut segments = Vec::new();
        while segments.len() <= NESTING_MAX {
            if self.accept(".") {
                segments.push(self.key()?);
            } else if self.accept("[") {
                segments.push(self.nested(Parser::index)?);
                self.expect("]", "`]`")?;
            } else {
                return Ok(Path { name, segments });
            }
        }
        Err(self.too_many(NESTING_MAX, "keys and indices in a path"))
    }

    fn key(&mut self) -> Parsed<Segment<'s>> {
        let key = match self.peek().token {
            Token::Name(key) | Token::Text(key) => key,
            Token::Integer => self.peek().text,
            _ => return Err(self.expected("a key (in quotes, if it is a keyword or has special characters)")),
        };
        self.advance();
        Ok(Segment::Fixed(Step::Key(key.as_bytes().to_vec().into())))
    }

    fn index(&mut self) -> Parsed<Segment<'s>> {
        let is_negative = self.accept("-");
        let has_sign = is_negative || self.accept("+");
        if self.peek().token != Token::Integer {
            return if has_sign {
                Err(self.expected("an integer"))
            } else {
                self.path("an integer or a name").map(Segment::Variable)
            };
        }
        Ok(Segment::Fixed(match (self.advance().text.parse().unwrap_or(i64::MAX), is_negative) {
            (0, false) => Step::Front,
            (0, true) => Step::Back,
            (index, false) => Step::Index(index),
            (index, true) => Step::Index(-index),
        }))
    }

    fn list<T>(&mut self, item: fn(&mut Self) -> Parsed<T>) -> Parsed<Vec<T>> {
        let mut items = Vec::new();
        while items.is_empty() || self.accept(",") {
            items.push(item(self)?);
        }
        Ok(items)
    }

    fn optional<T>(
        &mut self,
        keyword: &'static str,
        clause: fn(&mut Self) -> Parsed<T>,
    ) -> Parsed<Option<T>> {
        self.accept(keyword).then(|| clause(self)).transpose()
    }

    fn nested<T>(&mut self, part: impl FnOnce(&mut Self) -> Parsed<T>) -> Parsed<T> {
        if self.depth == NESTING_MAX {
            return Err(self.too_many(NESTING_MAX, "levels of nesting"));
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

    fn expect(&mut self, symbol: &'static str, expected: &str) -> Parsed<()> {
        if self.accept(symbol) { Ok(()) } else { Err(self.expected(expected)) }
    }

    fn too_many(&self, limit: usize, things: &str) -> SyntaxError {
        SyntaxError::new(self.sql, self.peek().at, format!("expected at most {limit} {things}"))
    }

    fn expected(&self, expected: &str) -> SyntaxError {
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
