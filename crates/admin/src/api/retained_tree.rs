//! The retained messages as a tree: its levels, and the deletion of a branch (decisions/management.md#the-topic-tree).

use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use broker::retained::Branch;
use management::access::majority::await_earlier_changes;
use management::watches::traffic::MessagePreview;
use management::{Admin, Losses, losses};
use node::Node;
use observe::traffic_sample::Sample;
use platform::Clock;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::links::Echo;
use crate::rest::{Answer, Endpoint, Refusal, Request, Result, Scope, endpoint_table, query};

/// Default and maximum number of branches in a page.
const ROWS: usize = 100;
const ROWS_MAX: usize = 1_000;
/// A page ends early if its topics and client ids have this size, or after so many steps over expired messages.
const NAMES_BYTES_MAX: usize = 1 << 20;
const STEPS_MAX: usize = 10_000;
/// Bytes of each payload in a page.
const PREVIEW_BYTES: usize = 256;
/// Number of topics that a dry run names.
const EXAMPLES: usize = 10;
/// A batch of deletions ends with this number of topics, or with this size of them.
const BATCH_TOPICS: usize = 1_000;
const BATCH_BYTES: usize = 64 << 10;
/// One request deletes for this long, which is below the time limits of proxies.
const DELETION_TIME: Duration = Duration::from_secs(3);

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/retainer/tree" [Tenants] level, "Lists one level of the retained topics that begin with `prefix`, with counts and values." -> TreeLevel where ["prefix", "cursor", "limit"];
    POST "/api/v4/retainer/tree/delete" [Tenants] delete, "Deletes a branch of retained messages. Fields: topic (such as `plant/#`), dry_run, cursor." (BranchDeletion) -> DeletedBranch;
};

/// `GET /retainer/tree`.
#[derive(Serialize, JsonSchema)]
struct TreeLevel {
    /// Number of messages with the prefix, on all levels.
    count: usize,
    branches: Vec<TreeBranch>,
    /// Selects the next page, if there is one.
    cursor: Option<String>,
}

/// A topic that has a message, or topics below it.
#[derive(Serialize, JsonSchema)]
struct TreeBranch {
    topic: String,
    /// Number of messages on all deeper levels.
    below: usize,
    message: Option<MessagePreview>,
}

/// The body of `POST /retainer/tree/delete`.
#[derive(Deserialize, JsonSchema)]
struct BranchDeletion {
    /// A topic, followed by `/#`.
    topic: String,
    /// It has no default, so that a mistyped name deletes nothing.
    dry_run: bool,
    cursor: Option<String>,
}

/// The answer of `POST /retainer/tree/delete`.
#[derive(Serialize, JsonSchema)]
struct DeletedBranch {
    /// Number of messages in the branch before this request.
    matched: usize,
    /// The first of their topics.
    examples: Vec<String>,
    deleted: u64,
    /// If it is set, repeat the request with it to delete the rest.
    cursor: Option<String>,
}

async fn level(admin: &Admin, request: Request) -> Result<Answer> {
    let namespace = &request.namespace;
    let prefix = namespace.qualify(request.query("prefix").unwrap_or_default());
    let limit = request.query_number("limit")?.map_or(ROWS, |limit| limit.clamp(1, ROWS_MAX as u64) as usize);
    let (found, next) = read_page(&admin.node, &prefix, decode_cursor(&prefix, request.query("cursor"))?, limit);
    let shown = |Branch { topic, message, below }| {
        let message = message.map(|it| {
            MessagePreview::new(Sample::new(&it.view(), PREVIEW_BYTES), &topic, namespace, &admin.integration.schemas)
        });
        TreeBranch { topic: namespace.show(&topic), below, message }
    };
    let count = admin.node.retained().in_memory().count_with_prefix(&prefix);
    let cursor = next.map(|from| encode_cursor(&prefix, &from));
    Answer::data(&TreeLevel { count, branches: found.into_iter().map(shown).collect(), cursor })
}

/// Returns a page of a level, and the start of the next one. A shard that retains a message waits for one step at most.
fn read_page(node: &Node, prefix: &str, mut from: String, limit: usize) -> (Vec<Branch>, Option<String>) {
    let (mut found, mut bytes, now) = (Vec::new(), 0, Clock::epoch().0);
    for _ in 0..STEPS_MAX {
        let step = node.retained().in_memory().next_branch(prefix, &from, now);
        let Some((branch, next)) = step else { return (found, None) };
        if let Some(branch) = branch {
            if found.len() == limit || bytes > NAMES_BYTES_MAX {
                return (found, Some(short_position(&from, &branch.topic).to_owned()));
            }
            bytes += branch.topic.len() + branch.message.as_ref().map_or(0, |it| it.view().publisher.len());
            found.push(branch);
        }
        from = next;
    }
    (found, Some(from))
}

/// Returns a position from `from` up to the next topic. A whole name may be too long for the address of a request.
fn short_position<'a>(from: &'a str, next: &'a str) -> &'a str {
    let common = from.bytes().zip(next.bytes()).take_while(|(a, b)| a == b).count();
    from.max(&next[..next.ceil_char_boundary(common + 1)])
}

async fn delete(admin: &Admin, request: Request) -> Result<Answer> {
    let BranchDeletion { topic, dry_run, cursor } = request.body()?;
    let Some(root) = topic.strip_suffix("/#").filter(|root| !root.contains(['+', '#'])) else {
        return Err(Refusal::bad_topic("a branch is a topic that is followed by /#"));
    };
    let (node, root) = (&admin.node, request.namespace.qualify(root));
    let mut from = decode_cursor(&root, cursor.as_deref())?;
    let mut answer = {
        let store = node.retained();
        let all = store.in_memory();
        let matched = all.count_below(&root) + usize::from(all.find(&root).is_some());
        let examples = all.topics_of_branch(&root, "").take(EXAMPLES).map(|it| request.namespace.show(it)).collect();
        DeletedBranch { matched, examples, deleted: 0, cursor: None }
    };
    if dry_run {
        return Answer::data(&answer);
    }
    losses::require_quorum(node).await?;
    let count = if losses::is_user_topic(&format!("{root}/")) { answer.matched } else { 0 };
    Losses::default().and_retained(count as u64).allow(request.consent)?;
    let (mut members, began) = (query::nodes_in(node, Scope::Cluster).await, Instant::now());
    loop {
        let batch = deletion_batch(node.retained().in_memory().topics_of_branch(&root, &from));
        let Some(last) = batch.last() else { break };
        if began.elapsed() > DELETION_TIME {
            answer.cursor = Some(encode_cursor(&root, &from));
            break;
        }
        from = format!("{last}\0");
        answer.deleted += node.delete_retained(batch).await;
        members = wait_for_copies(admin, members).await;
    }
    await_earlier_changes(node).await?;
    Answer::data(&answer)
}

fn deletion_batch<'a>(topics: impl Iterator<Item = &'a str>) -> Vec<String> {
    query::fitting(topics.take(BATCH_TOPICS), BATCH_BYTES, |topic| topic.len()).map(str::to_owned).collect()
}

/// Waits until the disk and the members have the deletions so far, and returns the members that have answered. A full lane
/// would drop deletions, and a repair cannot repeat those whose tombstones were displaced.
async fn wait_for_copies(admin: &Admin, members: Vec<String>) -> Vec<String> {
    let written = tokio::time::timeout(query::TIMEOUT, admin.node.write_retained(Vec::new()));
    // The query follows the deletions in the same lane.
    let (_, replies) = tokio::join!(written, query::ask_nodes(admin, members, query::TIMEOUT, Echo));
    replies.into_iter().map(|(name, _)| name).collect()
}

/// A cursor is the rest of a position behind the prefix, so it holds on each node and cannot leave the tenant.
fn encode_cursor(prefix: &str, from: &str) -> String {
    URL_SAFE_NO_PAD.encode(from.strip_prefix(prefix).unwrap_or_default())
}

fn decode_cursor(prefix: &str, cursor: Option<&str>) -> Result<String> {
    let rest = URL_SAFE_NO_PAD.decode(cursor.unwrap_or_default()).ok().and_then(|it| String::from_utf8(it).ok());
    let rest = rest.ok_or_else(|| Refusal::bad_parameter("cursor must be that of an earlier answer"))?;
    Ok([prefix, &rest].concat())
}
