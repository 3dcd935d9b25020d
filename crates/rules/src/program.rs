//! A compiled statement. All names are resolved: each value is read from an event column or from a stack slot.

use std::sync::Arc;

use crate::dialect::Dialect;
use crate::event::Column;
use crate::fault::Fault;
use crate::functions::Function;
use crate::operator::{Arithmetic, Comparison};
use crate::path::PathSegment;
use crate::pattern::Pattern;
use crate::value::Value;

/// The compiled form of a statement: its stages in the order of execution.
#[derive(Debug)]
pub(crate) struct Program {
    pub dialect: Dialect,
    /// See [`crate::Statement::strict`].
    pub is_strict: bool,
    /// The fields of `SELECT` or `FOREACH`, and the `WHERE` condition.
    pub filter: Filter,
    /// The array of `FOREACH`, and the `INCASE` condition. The current element is put into the next stack slot.
    pub each: Option<(ValueSource, Filter)>,
    pub output: OutputPlan,
}

#[derive(Debug)]
pub(crate) struct Filter {
    /// The expressions to evaluate before the condition. The value of each goes into the next stack slot.
    pub slots: Vec<Expr>,
    pub condition: Option<Condition>,
}

/// The instructions for building one result object of a rule.
#[derive(Debug)]
pub(crate) struct OutputPlan {
    /// The expressions for the fields of `DO` and for nested members of the result. Each fills one stack slot.
    pub slots: Vec<Expr>,
    /// Whether the result also contains all columns of the event, as with `SELECT *`.
    pub has_star: bool,
    /// The members of the result object, sorted by name.
    pub members: Vec<OutputMember>,
}

#[derive(Debug)]
pub(crate) struct OutputMember {
    pub name: String,
    pub source: ValueSource,
    /// Whether this is the last use of the value, so that it can be moved out of its stack slot instead of cloned.
    pub is_last_use: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ValueSource {
    Missing,
    Column(Column),
    Slot(usize),
    /// The column `metadata`, or an unknown column name, which only the example event of a rule test can supply.
    Other(Box<str>),
}

#[derive(Debug)]
pub(crate) enum Expr {
    Constant(Value<'static>),
    Source(ValueSource),
    Read(ValueSource, DynamicPath),
    /// Reads `payload.x`, and fails if the payload is a text that is not JSON. As in EMQ X 4.4, each execution decodes only
    /// one payload text, even if an alias replaces the payload later. `decoded` is the source of that text.
    ReadPayload {
        source: ValueSource,
        decoded: ValueSource,
        route: DynamicPath,
    },
    /// A copy of `base` in which the values at some paths are replaced.
    Update {
        base: Box<Expr>,
        changes: Vec<(Arc<DynamicPath>, ValueSource)>,
    },
    Slice(Box<Expr>, i64, i64),
    Range(i64, i64),
    Array(Vec<Expr>),
    Negate(Box<Expr>),
    Arithmetic(Box<Expr>, Vec<(Arithmetic, Expr)>),
    Compare(Comparison, Box<[Expr; 2]>),
    Call {
        function: &'static Function,
        arguments: Vec<Expr>,
        pattern: Option<Box<Pattern>>,
    },
    Case {
        branches: Vec<(Condition, Expr)>,
        otherwise: Box<Expr>,
    },
    Switch {
        subject: Box<Expr>,
        branches: Vec<(Expr, Expr)>,
        otherwise: Box<Expr>,
    },
    /// SQL that EMQ X 4.4 accepts but cannot execute. Evaluating it raises this fault.
    Fail(Fault),
}

#[derive(Debug)]
pub(crate) enum Condition {
    Value(Expr),
    Not(Expr),
    In(Expr, Vec<Expr>),
    And(Vec<Condition>),
    Or(Vec<Condition>),
}

/// A path such as `a.b[i]`, whose array indexes may be computed at run time.
#[derive(Debug, Default)]
pub(crate) struct DynamicPath {
    pub steps: Vec<PathSegment<'static>>,
    /// The indexes that are computed at run time: the position in `steps`, and the expression for it.
    pub variables: Vec<(usize, Expr)>,
}
