//! The users of the built-in database: those of the global chain, of a listener's chain and of a gateway's.

use auth::User;
use auth::user_file::SuperuserWords;
use emqx5::access::Chain;
use management::access::import_jobs::ListedJob;
use management::access::user_import::{self, ImportOptions};
use management::access::users::{Secret, UserChange, UserStore};
use management::{Admin, Policy};
use serde::Deserialize;
use serde_json::{Value, json};

use super::accounts::with_tenant;
use super::authentication::with_id;
use super::{Error, Reply, Request, Result, Route, route_table};
use crate::api::user_import::parse_column;

pub(super) const ROUTES: &[Route] = route_table! {
    GET "authentication/{id}/users" [Tenants] Viewer list, "Lists the built-in users. Filters: like_user_id, is_superuser.";
    POST "authentication/{id}/users" [Tenants] Administrator add, "Adds a built-in user.";
    GET "authentication/{id}/users/{user_id}" [Tenants] Viewer one, "Returns a built-in user.";
    PUT "authentication/{id}/users/{user_id}" [Tenants] Administrator update, "Changes a built-in user.";
    DELETE "authentication/{id}/users/{user_id}" [Tenants] Administrator delete, "Removes a built-in user.";
    POST "authentication/{id}/import_users" [Tenants] Administrator import, "Imports users from a JSON list, or from an uploaded CSV or JSON file.";
    GET "listeners/{listener}/authentication/{id}/users" [Tenants] Viewer list, "Lists the users of a listener.";
    POST "listeners/{listener}/authentication/{id}/users" [Tenants] Administrator add, "Adds a user of a listener.";
    GET "listeners/{listener}/authentication/{id}/users/{user_id}" [Tenants] Viewer one, "Returns a user of a listener.";
    PUT "listeners/{listener}/authentication/{id}/users/{user_id}" [Tenants] Administrator update, "Changes a user of a listener.";
    DELETE "listeners/{listener}/authentication/{id}/users/{user_id}" [Tenants] Administrator delete, "Removes a user of a listener.";
    POST "listeners/{listener}/authentication/{id}/import_users" [Tenants] Administrator import, "Imports users of a listener.";
    GET "gateways/{gateway}/authentication/users" [Tenants] Viewer list, "Lists the users of a gateway.";
    POST "gateways/{gateway}/authentication/users" [Tenants] Administrator add, "Adds a user of a gateway.";
    GET "gateways/{gateway}/authentication/users/{user_id}" [Tenants] Viewer one, "Returns a user of a gateway.";
    PUT "gateways/{gateway}/authentication/users/{user_id}" [Tenants] Administrator update, "Changes a user of a gateway.";
    DELETE "gateways/{gateway}/authentication/users/{user_id}" [Tenants] Administrator delete, "Removes a user of a gateway.";
    POST "gateways/{gateway}/authentication/import_users" [Tenants] Administrator import, "Imports users of a gateway.";
};

/// The id of the authenticator whose users the routes of a gateway mean.
const BUILT_IN: &str = "password_based:built_in_database";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewUser {
    user_id: String,
    password: String,
    is_superuser: Option<bool>,
    tenant: Option<String>,
    is_platform: Option<bool>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ChangedUser {
    password: String,
    is_superuser: Option<bool>,
    tenant: Option<String>,
    is_platform: Option<bool>,
}

/// Returns the users of the authenticator that the path names.
pub(super) fn store_of(admin: &Admin, request: &Request) -> Result<UserStore> {
    let (listener, gateway) = (request.optional_path_part("listener"), request.optional_path_part("gateway"));
    let of_gateway = gateway.as_ref().map(|name| format!("{}:global", name.replace("mqttsn", "mqtt-sn")));
    let chain = listener.clone().or(of_gateway).unwrap_or_else(|| "mqtt:global".to_owned());
    let settings = admin.node.settings();
    let id = request.optional_path_part("id");
    let source = with_id(&Chain::named(&chain).sources(&settings), id.as_deref().unwrap_or(BUILT_IN));
    let store = |source| UserStore { namespace: request.namespace.clone(), ..UserStore::of_source(source) };
    source.and_then(|source| source.built_in.as_ref()).map(store).ok_or_else(|| {
        let scope = listener.or(gateway).unwrap_or_else(|| "global".to_owned());
        Error::not_found(format!("Authenticator not found in the '{scope}' scope"))
    })
}

fn user_json(name: &str, user: &User) -> Value {
    let mut json = json!({"user_id": name, "is_superuser": user.is_superuser});
    if user.is_platform {
        json["is_platform"] = true.into();
    }
    with_tenant(json, user.tenant.as_deref())
}

fn no_such_user() -> Error {
    Error::not_found("User not found")
}

async fn list(admin: &Admin, request: Request) -> Result<Reply> {
    let (store, page) = (store_of(admin, &request)?, request.page()?);
    let (part, is_superuser) = (request.query("like_user_id"), request.query_as::<bool>("is_superuser")?);
    let matches = |(name, user): &(&str, &auth::StoredUser)| {
        store.includes(user)
            && part.is_none_or(|part| name.contains(part))
            && is_superuser.is_none_or(|wanted| wanted == user.is_superuser())
    };
    let lists = admin.node.access_control().lists();
    // Version 5 lists the last name first.
    if part.is_none() && is_superuser.is_none() && store.namespace.is_platform() {
        let count = lists.user_count_in(&store.group, store.kind);
        let end = count.saturating_sub(page.skip());
        let users = lists.users_skipping(&store.group, store.kind, end.saturating_sub(page.limit));
        let mut items = Vec::from_iter(users.take(page.limit.min(end)).map(|(name, it)| user_json(name, &it.decode())));
        items.reverse();
        return Reply::page(&crate::rest::Listing { items, count }, page);
    }
    let users: Vec<_> = lists.users_in(&store.group, store.kind).rev().filter(matches).collect();
    let listing = page.select_from(users.into_iter()).map(|(name, user)| user_json(name, &user.decode()));
    if part.is_some() { Reply::uncounted_page(&listing, page) } else { Reply::page(&listing, page) }
}

async fn add(admin: &Admin, request: Request) -> Result<Reply> {
    let NewUser { user_id, password, is_superuser, tenant, is_platform } = request.body()?;
    let user =
        write(admin, &request, &user_id, ChangedUser { password, is_superuser, tenant, is_platform }, Policy::Add);
    Reply::created(&user.await?)
}

async fn write(admin: &Admin, request: &Request, name: &str, body: ChangedUser, policy: Policy) -> Result<Value> {
    let ChangedUser { password, is_superuser, tenant, is_platform } = body;
    let change = UserChange {
        is_superuser,
        tenant: tenant.map(Some),
        is_platform,
        ..UserChange::new(name, Secret::Password(password))
    };
    match store_of(admin, request)?.write_one(&admin.node, change, policy).await {
        Ok(user) => Ok(user_json(name, &user)),
        Err(refusal) if refusal.error == "noexisted" => Err(no_such_user()),
        Err(refusal) if refusal.error == "existed" && policy == Policy::Add => {
            Err(Error::conflict("User already exists"))
        }
        Err(refusal) => Err(refusal.into()),
    }
}

async fn one(admin: &Admin, request: Request) -> Result<Reply> {
    let name = request.path_part("user_id");
    let user = store_of(admin, &request)?.find(&admin.node, &name).ok_or_else(no_such_user)?;
    Reply::ok(&user_json(&name, &user))
}

async fn update(admin: &Admin, request: Request) -> Result<Reply> {
    Reply::ok(&write(admin, &request, &request.path_part("user_id"), request.body()?, Policy::Change).await?)
}

async fn delete(admin: &Admin, request: Request) -> Result<Reply> {
    let is_removed = store_of(admin, &request)?.delete(&admin.node, &request.path_part("user_id")).await?;
    if is_removed { Reply::no_content() } else { Err(no_such_user()) }
}

async fn import(admin: &Admin, request: Request) -> Result<Reply> {
    let store = store_of(admin, &request)?;
    let column = parse_column(request.query("type"))?;
    let (name, bytes) = if request.is_json() {
        ("the body".to_owned(), request.body.to_vec())
    } else {
        request.uploaded_file().map(|upload| (upload.name.to_string(), upload.bytes.to_vec()))?
    };
    let options = ImportOptions {
        column,
        superusers: SuperuserWords::OnlyTrue,
        hash: None,
        overwrite: true,
        is_dry_run: false,
        has_random_passwords: false,
    };
    let job = ListedJob::new(&request.namespace, None);
    let done = user_import::import(&admin.node, store, &name, bytes, options, job).await?;
    done.notes.iter().for_each(|note| tracing::warn!(file = name, note, "a remark about imported users"));
    let mut answer = json!({
        "total": done.total, "success": done.added, "override": done.overwritten, "skipped": done.kept, "failed": 0,
    });
    // EMQX has no such field, so only a file with remarks gets it.
    if !done.notes.is_empty() {
        answer["notes"] = json!(done.notes);
    }
    Reply::ok(&answer)
}
