//! Warnings about settings that are valid but probably a mistake: variables without a setting, and quotes or comments that are part of
//! a value. As with EMQ X 4.4, they do not prevent a start.

use crate::environment::Environment;
use crate::groups::find_declaration;
use crate::overrides::{VARIABLES, key_for_variable, secret_key_for_file_key};
use crate::settings::sources::{known_sources, source_name, split_source_list};
use crate::table::Effect;
use crate::value::{has_trailing_comment, is_quoted};
use crate::values::Values;
use crate::{emqx5, suggest};

/// Returns a line for each warning. No line contains a value, because values may be secret.
pub(crate) fn warnings(values: &Values, environment: &Environment) -> Vec<String> {
    let variables = environment
        .variables()
        .filter(|(name, value)| !is_known_variable(name) && !is_service_link_variable(name, value))
        .filter(|_| !environment.has_front_end());
    let mut lines: Vec<String> = variables.filter_map(|(name, _)| unknown_variable_warning(name)).collect();
    let is_of_5 = |key: String| find_declaration(&key).is_none() && emqx5::emqx4_key_for(&key).is_some();
    if !lines.is_empty() && environment.variables().filter_map(|(name, _)| key_for_variable(name)).any(is_of_5) {
        lines.push(format!("Some variables are those of EMQX 5. {}", emqx5::MODE_ADVICE));
    }
    lines.extend(crate::settings::rule_engine::warnings(values));
    lines.extend(crate::settings::zone::warnings(values));
    for key in ["auth_order", "acl_order"] {
        if values.entry(key).is_some_and(|(list, _)| split_source_list(list).any(|word| source_name(word).is_none())) {
            lines.push(format!("{key} has a name that is none of {}", known_sources().join(", ")));
        }
    }
    for (key, value, origin) in values.iter_with_origins() {
        let works = find_declaration(key).is_some_and(|(_, row)| row.effect == Effect::Works);
        let (mistake, remedy) = match value {
            _ if !works || environment.has_front_end() || values.is_as_shipped(key) => continue,
            _ if is_quoted(value) => ("the pair of quotes around the value of", "Remove it"),
            _ if has_trailing_comment(value) => ("the comment behind the value of", "Give it a line of its own"),
            _ => continue,
        };
        lines.push(format!("{origin}: {mistake} {key} is taken as part of it. {remedy}"));
    }
    lines
}

fn unknown_variable_warning(name: &str) -> Option<String> {
    let key = key_for_variable(name)
        .filter(|key| find_declaration(key).is_none() && secret_key_for_file_key(key).is_none())?;
    let hint = suggest::unknown_key_hint(&key, |near| format!("{}, which sets {near}", variable_name_for_key(near)));
    Some(format!("environment {name}: it has no effect, as there is no setting {key}{hint}"))
}

fn variable_name_for_key(key: &str) -> String {
    format!("EMQX_{}", key.replace('.', "__").to_uppercase())
}

fn is_known_variable(name: &str) -> bool {
    VARIABLES.contains(&name)
}

/// Returns true if Kubernetes or a link of Docker has set the variable for a service with a name that begins with `emqx`:
/// `EMQX_SERVICE_HOST`, `EMQX_HEADLESS_SERVICE_PORT_MQTT`, `EMQX_PORT_1883_TCP_ADDR`, `EMQX_ENV_…`.
fn is_service_link_variable(name: &str, value: &str) -> bool {
    let words: Vec<&str> = name.split('_').collect();
    let is_number = |word: &str| !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_digit());
    let is_port =
        |three: &[&str]| three[0] == "PORT" && is_number(three[1]) && ["TCP", "UDP", "SCTP"].contains(&three[2]);
    let is_url = ["tcp://", "udp://", "sctp://"].iter().any(|scheme| value.starts_with(scheme));
    words.windows(2).any(|two| two == ["SERVICE", "HOST"] || two == ["SERVICE", "PORT"])
        || words.windows(3).any(is_port)
        || (words.last() == Some(&"PORT") && is_url)
        || (words.contains(&"ENV") && !name.contains("__"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_variables(variables: &[(&str, &str)]) -> Vec<String> {
        warnings(&Values::default(), &Environment::from_pairs(variables.iter().copied()))
    }

    #[test]
    fn a_variable_without_a_setting_is_reported_with_the_nearest_one() {
        let cases = [
            ("EMQX_ALLOW_ANONIMOUS", "EMQX_ALLOW_ANONYMOUS, which sets allow_anonymous?"),
            ("EMQX_ACL__NOMATCH", "EMQX_ACL_NOMATCH, which sets acl_nomatch?"),
            ("EMQX_NODE__DATADIR", "EMQX_NODE__DATA_DIR, which sets node.data_dir?"),
            ("EMQX_NODE_DATA_DIR", "EMQX_NODE__DATA_DIR, which sets node.data_dir?"),
            ("EMQX_LISTENER_TCP_EXTERNAL", "EMQX_LISTENER__TCP__EXTERNAL, which sets listener.tcp.external?"),
            ("EMQX_LISTENERS__TCP__DEFAULT__BIND", "EMQX_LISTENER__TCP__EXTERNAL, which sets listener.tcp.external?"),
            ("EMQX_CLUSTER__DISCOVERY_STRATEGY", "EMQX_CLUSTER__DISCOVERY, which sets cluster.discovery?"),
            (
                "EMQX_AUTHENTICATION__1__ENABLE",
                "allow_anonymous = false and a plugin for authentication keep clients out",
            ),
            ("EMQX_LOG__FILE__ENABLE", "log.to has that task, with other values"),
            ("EMQX_BRIDGE__MQTT__AWS__MOUNTPOINT", "there is no setting bridge.mqtt.aws.mountpoint"),
        ];
        for (name, hint) in cases {
            let lines = of_variables(&[(name, "s3cret")]);
            let is_of_5 = ["EMQX_LISTENERS", "EMQX_CLUSTER", "EMQX_AUTHENTICATION", "EMQX_LOG"]
                .iter()
                .any(|it| name.starts_with(it));
            assert!(lines.len() == 1 + usize::from(is_of_5) && lines[0].ends_with(hint), "{lines:?}");
            assert_eq!(lines.concat().contains("Set EMQX_COMPAT=5"), is_of_5, "{lines:?}");
            assert!(lines[0].starts_with(&format!("environment {name}: it has no effect")), "{lines:?}");
            assert!(!lines[0].contains("s3cret"));
        }
        let far = of_variables(&[("EMQX_XYZZY", "1")]);
        assert_eq!(far, ["environment EMQX_XYZZY: it has no effect, as there is no setting xyzzy"]);
    }

    #[test]
    fn variables_of_services_and_of_the_image_cause_no_warning() {
        let silent = [
            ("EMQX_SERVICE_HOST", "10.0.0.1"),
            ("EMQX_SERVICE_PORT", "1883"),
            ("EMQX_SERVICE_PORT_MQTT", "1883"),
            ("EMQX_HEADLESS_SERVICE_HOST", "10.0.0.1"),
            ("EMQX_PORT", "tcp://10.0.0.1:1883"),
            ("EMQX_DASHBOARD_PORT", "tcp://10.0.0.1:18083"),
            ("EMQX_PORT_1883_TCP", "tcp://10.0.0.1:1883"),
            ("EMQX_PORT_1883_TCP_ADDR", "10.0.0.1"),
            ("EMQX_PORT_4567_UDP_PROTO", "udp"),
            ("EMQX_ENV_PATH", "/bin"),
            ("EMQX_NAME", "emqx"),
            ("EMQX_HOST", "h"),
            ("EMQX_LOADED_PLUGINS", "emqx_retainer"),
            ("EMQX_WAIT_FOR_STOP", "60"),
            ("EMQX_NODE_COOKIE", "c"),
            ("EMQX_CLUSTER__DISCOVERY", "static"),
            ("EMQX_ZONE__EXTERNAL__MAX_INFLIGHT", ""),
            ("HOME", "/root"),
        ];
        assert_eq!(of_variables(&silent), [""; 0]);
    }

    #[test]
    fn a_quoted_value_has_quotes_on_both_sides() {
        for quoted in ["\"a\"", "'a b'", "\"\"", "\u{201c}a\u{201d}"] {
            assert!(is_quoted(quoted), "{quoted}");
        }
        for plain in ["", "\"", "a", "\"a", "a\"b\"", "{\"a\": 1}"] {
            assert!(!is_quoted(plain), "{plain}");
        }
    }
}
