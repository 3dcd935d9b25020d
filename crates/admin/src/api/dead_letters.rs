//! The records of a rule that their receiver has refused. Each is reported by one node.

use integration::delivery::{DeadLetter, Queue};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::rules::find;
use crate::rest::paging::{self, Part, Slice};
use crate::rest::{
    Answer, Endpoint, Listing, Refusal, Request, Result, Scope, endpoint_table, query, query_table,
};
use crate::state::Admin;

const TEXT_CHARS_MAX: usize = 65_536;

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/rules/{id}/dead_letters" list, "Lists the refused records of a rule, the newest of each node first." -> Listing<RuleDeadLetter>;
    POST "/api/v4/rules/{id}/dead_letters/resend" resend, "Sends the refused records of a rule again." -> DeadLetterCount;
    DELETE "/api/v4/rules/{id}/dead_letters" delete, "Deletes the refused records of a rule." -> DeadLetterCount;
};

query_table! {
    "RuleDeadLetters" List(rule: String, part: Part) -> Slice<RuleDeadLetter> = |admin| local(admin, &rule, part).await;
    "ResendRuleDeadLetters" Resend(rule: String) -> Changed = |admin| change(queues(admin, &rule), Queue::resend_dead_letters).await;
    "DeleteRuleDeadLetters" Delete(rule: String) -> Changed = |admin| change(queues(admin, &rule), Queue::delete_dead_letters).await;
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub(super) struct RuleDeadLetter {
    node: String,
    /// The id of the action.
    action: String,
    /// Its number for this node and action.
    id: u64,
    /// Milliseconds since 1970.
    time: u64,
    error: String,
    /// Method and path, or topic.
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

async fn local(admin: &Admin, rule: &str, part: Part) -> Slice<RuleDeadLetter> {
    let (queues, mut all) = (admin.integration.engine.queues(rule), Vec::new());
    for (action, queue) in &queues {
        all.extend(queue.dead_letters().await.into_iter().map(|letter| (letter, action, queue)));
    }
    all.sort_by_key(|(letter, ..)| letter.time);
    let count = all.len();
    let items = all.into_iter().rev().skip(part.skip).take(part.limit).map(|(letter, action, queue)| {
        let DeadLetter { id, time, error, record } = letter;
        let shown = queue.describe(&record);
        let [target, payload] = ["target", "payload"]
            .map(|name| shown[name].as_str().unwrap_or_default().chars().take(TEXT_CHARS_MAX).collect());
        RuleDeadLetter {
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
