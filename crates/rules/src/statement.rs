//! The SQL of one rule: compiled once, and run for each event.

use schemas::Registry;

use crate::compile::compile;
use crate::decoded::DecodedFields;
use crate::dialect::Dialect;
use crate::event::{Column, EventType, source_name};
use crate::example::Example;
use crate::fault::{Budget, Fault};
use crate::host::Host;
use crate::input::Input;
use crate::json;
use crate::operator::filter_matches;
use crate::program::Program;
use crate::run::run;
use crate::selection::Selection;
use crate::syntax::{self, SyntaxError};
use crate::value::{Object, Value};
use crate::warnings::{Warnings, is_unknown_event};

const EVENTS: &str = "$events/";

/// A compiled `SELECT` or `FOREACH`.
#[derive(Debug)]
pub struct Statement {
    topics: Vec<String>,
    warnings: Vec<String>,
    missing_features: Vec<String>,
    schemas: Vec<(String, Option<String>)>,
    decoded: DecodedFields,
    selection: Selection,
    program: Program,
}

impl Statement {
    /// Compiles a statement. Only syntax errors make this fail: unknown functions, columns and events cause warnings.
    pub fn compile(sql: &str) -> Result<Statement, SyntaxError> {
        Statement::compile_in(Dialect::Classic, sql)
    }

    /// Like [`Statement::compile`], in the given dialect.
    pub fn compile_in(dialect: Dialect, sql: &str) -> Result<Statement, SyntaxError> {
        let query = syntax::parse(sql, dialect)?;
        let topics: Vec<String> = query.topics.iter().map(|(_, topic)| (*topic).to_owned()).collect();
        let columns = columns_of_topics(&topics, dialect);
        let mut warnings = Warnings::from_query(sql, &query, &columns);
        let program = compile(&query, dialect, &columns, &mut warnings);
        let selection = Selection::from_query(&query, &columns);
        let functions = warnings.unknown_functions.iter().map(|name| format!("there is no function `{name}`"));
        let events = topics.iter().filter(|it| is_unknown_event(it)).map(|it| format!("there is no event \"{it}\""));
        let missing_features = functions.chain(events).collect();
        let (schemas, decoded) = (std::mem::take(&mut warnings.schemas), std::mem::take(&mut warnings.decoded));
        Ok(Statement {
            topics,
            warnings: warnings.into_texts(),
            missing_features,
            schemas,
            decoded,
            selection,
            program,
        })
    }

    /// Makes the statement write no made-up text: a text from a missing value or from `null` is missing, and JSON has `null`.
    pub fn strict(mut self) -> Statement {
        self.program.is_strict = true;
        self
    }

    /// Warns of each field that the statement or one of these placeholders reads, and that its schema lacks.
    pub fn schema_warnings(&self, registry: &Registry, placeholders: &[String]) -> Vec<String> {
        self.decoded.warnings(registry, placeholders)
    }

    pub fn dialect(&self) -> Dialect {
        self.program.dialect
    }

    /// One text for each function or event that the statement names and that does not exist.
    pub fn missing_features(&self) -> &[String] {
        &self.missing_features
    }

    /// The schema and the message type of each call that names them by constants.
    pub fn schemas(&self) -> &[(String, Option<String>)] {
        &self.schemas
    }

    /// The topic filters and event names of `FROM`, as written. The list is never empty, but may contain invalid entries.
    pub fn topics(&self) -> &[String] {
        &self.topics
    }

    /// True if an event that matches `FROM` may have no result, because of `WHERE` or `FOREACH`.
    pub fn may_skip_events(&self) -> bool {
        self.program.filter.condition.is_some() || self.program.each.is_some()
    }

    /// Warnings about likely mistakes in the statement, each with its line and column.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// The field names that the results of the statement can have.
    pub fn selection(&self) -> &Selection {
        &self.selection
    }

    /// Returns the results for an event that matches `FROM`. Each is an object, and `SELECT` gives at most one.
    #[inline]
    pub fn run<'r>(
        &'r self,
        input: &'r Input<'_>,
        rule_id: &'r str,
        host: &mut dyn Host,
    ) -> Result<Vec<Value<'r>>, Fault> {
        run(&self.program, input, rule_id, host).map(Option::unwrap_or_default)
    }

    /// Runs the statement on the example event of its first topic. `ctx` is a JSON object of columns that replace the examples.
    ///
    /// Returns JSON, which is an array for `FOREACH`, or `None` if the topic does not match or `WHERE` is false.
    pub fn test(&self, ctx: &str, host: &mut dyn Host) -> Result<Option<String>, Fault> {
        Ok(self.test_with(ctx, host, |_, _| ())?.map(|(json, ())| json))
    }

    /// Like [`Statement::test`], but also passes the columns of the event and the results to `inspect`.
    pub fn test_with<T>(
        &self,
        ctx: &str,
        host: &mut dyn Host,
        inspect: impl FnOnce(&Object<'_>, &[Value<'_>]) -> T,
    ) -> Result<Option<(String, T)>, Fault> {
        let ctx = json::parse(ctx.as_bytes(), &mut Budget::new(0)).map_err(|fault| fault.prefixed_with("ctx"))?;
        let Value::Object(given) = &ctx else { return Err(ctx.type_error("an object").prefixed_with("ctx")) };
        let topic = ctx.get("topic").and_then(Value::as_str).unwrap_or_default();
        let is_event = |filter: &str| filter.starts_with(EVENTS) || source_name(filter).is_some();
        if !self.topics.iter().any(|filter| is_event(filter) || filter_matches(filter, topic)) {
            return Ok(None);
        }
        let example = Example::new(EventType::from_topic(&self.topics[0]), self.dialect(), given, host);
        let schemas = host.schemas();
        let mut input = Input::new(&example);
        (input.example, input.schemas) = (Some(&example.columns), &schemas);
        let results = run(&self.program, &input, "test_rule", host)?;
        Ok(results.map(|mut results| {
            let found = inspect(&example.columns, &results);
            results.iter_mut().filter(|_| self.program.is_strict).for_each(Value::replace_missing);
            let is_list = self.program.each.is_some();
            (if is_list { Value::Array(results).to_json() } else { results[0].to_json() }, found)
        }))
    }
}

/// Returns the columns that at least one of the selected events has.
fn columns_of_topics(topics: &[String], dialect: Dialect) -> Vec<Column> {
    let events: Vec<_> =
        EventType::ALL.into_iter().filter(|event| topics.iter().any(|topic| event.is_selected_by(topic))).collect();
    Column::ALL.into_iter().filter(|column| events.iter().any(|event| event.has_column_in(dialect, *column))).collect()
}
