//! Runs a program on one event.
//!
//! Execution has a budget. Each expression costs one step; each value that is read or created is charged and depth-checked.

use std::borrow::Cow;
use std::mem::take;
use std::sync::Arc;

use smallvec::SmallVec;

use crate::dialect::Dialect;
use crate::event::Column;
use crate::fault::{Budget, Fault};
use crate::functions::{self, Call, Function};
use crate::host::Host;
use crate::input::Input;
use crate::json;
use crate::operator::{self, Arithmetic, Comparison};
use crate::path::{self, PathSegment};
use crate::pattern::Pattern;
use crate::program::{Condition, DynamicPath, Expr, Filter, OutputPlan, Program, ValueSource};
use crate::value::{VALUE_BYTES, Value};

/// The budget steps charged for each result of a rule. They pay for its actions, which run on the same thread.
pub(crate) const RESULT_STEPS: usize = 100;
const METADATA: &str = "metadata";
const PAYLOAD: ValueSource = ValueSource::Column(Column::Payload);

type EvalResult<'r> = Result<Value<'r>, Fault>;

/// Runs a program on one event, and returns its results. Returns `None` if `WHERE` is false.
pub(crate) fn run<'r>(
    program: &'r Program,
    input: &'r Input,
    rule_id: &'r str,
    host: &mut dyn Host,
) -> Result<Option<Vec<Value<'r>>>, Fault> {
    let budget = Budget::new(input.payload.as_bytes().map_or(0, <[u8]>::len));
    let (dialect, is_strict) = (program.dialect, program.is_strict);
    let mut run = Evaluator { dialect, is_strict, input, rule_id, host, budget, slots: SmallVec::new() };
    let clause = if program.each.is_some() { "FOREACH" } else { "SELECT" };
    if !run.eval_filter(&program.filter, clause, "WHERE")? {
        return Ok(None);
    }
    Ok(Some(match &program.each {
        None => vec![run.build_result(&program.output).map_err(|fault| fault.prefixed_with(clause))?],
        Some((array, incase)) => run.eval_foreach(array, incase, &program.output)?,
    }))
}

struct Evaluator<'r, 'a, 'h> {
    dialect: Dialect,
    is_strict: bool,
    input: &'r Input<'a>,
    rule_id: &'r str,
    host: &'h mut dyn Host,
    budget: Budget,
    slots: SmallVec<Value<'r>, 8>,
}

impl<'r> Evaluator<'r, '_, '_> {
    #[inline]
    fn eval_filter(&mut self, filter: &'r Filter, fields_clause: &str, clause: &str) -> Result<bool, Fault> {
        self.fill_slots(&filter.slots).map_err(|fault| fault.prefixed_with(fields_clause))?;
        let Some(condition) = &filter.condition else { return Ok(true) };
        self.eval_condition(condition).and_then(require_boolean).map_err(|fault| fault.prefixed_with(clause))
    }

    #[inline]
    fn fill_slots(&mut self, slots: &'r [Expr]) -> Result<(), Fault> {
        for expr in slots {
            let value = self.eval_expr(expr)?;
            self.slots.push(value);
        }
        Ok(())
    }

    #[inline(never)]
    fn eval_foreach(
        &mut self,
        array: &ValueSource,
        incase: &'r Filter,
        output: &'r OutputPlan,
    ) -> Result<Vec<Value<'r>>, Fault> {
        let (mut results, shared_slots) = (Vec::new(), self.slots.len());
        let Value::Array(elements) = self.read_source(array) else { return Ok(results) };
        for element in elements {
            self.slots.truncate(shared_slots);
            self.slots.push(element);
            if self.eval_filter(incase, "INCASE", "INCASE")? {
                results.push(self.build_result(output).map_err(|fault| fault.prefixed_with("DO"))?);
            }
        }
        Ok(results)
    }

    #[inline(never)]
    fn build_result(&mut self, output: &'r OutputPlan) -> EvalResult<'r> {
        self.budget.spend_steps(RESULT_STEPS)?;
        self.fill_slots(&output.slots)?;
        let mut members = Vec::with_capacity(output.members.len());
        for member in &output.members {
            self.budget.spend_bytes(2 * VALUE_BYTES + member.name.len())?;
            let value = match member.source {
                ValueSource::Slot(slot) if member.is_last_use => take(&mut self.slots[slot]),
                _ => self.read_and_charge_budget(&member.source)?,
            };
            members.push((member.name.as_bytes().into(), value));
        }
        if !output.has_star {
            return Ok(Value::Object(members.into()));
        }
        let mut all = self.input.columns_object(self.dialect, members.len() + 1);
        *all.entry(METADATA.as_bytes().into()) = self.metadata();
        self.budget.spend_bytes(all.iter().len() * 2 * VALUE_BYTES)?;
        all.iter().try_for_each(|(_, value)| value.charge(&mut self.budget))?;
        members.into_iter().for_each(|(name, value)| *all.entry(name) = value);
        Ok(Value::Object(all))
    }

    /// Returns `None` if a function returns a non-boolean. `WHEN` treats that as false; all other clauses raise a fault.
    fn eval_condition(&mut self, condition: &'r Condition) -> Result<Option<bool>, Fault> {
        match condition {
            Condition::Value(Expr::Compare(operator, sides)) => self.compare(*operator, sides).map(Some),
            Condition::Value(expr) => Ok(if let Value::Bool(it) = self.eval_expr(expr)? { Some(it) } else { None }),
            Condition::Not(expr) => Ok(Some(matches!(self.eval_expr(expr)?, Value::Bool(false)))),
            Condition::In(expr, list) => {
                let value = self.eval_expr(expr)?;
                list.iter().try_fold(false, |found, item| Ok(found | (self.eval_expr(item)? == value))).map(Some)
            }
            Condition::And(terms) | Condition::Or(terms) => {
                let undecided = matches!(condition, Condition::And(_));
                let mut result = Some(undecided);
                for term in terms {
                    if require_boolean(result)? != undecided {
                        break;
                    }
                    result = self.eval_condition(term)?;
                }
                Ok(result)
            }
        }
    }

    fn compare(&mut self, operator: Comparison, sides: &'r [Expr; 2]) -> Result<bool, Fault> {
        match sides {
            [Expr::Source(ValueSource::Slot(slot)), Expr::Constant(right @ (Value::Int(_) | Value::Float(_)))] => {
                self.budget.spend_steps(1)?;
                self.slots[*slot].charge(&mut self.budget)?;
                operator.apply(&self.slots[*slot], right)
            }
            [left, right] => operator.apply(&self.eval_expr(left)?, &self.eval_expr(right)?),
        }
    }

    fn eval_expr(&mut self, expr: &'r Expr) -> EvalResult<'r> {
        self.budget.spend_steps(1)?;
        let value = match expr {
            Expr::Constant(value) => Ok(value.as_borrowed()),
            Expr::Source(source) => Ok(self.read_source(source)),
            Expr::Read(source, route) => self.read_path(source, route),
            Expr::ReadPayload {
                source: ValueSource::Column(Column::Payload),
                decoded: ValueSource::Column(Column::Payload),
                route,
            } if route.variables.is_empty() => self.input.read_payload(&route.steps, &mut self.budget),
            Expr::ReadPayload { source, decoded, route } => self.read_payload(source, decoded, route),
            Expr::Update { base, changes } => self.eval_update(base, changes),
            Expr::Slice(array, first, last) => {
                self.eval_expr(array).and_then(|array| slice_array(&array, *first, *last))
            }
            Expr::Range(first, last) => integer_range(*first, *last, &self.budget),
            Expr::Array(items) => {
                items.iter().map(|item| self.eval_expr(item)).collect::<Result<_, _>>().map(Value::Array)
            }
            Expr::Negate(inner) => self.eval_expr(inner).and_then(|value| operator::negate(&value)),
            Expr::Arithmetic(first, rest) => return self.eval_arithmetic(first, rest),
            Expr::Compare(operator, sides) => self.compare(*operator, sides).map(Value::Bool),
            Expr::Call { function, arguments, pattern } => self.call(function, arguments, pattern.as_deref()),
            Expr::Case { branches, otherwise } => return self.eval_case(branches, otherwise),
            Expr::Switch { subject, branches, otherwise } => {
                return self.eval_switch(subject, branches, otherwise);
            }
            Expr::Fail(fault) => Err(fault.clone()),
        }?;
        value.charge(&mut self.budget)?;
        Ok(value)
    }

    fn read_source(&self, source: &ValueSource) -> Value<'r> {
        match source {
            ValueSource::Missing => Value::Missing,
            ValueSource::Column(column) => self.input.column(self.dialect, *column),
            ValueSource::Slot(slot) => self.slots[*slot].clone(),
            ValueSource::Other(name) if **name == *METADATA => self.metadata(),
            ValueSource::Other(name) => {
                self.input.example.and_then(|example| example.get(name.as_bytes())).cloned().into()
            }
        }
    }

    fn read_and_charge_budget(&mut self, source: &ValueSource) -> EvalResult<'r> {
        let value = self.read_source(source);
        value.charge(&mut self.budget).map(|()| value)
    }

    fn metadata(&self) -> Value<'r> {
        Value::object([("rule_id", self.rule_id.into())])
    }

    /// Evaluates the variable indexes of a path, and returns its concrete segments.
    fn resolve_path(&mut self, route: &'r DynamicPath) -> Result<Cow<'r, [PathSegment<'r>]>, Fault> {
        self.budget.spend_steps(route.steps.len())?;
        if route.variables.is_empty() {
            return Ok(Cow::Borrowed(&route.steps));
        }
        let mut steps: Vec<_> = route.steps.iter().map(PathSegment::as_borrowed).collect();
        for (position, expr) in &route.variables {
            if let Value::Int(index) = self.eval_expr(expr)? {
                steps[*position] = PathSegment::Index(index);
            }
        }
        Ok(steps.into())
    }

    #[inline(never)]
    fn read_path(&mut self, source: &ValueSource, route: &'r DynamicPath) -> EvalResult<'r> {
        let steps = self.resolve_path(route)?;
        match source {
            ValueSource::Slot(slot) => path::get(&self.slots[*slot], &steps, &mut self.budget),
            _ if *source == PAYLOAD && self.input.has_json() => self.input.read_payload(&steps, &mut self.budget),
            _ => path::get(&self.read_and_charge_budget(source)?, &steps, &mut self.budget),
        }
    }

    #[inline(never)]
    fn read_payload(&mut self, source: &ValueSource, decoded: &ValueSource, route: &'r DynamicPath) -> EvalResult<'r> {
        let is_text = |source: &ValueSource| match source {
            ValueSource::Slot(slot) => self.slots[*slot].as_bytes().is_some(),
            _ => self.read_source(source).as_bytes().is_some(),
        };
        if !is_text(source) {
            return self.read_path(source, route);
        }
        let source = if is_text(decoded) { decoded } else { source };
        let steps = self.resolve_path(route)?;
        if *source == PAYLOAD {
            return self.input.read_payload(&steps, &mut self.budget);
        }
        let text = self.read_and_charge_budget(source)?;
        let whole = json::parse(text.as_bytes().unwrap_or_default(), &mut self.budget)
            .map_err(|fault| fault.prefixed_with("payload"))?;
        path::get(&whole, &steps, &mut self.budget).map(Value::into_owned)
    }

    #[inline(never)]
    fn eval_update(&mut self, base: &'r Expr, changes: &'r [(Arc<DynamicPath>, ValueSource)]) -> EvalResult<'r> {
        let mut value = self.eval_expr(base)?;
        for (route, source) in changes {
            let part = self.read_and_charge_budget(source)?;
            match self.resolve_path(route)? {
                Cow::Borrowed(steps) => {
                    path::put(&mut value, steps.iter().map(PathSegment::as_borrowed), part, &mut self.budget)?
                }
                Cow::Owned(steps) => path::put(&mut value, steps, part, &mut self.budget)?,
            }
        }
        Ok(value)
    }

    #[inline(never)]
    fn eval_arithmetic(&mut self, first: &'r Expr, rest: &'r [(Arithmetic, Expr)]) -> EvalResult<'r> {
        let mut value = self.eval_expr(first)?;
        for (operator, expr) in rest {
            let right = self.eval_expr(expr)?;
            let has_text = || value.as_bytes().or(right.as_bytes()).is_some();
            value = if self.dialect == Dialect::Extended && *operator == Arithmetic::Add && has_text() {
                let is_known = !self.is_strict || !(value.lacks_text() || right.lacks_text());
                is_known.then(|| [self.dialect.text(&value), self.dialect.text(&right)].concat()).into()
            } else {
                operator.apply(&value, &right)?
            };
            value.charge(&mut self.budget)?;
        }
        Ok(value)
    }

    #[inline(never)]
    fn call(&mut self, function: &Function, arguments: &'r [Expr], pattern: Option<&Pattern>) -> EvalResult<'r> {
        let mut values = SmallVec::<Value, 6>::new();
        for argument in arguments {
            values.push(self.eval_expr(argument)?);
        }
        function.call(&mut Call {
            arguments: &values,
            budget: &mut self.budget,
            host: self.host,
            schemas: self.input.schemas,
            pattern,
            dialect: self.dialect,
            is_strict: self.is_strict,
        })
    }

    #[inline(never)]
    fn eval_case(&mut self, branches: &'r [(Condition, Expr)], otherwise: &'r Expr) -> EvalResult<'r> {
        for (when, then) in branches {
            if self.eval_condition(when)? == Some(true) {
                return self.eval_expr(then);
            }
        }
        self.eval_expr(otherwise)
    }

    #[inline(never)]
    fn eval_switch(&mut self, subject: &'r Expr, branches: &'r [(Expr, Expr)], otherwise: &'r Expr) -> EvalResult<'r> {
        let subject = self.eval_expr(subject)?;
        for (when, then) in branches {
            if self.eval_expr(when)? == subject {
                return self.eval_expr(then);
            }
        }
        self.eval_expr(otherwise)
    }
}

fn require_boolean(truth: Option<bool>) -> Result<bool, Fault> {
    truth.ok_or_else(|| Fault::new("a condition is neither true nor false"))
}

fn integer_range(first: i64, last: i64, budget: &Budget) -> EvalResult<'static> {
    let length = usize::try_from(last.saturating_sub(first).saturating_add(1))
        .map_err(|_| Fault::new("a range runs backwards"))?;
    budget.check_bytes(length.saturating_mul(VALUE_BYTES))?;
    Ok(Value::array((first..=last).map(Value::Int)))
}

fn slice_array<'r>(array: &Value<'r>, first: i64, last: i64) -> EvalResult<'r> {
    let Value::Array(items) = array else { return Err(array.type_error("an array before a range")) };
    if first == 0 || last == 0 {
        return Err(Fault::new("arrays count from 1"));
    }
    let [first, last] = [first, last].map(|index| if index < 0 { index + items.len() as i64 + 1 } else { index });
    functions::sublist(items, first, last.saturating_sub(first).saturating_add(1))
}
