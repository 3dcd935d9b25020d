//! Finds the fields that a rule reads from a decoded payload, and that its Protobuf schema lacks.

use std::collections::BTreeMap;

use schemas::{Codec, FieldType, Registry, Shape, StandardType};

use crate::path::PathSegment;
use crate::syntax::{ExprKind, ExprNode, Path, Segment};

#[derive(Debug, Default)]
pub(crate) struct DecodedFields {
    /// The schema and the message type of each alias for a call of `schema_decode`.
    aliases: BTreeMap<String, (String, Option<String>)>,
    /// The paths that the statement reads from these aliases, without their indexes.
    paths: Vec<String>,
}

impl DecodedFields {
    pub fn define(&mut self, alias: &Path, node: &ExprNode) {
        self.aliases.remove(alias.name);
        if let (ExprKind::Call("schema_decode", nodes), []) = (&node.kind, &alias.segments[..]) {
            let text = |at: usize| Some(nodes.get(at)?.constant()?.as_str()?.to_owned());
            let schema = text(0).filter(|_| nodes.len() < 3 || text(2).is_some());
            self.aliases.extend(schema.map(|schema| (alias.name.to_owned(), (schema, text(2)))));
        }
    }

    pub fn read(&mut self, path: &Path) {
        let keys = path.segments.iter().filter_map(|segment| match segment {
            Segment::Fixed(PathSegment::Key(key)) => str::from_utf8(key).ok(),
            _ => None,
        });
        if self.aliases.contains_key(path.name) {
            self.paths.push(Vec::from_iter([path.name].into_iter().chain(keys)).join("."));
        }
    }

    pub fn warnings(&self, registry: &Registry, placeholders: &[String]) -> Vec<String> {
        self.paths.iter().chain(placeholders).filter_map(|path| self.warning(registry, path)).collect()
    }

    fn warning(&self, registry: &Registry, path: &str) -> Option<String> {
        let mut keys = path.split('.');
        let (name, message) = self.aliases.get(keys.next()?)?;
        let Codec::Protobuf(types, mut at) = registry.0.get(name)?.codec(message.as_deref()).ok()? else { return None };
        for key in keys {
            // A `Struct` has any keys.
            if types.all[at].standard.is_some_and(|it| it != StandardType::Timestamp) {
                break;
            }
            let Some(field) = types.all[at].fields.iter().find(|field| field.name == key) else {
                return Some(format!("`{path:.80}` is no field of the schema {name}, so it is always missing"));
            };
            match field.kind {
                FieldType::Message(inner) if field.shape != Shape::Map => at = inner,
                _ => break,
            }
        }
        None
    }
}
