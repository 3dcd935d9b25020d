//! Runs a rule over the history of a stream (decisions/rules.md#last-seen-devices-and-replays).

use broker::streams::catalog::parse_start;
use management::Admin;
use management::rule_engine::replay::{self, Progress, Replay};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::rest::{Answer, Code, Done, Endpoint, Refusal, Request, Result, endpoint_table};

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    POST "/api/v4/rules/{id}/replay" begin, "Begins to run a rule on the stored messages of a stream. Fields: stream, from, until." (NewReplay) -> ReplayJson;
    GET "/api/v4/rules/{id}/replay" show, "Returns the last replay of a rule, and its progress." -> ReplayJson;
    DELETE "/api/v4/rules/{id}/replay" cancel, "Ends the replay of a rule. The records in its buffers are still sent." -> Done;
};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewReplay {
    #[serde(default)]
    stream: String,
    /// A time, or an age such as `-1h`. Without them, the whole stream is read.
    from: Option<String>,
    until: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ReplayJson {
    #[serde(flatten)]
    pub replay: Replay,
    pub progress: Progress,
}

fn find(admin: &Admin, request: &Request) -> Result<ReplayJson> {
    let found =
        replay::find(&admin.node, &request.path_part("id")).map(|(replay, progress)| ReplayJson { replay, progress });
    found.ok_or_else(|| Refusal::new(Code::NotFound, "no_such_replay", "this rule has no replay"))
}

async fn begin(admin: &Admin, request: Request) -> Result<Answer> {
    let NewReplay { stream, from, until } = request.body()?;
    if stream.is_empty() {
        return Err(Refusal::bad_parameter("a replay needs the name of a stream"));
    }
    let read = |name: &str, text: Option<String>| {
        let start = text.map(|text| parse_start(&text, platform::format::now())).transpose();
        start.map_err(|cause| Refusal::bad_parameter(format!("{name}: {cause}")))
    };
    replay::begin(admin, &request.path_part("id"), &stream, [read("from", from)?, read("until", until)?]).await?;
    Answer::data(&find(admin, &request)?)
}

async fn show(admin: &Admin, request: Request) -> Result<Answer> {
    Answer::data(&find(admin, &request)?)
}

async fn cancel(admin: &Admin, request: Request) -> Result<Answer> {
    find(admin, &request)?;
    replay::cancel(&admin.node, &request.path_part("id")).await?;
    Answer::ok()
}
