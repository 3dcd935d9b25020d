//! The settings that environment variables override.

use crate::environment::Environment;
use crate::groups::declared;
use crate::secrets::is_secret;

/// Returns the settings in the environment in the order in which they apply: key, value and name of the variable. An empty value
/// unsets the key.
///
/// `EMQX_A__B` sets `a.b`. Names without a setting are ignored. The variables in [`ALIASES`] win over this general form.
/// A name that ends with `_FILE` has the path of a file with a secret.
/// `EMQX_NAME` and `EMQX_HOST` set the node name if `EMQX_NODE_NAME` is empty.
pub(crate) fn overrides(environment: &Environment) -> Vec<(String, String, String)> {
    let mut found = Vec::new();
    for (name, value) in environment.variables() {
        let Some(key) = key_of(name) else { continue };
        if ALIASES.iter().all(|(alias, _)| *alias != name) && declared(&key).is_some() {
            found.push((key, value.to_owned(), name.to_owned()));
        } else if let Some(secret) = secret_in_file(&key).filter(|_| !value.is_empty()) {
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

/// All variables with a meaning that begin with `EMQX_` and are not made from a key.
pub(crate) const VARIABLES: &[&str] = &[
    "EMQX_NODE_NAME",
    "EMQX_NODE_COOKIE",
    "EMQX_NODE_COOKIE_FILE",
    "EMQX_MAX_PORTS",
    "EMQX_MAX_PACKET_SIZE",
    "EMQX_SSL_DIST_OPTFILE",
    "EMQX_NAME",
    "EMQX_HOST",
    "EMQX_LOADED_MODULES",
    "EMQX_LOADED_PLUGINS",
    "EMQX_WAIT_FOR_STOP",
];

/// Beginning of the value of a secret that is in a file.
pub(crate) const SECRET_FILE: &str = "file://";

/// Returns the key of the secret whose file the key `SECRET_file` names.
pub(crate) fn secret_in_file(key: &str) -> Option<&str> {
    let secret = key.strip_suffix("_file").filter(|_| declared(key).is_none())?;
    (declared(secret).is_some() && is_secret(secret)).then_some(secret)
}

/// Returns the key that a variable sets by the general form. The key may not exist.
pub(crate) fn key_of(variable: &str) -> Option<String> {
    Some(variable.strip_prefix("EMQX_")?.replace("__", ".").to_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_set_keys() {
        let env = Environment::of([
            ("EMQX_CLUSTER__DISCOVERY", " static\n"),
            ("EMQX_ZONE__EXTERNAL__MAX_INFLIGHT", ""),
            ("EMQX_NODE__NAME", "b@h"),
            ("EMQX_NODE_NAME", "a@h"),
            ("EMQX_NAME", "c"),
            ("EMQX_HOST", "h"),
            ("EMQX_NOTHING", "1"),
            ("PATH", "/bin"),
        ]);
        let keys: Vec<_> =
            overrides(&env).into_iter().map(|(key, value, _)| format!("{key}={value}")).collect();
        assert_eq!(
            keys,
            ["cluster.discovery=static", "node.name=b@h", "zone.external.max_inflight=", "node.name=a@h"]
        );
    }

    #[test]
    fn name_and_host_replace_an_empty_node_name() {
        let env = Environment::of([("EMQX_NODE_NAME", ""), ("EMQX_NAME", "c"), ("EMQX_HOST", "10.0.0.1")]);
        assert_eq!(overrides(&env).last().map(|(_, value, _)| value.as_str()), Some("c@10.0.0.1"));
        assert_eq!(Environment::of([("WITH_EPMD", "")]).epmd(), None);
        assert_eq!(Environment::of([("WITH_EPMD", "0")]).epmd(), Some(4369));
        assert_eq!(Environment::of([("WITH_EPMD", "1"), ("ERL_EPMD_PORT", "4400")]).epmd(), Some(4400));
    }
}
