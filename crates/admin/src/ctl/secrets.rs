//! Finds a placeholder that a shell has left in the secret of a command, by the check of `apply` (decisions/management.md#apply).

use management::manifest::secrets::{check, check_setting};

use super::call::CommandCall;
use super::command::Command;
use super::failure::{Failure, Outcome};
use super::parameter::{Parameter, flag};
use super::term::Program;

pub(super) const LITERAL: Parameter = flag("literal", "take a secret that looks like a placeholder");
/// The arguments that are secrets.
const SECRETS: [&str; 3] = ["Password", "NewPassword", "Secret"];

pub(super) fn has_secret(row: &Command) -> bool {
    row.words.starts_with("conf set") || row.arguments().any(|it| SECRETS.contains(&it.name))
}

pub(super) fn check_arguments(call: &mut CommandCall<'_>) -> Outcome {
    let mut given = SECRETS.iter().filter_map(|name| call.given[name].as_str());
    let fault = given.find_map(|text| check(text).err());
    fault.map_or(Ok(()), |fault| refuse(call, "the secret", fault))
}

pub(super) fn check_value(call: &mut CommandCall<'_>, key: &str, text: &str) -> Outcome {
    match check_setting(key, text) {
        Err(fault) if config::secrets::is_secret(key) => refuse(call, key, fault),
        _ => Ok(()),
    }
}

/// `emqx_ctl` only warns, because the scripts of EMQ X can set any secret.
fn refuse(call: &mut CommandCall<'_>, name: &str, fault: &str) -> Outcome {
    match call.program {
        _ if call.flag(LITERAL.name) => {}
        Program::Flockmq => {
            let why = format!("{name} {fault}, and would be taken as it is. If it really is this text, add --literal");
            return Err(Failure::new("bad_parameter", why));
        }
        _ => call.api.warnings.push(format!("{name} {fault}, and is taken as it is")),
    }
    Ok(())
}
