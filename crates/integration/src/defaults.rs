//! The defaults of definitions. A definition has only the parameters that its user gave, and answers add the others
//! (decisions/rules.md#strict-values-and-parameters).

use crate::definition::{Action, Resource, Rule, SharedAction, for_each_action_mut};
use crate::form::{Field, Params, STRICT};
use crate::sinks::{http, sql};
use crate::{catalog, former};

/// A source has templates only if it has one of these parameters.
pub const TEMPLATES_OF_SOURCES: [&str; 2] = ["topic_mapping", "local_topic"];

/// A definition with parameters.
pub trait HasParams {
    /// Calls `change` for the parameters of the resource, or of each action.
    fn for_each_params(&mut self, change: &mut dyn FnMut(&mut Params, &[Field]));

    /// Makes the actions write the texts of EMQ X and of release 0.6, which their receivers may expect.
    fn keep_former_texts(&mut self) {
        self.for_each_params(&mut |params, fields| {
            for field in fields.iter().filter(|field| [STRICT.name, sql::INSERT_NULL.name].contains(&field.name)) {
                params.0.entry(field.name).or_insert(false.into());
            }
        });
    }
}

impl HasParams for Rule {
    fn for_each_params(&mut self, change: &mut dyn FnMut(&mut Params, &[Field])) {
        for_each_action_mut(&mut self.actions, &mut |action| change(&mut action.params, &action_fields(&action.name)));
    }
}

impl HasParams for SharedAction {
    fn for_each_params(&mut self, change: &mut dyn FnMut(&mut Params, &[Field])) {
        change(&mut self.params, &action_fields(&self.name));
    }
}

impl HasParams for Resource {
    fn for_each_params(&mut self, change: &mut dyn FnMut(&mut Params, &[Field])) {
        change(&mut self.config, resource_fields(&self.type_name));
    }

    fn keep_former_texts(&mut self) {
        if TEMPLATES_OF_SOURCES.iter().any(|name| self.config.0.get(*name).is_some_and(|value| value != "")) {
            self.config.0.entry(STRICT.name).or_insert(false.into());
        }
    }
}

pub fn resource_fields(name: &str) -> &'static [Field] {
    catalog::resource_type(name).map_or(&[], |row| row.fields)
}

pub fn action_fields(name: &str) -> Vec<Field> {
    catalog::action_type(name).into_iter().flat_map(catalog::all_action_fields).copied().collect()
}

impl Action {
    /// The parameters as an answer shows them. The action's resource is among `resources`.
    pub fn shown_params(&self, resources: &[Resource]) -> Params {
        let mut shown = self.params.clone();
        shown.add_defaults(action_fields(&self.name).iter().filter(|field| !field.is_advanced));
        let resource = resources.iter().find(|resource| Some(&*resource.id) == self.resource());
        if let (Ok(kind), Some(resource)) = (catalog::action_type(&self.name), resource) {
            let is_promised = former::apply_legacy_params(kind, &self.params, &resource.config).0.is_at_least_once();
            shown.0.entry("delivery").or_insert(if is_promised { "at_least_once" } else { "best_effort" }.into());
        }
        if let Some(resource) = resource.filter(|_| self.name == http::DATA_TO_WEBSERVER.name) {
            http::former::remove_overriding_defaults(&mut shown, &self.params, &resource.config);
        }
        shown
    }
}

impl Resource {
    /// The parameters as an answer shows them.
    pub fn shown_config(&self) -> Params {
        let mut shown = self.config.clone();
        shown.add_defaults(resource_fields(&self.type_name).iter().filter(|field| !field.is_advanced));
        shown
    }
}

impl Params {
    /// Returns the names of the parameters that differ in `new`. A default counts like its value.
    pub fn changed_names(&self, new: &Params, fields: &[Field]) -> Vec<String> {
        let [old, new] = [self, new].map(|params| params.complete(fields).unwrap_or_else(|_| params.clone()));
        let names = new.0.keys().chain(old.0.keys().filter(|name| !new.0.contains_key(*name)));
        let differs = |name: &&String| {
            old.0.get(*name) != new.0.get(*name)
                && (old.scalar(name) != new.scalar(name) || new.scalar(name).is_empty())
        };
        names.filter(differs).cloned().collect()
    }

    /// Removes the defaults that a request only repeats from the answer `shown`.
    pub fn remove_shown_defaults(&mut self, stored: &Params, shown: &Params) {
        let (delivery, is_promised) = (self.0.get("delivery").cloned(), self.is_at_least_once());
        self.0.retain(|name, value| stored.0.contains_key(name) || shown.0.get(name) != Some(&*value));
        // Other parameters of the request may have changed the default of this one.
        if is_promised && !self.is_at_least_once() {
            self.0.extend(delivery.map(|word| ("delivery".to_owned(), word)));
        }
    }
}
