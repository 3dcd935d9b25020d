//! The dead letters of all buffers: those of rules, the web hook and bridges. Each is reported by one node.
//!
//! The paths below `buffers` reach every buffer. The other paths are aliases that differ only in the buffers and nodes that they select.

use integration::Integration;
use integration::delivery::{DeadLetter, Queue};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{bridges, buffers, rules};
use crate::rest::paging::{self, Part, Slice};
use crate::rest::{
    Answer, Done, Endpoint, Listing, Refusal, Request, Result, Scope, endpoint_table, query, query_table,
};
use crate::state::Admin;

const TEXT_CHARS_MAX: usize = 65_536;
const WEB_HOOK: &str = "web_hook";

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/buffers/{name}/dead_letters" list(Holder::Buffer), "Lists the refused records of a buffer, the newest of each node first." -> Listing<RefusedRecord>;
    POST "/api/v4/buffers/{name}/dead_letters/resend" resend(Holder::Buffer), "Sends all refused records of a buffer again." -> DeadLetterCount;
    POST "/api/v4/buffers/{name}/dead_letters/skip" skip(Holder::Buffer), "Turns the oldest waiting record of a buffer into a dead letter." -> DeadLetterCount;
    DELETE "/api/v4/buffers/{name}/dead_letters" delete(Holder::Buffer), "Deletes all refused records of a buffer." -> DeadLetterCount;
    GET "/api/v4/rules/{id}/dead_letters" list(Holder::Rule), "Lists the dead letters of all buffers of a rule." -> Listing<RefusedRecord>;
    POST "/api/v4/rules/{id}/dead_letters/resend" resend(Holder::Rule), "Sends the refused records of a rule again." -> DeadLetterCount;
    POST "/api/v4/rules/{id}/dead_letters/skip" skip(Holder::Rule), "Turns the oldest waiting record of a rule into a dead letter." -> DeadLetterCount;
    DELETE "/api/v4/rules/{id}/dead_letters" delete(Holder::Rule), "Deletes the refused records of a rule." -> DeadLetterCount;
    GET "/api/v4/web_hook/dead_letters" list(Holder::WebHook), "Lists the dead letters of the buffer web_hook, with their whole bodies." -> Listing<RefusedRecord>;
    POST "/api/v4/web_hook/dead_letters/resend" resend(Holder::WebHook), "Posts the refused events again." -> Done;
    POST "/api/v4/web_hook/dead_letters/skip" skip(Holder::WebHook), "Turns the oldest waiting event into a dead letter." -> DeadLetterCount;
    DELETE "/api/v4/web_hook/dead_letters" delete(Holder::WebHook), "Deletes the refused events." -> Done;
    GET "/api/v4/nodes/{node}/bridges/{name}/dead_letters" list(Holder::Bridge), "Lists the dead letters of the buffer bridge:NAME on one node." -> Listing<RefusedRecord>;
    POST "/api/v4/nodes/{node}/bridges/{name}/dead_letters/resend" resend(Holder::Bridge), "Queues the refused messages again." -> Done;
    POST "/api/v4/nodes/{node}/bridges/{name}/dead_letters/skip" skip(Holder::Bridge), "Turns the oldest waiting message into a dead letter." -> DeadLetterCount;
    DELETE "/api/v4/nodes/{node}/bridges/{name}/dead_letters" delete(Holder::Bridge), "Deletes the refused messages." -> Done;
};

query_table! {
    "RuleDeadLetters" List(rule: String, part: Part) -> Slice<RefusedRecord> = |admin| local(admin, of_rule(admin, &rule), part, TEXT_CHARS_MAX).await;
    "ResendRuleDeadLetters" Resend(rule: String) -> Changed = |admin| change(of_rule(admin, &rule), Queue::resend_dead_letters).await;
    "DeleteRuleDeadLetters" Delete(rule: String) -> Changed = |admin| change(of_rule(admin, &rule), Queue::delete_dead_letters).await;
    "BufferDeadLetters" ListOfBuffer(name: String, part: Part) -> Slice<RefusedRecord> =
        |admin| local(admin, named(admin, &name).await, part, TEXT_CHARS_MAX).await;
    "ResendBufferDeadLetters" ResendOfBuffer(name: String) -> Changed = |admin| change(named(admin, &name).await, Queue::resend_dead_letters).await;
    "DeleteBufferDeadLetters" DeleteOfBuffer(name: String) -> Changed = |admin| change(named(admin, &name).await, Queue::delete_dead_letters).await;
    "HeadAge" HeadAge(name: String, is_rule: bool) -> Option<u64> = |admin| with_oldest_head(admin, &name, is_rule).await.map(|(age_ms, _)| age_ms);
    "SkipHead" SkipHead(name: String, is_rule: bool) -> bool =
        |admin| with_oldest_head(admin, &name, is_rule).await.is_some_and(|(_, queue)| queue.skip_head());
    "WebHookDeadLetters" ListOfWebHook(part: Part) -> Slice<RefusedRecord> = |admin| local(admin, named(admin, WEB_HOOK).await, part, usize::MAX).await;
    /// Only release 0.3 sends this query and the following ones.
    "ResendWebHookDeadLetters" ResendOfWebHook -> Changed = |admin| change(named(admin, WEB_HOOK).await, Queue::resend_dead_letters).await;
    "DeleteWebHookDeadLetters" DeleteOfWebHook -> Changed = |admin| change(named(admin, WEB_HOOK).await, Queue::delete_dead_letters).await;
    "BridgeDeadLetters" ListOfBridge(name: String, part: Part) -> Slice<RefusedRecord> =
        |admin| local(admin, named(admin, &format!("bridge:{name}")).await, part, TEXT_CHARS_MAX).await;
}

/// The kind of thing that a path names.
#[derive(Clone, Copy)]
enum Holder {
    Buffer,
    Rule,
    WebHook,
    Bridge,
}

/// Queues, each with the id of its action, if it belongs to one.
type Queues = Vec<(String, Queue)>;

/// The number of dead letters that a node has resent or deleted.
type Changed = std::result::Result<usize, String>;

#[derive(Serialize, Deserialize, JsonSchema)]
pub(super) struct RefusedRecord {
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
}

#[derive(Serialize, JsonSchema)]
struct DeadLetterCount {
    count: usize,
}

impl Holder {
    /// Returns the nodes of a request, and the id of its rule or the name of its buffer.
    async fn find(self, admin: &Admin, request: &Request) -> Result<(Scope, String)> {
        Ok(match self {
            Holder::Buffer => {
                let name = request.path_part("name");
                buffers::find(admin, &name).await?;
                (Scope::Cluster, name)
            }
            Holder::Rule => (Scope::Cluster, rules::find(admin, request).await?.id),
            Holder::WebHook => (Scope::Cluster, WEB_HOOK.to_owned()),
            Holder::Bridge => {
                (request.one_node(), format!("bridge:{}", bridges::find(admin, request).await?.name))
            }
        })
    }

    fn answer(self, replies: Vec<(String, Changed)>) -> Result<Answer> {
        let count =
            replies.into_iter().map(|(_, count)| count).sum::<Changed>().map_err(Refusal::no_quorum)?;
        match self {
            Holder::Buffer | Holder::Rule => Answer::data(&DeadLetterCount { count }),
            Holder::WebHook | Holder::Bridge => Answer::ok(),
        }
    }
}

async fn list(admin: &Admin, holder: Holder, request: Request) -> Result<Answer> {
    let ((nodes, name), page) = (holder.find(admin, &request).await?, request.page()?);
    match holder {
        Holder::Rule => {
            Answer::list(&paging::collect(admin, nodes, page, |part| List(name.clone(), part)).await?, page)
        }
        Holder::WebHook => {
            Answer::cluster_list(&paging::collect(admin, nodes, page, ListOfWebHook).await?, page)
        }
        Holder::Buffer | Holder::Bridge => Answer::list(
            &paging::collect(admin, nodes, page, |part| ListOfBuffer(name.clone(), part)).await?,
            page,
        ),
    }
}

async fn resend(admin: &Admin, holder: Holder, request: Request) -> Result<Answer> {
    let (nodes, name) = holder.find(admin, &request).await?;
    holder.answer(match holder {
        Holder::Rule => query::all(admin, nodes, Resend(name)).await?,
        _ => query::all(admin, nodes, ResendOfBuffer(name)).await?,
    })
}

async fn delete(admin: &Admin, holder: Holder, request: Request) -> Result<Answer> {
    let (nodes, name) = holder.find(admin, &request).await?;
    holder.answer(match holder {
        Holder::Rule => query::all(admin, nodes, Delete(name)).await?,
        _ => query::all(admin, nodes, DeleteOfBuffer(name)).await?,
    })
}

/// Skips one record in all. The heads of the other nodes and actions may be good records.
async fn skip(admin: &Admin, holder: Holder, request: Request) -> Result<Answer> {
    let ((nodes, name), is_rule) = (holder.find(admin, &request).await?, matches!(holder, Holder::Rule));
    let ages = query::all(admin, nodes, HeadAge(name.clone(), is_rule)).await?;
    let has_skipped = match ages.into_iter().filter_map(|(node, age_ms)| Some((age_ms?, node))).max() {
        Some((_, node)) => query::one(admin, Scope::Node(node), SkipHead(name, is_rule)).await?,
        None => false,
    };
    Answer::data(&DeadLetterCount { count: has_skipped.into() })
}

/// Returns the queue of a rule or a name whose first record is the oldest, with the age of that record.
async fn with_oldest_head(admin: &Admin, name: &str, is_rule: bool) -> Option<(u64, Queue)> {
    let queues = if is_rule { of_rule(admin, name) } else { named(admin, name).await };
    queues
        .into_iter()
        .filter_map(|(_, queue)| Some((queue.head_age_ms()?, queue)))
        .max_by_key(|(age_ms, _)| *age_ms)
}

fn of_rule(admin: &Admin, rule: &str) -> Queues {
    admin.integration.engine.queues(rule)
}

/// Returns the queue with this name, if this node has it.
async fn named(admin: &Admin, name: &str) -> Queues {
    let Integration { engine, web_hook, bridges, .. } = &*admin.integration;
    let of_statement = |rule| engine.queues(rule).into_iter().find(|(action, _)| action.is_empty());
    if let Some(found) = name.strip_prefix(integration::engine::SQL_BUFFER).and_then(of_statement) {
        return vec![found];
    }
    let of_plugin = match name.strip_prefix("bridge:") {
        Some(bridge) => bridges.queue(bridge).await,
        None => web_hook.queue().filter(|_| name == WEB_HOOK),
    };
    // The ids of the rule and of the action may both contain slashes.
    let of_action = |(at, _): (usize, _)| {
        engine.queues(&name[..at]).into_iter().find(|(action, _)| *action == name[at + 1..])
    };
    Vec::from_iter(
        name.match_indices('/').find_map(of_action).or(of_plugin.map(|queue| (String::new(), queue))),
    )
}

async fn change(queues: Queues, change: impl AsyncFn(&Queue) -> Changed) -> Changed {
    let mut count = 0;
    for (_, queue) in queues {
        count += change(&queue).await?;
    }
    Ok(count)
}

async fn local(admin: &Admin, queues: Queues, part: Part, chars_max: usize) -> Slice<RefusedRecord> {
    let (mut page, mut count) = (Vec::new(), 0);
    for (action, queue) in &queues {
        // After a queue that has given only a part, the next query goes on there.
        let (skip, limit) = (part.skip + page.len())
            .checked_sub(count)
            .map_or((0, 0), |skip| (skip, part.limit - page.len()));
        let (letters, all) = queue.dead_letters(skip, limit).await;
        page.extend(letters.into_iter().map(|letter| (letter, action, queue)));
        count += all;
    }
    let items = page.into_iter().map(|(letter, action, queue)| {
        let DeadLetter { id, time, error, record } = letter;
        let shown = queue.describe(&record);
        let [target, payload] = ["target", "payload"]
            .map(|name| shown[name].as_str().unwrap_or_default().chars().take(chars_max).collect());
        RefusedRecord {
            node: admin.node.name.clone(),
            action: action.clone(),
            id,
            time: time.0,
            error,
            target,
            payload,
        }
    });
    Slice::new(items.collect(), count, part)
}
