//! Endpoints that change and list rules, and test their SQL. As in 4.4, `code` in an answer is an HTTP status number.

mod trial;
mod view;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use integration::definition::{OnActionFailed, Rule};
use integration::engine::{self, RuleStatus};
use management::rule_engine::check::{Checked, Invalid};
use management::rule_engine::draft::{Draft, Origin};
use management::rule_engine::fields::Fields;
use management::rule_engine::rollout::commit;
use management::{Admin, Consent};
use rules::{Dialect, Statement};
use schemars::JsonSchema;
use serde_json::{Map, Value};
use tokio::task::JoinSet;

use crate::rest::{
    Answer, Code, Done, Endpoint, Listing, Refusal, Request, Result, Scope, endpoint_table, query, query_table,
};
use trial::AnswerOrTestResult;
use view::RuleView;

/// Maximum number of rules in one query for counters, so that the reply stays small.
const RULES_IN_QUERY: usize = 100;
const SAMPLE_WAIT: Duration = Duration::from_secs(5);

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    POST "/api/v4/rules" create, "Creates a rule. Fields: rawsql, actions, id, enabled, on_action_failed, description. With test=true it only runs rawsql on the columns in ctx, and shows what the actions would send." (RuleBody) -> AnswerOrTestResult<RuleView> where ["test"];
    GET "/api/v4/rules" list, "Lists the rules with their counters, the newest first." -> Listing<RuleView>
        where ["enabled", "for", "_like_id", "_like_for", "_like_description", "_match_for", "enable_paging"];
    GET "/api/v4/rules/{id}" show, "Returns a rule with its counters." -> RuleView;
    PUT "/api/v4/rules/{id}" update, "Changes the given fields of a rule." (RuleBody) -> RuleView;
    DELETE "/api/v4/rules/{id}" delete, "Deletes a rule. Its buffers still send their records, and end when they are empty." -> Done;
    PUT "/api/v4/rules/{id}/reset_metrics" reset_metrics, "Sets the counters of a rule to 0." -> Done;
    POST "/api/v4/rule_sample" sample, "Waits up to 5 s for a message or event that fits FROM of rawsql, and returns it as ctx for a test." (RuleBody) -> Map<String, Value>;
};

query_table! {
    /// The node applies the rules that it has received, and replies with the counters of these.
    "RuleStatuses" RuleStatuses(ids: Vec<String>) -> BTreeMap<String, RuleStatus> = |admin| {
        admin.rules.apply().await;
        ids.iter().filter_map(|id| Some((id.clone(), admin.integration.engine.rule_status(id)?))).collect()
    };
    "ResetRuleMetrics" ResetMetrics(id: String) -> () = |admin| admin.integration.engine.reset_metrics(&id);
    "SampleForRule" Sample(sql: String) -> Option<Value> =
        |admin| engine::capture_event(&admin.node, &Statement::compile(&sql).ok()?, SAMPLE_WAIT).await;
    "SampleForExtendedRule" ExtendedSample(sql: String) -> Option<Value> =
        |admin| engine::capture_event(&admin.node, &Statement::compile_in(Dialect::Extended, &sql).ok()?, SAMPLE_WAIT).await;
}

#[derive(JsonSchema)]
#[expect(dead_code, reason = "it describes the body that `Fields` reads")]
struct RuleBody {
    id: Option<String>,
    rawsql: Option<String>,
    /// Each has `name`, `params`, and further actions as `fallbacks`. A new one may have an `id`.
    actions: Option<Vec<Map<String, Value>>>,
    enabled: Option<bool>,
    on_action_failed: Option<OnActionFailed>,
    /// `classic` or `extended`. The default of a new rule is `rule_engine.dialect`.
    dialect: Option<String>,
    description: Option<String>,
    /// The columns of the event in a test.
    ctx: Option<Map<String, Value>>,
}

async fn create(admin: &Admin, request: Request) -> Result<Answer> {
    let body = request.body()?;
    let fields = body_fields(&body)?;
    if is_test(&request, &fields)? {
        let mut warnings = draft_warnings(admin, &fields).await?;
        // Invalid actions only cause a warning: they do not fail the test of the SQL statement.
        let mut draft =
            fields.apply_to_rule(new_rule(admin)).map_err(|why| warnings.push(why)).unwrap_or(new_rule(admin));
        admin.rules.lock().await?.expand_rule(&mut draft);
        return trial::run(admin, Rule { rawsql: required_sql(&fields)?, ..draft }, request, warnings).await;
    }
    fields.require(&["rawsql", "actions"]).map_err(Refusal::bad_arguments)?;
    let (draft, wanted) =
        (Draft::begin(&admin.rules, Origin::ApiV4).await?, fields.text("id").map_err(Refusal::bad_arguments)?);
    let id = draft.tables.rules.choose_unused_id(wanted).ok_or_else(already_exists)?;
    let rule = save(admin, draft, &fields, Rule { id, enabled: true, ..new_rule(admin) }, request.consent).await?;
    answer_with_rule(admin, rule, fields.unknown_rule_field_warnings()).await
}

/// Returns an empty rule in the dialect of the settings.
fn new_rule(admin: &Admin) -> Rule {
    let dialect = if admin.node.settings().rule_engine.is_extended { Dialect::Extended } else { Dialect::Classic };
    Rule { dialect, ..Rule::default() }
}

/// Returns the warnings about a rule that is being tested. Its actions may be incomplete or missing.
async fn draft_warnings(admin: &Admin, fields: &Fields<'_>) -> Result<Vec<String>> {
    let rule = fields.apply_to_rule(new_rule(admin)).unwrap_or(new_rule(admin));
    let resources = admin.rules.lock().await?.resources.used_by(&rule);
    let statement = Statement::compile_in(rule.dialect, &required_sql(fields)?).map_err(trial::syntax_error)?;
    Ok([view::rule_warnings(&statement, &rule.actions, &resources), fields.unknown_rule_field_warnings()].concat())
}

async fn update(admin: &Admin, request: Request) -> Result<Answer> {
    let body = request.body()?;
    let fields = body_fields(&body)?;
    // As in 4.4, an id in the body takes precedence over the id in the path.
    let id = fields.text("id").map_err(Refusal::bad_arguments)?.unwrap_or_else(|| request.path_part("id"));
    let draft = Draft::begin(&admin.rules, Origin::ApiV4).await?;
    let earlier = draft.tables.rules.by_id.get(&id).cloned().ok_or_else(|| unknown_id_refusal("Rule", &id))?;
    let (was_enabled, rule) = (earlier.enabled, save(admin, draft, &fields, earlier, request.consent).await?);
    if let Some(why) = view::disabled_rule_warning(&rule).filter(|_| was_enabled) {
        tracing::warn!(rule = id, why, "a rule with at_least_once is switched off");
    }
    answer_with_rule(admin, rule, fields.unknown_rule_field_warnings()).await
}

/// Stores a rule with the fields of a request, and returns it with the ids of its actions.
async fn save(admin: &Admin, mut draft: Draft, fields: &Fields<'_>, rule: Rule, consent: Consent) -> Result<Rule> {
    let mut rule = fields.apply_to_rule(rule).map_err(Refusal::bad_arguments)?;
    rule.complete_and_check(&mut draft).map_err(|Invalid { why, syntax, warnings, .. }| {
        syntax.map_or_else(|| Refusal::bad_arguments(why).with_warnings(&warnings), trial::syntax_error)
    })?;
    draft.put_rule_with_its_actions(rule.clone()).map_err(Refusal::bad_arguments)?;
    commit(admin, draft, consent).await.map(|()| rule)
}

async fn delete(admin: &Admin, request: Request) -> Result<Answer> {
    let (id, mut draft) = (request.path_part("id"), Draft::begin(&admin.rules, Origin::ApiV4).await?);
    let is_known = draft.before.rules.by_id.contains_key(&id);
    draft.remove::<Rule>(&id);
    commit(admin, draft, request.consent).await?;
    if is_known { Answer::ok() } else { Err(Refusal::not_found(format!("there is no rule {id}"))) }
}

async fn show(admin: &Admin, request: Request) -> Result<Answer> {
    answer_with_rule(admin, find_rule(admin, &request).await?, Vec::new()).await
}

async fn list(admin: &Admin, request: Request) -> Result<Answer> {
    let (page, filter) = (request.page()?, |name| request.filled_query(name));
    if filter("enabled").is_some_and(|word| word.parse::<bool>().is_err()) {
        return Err(Refusal::bad_arguments("enabled must be true or false"));
    }
    let filters: Vec<_> = FILTERS.iter().filter_map(|(name, fits)| Some((filter(name)?, fits))).collect();
    let mut all = admin.rules.lock().await?.rules.all();
    all.retain(|rule| {
        let statement = admin.integration.engine.statement(&rule.id);
        let topics = statement.as_deref().map(Statement::topics).unwrap_or_default();
        filters.iter().all(|(wanted, fits)| fits(rule, topics, wanted))
    });
    all.sort_by_key(|rule| rule.created_at);
    all.reverse();
    if filter("enable_paging") == Some("false") {
        return Answer::data(&rule_views_with_counters(admin, all).await?);
    }
    let Listing { items, count } = page.select_from(all.into_iter());
    let listing = Listing { items: rule_views_with_counters(admin, items).await?, count };
    Answer::filtered_list(&listing, page, request.needs_emqx4_format() && !filters.is_empty())
}

/// A filter for the list of rules: true if a rule and its topics match the value of a query parameter.
type RuleFilter = fn(&Rule, &[String], &str) -> bool;

const FILTERS: &[(&str, RuleFilter)] = &[
    ("enabled", |rule, _, word| rule.enabled == (word == "true")),
    ("for", |_, topics, wanted| topics.iter().any(|topic| topic == wanted)),
    ("_like_id", |rule, _, part| rule.id.contains(part)),
    ("_like_for", |_, topics, part| topics.iter().any(|topic| topic.contains(part))),
    ("_like_description", |rule, _, part| rule.description.contains(part)),
    ("_match_for", |_, topics, filter| topics.iter().any(|topic| mqtt::topic::matches(filter, topic))),
];

async fn reset_metrics(admin: &Admin, request: Request) -> Result<Answer> {
    query::ask_cluster(admin, ResetMetrics(find_rule(admin, &request).await?.id)).await?;
    Answer::ok()
}

/// Waits on all nodes for an event that matches the rule's `FROM`, and returns the first one.
async fn sample(admin: &Arc<Admin>, request: Request) -> Result<Answer> {
    let body = request.body()?;
    let fields = body_fields(&body)?;
    let (sql, dialect) = (required_sql(&fields)?, fields.dialect().map_err(Refusal::bad_arguments)?);
    let dialect = dialect.unwrap_or(new_rule(admin).dialect);
    Statement::compile_in(dialect, &sql).map_err(trial::syntax_error)?;
    let mut waiting = JoinSet::new();
    for node in query::nodes_in(&admin.node, Scope::Cluster).await {
        let (admin, node, sql) = (admin.clone(), Scope::Node(node), sql.clone());
        waiting.spawn(async move {
            match dialect {
                Dialect::Classic => query::ask_one(&admin, node, Sample(sql)).await,
                Dialect::Extended => query::ask_one(&admin, node, ExtendedSample(sql)).await,
            }
        });
    }
    while let Some(reply) = waiting.join_next().await {
        if let Ok(Ok(Some(ctx))) = reply {
            return Answer::data(&ctx);
        }
    }
    Err(Refusal::new(Code::NotFound, "not_found", "No message or event has matched FROM in time"))
}

/// Answers with a rule and its counters. `warnings` are additional warnings about the request.
async fn answer_with_rule(admin: &Admin, rule: Rule, warnings: Vec<String>) -> Result<Answer> {
    let of_schemas =
        management::schemas::rule_warnings(&admin.integration.schemas.registry(), &rule.rawsql, rule.dialect);
    let mut view = rule_views_with_counters(admin, vec![rule]).await?.pop();
    if let Some(view) = &mut view {
        view.warnings.extend(warnings.into_iter().chain(of_schemas));
    }
    Answer::data(&view)
}

/// Returns each running node with the counters of these rules. Each node applies the latest rules before it replies.
pub(crate) async fn statuses_by_node(
    admin: &Admin,
    ids: &[String],
) -> Result<Vec<(String, BTreeMap<String, RuleStatus>)>> {
    let mut parts = ids.chunks(RULES_IN_QUERY).map(|part| RuleStatuses(part.to_vec()));
    let Some(first) = parts.next() else { return Ok(Vec::new()) };
    let rest: Vec<_> = parts.collect();
    // Only nodes that answer the first query get further ones, so an unresponsive node causes only one timeout.
    let mut by_node = query::ask_scope(admin, Scope::Cluster, first).await?;
    for (node, statuses) in &mut by_node {
        for part in &rest {
            let Ok(more) = query::ask_one(admin, Scope::Node(node.clone()), part.clone()).await else {
                break;
            };
            statuses.extend(more);
        }
    }
    Ok(by_node)
}

async fn rule_views_with_counters(admin: &Admin, rules: Vec<Rule>) -> Result<Vec<RuleView>> {
    let by_node = statuses_by_node(admin, &rules.iter().map(|rule| rule.id.clone()).collect::<Vec<_>>()).await?;
    let tables = admin.rules.lock().await?;
    let view = |rule| {
        let resources = tables.resources.used_by(&rule);
        RuleView::new(admin, rule, &resources, &by_node)
    };
    Ok(rules.into_iter().map(view).collect())
}

/// Returns the rule that the request path names.
async fn find_rule(admin: &Admin, request: &Request) -> Result<Rule> {
    admin.rules.lock().await?.rules.by_id.get(&request.path_part("id")).cloned().ok_or_else(not_found)
}

pub(super) fn body_fields(body: &Value) -> Result<Fields<'_>> {
    Fields::from_json(body, "the body").map_err(Refusal::bad_arguments)
}

pub(super) fn is_test(request: &Request, fields: &Fields<'_>) -> Result<bool> {
    Ok(request.query("test") == Some("true") || fields.flag("test").map_err(Refusal::bad_arguments)? == Some(true))
}

fn required_sql(fields: &Fields<'_>) -> Result<String> {
    let sql = fields.require(&["rawsql"]).and_then(|()| fields.text("rawsql"));
    Ok(sql.map_err(Refusal::bad_arguments)?.unwrap_or_default())
}

pub(super) fn not_found() -> Refusal {
    Refusal::new(Code::NotFound, "not_found", "Not Found")
}

/// The error that some endpoints of EMQ X 4.4 return in place of [`not_found`].
pub(super) fn unknown_id_refusal(kind: &str, id: &str) -> Refusal {
    Refusal::new(Code::BadRequest, "not_found", format!("{kind} {id} Not Found"))
}

pub(super) fn already_exists() -> Refusal {
    Refusal::new(Code::BadRequest, "already_exists", "Already Exists")
}
