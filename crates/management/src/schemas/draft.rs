//! The one writer of schemas: a batch of changes that is checked first. It decodes only the schemas that a check needs.

use std::collections::BTreeMap;

use ::schemas::{Definition, Schema};
use integration::definition::Rule;
use integration::schemas::SCHEMAS;
use mqtt::tenant;
use node::{Node, RecordMap, RecordWrite};

/// The limits of the platform, and of each tenant. A node compiles all schemas when it starts.
const COUNT_MAX: [usize; 2] = [1_000, 50];
const BYTES_MAX: [usize; 2] = [16 << 20, 1 << 20];

/// All names are qualified by their tenants. The default is a draft without a cluster.
#[derive(Default)]
pub struct SchemaDraft {
    stored: RecordMap,
    changes: BTreeMap<String, Option<Definition>>,
}

impl SchemaDraft {
    pub fn new(node: &Node) -> SchemaDraft {
        SchemaDraft { stored: node.records(SCHEMAS).all(), changes: BTreeMap::new() }
    }

    pub fn get(&self, name: &str) -> Option<Definition> {
        self.changes.get(name).cloned().unwrap_or_else(|| serde_json::from_slice(self.stored.get(name)?).ok())
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        let kept = self.stored.keys().map(|name| &**name).filter(|name| !self.changes.contains_key(*name));
        kept.chain(self.changes.iter().filter(|(_, new)| new.is_some()).map(|(name, _)| name.as_str()))
    }

    /// Adds, replaces or removes a schema.
    ///
    /// # Errors
    /// One of `rules`, which are those of the cluster afterwards, would fail with the change.
    pub fn set<'a>(
        &mut self,
        name: &str,
        new: Option<&Schema>,
        mut rules: impl Iterator<Item = &'a Rule>,
    ) -> Result<(), String> {
        let definition = new.map(|it| &it.definition);
        let is_replaced = self.get(name).is_some_and(|old| Some(&old) != definition);
        if is_replaced && let Some(why) = rules.find_map(|rule| find_failure(rule, name, new)) {
            return Err(why);
        }
        self.changes.insert(name.to_owned(), definition.cloned());
        Ok(())
    }

    /// Checks the limits of each owner of a written schema. An error has the last of its schemas, and the cause.
    pub fn check_limits(&self) -> Result<(), (&str, String)> {
        let written = self.changes.iter().filter(|(_, new)| new.is_some());
        for (owner, last) in BTreeMap::from_iter(written.map(|(name, _)| (tenant::of(name), name))) {
            let own = Vec::from_iter(self.names().filter(|name| tenant::of(name) == owner));
            let [count_max, bytes_max] = [COUNT_MAX, BYTES_MAX].map(|limits| limits[usize::from(owner.is_some())]);
            let bytes = |name: &&str| self.get(name).map_or(0, |it| it.files.values().map(String::len).sum());
            // A record is longer than its files, so most changes decode none.
            let at_most = |name: &&str| match self.stored.get(*name) {
                Some(record) if !self.changes.contains_key(*name) => record.len(),
                _ => bytes(name),
            };
            let is_large =
                own.iter().map(at_most).sum::<usize>() > bytes_max && own.iter().map(bytes).sum::<usize>() > bytes_max;
            if own.len() > count_max || is_large {
                return Err((last, format!("the limit is {count_max} schemas, with {} MB in all", bytes_max >> 20)));
            }
        }
        Ok(())
    }

    pub fn into_writes(self) -> Vec<RecordWrite> {
        let write = |(name, new): (String, Option<Definition>)| {
            (SCHEMAS.key(&name), new.and_then(|it| serde_json::to_vec(&it).ok()))
        };
        self.changes.into_iter().map(write).collect()
    }
}

/// Says why a rule would fail without a schema of the platform, or without the message type that it names.
pub fn find_failure(rule: &Rule, name: &str, new: Option<&Schema>) -> Option<String> {
    let statement = rule.rawsql.contains(name).then(|| rule.compile_statement().ok())??;
    let why = statement.schemas().iter().filter(|(own, _)| own == name).find_map(|(_, message)| match new {
        None => Some(format!("it names the schema {name}")),
        Some(schema) => schema.codec(message.as_deref()).err(),
    });
    why.map(|why| format!("the rule {} would fail: {why}", rule.id))
}
