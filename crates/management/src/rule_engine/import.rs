//! Checks the rules and resources of an export or of the database of EMQ X 4.4, and makes their records.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use config::Settings;
use emqx4::{ImportedData, Record, RuleRows, lenient};
use integration::catalog;
use integration::defaults::HasParams;
use integration::definition::{Resource, Rule, for_each_action_mut};
use integration::engine::{check_resource, check_rule, check_shared_action};
use integration::environment::Environment;
use integration::form::{FieldKind, Params, STRICT};
use integration::sinks::sql::INSERT_NULL;
use integration::warnings;
use node::Node;
use platform::Clock;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::export::{STRICT_ROW, read_resource, read_rule, read_shared_actions};
use super::records::{Definition, DefinitionTable, encode};
use super::store::{KINDS, Tables};

/// The state of one import of rules and resources. It works with or without a running node.
pub struct RuleImport {
    environment: Environment,
    /// The base directory for relative paths.
    root: PathBuf,
    now: u64,
    /// The stored rules and resources, together with those that were imported so far.
    known: Tables,
}

impl RuleImport {
    /// Creates an import. Uploaded files are stored below `scratch` while they are checked.
    pub fn new(settings: &Settings, scratch: &Path) -> RuleImport {
        let environment = Environment::new(&settings.node.name, scratch);
        RuleImport { environment, root: settings.root.clone(), now: Clock::epoch().0, known: Tables::default() }
    }

    pub fn with_stored_definitions(mut self, node: &Node) -> RuleImport {
        self.known.update(node.records_of_kinds(KINDS));
        self
    }

    /// Converts the rows into records. An invalid rule or resource is listed in [`Data::others`], with the cause.
    pub fn convert(mut self, data: &mut ImportedData) {
        let RuleRows { rules, mut resources } = std::mem::take(&mut data.rule_rows);
        // A source needs the resource in its `connection`.
        resources.sort_by_key(|row| row["config"]["connection"].is_string());
        for row in &resources {
            let resource = self.read_checked_resource(row);
            if let Ok(Resource { id, type_name, config, .. }) = &resource {
                report_ignored_params(data, "resources", id, type_name, config);
            }
            add_record_or_error(data, "resources", row, resource, &mut self.known.resources);
            self.convert_shared_actions(row, data);
        }
        for row in &rules {
            let rule = self.read_checked_rule(row);
            if let Ok(rule) = &rule {
                rule.all_actions().for_each(|it| report_ignored_params(data, "rules", &rule.id, &it.name, &it.params));
            }
            add_record_or_error(data, "rules", row, rule, &mut self.known.rules);
        }
    }

    fn convert_shared_actions(&mut self, resource: &Value, data: &mut ImportedData) {
        let actions = read_shared_actions(resource).unwrap_or_else(|why| {
            data.others
                .entry("shared actions".to_owned())
                .or_default()
                .insert(format!("of {} ({why})", resource["id"]));
            Vec::new()
        });
        for mut action in actions {
            if resource[STRICT_ROW] != true {
                action.keep_former_texts();
            }
            let (row, used) = (json!(action), self.known.resources.by_id.get(action.resource()).cloned());
            let checked = check_shared_action(&mut action, used.as_slice(), &self.environment).map(|()| action);
            add_record_or_error(data, "shared actions", &row, checked, &mut self.known.shared_actions);
        }
    }

    fn read_checked_resource(&self, row: &Value) -> Result<Resource, String> {
        let mut resource = read_resource(row, self.now)?;
        self.known.expand_resource(&mut resource);
        let fields = catalog::resource_type(&resource.type_name)?.fields;
        resource.config.check(fields)?;
        // Check a copy with absolute file paths, because a command does not run in the installation directory.
        let mut trial = resource.clone();
        for field in fields.iter().filter(|field| field.kind == FieldKind::File) {
            if let Some(path) = Some(resource.config.text(field.name).trim()).filter(|path| !path.is_empty()) {
                trial.config.0.insert(field.name.into(), json!(self.root.join(path).to_string_lossy()));
            }
        }
        check_resource(&mut trial, &self.environment).map(|()| resource)
    }

    fn read_checked_rule(&self, row: &Value) -> Result<Rule, String> {
        let mut rule = read_rule(row, self.now)?;
        if row[STRICT_ROW] != true {
            rule.keep_former_texts();
        }
        self.known.expand_rule(&mut rule);
        let earlier = self.known.rules.by_id.get(&rule.id);
        assign_ids(&mut rule, earlier);
        // The resource of a disabled rule may have been deleted. The rule is checked when it is enabled.
        let resources = &self.known.resources;
        let is_orphan =
            rule.all_actions().filter_map(|action| action.resource()).any(|id| !resources.by_id.contains_key(id));
        if rule.enabled || !is_orphan {
            let resources = resources.used_by(&rule);
            check_rule(&mut rule, &resources, &self.environment).map_err(|why| why.to_string())?;
        }
        rule.all_actions().try_for_each(|action| catalog::action_type(&action.name).map(drop))?;
        Ok(rule)
    }
}

/// Reports the parameters of an action or a resource that have no effect in FlockMQ.
fn report_ignored_params(data: &mut ImportedData, kind: &str, id: &str, type_name: &str, params: &Params) {
    for name in warnings::ineffective_param_names(type_name, params) {
        data.others.entry(format!("parameters of {kind}")).or_default().insert(format!("{id} ({name})"));
    }
}

fn add_record_or_error<T: Definition>(
    data: &mut ImportedData,
    kind: &'static str,
    row: &Value,
    checked: Result<T, String>,
    table: &mut DefinitionTable<T>,
) {
    let id = row["id"].as_str().unwrap_or("without an id");
    match checked.and_then(|definition| Ok((encode(&definition, table.count_except(id))?, definition))) {
        Ok((record, definition)) => {
            let (value, written_at) = (record.to_string().into_bytes(), lenient::time(&row["created_at"]).unwrap_or(0));
            data.rule_records.push(Record { kind, key: T::KIND.key(id), value, written_at });
            table.by_id.insert(id.to_owned(), definition);
        }
        Err(why) => {
            // Removes the list of known types from the error text, because an export may cause this error many times.
            let why = why.split(catalog::BEFORE_KNOWN).next().unwrap_or_default();
            data.others.entry(kind.to_owned()).or_default().insert(format!("{id} ({why})"));
        }
    }
}

/// Assigns the ids of the actions of a rule that comes from a file.
pub fn assign_ids(rule: &mut Rule, earlier: Option<&Rule>) {
    if earlier.is_some() { inherit_action_ids(rule, earlier) } else { repair_action_ids(rule) }
}

/// Assigns the ids of a rule's actions. An id of the earlier rule is kept only for the same action type, because the records
/// in its buffer were made for that type. An id that the request newly names is used only if the action inherits no id, so
/// that no buffered records are dropped. An action that keeps the texts of EMQ X does so until a change says otherwise.
pub fn inherit_action_ids(rule: &mut Rule, earlier: Option<&Rule>) {
    let (mut taken, mut wanted) = (BTreeSet::new(), Vec::new());
    for_each_action_mut(&mut rule.actions, &mut |new| {
        wanted.push((new.has_user_chosen_id() && is_valid_action_id(&new.id)).then(|| new.id.clone()));
        let mut known = earlier.into_iter().flat_map(Rule::all_actions);
        let is_known = known.any(|old| (&old.id, &old.name) == (&new.id, &new.name));
        if !is_known || !taken.insert(new.id.clone()) {
            new.id.clear();
        }
    });
    rule.assign_action_ids(earlier);
    let mut used: BTreeSet<_> = earlier.into_iter().flat_map(Rule::all_actions).map(|old| old.id.clone()).collect();
    let mut wanted = wanted.into_iter();
    for_each_action_mut(&mut rule.actions, &mut |new| {
        let old = earlier.into_iter().flat_map(Rule::all_actions).find(|old| old.id == new.id);
        if let Some(old) = old.filter(|old| old.params.scalar(STRICT.name) == "false")
            && !new.params.0.contains_key(STRICT.name)
        {
            let kept = [STRICT.name, INSERT_NULL.name].map(|name| old.params.0.get_key_value(name));
            kept.into_iter().flatten().for_each(|(name, value)| _ = new.params.0.entry(name).or_insert(value.clone()));
        }
        if let Some(id) = wanted.next().flatten()
            && !used.contains(&new.id)
            && used.insert(id.clone())
        {
            new.id = id;
        }
    });
}

fn is_valid_action_id(id: &str) -> bool {
    (1..=64).contains(&id.len()) && id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte))
}

/// Replaces action ids that are missing, repeated or invalid. Nodes that import the same file choose the same ids.
fn repair_action_ids(rule: &mut Rule) {
    let mut taken = BTreeSet::new();
    for_each_action_mut(&mut rule.actions, &mut |action| {
        if !is_valid_action_id(&action.id) || taken.contains(&action.id) {
            let digest = Sha256::digest(format!("{} {}", taken.len(), rule.id));
            action.id = format!("{}_{}", action.name, auth::passwords::hex(&digest[..8]));
        }
        taken.insert(action.id.clone());
    });
}
