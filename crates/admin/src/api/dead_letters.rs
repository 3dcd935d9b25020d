//! The dead letters of all buffers: those of rules, the web hook and bridges. Each dead letter is reported by one node.
//!
//! The paths below `buffers` reach every buffer. The other paths are aliases that differ only in the buffers and nodes that they select.

use integration::Integration;
use integration::delivery::{DeadLetter, Queue};
use integration::engine::SQL_BUFFER;
use management::Admin;
use management::rule_engine::backlog;
use management::rule_engine::risk::{AtRisk, Threat};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::DeadLetterOwner::{Bridge, Buffer, Rule, WebHook};
use super::{bridges, rules};
use crate::rest::paging::{self, ListRange, ListSlice};
use crate::rest::{
    Answer, Done, Endpoint, Listing, Page, Refusal, Request, Result, Scope, endpoint_table, query, query_table,
};

const TEXT_CHARS_MAX: usize = 65_536;
/// Number of the newest and of the oldest dead letters in which a resend looks for a warning.
const INSPECTED: usize = 50;
const WEB_HOOK: &str = "web_hook";

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/buffers/{name}/dead_letters" list(Buffer), "Lists the refused records of a buffer, the newest of each node first." -> Listing<RefusedRecord>;
    POST "/api/v4/buffers/{name}/dead_letters/resend" resend(Buffer), "Sends all refused records of a buffer again." -> DeadLetterCount;
    POST "/api/v4/buffers/{name}/dead_letters/skip" skip(Buffer), "Turns the oldest waiting record of a buffer into a dead letter." -> DeadLetterCount;
    DELETE "/api/v4/buffers/{name}/dead_letters" delete(Buffer), "Deletes all refused records of a buffer. It needs yes=true." -> DeadLetterCount;
    GET "/api/v4/rules/{id}/dead_letters" list(Rule), "Lists the dead letters of all buffers of a rule." -> Listing<RefusedRecord>;
    POST "/api/v4/rules/{id}/dead_letters/resend" resend(Rule), "Sends the refused records of a rule again." -> DeadLetterCount;
    POST "/api/v4/rules/{id}/dead_letters/skip" skip(Rule), "Turns the oldest waiting record of a rule into a dead letter." -> DeadLetterCount;
    DELETE "/api/v4/rules/{id}/dead_letters" delete(Rule), "Deletes the refused records of a rule. It needs yes=true." -> DeadLetterCount;
    GET "/api/v4/web_hook/dead_letters" list(WebHook), "Lists the dead letters of the buffer web_hook, with their whole bodies." -> Listing<RefusedRecord>;
    POST "/api/v4/web_hook/dead_letters/resend" resend(WebHook), "Posts the refused events again." -> Done;
    POST "/api/v4/web_hook/dead_letters/skip" skip(WebHook), "Turns the oldest waiting event into a dead letter." -> DeadLetterCount;
    DELETE "/api/v4/web_hook/dead_letters" delete(WebHook), "Deletes the refused events. It needs yes=true." -> Done;
    GET "/api/v4/nodes/{node}/bridges/{name}/dead_letters" list(Bridge), "Lists the dead letters of the buffer bridge:NAME on one node." -> Listing<RefusedRecord>;
    POST "/api/v4/nodes/{node}/bridges/{name}/dead_letters/resend" resend(Bridge), "Queues the refused messages again." -> Done;
    POST "/api/v4/nodes/{node}/bridges/{name}/dead_letters/skip" skip(Bridge), "Turns the oldest waiting message into a dead letter." -> DeadLetterCount;
    DELETE "/api/v4/nodes/{node}/bridges/{name}/dead_letters" delete(Bridge), "Deletes the refused messages. It needs yes=true." -> Done;
};

query_table! {
    "RuleDeadLetters" List(rule: String, part: ListRange) -> ListSlice<RefusedRecord> = |admin| local_dead_letters(admin, queues_of_rule(admin, &rule), part, TEXT_CHARS_MAX).await;
    "ResendRuleDeadLetters" Resend(rule: String) -> ChangedCount = |admin| change_each_queue(queues_of_rule(admin, &rule), Queue::resend_dead_letters).await;
    "DeleteRuleDeadLetters" Delete(rule: String) -> ChangedCount = |admin| change_each_queue(queues_of_rule(admin, &rule), Queue::delete_dead_letters).await;
    "BufferDeadLetters" ListOfBuffer(name: String, part: ListRange) -> ListSlice<RefusedRecord> =
        |admin| local_dead_letters(admin, queues_by_name(admin, &name).await, part, TEXT_CHARS_MAX).await;
    "ResendBufferDeadLetters" ResendOfBuffer(name: String) -> ChangedCount = |admin| change_each_queue(queues_by_name(admin, &name).await, Queue::resend_dead_letters).await;
    "DeleteBufferDeadLetters" DeleteOfBuffer(name: String) -> ChangedCount = |admin| change_each_queue(queues_by_name(admin, &name).await, Queue::delete_dead_letters).await;
    "HeadAge" HeadAge(name: String, is_rule: bool) -> Option<u64> = |admin| queue_with_oldest_record(admin, &name, is_rule).await.map(|(age_ms, _)| age_ms);
    "SkipHead" SkipHead(name: String, is_rule: bool) -> bool =
        |admin| queue_with_oldest_record(admin, &name, is_rule).await.is_some_and(|(_, queue)| queue.reject_oldest_record());
    "WebHookDeadLetters" ListOfWebHook(part: ListRange) -> ListSlice<RefusedRecord> = |admin| local_dead_letters(admin, queues_by_name(admin, WEB_HOOK).await, part, usize::MAX).await;
}

/// The kind of object whose dead letters a request path names.
#[derive(Clone, Copy, PartialEq, Eq)]
enum DeadLetterOwner {
    Buffer,
    Rule,
    WebHook,
    Bridge,
}

/// A list of queues, each with the id of its action. The id is empty if the queue belongs to no action.
type Queues = Vec<(String, Queue)>;

/// The number of dead letters that a node has resent or deleted.
type ChangedCount = std::result::Result<usize, String>;

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct RefusedRecord {
    node: String,
    /// The id of the action. The web hook, bridges and a message on which the SQL has failed have none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    action: String,
    /// Its number for this node and action.
    id: u64,
    /// Milliseconds since 1970.
    time: u64,
    error: String,
    /// Its destination, such as a path, a topic or a statement.
    #[serde(default)]
    target: String,
    /// The first 65,536 characters.
    payload: String,
    /// Why a correction of the action does not reach this record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
}

#[derive(Serialize, JsonSchema)]
struct DeadLetterCount {
    count: usize,
    /// Why some of the resent records will probably fail again.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
}

/// The buffers that a request is about.
struct Selection {
    owner: DeadLetterOwner,
    nodes: Scope,
    /// The id of the rule, or the name of the buffer.
    name: String,
}

impl Selection {
    async fn new(admin: &Admin, owner: DeadLetterOwner, request: &Request) -> Result<Selection> {
        let (mut nodes, mut name) = (Scope::Cluster, request.path_part("name"));
        match owner {
            Buffer => drop(management::rule_engine::buffers::find_buffer(admin, &name).await?),
            Rule => {
                let (id, tables) = (request.path_part("id"), admin.rules.lock().await?);
                let has_buffers = tables.rules.by_id.contains_key(&id) || tables.retired().any(|it| it.rule.id == id);
                name = has_buffers.then_some(id).ok_or_else(rules::not_found)?;
            }
            WebHook => name = WEB_HOOK.to_owned(),
            Bridge => {
                bridges::find_bridge(admin, request).await?;
                (nodes, name) = (request.single_node_scope(), format!("bridge:{name}"));
            }
        }
        Ok(Selection { owner, nodes, name })
    }

    async fn page(&self, admin: &Admin, page: Page) -> Result<Listing<RefusedRecord>> {
        let (nodes, name) = (self.nodes.clone(), || self.name.clone());
        match self.owner {
            Rule => paging::collect_page(admin, nodes, page, |part| List(name(), part)).await,
            WebHook => paging::collect_page(admin, nodes, page, ListOfWebHook).await,
            Buffer | Bridge => paging::collect_page(admin, nodes, page, |part| ListOfBuffer(name(), part)).await,
        }
    }

    async fn find_warning(&self, admin: &Admin) -> Option<String> {
        let page = |page| self.page(admin, Page { page, limit: INSPECTED });
        let Listing { mut items, count } = page(1).await.ok()?;
        if count > INSPECTED {
            items.extend(page(count.div_ceil(INSPECTED)).await.ok()?.items);
        }
        items.into_iter().find_map(|letter| letter.warning)
    }
}

async fn list(admin: &Admin, owner: DeadLetterOwner, request: Request) -> Result<Answer> {
    let (selection, page) = (Selection::new(admin, owner, &request).await?, request.page()?);
    let listing = selection.page(admin, page).await?;
    if owner == WebHook { Answer::cluster_list(&listing, page) } else { Answer::list(&listing, page) }
}

async fn resend(admin: &Admin, owner: DeadLetterOwner, request: Request) -> Result<Answer> {
    let selection = Selection::new(admin, owner, &request).await?;
    let warning = if matches!(owner, Buffer | Rule) { selection.find_warning(admin).await } else { None };
    let replies = match owner {
        Rule => query::ask_scope(admin, selection.nodes, Resend(selection.name)).await?,
        _ => query::ask_scope(admin, selection.nodes, ResendOfBuffer(selection.name)).await?,
    };
    answer_with_count(owner, replies, warning)
}

async fn delete(admin: &Admin, owner: DeadLetterOwner, request: Request) -> Result<Answer> {
    let Selection { nodes, name, .. } = Selection::new(admin, owner, &request).await?;
    let buffers = match owner {
        Rule => Vec::from_iter(queues_of_rule(admin, &name).into_iter().map(|(action, _)| {
            if action.is_empty() { format!("{SQL_BUFFER}{name}") } else { format!("{name}/{action}") }
        })),
        _ => vec![name.clone()],
    };
    let at_risk = |buffer| AtRisk { buffer, threat: Threat::DeletionOfLetters, is_replicated: true };
    backlog::losses(admin, &Vec::from_iter(buffers.into_iter().map(at_risk))).await?.allow(request.consent)?;
    let replies = match owner {
        Rule => query::ask_scope(admin, nodes, Delete(name)).await?,
        _ => query::ask_scope(admin, nodes, DeleteOfBuffer(name)).await?,
    };
    answer_with_count(owner, replies, None)
}

fn answer_with_count(
    owner: DeadLetterOwner,
    replies: Vec<(String, ChangedCount)>,
    warning: Option<String>,
) -> Result<Answer> {
    let count = replies.into_iter().map(|(_, count)| count).sum::<ChangedCount>().map_err(Refusal::no_quorum)?;
    if matches!(owner, Buffer | Rule) { Answer::data(&DeadLetterCount { count, warning }) } else { Answer::ok() }
}

/// Turns the oldest waiting record of all nodes and actions into a dead letter. Only one, as the others may be valid.
async fn skip(admin: &Admin, owner: DeadLetterOwner, request: Request) -> Result<Answer> {
    let Selection { nodes, name, .. } = Selection::new(admin, owner, &request).await?;
    let ages = query::ask_scope(admin, nodes, HeadAge(name.clone(), owner == Rule)).await?;
    let has_skipped = match ages.into_iter().filter_map(|(node, age_ms)| Some((age_ms?, node))).max() {
        Some((_, node)) => query::ask_one(admin, Scope::Node(node), SkipHead(name, owner == Rule)).await?,
        None => false,
    };
    Answer::data(&DeadLetterCount { count: has_skipped.into(), warning: None })
}

/// Among the queues of a rule or buffer, returns the queue whose first record is the oldest, and the age of that record.
async fn queue_with_oldest_record(admin: &Admin, name: &str, is_rule: bool) -> Option<(u64, Queue)> {
    let queues = if is_rule { queues_of_rule(admin, name) } else { queues_by_name(admin, name).await };
    let aged = queues.into_iter().filter_map(|(_, queue)| Some((queue.oldest_record_age_ms()?, queue)));
    aged.max_by_key(|(age_ms, _)| *age_ms)
}

fn queues_of_rule(admin: &Admin, rule: &str) -> Queues {
    admin.integration.engine.queues(rule)
}

/// Returns the queue with this name, if this node has it.
async fn queues_by_name(admin: &Admin, name: &str) -> Queues {
    let Integration { engine, web_hook, bridges, .. } = &*admin.integration;
    let of_statement = |rule| engine.queues(rule).into_iter().find(|(action, _)| action.is_empty());
    if let Some(found) = name.strip_prefix(SQL_BUFFER).and_then(of_statement) {
        return vec![found];
    }
    let of_plugin = match name.strip_prefix("bridge:") {
        Some(bridge) => bridges.queue(bridge).await,
        None => web_hook.queue().filter(|_| name == WEB_HOOK),
    };
    // The ids of the rule and of the action may both contain slashes.
    let of_action =
        |(at, _): (usize, _)| engine.queues(&name[..at]).into_iter().find(|(action, _)| *action == name[at + 1..]);
    Vec::from_iter(name.match_indices('/').find_map(of_action).or(of_plugin.map(|queue| (String::new(), queue))))
}

async fn change_each_queue(queues: Queues, change: impl AsyncFn(&Queue) -> ChangedCount) -> ChangedCount {
    let mut count = 0;
    for (_, queue) in queues {
        count += change(&queue).await?;
    }
    Ok(count)
}

async fn local_dead_letters(
    admin: &Admin,
    queues: Queues,
    part: ListRange,
    chars_max: usize,
) -> ListSlice<RefusedRecord> {
    let (mut page, mut count) = (Vec::new(), 0);
    for (action, queue) in &queues {
        // If an earlier queue has returned only some of its dead letters, none are taken from this queue, because the next
        // query continues in the earlier queue.
        let (skip, limit) =
            (part.skip + page.len()).checked_sub(count).map_or((0, 0), |skip| (skip, part.limit - page.len()));
        let (letters, all) = match queue.dead_letters(skip, limit).await {
            Ok(read) => read,
            Err(why) => return ListSlice::failed(why),
        };
        page.extend(letters.into_iter().map(|letter| (letter, action, queue)));
        count += all;
    }
    let items = page.into_iter().map(|(letter, action, queue)| {
        let shown = queue.describe(&letter.record);
        let [target, payload] = ["target", "payload"]
            .map(|name| shown[name].as_str().unwrap_or_default().chars().take(chars_max).collect());
        let (node, warning) = (admin.node.name().to_owned(), shown["warning"].as_str().map(str::to_owned));
        let DeadLetter { id, time, error, .. } = letter;
        RefusedRecord { node, action: action.clone(), id, time: time.0, error, target, payload, warning }
    });
    ListSlice::new(items.collect(), count, part)
}
