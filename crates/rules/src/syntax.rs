//! The syntax tree of a statement. The grammar is that of EMQ X 4.4, so a rule written for FlockMQ also works in 4.4.

mod lexer;
mod parser;

use std::fmt;

pub(crate) use parser::parse;

use crate::operator::{Arithmetic, Comparison};
use crate::path::PathSegment;
use crate::value::Value;

/// Maximum length of a statement in bytes.
pub(crate) const SQL_BYTES_MAX: usize = 256 << 10;
/// Maximum nesting depth of expressions, and maximum length of a path. This limits all recursion over a statement.
pub(crate) const NESTING_MAX: usize = 64;
/// Maximum number of fields in a clause.
pub(crate) const FIELDS_MAX: usize = 2000;

/// The reason for refusing a statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyntaxError {
    /// The line number, starting at 1.
    pub line: usize,
    /// The column in characters, starting at 1.
    pub column: usize,
    /// A description of the expected text and the text that was found, without the position.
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
    /// The clauses that only `FOREACH` has. `None` for `SELECT`.
    pub each: Option<ForeachClauses<'s>>,
    /// The topics of `FROM`, each with its byte offset in the statement.
    pub topics: Vec<(usize, &'s str)>,
    pub condition: Option<ExprNode<'s>>,
}

/// The clauses `DO` and `INCASE`.
pub(crate) struct ForeachClauses<'s> {
    pub fields: Vec<Field<'s>>,
    pub condition: Option<ExprNode<'s>>,
}

pub(crate) enum Field<'s> {
    Star { at: usize },
    Value { node: ExprNode<'s>, alias: Option<Path<'s>> },
}

/// An expression, with its offset in the statement.
pub(crate) struct ExprNode<'s> {
    pub at: usize,
    pub kind: ExprKind<'s>,
}

pub(crate) enum ExprKind<'s> {
    Constant(Value<'static>),
    Path(Path<'s>),
    /// A slice of an array, such as `a[2..4]`.
    Slice(Path<'s>, i64, i64),
    /// A range of integers, such as `[2..4]`.
    Range(i64, i64),
    Array(Vec<ExprNode<'s>>),
    Negate(Box<ExprNode<'s>>),
    /// A chain of operations, applied from left to right. The list is flat, so that a long chain is not a deep tree.
    Arithmetic(Box<ExprNode<'s>>, Vec<(Arithmetic, ExprNode<'s>)>),
    Compare(Comparison, Box<[ExprNode<'s>; 2]>),
    Call(&'s str, Vec<ExprNode<'s>>),
    Case(Box<Case<'s>>),
    In(Box<ExprNode<'s>>, Vec<ExprNode<'s>>),
    Not(Box<ExprNode<'s>>),
    And(Vec<ExprNode<'s>>),
    Or(Vec<ExprNode<'s>>),
}

pub(crate) struct Case<'s> {
    pub subject: Option<ExprNode<'s>>,
    pub branches: Vec<(ExprNode<'s>, ExprNode<'s>)>,
    pub otherwise: Option<ExprNode<'s>>,
}

pub(crate) struct Path<'s> {
    pub name: &'s str,
    pub segments: Vec<Segment<'s>>,
}

pub(crate) enum Segment<'s> {
    Fixed(PathSegment<'static>),
    /// An array index that is given by a variable, such as `[i]`.
    Variable(Path<'s>),
}

impl<'s> ExprNode<'s> {
    /// Tells whether the expression is `IN`, `NOT`, `AND` or `OR`, which are valid only as conditions.
    pub(crate) fn is_logical(&self) -> bool {
        matches!(self.kind, ExprKind::In(..) | ExprKind::Not(_) | ExprKind::And(_) | ExprKind::Or(_))
    }

    /// Returns the path if the expression is a path or a slice. Such a field needs no alias.
    pub(crate) fn path(&self) -> Option<&Path<'s>> {
        if let ExprKind::Path(path) | ExprKind::Slice(path, ..) = &self.kind { Some(path) } else { None }
    }

    pub(crate) fn constant(&self) -> Option<&Value<'static>> {
        if let ExprKind::Constant(value) = &self.kind { Some(value) } else { None }
    }
}
