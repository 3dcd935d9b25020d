//! Runs a program on one event.
//!
//! Each expression costs a step, and each value that is read or made is paid for and checked for its depth.

use std::borrow::Cow;
use std::mem::take;
use std::sync::Arc;

use smallvec::SmallVec;

use crate::event::Column;
use crate::fault::{Budget, Fault};
use crate::functions::{self, Call, Function};
use crate::host::Host;
use crate::input::Input;
use crate::json;
use crate::operator::{self, Arithmetic, Comparison};
use crate::path::{self, Step};
use crate::pattern::Pattern;
use crate::program::{Condition, Expr, Filter, Output, Program, Route, Source};
use crate::value::{VALUE_BYTES, Value};

/// The cost of one result, whose actions run on the same thread.
pub(crate) const RESULT_STEPS: usize = 100;
const METADATA: &str = "metadata";
const PAYLOAD: Source = Source::Column(Column::Payload);

type Evaluated<'r> = Result<Value<'r>, Fault>;

/// Returns `None` if `WHERE` is false.
pub(crate) fn run<'r>(
    program: &'r Program,
    input: &'r Input,
    rule_id: &'r str,
    host: &mut dyn Host,
) -> Result<Option<Vec<Value<'r>>>, Fault> {
    let budget = Budget::new(input.payload.as_bytes().map_or(0, <[u8]>::len));
    let mut run = Run { input, rule_id, host, budget, slots: SmallVec::new() };
    let clause = if program.each.is_some() { "FOREACH" } else { "SELECT" };
    if !run.filter(&program.filter, clause, "WHERE")? {
        return Ok(None);
    }
    Ok(Some(match &program.each {
        None => vec![run.output(&program.output).map_err(|fault| fault.within(clause))?],
        Some((array, incase)) => run.each(array, incase, &program.output)?,
    }))
}

struct Run<'r, 'a, 'h> {
    input: &'r Input<'a>,
    rule_id: &'r str,
    host: &'h mut dyn Host,
    budget: Budget,
    slots: SmallVec<[Value<'r>; 8]>,
}

impl<'r> Run<'r, '_, '_> {
    #[inline]
    fn filter(&mut self, filter: &'r Filter, fields_clause: &str, clause: &str) -> Result<bool, Fault> {
        self.fill(&filter.slots).map_err(|fault| fault.within(fields_clause))?;
        let Some(condition) = &filter.condition else { return Ok(true) };
        self.condition(condition).and_then(boolean).map_err(|fault| fault.within(clause))
    }

    #[inline]
    fn fill(&mut self, slots: &'r [Expr]) -> Result<(), Fault> {
        for expr in slots {
            let value = self.value(expr)?;
            self.slots.push(value);
        }
        Ok(())
    }

    #[inline(never)]
    fn each(
        &mut self,
        array: &Source,
        incase: &'r Filter,
        output: &'r Output,
    ) -> Result<Vec<Value<'r>>, Fault> {
        let (mut results, shared_slots) = (Vec::new(), self.slots.len());
        let Value::Array(elements) = self.source(array) else { return Ok(results) };
        for element in elements {
            self.slots.truncate(shared_slots);
            self.slots.push(element);
            if self.filter(incase, "INCASE", "INCASE")? {
                results.push(self.output(output).map_err(|fault| fault.within("DO"))?);
            }
        }
        Ok(results)
    }

    #[inline(never)]
    fn output(&mut self, output: &'r Output) -> Evaluated<'r> {
        self.budget.spend_steps(RESULT_STEPS)?;
        self.fill(&output.slots)?;
        let mut members = Vec::with_capacity(output.members.len());
        for member in &output.members {
            self.budget.spend_bytes(2 * VALUE_BYTES + member.name.len())?;
            let value = match member.source {
                Source::Slot(slot) if member.is_last_use => take(&mut self.slots[slot]),
                _ => self.copy(&member.source)?,
            };
            members.push((member.name.as_bytes().into(), value));
        }
        if !output.has_star {
            return Ok(Value::Object(members.into()));
        }
        let mut all = self.input.object(members.len() + 1);
        *all.entry(METADATA.as_bytes().into()) = self.metadata();
        self.budget.spend_bytes(all.iter().len() * 2 * VALUE_BYTES)?;
        all.iter().try_for_each(|(_, value)| value.charge(&mut self.budget))?;
        members.into_iter().for_each(|(name, value)| *all.entry(name) = value);
        Ok(Value::Object(all))
    }

    /// Returns `None` if a function gives something else than a boolean. `WHEN` takes that as false, and all others as a fault.
    fn condition(&mut self, condition: &'r Condition) -> Result<Option<bool>, Fault> {
        match condition {
            Condition::Value(Expr::Compare(operator, sides)) => self.compare(*operator, sides).map(Some),
            Condition::Value(expr) => {
                Ok(if let Value::Bool(it) = self.value(expr)? { Some(it) } else { None })
            }
            Condition::Not(expr) => Ok(Some(matches!(self.value(expr)?, Value::Bool(false)))),
            Condition::In(expr, list) => {
                let value = self.value(expr)?;
                list.iter().try_fold(false, |found, item| Ok(found | (self.value(item)? == value))).map(Some)
            }
            Condition::And(terms) | Condition::Or(terms) => {
                let undecided = matches!(condition, Condition::And(_));
                let mut result = Some(undecided);
                for term in terms {
                    if boolean(result)? != undecided {
                        break;
                    }
                    result = self.condition(term)?;
                }
                Ok(result)
            }
        }
    }

    fn compare(&mut self, operator: Comparison, sides: &'r [Expr; 2]) -> Result<bool, Fault> {
        match sides {
            [Expr::Source(Source::Slot(slot)), Expr::Constant(right @ (Value::Int(_) | Value::Float(_)))] => {
                self.budget.spend_steps(1)?;
                self.slots[*slot].charge(&mut self.budget)?;
                operator.apply(&self.slots[*slot], right)
            }
            [left, right] => operator.apply(&self.value(left)?, &self.value(right)?),
        }
    }

    fn value(&mut self, expr: &'r Expr) -> Evaluated<'r> {
        self.budget.spend_steps(1)?;
        let value = match expr {
            Expr::Constant(value) => Ok(value.view()),
            Expr::Source(source) => Ok(self.source(source)),
            Expr::Read(source, route) => self.read(source, route),
            Expr::ReadPayload {
                source: Source::Column(Column::Payload),
                decoded: Source::Column(Column::Payload),
                route,
            } if route.variables.is_empty() => self.input.read_payload(&route.steps, &mut self.budget),
            Expr::ReadPayload { source, decoded, route } => self.read_payload(source, decoded, route),
            Expr::Update { base, changes } => self.update(base, changes),
            Expr::Slice(array, first, last) => {
                self.value(array).and_then(|array| slice(&array, *first, *last))
            }
            Expr::Range(first, last) => range(*first, *last, &self.budget),
            Expr::Array(items) => {
                items.iter().map(|item| self.value(item)).collect::<Result<_, _>>().map(Value::Array)
            }
            Expr::Negate(inner) => self.value(inner).and_then(|value| operator::negate(&value)),
            Expr::Arithmetic(first, rest) => return self.arithmetic(first, rest),
            Expr::Compare(operator, sides) => self.compare(*operator, sides).map(Value::Bool),
            Expr::Call { function, arguments, pattern } => self.call(function, arguments, pattern.as_deref()),
            Expr::Case { branches, otherwise } => return self.case(branches, otherwise),
            Expr::Switch { subject, branches, otherwise } => {
                return self.switch(subject, branches, otherwise);
            }
            Expr::Fail(fault) => Err(fault.clone()),
        }?;
        value.charge(&mut self.budget)?;
        Ok(value)
    }

    fn source(&self, source: &Source) -> Value<'r> {
        match source {
            Source::Missing => Value::Missing,
            Source::Column(column) => self.input.column(*column),
            Source::Slot(slot) => self.slots[*slot].clone(),
            Source::Other(name) if **name == *METADATA => self.metadata(),
            Source::Other(name) => {
                self.input.example.and_then(|example| example.get(name.as_bytes())).cloned().into()
            }
        }
    }

    fn copy(&mut self, source: &Source) -> Evaluated<'r> {
        let value = self.source(source);
        value.charge(&mut self.budget).map(|()| value)
    }

    fn metadata(&self) -> Value<'r> {
        Value::object([("rule_id", self.rule_id.into())])
    }

    /// Computes the indices of a route.
    fn steps(&mut self, route: &'r Route) -> Result<Cow<'r, [Step<'r>]>, Fault> {
        self.budget.spend_steps(route.steps.len())?;
        if route.variables.is_empty() {
            return Ok(Cow::Borrowed(&route.steps));
        }
        let mut steps: Vec<_> = route.steps.iter().map(Step::view).collect();
        for (position, expr) in &route.variables {
            if let Value::Int(index) = self.value(expr)? {
                steps[*position] = Step::Index(index);
            }
        }
        Ok(steps.into())
    }

    #[inline(never)]
    fn read(&mut self, source: &Source, route: &'r Route) -> Evaluated<'r> {
        let steps = self.steps(route)?;
        match source {
            Source::Slot(slot) => path::get(&self.slots[*slot], &steps, &mut self.budget),
            _ if *source == PAYLOAD && self.input.has_json() => {
                self.input.read_payload(&steps, &mut self.budget)
            }
            _ => path::get(&self.copy(source)?, &steps, &mut self.budget),
        }
    }

    #[inline(never)]
    fn read_payload(&mut self, source: &Source, decoded: &Source, route: &'r Route) -> Evaluated<'r> {
        let is_text = |source: &Source| match source {
            Source::Slot(slot) => self.slots[*slot].as_bytes().is_some(),
            _ => self.source(source).as_bytes().is_some(),
        };
        if !is_text(source) {
            return self.read(source, route);
        }
        let source = if is_text(decoded) { decoded } else { source };
        let steps = self.steps(route)?;
        if *source == PAYLOAD {
            return self.input.read_payload(&steps, &mut self.budget);
        }
        let text = self.copy(source)?;
        let whole = json::parse(text.as_bytes().unwrap_or_default(), &mut self.budget)
            .map_err(|fault| fault.within("payload"))?;
        path::get(&whole, &steps, &mut self.budget).map(Value::into_owned)
    }

    #[inline(never)]
    fn update(&mut self, base: &'r Expr, changes: &'r [(Arc<Route>, Source)]) -> Evaluated<'r> {
        let mut value = self.value(base)?;
        for (route, source) in changes {
            let part = self.copy(source)?;
            match self.steps(route)? {
                Cow::Borrowed(steps) => {
                    path::put(&mut value, steps.iter().map(Step::view), part, &mut self.budget)?
                }
                Cow::Owned(steps) => path::put(&mut value, steps, part, &mut self.budget)?,
            }
        }
        Ok(value)
    }

    #[inline(never)]
    fn arithmetic(&mut self, first: &'r Expr, rest: &'r [(Arithmetic, Expr)]) -> Evaluated<'r> {
        let mut value = self.value(first)?;
        for (operator, expr) in rest {
            value = operator.apply(&value, &self.value(expr)?)?;
            value.charge(&mut self.budget)?;
        }
        Ok(value)
    }

    #[inline(never)]
    fn call(
        &mut self,
        function: &Function,
        arguments: &'r [Expr],
        pattern: Option<&Pattern>,
    ) -> Evaluated<'r> {
        let mut values = SmallVec::<[Value; 6]>::new();
        for argument in arguments {
            values.push(self.value(argument)?);
        }
        function.call(&mut Call { arguments: &values, budget: &mut self.budget, host: self.host, pattern })
    }

    #[inline(never)]
    fn case(&mut self, branches: &'r [(Condition, Expr)], otherwise: &'r Expr) -> Evaluated<'r> {
        for (when, then) in branches {
            if self.condition(when)? == Some(true) {
                return self.value(then);
            }
        }
        self.value(otherwise)
    }

    #[inline(never)]
    fn switch(
        &mut self,
        subject: &'r Expr,
        branches: &'r [(Expr, Expr)],
        otherwise: &'r Expr,
    ) -> Evaluated<'r> {
        let subject = self.value(subject)?;
        for (when, then) in branches {
            if self.value(when)? == subject {
                return self.value(then);
            }
        }
        self.value(otherwise)
    }
}

fn boolean(truth: Option<bool>) -> Result<bool, Fault> {
    truth.ok_or_else(|| Fault::new("a condition is neither true nor false"))
}

fn range(first: i64, last: i64, budget: &Budget) -> Evaluated<'static> {
    let length = usize::try_from(last.saturating_sub(first).saturating_add(1))
        .map_err(|_| Fault::new("a range runs backwards"))?;
    budget.check_bytes(length.saturating_mul(VALUE_BYTES))?;
    Ok(Value::array((first..=last).map(Value::Int)))
}

fn slice<'r>(array: &Value<'r>, first: i64, last: i64) -> Evaluated<'r> {
    let Value::Array(items) = array else { return Err(array.is_not("an array before a range")) };
    if first == 0 || last == 0 {
        return Err(Fault::new("arrays count from 1"));
    }
    let [first, last] =
        [first, last].map(|index| if index < 0 { index + items.len() as i64 + 1 } else { index });
    functions::sublist(items, first, last.saturating_sub(first).saturating_add(1))
}
