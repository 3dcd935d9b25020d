//! The resources, rules and schemas in a manifest. They depend on each other, so they are checked and written together.

use std::collections::BTreeSet;
use std::sync::Arc;

use config::ClusterValues;
use integration::defaults::{action_fields, resource_fields};
use integration::definition::{Action, Resource, Rule, for_each_action_mut};
use integration::form::{Field, Params};
use integration::former;
use rules::Dialect;

use super::schemas::{self, Compiled};
use crate::access::records;
use crate::manifest::entries::{ActionEntry, DialectName, ResourceEntry, RuleEntry};
use crate::manifest::owners::{EntryKey, Section};
use crate::manifest::plan::{Plan, differing};
use crate::manifest::{concealed, progress};
use crate::refusal::{Mistake, run_blocking};
use crate::rule_engine::backlog;
use crate::rule_engine::check::Checked;
use crate::rule_engine::draft::{Draft, Origin};
use crate::rule_engine::risk::AtRisk;
use crate::rule_engine::rollout;
use crate::rule_engine::secrets::{mask_resource_secrets, mask_rule_secrets};
use crate::rule_engine::tables::Tables;
use crate::schemas::SchemaEntry;
use crate::schemas::draft::SchemaDraft;
use crate::{Admin, Consent};

/// The sections of a manifest that this file plans, and its settings.
pub struct Entries<'a> {
    pub resources: &'a [ResourceEntry],
    pub rules: &'a [RuleEntry],
    pub schemas: Vec<SchemaEntry>,
    pub settings: &'a ClusterValues,
}

pub struct Writes {
    rules: Draft,
    schemas: SchemaDraft,
    at_risk: Vec<AtRisk>,
}

pub fn check(mut entries: Entries<'_>, plan: &mut Plan) {
    let compiled = schemas::compile(std::mem::take(&mut entries.schemas));
    // A rule without a dialect is valid if one of them can read it.
    let dialects = [Dialect::Classic, Dialect::Extended];
    Draft::without_cluster("emqx@127.0.0.1", Origin::Manifest, |draft| {
        entries.add_rules(draft, &dialects, &compiled, plan);
        schemas::plan(&mut SchemaDraft::default(), &compiled, &draft.tables.rules, plan);
    });
}

pub async fn plan(admin: &Admin, mut entries: Entries<'_>, plan: &mut Plan) -> crate::Result<Writes> {
    let uncompiled = std::mem::take(&mut entries.schemas);
    let compiled = run_blocking(move || schemas::compile(uncompiled)).await?;
    let (mut rules, mut schemas) = (Draft::begin(&admin.rules, Origin::Manifest).await?, SchemaDraft::new(&admin.node));
    rules.unlock();
    let dialect = if admin.node.settings().rule_engine.is_extended { Dialect::Extended } else { Dialect::Classic };
    entries.add_rules(&mut rules, &[dialect], &compiled, plan);
    let table = &rules.tables.rules;
    schemas::plan(&mut schemas, &compiled, table, plan);
    for (index, entry) in entries.rules.iter().enumerate().filter(|(_, it)| table.changed.contains(&it.id)) {
        schemas::check_names(&schemas, index, &table.by_id[&entry.id], plan);
    }
    let at_risk = rules.finish();
    if plan.problems.is_empty() {
        progress::begin_step("looking for waiting records", 0);
        let losses = backlog::losses(admin, &at_risk).await?;
        plan.report.needs_yes.extend(losses.0);
    }
    Ok(Writes { rules, schemas, at_risk })
}

impl Entries<'_> {
    /// Adds the changes of resources and rules to a draft. `dialects` are those that the nodes may have as their default.
    fn add_rules(&self, draft: &mut Draft, dialects: &[Dialect], schemas: &[Compiled], plan: &mut Plan) {
        Arc::make_mut(&mut draft.environment.schemas).0.extend(schemas.iter().flatten().cloned());
        let named = self.settings.get("rule_engine.dialect").and_then(|name| Dialect::from_name(name));
        let dialects = if named.is_some() { named.as_slice() } else { dialects };
        // A source needs the resource in its `connection`.
        let mut ordered = Vec::from_iter(self.resources.iter().enumerate());
        ordered.sort_by_key(|(_, entry)| entry.config.contains_key("connection"));
        let (mut refused, mut are_rules_valid) = (BTreeSet::new(), true);
        for (index, entry) in ordered {
            let outcome = add_resource(draft, entry, plan);
            refused.extend(plan.checked(Section::Resources, index, outcome).is_none().then_some(&*entry.id));
        }
        for (index, entry) in self.rules.iter().enumerate() {
            let rule = to_rule(entry, draft.before.rules.by_id.get(&entry.id), dialects);
            // The mistake of a resource is reported once.
            let follows = rule.all_actions().any(|action| action.resource().is_some_and(|id| refused.contains(id)));
            let outcome =
                add_rule(draft, rule, plan).or_else(|it| if follows && it.0 == "actions" { Ok(()) } else { Err(it) });
            are_rules_valid &= plan.checked(Section::Rules, index, outcome).is_some();
        }
        if refused.is_empty() && are_rules_valid {
            remove_dropped(draft, plan);
            let table = &draft.tables.resources;
            for (index, entry) in self.resources.iter().enumerate().filter(|(_, it)| table.changed.contains(&it.id)) {
                if let Err(why) = draft.check_users_of(&table.by_id[&entry.id]) {
                    plan.add_problem(Section::Resources, Some(index), "config", why);
                }
            }
        }
    }
}

fn add_resource(draft: &mut Draft, entry: &ResourceEntry, plan: &mut Plan) -> Result<(), Mistake> {
    let (key, earlier) =
        (EntryKey::named(Section::Resources, &entry.id), draft.before.resources.by_id.get(&entry.id).cloned());
    plan.declare(&key)?;
    let mut resource = former::upgrade_resource(Resource {
        id: entry.id.clone(),
        type_name: entry.type_name.clone(),
        config: Params(entry.config.clone()),
        description: entry.description.clone(),
        created_at: 0,
        disabled: entry.enabled == Some(false),
        annotations: concealed::annotate(earlier.as_ref().map(|it| &it.annotations), &entry.concealed),
    });
    let warnings = resource.complete_and_check(draft)?;
    let changed = earlier.map(|old| {
        let names = differing([
            ("enabled", old.disabled != resource.disabled),
            ("description", old.description != resource.description),
            ("concealed", old.annotations != resource.annotations),
        ]);
        [changed_params("config.", &old.config, &resource.config, resource_fields(&old.type_name)), names].concat()
    });
    if plan.compare(&key, changed) {
        warnings.iter().for_each(|it| plan.warn(format!("resource {}: {it}", entry.id)));
        draft.put(resource).map_err(|why| ("id", why))?;
    }
    Ok(())
}

fn to_rule(entry: &RuleEntry, earlier: Option<&Rule>, dialects: &[Dialect]) -> Rule {
    let named =
        entry.dialect.map(|name| if name == DialectName::Classic { Dialect::Classic } else { Dialect::Extended });
    let compiles = |it: &&Dialect| dialects.len() == 1 || rules::Statement::compile_in(**it, &entry.rawsql).is_ok();
    let mut rule = Rule {
        id: entry.id.clone(),
        rawsql: entry.rawsql.clone(),
        actions: entry.actions.iter().map(to_action).collect(),
        enabled: entry.enabled != Some(false),
        on_action_failed: entry.on_action_failed,
        description: entry.description.clone(),
        created_at: 0,
        dialect: named.or_else(|| dialects.iter().find(compiles).copied()).unwrap_or_default(),
        annotations: concealed::annotate(earlier.map(|it| &it.annotations), &entry.concealed),
    };
    rule.pass_dialect_to_actions();
    rule
}

fn to_action(ActionEntry { id, name, params, fallbacks }: &ActionEntry) -> Action {
    let fallbacks = fallbacks.iter().map(to_action).collect();
    Action { id: id.clone(), name: name.clone(), params: Params(params.clone()), fallbacks }
}

fn add_rule(draft: &mut Draft, mut rule: Rule, plan: &mut Plan) -> Result<(), Mistake> {
    let key = EntryKey::named(Section::Rules, &rule.id);
    plan.declare(&key)?;
    let warnings = rule.complete_and_check(draft)?;
    if plan.compare(&key, draft.before.rules.by_id.get(&rule.id).map(|earlier| changed_fields(earlier, &rule))) {
        warnings.iter().for_each(|warning| plan.warn(format!("rule {}: {warning}", rule.id)));
        draft.put_rule_with_its_actions(rule).map_err(|why| ("id", why))?;
    }
    Ok(())
}

fn remove_dropped(draft: &mut Draft, plan: &mut Plan) {
    let rules = plan.removals(Section::Rules, |key| draft.before.rules.by_id.contains_key(&key.1));
    rules.iter().for_each(|key| draft.remove::<Rule>(&key.1));
    let resources = plan.removals(Section::Resources, |key| draft.before.resources.by_id.contains_key(&key.1));
    resources.iter().for_each(|key| draft.remove::<Resource>(&key.1));
    for EntryKey(_, id, ..) in &resources {
        if let Some(user) = draft.tables.users_of(id).next() {
            plan.add_problem(Section::Resources, None, "", format!("{id} cannot be removed, as {user} uses it"));
        }
    }
}

fn changed_params(prefix: &str, old: &Params, new: &Params, fields: &[Field]) -> Vec<String> {
    old.changed_names(new, fields).iter().map(|name| format!("{prefix}{name}")).collect()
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

impl Writes {
    /// New schemas come before the rules that name them, and removed ones go afterwards.
    pub async fn write(self, admin: &Admin, consent: Consent) -> crate::Result<()> {
        progress::begin_step("rules and resources", 0);
        let (written, removed) = self.schemas.into_writes().into_iter().partition(|(_, value)| value.is_some());
        records::write_many(&admin.node, written).await?;
        rollout::write(admin, self.rules, &self.at_risk, consent).await?;
        records::write_many(&admin.node, removed).await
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
