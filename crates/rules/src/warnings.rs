//! Warnings about statements that are valid but probably do not mean what their author thinks. They never change a result.

use std::collections::{BTreeMap, BTreeSet};

use crate::decoded::DecodedFields;
use crate::event::{Column, EventType};
use crate::operator::Comparison;
use crate::path::PathSegment;
use crate::syntax::{ExprKind, ExprNode, Field, Path, Query, Segment, SyntaxError};
use crate::value::Value;

const WARNINGS_MAX: usize = 20;

pub(crate) struct Warnings<'s> {
    sql: &'s str,
    /// The warnings, each with its byte offset in the statement.
    found: Vec<(usize, String)>,
    pub unknown_functions: BTreeSet<String>,
    /// See [`crate::Statement::schemas`].
    pub schemas: Vec<(String, Option<String>)>,
    pub decoded: DecodedFields,
}

impl<'s> Warnings<'s> {
    /// Searches the syntax tree for likely mistakes. `columns` are the columns of the events in `FROM`.
    pub(crate) fn from_query(sql: &'s str, query: &Query<'s>, columns: &[Column]) -> Warnings<'s> {
        let names = columns
            .iter()
            .map(|column| column.name())
            .chain(["metadata", Column::ClientAttrs.name(), Column::Tenant.name()])
            .map(|name| (name, Origin::Other));
        let mut lint = Linter {
            warnings: Warnings {
                sql,
                found: Vec::new(),
                unknown_functions: BTreeSet::new(),
                schemas: Vec::new(),
                decoded: DecodedFields::default(),
            },
            names: names.collect(),
            checks_numbers: false,
            null_traps: Vec::new(),
        };
        lint.check_query(query);
        lint.warnings
    }

    pub(crate) fn add(&mut self, at: usize, text: impl Into<String>) {
        let text = text.into();
        if self.found.len() < WARNINGS_MAX && self.found.iter().all(|(_, other)| *other != text) {
            self.found.push((at, text));
        }
    }

    /// Returns the warnings in the order of the statement, each with its line and column.
    pub(crate) fn into_texts(mut self) -> Vec<String> {
        self.found.sort();
        self.found.into_iter().map(|(at, text)| SyntaxError::new(self.sql, at, text).to_string()).collect()
    }
}

/// The origin of a value. Only a value that comes from JSON can be `null`.
#[derive(Clone, Copy, PartialEq)]
enum Origin {
    Json,
    Other,
}

struct Linter<'s> {
    warnings: Warnings<'s>,
    /// The names in scope: the columns of the event, and the aliases defined so far.
    names: BTreeMap<&'s str, Origin>,
    /// Whether the statement calls `is_num` or a similar test. If so, the warning about comparisons with `null` is omitted.
    checks_numbers: bool,
    null_traps: Vec<usize>,
}

impl<'s> Linter<'s> {
    fn check_query(&mut self, query: &Query<'s>) {
        for (at, topic) in &query.topics {
            if let Some(problem) = topic_problem(topic) {
                self.warnings.add(*at, format!("\"{topic}\" {problem}"));
            }
        }
        match (&query.each, query.fields.split_last()) {
            (Some(each), Some((Field::Value { node, alias }, others))) => {
                self.check_fields(others);
                self.check_node(node);
                if others.is_empty() && node.path().is_some_and(|it| it.name == "payload" && it.segments.is_empty()) {
                    self.warnings.add(node.at, "the payload is a text and has no elements; write json_decode(payload)");
                }
                self.names.insert(alias.as_ref().map_or("item", |alias| alias.name), self.origin(node));
                self.check_nodes(query.condition.iter().chain(&each.condition));
                self.check_fields(&each.fields);
            }
            _ => {
                self.check_fields(&query.fields);
                self.check_nodes(&query.condition);
            }
        }
        if let (Some(at), false) = (self.null_traps.first(), self.checks_numbers) {
            self.warnings
                .add(*at, "this is also true for JSON null, which is greater than every number; is_num(x) excludes it");
        }
    }

    fn check_fields(&mut self, fields: &[Field<'s>]) {
        for field in fields {
            let Field::Value { node, alias } = field else { continue };
            self.check_node(node);
            if let Some(alias) = alias {
                self.names.insert(alias.name, self.origin(node));
                self.warnings.decoded.define(alias, node);
            } else if node.path().is_none() && node.constant().and_then(Value::as_bytes).is_none() {
                self.warnings.add(node.at, "this field gets a made-up name; name it with AS");
            }
        }
    }

    fn check_nodes<'n>(&mut self, nodes: impl IntoIterator<Item = &'n ExprNode<'n>>) {
        nodes.into_iter().for_each(|node| self.check_node(node));
    }

    fn check_node(&mut self, node: &ExprNode) {
        match &node.kind {
            ExprKind::Constant(value) if value.as_str().is_some_and(|text| text.contains("''")) => {
                self.warnings.add(node.at, "a doubled quote stays doubled in the text");
            }
            ExprKind::Constant(_) | ExprKind::Range(..) => {}
            ExprKind::Path(path) | ExprKind::Slice(path, ..) => self.check_path(node.at, path),
            ExprKind::Array(nodes) | ExprKind::And(nodes) | ExprKind::Or(nodes) => self.check_nodes(nodes),
            ExprKind::Negate(inner) | ExprKind::Not(inner) => self.check_node(inner),
            ExprKind::Arithmetic(first, rest) => {
                self.check_nodes([&**first].into_iter().chain(rest.iter().map(|(_, node)| node)))
            }
            ExprKind::In(value, list) => self.check_nodes([&**value].into_iter().chain(list)),
            ExprKind::Compare(operator, sides) => self.check_comparison(*operator, sides),
            ExprKind::Call(name, arguments) => {
                match (*name, arguments.len()) {
                    ("is_num" | "is_int" | "is_float", _) => self.checks_numbers = true,
                    ("clientid", 0) => {
                        self.warnings.add(node.at, "clientid() is always missing; use the column clientid")
                    }
                    ("payload", 1) => {
                        self.warnings.add(node.at, "payload(path) does not decode JSON; write payload.a.b")
                    }
                    _ => {}
                }
                self.check_nodes(arguments);
            }
            ExprKind::Case(case) => {
                let branches = case.branches.iter().flat_map(|(when, then)| [when, then]);
                self.check_nodes(case.subject.iter().chain(branches).chain(&case.otherwise));
            }
        }
    }

    fn check_comparison(&mut self, operator: Comparison, sides: &[ExprNode; 2]) {
        self.check_nodes(sides);
        let (greater, lesser) = match operator {
            Comparison::Greater | Comparison::GreaterOrEqual => (&sides[0], &sides[1]),
            Comparison::Less | Comparison::LessOrEqual => (&sides[1], &sides[0]),
            _ => return,
        };
        let is_number = lesser.constant().is_some_and(Value::is_number) || matches!(lesser.kind, ExprKind::Negate(_));
        if is_number && self.origin(greater) == Origin::Json {
            self.null_traps.push(sides[0].at);
        }
        if let Some(side) = sides
            .iter()
            .find(|side| side.constant().and_then(Value::as_str).is_some_and(|it| it.parse::<f64>().is_ok()))
        {
            self.warnings.add(
                side.at,
                "two texts are compared by their bytes, so '15' is less than '9'; write the number without quotes",
            );
        }
    }

    fn check_path(&mut self, at: usize, path: &Path) {
        if !self.names.contains_key(path.name) {
            self.warnings.add(at, unknown_name_warning(path.name, self.warnings.sql.split_at(at)));
        }
        self.warnings.decoded.read(path);
        for segment in &path.segments {
            match segment {
                Segment::Fixed(PathSegment::Front | PathSegment::Back) => {
                    self.warnings.add(at, "arrays count from 1, so [0] is always missing")
                }
                Segment::Variable(index) if path.name == "payload" && self.names.contains_key(index.name) => {
                    self.warnings.add(
                        at,
                        format!(
                            "the index `{}` is looked up within the payload; give the array an alias first",
                            index.name
                        ),
                    );
                }
                _ => {}
            }
        }
    }

    fn origin(&self, node: &ExprNode) -> Origin {
        match node.path() {
            Some(path) if path.segments.is_empty() => self.names.get(path.name).copied().unwrap_or(Origin::Other),
            Some(path)
                if matches!(
                    Column::from_name(path.name),
                    None | Some(Column::Payload | Column::Message | Column::Details)
                ) =>
            {
                Origin::Json
            }
            _ => Origin::Other,
        }
    }
}

/// Returns the warning for an unknown name. `before` and `rest` are the statement, split where the name starts.
fn unknown_name_warning(name: &str, (before, rest): (&str, &str)) -> String {
    if rest.starts_with('"') {
        format!("\"{name}\" is a column, and is always missing; a text has single quotes: '{name}'")
    } else if name.eq_ignore_ascii_case("null") {
        format!(
            "`{name}` is a missing column, not JSON null; use is_null(x) for a missing value and x = 'null' for JSON null"
        )
    } else if before.ends_with('-') {
        format!("`-{name}` is a subtraction; a key with a hyphen needs quotes")
    } else {
        format!("`{name}` is neither a column of the event nor an earlier alias, so it is always missing")
    }
}

pub(crate) fn is_unknown_event(topic: &str) -> bool {
    topic.starts_with("$events/") && !EventType::ALL[1..].iter().any(|event| event.is_selected_by(topic))
}

fn topic_problem(topic: &str) -> Option<&'static str> {
    if !mqtt::topic::valid_filter(topic, None) {
        Some("is not a valid topic filter, so it matches nothing")
    } else if topic.starts_with("$share/") || topic.starts_with("$queue/") {
        Some("is a shared subscription; a rule takes the filter without the prefix")
    } else if !topic.starts_with("$events/") || EventType::from_topic(topic) != EventType::MessagePublish {
        None
    } else if topic == EventType::MessagePublish.topic() {
        Some("never occurs; a topic filter such as \"#\" selects published messages")
    } else if mqtt::topic::has_wildcard(topic) {
        Some("starts no event by itself; name each event")
    } else {
        Some("is not the name of an event")
    }
}
