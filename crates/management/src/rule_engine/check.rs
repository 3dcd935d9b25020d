//! The one check of each rule, resource and shared action, whichever way it comes in. It needs no cluster.

use config::secrets::HIDDEN;
use integration::defaults::{HasParams, action_fields, resource_fields};
use integration::definition::{Action, Resource, Rule, SharedAction, for_each_action_mut};
use integration::engine::{InvalidRule, check_resource, check_resource_change, check_rule, check_shared_action};
use integration::form::{Field, FieldKind, Params, STRICT};
use integration::{catalog, warnings};
use rules::{Statement, SyntaxError};
use serde_json::json;

use super::draft::{Draft, InTables, Knowledge, Origin};
use super::{action_ids, secrets};
use crate::manifest::concealed;
use crate::refusal::Mistake;

/// The reason why a definition is refused.
#[derive(Default)]
pub struct Invalid {
    pub field: &'static str,
    pub why: String,
    pub syntax: Option<SyntaxError>,
    /// Warnings that may explain the refusal.
    pub warnings: Vec<String>,
}

impl From<Invalid> for String {
    fn from(invalid: Invalid) -> String {
        invalid.why
    }
}

impl From<Invalid> for Mistake {
    fn from(invalid: Invalid) -> Mistake {
        (invalid.field, invalid.why)
    }
}

fn at(field: &'static str) -> impl Fn(String) -> Invalid {
    move |why| Invalid { field, why, ..Invalid::default() }
}

/// The steps before [`Draft::put`]. The earlier form of a definition is the one with its id in the draft.
pub trait Checked: InTables {
    /// Adds the values that the author has left to the cluster: time, ids, masked secrets, and copies of other definitions.
    fn complete(&mut self, draft: &mut Draft) -> Result<(), Invalid>;

    /// Checks a complete definition, and gives its parameters their types. Returns the warnings about it.
    fn check(&mut self, draft: &Draft) -> Result<Vec<String>, Invalid>;

    fn complete_and_check(&mut self, draft: &mut Draft) -> Result<Vec<String>, Invalid> {
        self.complete(draft).and_then(|()| self.check(draft))
    }
}

impl Draft {
    fn is_from(&self, origins: &[Origin]) -> bool {
        origins.contains(&self.origin)
    }

    /// True if the author may send back an answer or a dump, which has masks in place of secrets.
    fn has_masks(&self) -> bool {
        self.is_from(&[Origin::ApiV4, Origin::ApiV5, Origin::Manifest]) && self.knowledge == Knowledge::Cluster
    }

    /// Refuses a mistake with which a definition can run, unless the definition comes from another installation.
    fn refuse_mistake(&self, find: impl FnOnce() -> Result<(), String>) -> Result<(), String> {
        match (self.origin, self.knowledge) {
            (Origin::Import | Origin::FilesOfEmqx5, _) => Ok(()),
            // A dump has the mistakes that its cluster has already, and only that cluster knows them.
            (Origin::Manifest, Knowledge::FilesOnly) => {
                find().or_else(|why| if why.contains(warnings::MISSPELT) { Err(why) } else { Ok(()) })
            }
            _ => find(),
        }
    }

    /// Refuses the change of a resource if an enabled rule cannot run with it. A disabled rule is checked when it is enabled.
    pub fn check_users_of(&self, changed: &Resource) -> Result<(), String> {
        let Some(earlier) = self.before.resources.by_id.get(&changed.id) else { return Ok(()) };
        let mut rules = self.tables.rules.by_id.values().filter(|rule| rule.enabled);
        rules.try_for_each(|rule| check_resource_change(rule, earlier, changed, &self.environment))
    }
}

impl Checked for Resource {
    fn complete(&mut self, draft: &mut Draft) -> Result<(), Invalid> {
        let earlier = draft.tables.resources.by_id.get(&self.id).cloned();
        draft.complete_time(&mut self.created_at, earlier.as_ref().map(|it| it.created_at));
        draft.tables.expand_resource(self);
        let earlier = earlier.filter(|old| old.type_name == self.type_name);
        if let Some(old) = earlier.as_ref().filter(|_| draft.origin == Origin::Manifest) {
            concealed::restore(&mut self.config, &old.config, &concealed::names_in(&self.annotations));
            let masked = secrets::mask_resource_secrets(old.clone()).config;
            add_omitted_secrets(&mut self.config, &masked, resource_fields(&self.type_name));
        }
        if draft.has_masks() {
            secrets::restore_resource_secrets(self, earlier.as_ref()).map_err(at("config"))?;
        }
        // Like an action, a source keeps the texts of EMQ X until a change says otherwise.
        if earlier.as_ref().is_some_and(|old| old.config.scalar(STRICT.name) == "false") {
            HasParams::keep_former_texts(self);
        }
        if let Some(old) = earlier.filter(|_| draft.origin == Origin::ApiV4) {
            self.config.remove_shown_defaults(&old.config, &old.shown_config());
        }
        Ok(())
    }

    fn check(&mut self, draft: &Draft) -> Result<Vec<String>, Invalid> {
        let earlier = draft.tables.resources.by_id.get(&self.id);
        if draft.origin == Origin::Manifest && earlier == Some(self) {
            return Ok(Vec::new());
        }
        let fields = catalog::resource_type(&self.type_name).map_err(at("type"))?.fields;
        let has_other_type = earlier.is_some_and(|old| old.type_name != self.type_name);
        if has_other_type && draft.origin == Origin::Manifest {
            return Err(at("type")("the type of a resource cannot change; give the new one another id".into()));
        }
        self.config.check(fields).map_err(at("config"))?;
        let is_opened = match (draft.origin, draft.knowledge) {
            (Origin::FilesOfEmqx5, _) => false,
            (_, Knowledge::FilesOnly) => !needs_node(&self.config, fields),
            // A missing certificate must not stop a start. It only keeps a change from replacing a resource that works.
            (Origin::RulesFile, _) => !needs_node(&self.config, fields) || earlier.is_some_and(|old| old != self),
            _ => true,
        };
        if is_opened {
            let mut trial = self.clone();
            for field in fields.iter().filter(|field| field.kind == FieldKind::File) {
                if let Some(path) = Some(self.config.text(field.name).trim()).filter(|path| !path.is_empty()) {
                    trial.config.0.insert(field.name.into(), json!(draft.root.join(path).to_string_lossy()));
                }
            }
            check_resource(&mut trial, &draft.environment).map_err(at("config"))?;
        }
        // The parameters that a source takes from its connection are judged there.
        let mut own = self.clone();
        own.collapse();
        draft.refuse_mistake(|| warnings::refuse_resource_mistakes(&own, earlier)).map_err(at("config"))?;
        Ok([warnings::for_resource(&own), draft.tables.takeover_warnings(self)].concat())
    }
}

impl Checked for SharedAction {
    fn complete(&mut self, draft: &mut Draft) -> Result<(), Invalid> {
        let earlier = draft.tables.shared_actions.by_id.get(&self.id).cloned();
        draft.complete_time(&mut self.created_at, earlier.as_ref().map(|it| it.created_at));
        if draft.has_masks() {
            secrets::restore_shared_action_secrets(self, earlier.as_ref()).map_err(at("params"))?;
        }
        Ok(())
    }

    fn check(&mut self, draft: &Draft) -> Result<Vec<String>, Invalid> {
        let resource = draft.tables.resources.by_id.get(self.resource()).cloned();
        check_shared_action(self, resource.as_slice(), &draft.environment).map_err(at("params"))?;
        Ok(Vec::new())
    }
}

impl Checked for Rule {
    fn complete(&mut self, draft: &mut Draft) -> Result<(), Invalid> {
        let earlier = draft.tables.rules.by_id.get(&self.id).cloned();
        draft.complete_time(&mut self.created_at, earlier.as_ref().map(|it| it.created_at));
        draft.tables.expand_rule(self);
        let named = Vec::from_iter(self.all_actions().map(|action| action.id.clone()));
        let masked = earlier.clone().map(secrets::mask_rule_secrets);
        // Actions are recognized by their parameters, so both sides must have masks, or neither.
        let comparable = if json!(self.actions).to_string().contains(HIDDEN) { &masked } else { &earlier };
        if earlier.is_some() || draft.is_from(&[Origin::ApiV4, Origin::ApiV5]) {
            action_ids::inherit(self, comparable.as_ref());
        } else {
            action_ids::repair(self);
        }
        if let Some(old) = comparable.as_ref().filter(|_| draft.is_from(&[Origin::ApiV4, Origin::Manifest])) {
            action_ids::refuse_guess(old, self, &named).map_err(at("actions"))?;
        }
        if draft.origin == Origin::Manifest {
            let names = concealed::names_in(&self.annotations);
            for_each_heir(self, earlier.as_ref(), |new, old| concealed::restore(&mut new.params, &old.params, &names));
            for_each_heir(self, masked.as_ref(), |new, old| {
                add_omitted_secrets(&mut new.params, &old.params, &action_fields(&new.name));
            });
        }
        if draft.has_masks() {
            secrets::restore_rule_secrets(self, earlier.as_ref()).map_err(at("actions"))?;
        }
        if draft.origin == Origin::ApiV4 {
            let resources = draft.tables.resources.used_by(self);
            for_each_heir(self, earlier.as_ref(), |new, old| {
                new.params.remove_shown_defaults(&old.params, &old.shown_params(&resources));
            });
        }
        Ok(())
    }

    fn check(&mut self, draft: &Draft) -> Result<Vec<String>, Invalid> {
        let (earlier, resources) = (draft.tables.rules.by_id.get(&self.id), draft.tables.resources.used_by(self));
        let is_unknown = |action: &Action| action.resource().is_some_and(|id| resources.iter().all(|it| it.id != id));
        // A rule whose resource is gone can still be disabled, exported and imported. It is checked when it is enabled.
        let is_same = |old: &Rule| (&old.rawsql, &old.actions) == (&self.rawsql, &self.actions);
        let is_exempt = match draft.origin {
            Origin::ApiV4 | Origin::ApiV5 => !self.enabled && earlier.is_some_and(is_same),
            Origin::Manifest => earlier.is_some_and(|old| old == self || (!self.enabled && is_same(old))),
            Origin::Import => !self.enabled && self.all_actions().any(is_unknown),
            Origin::RulesFile | Origin::FilesOfEmqx5 => false,
        };
        if is_exempt {
            let types = self.all_actions().try_for_each(|action| catalog::action_type(&action.name).map(drop));
            return types
                .or_else(|why| if earlier.is_some_and(is_same) { Ok(()) } else { Err(why) })
                .map(|()| Vec::new())
                .map_err(at("actions"));
        }
        let mut trial = self.clone();
        if draft.knowledge == Knowledge::FilesOnly {
            stand_in(&mut trial.actions, &|action| action.is_reference() || is_unknown(action))
                .map_err(at("actions"))?;
        }
        let warn =
            |statement: &Statement, rule: &Rule| warnings::warnings_for_actions(statement, &rule.actions, &resources);
        let statement = check_rule(&mut trial, &resources, &draft.environment).map_err(|why| match why {
            InvalidRule::Syntax(error) => Invalid { syntax: Some(error.clone()), ..at("rawsql")(error.to_string()) },
            InvalidRule::Action(why) => {
                let warnings = trial.compile_statement().map(|it| [it.warnings(), &warn(&it, &trial)].concat());
                Invalid { warnings: warnings.unwrap_or_default(), ..at("actions")(why) }
            }
        })?;
        // The names of parameters and fields can be checked without the resource.
        let named = if draft.knowledge == Knowledge::Cluster { &trial } else { &*self };
        let mistake =
            draft.refuse_mistake(|| warnings::refuse_rule_mistakes(named, earlier, &resources, &draft.environment));
        mistake.map_err(|why| at(if why.starts_with("line ") { "rawsql" } else { "actions" })(why))?;
        find_silence(&trial, &statement, draft).map(at("rawsql")).map_or(Ok(()), Err)?;
        let warnings = warn(&statement, &trial);
        if draft.knowledge == Knowledge::Cluster {
            *self = trial;
        }
        Ok(warnings)
    }
}

/// Finds a cause for which a rule of a file would silently do nothing. The APIs take such a rule as EMQX does, and warn.
fn find_silence(rule: &Rule, statement: &Statement, draft: &Draft) -> Option<String> {
    let is_changed = draft.tables.rules.by_id.get(&rule.id).is_some_and(|old| old != rule);
    let filter = statement.topics().iter().find(|topic| !mqtt::topic::valid_filter(topic, None));
    let action = rule.all_actions().find(|action| action.is_reference()).and_then(Action::shared_id);
    let mistake = filter
        .map(|it| format!("{it} is no valid topic filter"))
        .or(action.map(|id| format!("there is no shared action {id}")));
    let feature = statement.missing_features().first().cloned();
    match draft.origin {
        Origin::ApiV4 | Origin::ApiV5 | Origin::Import => None,
        Origin::FilesOfEmqx5 => feature,
        Origin::RulesFile => feature.or(mistake.filter(|_| is_changed)),
        Origin::Manifest => feature.or(mistake),
    }
}

/// Calls `change` for each action of a rule that the earlier rule has too.
fn for_each_heir(rule: &mut Rule, earlier: Option<&Rule>, change: impl Fn(&mut Action, &Action)) {
    for_each_action_mut(&mut rule.actions, &mut |new| {
        if let Some(old) = earlier.into_iter().flat_map(Rule::all_actions).find(|old| old.id == new.id) {
            change(new, old);
        }
    });
}

/// Checks the parameters of the actions that name an unknown definition, and replaces them with actions that need none.
fn stand_in(actions: &mut [Action], is_unknown: &impl Fn(&Action) -> bool) -> Result<(), String> {
    for action in actions {
        if is_unknown(action) {
            let kind = catalog::action_type(&action.name)?;
            action.params.check(catalog::all_action_fields(kind)).map_err(|why| format!("{}: {why}", kind.name))?;
            action.params.0.clear();
            action.name = "do_nothing".into();
        }
        stand_in(&mut action.fallbacks, is_unknown)?;
    }
    Ok(())
}

fn needs_node(params: &Params, fields: &[Field]) -> bool {
    let has_path = fields.iter().any(|field| field.kind == FieldKind::File && !params.text(field.name).is_empty());
    has_path || params.0.contains_key("connection") || json!(params).to_string().contains(HIDDEN)
}

/// Adds the masks of the stored passwords and private keys that `params` leaves out.
fn add_omitted_secrets(params: &mut Params, masked: &Params, fields: &[Field]) {
    for field in fields.iter().filter(|field| matches!(field.kind, FieldKind::Password | FieldKind::File)) {
        if let Some(mask) = masked.0.get(field.name).filter(|it| *it == HIDDEN || it["file"] == HIDDEN) {
            params.0.entry(field.name).or_insert(mask.clone());
        }
    }
}
