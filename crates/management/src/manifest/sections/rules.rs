//! The resources and rules in a manifest. They are checked together, and written in one step.

use config::secrets::HIDDEN;
use integration::defaults::action_fields;
use integration::definition::{Action, Resource, Rule, for_each_action_mut};
use integration::engine::{InvalidRule, check_resource, check_resource_change, check_rule};
use integration::environment::Environment;
use integration::form::{Field, FieldKind, Params};
use integration::{catalog, former, warnings};
use platform::Clock;
use rules::Dialect;

use crate::manifest::backlog::{self, Buffer};
use crate::manifest::entries::{ActionEntry, DialectName, ResourceEntry, RuleEntry};
use crate::manifest::owners::{EntryKey, Section};
use crate::manifest::plan::{Plan, differing};
use crate::manifest::{concealed, progress};
use crate::refusal::Mistake;
use crate::rule_engine::draft::Draft;
use crate::rule_engine::import::assign_ids;
use crate::rule_engine::rollout::commit;
use crate::rule_engine::rules_file::find_mistake;
use crate::rule_engine::secrets::{self, mask_resource_secrets, mask_rule_secrets};
use crate::rule_engine::store::Tables;
use crate::{Admin, Code, Refusal};

#[derive(Default)]
pub struct Writes {
    resources: Vec<Resource>,
    rules: Vec<Rule>,
    /// The rules that lose actions, in a form in which those take no new records, and still send the waiting ones.
    draining: Vec<Rule>,
    draining_buffers: Vec<Buffer>,
    removed: Vec<EntryKey>,
}

/// Compares entries with the definitions of a cluster.
pub struct Planner<'a> {
    before: &'a Tables,
    draft: Draft,
    environment: &'a Environment,
    /// The dialect of a rule that names none. `None` without a cluster.
    dialect: Option<Dialect>,
    /// The time of the next new definition. Rules run in the order of their creation.
    now: u64,
    writes: Writes,
}

impl<'a> Planner<'a> {
    pub fn new(before: &'a Tables, environment: &'a Environment, dialect: Option<Dialect>) -> Planner<'a> {
        let (draft, now) = (Draft::new(before), Clock::epoch().0);
        Planner { before, draft, environment, dialect, now, writes: Writes::default() }
    }

    pub fn plan(mut self, resources: &[ResourceEntry], rules: &[RuleEntry], plan: &mut Plan) -> Writes {
        // A source needs the resource in its `connection`.
        let mut ordered = Vec::from_iter(resources.iter().enumerate());
        ordered.sort_by_key(|(_, entry)| entry.config.contains_key("connection"));
        let problems = plan.problems.len();
        for (index, entry) in ordered {
            let outcome = self.add_resource(entry, plan);
            plan.checked(Section::Resources, index, outcome);
        }
        let are_resources_valid = plan.problems.len() == problems;
        for (index, entry) in rules.iter().enumerate() {
            let outcome = self.add_rule(entry, are_resources_valid, plan);
            plan.checked(Section::Rules, index, outcome);
        }
        if plan.problems.len() == problems {
            self.remove_dropped(plan);
            self.check_users_of_resources(resources, plan);
        }
        plan.endangered_buffers.extend(self.writes.draining_buffers.iter().cloned());
        self.writes
    }

    fn creation_time(&mut self, earlier: Option<u64>) -> u64 {
        self.now += 1;
        earlier.unwrap_or(self.now)
    }

    /// Only the cluster knows whether its definition has a mistake already. Without it, only a misspelt parameter is refused.
    fn judge(&self, outcome: Result<(), String>) -> Result<(), String> {
        outcome
            .or_else(|why| if self.dialect.is_some() || why.contains(warnings::MISSPELT) { Err(why) } else { Ok(()) })
    }

    fn add_resource(&mut self, entry: &ResourceEntry, plan: &mut Plan) -> Result<(), Mistake> {
        let (key, earlier) =
            (EntryKey::named(Section::Resources, &entry.id), self.before.resources.by_id.get(&entry.id));
        plan.declare(&key)?;
        let mut resource = former::upgrade_resource(Resource {
            id: entry.id.clone(),
            type_name: entry.type_name.clone(),
            config: Params(entry.config.clone()),
            description: entry.description.clone(),
            created_at: self.creation_time(earlier.map(|it| it.created_at)),
            disabled: entry.enabled == Some(false),
            annotations: concealed::annotate(earlier.map(|it| &it.annotations), &entry.concealed),
        });
        let fields = catalog::resource_type(&resource.type_name).map_err(|why| ("type", why))?.fields;
        if earlier.is_some_and(|earlier| earlier.type_name != resource.type_name) {
            return Err(("type", "the type of a resource cannot change; give the new one another id".to_owned()));
        }
        self.draft.tables.expand_resource(&mut resource);
        let in_config = |why| ("config", why);
        if self.dialect.is_some() {
            earlier.iter().for_each(|old| concealed::restore(&mut resource.config, &old.config, &entry.concealed));
            let masked = earlier.cloned().map(mask_resource_secrets);
            add_omitted_secrets(&mut resource.config, masked.as_ref().map(|it| &it.config), fields);
            secrets::restore_resource_secrets(&mut resource, earlier).map_err(in_config)?;
        }
        if earlier != Some(&resource) {
            resource.config.check(fields).map_err(in_config)?;
            // Without a cluster, neither stored secrets nor the files of the nodes can be read.
            if self.dialect.is_some() || !needs_node(&resource.config, fields) {
                check_resource(&mut resource, self.environment).map_err(in_config)?;
            }
        }
        let changed = earlier.map(|earlier| {
            let mut names = changed_params("config.", &earlier.config, &resource.config, fields);
            let is_switched = earlier.disabled != resource.disabled;
            names.extend(differing([
                ("enabled", is_switched),
                ("description", earlier.description != resource.description),
                ("concealed", earlier.annotations != resource.annotations),
            ]));
            names
        });
        if plan.compare(&key, changed) {
            self.judge(warnings::refuse_resource_mistakes(&resource, earlier)).map_err(in_config)?;
            warnings::for_resource(&resource).iter().for_each(|it| plan.warn(format!("resource {}: {it}", entry.id)));
            self.draft.put(resource.clone()).map_err(|why| ("id", why))?;
            self.writes.resources.push(resource);
        }
        Ok(())
    }

    fn build_rule(&mut self, entry: &RuleEntry, earlier: Option<&Rule>) -> Result<Rule, Mistake> {
        let named =
            entry.dialect.map(|name| if name == DialectName::Classic { Dialect::Classic } else { Dialect::Extended });
        let compiles = |dialect: &Dialect| rules::Statement::compile_in(*dialect, &entry.rawsql).is_ok();
        let mut rule = Rule {
            id: entry.id.clone(),
            rawsql: entry.rawsql.clone(),
            actions: entry.actions.iter().map(to_action).collect(),
            enabled: entry.enabled != Some(false),
            on_action_failed: entry.on_action_failed,
            description: entry.description.clone(),
            created_at: self.creation_time(earlier.map(|it| it.created_at)),
            dialect: named
                .or(self.dialect)
                .or([Dialect::Classic, Dialect::Extended].into_iter().find(compiles))
                .unwrap_or_default(),
            annotations: concealed::annotate(earlier.map(|it| &it.annotations), &entry.concealed),
        };
        rule.pass_dialect_to_actions();
        self.draft.tables.expand_rule(&mut rule);
        let (masked, mut ids) = (earlier.cloned().map(mask_rule_secrets), Vec::new());
        ids.extend(rule.all_actions().map(|action| action.id.clone()));
        assign_ids(&mut rule, masked.as_ref());
        refuse_guess(masked.as_ref(), &rule, &ids)?;
        if self.dialect.is_some() {
            for_each_action_mut(&mut rule.actions, &mut |action| {
                let stored = earlier.into_iter().flat_map(Rule::all_actions).find(|old| old.id == action.id);
                stored.iter().for_each(|old| concealed::restore(&mut action.params, &old.params, &entry.concealed));
                let old = masked.iter().flat_map(Rule::all_actions).find(|old| old.id == action.id);
                let fields = action_fields(&action.name);
                add_omitted_secrets(&mut action.params, old.map(|it| &it.params), &fields);
            });
            secrets::restore_rule_secrets(&mut rule, earlier).map_err(|why| ("actions", why))?;
        }
        Ok(rule)
    }

    fn add_rule(&mut self, entry: &RuleEntry, are_resources_valid: bool, plan: &mut Plan) -> Result<(), Mistake> {
        let (key, earlier) = (EntryKey::named(Section::Rules, &entry.id), self.before.rules.by_id.get(&entry.id));
        plan.declare(&key)?;
        let mut rule = self.build_rule(entry, earlier)?;
        if self.dialect.is_none() || !are_resources_valid {
            let resources = &self.draft.tables.resources.by_id;
            leave_out(&mut rule.actions, &|it| {
                it.is_reference() || it.resource().is_some_and(|id| !resources.contains_key(id))
            });
        }
        let (resources, mut found) = (self.draft.tables.resources.used_by(&rule), Vec::new());
        if earlier != Some(&rule) {
            let statement = check_rule(&mut rule, &resources, self.environment).map_err(|why| match why {
                InvalidRule::Syntax(_) => ("rawsql", why.to_string()),
                InvalidRule::Action(why) => ("actions", why),
            })?;
            let mistake = statement.missing_features().first().cloned().or(find_mistake(&rule, statement.topics()));
            mistake.map_or(Ok(()), |why| Err(("rawsql", why)))?;
            found = warnings::warnings_for_actions(&statement, &rule.actions, &resources);
        }
        if plan.compare(&key, earlier.map(|earlier| changed_fields(earlier, &rule))) {
            let place = |why: String| (if why.starts_with("line ") { "rawsql" } else { "actions" }, why);
            self.judge(warnings::refuse_rule_mistakes(&rule, earlier, &resources, self.environment)).map_err(place)?;
            found.iter().for_each(|warning| plan.warn(format!("rule {}: {warning}", entry.id)));
            self.draft.put_rule_with_its_actions(rule.clone()).map_err(|why| ("id", why))?;
            if let Some(earlier) = earlier {
                plan.endangered_buffers.extend(shrinking_buffers(earlier, &rule));
                self.drain_removed_actions(earlier, &rule);
            }
            self.writes.rules.push(rule);
        }
        Ok(())
    }

    fn drain_removed_actions(&mut self, earlier: &Rule, rule: &Rule) {
        let is_removed = |old: &&Action| old.resource().is_some() && rule.all_actions().all(|new| new.id != old.id);
        let mut draining = rule.clone();
        for old in earlier.all_actions().filter(is_removed) {
            self.writes.draining_buffers.push(buffer_of(rule, old));
            let mut action = Action { fallbacks: Vec::new(), ..old.clone() };
            action.params.0.insert("enabled".into(), false.into());
            draining.actions.push(action);
        }
        let is_replicated = |rule: &Rule| rule.all_actions().any(|action| action.params.is_at_least_once());
        if is_replicated(earlier) && !is_replicated(rule) {
            self.writes.draining_buffers.push(Buffer { name: format!("sql:{}", rule.id), is_replicated: false });
        }
        self.writes.draining.extend((draining.actions.len() > rule.actions.len()).then_some(draining));
    }

    fn remove_dropped(&mut self, plan: &mut Plan) {
        let before = self.before;
        for key in plan.removals(Section::Rules, |key| before.rules.by_id.contains_key(&key.1)) {
            let earlier = &before.rules.by_id[&key.1];
            self.drain_removed_actions(earlier, &Rule { enabled: false, actions: Vec::new(), ..earlier.clone() });
            self.draft.remove::<Rule>(&key.1);
            self.writes.removed.push(key);
        }
        let removed = plan.removals(Section::Resources, |key| before.resources.by_id.contains_key(&key.1));
        removed.iter().for_each(|key| self.draft.remove::<Resource>(&key.1));
        let Tables { rules, resources, shared_actions } = &self.draft.tables;
        for EntryKey(_, id, ..) in &removed {
            let uses_it = |rule: &&Rule| rule.all_actions().any(|action| action.resource() == Some(id));
            let rule = rules.by_id.values().find(uses_it).map(|it| &it.id);
            let source = resources.by_id.values().find(|it| it.connection() == Some(id)).map(|it| &it.id);
            let action = shared_actions.by_id.values().find(|it| it.resource() == id).map(|it| &it.id);
            if let Some(user) = rule.or(source).or(action) {
                plan.add_problem(Section::Resources, None, "", format!("{id} cannot be removed, as {user} uses it"));
            }
        }
        self.writes.removed.extend(removed);
    }

    /// Refuses a change of a resource that makes a rule invalid, also one that the manifest does not have.
    fn check_users_of_resources(&self, entries: &[ResourceEntry], plan: &mut Plan) {
        for changed in &self.writes.resources {
            let Some(earlier) = self.before.resources.by_id.get(&changed.id) else { continue };
            let mut rules = self.draft.tables.rules.by_id.values().filter(|rule| rule.enabled);
            if let Err(why) = rules.try_for_each(|rule| check_resource_change(rule, earlier, changed, self.environment))
            {
                plan.add_problem(Section::Resources, entries.iter().position(|it| it.id == changed.id), "config", why);
            }
        }
    }
}

fn to_action(ActionEntry { id, name, params, fallbacks }: &ActionEntry) -> Action {
    let fallbacks = fallbacks.iter().map(to_action).collect();
    Action { id: id.clone(), name: name.clone(), params: Params(params.clone()), fallbacks }
}

fn leave_out(actions: &mut Vec<Action>, is_unknown: &impl Fn(&Action) -> bool) {
    actions.retain(|action| !is_unknown(action) || catalog::action_type(&action.name).is_err());
    actions.iter_mut().for_each(|action| leave_out(&mut action.fallbacks, is_unknown));
}

fn needs_node(params: &Params, fields: &[Field]) -> bool {
    let has_path = fields.iter().any(|field| field.kind == FieldKind::File && !params.text(field.name).is_empty());
    has_path || params.0.contains_key("connection") || serde_json::json!(params).to_string().contains(HIDDEN)
}

/// Adds the masks of the stored passwords and private keys that `params` leaves out.
fn add_omitted_secrets(params: &mut Params, masked: Option<&Params>, fields: &[Field]) {
    for field in fields.iter().filter(|field| matches!(field.kind, FieldKind::Password | FieldKind::File)) {
        if let Some(mask) =
            masked.and_then(|it| it.0.get(field.name)).filter(|it| *it == HIDDEN || it["file"] == HIDDEN)
        {
            params.0.entry(field.name).or_insert(mask.clone());
        }
    }
}

/// Refuses a change in which a guess would decide which of several actions loses its records. `named` are the ids in the entry.
fn refuse_guess(earlier: Option<&Rule>, rule: &Rule, named: &[String]) -> Result<(), Mistake> {
    let old_actions = || earlier.into_iter().flat_map(Rule::all_actions);
    let is_guessed = |new: &Action| {
        let differs = |old: &Action| old.resource() != new.resource() || !changed_action(old, new).is_empty();
        !named.contains(&new.id) && old_actions().any(|old| old.id == new.id && differs(old))
    };
    let mut removed =
        old_actions().filter(|old| old.params.is_at_least_once() && rule.all_actions().all(|new| new.id != old.id));
    match removed.find(|old| rule.all_actions().any(|new| new.name == old.name && is_guessed(new))) {
        Some(old) => {
            Err(("actions", format!("this might delete the records of {}: give each action that stays its id", old.id)))
        }
        None => Ok(()),
    }
}

/// Returns the names of the parameters that differ. A default counts like its value.
fn changed_params(prefix: &str, old: &Params, new: &Params, fields: &[Field]) -> Vec<String> {
    let [old, new] = [old, new].map(|params| params.complete(fields).unwrap_or_else(|_| params.clone()));
    let names = new.0.keys().chain(old.0.keys().filter(|name| !new.0.contains_key(*name)));
    let differs = |name: &&String| {
        old.0.get(*name) != new.0.get(*name) && (old.scalar(name) != new.scalar(name) || new.scalar(name).is_empty())
    };
    names.filter(differs).map(|name| format!("{prefix}{name}")).collect()
}

fn changed_action(old: &Action, new: &Action) -> Vec<String> {
    changed_params("params.", &old.params, &new.params, &action_fields(&new.name))
}

fn changed_fields(old: &Rule, new: &Rule) -> Vec<String> {
    let shape = |rule: &Rule| Vec::from_iter(rule.all_actions().map(|it| (it.id.clone(), it.fallbacks.len())));
    let is_alike = shape(old) == shape(new);
    let mut names = differing([
        ("rawsql", old.rawsql != new.rawsql),
        ("dialect", old.dialect != new.dialect),
        ("enabled", old.enabled != new.enabled),
        ("on_action_failed", old.on_action_failed != new.on_action_failed),
        ("description", old.description != new.description),
        ("concealed", old.annotations != new.annotations),
        ("actions", !is_alike),
    ]);
    names.extend(
        old.all_actions().zip(new.all_actions()).filter(|_| is_alike).flat_map(|(old, new)| changed_action(old, new)),
    );
    names
}

fn buffer_of(rule: &Rule, action: &Action) -> Buffer {
    Buffer { name: format!("{}/{}", rule.id, action.id), is_replicated: action.params.is_at_least_once() }
}

/// Returns the buffers that get a lower limit of size or age, at which they drop records.
fn shrinking_buffers(earlier: &Rule, rule: &Rule) -> Vec<Buffer> {
    let limits = |action: &Action| {
        let params = action.params.complete(&action_fields(&action.name)).unwrap_or_default();
        let (ttl, has_fallbacks) = (params.duration("request_ttl"), !action.fallbacks.is_empty());
        let ttl = if ttl.is_zero() && !has_fallbacks { std::time::Duration::MAX } else { ttl };
        let is_on_disk = params.text("buffer_mode") == "disk";
        let default = if is_on_disk { u64::MAX } else { integration::delivery::MEMORY_BYTES_DEFAULT };
        (Some(params.bytes("max_buffer_bytes")).filter(|bytes| *bytes > 0).unwrap_or(default), ttl)
    };
    let shrinks = |old: &&Action| {
        let new = rule.all_actions().find(|new| new.id == old.id && !new.params.is_at_least_once()).map(limits);
        new.is_some_and(|(bytes, ttl)| bytes < limits(old).0 || ttl < limits(old).1)
    };
    earlier.all_actions().filter(shrinks).map(|old| buffer_of(rule, old)).collect()
}

impl Writes {
    /// With `may_delete`, waiting records do not keep their action from being removed.
    pub async fn write(self, admin: &Admin, may_delete: bool) -> crate::Result<()> {
        progress::begin_step("rules and resources", 0);
        if !self.draining.is_empty() {
            self.commit(admin, &self.draining, &[]).await?;
            progress::begin_step("sending the last records of removed actions", 0);
            let left = if may_delete {
                backlog::stuck(admin, &self.draining_buffers).await
            } else {
                backlog::drain(admin, &self.draining_buffers).await
            };
            if !left.is_empty() && !may_delete {
                let why = format!("{}, and takes no new ones. --yes deletes them", left.join("; "));
                return Err(Refusal::new(Code::BadRequest, "needs_yes", why));
            }
        }
        self.commit(admin, &[], &self.removed).await
    }

    async fn commit(&self, admin: &Admin, draining: &[Rule], removed: &[EntryKey]) -> crate::Result<()> {
        let tables = admin.rules.lock().await?;
        let mut draft = Draft::new(&tables);
        self.resources.iter().try_for_each(|it| draft.put(it.clone())).map_err(Refusal::bad_arguments)?;
        let mut rules = self.rules.iter().chain(draining);
        rules.try_for_each(|it| draft.put_rule_with_its_actions(it.clone())).map_err(Refusal::bad_arguments)?;
        for EntryKey(section, id, ..) in removed {
            if *section == Section::Rules { draft.remove::<Rule>(id) } else { draft.remove::<Resource>(id) }
        }
        commit(admin, tables, draft).await
    }
}

pub fn dump(tables: &Tables) -> (Vec<ResourceEntry>, Vec<RuleEntry>) {
    fn action(Action { id, name, params, fallbacks }: Action) -> ActionEntry {
        ActionEntry { id, name, params: params.0, fallbacks: fallbacks.into_iter().map(action).collect() }
    }
    let resource = |mut resource: Resource| {
        resource.collapse();
        let concealed = concealed::names_in(&resource.annotations);
        concealed::mask(&mut resource.config, &concealed);
        let Resource { id, type_name, config, description, disabled, .. } = mask_resource_secrets(resource);
        ResourceEntry { id, type_name, description, enabled: disabled.then_some(false), config: config.0, concealed }
    };
    let rule = |mut rule: Rule| {
        rule.collapse();
        let concealed = concealed::names_in(&rule.annotations);
        for_each_action_mut(&mut rule.actions, &mut |action| concealed::mask(&mut action.params, &concealed));
        let Rule { id, rawsql, actions, enabled, on_action_failed, description, dialect, .. } = mask_rule_secrets(rule);
        let dialect = Some(if dialect.is_classic() { DialectName::Classic } else { DialectName::Extended });
        let (actions, enabled) = (actions.into_iter().map(action).collect(), (!enabled).then_some(false));
        RuleEntry { id, description, enabled, dialect, rawsql, on_action_failed, actions, concealed }
    };
    let mut rules = tables.rules.all();
    rules.sort_by_key(|rule| rule.created_at);
    (tables.resources.all().into_iter().map(resource).collect(), rules.into_iter().map(rule).collect())
}
