//! The import of users from a file, and the groups of users.

use std::collections::BTreeSet;

use auth::Kind;
use auth::user_file::{SecretColumn, SuperuserWords};
use config::{HashScheme, SourcePurpose, UserHash};
use emqx4::lenient;
use management::Admin;
use management::access::import_jobs::{ImportJob, ImportProgress, ListedJob};
use management::access::tenant_state::check_tenant;
use management::access::user_import::{self, ImportOptions, ImportedUsers};
use management::access::users::UserStore;
use management::refusal::run_blocking;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::rest::{Answer, Endpoint, Namespace, Refusal, Request, Result, endpoint_table};

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/auth_groups" [Tenants] groups, "Lists the groups of built-in users, once for each kind of name that they have." -> Vec<UserGroup>;
    POST "/api/v4/auth_import" [Tenants] import, "Imports the users of a CSV or JSON file: all of them, or none. Fields: content or content_base64, filename, as, group, tenant, type, hash, overwrite, dry_run." (UserFile) -> ImportedUsers where ["id"];
    GET "/api/v4/auth_import" [Tenants] progress, "Lists the running imports of users on this node, with the time left. Filter: the id in the query of the import." -> Vec<ImportProgress> where ["id"];
    DELETE "/api/v4/auth_import" [Tenants] cancel, "Cancels the imports of users on this node that have written nothing yet. Filter: id." -> CancelledImports where ["id"];
};

/// `GET /auth_groups`.
#[derive(Serialize, JsonSchema)]
struct UserGroup {
    /// Empty for the default group.
    group: String,
    /// `username` or `clientid`.
    user_id_type: &'static str,
    /// The hash of new passwords.
    new_passwords: String,
    /// Number of users.
    users: usize,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct UserFile {
    /// The name of the file in messages.
    filename: Option<String>,
    /// The text of the file.
    content: Option<String>,
    /// In place of `content`: the bytes of the file, whatever its encoding is.
    content_base64: Option<String>,
    /// `username` or `clientid`. The default is the kind that the group's source uses.
    #[serde(rename = "as")]
    kind: Option<String>,
    #[serde(default)]
    group: String,
    /// The tenant of all these users. Without it, the columns `tenant` and `is_platform` decide.
    tenant: Option<String>,
    /// `plain` for the column `password`, `hash` for `password_hash` and `salt`. By default each row may have either.
    #[serde(rename = "type")]
    column: Option<String>,
    /// The scheme of the hashes, such as `sha256,salt`. The default is the hash of new passwords.
    hash: Option<String>,
    /// Replaces the users that exist.
    #[serde(default)]
    overwrite: bool,
    /// Only checks the file, and counts.
    #[serde(default)]
    dry_run: bool,
    /// A dry run for a file without passwords. The answer lists the users that need one.
    #[serde(default)]
    names_only: bool,
    /// The passwords come from a random generator. If all have at least 32 bytes, they get no slow hash.
    #[serde(default)]
    password_is_random: bool,
    /// The HTTP ports add the fields of the query to those of the body.
    #[serde(default, rename = "id")]
    #[schemars(skip)]
    _id: serde::de::IgnoredAny,
}

/// `DELETE /auth_import`.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct CancelledImports {
    pub cancelled: usize,
}

/// Parses the type of a file with users.
pub fn parse_column(word: Option<&str>) -> Result<SecretColumn> {
    match word {
        None | Some("auto") => Ok(SecretColumn::Any),
        Some("plain") => Ok(SecretColumn::Password),
        Some("hash") => Ok(SecretColumn::Hash),
        Some(other) => Err(Refusal::bad_parameter(format!("type is plain or hash, not {other}"))),
    }
}

async fn groups(admin: &Admin, request: Request) -> Result<Answer> {
    let (settings, lists) = (admin.node.settings(), admin.node.access_control().lists());
    let both = [Kind::Username, Kind::ClientId];
    let sources = settings.back_ends.built_in(SourcePurpose::Login);
    let mut known: BTreeSet<(&str, Kind)> = sources.map(|(_, it)| (it.group.as_str(), Kind::of_users(it))).collect();
    known
        .extend(both.map(|kind| ("", kind)).into_iter().filter(|_| settings.modules.plugins.is_on("emqx_auth_mnesia")));
    let stored = lists.user_groups().flat_map(|group| both.map(|kind| (group, kind)));
    known.extend(stored.filter(|(group, kind)| lists.users_in(group, *kind).next().is_some()));
    let describe = |(group, kind): (&str, Kind)| UserGroup {
        group: group.to_owned(),
        user_id_type: kind.as_str(),
        new_passwords: UserStore::of_group(&settings, group, kind).hash.to_string(),
        users: lists.users_in(group, kind).filter(|(_, it)| request.namespace.includes(it.tenant())).count(),
    };
    let is_shown = |it: &UserGroup| {
        !request.namespace.is_by_tenant() || it.users > 0 || (it.group.is_empty() && it.user_id_type == "username")
    };
    Answer::items(known.into_iter().map(describe).filter(is_shown))
}

async fn progress(_: &Admin, request: Request) -> Result<Answer> {
    Answer::items(ImportJob::find(&request.namespace, request.query("id")).iter().map(|job| job.progress()))
}

async fn cancel(_: &Admin, request: Request) -> Result<Answer> {
    let cancelled = ImportJob::find(&request.namespace, request.query("id")).iter().filter(|job| job.cancel()).count();
    Answer::data(&CancelledImports { cancelled })
}

async fn import(admin: &Admin, request: Request) -> Result<Answer> {
    let job = ListedJob::new(&request.namespace, request.query("id"));
    let copy = request.clone();
    let file: UserFile = run_blocking(move || copy.body()).await??;
    let kind = match file.kind.as_deref() {
        Some("username") => Kind::Username,
        Some("clientid") => Kind::ClientId,
        Some(other) => return Err(Refusal::bad_parameter(format!("as is username or clientid, not {other}"))),
        None => {
            let settings = admin.node.settings();
            let source = settings.back_ends.built_in(SourcePurpose::Login).find(|(_, it)| it.group == file.group);
            source.map_or(Kind::Username, |(_, source)| Kind::of_users(source))
        }
    };
    let mut store = UserStore::of_known_group(&admin.node, &request.namespace, &file.group, kind)?;
    if let Some(tenant) = file.tenant.as_deref() {
        if !request.namespace.includes(Some(tenant)) {
            return Err(Refusal::bad_parameter("the users cannot belong to another tenant"));
        }
        check_tenant(&admin.node, tenant).map_err(Refusal::bad_parameter)?;
        store.namespace = Namespace::new(Some(tenant));
    }
    let hash = file.hash.as_deref().map(HashScheme::parse).transpose().map_err(Refusal::bad_parameter)?;
    let options = ImportOptions {
        column: if file.names_only { SecretColumn::Absent } else { parse_column(file.column.as_deref())? },
        hash: hash.map(UserHash::Scheme),
        superusers: SuperuserWords::Spreadsheet,
        overwrite: file.overwrite,
        is_dry_run: file.dry_run || file.names_only,
        has_random_passwords: file.password_is_random,
    };
    let bytes = match (file.content, file.content_base64) {
        (Some(text), None) => Some(text.into_bytes()),
        (None, Some(text)) => run_blocking(move || lenient::base64(&text)).await?,
        _ => None,
    };
    let bytes = bytes.ok_or_else(|| Refusal::bad_parameter("either content or valid content_base64 is needed"))?;
    let name = file.filename.as_deref().unwrap_or("the file");
    Answer::data(&user_import::import(&admin.node, store, name, bytes, options, job).await?)
}
