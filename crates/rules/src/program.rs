//! A compiled statement. All names are resolved: a value comes from a column or from a slot of the run's stack.

use std::sync::Arc;

use crate::event::Column;
use crate::fault::Fault;
use crate::functions::Function;
use crate::operator::{Arithmetic, Comparison};
use crate::path::Step;
use crate::pattern::Pattern;
use crate::value::Value;

/// The stages of a run, in their order.
#[derive(Debug)]
pub(crate) struct Program {
    /// The fields and `WHERE`.
    pub filter: Filter,
    /// The array of `FOREACH`, and `INCASE`. Each element takes the next slot.
    pub each: Option<(Source, Filter)>,
    pub output: Output,
}

#[derive(Debug)]
pub(crate) struct Filter {
    /// Each expression fills the next slot.
    pub slots: Vec<Expr>,
    pub condition: Option<Condition>,
}

/// The plan of one result.
#[derive(Debug)]
pub(crate) struct Output {
    /// The fields of `DO`, and nested members of the result.
    pub slots: Vec<Expr>,
    /// Whether the members are added to all columns of the event.
    pub has_star: bool,
    /// Sorted by name.
    pub members: Vec<Member>,
}

#[derive(Debug)]
pub(crate) struct Member {
    pub name: String,
    pub source: Source,
    /// Whether the value can be moved out of its slot.
    pub is_last_use: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Source {
    Missing,
    Column(Column),
    Slot(usize),
    /// `metadata`, or a name that only the event of a test can have.
    Other(Box<str>),
}

#[derive(Debug)]
pub(crate) enum Expr {
    Constant(Value<'static>),
    Source(Source),
    Read(Source, Route),
    /// `payload.x`, which fails if the payload is a text that is not JSON. EMQ X 4.4 decodes only one such text in a run,
    /// even if an alias replaces the payload. That text is `decoded`.
    ReadPayload {
        source: Source,
        decoded: Source,
        route: Route,
    },
    /// A copy of a value with changes along paths.
    Update {
        base: Box<Expr>,
        changes: Vec<(Arc<Route>, Source)>,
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
    /// A construct that EMQ X 4.4 accepts but cannot run.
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

/// A path whose indices may be computed.
#[derive(Debug, Default)]
pub(crate) struct Route {
    pub steps: Vec<Step<'static>>,
    /// The positions of the steps that are computed, each with its expression.
    pub variables: Vec<(usize, Expr)>,
}
