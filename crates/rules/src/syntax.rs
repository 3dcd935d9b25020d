//! The syntax tree of a statement. The grammar is that of EMQ X 4.4, so a rule that is made here also works there.

mod lexer;
mod parser;

use std::fmt;

pub(crate) use parser::parse;

use crate::operator::{Arithmetic, Comparison};
use crate::path::Step;
use crate::value::Value;

/// Maximum length of a statement.
pub(crate) const SQL_BYTES_MAX: usize = 256 << 10;
/// Maximum nesting of expressions, and maximum length of a path. It bounds every recursion over a statement.
pub(crate) const NESTING_MAX: usize = 64;
/// Maximum number of fields in a clause.
pub(crate) const FIELDS_MAX: usize = 2000;

/// The reason for refusing a statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyntaxError {
    /// Counts from 1.
    pub line: usize,
    /// Counts characters from 1.
    pub column: usize,
    /// The expected and the found text, without the position.
    pub message: String,
}

impl SyntaxError {
    pub(crate) fn new(sql: &str, at: usize, message: impl Into<String>) -> SyntaxError {
        let lines = sql[..at].rsplit('\n');
        let column = lines.clone().next().unwrap_or_default().chars().count() + 1;
        SyntaxError { line: lines.count(), column, message: message.into() }
    }
}

impl fmt::Display for SyntaxError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}, column {}: {}", self.line, self.column, self.message)
    }
}

impl std::error::Error for SyntaxError {}

pub(crate) struct Query<'s> {
    pub fields: Vec<Field<'s>>,
    /// `None` for `SELECT`.
    pub each: Option<Each<'s>>,
    /// Each topic with its offset in the statement.
    pub topics: Vec<(usize, &'s str)>,
    pub condition: Option<Node<'s>>,
}

/// The clauses `DO` and `INCASE`.
pub(crate) struct Each<'s> {
    pub fields: Vec<Field<'s>>,
    pub condition: Option<Node<'s>>,
}

pub(crate) enum Field<'s> {
    Star { at: usize },
    Value { node: Node<'s>, alias: Option<Path<'s>> },
}

/// An expression, with its offset in the statement.
pub(crate) struct Node<'s> {
    pub at: usize,
    pub kind: Kind<'s>,
}

pub(crate) enum Kind<'s> {
    Constant(Value<'static>),
    Path(Path<'s>),
    /// `a[2..4]`
    Slice(Path<'s>, i64, i64),
    /// `[2..4]`
    Range(i64, i64),
    Array(Vec<Node<'s>>),
    Negate(Box<Node<'s>>),
    /// Operations from left to right. Chains are flat, so that a long one is not a deep tree.
    Arithmetic(Box<Node<'s>>, Vec<(Arithmetic, Node<'s>)>),
    Compare(Comparison, Box<[Node<'s>; 2]>),
    Call(&'s str, Vec<Node<'s>>),
    Case(Box<Case<'s>>),
    In(Box<Node<'s>>, Vec<Node<'s>>),
    Not(Box<Node<'s>>),
    And(Vec<Node<'s>>),
    Or(Vec<Node<'s>>),
}

pub(crate) struct Case<'s> {
    pub subject: Option<Node<'s>>,
    pub branches: Vec<(Node<'s>, Node<'s>)>,
    pub otherwise: Option<Node<'s>>,
}

pub(crate) struct Path<'s> {
    pub name: &'s str,
    pub segments: Vec<Segment<'s>>,
}

pub(crate) enum Segment<'s> {
    Fixed(Step<'static>),
    /// `[i]`
    Variable(Path<'s>),
}

impl<'s> Node<'s> {
    /// Tells whether the node can only be a condition.
    pub(crate) fn is_logical(&self) -> bool {
        matches!(self.kind, Kind::In(..) | Kind::Not(_) | Kind::And(_) | Kind::Or(_))
    }

    /// Returns the path of a field that needs no alias.
    pub(crate) fn path(&self) -> Option<&Path<'s>> {
        if let Kind::Path(path) | Kind::Slice(path, ..) = &self.kind { Some(path) } else { None }
    }

    pub(crate) fn constant(&self) -> Option<&Value<'static>> {
        if let Kind::Constant(value) = &self.kind { Some(value) } else { None }
    }
}
