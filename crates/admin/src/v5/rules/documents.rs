//! Finds connectors, actions, sources and rules by their names in EMQX 5, and returns their objects without secrets.

use emqx5::rules::documents::{self, Name, is_source};
use integration::definition::{Resource, Rule, SharedAction};
use management::rule_engine::secrets;
use management::rule_engine::tables::Tables;
use serde_json::{Map, Value};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::v5) enum Section {
    Connectors,
    Actions,
    Sources,
}

/// A connector, an action or a source.
#[derive(Clone, Copy)]
pub(in crate::v5) enum Item<'t> {
    Resource(&'t Resource),
    Action(&'t SharedAction),
}

impl Section {
    pub const ALL: [Section; 3] = [Section::Connectors, Section::Actions, Section::Sources];

    /// The top-level key in the configuration.
    pub fn key(self) -> &'static str {
        ["connectors", "actions", "sources"][self as usize]
    }

    pub fn items(self, tables: &Tables) -> Vec<Item<'_>> {
        if self == Section::Actions {
            return tables.shared_actions.by_id.values().map(Item::Action).collect();
        }
        let resources = tables.resources.by_id.values();
        resources.filter(|it| is_source(it) == (self == Section::Sources)).map(Item::Resource).collect()
    }

    pub fn find<'t>(self, tables: &'t Tables, name: &Name) -> Option<Item<'t>> {
        self.items(tables).into_iter().find(|item| item.name() == *name)
    }
}

impl<'t> Item<'t> {
    pub fn id(self) -> &'t str {
        match self {
            Item::Resource(resource) => &resource.id,
            Item::Action(action) => &action.id,
        }
    }

    pub fn name(self) -> Name {
        match self {
            Item::Resource(resource) => Name::of_resource(resource),
            Item::Action(action) => Name::of_action(action),
        }
    }

    /// The id of the connector of an action or a source.
    pub fn connector(self) -> Option<&'t str> {
        match self {
            Item::Resource(resource) => resource.connection(),
            Item::Action(action) => Some(action.resource()),
        }
    }

    /// The id of the resource whose status is that of the item.
    pub fn resource(self) -> &'t str {
        if let Item::Action(action) = self { action.resource() } else { self.id() }
    }

    /// Returns the rules that name an action, or read a source.
    pub fn rules(self, tables: &Tables) -> Vec<&Rule> {
        let uses = |rule: &&Rule| match self {
            Item::Action(action) => rule.uses_shared_action(&action.id),
            Item::Resource(source) => reads_source(rule, source.config.text("source_name")),
        };
        tables.rules.by_id.values().filter(uses).collect()
    }

    pub fn document(self, tables: &Tables) -> Value {
        let connector = self.connector().unwrap_or_default();
        let connector =
            tables.resources.by_id.get(connector).map_or(connector.to_owned(), |it| Name::of_resource(it).name);
        match self {
            Item::Action(action) => documents::action(&secrets::mask_shared_action_secrets(action.clone()), &connector),
            Item::Resource(source) if is_source(source) => documents::source(source, &connector),
            Item::Resource(resource) => documents::connector(&secrets::mask_resource_secrets(resource.clone())),
        }
    }
}

pub(super) fn reads_source(rule: &Rule, name: &str) -> bool {
    rule.rawsql.contains(name) && topics(rule).iter().any(|topic| ::rules::source_name(topic) == Some(name))
}

pub(super) fn topics(rule: &Rule) -> Vec<String> {
    rule.compile_statement().map(|statement| statement.topics().to_vec()).unwrap_or_default()
}

pub(super) fn rule_document(rule: &Rule) -> Value {
    documents::rule(&secrets::mask_rule_secrets(rule.clone()))
}

/// Returns the sections `connectors`, `actions`, `sources` and `rule_engine.rules`, with the types that EMQX 5 has.
pub(super) fn all_documents(tables: &Tables) -> Value {
    let mut all = Value::Object(Map::new());
    for section in Section::ALL {
        all[section.key()] = Value::Object(Map::new());
        for (item, name) in
            section.items(tables).into_iter().map(|item| (item, item.name())).filter(|(_, name)| name.is_translated())
        {
            all[section.key()][name.kind][name.name] = item.document(tables);
        }
    }
    all["rule_engine"]["rules"] =
        tables.rules.by_id.iter().map(|(id, rule)| (id.clone(), rule_document(rule))).collect();
    all
}

/// Lays `later` over `earlier`. Objects merge, and any other value replaces.
pub(in crate::v5) fn merge(earlier: &mut Value, later: Value) {
    match (earlier, later) {
        (Value::Object(members), Value::Object(more)) => {
            more.into_iter().for_each(|(name, value)| merge(members.entry(name).or_insert(Value::Null), value));
        }
        (earlier, later) => *earlier = later,
    }
}

/// Returns an object without the members that `names` lists, with blanks between them.
pub(in crate::v5) fn without(mut object: Value, names: &str) -> Value {
    if let Some(members) = object.as_object_mut() {
        members.retain(|name, _| names.split(' ').all(|other| other != name));
    }
    object
}
