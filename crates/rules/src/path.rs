//! Reading and writing along a path such as `a.b[2]`. A path also leads into a text that holds JSON.

use std::borrow::Cow;

use crate::fault::{Budget, Fault};
use crate::json::{self, Json, JsonError, Tape};
use crate::value::{Object, Text, Value};

/// One step of a path.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Step<'a> {
    Key(Text<'a>),
    /// Counts from 1, or from -1 at the end. 0 is no element.
    Index(i64),
    /// `[0]`: a new first element.
    Front,
    /// `[-0]`: a new last element.
    Back,
}

impl Step<'_> {
    /// Splits keys at their dots.
    pub(crate) fn keys(path: &[u8]) -> impl Iterator<Item = Step<'static>> {
        path.split(|byte| *byte == b'.').map(|key| Step::Key(key.to_vec().into()))
    }

    pub(crate) fn view(&self) -> Step<'_> {
        if let Step::Key(key) = self { Step::Key(Cow::Borrowed(key)) } else { self.clone() }
    }

    /// Returns the position in an array of this length.
    fn position(&self, length: usize) -> Option<usize> {
        let Step::Index(index) = *self else { return None };
        let at = if index < 0 { index + length as i64 } else { index - 1 };
        usize::try_from(at).ok().filter(|at| *at < length)
    }
}

/// Follows a path through arrays and objects. Returns the value at which it ends or meets a text, and the remaining steps.
#[inline]
pub(crate) fn descend<'v, 'a, 'p>(
    mut value: &'v Value<'a>,
    mut path: &'p [Step<'p>],
) -> (&'v Value<'a>, &'p [Step<'p>]) {
    while let [step, rest @ ..] = path {
        let child = match (value, step) {
            (Value::Text(_), _) => break,
            (Value::Object(object), Step::Key(key)) => object.get(key),
            (Value::Array(items), _) => step.position(items.len()).map(|at| &items[at]),
            _ => None,
        };
        (value, path) = (child.unwrap_or(&Value::Missing), rest);
    }
    (value, path)
}

/// Returns a copy of the value at a path. The caller pays for it.
pub(crate) fn get<'a>(value: &Value<'a>, path: &[Step], budget: &mut Budget) -> Result<Value<'a>, Fault> {
    match descend(value, path) {
        (Value::Text(Cow::Borrowed(text)), rest @ [_, ..]) => get_in_text(text, rest, budget),
        (Value::Text(text), rest @ [_, ..]) => get_in_text(text, rest, budget).map(Value::into_owned),
        (value, _) => Ok(value.clone()),
    }
}

fn get_in_text<'t>(text: &'t [u8], path: &[Step], budget: &mut Budget) -> Result<Value<'t>, Fault> {
    let mut tape = Tape::default();
    if scan(&mut tape, text, budget)? {
        get_in_json(Json::root(text, &tape), path, budget)
    } else {
        Ok(Value::Missing)
    }
}

/// Scans a text, and tells whether it is JSON. JSON beyond the limits is a fault.
pub(crate) fn scan(tape: &mut Tape, text: &[u8], budget: &mut Budget) -> Result<bool, Fault> {
    budget.spend_steps(text.len() / json::SCANNED_BYTES_PER_STEP)?;
    match tape.scan(text) {
        Ok(()) => Ok(true),
        Err(JsonError::Syntax { .. }) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Returns the value at a path in scanned JSON. The caller pays for it.
#[inline]
pub(crate) fn get_in_json<'t>(
    json: Json<'t, '_>,
    mut path: &[Step],
    budget: &mut Budget,
) -> Result<Value<'t>, Fault> {
    let value = descend_json(json, &mut path, budget);
    if path.is_empty() { value } else { get_in_nested(value?, path, budget) }
}

/// Goes on in a text within JSON. This is a loop, because the sender decides how deeply such texts are nested.
#[inline(never)]
fn get_in_nested<'t>(
    mut value: Value<'t>,
    mut path: &[Step],
    budget: &mut Budget,
) -> Result<Value<'t>, Fault> {
    let mut tape = Tape::default();
    while !path.is_empty() {
        value = match value.as_bytes() {
            Some(text) if scan(&mut tape, text, budget)? => {
                descend_json(Json::root(text, &tape), &mut path, budget)?.into_owned()
            }
            _ => return Ok(Value::Missing),
        };
    }
    Ok(value)
}

/// Follows a path until it ends or meets a text, and removes the steps that it has taken.
#[inline]
fn descend_json<'t>(
    mut json: Json<'t, '_>,
    path: &mut &[Step],
    budget: &mut Budget,
) -> Result<Value<'t>, Fault> {
    while !json.is_text()
        && let Some(step) = path.split_off_first()
    {
        let child = match step {
            Step::Key(key) => json.member(key, budget)?,
            _ => element(json, step, budget)?,
        };
        let Some(child) = child else { return Ok(Value::Missing) };
        json = child;
    }
    json.to_value(budget)
}

fn element<'t, 'n>(
    json: Json<'t, 'n>,
    step: &Step,
    budget: &mut Budget,
) -> Result<Option<Json<'t, 'n>>, Fault> {
    // Only an index from the end needs the whole length.
    let enough = if let Step::Index(index @ 0..) = step { *index as usize } else { usize::MAX };
    let length = json.elements().take(enough).count();
    budget.spend_steps(length)?;
    Ok(step.position(length).and_then(|at| json.elements().nth(at)))
}

/// Sets the value at a path. A value on the way that is not the needed object or array is replaced by one.
/// An index beyond the end changes nothing.
pub(crate) fn put<'a>(
    mut target: &mut Value<'a>,
    path: impl IntoIterator<Item = Step<'a>>,
    value: Value<'a>,
    budget: &mut Budget,
) -> Result<(), Fault> {
    for mut step in path {
        let is_key = matches!(step, Step::Key(_));
        if !matches!((&*target, is_key), (Value::Object(_), true) | (Value::Array(_), false)) {
            // Of a text that holds JSON, only the part on the path is kept.
            let kept = get(target, std::slice::from_ref(&step), budget)?;
            (*target, step) = match step {
                Step::Key(key) => (Value::Object(Object::from(vec![(key.clone(), kept)])), Step::Key(key)),
                _ => (Value::array([kept]), Step::Index(1)),
            };
        }
        let child = match (target, step) {
            (Value::Object(object), Step::Key(key)) => {
                budget.spend_steps(1 + object.iter().len() / 8)?;
                Some(object.entry(key))
            }
            (Value::Array(items), step @ (Step::Front | Step::Back)) => {
                budget.spend_steps(1 + items.len() / 8)?;
                let at = if step == Step::Front { 0 } else { items.len() };
                items.insert(at, Value::Missing);
                items.get_mut(at)
            }
            (Value::Array(items), step) => step.position(items.len()).map(|at| &mut items[at]),
            _ => None,
        };
        let Some(child) = child else { return Ok(()) };
        target = child;
    }
    *target = value;
    Ok(())
}
