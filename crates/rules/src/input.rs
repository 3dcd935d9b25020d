//! The input of rules: one event, which is shared by all rules that match it.

use std::cell::{OnceCell, RefCell};

use schemas::Registry;

use crate::dialect::Dialect;
use crate::event::{Column, Columns};
use crate::fault::{Budget, Fault};
use crate::json::{Json, JsonError, Tape};
use crate::path::{self, PathSegment};
use crate::value::{Object, Value};

/// The columns of an event. The payload is scanned as JSON only once, when the first rule reads a field of it.
pub struct Input<'a> {
    columns: &'a dyn Columns<'a>,
    /// All columns of the example event, if a user tests a rule. These columns may have any names.
    pub(crate) example: Option<&'a Object<'a>>,
    pub(crate) payload: Value<'a>,
    /// The schemas that the statements may name. A new input has none.
    pub schemas: &'a Registry,
    scanned: OnceCell<Result<(), JsonError>>,
    /// The index of the JSON values in the payload. The tape is large, so it is filled in place.
    tape: RefCell<Tape>,
}

impl<'a> Input<'a> {
    /// Wraps an event, without an allocation.
    #[inline]
    pub fn new(columns: &'a dyn Columns<'a>) -> Input<'a> {
        static NONE: Registry = Registry(std::collections::BTreeMap::new());
        Input {
            schemas: &NONE,
            columns,
            example: None,
            payload: columns.column(Column::Payload),
            scanned: OnceCell::new(),
            tape: RefCell::default(),
        }
    }

    /// Returns an object of all columns: `*` without `metadata`.
    pub fn all_columns(&self, dialect: Dialect) -> Value<'a> {
        Value::Object(self.columns_object(dialect, 0))
    }

    /// Returns all columns as an object, with spare capacity for `more` members.
    pub(crate) fn columns_object(&self, dialect: Dialect, more: usize) -> Object<'a> {
        if let Some(example) = self.example {
            return example.clone();
        }
        let event = self.columns.event();
        let mut members = Vec::with_capacity(event.columns().len() + event.added_columns().len() + more);
        let sorted = Column::ALL.into_iter().filter(|column| event.has_column_in(dialect, *column));
        members.extend(sorted.map(|column| (column.name().as_bytes().into(), self.event_column(dialect, column))));
        let tenant = self.columns.column(Column::Tenant);
        if tenant.as_bytes().is_some() {
            let earlier = Column::ALL.into_iter().take_while(|column| *column != Column::Tenant);
            let place = earlier.filter(|column| event.has_column_in(dialect, *column)).count();
            members.insert(place, (Column::Tenant.name().as_bytes().into(), tenant));
        }
        members.into()
    }

    #[inline]
    pub(crate) fn column(&self, dialect: Dialect, column: Column) -> Value<'_> {
        if column == Column::Payload { self.payload.as_borrowed() } else { self.event_column(dialect, column) }
    }

    #[inline]
    fn event_column(&self, dialect: Dialect, column: Column) -> Value<'a> {
        if dialect.is_classic() { self.columns.column(column) } else { self.columns.extended_column(column) }
    }

    /// Tells whether the payload is a text that holds JSON.
    pub(crate) fn has_json(&self) -> bool {
        self.payload.as_bytes().is_some_and(|text| self.scan(text).is_ok())
    }

    /// Returns the value at a path in the payload. A text that is not JSON is a fault.
    #[inline]
    pub(crate) fn read_payload(&self, path: &[PathSegment], budget: &mut Budget) -> Result<Value<'_>, Fault> {
        let Some(text) = self.payload.as_bytes() else { return path::get(&self.payload, path, budget) };
        self.scan(text).map_err(|error| Fault::from(error).prefixed_with("payload"))?;
        path::get_in_json(Json::root(text, &self.tape.borrow()), path, budget)
    }

    #[inline]
    fn scan(&self, payload: &[u8]) -> Result<(), JsonError> {
        *self.scanned.get_or_init(|| self.tape.borrow_mut().scan(payload))
    }
}
