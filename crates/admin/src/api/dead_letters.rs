//! The records of a rule or of a buffer that their receiver has refused. Each is reported by one node.

use integration::Integration;
use integration::delivery::{DeadLetter, Queue};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::buffers;
use super::rules::find;
use crate::rest::paging::{self, Part, Slice};
use crate::rest::{
    Answer, Endpoint, Listing, Refusal, Request, Result, Scope, endpoint_table, query, query_table,
};
use crate::state::Admin;

const TEXT_CHARS_MAX: usize = 65_536;

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/rules/{id}/dead_letters" list, "Lists the refused records of a rule, the newest of each node and action first." -> Listing<RefusedRecord>;
    POST "/api/v4/rules/{id}/dead_letters/resend" resend, "Sends the refused records of a rule again." -> DeadLetterCount;
    DELETE "/api/v4/rules/{id}/dead_letters" delete, "Deletes the refused records of a rule." -> DeadLetterCount;
    GET "/api/v4/buffers/{name}/dead_letters" list_of_buffer, "Lists the refused records of a buffer, the newest of each node first." -> Listing<RefusedRecord>;
    POST "/api/v4/buffers/{name}/dead_letters/resend" change_buffer(ResendOfBuffer), "Sends all refused records of a buffer again." -> DeadLetterCount;
    DELETE "/api/v4/buffers/{name}/dead_letters" change_buffer(DeleteOfBuffer), "Deletes all refused records of a buffer." -> DeadLetterCount;
};

query_table! {
    "RuleDeadLetters" List(rule: String, part: Part) -> Slice<RefusedRecord> = |admin| local(admin, admin.integration.engine.queues(&rule), part).await;
    "ResendRuleDeadLetters" Resend(rule: String) -> Changed = |admin| change(queues(admin, &rule), Queue::resend_dead_letters).await;
    "DeleteRuleDeadLetters" Delete(rule: String) -> Changed = |admin| change(queues(admin, &rule), Queue::delete_dead_letters).await;
    "BufferDeadLetters" ListOfBuffer(name: String, part: Part) -> Slice<RefusedRecord> =
        |admin| local(admin, Vec::from_iter(named(admin, &name).await), part).await;
    "ResendBufferDeadLetters" ResendOfBuffer(name: String) -> Changed =
        |admin| change(named(admin, &name).await.unzip().1, Queue::resend_dead_letters).await;
    "DeleteBufferDeadLetters" DeleteOfBuffer(name: String) -> Changed =
        |admin| change(named(admin, &name).await.unzip().1, Queue::delete_dead_letters).await;
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub(super) struct RefusedRecord {
    node: String,
    /// The id of the action. The web hook and bridges have none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    action: String,
    /// Its number for this node and action.
    id: u64,
    /// Milliseconds since 1970.
    time: u64,
    error: String,
    /// Its destination, such as a path, a topic or a statement.
    target: String,
    /// The first 65,536 characters.
    payload: String,
}

#[derive(Serialize, JsonSchema)]
struct DeadLetterCount {
    count: usize,
}

async fn list(admin: &Admin, request: Request) -> Result<Answer> {
    let (id, page) = (find(admin, &request).await?.id, request.page()?);
    Answer::list(&paging::collect(admin, Scope::Cluster, page, |part| List(id.clone(), part)).await?, page)
}

async fn resend(admin: &Admin, request: Request) -> Result<Answer> {
    let counts = query::cluster(admin, Resend(find(admin, &request).await?.id)).await?;
    Answer::data(&DeadLetterCount { count: total(counts)? })
}

async fn delete(admin: &Admin, request: Request) -> Result<Answer> {
    let counts = query::cluster(admin, Delete(find(admin, &request).await?.id)).await?;
    Answer::data(&DeadLetterCount { count: total(counts)? })
}

async fn list_of_buffer(admin: &Admin, request: Request) -> Result<Answer> {
    let (name, page) = (request.path_part("name"), request.page()?);
    buffers::find(admin, &name).await?;
    Answer::list(
        &paging::collect(admin, Scope::Cluster, page, |part| ListOfBuffer(name.clone(), part)).await?,
        page,
    )
}

async fn change_buffer<Q: query::Query<Reply = Changed>>(
    admin: &Admin,
    of_name: fn(String) -> Q,
    request: Request,
) -> Result<Answer> {
    let name = request.path_part("name");
    buffers::find(admin, &name).await?;
    Answer::data(&DeadLetterCount { count: total(query::cluster(admin, of_name(name)).await?)? })
}

/// Returns the queue with this name, and the id of its action, if it belongs to one.
async fn named(admin: &Admin, name: &str) -> Option<(String, Queue)> {
    let Integration { engine, web_hook, bridges, .. } = &*admin.integration;
    let of_plugin = match name.strip_prefix("bridge:") {
        Some(bridge) => bridges.queue(bridge).await,
        None => web_hook.queue().filter(|_| name == "web_hook"),
    };
    // The ids of the rule and of the action may both contain slashes.
    let of_rule = |(at, _): (usize, _)| {
        engine.queues(&name[..at]).into_iter().find(|(action, _)| *action == name[at + 1..])
    };
    name.match_indices('/').find_map(of_rule).or(of_plugin.map(|queue| (String::new(), queue)))
}

/// The number of dead letters that a node has resent or deleted.
pub(super) type Changed = std::result::Result<usize, String>;

pub(super) async fn change(
    queues: impl IntoIterator<Item = Queue>,
    change: impl AsyncFn(&Queue) -> Changed,
) -> Changed {
    let mut count = 0;
    for queue in queues {
        count += change(&queue).await?;
    }
    Ok(count)
}

pub(super) fn total(counts: Vec<Changed>) -> Result<usize> {
    counts.into_iter().sum::<Changed>().map_err(Refusal::no_quorum)
}

fn queues(admin: &Admin, rule: &str) -> impl Iterator<Item = Queue> {
    admin.integration.engine.queues(rule).into_iter().map(|(_, queue)| queue)
}

async fn local(admin: &Admin, queues: Vec<(String, Queue)>, part: Part) -> Slice<RefusedRecord> {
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
            .map(|name| shown[name].as_str().unwrap_or_default().chars().take(TEXT_CHARS_MAX).collect());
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
