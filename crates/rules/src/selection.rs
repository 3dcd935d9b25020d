//! The field names that the results of a statement can have, so that a placeholder can be checked before any event occurs.

use crate::event::Column;
use crate::path::PathSegment;
use crate::syntax::{Field, Query, Segment};
use crate::value::Value;

/// The paths that a statement selects, such as `clientid` and `payload.celsius`. Each includes all values nested below it.
#[derive(Clone, Debug)]
pub struct Selection(Vec<String>);

impl Selection {
    /// Collects the paths that a query selects. `columns` are the columns of the events in `FROM`.
    pub(crate) fn from_query(query: &Query, columns: &[Column]) -> Selection {
        let output = query.each.as_ref().map_or(&query.fields, |each| &each.fields);
        let mut paths = output_paths(output);
        if output.is_empty() || output.iter().any(|field| matches!(field, Field::Star { .. })) {
            paths.extend(columns.iter().map(|column| column.name()).chain(["metadata"]).map(str::to_owned));
            paths.extend(columns.contains(&Column::ClientId).then(|| Column::Tenant.name().to_owned()));
            if query.each.is_some() {
                paths.extend(output_paths(&query.fields));
                let has_alias = matches!(query.fields.last(), Some(Field::Value { alias: Some(_), .. }));
                paths.extend((!has_alias).then(|| "item".to_owned()));
            }
        }
        Selection(paths)
    }

    pub fn new<'a>(paths: impl IntoIterator<Item = &'a str>) -> Selection {
        Selection(paths.into_iter().map(str::to_owned).collect())
    }

    pub fn paths(&self) -> impl Iterator<Item = &str> + Clone {
        self.0.iter().map(String::as_str)
    }

    /// Tells whether the placeholder `name` can have a value, because it is inside a selected path or is a parent of one.
    pub fn can_have_value(&self, name: &str) -> bool {
        self.paths().any(|path| path.split('.').zip(name.split('.')).all(|(a, b)| a == b))
    }
}

/// Returns the path in the result that each field writes to, cut off at its first array index.
fn output_paths(fields: &[Field]) -> Vec<String> {
    let target = |(field, number): (&Field, usize)| {
        let Field::Value { node, alias } = field else { return None };
        let Some(path) = alias.as_ref().or(node.path()) else {
            let constant = node.constant().and_then(Value::as_str);
            return Some(constant.map_or_else(|| format!("_v_{number}"), str::to_owned));
        };
        let keys = path.segments.iter().map_while(|segment| match segment {
            Segment::Fixed(PathSegment::Key(key)) => str::from_utf8(key).ok(),
            _ => None,
        });
        Some(Vec::from_iter([path.name].into_iter().chain(keys)).join("."))
    };
    fields.iter().zip(1..).filter_map(target).collect()
}
