//! Commands about the accounts of operators: `mgmt` for applications, `admins` for users of the dashboard.

use hyper::Method;
use management::access::first_password::{new_password, read_first_password};
use serde_json::{Value, json};

use super::api_client::percent_encode;
use super::command::{Command, CommandCall, command_table};
use super::failure::{Failure, Outcome};
use super::term::escape_control_characters;
use crate::rest::answer::Done;

pub(super) const COMMANDS: &[Command] = command_table! {
    "mgmt list" => list, "List the applications of the HTTP API";
    "mgmt lookup <AppId>" => lookup, "Show an application";
    "mgmt insert <AppId> <Name>" => insert, "Add an application and print its secret. Options: --tenant NAME, --role viewer, operator or administrator";
    "mgmt secret <AppId> <Secret>" => |call| update(call, |call, app| app["secret"] = json!(call.arg(1))), "Change the secret of an application";
    "mgmt role <AppId> <Role>" => |call| update(call, |call, app| app["role"] = json!(call.arg(1))), "Make it a viewer, operator or administrator";
    "mgmt update <AppId> <Status>" => set_status, "Admit the application with true, lock it with false";
    "mgmt delete <AppId>" => delete, "Remove an application";
    "admins add <Username> <Password>" => add_user, "Add a user of the dashboard. Options: --tenant NAME, --role viewer, operator or administrator";
    "admins add <Username> <Password> <Tags>" => add_user, "Add a user of the dashboard with a remark";
    "admins passwd <Username> <Password>" => change_password, "Change the password of a user";
    "admins password" => show_first_password, "Show the password that the cluster has made for the user admin";
    "admins password reset" => reset_password, "Give the user admin a new random password, and show it";
    "admins password reset <Username>" => reset_password, "The same for another user";
    "admins del <Username>" => delete_user, "Remove a user of the dashboard";
};

fn application_line(application: &Value) -> String {
    let word = |field: &str| match &application[field] {
        Value::String(text) => escape_control_characters(text),
        other => other.to_string(),
    };
    let tenant = application["tenant"].as_str().map(|name| format!(", tenant: {name}")).unwrap_or_default();
    // The line shows no secret, because the node stores only its hash.
    format!(
        "app_id: {}, secret: ******, name: {}, desc: {}, status: {}, expired: {}, role: {}{tenant}\n",
        word("app_id"),
        word("name"),
        word("desc"),
        word("status"),
        word("expired"),
        word("role")
    )
}

fn list(call: &mut CommandCall<'_>) -> Outcome {
    let all: Vec<Value> = call.api.get("/api/v4/apps")?;
    let lines: String = all.iter().map(application_line).collect();
    call.print(&all, lines)
}

/// Returns the application that the first argument names.
fn fetch_application(call: &mut CommandCall<'_>) -> Result<Value, Failure> {
    let found: Value = call.api.get(&format!("/api/v4/apps/{}", percent_encode(&call.arg(0))))?;
    if found.get("app_id").is_some() { Ok(found) } else { Err(Failure::not_found()) }
}

fn lookup(call: &mut CommandCall<'_>) -> Outcome {
    let found = fetch_application(call)?;
    call.print(&found, application_line(&found))
}

fn insert(call: &mut CommandCall<'_>) -> Outcome {
    let body = json!({"app_id": call.arg(0), "name": call.arg(1), "desc": "Application user", "status": true});
    let body = with_tenant_and_role(call, body);
    let made: Value = call.api.send(Method::POST, "/api/v4/apps", Some(body)).map_err(with_emqx4_error_text)?;
    let text = format!("AppSecret: {}\n", made["secret"].as_str().unwrap_or_default());
    call.print(&made, text)
}

/// Completes the body for a new account. The platform creates it, so the request does not act inside the tenant.
fn with_tenant_and_role(call: &mut CommandCall<'_>, mut body: Value) -> Value {
    if let Some(tenant) = call.api.tenant.take() {
        body["tenant"] = tenant.into();
    }
    if let Some(role) = call.login.role {
        body["role"] = role.into();
    }
    body
}

/// Changes one field of an application. A request replaces all fields, so the other fields are sent unchanged.
fn update(call: &mut CommandCall<'_>, change: fn(&CommandCall<'_>, &mut Value)) -> Outcome {
    let mut application = fetch_application(call)?;
    change(call, &mut application);
    let path = format!("/api/v4/apps/{}", percent_encode(&call.arg(0)));
    let done: Done = call.api.send(Method::PUT, &path, Some(application)).map_err(with_emqx4_error_text)?;
    call.print(&done, "update successfully.\n")
}

fn set_status(call: &mut CommandCall<'_>) -> Outcome {
    if call.arg(1).parse::<bool>().is_err() {
        return Err(Failure::message(
            "bad_parameter",
            "the status is true or false",
            "Error: the status is true or false\n",
        ));
    }
    update(call, |call, app| app["status"] = json!(call.arg(1) == "true"))
}

fn delete(call: &mut CommandCall<'_>) -> Outcome {
    send_account_change(call, Method::DELETE, "apps", None)
}

fn add_user(call: &mut CommandCall<'_>) -> Outcome {
    let body = json!({"username": call.arg(0), "password": call.arg(1), "tags": call.arg(2)});
    let body = with_tenant_and_role(call, body);
    let done: Done = call.api.send(Method::POST, "/api/v4/users", Some(body)).map_err(with_emqx4_error_text)?;
    call.print(&done, "ok\n")
}

fn change_password(call: &mut CommandCall<'_>) -> Outcome {
    let body = json!({"new_pwd": call.arg(1)});
    send_account_change(call, Method::PUT, "change_pwd", Some(body))
}

/// The password is in a private file. No request returns it.
fn show_first_password(call: &mut CommandCall<'_>) -> Outcome {
    let Some(password) = read_first_password(call.api.data_dir()).filter(|_| !call.api.is_remote()) else {
        let why = "this host has no such password, as another one was chosen or no node has started here. \
            `flockmq admins password reset` makes a new one";
        return Err(Failure::message("no_first_password", why, format!("Error: {why}\n")));
    };
    call.print(&json!({"password": password}), format!("{password}\n"))
}

fn reset_password(call: &mut CommandCall<'_>) -> Outcome {
    let (name, password) = (call.args.first().copied().unwrap_or("admin"), new_password());
    let (path, body) = (format!("/api/v4/change_pwd/{}", percent_encode(name)), json!({"new_pwd": password}));
    let _: Done = call.api.send(Method::PUT, &path, Some(body)).map_err(with_emqx4_error_text)?;
    call.print(&json!({"password": password}), format!("{password}\n"))
}

fn delete_user(call: &mut CommandCall<'_>) -> Outcome {
    send_account_change(call, Method::DELETE, "users", None)
}

/// Sends a request that changes the account that the first argument names.
fn send_account_change(call: &mut CommandCall<'_>, method: Method, topic: &str, body: Option<Value>) -> Outcome {
    let path = format!("/api/v4/{topic}/{}", percent_encode(&call.arg(0)));
    let done: Done = call.api.send(method, &path, body).map_err(with_emqx4_error_text)?;
    call.print(&done, "ok\n")
}

fn with_emqx4_error_text(failure: Failure) -> Failure {
    let Failure::Refused(refused) = failure else { return failure };
    let text = format!("Error: {}\n", refused.message.replace("already_existed", "already existed"));
    Failure::message(&refused.error, &refused.message, text)
}
