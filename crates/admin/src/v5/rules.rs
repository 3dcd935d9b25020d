//! Rules, the commands `rules`, and the sections of the rule engine as a whole.

pub(super) mod ctl;
pub(super) mod documents;
pub(super) mod metrics;
pub(super) mod storing;

use ::rules::{Dialect, Statement};
use axum::http::StatusCode;
use emqx5::Overlay;
use emqx5::rules::Unsupported;
use emqx5::rules::documents::{Name, action_of_rule};
use integration::definition::{Resource, Rule, SharedAction};
use management::refusal::run_blocking;
use management::rule_engine::draft::{Draft, Origin};
use management::rule_engine::rollout::{commit, guard};
use management::{Admin, Consent};
use platform::Clock;
use serde_json::{Map, Value, json};

use super::time::rfc3339_ms;
use super::{Error, Reply, Request, Result, Route, route_table};
use crate::api::rules::ResetMetrics;
use crate::rest::query;
use documents::{Item, Section, all_documents, merge, reads_source, rule_document, topics, without};

pub(super) const ROUTES: &[Route] = route_table! {
    GET "rules" Viewer list, "Lists the rules, the oldest first. Filters: enable, from, like_id, like_from, like_description, match_from, action, source.";
    POST "rules" Administrator create, "Creates a rule.";
    GET "rules/{id}" Viewer show, "Returns a rule.";
    PUT "rules/{id}" Administrator update, "Changes the given fields of a rule.";
    DELETE "rules/{id}" Administrator delete, "Deletes a rule.";
    GET "rules/{id}/metrics" Viewer show_metrics, "Returns the counters of a rule.";
    PUT "rules/{id}/metrics/reset" Operator reset_metrics, "Sets the counters of a rule to 0.";
    POST "rule_test" Administrator test, "Runs sql on the event in context.";
};

/// The fields of an answer that a client may send back, and that no request sets.
const SHOWN_ONLY: &str = "id from created_at last_modified_at status node_status node_metrics metrics node";

/// A filter of the list: true if a rule fits the value of a query parameter.
type Filter = fn(&Rule, &str) -> bool;

const FILTERS: [(&str, Filter); 8] = [
    ("enable", |rule, word| rule.enabled.to_string() == word),
    ("from", |rule, wanted| topics(rule).iter().any(|topic| topic == wanted)),
    ("like_id", |rule, part| rule.id.contains(part)),
    ("like_from", |rule, part| topics(rule).iter().any(|topic| topic.contains(part))),
    ("like_description", |rule, part| rule.description.contains(part)),
    ("match_from", |rule, filter| topics(rule).iter().any(|topic| mqtt::topic::matches(filter, topic))),
    ("action", |rule, id| {
        Name::parse(id).is_some_and(|name| rule.actions.iter().any(|it| action_of_rule(it) == name.id()))
    }),
    ("source", reads_source),
];

async fn list(admin: &Admin, request: Request) -> Result<Reply> {
    let (page, mut all) = (request.page()?, admin.rules.lock().await?.rules.all());
    for (name, fits) in FILTERS {
        let wanted = request.query_values(name);
        all.retain(|rule| wanted.is_empty() || wanted.iter().any(|value| fits(rule, value)));
    }
    all.sort_by_key(|rule| rule.created_at);
    let listing = page.select_from(all.iter()).map(view);
    let is_uncounted = FILTERS[1..].iter().any(|(name, _)| request.query(name).is_some());
    if is_uncounted { Reply::uncounted_page(&listing, page) } else { Reply::page(&listing, page) }
}

fn view(rule: &Rule) -> Value {
    let mut view = rule_document(rule);
    for name in ["created_at", "last_modified_at"] {
        view[name] = rfc3339_ms(view["metadata"][name].as_u64().unwrap_or_default()).into();
    }
    (view["id"], view["from"]) = (rule.id.as_str().into(), topics(rule).into());
    without(view, "metadata")
}

async fn find(admin: &Admin, request: &Request) -> Result<Rule> {
    admin.rules.lock().await?.rules.by_id.get(&request.path_part("id")).cloned().ok_or_else(not_found)
}

fn not_found() -> Error {
    Error::not_found("Rule Id Not Found")
}

async fn show(admin: &Admin, request: Request) -> Result<Reply> {
    Reply::ok(&view(&find(admin, &request).await?))
}

async fn create(admin: &Admin, request: Request) -> Result<Reply> {
    let body = Value::Object(request.body()?);
    let id = match &body["id"] {
        Value::Null => format!("{:08x}", u32::from_ne_bytes(platform::random::bytes())),
        Value::String(id) if id.is_empty() => return Err(Error::bad_request("empty rule id is not allowed")),
        Value::String(id) => id.clone(),
        _ => return Err(Error::bad_request("rule id must be a string")),
    };
    let document = |earlier: Option<&Rule>| match earlier {
        Some(_) => Err(Error::bad_request("rule id already exists")),
        None => Ok(without(without(body, SHOWN_ONLY), "metadata")),
    };
    Reply::created(&save(admin, id, Unsupported::Refuse, request.consent(), document).await?)
}

async fn update(admin: &Admin, request: Request) -> Result<Reply> {
    let body = without(Value::Object(request.body()?), SHOWN_ONLY);
    // A rule of a file that cannot run can still be switched off.
    let keeps_meaning = body.get("sql").or(body.get("actions")).is_none();
    let document = |earlier: Option<&Rule>| {
        let mut document = rule_document(earlier.ok_or_else(not_found)?);
        merge(&mut document, body);
        document["metadata"] = json!({"last_modified_at": Clock::epoch().0});
        Ok(document)
    };
    let unsupported = if keeps_meaning { Unsupported::Report } else { Unsupported::Refuse };
    Reply::ok(&save(admin, request.path_part("id"), unsupported, request.consent(), document).await?)
}

/// Stores the object that `document` makes from the earlier rule, and returns the new rule.
async fn save(
    admin: &Admin,
    id: String,
    unsupported: Unsupported,
    consent: Consent,
    document: impl FnOnce(Option<&Rule>) -> Result<Value>,
) -> Result<Value> {
    let mut draft = Draft::begin(&admin.rules, Origin::ApiV5).await?;
    let rule = document(draft.tables.rules.by_id.get(&id))?;
    storing::add_document(admin, &mut draft, json!({"rule_engine": {"rules": {&id: rule}}}), unsupported)?;
    let answer = draft.tables.rules.by_id.get(&id).map(view).ok_or_else(not_found)?;
    commit(admin, draft, consent).await?;
    Ok(answer)
}

async fn delete(admin: &Admin, request: Request) -> Result<Reply> {
    let (id, mut draft) = (find(admin, &request).await?.id, Draft::begin(&admin.rules, Origin::ApiV5).await?);
    draft.remove::<Rule>(&id);
    commit(admin, draft, request.consent()).await?;
    Reply::no_content()
}

async fn show_metrics(admin: &Admin, request: Request) -> Result<Reply> {
    Reply::ok(&metrics::of_rule(admin, &find(admin, &request).await?.id).await?)
}

async fn reset_metrics(admin: &Admin, request: Request) -> Result<Reply> {
    query::ask_cluster(admin, ResetMetrics(find(admin, &request).await?.id)).await?;
    Reply::no_content()
}

async fn test(admin: &Admin, request: Request) -> Result<Reply> {
    let (body, engine) = (Value::Object(request.body()?), admin.integration.engine.clone());
    let sql = body["sql"].as_str().ok_or_else(|| Error::bad_request("sql is missing"))?;
    let statement = Statement::compile_in(Dialect::Extended, sql).map_err(|why| Error::bad_request(why.to_string()))?;
    let context = without(body.get("context").cloned().unwrap_or(json!({})), "event_type").to_string();
    match run_blocking(move || engine.test_rule(&statement, &Rule::default(), &context)).await? {
        Ok(Some((result, _))) => Reply::bytes("application/json", result.into_bytes()),
        Ok(None) => Err(Error::new(StatusCode::PRECONDITION_FAILED, "NOT_MATCH", "SQL Not Match")),
        Err(fault) => Err(Error::bad_request(fault.to_string())),
    }
}

/// Returns the sections `connectors`, `actions`, `sources` and `rule_engine`, without secrets.
pub(crate) async fn document(admin: &Admin) -> Result<Map<String, Value>> {
    let mut all = all_documents(&*admin.rules.lock().await?);
    all["rule_engine"]["ignore_sys_message"] = admin.node.settings().rule_engine.ignore_sys_message.into();
    Ok(all.as_object().cloned().unwrap_or_default())
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LoadMode {
    /// Changes nothing.
    Check,
    Store,
}

/// Stores all definitions of a configuration, or none. Returns a text for each one that cannot run.
pub(crate) async fn load(
    admin: &Admin,
    document: &Value,
    overlay: Overlay,
    mode: LoadMode,
    consent: Consent,
) -> Result<Vec<String>> {
    let mut draft = Draft::begin(&admin.rules, Origin::ApiV5).await?;
    let present = all_documents(&draft.tables);
    let mut wanted =
        json!({"rule_engine": {"rules": document["rule_engine"]["rules"]}, "bridges": document["bridges"]});
    Section::ALL.into_iter().for_each(|section| wanted[section.key()] = document[section.key()].clone());
    if overlay == Overlay::Merge {
        Section::ALL
            .into_iter()
            .for_each(|section| complete_from(&present[section.key()], &mut wanted[section.key()], 2));
        complete_from(&present["rule_engine"]["rules"], &mut wanted["rule_engine"]["rules"], 1);
    }
    let problems = storing::add_document(admin, &mut draft, wanted, Unsupported::Report)?;
    if overlay == Overlay::Replace {
        remove_unnamed(document, &mut draft)?;
    }
    match mode {
        LoadMode::Check => drop(guard(admin, &mut draft, consent).await?),
        LoadMode::Store => commit(admin, draft, consent).await?,
    }
    Ok(problems)
}

/// Adds the present values to the definitions that stand `depth` levels below `wanted`.
fn complete_from(present: &Value, wanted: &mut Value, depth: usize) {
    if depth == 0 {
        let later = std::mem::replace(wanted, present.clone());
        return merge(wanted, later);
    }
    wanted.as_object_mut().into_iter().flatten().for_each(|(name, it)| complete_from(&present[name], it, depth - 1));
}

/// Removes the definitions of each section in `document` that the draft has not written. Definitions that EMQX 5 lacks stay.
fn remove_unnamed(document: &Value, draft: &mut Draft) -> Result<()> {
    let (before, written) = (draft.before.clone(), draft.tables.clone());
    for section in Section::ALL.into_iter().filter(|section| document.get(section.key()).is_some()) {
        for item in section.items(&before).into_iter().filter(|item| item.name().is_translated()) {
            match item {
                Item::Action(it) if !written.shared_actions.changed.contains(&it.id) => {
                    draft.remove::<SharedAction>(&it.id)
                }
                Item::Resource(it) if !written.resources.changed.contains(&it.id) => draft.remove::<Resource>(&it.id),
                _ => {}
            }
        }
    }
    let is_plain =
        |rule: &Rule| rule.all_actions().all(|action| action.shared_id().is_some() || action.resource().is_none());
    let is_unnamed = |rule: &&Rule| {
        document.get("rule_engine").is_some() && is_plain(rule) && !written.rules.changed.contains(&rule.id)
    };
    before.rules.by_id.values().filter(is_unnamed).for_each(|rule| draft.remove::<Rule>(&rule.id));
    let tables = &draft.tables;
    let mut removed = tables.resources.changed.iter().filter(|id| !tables.resources.by_id.contains_key(*id));
    match removed.find(|id| tables.users_of(id).next().is_some()) {
        Some(id) => Err(Error::bad_request(format!("the connector {id} is still used"))),
        None => Ok(()),
    }
}
