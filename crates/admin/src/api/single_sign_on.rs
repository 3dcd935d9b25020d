//! The test of unsaved settings for single sign-on. It is a whole login at the provider, but gives no session.

use config::{ClusterValues, ReloadSection, SingleSignOn};
use management::Admin;
use management::Requester;
use management::access::people::Grant;
use management::auth_sources::refusal;
use management::refusal::run_blocking;
use management::settings::edits::EditRequest;
use management::settings::report::{Fault, Faults, fault_lines};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use sso::{Attempt, Callback, Claims, Failure, Person, Provider, Purpose};

use crate::http::cookie;
use crate::rest::{Answer, Endpoint, Request, Result, endpoint_table};

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    POST "/api/v4/sso/test" test, "Tests unsaved settings of single sign-on. Returns the address of a login, and with its callback the claims and the role. Fields: set, attempt, callback." (SsoTestBody) -> SsoTestJson;
};

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
struct SsoTestBody {
    /// The values of `dashboard.sso.*` that differ from the saved ones. Both steps need them.
    set: ClusterValues,
    /// From the answer of the first step.
    attempt: Option<String>,
    callback: Option<Callback>,
}

#[derive(Default, Serialize, JsonSchema)]
struct SsoTestJson {
    attempt: Option<String>,
    /// The address at which the tester logs in.
    url: Option<String>,
    claims: Option<Claims>,
    person: Option<Person>,
    /// The reason why a login would fail.
    cause: Option<String>,
}

async fn test(admin: &Admin, request: Request) -> Result<Answer> {
    let SsoTestBody { set, attempt, callback } = super::auth_sources::body_of(&request)?;
    let settings = unsaved_settings(admin, set, &request.requester()).await?;
    let secret = attempt.unwrap_or_else(cookie::new_key);
    let attempt = Attempt { settings: &settings, purpose: Purpose::Test, secret: &secret };
    let failed = |why: Failure| SsoTestJson { cause: Some(why.to_string()), ..SsoTestJson::default() };
    Answer::data(&run_step(admin, &attempt, callback).await.unwrap_or_else(failed))
}

async fn run_step(
    admin: &Admin,
    attempt: &Attempt<'_>,
    callback: Option<Callback>,
) -> std::result::Result<SsoTestJson, Failure> {
    let provider = Provider::discover(attempt.settings).await?;
    let Some(callback) = callback else {
        let url = Some(provider.authorization_url(attempt));
        return Ok(SsoTestJson { attempt: Some(attempt.secret.to_owned()), url, ..SsoTestJson::default() });
    };
    let claims = provider.redeem(attempt, &callback).await?;
    let grant = Grant::new(admin, attempt.settings, &claims);
    let cause = grant.as_ref().err().map(Failure::to_string);
    Ok(SsoTestJson { claims: Some(claims), person: grant.ok().map(|it| it.person), cause, ..SsoTestJson::default() })
}

/// Returns the settings that a change would give. They pass the same checks as a change that is saved.
async fn unsaved_settings(admin: &Admin, mut set: ClusterValues, requester: &Requester) -> Result<SingleSignOn> {
    let refuse = |faults: Faults| refusal(fault_lines(&faults).join("\n"));
    if set.keys().any(|key| !key.starts_with("dashboard.sso.")) {
        return Err(refusal("a test takes only the settings dashboard.sso.*"));
    }
    set.insert("dashboard.sso.enable".to_owned(), "on".to_owned());
    let (edits, running) =
        (EditRequest { set, ..EditRequest::default() }.validate().map_err(refuse)?, admin.node.settings());
    if !requester.owns_node {
        edits.check_paths(&running).map_err(refuse)?;
    }
    let values = running.layers.cluster.clone().into_iter().chain(edits.set).collect();
    let read = run_blocking(move || config::reload(&running, &running.modules, ReloadSection::None, values)).await?;
    Ok(read.map_err(Fault::from_config_problems).map_err(refuse)?.management.sso)
}
