//! Reading and writing along a path such as `a.b[2]`. A path can continue inside a text value that holds JSON.

use std::borrow::Cow;

use crate::fault::{Budget, Fault};
use crate::json::{self, Json, JsonError, Tape};
use crate::value::{Object, Text, Value};

/// One segment of a path: an object key or an array index.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum PathSegment<'a> {
    Key(Text<'a>),
    /// An array index. 1 is the first element, -1 is the last element, and 0 selects nothing.
    Index(i64),
    /// `[0]`: a new first element.
    Front,
    /// `[-0]`: a new last element.
    Back,
}

impl PathSegment<'_> {
    /// Splits a path such as `a.b.c` at its dots into key segments.
    pub(crate) fn from_dotted_keys(path: &[u8]) -> impl Iterator<Item = PathSegment<'static>> {
        path.split(|byte| *byte == b'.').map(|key| PathSegment::Key(key.to_vec().into()))
    }

    pub(crate) fn as_borrowed(&self) -> PathSegment<'_> {
        if let PathSegment::Key(key) = self { PathSegment::Key(Cow::Borrowed(key)) } else { self.clone() }
    }

    /// Converts an index segment to a zero-based position in an array of this length, if it is in range.
    fn position(&self, length: usize) -> Option<usize> {
        let PathSegment::Index(index) = *self else { return None };
        let at = if index < 0 { index + length as i64 } else { index - 1 };
        usize::try_from(at).ok().filter(|at| *at < length)
    }
}

/// Follows a path through arrays and objects to its end or to a text. Returns that value and the remaining segments.
#[inline]
pub(crate) fn descend<'v, 'a, 'p>(
    mut value: &'v Value<'a>,
    mut path: &'p [PathSegment<'p>],
) -> (&'v Value<'a>, &'p [PathSegment<'p>]) {
    while let [step, rest @ ..] = path {
        let child = match (value, step) {
            (Value::Text(_), _) => break,
            (Value::Object(object), PathSegment::Key(key)) => object.get(key),
            (Value::Array(items), _) => step.position(items.len()).map(|at| &items[at]),
            _ => None,
        };
        (value, path) = (child.unwrap_or(&Value::Missing), rest);
    }
    (value, path)
}

/// Returns a copy of the value at a path. The caller must charge the copy to the budget.
pub(crate) fn get<'a>(value: &Value<'a>, path: &[PathSegment], budget: &mut Budget) -> Result<Value<'a>, Fault> {
    match descend(value, path) {
        (Value::Text(Cow::Borrowed(text)), rest @ [_, ..]) => get_in_text(text, rest, budget),
        (Value::Text(text), rest @ [_, ..]) => get_in_text(text, rest, budget).map(Value::into_owned),
        (value, _) => Ok(value.clone()),
    }
}

fn get_in_text<'t>(text: &'t [u8], path: &[PathSegment], budget: &mut Budget) -> Result<Value<'t>, Fault> {
    let mut tape = Tape::default();
    if scan_json(&mut tape, text, budget)? {
        get_in_json(Json::root(text, &tape), path, budget)
    } else {
        Ok(Value::Missing)
    }
}

/// Scans a text, and tells whether it is JSON. JSON beyond the limits is a fault.
pub(crate) fn scan_json(tape: &mut Tape, text: &[u8], budget: &mut Budget) -> Result<bool, Fault> {
    budget.spend_steps(text.len() / json::SCANNED_BYTES_PER_STEP)?;
    match tape.scan(text) {
        Ok(()) => Ok(true),
        Err(JsonError::Syntax { .. }) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Returns the value at a path in scanned JSON. The caller must charge the value to the budget.
#[inline]
pub(crate) fn get_in_json<'t>(
    json: Json<'t, '_>,
    mut path: &[PathSegment],
    budget: &mut Budget,
) -> Result<Value<'t>, Fault> {
    let value = descend_json(json, &mut path, budget);
    if path.is_empty() { value } else { get_in_nested_json(value?, path, budget) }
}

/// Continues a path in a JSON string that itself holds JSON. It does not recurse, as the publisher controls the depth.
#[inline(never)]
fn get_in_nested_json<'t>(
    mut value: Value<'t>,
    mut path: &[PathSegment],
    budget: &mut Budget,
) -> Result<Value<'t>, Fault> {
    let mut tape = Tape::default();
    while !path.is_empty() {
        value = match value.as_bytes() {
            Some(text) if scan_json(&mut tape, text, budget)? => {
                descend_json(Json::root(text, &tape), &mut path, budget)?.into_owned()
            }
            _ => return Ok(Value::Missing),
        };
    }
    Ok(value)
}

/// Follows a path until it ends or reaches a JSON string, and removes the consumed segments from `path`.
#[inline]
fn descend_json<'t>(
    mut json: Json<'t, '_>,
    path: &mut &[PathSegment],
    budget: &mut Budget,
) -> Result<Value<'t>, Fault> {
    while !json.is_text()
        && let Some(step) = path.split_off_first()
    {
        let child = match step {
            PathSegment::Key(key) => json.member(key, budget)?,
            _ => json_array_element(json, step, budget)?,
        };
        let Some(child) = child else { return Ok(Value::Missing) };
        json = child;
    }
    json.to_value(budget)
}

fn json_array_element<'t, 'n>(
    json: Json<'t, 'n>,
    step: &PathSegment,
    budget: &mut Budget,
) -> Result<Option<Json<'t, 'n>>, Fault> {
    // Only a negative index requires counting all elements of the array.
    let enough = if let PathSegment::Index(index @ 0..) = step { *index as usize } else { usize::MAX };
    let length = json.elements().take(enough).count();
    budget.spend_steps(length)?;
    Ok(step.position(length).and_then(|at| json.elements().nth(at)))
}

/// Sets the value at a path. An intermediate value of the wrong type is replaced by an object or array. An index beyond the
/// end of an array changes nothing.
pub(crate) fn put<'a>(
    mut target: &mut Value<'a>,
    path: impl IntoIterator<Item = PathSegment<'a>>,
    value: Value<'a>,
    budget: &mut Budget,
) -> Result<(), Fault> {
    for mut step in path {
        let is_key = matches!(step, PathSegment::Key(_));
        if !matches!((&*target, is_key), (Value::Object(_), true) | (Value::Array(_), false)) {
            // If the target is a text that holds JSON, only the member that the path selects is kept.
            let kept = get(target, std::slice::from_ref(&step), budget)?;
            (*target, step) = match step {
                PathSegment::Key(key) => {
                    (Value::Object(Object::from(vec![(key.clone(), kept)])), PathSegment::Key(key))
                }
                _ => (Value::array([kept]), PathSegment::Index(1)),
            };
        }
        let child = match (target, step) {
            (Value::Object(object), PathSegment::Key(key)) => {
                budget.spend_steps(1 + object.iter().len() / 8)?;
                Some(object.entry(key))
            }
            (Value::Array(items), step @ (PathSegment::Front | PathSegment::Back)) => {
                budget.spend_steps(1 + items.len() / 8)?;
                let at = if step == PathSegment::Front { 0 } else { items.len() };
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
