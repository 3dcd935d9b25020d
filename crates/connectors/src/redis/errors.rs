//! The classes of the errors of Redis.

use crate::fault::Fault;

/// Codes of errors that concern the server, whatever the key is.
const SERVER_ERRORS: [&str; 9] =
    ["BUSY", "CLUSTERDOWN", "DENIED", "LOADING", "MASTERDOWN", "MISCONF", "NOAUTH", "OOM", "WRONGPASS"];
/// Further error codes with which a server temporarily refuses writes.
const NOT_NOW: [&str; 6] = ["ASK", "MOVED", "NOREPLICAS", "NOSCRIPT", "READONLY", "TRYAGAIN"];
/// Prefixes of the errors that a retry cannot fix. Most errors have the code `ERR`, so the text decides.
const OF_COMMAND: [&str; 20] = [
    "CROSSSLOT",
    "INVALIDOBJ",
    "WRONGTYPE",
    "ERR Invalid stream ID",
    "ERR The ID specified in XADD",
    "ERR bit ",
    "ERR decrement would",
    "ERR hash value is not",
    "ERR increment ",
    "ERR index out of range",
    "ERR invalid ",
    "ERR no such key",
    "ERR offset is out of range",
    "ERR resulting score",
    "ERR string exceeds",
    "ERR syntax error",
    "ERR unknown command",
    // An error of Lua, in a script or function.
    "ERR user_",
    "ERR value is ",
    "ERR wrong number of arguments",
];

fn error_code(error: &str) -> &str {
    error.split(' ').next().unwrap_or_default()
}

/// True if the server cannot serve any command, so that another server should be asked.
pub(super) fn concerns_server(error: &str) -> bool {
    SERVER_ERRORS.contains(&error_code(error)) || error.starts_with("ERR max number of clients")
}

/// True if the error of a read is caused by the settings, not by one key.
pub(super) fn concerns_all_keys(error: &str) -> bool {
    match error.split_once(' ').unwrap_or((error, "")) {
        ("MOVED" | "NOSCRIPT", _) => true,
        ("NOPERM", detail) => detail.contains("to run the"),
        (_, detail) => detail.starts_with("unknown command") || detail.starts_with("wrong number of arguments"),
    }
}

/// Classifies the error of a write.
pub(super) fn classify_error(error: &[u8]) -> Fault {
    let text = safe_error_text(error);
    let cause = format!("Redis answers {text}");
    if concerns_server(&text) || NOT_NOW.contains(&error_code(&text)) {
        Fault::NoAnswer(cause)
    } else if OF_COMMAND.iter().any(|start| text.starts_with(start)) {
        Fault::BadAnswer(cause)
    } else {
        Fault::BadQuery(cause)
    }
}

/// Returns true if the text of a [`Fault::BadQuery`] means a missing privilege or function, an exceeded quota, or a server
/// problem inside a script.
pub fn is_denial(cause: &str) -> bool {
    ["NOPERM", "Function not found", "limit exceeded", "quota", "-OOM ", "-READONLY ", "-MISCONF "]
        .iter()
        .any(|words| cause.contains(words))
}

/// Returns the text of an error, truncated and without the arguments of an unknown command, which may be a password.
pub(super) fn safe_error_text(error: &[u8]) -> String {
    String::from_utf8_lossy(error).split(", with args").next().unwrap_or_default().chars().take(200).collect()
}
