//! Commands about the accounts of operators: `mgmt` for applications, `admins` for users of the dashboard.

use hyper::Method;
use management::access::first_password::{new_password, read_first_password};
use serde_json::{Value, json};

use super::api_client::percent_encode;
use super::call::CommandCall;
use super::command::{Command, command};
use super::failure::{Failure, Outcome};
use super::parameter::{Parameter, argument, option};
use super::term::fill;

/// The platform creates an account, so the tenant is a field of it.
const TENANT: Parameter = option("tenant", "NAME", "the tenant of the account").not_empty();
const ROLE: Parameter = option("role", "ROLE", "viewer, operator or administrator").not_empty();

pub(super) const COMMANDS: &[Command] = &[
    command("mgmt list", "List the applications of the HTTP API")
        .get("apps")
        .columns("app_id role tenant status expired name desc")
        .lines(application_line),
    command("mgmt lookup <AppId>", "Show an application")
        .get("apps/{AppId}")
        .columns("*")
        .lines(application_line)
        .run(lookup),
    command("mgmt insert <AppId> <Name>", "Add an application and print its secret")
        .options(&[argument("AppId").field("app_id"), TENANT, ROLE])
        .post("apps")
        .fields(r#"{"desc":"Application user","status":true}"#)
        .text("AppSecret: {secret}")
        .cause(|refused| refused.message.replace("already_existed", "already existed")),
    update("mgmt secret <AppId> <Secret>", "Change the secret of an application"),
    update("mgmt role <AppId> <Role>", "Make it a viewer, operator or administrator"),
    update("mgmt update <AppId> <Status>", "Admit the application with true, lock it with false"),
    command("mgmt delete <AppId>", "Remove an application")
        .delete("apps/{AppId}")
        .run(|call| call.run_lenient_deletion()),
    add_user("admins add <Username> <Password>", "Add a user of the dashboard"),
    add_user("admins add <Username> <Password> <Tags>", "Add a user of the dashboard with a remark"),
    command("admins passwd <Username> <Password>", "Change the password of a user")
        .options(&[argument("Password").field("new_pwd")])
        .put("change_pwd/{Username}"),
    command("admins password", "Show the password that the cluster has made for the user admin")
        .run(show_first_password),
    command(
        "admins password reset [Username]",
        "Give the user admin a new random password, and show it; another user may follow",
    )
    .put("change_pwd/{Username}")
    .run(reset_password),
    command("admins del <Username>", "Remove a user of the dashboard").delete("users/{Username}"),
];

const fn add_user(words: &'static str, description: &'static str) -> Command {
    command(words, description).options(&[TENANT, ROLE]).post("users").fields(r#"{"tags":""}"#)
}

const fn update(words: &'static str, description: &'static str) -> Command {
    command(words, description).put("apps/{AppId}").text("update successfully.").run(change_field)
}

fn application_line(application: &Value) -> String {
    let tenant = application["tenant"].as_str().map(|name| format!(", tenant: {name}")).unwrap_or_default();
    // The line shows no secret, because the node stores only its hash.
    let line = "app_id: {app_id}, secret: ******, name: {name}, desc: {desc}, status: {status}, expired: {expired}, role: {role}";
    format!("{}{tenant}\n", fill(line, application))
}

/// As in 4.4, the API answers with an empty object for an unknown application.
fn fetch_application(call: &mut CommandCall<'_>) -> Result<Value, Failure> {
    let found: Value = call.api.get(&call.request()?.0)?;
    if found.get("app_id").is_some() { Ok(found) } else { Err(Failure::not_found()) }
}

fn lookup(call: &mut CommandCall<'_>) -> Outcome {
    let found = fetch_application(call)?;
    call.show(&found)
}

/// Changes one field of an application. A request replaces all fields, so the other fields are sent unchanged.
fn change_field(call: &mut CommandCall<'_>) -> Outcome {
    if let Some(status) = call.value("Status") {
        let status =
            status.parse::<bool>().map_err(|_| Failure::new("bad_parameter", "the status is true or false"))?;
        call.given["Status"] = status.into();
    }
    let (mut application, (path, change)) = (fetch_application(call)?, call.request()?);
    for (name, value) in change.iter().filter_map(Value::as_object).flatten() {
        application[name] = value.clone();
    }
    let done = call.api.send(Method::PUT, &path, Some(application))?;
    call.show(&done)
}

/// The password is in a private file. No request returns it.
fn show_first_password(call: &mut CommandCall<'_>) -> Outcome {
    let Some(password) = read_first_password(&call.api.node.data_dir).filter(|_| !call.api.is_remote()) else {
        let why = "this host has no such password, as another one was chosen or no node has started here. \
            `flockmq admins password reset` makes a new one";
        return Err(Failure::new("no_first_password", why));
    };
    call.print(&json!({"password": password}), format!("{password}\n"))
}

fn reset_password(call: &mut CommandCall<'_>) -> Outcome {
    let (name, password) = (call.value("Username").unwrap_or_else(|| "admin".to_owned()), new_password());
    let path = format!("/api/v4/change_pwd/{}", percent_encode(&name));
    call.api.send::<Value>(Method::PUT, &path, Some(json!({"new_pwd": password})))?;
    call.print(&json!({"password": password}), format!("{password}\n"))
}
