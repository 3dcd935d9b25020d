//! The endpoints of `flockmq apply` and `flockmq dump` (ADR 0154).

use std::sync::Arc;

use management::Admin;
use management::access::majority;
use management::manifest::entries::Manifest;
use management::manifest::plan::Report;
use management::manifest::progress::{self, Progress};
use management::manifest::run::{self, Run};

use crate::rest::answer::Done;
use crate::rest::{Answer, Endpoint, Request, Result, endpoint_table};

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/manifest" dump, "Returns the settings, tenants, users, ACL rules, bans, accounts, API keys, resources and rules of the cluster, without secrets." -> Manifest;
    POST "/api/v4/manifest/apply" apply, "Checks a manifest, and makes the cluster match it. Fields: name, manifest, dry_run, prune, yes." (Run) -> Report;
    DELETE "/api/v4/manifest/sets/{name}" forget, "Ends the ownership of a set. Its entries stay." -> Done;
    GET "/api/v4/manifest/progress" progress, "Returns the step of the manifest that this node applies." -> Progress;
};

async fn dump(admin: &Arc<Admin>, request: Request) -> Result<Answer> {
    Answer::data(&run::dump(admin, &request.requester()).await?)
}

async fn apply(admin: &Admin, request: Request) -> Result<Answer> {
    let run: Run = request.body()?;
    let is_dry = run.dry_run;
    let report = run::apply(admin, run, &request.requester()).await?;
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
