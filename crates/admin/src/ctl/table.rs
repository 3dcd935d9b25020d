//! Prints any JSON document for people: a list as an aligned table, and an object as a line for each field.

use std::fmt;
use std::iter::once;

use platform::format::local_time;
use serde::de::{Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_json::{Map, Value, json};
use unicode_width::UnicodeWidthStr;

use super::term::escape_control_characters;

/// A longer cell moves the rest of its own row, and does not widen its column. No cell is cut, as it may be a name.
const WIDTH_MAX: usize = 60;
pub(super) const EMPTY: &str = "No entries.\n";
const MISSING: &str = "-";

/// The rows of a table, reduced to their cells.
pub struct Table {
    columns: Vec<String>,
    /// The names of the fields in which a path of the columns can begin.
    fields: Vec<String>,
    /// The cells of all rows, one after the other. An empty one has no value.
    cells: String,
    ends: Vec<usize>,
}

impl Table {
    /// `columns` are paths with dots. `A?B` is the first of two that has a value. With `*` the first row gives them.
    pub fn new(columns: &str) -> Table {
        fn prefixes(path: &str) -> impl Iterator<Item = &str> {
            path.match_indices('.').map(|(at, _)| &path[..at]).chain([path])
        }
        let paths = columns.split_whitespace().filter(|it| *it != "*").flat_map(|it| it.split('?'));
        Table {
            fields: paths.flat_map(prefixes).map(str::to_owned).collect(),
            columns: columns.split_whitespace().filter(|it| *it != "*").map(str::to_owned).collect(),
            cells: String::new(),
            ends: Vec::new(),
        }
    }

    pub fn add(&mut self, item: &Value) {
        if self.columns.is_empty() {
            let fields = item.as_object().into_iter().flatten().filter(|(_, value)| !has_objects(value));
            self.columns =
                if item.is_object() { fields.map(|(name, _)| name.clone()).collect() } else { vec![String::new()] };
        }
        self.add_cells(|path| cell(item, path));
    }

    fn add_cells(&mut self, cell: impl Fn(&str) -> Option<String>) {
        for paths in &self.columns {
            self.cells.extend(paths.split('?').find_map(&cell));
            self.ends.push(self.cells.len());
        }
    }

    /// Like [`Table::add`], but it builds only the fields that the columns need.
    pub fn add_json(&mut self, text: &str) -> serde_json::Result<()> {
        if !text.starts_with('{') || self.fields.is_empty() {
            return serde_json::from_str(text).map(|item| self.add(&item));
        }
        let fields = serde_json::Deserializer::from_str(text).deserialize_map(&*self)?;
        let field = |name: &str| fields.iter().find(|(own, _)| *own == name).map(|(_, value)| value);
        self.add_cells(|path| match field(path) {
            Some(value) => self::text(path, &[value]),
            None => path.split_once('.').and_then(|(first, rest)| selected(field(first)?, rest, path)),
        });
        Ok(())
    }

    /// Leaves out the columns without any value.
    pub fn finish(self) -> String {
        if self.ends.is_empty() {
            return EMPTY.to_owned();
        }
        let cell = |at: usize| &self.cells[at.checked_sub(1).map_or(0, |before| self.ends[before])..self.ends[at]];
        let rows = || (0..self.ends.len()).step_by(self.columns.len());
        let used = Vec::from_iter((0..self.columns.len()).filter(|at| rows().any(|row| !cell(row + at).is_empty())));
        let head = Vec::from_iter(used.iter().map(|at| heading(&self.columns[*at])));
        let row =
            |row| used.iter().map(|at| cell(row + at)).map(|it| if it.is_empty() { MISSING } else { it }).collect();
        align(|| once(head.iter().map(String::as_str).collect()).chain(rows().map(row)))
    }
}

impl<'a> Visitor<'a> for &Table {
    type Value = Vec<(&'a str, Value)>;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut all: A) -> Result<Self::Value, A::Error> {
        let mut wanted = Vec::with_capacity(self.fields.len());
        while let Some(name) = all.next_key::<&str>()? {
            if self.fields.iter().any(|it| it == name) {
                wanted.push((name, all.next_value()?));
            } else {
                all.next_value::<IgnoredAny>()?;
            }
        }
        Ok(wanted)
    }
}

/// `view` is `*` for all fields, `PATH PATH…` for some, or `PATH… | LIST: PATH…` for some fields and a list in the document.
pub fn render(document: &Value, view: &str) -> String {
    let (fields, list) = view.split_once('|').unwrap_or((view, ""));
    let (fields, list) = (fields.trim(), list.split_once(':').map(|(name, columns)| (name.trim(), columns)));
    match (document, list) {
        (Value::Array(items), None) => table_of(items.iter().cloned(), fields),
        (Value::Array(parents), Some((name, columns))) => {
            let with_parent = |parent: &Value| Vec::from_iter(items_of(&parent[name]).map(|it| inherit(it, parent)));
            table_of(parents.iter().flat_map(with_parent), columns)
        }
        (_, Some((name, columns))) if fields.is_empty() => table_of(items_of(&document[name]), columns),
        (_, Some((name, columns))) => {
            format!("{}\n{}", render(document, fields), table_of(items_of(&document[name]), columns))
        }
        _ if fields == "*" => all_fields(document),
        _ => {
            let lines = fields
                .split_whitespace()
                .filter_map(|path| Some([path.trim_end_matches(".en").to_owned(), cell(document, path)?]));
            let lines = Vec::from_iter(lines);
            if lines.is_empty() { all_fields(document) } else { align(|| lines.iter().map(|it| vec![&*it[0], &it[1]])) }
        }
    }
}

fn table_of(items: impl Iterator<Item = Value>, columns: &str) -> String {
    let mut table = Table::new(columns);
    items.for_each(|item| table.add(&item));
    table.finish()
}

/// Returns the items of a list, or the values of an object, each with its name as `key`.
fn items_of(list: &Value) -> impl Iterator<Item = Value> {
    let named = list.as_object().into_iter().flatten().map(|(key, item)| inherit(item.clone(), &json!({"key": key})));
    list.as_array().into_iter().flatten().cloned().chain(named)
}

fn inherit(mut item: Value, parent: &Value) -> Value {
    if let (Some(fields), Some(parent)) = (item.as_object_mut(), parent.as_object()) {
        for (name, value) in parent.iter().filter(|(_, it)| !has_objects(it)) {
            fields.entry(name).or_insert(value.clone());
        }
    }
    item
}

fn has_objects(value: &Value) -> bool {
    value.is_object() || value.as_array().is_some_and(|items| items.iter().any(Value::is_object))
}

/// Returns a line for each field with a value, and then a table for each list of objects.
fn all_fields(document: &Value) -> String {
    fn collect(path: &str, fields: &Map<String, Value>, lines: &mut Vec<[String; 2]>, tables: &mut String) {
        // The API has each time twice: as a text, and in milliseconds.
        let is_double = |name: &str| name.strip_suffix("_ms").is_some_and(|plain| fields.contains_key(plain));
        for (name, value) in fields.iter().filter(|(name, _)| !is_double(name)) {
            let path = escape_control_characters(&format!("{path}{name}"));
            match value {
                Value::Object(inner) => collect(&format!("{path}."), inner, lines, tables),
                _ if has_objects(value) => *tables += &format!("\n{path}\n{}", table_of(items_of(value), "*")),
                _ => lines.extend(text(name, &[value]).map(|text| [path, text])),
            }
        }
    }
    let Some(fields) = document.as_object() else { return text("", &[document]).unwrap_or_default() + "\n" };
    let (mut lines, mut tables) = (Vec::new(), String::new());
    collect("", fields, &mut lines, &mut tables);
    let all = align(|| lines.iter().map(|it| vec![&*it[0], &it[1]])) + &tables;
    if all.is_empty() { EMPTY.to_owned() } else { all.trim_start().to_owned() }
}

fn heading(path: &str) -> String {
    let mut words = path.trim_end_matches(".en").trim_end_matches(".count").rsplit(['.', '?']);
    let last = words.next().unwrap_or_default().trim_start_matches('$').trim_end_matches("_cnt");
    let name = words.next().filter(|_| last == "name").unwrap_or(last);
    if name.is_empty() { "VALUE".to_owned() } else { name.to_uppercase() }
}

fn cell(item: &Value, path: &str) -> Option<String> {
    selected(item, path, path)
}

/// Formats the values at a path as those of the field `name`.
fn selected(item: &Value, path: &str, name: &str) -> Option<String> {
    /// Follows a path through objects and lists. The name of a field may have dots too.
    fn select<'a>(value: &'a Value, path: &str, found: &mut Vec<&'a Value>) {
        match value {
            _ if path.is_empty() => found.push(value),
            Value::Array(items) => items.iter().for_each(|item| select(item, path, found)),
            _ => match (value.get(path), path.split_once('.')) {
                (Some(value), _) => found.push(value),
                (None, Some((first, rest))) => select(&value[first], rest, found),
                (None, None) => {}
            },
        }
    }
    let mut found = Vec::new();
    select(item, path, &mut found);
    text(name, &found)
}

/// Formats the values of one field. The counters of several nodes are added up.
fn text(name: &str, values: &[&Value]) -> Option<String> {
    if let Some(sum) = values.iter().map(|it| it.as_u64()).sum::<Option<u64>>().filter(|_| values.len() > 1) {
        return Some(sum.to_string());
    }
    let is_time =
        || ["at", "until", "expired", "time", "since", "complete_since"].contains(&name) || name.ends_with("_at");
    let one = |value: &Value| match value {
        Value::Null => None,
        Value::Bool(is_true) => Some(if *is_true { "yes" } else { "no" }.to_owned()),
        Value::String(text)
            if text.is_empty() || (text == "undefined" && ["expired", "desc", "name"].contains(&name)) =>
        {
            None
        }
        Value::String(text) => Some(escape_control_characters(text)),
        // The API counts in seconds, milliseconds or microseconds since 1970.
        _ => Some(match value.as_u64().filter(|_| is_time()) {
            Some(time @ ..100_000_000_000) => local_time(time * 1_000),
            Some(time) => local_time(if time < 100_000_000_000_000 { time } else { time / 1_000 }),
            None if value.is_number() => value.to_string(),
            None => escape_control_characters(value["message"].as_str().unwrap_or(&value.to_string())),
        }),
    };
    if let [value] = values
        && !value.is_array()
    {
        return one(value);
    }
    let flat = values.iter().flat_map(|value| value.as_array().map_or(std::slice::from_ref(*value), Vec::as_slice));
    let mut texts = Vec::from_iter(flat.filter_map(one));
    texts.dedup();
    (!texts.is_empty()).then(|| texts.join(", "))
}

pub(super) fn align<'a, I: Iterator<Item = Vec<&'a str>>>(rows: impl Fn() -> I) -> String {
    let width_of = |cell: &str| if cell.is_ascii() { cell.len() } else { cell.width() };
    let (mut widths, mut text, blanks) = (Vec::new(), String::new(), " ".repeat(WIDTH_MAX + 2));
    for row in rows() {
        widths.resize(row.len(), 0);
        let fitting = widths.iter_mut().zip(row.into_iter().map(width_of)).filter(|(_, cell)| *cell <= WIDTH_MAX);
        fitting.for_each(|(width, cell)| *width = cell.max(*width));
    }
    for row in rows() {
        let Some((last, cells)) = row.split_last() else { continue };
        for (cell, width) in cells.iter().zip(&widths) {
            text += cell;
            text += &blanks[..width.saturating_sub(width_of(cell)) + 2];
        }
        text.extend([last, "\n"]);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_aligned_and_loses_its_empty_columns() {
        let list = json!([
            {"id": "泵-7", "on": true, "note": null, "nodes": [{"count": 2}, {"count": 3}]},
            {"id": "a\u{1b}[2J", "on": false, "nodes": []},
        ]);
        let lines = Vec::from_iter(render(&list, "id note nodes.count on").lines().map(str::to_owned));
        assert!(!lines[2].contains('\u{1b}') && lines[2].ends_with("-      no"), "{lines:?}");
        assert!(lines[0].ends_with("NODES  ON") && lines[1].ends_with("5      yes"), "{lines:?}");
        assert_eq!(lines[0].width() + 1, lines[1].width());
        assert_eq!(render(&json!([]), "id"), "No entries.\n");
    }

    #[test]
    fn an_object_has_a_line_for_each_field_and_a_table_for_each_list() {
        let object = json!({"id": "r", "limits": {"rate": 5}, "nodes": [{"node": "a"}]});
        assert_eq!(render(&object, "*"), "id           r\nlimits.rate  5\n\nnodes\nNODE\na\n");
        assert_eq!(render(&object, "id | nodes: node"), "id  r\n\nNODE\na\n");
        assert_eq!(render(&json!([object]), "| nodes: id node"), "ID  NODE\nr   a\n");
    }
}
