//! Commands about passwords: `users`, `user`, `clientid`.

mod import_job;
mod password_file;

use std::path::Path;

use auth::{Kind, user_file};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use hyper::Method;
use management::access::user_import::ImportedUsers;
use serde_json::{Value, json};

use super::call::CommandCall;
use super::command::{Command, command};
use super::failure::{Failure, NOT_FOUND, Outcome, invalid_options};
use super::parameter::{Parameter, argument, flag, option};
use super::term::escape_control_characters;
use crate::api::acl::AclRule;
use crate::rest::answer::Done;

const CLIENT_IDS: &str = "/api/v4/auth_clientid";
const USERNAMES: &str = "/api/v4/auth_username";

const GROUP: Parameter = option("group", "GROUP", "among the users of a zone's user_group").in_query();
const PLATFORM: Parameter =
    flag("platform", "the client may use the topics of all tenants").field("is_platform").excludes("tenant");
const NEW_PASSWORD: Parameter = argument("NewPassword").field("password");
const KEEP_OLD: Parameter = option("keep-old", "TIME", "the old password counts too for this time, such as 7d");
const SUPERUSER: &str = r#"{"is_superuser":true}"#;
const NO_SUPERUSER: &str = r#"{"is_superuser":false}"#;

pub(super) const COMMANDS: &[Command] = &[
    list("users list", "List username auth rules").options(&[GROUP]),
    change("users add <Username> <Password>", "Add username auth rule").options(&[GROUP, PLATFORM]).post(USERNAMES),
    change(
        "users add <Username> --generate",
        "Add a user with a random password, and print that. --generate also works with update and scram",
    )
    .options(&[GROUP, PLATFORM])
    .post(USERNAMES)
    .run(generate),
    update("users update <Username> <NewPassword>", "Update username auth rule").options(&[
        NEW_PASSWORD,
        KEEP_OLD,
        GROUP,
    ]),
    update("users update <Username> --generate", "").options(&[KEEP_OLD, GROUP]).run(generate),
    delete("users del <Username>", "Delete username auth rule").options(&[GROUP]),
    update("users scram <Username> <NewPassword>", "Change a password, and allow authentication by SCRAM")
        .fields(r#"{"scram":true}"#),
    update("users scram <Username> --generate", "").fields(r#"{"scram":true}"#).run(generate),
    update("users superuser <Username> on", "Let a user do everything, whatever the ACL says").fields(SUPERUSER),
    update("users superuser <Username> off", "Let the ACL apply to a user again").fields(NO_SUPERUSER),
    command("users import --cancel", "Cancel the imports of users that run on this node")
        .delete("auth_import")
        .text("Cancelled {cancelled} imports."),
    command("users import <File>", "Import a CSV or JSON file of users, or users and acls of an export of EMQ X 4.4")
        .options(&[
            flag("overwrite", "replace the users that exist"),
            flag("dry-run", "only check and count"),
            option("as", "clientid", "the names are client ids").short('a'),
            option("group", "GROUP", "into a zone's user_group").short('g'),
            option("type", "plain|hash", "the form of the passwords").short('t'),
            option("hash", "SCHEME", "the scheme of the hashes").short('H'),
            option("generate", "NEWFILE", "make random passwords for a file of names, and write them there").short('G'),
        ])
        .post("auth_import")
        .run(import),
    list("user list", "List username auth rules"),
    change("user add <Username> <Password>", "Add username auth rule").options(&[PLATFORM]).post(USERNAMES),
    change("user add <Username> --generate", "").options(&[PLATFORM]).post(USERNAMES).run(generate),
    update("user update <Username> <NewPassword>", "Update username auth rule"),
    update("user update <Username> --generate", "").run(generate),
    delete("user delete <Username>", "Delete username auth rule"),
    delete("user del <Username>", ""),
    list("clientid list", "List clientid auth rules").list(CLIENT_IDS),
    change("clientid add <ClientId> <Password>", "Add clientid auth rule").options(&[PLATFORM]).post(CLIENT_IDS),
    change("clientid add <ClientId> --generate", "").options(&[PLATFORM]).post(CLIENT_IDS).run(generate),
    update("clientid update <ClientId> <NewPassword>", "Update clientid auth rule")
        .options(&[NEW_PASSWORD, KEEP_OLD])
        .put(ONE_CLIENT_ID),
    update("clientid update <ClientId> --generate", "").options(&[KEEP_OLD]).put(ONE_CLIENT_ID).run(generate),
    change("clientid delete <ClientId>", "Delete clientid auth rule").delete(ONE_CLIENT_ID),
    change("clientid del <ClientId>", "").delete(ONE_CLIENT_ID),
    change("clientid superuser <ClientId> on", "Let a client id do everything, whatever the ACL says")
        .put(ONE_CLIENT_ID)
        .fields(SUPERUSER),
    change("clientid superuser <ClientId> off", "Let the ACL apply to a client id again")
        .put(ONE_CLIENT_ID)
        .fields(NO_SUPERUSER),
];

const ONE_CLIENT_ID: &str = "auth_clientid/{ClientId}";

const fn list(words: &'static str, description: &'static str) -> Command {
    command(words, description)
        .list(USERNAMES)
        .columns("username clientid tenant is_superuser is_platform created_at old_password_ends_at")
        .lines(|user| {
            escape_control_characters(user["username"].as_str().or(user["clientid"].as_str()).unwrap_or("")) + "\n"
        })
}

/// Begins the row of a change, whose refusals have the texts of 4.4.
const fn change(words: &'static str, description: &'static str) -> Command {
    command(words, description).missing(NOT_FOUND).cause(|it| match it.error.as_str() {
        "existed" | "noexisted" => it.error.clone(),
        _ => escape_control_characters(&it.message),
    })
}

const fn update(words: &'static str, description: &'static str) -> Command {
    change(words, description).options(&[NEW_PASSWORD]).put("auth_username/{Username}")
}

const fn delete(words: &'static str, description: &'static str) -> Command {
    change(words, description).delete("auth_username/{Username}")
}

/// Sets a password of 128 random bits. It is the only output, so that a script can take it.
fn generate(call: &mut CommandCall<'_>) -> Outcome {
    let password = format!("{:032x}", u128::from_ne_bytes(platform::random::bytes()));
    let (path, body) = call.request()?;
    let mut body = body.unwrap_or_default();
    (body["password"], body["password_is_random"]) = (password.as_str().into(), true.into());
    let done: Done = call.api.send(call.command.method.into(), &path, Some(body))?;
    let (kind, name) = call.value("ClientId").map_or_else(|| ("username", call.arg("Username")), |id| ("clientid", id));
    call.print(&json!({"result": done.result, kind: name, "password": password}), format!("{password}\n"))
}

fn unreadable(file: &str, reason: &str) -> Failure {
    Failure::new("bad_file", format!("{file} cannot be imported: {reason}"))
}

fn import(call: &mut CommandCall<'_>) -> Outcome {
    let file = call.arg("File");
    let bytes = std::fs::read(&file).map_err(|why| unreadable(&file, &why.to_string()))?;
    let has_options = call.command.options.iter().any(|option| call.value(option.name).is_some());
    if has_options || is_table(&file, &bytes) { import_table(call, &bytes) } else { import_export(call, &bytes) }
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
    let (file, target) = (call.take("File").unwrap_or_default(), call.take("generate"));
    let mut body = call.request()?.1.unwrap_or_default();
    if bytes.len() > user_file::BYTES_MAX {
        return Err(unreadable(&file, &format!("it is larger than {} MB; split it", user_file::BYTES_MAX >> 20)));
    }
    let is_dry_run = call.flag("dry-run");
    (body["filename"], body["content_base64"]) = (file.as_str().into(), BASE64_STANDARD.encode(bytes).into());
    let done = match target {
        Some(target) => import_with_new_passwords(call, body, &file, &target)?,
        None => import_job::run(call, body)?,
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
    file: &str,
    target: &str,
) -> Result<ImportedUsers, Failure> {
    if target.starts_with('-') || body.get("type").or(body.get("hash")).is_some() {
        return Err(invalid_options("--generate needs the name of a new file, and neither --type nor --hash"));
    }
    let unwritable =
        |why: String| Failure::new("bad_file", format!("{target} cannot be written: {why}. No user is imported."));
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
        return Err(unreadable(file, "with its passwords it is too large; split it"));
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
    let file = call.arg("File");
    let error = |reason: String| unreadable(&file, &reason);
    let data = management::transfer::reader::read_users(bytes).map_err(|why| error(why.to_string()))?;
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
