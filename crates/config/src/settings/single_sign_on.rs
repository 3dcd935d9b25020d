//! `dashboard.sso.*`: single sign-on by OpenID Connect (decisions/access.md#single-sign-on).

use std::path::PathBuf;
use std::time::Duration;

use crate::reader::{Setting, duration, flag, http_url, list, nonempty_secret, optional, path, string};
use crate::table::settings;
use crate::value::Secret;

const LIFETIME_MAX: Duration = Duration::from_secs(30 * 24 * 3600);

settings! {
    /// The identity provider of the dashboard, and the mapping of its claims to roles and tenants.
    #[derive(Debug, Clone, Default, PartialEq, Eq)]
    pub struct SingleSignOn(reader) @ AtOnce {
        /// Lets people log in to the dashboard through an OpenID Connect provider. Local accounts go on working.
        is_enabled: bool = flag, ["dashboard.sso.enable": Flag = "off"];
        /// Issuer URL of the provider, exactly as its tokens have it. It needs `https`, except on this host.
        issuer: String = |it| issuer(required_if(is_enabled, it)), ["dashboard.sso.issuer": Text];
        /// Client id of the dashboard at the provider.
        client_id: String = |it| string(required_if(is_enabled, it)), ["dashboard.sso.client_id": Text];
        /// Client secret of the dashboard at the provider. A public client has none.
        client_secret: Option<Secret> = nonempty_secret, ["dashboard.sso.client_secret": Text];
        /// Way in which the node shows the client secret. `auto` tries the other one if the provider refuses the client.
        client_auth_method: String = string, ["dashboard.sso.client_auth_method": OneOf["auto", "client_secret_basic", "client_secret_post"] = "auto"];
        /// Further audiences that an ID token may have without naming the client id as `azp`, separated by commas.
        trusted_audiences: Vec<String> = claim_values, ["dashboard.sso.trusted_audiences": Text];
        /// Address of the dashboard in the browser, with a slash at its end. Register it at the provider as the redirect URI.
        redirect_url: String = |it| redirect_url(required_if(is_enabled, it)), ["dashboard.sso.redirect_url": Text];
        /// File of the CA certificates that verify the provider. Without it those of the system count.
        cacertfile: Option<PathBuf> = optional(path), ["dashboard.sso.cacertfile": File];
        /// Scopes that are requested beside `openid`.
        scopes: Vec<String> = list, ["dashboard.sso.scopes": Text = "profile,email"];
        /// Claim that names the person in the audit log. Without it, and for an `email` that is not verified, `sub` does.
        name_claim: String = string, ["dashboard.sso.name_claim": Text = "email"];
        /// Claim whose values give the role. Dots lead into objects, as in `realm_access.roles`.
        role_claim: String = string, ["dashboard.sso.role_claim": Text = "groups"];
        /// Values of the role claim that make an administrator, separated by commas.
        administrators: Vec<String> = claim_values, ["dashboard.sso.administrators": Text];
        /// Values of the role claim that make an operator, separated by commas.
        operators: Vec<String> = claim_values, ["dashboard.sso.operators": Text];
        /// Values of the role claim that make a viewer, separated by commas.
        viewers: Vec<String> = claim_values, ["dashboard.sso.viewers": Text];
        /// Claim with the name of the person's tenant. Without this setting everybody with a role belongs to the platform.
        tenant_claim: Option<String> = optional(string), ["dashboard.sso.tenant_claim": Text];
        /// Value of the tenant claim that stands for the platform.
        platform_value: Option<String> = |it| platform_value(it, tenant_claim.as_deref()), ["dashboard.sso.platform_value": Text];
        /// Time after which a person has to log in again. A change at the provider counts only then.
        session_lifetime: Duration = lifetime, ["dashboard.sso.session_lifetime": Duration = "8h"];
    }
}

fn required_if<'s, 'a>(is_required: bool, setting: &'s Setting<'a>) -> &'s Setting<'a> {
    setting.require(!is_required || setting.text().is_some(), "single sign-on needs it");
    setting
}

fn plain_url(setting: &Setting) -> String {
    let url = http_url(setting);
    setting.require(!url.contains(['@', '?', '#', ' ', '\\']), "must be a URL without login, query and fragment");
    url
}

fn issuer(setting: &Setting) -> String {
    let url = plain_url(setting);
    let is_on_this_host = |rest: &str| {
        let mut ends = ["localhost", "127.0.0.1", "[::1]"].into_iter().filter_map(|host| rest.strip_prefix(host));
        ends.any(|end| end.is_empty() || end.starts_with([':', '/']))
    };
    setting.require(url.strip_prefix("http://").is_none_or(is_on_this_host), "needs https, except on this host");
    url
}

fn redirect_url(setting: &Setting) -> String {
    let url = plain_url(setting);
    setting.require(url.is_empty() || url.ends_with('/'), "must end with a slash");
    url
}

/// Splits only at commas, because the name of a group may have spaces.
fn claim_values(setting: &Setting) -> Vec<String> {
    string(setting).split(',').map(str::trim).filter(|value| !value.is_empty()).map(str::to_owned).collect()
}

/// A lost line for the tenant claim must not turn the people of tenants into people of the platform.
fn platform_value(setting: &Setting, tenant_claim: Option<&str>) -> Option<String> {
    setting.require(setting.text().is_none() || tenant_claim.is_some(), "needs dashboard.sso.tenant_claim");
    optional(string)(setting)
}

fn lifetime(setting: &Setting) -> Duration {
    let lifetime = duration(setting);
    setting.require(!lifetime.is_zero() && lifetime <= LIFETIME_MAX, "must be more than 0 and at most 30 days");
    lifetime
}
