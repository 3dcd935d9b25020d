//! Turns a syntax tree into a program: resolves names, looks up functions, and compiles constant patterns.

mod scope;

use std::mem::take;
use std::sync::Arc;

use scope::{Binding, Scope};

use crate::event::Column;
use crate::fault::Fault;
use crate::functions::{self, Needs};
use crate::operator::Comparison;
use crate::path::Step;
use crate::pattern::Pattern;
use crate::program::{Condition, Expr, Filter, Member, Output, Program, Route, Source};
use crate::syntax::{Case, Each, Field, Kind, Node, Path, Query, Segment};
use crate::value::Value;
use crate::warnings::Warnings;

const PAYLOAD: &str = "payload";
/// Further constant patterns of a statement are compiled at each use, which bounds the memory of a rule.
const PATTERNS_MAX: usize = 256;

/// `columns` are those of the events in `FROM`.
pub(crate) fn compile(query: &Query, columns: &[Column], warnings: &mut Warnings) -> Program {
    let mut compiler =
        Compiler { columns, warnings, slots: Vec::new(), slot_count: 0, decoded: None, patterns: 0 };
    match &query.each {
        None => compiler.select(query),
        Some(each) => compiler.foreach(query, each),
    }
}

struct Compiler<'c, 's> {
    columns: &'c [Column],
    warnings: &'c mut Warnings<'s>,
    /// The slots of the present stage.
    slots: Vec<Expr>,
    /// The number of slots in all stages so far.
    slot_count: usize,
    /// The payload that the first `payload.x` has read.
    decoded: Option<Source>,
    patterns: usize,
}

impl Compiler<'_, '_> {
    fn select(&mut self, query: &Query) -> Program {
        let (result, _) = self.fields(&query.fields, Scope::of_event());
        let mut scope = Scope::of_event();
        scope.merge(&result);
        let filter = self.filter(query.condition.as_ref(), &mut scope);
        Program { filter, each: None, output: self.output(result, 0) }
    }

    fn foreach(&mut self, query: &Query, each: &Each) -> Program {
        for field in &query.fields {
            if let Field::Star { at } = field {
                let failure = self.fail(*at, "`*` belongs behind DO, not behind FOREACH");
                self.store(failure);
            }
        }
        let (selected, array) = self.fields(&query.fields, Scope::of_event());
        let mut scope = Scope::of_event();
        scope.merge(&selected);
        let filter = self.filter(query.condition.as_ref(), &mut scope);

        let element = self.slot_count;
        self.slot_count += 1;
        let name = match query.fields.last() {
            Some(Field::Value { alias: Some(alias), .. }) => alias.segments.is_empty().then_some(alias.name),
            _ => Some("item"),
        };
        scope.aliases.extend(name.map(|name| (name.to_owned(), Binding::whole(Source::Slot(element)))));
        let incase = self.filter(each.condition.as_ref(), &mut scope);
        let result = if each.fields.is_empty() { scope } else { self.fields(&each.fields, scope).0 };
        Program { filter, each: Some((array, incase)), output: self.output(result, element) }
    }

    /// Returns the result of the fields, and the value of the last one.
    fn fields(&mut self, fields: &[Field], mut input: Scope) -> (Scope, Source) {
        let (mut result, mut last) = (Scope::default(), Source::Missing);
        for (index, field) in fields.iter().enumerate() {
            let Field::Value { node, alias } = field else {
                result.merge(&input);
                continue;
            };
            let value = self.value(node, &mut input);
            last = self.store(value);
            let made_up = format!("_v_{}", index + 1);
            let unnamed = Path {
                name: node.constant().and_then(Value::as_str).unwrap_or(&made_up),
                segments: Vec::new(),
            };
            let target = alias.as_ref().or(node.path()).unwrap_or(&unnamed);
            if alias.is_some() && target.name == PAYLOAD && !target.segments.is_empty() {
                // Writing into a payload that is not JSON fails, even if nothing reads the change.
                let check = self.read(target, &mut input);
                self.store(check);
            }
            self.write(target, last.clone(), &mut input);
            self.write(target, last.clone(), &mut result);
        }
        (result, last)
    }

    fn filter(&mut self, condition: Option<&Node>, scope: &mut Scope) -> Filter {
        let condition = condition.map(|node| self.condition(node, scope));
        Filter { slots: take(&mut self.slots), condition }
    }

    /// Slots from `first_own_slot` on serve only one result.
    fn output(&mut self, result: Scope, first_own_slot: usize) -> Output {
        let Scope { has_columns, columns: mut bindings, aliases } = result;
        // EMQ X 4.4 has such a key twice. Parsers keep the second, which is the whole column.
        bindings.extend(
            aliases.into_iter().filter(|(name, it)| !(has_columns && it.is_partial && self.is_column(name))),
        );
        let mut members = Vec::<Member>::new();
        for (name, mut binding) in bindings.into_iter().rev() {
            let source = self.apply_changes(&name, &mut binding);
            let is_own = matches!(source, Source::Slot(slot) if slot >= first_own_slot);
            members.push(Member {
                is_last_use: is_own && members.iter().all(|later| later.source != source),
                name,
                source,
            });
        }
        members.reverse();
        Output { slots: take(&mut self.slots), has_star: has_columns, members }
    }

    /// Gives a value a slot, unless it has a source already.
    fn store(&mut self, value: Expr) -> Source {
        if let Expr::Source(source) = value {
            return source;
        }
        self.slots.push(value);
        self.slot_count += 1;
        Source::Slot(self.slot_count - 1)
    }

    fn is_column(&self, name: &str) -> bool {
        self.columns.iter().any(|column| column.name() == name)
    }

    fn write(&mut self, path: &Path, value: Source, scope: &mut Scope) {
        let route = self.route(&path.segments, scope, Compiler::read_name);
        let base = scope.original(path.name);
        let is_column =
            scope.has_columns && self.is_column(path.name) && !scope.aliases.contains_key(path.name);
        let bindings = if is_column { &mut scope.columns } else { &mut scope.aliases };
        let binding = bindings
            .entry(path.name.to_owned())
            .or_insert(Binding { is_partial: true, ..Binding::whole(base) });
        if route.steps.is_empty() {
            *binding = Binding::whole(value);
        } else {
            binding.changes.push((Arc::new(route), value));
        }
    }

    fn read(&mut self, path: &Path, scope: &mut Scope) -> Expr {
        if path.name != PAYLOAD || path.segments.is_empty() {
            return self.read_name(path, scope);
        }
        let route = self.route(&path.segments, scope, Compiler::read_payload_index);
        self.read_payload(route, scope)
    }

    fn read_name(&mut self, path: &Path, scope: &mut Scope) -> Expr {
        let route = self.route(&path.segments, scope, Compiler::read_name);
        let source = self.resolve(path.name, &route, scope);
        if route.steps.is_empty() { Expr::Source(source) } else { Expr::Read(source, route) }
    }

    /// The `i` of `payload.a[i]` means `payload.i`.
    fn read_payload_index(&mut self, path: &Path, scope: &mut Scope) -> Expr {
        let mut route = self.route(&path.segments, scope, Compiler::read_payload_index);
        route.steps.insert(0, Step::Key(path.name.as_bytes().to_vec().into()));
        route.variables.iter_mut().for_each(|(position, _)| *position += 1);
        self.read_payload(route, scope)
    }

    fn read_payload(&mut self, route: Route, scope: &mut Scope) -> Expr {
        let source = if self.is_column(PAYLOAD) {
            self.resolve_column(PAYLOAD, &route, scope)
        } else {
            self.resolve(PAYLOAD, &route, scope)
        };
        Expr::ReadPayload { decoded: self.decoded.get_or_insert(source.clone()).clone(), source, route }
    }

    fn route(
        &mut self,
        segments: &[Segment],
        scope: &mut Scope,
        read_index: fn(&mut Self, &Path, &mut Scope) -> Expr,
    ) -> Route {
        let mut route = Route::default();
        for (position, segment) in segments.iter().enumerate() {
            route.steps.push(match segment {
                Segment::Fixed(step) => step.clone(),
                Segment::Variable(path) => {
                    route.variables.push((position, read_index(self, path, scope)));
                    Step::Index(0)
                }
            });
        }
        route
    }

    /// Returns a source of a name that is up to date along the route.
    fn resolve(&mut self, name: &str, route: &Route, scope: &mut Scope) -> Source {
        match scope.aliases.get_mut(name) {
            Some(binding) if binding.affects(route) => self.apply_changes(name, binding),
            Some(binding) => binding.base.clone(),
            None => self.resolve_column(name, route, scope),
        }
    }

    fn resolve_column(&mut self, name: &str, route: &Route, scope: &mut Scope) -> Source {
        match scope.columns.get_mut(name) {
            Some(binding) if binding.affects(route) => self.apply_changes(name, binding),
            Some(binding) => binding.base.clone(),
            None => scope.original(name),
        }
    }

    fn apply_changes(&mut self, name: &str, binding: &mut Binding) -> Source {
        if !binding.changes.is_empty() {
            let source = binding.base.clone();
            let base = match self.decoded.clone() {
                Some(decoded) if name == PAYLOAD => {
                    Expr::ReadPayload { source, decoded, route: Route::default() }
                }
                _ => Expr::Source(source),
            };
            binding.base =
                self.store(Expr::Update { base: base.into(), changes: take(&mut binding.changes) });
        }
        binding.base.clone()
    }

    fn condition(&mut self, node: &Node, scope: &mut Scope) -> Condition {
        match &node.kind {
            Kind::And(terms) => {
                Condition::And(terms.iter().map(|term| self.condition(term, scope)).collect())
            }
            Kind::Or(terms) => Condition::Or(terms.iter().map(|term| self.condition(term, scope)).collect()),
            Kind::Not(inner) => Condition::Not(self.value(inner, scope)),
            Kind::In(value, list) => Condition::In(self.value(value, scope), self.values(list, scope)),
            Kind::Compare(..) | Kind::Call(..) => Condition::Value(self.value(node, scope)),
            _ => Condition::Value(self.fail(node.at, "a value alone is not a condition; write `x = true`")),
        }
    }

    fn values(&mut self, nodes: &[Node], scope: &mut Scope) -> Vec<Expr> {
        nodes.iter().map(|node| self.value(node, scope)).collect()
    }

    fn value(&mut self, node: &Node, scope: &mut Scope) -> Expr {
        match &node.kind {
            Kind::Constant(value) => Expr::Constant(value.clone()),
            Kind::Path(path) => self.read(path, scope),
            Kind::Slice(path, first, last) => Expr::Slice(self.read(path, scope).into(), *first, *last),
            Kind::Range(first, last) => Expr::Range(*first, *last),
            Kind::Array(items) => Expr::Array(self.values(items, scope)),
            Kind::Negate(inner) => Expr::Negate(self.value(inner, scope).into()),
            Kind::Arithmetic(first, rest) => {
                let first = self.value(first, scope).into();
                Expr::Arithmetic(
                    first,
                    rest.iter().map(|(operator, node)| (*operator, self.value(node, scope))).collect(),
                )
            }
            Kind::Compare(Comparison::Reserved, _) => {
                self.fail(node.at, "`~=` is not an operator; `=~` matches a topic")
            }
            Kind::Compare(operator, sides) => {
                Expr::Compare(*operator, [self.value(&sides[0], scope), self.value(&sides[1], scope)].into())
            }
            Kind::Call(name, arguments) => self
                .call(name, arguments, scope)
                .unwrap_or_else(|fault| self.fail(node.at, &fault.to_string())),
            Kind::Case(case) => self.case(case, scope),
            Kind::In(..) => {
                self.fail(node.at, "IN cannot be negated or used as a value; write `NOT contains(x, [a, b])`")
            }
            Kind::Not(_) | Kind::And(_) | Kind::Or(_) => self.fail(
                node.at,
                "AND, OR and NOT cannot be negated or used as a value; negate each comparison",
            ),
        }
    }

    fn call(&mut self, name: &str, nodes: &[Node], scope: &mut Scope) -> Result<Expr, Fault> {
        let function = functions::find(name, nodes.len())?;
        let (mut arguments, mut pattern) = (self.values(nodes, scope), None);
        match function.needs {
            Needs::Column(column) => arguments
                .insert(0, Expr::Source(self.resolve_column(column.name(), &Route::default(), scope))),
            Needs::Pattern if self.patterns < PATTERNS_MAX => {
                self.patterns += 1;
                pattern = nodes[1]
                    .constant()
                    .and_then(Value::as_bytes)
                    .map(Pattern::new)
                    .transpose()?
                    .map(Box::new);
            }
            _ => {}
        }
        Ok(Expr::Call { function, arguments, pattern })
    }

    fn case(&mut self, case: &Case, scope: &mut Scope) -> Expr {
        let otherwise = case
            .otherwise
            .as_ref()
            .map_or(Expr::Constant(Value::Missing), |node| self.value(node, scope))
            .into();
        let branches = case.branches.iter();
        match &case.subject {
            None => Expr::Case {
                branches: branches
                    .map(|(when, then)| (self.condition(when, scope), self.value(then, scope)))
                    .collect(),
                otherwise,
            },
            Some(subject) => Expr::Switch {
                subject: self.value(subject, scope).into(),
                branches: branches
                    .map(|(when, then)| (self.value(when, scope), self.value(then, scope)))
                    .collect(),
                otherwise,
            },
        }
    }

    fn fail(&mut self, at: usize, cause: &str) -> Expr {
        self.warnings.add(at, format!("this fails whenever it runs: {cause}"));
        Expr::Fail(Fault::new(cause))
    }
}
