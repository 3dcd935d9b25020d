//! The endpoints of `flockmq apply` and `flockmq dump` (decisions/management.md#apply).

use std::io::Write;

use axum::response::IntoResponse;
use management::access::majority;
use management::manifest::dump::Dump;
use management::manifest::entries::Manifest;
use management::manifest::plan::Report;
use management::manifest::progress::{self, Progress};
use management::manifest::run::{self, Run};
use management::refusal::run_blocking;
use management::{Admin, Code, Consent, Refusal};
use serde_json::Value;

use crate::rest::answer::{Done, TOTAL_HEADER};
use crate::rest::request::json_refusal;
use crate::rest::{Answer, Endpoint, Request, Result, archive, endpoint_table};

pub const APPLY_PATH: &str = "/api/v4/manifest/apply";
/// The query parameter in which the command describes its files.
const SOURCE: &str = "source";
/// A dump with fewer entries is sent whole, with its length.
const STREAMED_MIN: usize = 10_000;

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/manifest" dump, "Returns the settings, tenants, users, ACL rules, bans, accounts, API keys, resources, rules, queues, streams and schemas of the cluster, without secrets." -> Manifest;
    POST "/api/v4/manifest/apply" apply, "Checks a manifest, and makes the cluster match it. Fields: name, manifest, dry_run, prune, yes." (Run) -> Report;
    DELETE "/api/v4/manifest/sets/{name}" forget, "Ends the ownership of a set. Its entries stay." -> Done;
    GET "/api/v4/manifest/progress" progress, "Returns the step of the manifest that this node applies." -> Progress;
};

async fn dump(admin: &Admin, request: Request) -> Result<Answer> {
    let dump = Dump::begin(admin, &request.requester()).await?;
    if dump.count < STREAMED_MIN {
        return run_blocking(|| write_answer(dump, Vec::new()))
            .await?
            .map(Answer::Json)
            .map_err(|_| Refusal::stopping());
    }
    let (count, body) = (dump.count.to_string(), archive::stream(|out| write_answer(dump, out).map(drop)));
    let busy = || Refusal::new(Code::Unreachable, "busy", "too many dumps and archives are being sent");
    let headers = [("content-type", "application/json"), (TOTAL_HEADER, &count)];
    Ok(Answer::File((headers, body.ok_or_else(busy)?).into_response()))
}

fn write_answer<W: Write>(dump: Dump, mut out: W) -> std::io::Result<W> {
    out.write_all(br#"{"code":0,"data":"#)?;
    dump.write(&mut out)?;
    out.write_all(b"}").and_then(|()| out.flush()).map(|()| out)
}

async fn apply(admin: &Admin, request: Request) -> Result<Answer> {
    let source = request.query(SOURCE).map(serde_json::from_str).transpose().map_err(json_refusal)?;
    let body = request.bytes.clone();
    let mut run = match run_blocking(move || run::parse(&body)).await? {
        Ok(run) if request.unknown_filters(&[SOURCE]).is_empty() => run,
        // The ports also take fields from the query, and line ends in texts.
        _ => run::parse(&request.body::<Value>()?.to_string().into()).map_err(json_refusal)?,
    };
    run.0.yes |= request.consent == Consent::Given;
    let is_dry = run.0.dry_run;
    let report = run::apply(admin, run, source, &request.requester()).await?;
    if !is_dry {
        majority::await_earlier_changes(&admin.node).await?;
    }
    Answer::data(&report)
}

async fn forget(admin: &Admin, request: Request) -> Result<Answer> {
    run::forget(admin, &request.path_part("name")).await?;
    Answer::ok()
}

async fn progress(_: &Admin, _: Request) -> Result<Answer> {
    Answer::data(&progress::current())
}
