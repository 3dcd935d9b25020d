//! The settings that environment variables override.

use crate::environment::Environment;
use crate::groups::find_declaration;
use crate::secrets::is_secret;

/// Returns the settings in the environment in the order in which they apply: key, value and name of the variable. An empty value
/// unsets the key.
///
/// `EMQX_A__B` sets `a.b`. Names without a setting are ignored. The variables in [`ALIASES`] win over this general form. A
/// variable whose name ends with `_FILE` holds the path of a file with a secret. `EMQX_NAME` and `EMQX_HOST` set the node
/// name if `EMQX_NODE_NAME` is empty.
pub(crate) fn overrides(environment: &Environment) -> Vec<(String, String, String)> {
    let mut found = Vec::new();
    for (name, value) in environment.variables() {
        let Some(key) = key_for_variable(name) else { continue };
        if ALIASES.iter().all(|(alias, _)| *alias != name) && find_declaration(&key).is_some() {
            found.push((key, value.to_owned(), name.to_owned()));
        } else if let Some(secret) = secret_key_for_file_key(&key).filter(|_| !value.is_empty()) {
            found.push((secret.to_owned(), format!("{SECRET_FILE}{value}"), name.to_owned()));
        }
    }
    for (alias, key) in ALIASES {
        if let Some(value) = environment.variable(alias) {
            found.push(((*key).to_owned(), value.to_owned(), (*alias).to_owned()));
        }
        let name = format!("{alias}_FILE");
        if let Some(path) = environment.variable(&name).filter(|path| !path.is_empty() && is_secret(key)) {
            found.push(((*key).to_owned(), format!("{SECRET_FILE}{path}"), name));
        }
    }
    let filled = |name| environment.variable(name).filter(|value| !value.is_empty());
    if filled("EMQX_NODE_NAME").is_none()
        && let (Some(name), Some(host)) = (filled("EMQX_NAME"), filled("EMQX_HOST"))
    {
        found.push(("node.name".into(), format!("{name}@{host}"), "EMQX_NAME".into()));
    }
    // Blanks around a value are ignored, as in files. A secret that was written with `echo` ends with a newline.
    found.into_iter().map(|(key, value, name)| (key, value.trim().to_owned(), name)).collect()
}

/// Short names of variables, and the keys that they set.
const ALIASES: &[(&str, &str)] = &[
    ("EMQX_NODE_NAME", "node.name"),
    ("EMQX_NODE_COOKIE", "node.cookie"),
    ("EMQX_MAX_PORTS", "node.max_ports"),
    ("EMQX_MAX_PACKET_SIZE", "mqtt.max_packet_size"),
    ("EMQX_SSL_DIST_OPTFILE", "node.ssl_dist_optfile"),
];

/// All recognised `EMQX_` variables whose names are not derived from a setting's key.
pub(crate) const VARIABLES: &[&str] = &[
    "EMQX_NODE_NAME",
    "EMQX_NODE_COOKIE",
    "EMQX_NODE_COOKIE_FILE",
    "EMQX_MAX_PORTS",
    "EMQX_MAX_PACKET_SIZE",
    "EMQX_SSL_DIST_OPTFILE",
    "EMQX_COMPAT",
    "EMQX_NAME",
    "EMQX_HOST",
    "EMQX_LOADED_MODULES",
    "EMQX_LOADED_PLUGINS",
    "EMQX_WAIT_FOR_STOP",
];

/// The prefix of a secret's value that names a file with the secret.
pub(crate) const SECRET_FILE: &str = "file://";

/// For a key `NAME_file`, returns `NAME` if that is a secret setting.
pub(crate) fn secret_key_for_file_key(key: &str) -> Option<&str> {
    let secret = key.strip_suffix("_file").filter(|_| find_declaration(key).is_none())?;
    (find_declaration(secret).is_some() && is_secret(secret)).then_some(secret)
}

/// Converts a variable name such as `EMQX_A__B` to the key `a.b`. The key is not checked for existence.
pub(crate) fn key_for_variable(variable: &str) -> Option<String> {
    Some(variable.strip_prefix("EMQX_")?.replace("__", ".").to_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_set_keys() {
        let env = Environment::from_pairs([
            ("EMQX_CLUSTER__DISCOVERY", " static\n"),
            ("EMQX_ZONE__EXTERNAL__MAX_INFLIGHT", ""),
            ("EMQX_NODE__NAME", "b@h"),
            ("EMQX_NODE_NAME", "a@h"),
            ("EMQX_NAME", "c"),
            ("EMQX_HOST", "h"),
            ("EMQX_NOTHING", "1"),
            ("PATH", "/bin"),
        ]);
        let keys: Vec<_> = overrides(&env).into_iter().map(|(key, value, _)| format!("{key}={value}")).collect();
        assert_eq!(keys, ["cluster.discovery=static", "node.name=b@h", "zone.external.max_inflight=", "node.name=a@h"]);
    }

    #[test]
    fn name_and_host_replace_an_empty_node_name() {
        let env = Environment::from_pairs([("EMQX_NODE_NAME", ""), ("EMQX_NAME", "c"), ("EMQX_HOST", "10.0.0.1")]);
        assert_eq!(overrides(&env).last().map(|(_, value, _)| value.as_str()), Some("c@10.0.0.1"));
        assert_eq!(Environment::from_pairs([("WITH_EPMD", "")]).epmd_port(), None);
        assert_eq!(Environment::from_pairs([("WITH_EPMD", "0")]).epmd_port(), Some(4369));
        assert_eq!(Environment::from_pairs([("WITH_EPMD", "1"), ("ERL_EPMD_PORT", "4400")]).epmd_port(), Some(4400));
    }
}
