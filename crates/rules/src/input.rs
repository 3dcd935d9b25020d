//! One event, as all rules that match it share it.

use std::cell::{OnceCell, RefCell};

use crate::event::{Column, Columns};
use crate::fault::{Budget, Fault};
use crate::json::{Json, JsonError, Tape};
use crate::path::{self, Step};
use crate::value::{Object, Value};

/// The columns of an event. Its payload is scanned when the first rule looks into it, and never again.
pub struct Input<'a> {
    columns: &'a dyn Columns<'a>,
    /// All columns of the event of a test, which may have any names.
    pub(crate) example: Option<&'a Object<'a>>,
    pub(crate) payload: Value<'a>,
    scanned: OnceCell<Result<(), JsonError>>,
    /// It is filled in place, because it is large.
    tape: RefCell<Tape>,
}

impl<'a> Input<'a> {
    /// Wraps an event, without an allocation.
    #[inline]
    pub fn new(columns: &'a dyn Columns<'a>) -> Input<'a> {
        Input {
            columns,
            example: None,
            payload: columns.column(Column::Payload),
            scanned: OnceCell::new(),
            tape: RefCell::default(),
        }
    }

    /// Returns an object of all columns: `*` without `metadata`.
    pub fn all(&self) -> Value<'a> {
        Value::Object(self.object(0))
    }

    /// Returns all columns, with capacity for more members.
    pub(crate) fn object(&self, more: usize) -> Object<'a> {
        if let Some(example) = self.example {
            return example.clone();
        }
        let event = self.columns.event();
        let mut members = Vec::with_capacity(event.columns().len() + more);
        let sorted = Column::ALL.into_iter().filter(|column| event.has(*column));
        members.extend(sorted.map(|column| (column.name().as_bytes().into(), self.columns.column(column))));
        members.into()
    }

    #[inline]
    pub(crate) fn column(&self, column: Column) -> Value<'_> {
        if column == Column::Payload { self.payload.view() } else { self.columns.column(column) }
    }

    /// Tells whether the payload is a text that holds JSON.
    pub(crate) fn has_json(&self) -> bool {
        self.payload.as_bytes().is_some_and(|text| self.scan(text).is_ok())
    }

    /// Returns the value at a path in the payload. A text that is not JSON is a fault.
    #[inline]
    pub(crate) fn read_payload(&self, path: &[Step], budget: &mut Budget) -> Result<Value<'_>, Fault> {
        let Some(text) = self.payload.as_bytes() else { return path::get(&self.payload, path, budget) };
        self.scan(text).map_err(|error| Fault::from(error).within("payload"))?;
        path::get_in_json(Json::root(text, &self.tape.borrow()), path, budget)
    }

    #[inline]
    fn scan(&self, payload: &[u8]) -> Result<(), JsonError> {
        *self.scanned.get_or_init(|| self.tape.borrow_mut().scan(payload))
    }
}
