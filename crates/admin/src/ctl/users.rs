//! Commands about passwords: `users`, `user`, `clientid`.

mod import_job;
mod password_file;

use std::path::Path;

use auth::{Kind, user_file};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use config::text_file;
use emqx4::ImportedData;
use hyper::Method;
use management::access::user_import::ImportedUsers;
use serde_json::{Value, json};

use super::api_client::percent_encode;
use super::command::{Command, CommandCall, command_table};
use super::failure::{Failure, Outcome};
use super::options::{self, Parameter};
use super::term::escape_control_characters;
use crate::api::acl::AclRule;
use crate::api::users::UserJson;
use crate::rest::answer::Done;

const CLIENT_IDS: &str = "/api/v4/auth_clientid";
const USERNAMES: &str = "/api/v4/auth_username";

const IMPORT_OPTIONS: [Parameter; 5] = [
    Parameter::text("as", "-a", "--as"),
    Parameter::text("group", "-g", "--group"),
    Parameter::text("type", "-t", "--type"),
    Parameter::text("hash", "-H", "--hash"),
    Parameter::text("generate", "-G", "--generate"),
];

pub(super) const COMMANDS: &[Command] = command_table! {
    "users list" => |call| list(call, USERNAMES), "List username auth rules";
    "users add <Username> <Password>" => |call| add(call, USERNAMES), "Add username auth rule. Options: --tenant NAME, or --platform for a client that may use the topics of all tenants";
    "users add <Username> --generate" => |call| add(call, USERNAMES), "Add a user with a random password, and print that. --generate also works with update and scram";
    "users update <Username> <NewPassword>" => |call| update(call, USERNAMES), "Update username auth rule";
    "users del <Username>" => |call| delete(call, USERNAMES), "Delete username auth rule";
    "users list --group <Group>" => |call| in_group(call, list), "List the users of a zone's user_group. --group also works at the end of add, update and del";
    "users add <Username> <Password> --group <Group>" => |call| in_group(call, add), "";
    "users update <Username> <NewPassword> --group <Group>" => |call| in_group(call, update), "";
    "users del <Username> --group <Group>" => |call| in_group(call, delete), "";
    "users scram <Username> <NewPassword>" => set_scram_password, "Change a password, and allow authentication by SCRAM";
    "users superuser <Username> on" => |call| set_superuser(call, USERNAMES, true), "Let a user do everything, whatever the ACL says";
    "users superuser <Username> off" => |call| set_superuser(call, USERNAMES, false), "Let the ACL apply to a user again";
    "users import --cancel" => import_job::cancel_all, "Cancel the imports of users that run on this node";
    "users import <File> [Options]" => import, "Import a CSV or JSON file of users, or users and acls of an export of EMQ X 4.4. Options for a file of users: --overwrite, --dry-run, --as clientid, --group NAME, --type plain|hash, --hash SCHEME, --generate NEWFILE (random passwords for a file of names)";
    "user list" => |call| list(call, USERNAMES), "List username auth rules";
    "user add <Username> <Password>" => |call| add(call, USERNAMES), "Add username auth rule";
    "user update <Username> <NewPassword>" => |call| update(call, USERNAMES), "Update username auth rule";
    "user delete <Username>" => |call| delete(call, USERNAMES), "Delete username auth rule";
    "user del <Username>" => |call| delete(call, USERNAMES), "";
    "clientid list" => |call| list(call, CLIENT_IDS), "List clientid auth rules";
    "clientid add <ClientId> <Password>" => |call| add(call, CLIENT_IDS), "Add clientid auth rule";
    "clientid update <ClientId> <NewPassword>" => |call| update(call, CLIENT_IDS), "Update clientid auth rule";
    "clientid delete <ClientId>" => |call| delete(call, CLIENT_IDS), "Delete clientid auth rule";
    "clientid del <ClientId>" => |call| delete(call, CLIENT_IDS), "";
    "clientid superuser <ClientId> on" => |call| set_superuser(call, CLIENT_IDS, true), "Let a client id do everything, whatever the ACL says";
    "clientid superuser <ClientId> off" => |call| set_superuser(call, CLIENT_IDS, false), "Let the ACL apply to a client id again";
};

/// Runs a command for the users of the group that its last argument names.
fn in_group(call: &mut CommandCall<'_>, run: fn(&mut CommandCall<'_>, &str) -> Outcome) -> Outcome {
    let group = percent_encode(call.args.pop().unwrap_or_default());
    run(call, &format!("{USERNAMES}?group={group}"))
}

/// Returns the path of one user of a list, with the query of that list.
fn path_of_user(list: &str, name: &str) -> String {
    let (path, query) = list.split_at(list.find('?').unwrap_or(list.len()));
    format!("{path}/{}{query}", percent_encode(name))
}

fn list(call: &mut CommandCall<'_>, path: &str) -> Outcome {
    call.print_list(path, |user: &UserJson| {
        let name = user.username.as_ref().or(user.clientid.as_ref());
        format!("{}\n", escape_control_characters(name.map_or("", String::as_str)))
    })
}

fn add(call: &mut CommandCall<'_>, path: &str) -> Outcome {
    let body = if call.login.is_platform { json!({"is_platform": true}) } else { json!({}) };
    set_password(call, Method::POST, path, body)
}

fn update(call: &mut CommandCall<'_>, path: &str) -> Outcome {
    set_password(call, Method::PUT, path, json!({}))
}

fn set_scram_password(call: &mut CommandCall<'_>) -> Outcome {
    set_password(call, Method::PUT, USERNAMES, json!({"password": null, "scram": true}))
}

/// Adds the name and the password of the command to a request, and sends it. With `--generate` the password has 128 random bits,
/// and is the only output, so that a script can take it.
fn set_password(call: &mut CommandCall<'_>, method: Method, list: &str, mut body: Value) -> Outcome {
    let (name, given) = match call.args[..] {
        [name] | [name, "--generate"] | ["--generate", name] => (name.to_owned(), None),
        _ => (call.arg(0), Some(call.arg(1))),
    };
    let password = given.clone().unwrap_or_else(|| format!("{:032x}", u128::from_ne_bytes(platform::random::bytes())));
    let path = if method == Method::POST {
        body["username"] = name.as_str().into();
        list.to_owned()
    } else {
        path_of_user(list, &name)
    };
    body["password"] = password.as_str().into();
    if given.is_some() {
        return send_access_change(call, method, &path, Some(body));
    }
    body["password_is_random"] = true.into();
    let done: Done = call.api.send(method, &path, Some(body)).map_err(with_text_of_4_4)?;
    let kind = if list == CLIENT_IDS { "clientid" } else { "username" };
    call.print(&json!({"result": done.result, kind: name, "password": password}), format!("{password}\n"))
}

fn set_superuser(call: &mut CommandCall<'_>, path: &str, is_superuser: bool) -> Outcome {
    let path = format!("{path}/{}", percent_encode(&call.arg(0)));
    send_access_change(call, Method::PUT, &path, Some(json!({"is_superuser": is_superuser})))
}

fn delete(call: &mut CommandCall<'_>, path: &str) -> Outcome {
    let path = path_of_user(path, &call.arg(0));
    send_access_change(call, Method::DELETE, &path, None)
}

/// Requests a change of users, ACL rules or bans. Refusals get the texts of 4.4.
pub(super) fn send_access_change(
    call: &mut CommandCall<'_>,
    method: Method,
    path: &str,
    body: Option<Value>,
) -> Outcome {
    let done: Done = call.api.send(method, path, body).map_err(with_text_of_4_4)?;
    call.print(&done, "ok\n")
}

fn with_text_of_4_4(failure: Failure) -> Failure {
    match failure {
        Failure::Refused(refused) if ["existed", "noexisted"].contains(&refused.error.as_str()) => {
            Failure::message(&refused.error, &refused.message, format!("Error: {}\n", refused.error))
        }
        failure => failure.with_short_not_found(),
    }
}

fn unreadable(file: &str, reason: &str) -> Failure {
    Failure::message("bad_file", reason, format!("Error: {file} cannot be imported: {reason}\n"))
}

fn import(call: &mut CommandCall<'_>) -> Outcome {
    let file = call.arg(0);
    let bytes = std::fs::read(&file).map_err(|why| unreadable(&file, &why.to_string()))?;
    if call.args.len() == 1 && !is_table(&file, &bytes) {
        import_export(call, &bytes)
    } else {
        import_table(call, &bytes)
    }
}

/// True if the file is meant as a table of users. Any other file gets the messages about an export.
fn is_table(file: &str, bytes: &[u8]) -> bool {
    let extension = Path::new(file).extension().unwrap_or_default().to_ascii_lowercase();
    // Without its zeros, UTF-16 reads like the other encodings.
    let start: String = bytes.iter().take(4_096).filter(|it| it.is_ascii_graphic()).map(|it| char::from(*it)).collect();
    ["csv", "tsv", "xlsx", "xls", "ods"].iter().any(|known| extension == *known)
        || (!start.starts_with('{') && user_file::names_a_column(&start))
}

fn import_table(call: &mut CommandCall<'_>, bytes: &[u8]) -> Outcome {
    let (file, words) = (call.arg(0), call.args.get(1..).unwrap_or_default());
    let (flags, words): (Vec<&str>, Vec<&str>) =
        words.iter().partition(|word| ["--overwrite", "--dry-run"].contains(word));
    let mut body = options::parse(&words, &[], &IMPORT_OPTIONS)?;
    if bytes.len() > user_file::BYTES_MAX {
        return Err(unreadable(&file, &format!("it is larger than {} MB; split it", user_file::BYTES_MAX >> 20)));
    }
    let is_dry_run = flags.contains(&"--dry-run");
    (body["overwrite"], body["dry_run"]) = (flags.contains(&"--overwrite").into(), is_dry_run.into());
    (body["filename"], body["content_base64"]) = (file.into(), BASE64_STANDARD.encode(bytes).into());
    let done = match body.as_object_mut().and_then(|fields| fields.remove("generate")) {
        Some(Value::String(target)) => import_with_new_passwords(call, body, &target)?,
        _ => import_job::run(call, body)?,
    };
    let ImportedUsers { added, overwritten, kept, notes, .. } = &done;
    let verb = if is_dry_run { "Would import" } else { "Imported" };
    let notes: String = notes.iter().flat_map(|note| [note, "\n"]).collect();
    call.print(
        &done,
        format!("{notes}{verb} {added} new users; {overwritten} overwritten, {kept} left as they were.\n"),
    )
}

/// Gives random passwords to the users of a file of names. They are on disk in `target` before any user exists.
fn import_with_new_passwords(
    call: &mut CommandCall<'_>,
    mut body: Value,
    target: &str,
) -> Result<ImportedUsers, Failure> {
    if target.starts_with('-') || body.get("type").or(body.get("hash")).is_some() {
        return Err(options::invalid_options("--generate needs the name of a new file, and neither --type nor --hash"));
    }
    let unwritable = |why: String| {
        Failure::message("bad_file", &why, format!("Error: {target} cannot be written: {why}. No user is imported.\n"))
    };
    if Path::new(target).symlink_metadata().is_ok() {
        return Err(unwritable("it exists, and may have passwords that are in use".into()));
    }
    body["names_only"] = true.into();
    let mut plan = import_job::run(call, body.clone())?;
    let users = Vec::from_iter(plan.users.drain(..).map(password_file::Row::generate));
    if body["dry_run"] == true || users.is_empty() {
        plan.notes.push(format!("No password is generated, and {target} is not written."));
        return Ok(plan);
    }
    let content = serde_json::to_vec(&users).map_err(std::io::Error::from)?;
    if content.len() > user_file::BYTES_MAX {
        return Err(unreadable(&call.arg(0), "with its passwords it is too large; split it"));
    }
    plan.notes.extend(password_file::write(Path::new(target), &users).map_err(|why| unwritable(why.to_string()))?);
    (body["names_only"], body["password_is_random"]) = (false.into(), true.into());
    body["content_base64"] = BASE64_STANDARD.encode(content).into();
    // The second answer repeats the warnings of the first.
    call.api.warnings.clear();
    let done = import_job::run(call, body).inspect_err(|_| {
        call.api.warnings.push(format!("{target} is kept, as some of its users may exist"));
    })?;
    if done.kept > 0 {
        plan.notes.push(format!("{} users were created by others meanwhile, and keep those passwords.", done.kept));
    }
    plan.notes.push(format!("The passwords are in {target}."));
    Ok(ImportedUsers { added: plan.added.saturating_sub(done.kept), kept: plan.kept + done.kept, ..plan })
}

/// Imports users and ACL rules from a file of 4.4's `emqx_ctl data export`.
fn import_export(call: &mut CommandCall<'_>, bytes: &[u8]) -> Outcome {
    let file = call.arg(0);
    let error = |reason: String| unreadable(&file, &reason);
    let text = text_file::decode(bytes, None).map_err(error)?;
    let data = ImportedData::from_export(&text).map_err(|why| error(why.to_string()))?;
    if !data.invalid.is_empty() {
        return Err(error(format!("these entries are not valid: {}", data.invalid.join(", "))));
    }
    let (mut users, mut known) = (0_usize, 0_usize);
    for ((kind, name), user) in &data.users {
        let path = if *kind == Kind::ClientId { CLIENT_IDS } else { USERNAMES };
        let body = json!({"username": name, "password_hash": BASE64_STANDARD.encode(&user.secret)});
        match call.api.send::<Done>(Method::POST, path, Some(body)) {
            Ok(_) => users += 1,
            // The user already exists, and keeps the current password.
            Err(Failure::Refused(refused)) if refused.error == "existed" => known += 1,
            Err(failure) => return Err(failure),
        }
    }
    // The newest ACL rule decides, and the node dates each rule when it is added. So the rules are added in the order of
    // their creation times in EMQ X 4.4.
    let mut rules: Vec<_> = data.acl.iter().collect();
    rules.sort_by_key(|(_, rule)| rule.created_at);
    for ((kind, name, ..), rule) in &rules {
        let rule = AclRule::new(*kind, name, rule);
        call.api.send::<Done>(Method::POST, "/api/v4/acl", Some(json!(rule)))?;
    }
    let rules = rules.len();
    let document = json!({"users": users, "users_known_already": known, "rights": rules});
    call.print(&document, format!("Imported {users} users ({known} were here already) and {rules} ACL rules.\n"))
}
