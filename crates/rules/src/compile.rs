//! Turns a syntax tree into a program: resolves names, looks up functions, and compiles constant patterns.

mod scope;

use std::mem::take;
use std::sync::Arc;

use scope::{Binding, Scope};

use crate::dialect::Dialect;
use crate::event::Column;
use crate::fault::Fault;
use crate::functions::{self, Preparation};
use crate::operator::Comparison;
use crate::path::PathSegment;
use crate::pattern::Pattern;
use crate::program::{Condition, DynamicPath, Expr, Filter, OutputMember, OutputPlan, Program, ValueSource};
use crate::syntax::{Case, ExprKind, ExprNode, Field, ForeachClauses, Path, Query, Segment};
use crate::value::Value;
use crate::warnings::Warnings;

const PAYLOAD: &str = "payload";
/// Maximum number of precompiled patterns per statement, to bound a rule's memory. Further patterns are compiled at each
/// use.
const PATTERNS_MAX: usize = 256;

/// Compiles a query. `columns` are the columns of the events that its `FROM` clause names.
pub(crate) fn compile(query: &Query, dialect: Dialect, columns: &[Column], warnings: &mut Warnings) -> Program {
    let mut compiler =
        Compiler { dialect, columns, warnings, slots: Vec::new(), slot_count: 0, decoded: None, patterns: 0 };
    match &query.each {
        None => compiler.compile_select(query),
        Some(each) => compiler.compile_foreach(query, each),
    }
}

struct Compiler<'c, 's> {
    dialect: Dialect,
    columns: &'c [Column],
    warnings: &'c mut Warnings<'s>,
    /// The expressions that compute the value slots of the current stage.
    slots: Vec<Expr>,
    /// The number of slots in all stages so far.
    slot_count: usize,
    /// The source of the payload that the first `payload.x` path has decoded.
    decoded: Option<ValueSource>,
    patterns: usize,
}

impl Compiler<'_, '_> {
    fn compile_select(&mut self, query: &Query) -> Program {
        let (result, _) = self.compile_fields(&query.fields, Scope::with_event_columns());
        let mut scope = Scope::with_event_columns();
        scope.merge(&result);
        let filter = self.compile_filter(query.condition.as_ref(), &mut scope);
        Program { is_strict: false, dialect: self.dialect, filter, each: None, output: self.compile_output(result, 0) }
    }

    fn compile_foreach(&mut self, query: &Query, each: &ForeachClauses) -> Program {
        for field in &query.fields {
            if let Field::Star { at } = field {
                let failure = self.warn_and_emit_failure(*at, "`*` belongs behind DO, not behind FOREACH");
                self.store_in_slot(failure);
            }
        }
        let (selected, array) = self.compile_fields(&query.fields, Scope::with_event_columns());
        let mut scope = Scope::with_event_columns();
        scope.merge(&selected);
        let filter = self.compile_filter(query.condition.as_ref(), &mut scope);

        let element = self.slot_count;
        self.slot_count += 1;
        let name = match query.fields.last() {
            Some(Field::Value { alias: Some(alias), .. }) => alias.segments.is_empty().then_some(alias.name),
            _ => Some("item"),
        };
        scope.aliases.extend(name.map(|name| (name.to_owned(), Binding::without_changes(ValueSource::Slot(element)))));
        let incase = self.compile_filter(each.condition.as_ref(), &mut scope);
        let result = if each.fields.is_empty() { scope } else { self.compile_fields(&each.fields, scope).0 };
        Program {
            is_strict: false,
            dialect: self.dialect,
            filter,
            each: Some((array, incase)),
            output: self.compile_output(result, element),
        }
    }

    /// Compiles a field list. Returns the scope with its results, and the value of the last field.
    fn compile_fields(&mut self, fields: &[Field], mut input: Scope) -> (Scope, ValueSource) {
        let (mut result, mut last) = (Scope::default(), ValueSource::Missing);
        for (index, field) in fields.iter().enumerate() {
            let Field::Value { node, alias } = field else {
                result.merge(&input);
                continue;
            };
            let value = self.compile_value(node, &mut input);
            last = self.store_in_slot(value);
            let made_up = format!("_v_{}", index + 1);
            let unnamed =
                Path { name: node.constant().and_then(Value::as_str).unwrap_or(&made_up), segments: Vec::new() };
            let target = alias.as_ref().or(node.path()).unwrap_or(&unnamed);
            if alias.is_some() && target.name == PAYLOAD && !target.segments.is_empty() {
                // Read the path even if nothing uses the result, because writing into a payload that is not JSON must fail.
                let check = self.read_path(target, &mut input);
                self.store_in_slot(check);
            }
            self.write_path(target, last.clone(), &mut input);
            self.write_path(target, last.clone(), &mut result);
        }
        (result, last)
    }

    fn compile_filter(&mut self, condition: Option<&ExprNode>, scope: &mut Scope) -> Filter {
        let condition = condition.map(|node| self.compile_condition(node, scope));
        Filter { slots: take(&mut self.slots), condition }
    }

    /// Compiles the output object. Slots from `first_own_slot` on are used by only one result, so their values can be moved.
    fn compile_output(&mut self, result: Scope, first_own_slot: usize) -> OutputPlan {
        let Scope { has_columns, columns: mut bindings, aliases } = result;
        // EMQ X 4.4 outputs a partly overwritten column twice. JSON parsers keep the second, complete value, so output only
        // that.
        bindings
            .extend(aliases.into_iter().filter(|(name, it)| !(has_columns && it.is_partial && self.is_column(name))));
        let mut members = Vec::<OutputMember>::new();
        for (name, mut binding) in bindings.into_iter().rev() {
            let source = self.apply_changes(&name, &mut binding);
            let is_own = matches!(source, ValueSource::Slot(slot) if slot >= first_own_slot);
            members.push(OutputMember {
                is_last_use: is_own && members.iter().all(|later| later.source != source),
                name,
                source,
            });
        }
        members.reverse();
        OutputPlan { slots: take(&mut self.slots), has_star: has_columns, members }
    }

    /// Stores an expression in a new slot and returns that as its source, unless the expression already is a source.
    fn store_in_slot(&mut self, value: Expr) -> ValueSource {
        if let Expr::Source(source) = value {
            return source;
        }
        self.slots.push(value);
        self.slot_count += 1;
        ValueSource::Slot(self.slot_count - 1)
    }

    fn is_column(&self, name: &str) -> bool {
        self.columns.iter().any(|column| column.name() == name)
    }

    fn write_path(&mut self, path: &Path, value: ValueSource, scope: &mut Scope) {
        let route = self.compile_path_segments(&path.segments, scope, Compiler::read_name);
        let base = scope.original_source(path.name);
        let is_column = scope.has_columns && self.is_column(path.name) && !scope.aliases.contains_key(path.name);
        let bindings = if is_column { &mut scope.columns } else { &mut scope.aliases };
        let binding = bindings
            .entry(path.name.to_owned())
            .or_insert(Binding { is_partial: true, ..Binding::without_changes(base) });
        if route.steps.is_empty() {
            *binding = Binding::without_changes(value);
        } else {
            binding.changes.push((Arc::new(route), value));
        }
    }

    fn read_path(&mut self, path: &Path, scope: &mut Scope) -> Expr {
        if path.name != PAYLOAD || path.segments.is_empty() {
            return self.read_name(path, scope);
        }
        let route = self.compile_path_segments(&path.segments, scope, Compiler::read_payload_index);
        self.read_payload(route, scope)
    }

    fn read_name(&mut self, path: &Path, scope: &mut Scope) -> Expr {
        let route = self.compile_path_segments(&path.segments, scope, Compiler::read_name);
        let source = self.resolve(path.name, &route, scope);
        if route.steps.is_empty() { Expr::Source(source) } else { Expr::Read(source, route) }
    }

    /// The `i` of `payload.a[i]` means `payload.i`.
    fn read_payload_index(&mut self, path: &Path, scope: &mut Scope) -> Expr {
        let mut route = self.compile_path_segments(&path.segments, scope, Compiler::read_payload_index);
        route.steps.insert(0, PathSegment::Key(path.name.as_bytes().to_vec().into()));
        route.variables.iter_mut().for_each(|(position, _)| *position += 1);
        self.read_payload(route, scope)
    }

    fn read_payload(&mut self, route: DynamicPath, scope: &mut Scope) -> Expr {
        let source = if self.is_column(PAYLOAD) {
            self.resolve_column(PAYLOAD, &route, scope)
        } else {
            self.resolve(PAYLOAD, &route, scope)
        };
        Expr::ReadPayload { decoded: self.decoded.get_or_insert(source.clone()).clone(), source, route }
    }

    fn compile_path_segments(
        &mut self,
        segments: &[Segment],
        scope: &mut Scope,
        read_index: fn(&mut Self, &Path, &mut Scope) -> Expr,
    ) -> DynamicPath {
        let mut route = DynamicPath::default();
        for (position, segment) in segments.iter().enumerate() {
            route.steps.push(match segment {
                Segment::Fixed(step) => step.clone(),
                Segment::Variable(path) => {
                    route.variables.push((position, read_index(self, path, scope)));
                    PathSegment::Index(0)
                }
            });
        }
        route
    }

    /// Returns the source of a name's value, after applying the pending changes that affect the path `route`.
    fn resolve(&mut self, name: &str, route: &DynamicPath, scope: &mut Scope) -> ValueSource {
        match scope.aliases.get_mut(name) {
            Some(binding) if binding.affects(route) => self.apply_changes(name, binding),
            Some(binding) => binding.base.clone(),
            None => self.resolve_column(name, route, scope),
        }
    }

    fn resolve_column(&mut self, name: &str, route: &DynamicPath, scope: &mut Scope) -> ValueSource {
        match scope.columns.get_mut(name) {
            Some(binding) if binding.affects(route) => self.apply_changes(name, binding),
            Some(binding) => binding.base.clone(),
            None => scope.original_source(name),
        }
    }

    fn apply_changes(&mut self, name: &str, binding: &mut Binding) -> ValueSource {
        if !binding.changes.is_empty() {
            let source = binding.base.clone();
            let base = match self.decoded.clone() {
                Some(decoded) if name == PAYLOAD => {
                    Expr::ReadPayload { source, decoded, route: DynamicPath::default() }
                }
                _ => Expr::Source(source),
            };
            binding.base = self.store_in_slot(Expr::Update { base: base.into(), changes: take(&mut binding.changes) });
        }
        binding.base.clone()
    }

    fn compile_condition(&mut self, node: &ExprNode, scope: &mut Scope) -> Condition {
        match &node.kind {
            ExprKind::And(terms) => {
                Condition::And(terms.iter().map(|term| self.compile_condition(term, scope)).collect())
            }
            ExprKind::Or(terms) => {
                Condition::Or(terms.iter().map(|term| self.compile_condition(term, scope)).collect())
            }
            ExprKind::Not(inner) => Condition::Not(self.compile_value(inner, scope)),
            ExprKind::In(value, list) => {
                Condition::In(self.compile_value(value, scope), self.compile_values(list, scope))
            }
            ExprKind::Compare(..) | ExprKind::Call(..) => Condition::Value(self.compile_value(node, scope)),
            ExprKind::Constant(Value::Bool(_)) if self.dialect == Dialect::Extended => {
                Condition::Value(self.compile_value(node, scope))
            }
            _ => Condition::Value(
                self.warn_and_emit_failure(node.at, "a value alone is not a condition; write `x = true`"),
            ),
        }
    }

    fn compile_values(&mut self, nodes: &[ExprNode], scope: &mut Scope) -> Vec<Expr> {
        nodes.iter().map(|node| self.compile_value(node, scope)).collect()
    }

    fn compile_value(&mut self, node: &ExprNode, scope: &mut Scope) -> Expr {
        match &node.kind {
            ExprKind::Constant(value) => Expr::Constant(value.clone()),
            ExprKind::Path(path) => self.read_path(path, scope),
            ExprKind::Slice(path, first, last) => Expr::Slice(self.read_path(path, scope).into(), *first, *last),
            ExprKind::Range(first, last) => Expr::Range(*first, *last),
            ExprKind::Array(items) => Expr::Array(self.compile_values(items, scope)),
            ExprKind::Negate(inner) => Expr::Negate(self.compile_value(inner, scope).into()),
            ExprKind::Arithmetic(first, rest) => {
                let first = self.compile_value(first, scope).into();
                Expr::Arithmetic(
                    first,
                    rest.iter().map(|(operator, node)| (*operator, self.compile_value(node, scope))).collect(),
                )
            }
            ExprKind::Compare(Comparison::Reserved, _) => {
                self.warn_and_emit_failure(node.at, "`~=` is not an operator; `=~` matches a topic")
            }
            ExprKind::Compare(operator, sides) => Expr::Compare(
                match (*operator, self.dialect) {
                    (Comparison::Unequal, Dialect::Extended) => Comparison::PresentAndUnequal,
                    (other, _) => other,
                },
                [self.compile_value(&sides[0], scope), self.compile_value(&sides[1], scope)].into(),
            ),
            ExprKind::Call(name, arguments) => self
                .compile_call(name, arguments, scope)
                .unwrap_or_else(|fault| self.warn_and_emit_failure(node.at, &fault.to_string())),
            ExprKind::Case(case) => self.compile_case(case, scope),
            ExprKind::In(..) => self.warn_and_emit_failure(
                node.at,
                "IN cannot be negated or used as a value; write `NOT contains(x, [a, b])`",
            ),
            ExprKind::Not(_) | ExprKind::And(_) | ExprKind::Or(_) => self.warn_and_emit_failure(
                node.at,
                "AND, OR and NOT cannot be negated or used as a value; negate each comparison",
            ),
        }
    }

    fn compile_call(&mut self, name: &str, nodes: &[ExprNode], scope: &mut Scope) -> Result<Expr, Fault> {
        if !functions::exists(name) {
            self.warnings.unknown_functions.insert(name.to_owned());
        }
        let function = functions::find(name, nodes.len())?;
        let (mut arguments, mut pattern) = (self.compile_values(nodes, scope), None);
        if functions::WITH_SCHEMA.contains(&name) {
            let text = |at: usize| Some(nodes.get(at)?.constant()?.as_str()?.to_owned());
            self.warnings.schemas.extend(text(0).map(|schema| (schema, text(2))));
        }
        match function.needs {
            Preparation::Column(column) => {
                arguments.insert(0, Expr::Source(self.resolve_column(column.name(), &DynamicPath::default(), scope)))
            }
            Preparation::Pattern if self.patterns < PATTERNS_MAX => {
                self.patterns += 1;
                pattern = nodes[1].constant().and_then(Value::as_bytes).map(Pattern::new).transpose()?.map(Box::new);
            }
            _ => {}
        }
        Ok(Expr::Call { function, arguments, pattern })
    }

    fn compile_case(&mut self, case: &Case, scope: &mut Scope) -> Expr {
        let otherwise = case
            .otherwise
            .as_ref()
            .map_or(Expr::Constant(Value::Missing), |node| self.compile_value(node, scope))
            .into();
        let branches = case.branches.iter();
        match &case.subject {
            None => Expr::Case {
                branches: branches
                    .map(|(when, then)| (self.compile_condition(when, scope), self.compile_value(then, scope)))
                    .collect(),
                otherwise,
            },
            Some(subject) => Expr::Switch {
                subject: self.compile_value(subject, scope).into(),
                branches: branches
                    .map(|(when, then)| (self.compile_value(when, scope), self.compile_value(then, scope)))
                    .collect(),
                otherwise,
            },
        }
    }

    fn warn_and_emit_failure(&mut self, at: usize, cause: &str) -> Expr {
        self.warnings.add(at, format!("this fails whenever it runs: {cause}"));
        Expr::Fail(Fault::new(cause))
    }
}
