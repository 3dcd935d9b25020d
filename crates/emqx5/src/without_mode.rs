//! Finds the settings of EMQX 5 that restrict access, for a node without `EMQX_COMPAT=5`: authentication, the ACL, client
//! certificates and the limits of listeners.
//!
//! A node that ignored them would admit clients that EMQX 5 refused. All other settings of that version only cause warnings.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use config::value::{self, ListenAddress};
use config::{Origin, Settings, emqx4_key_for};

use crate::layers;
use crate::tree::{Tree, Value};

/// The value of a key that holds a list. Each element follows under the key and its position.
const LIST: &str = "[]";
const AUTHENTICATION: &str = "authentication";
const ACL: &str = "an ACL";
const CERTIFICATES: &str = "client certificates";
/// The dashboard of EMQX 5 stores an edited `acl.conf` here, below the data directory.
const EDITED_ACL: &str = "authz/acl.conf";

/// An EMQX 5 access setting that FlockMQ would not apply. Its value is left out, because it may be a secret.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct UnappliedAccessSetting {
    /// The environment variable or file that contains the setting.
    pub source: String,
    /// A description of the setting, such as `sets an ACL (authorization.no_match)`.
    pub cause: String,
}

/// The merged layers of EMQX 5: values and their sources, by key.
#[derive(Default)]
struct Layers(BTreeMap<String, (String, String)>);

/// Finds ignored EMQX 5 access settings in the environment variables, `etc/base.hocon`, and a data directory. In the mode there
/// are none.
pub fn unapplied_access_settings(settings: &Settings, data_dir: &Path) -> Vec<UnappliedAccessSetting> {
    if crate::is_on(settings) {
        return Vec::new();
    }
    let (mut layers, mut found) = (Layers::default(), BTreeSet::new());
    let (guard, configs) = (Guard(settings), data_dir.join("configs"));
    let in_data = ["cluster.hocon", "cluster-override.conf", "local-override.conf"].map(|name| configs.join(name));
    for file in [settings.root.join("etc/base.hocon")].into_iter().chain(in_data) {
        match layers::read_file(Path::new(""), &file, &configs) {
            Ok(tree) => tree.iter().for_each(|tree| layers.add("", tree)),
            Err(_) => {
                let cause = "cannot be read, and may set authentication or an ACL".to_owned();
                found.insert(UnappliedAccessSetting { source: file.display().to_string(), cause });
            }
        }
    }
    for variable in layers::variables(&settings.layers.environment) {
        let key = variable.path.join(".");
        if !config::is_setting(&key) && !matches!(&variable.value.value, Value::Text(text) if text.trim().is_empty()) {
            layers.add(&key, &variable.value);
        }
    }
    for (key, (value, source)) in &layers.0 {
        let words: Vec<&str> = key.split('.').collect();
        if let Some((subject, length)) = guard.ignored_restriction(&layers, &words, value) {
            let cause = format!("sets {subject} ({})", words[..length.min(words.len())].join("."));
            found.insert(UnappliedAccessSetting { source: source.clone(), cause });
        }
    }
    let edited = data_dir.join(EDITED_ACL);
    if edited.exists() && !layers.0.contains_key("authorization.sources") && !guard.is_acl_file(&edited) {
        found.insert(UnappliedAccessSetting { source: edited.display().to_string(), cause: format!("sets {ACL}") });
    }
    found.into_iter().collect()
}

/// The settings with which the node would run.
struct Guard<'a>(&'a Settings);

impl Guard<'_> {
    /// If a key sets a restriction that FlockMQ ignores, returns its description and how many words of the key name it.
    fn ignored_restriction(&self, layers: &Layers, words: &[&str], value: &str) -> Option<(&'static str, usize)> {
        let value = value.trim_matches('\'');
        if let Some(subject) = self.ignored_listener_limit(layers, words, value) {
            return Some((subject, words.len()));
        }
        if ["", LIST, "null", "false", "marked_for_deletion"].contains(&value) || layers.is_in_disabled_object(words) {
            return None;
        }
        // A gateway that is not loaded has no port.
        if let ["gateway", name, ..] = words
            && self.0.gateways.iter().all(|gateway| gateway.kind.listener_prefix() != *name)
        {
            return None;
        }
        let has = |key: &str, wanted: &str| self.0.values.entry(key).is_some_and(|(text, _)| text == wanted);
        let has_same = |words: &[&str]| emqx4_key_for(&words.join(".")).is_some_and(|key| has(&key, value));
        let (subject, length, is_harmless) = match words {
            [AUTHENTICATION, ..] | ["psk_authentication", "enable"] => (AUTHENTICATION, 1, false),
            ["gateway", _, AUTHENTICATION, ..] => (AUTHENTICATION, 3, false),
            ["listeners", _, _, AUTHENTICATION, ..] => (AUTHENTICATION, 4, false),
            ["gateway", _, "listeners", _, _, AUTHENTICATION, ..] => (AUTHENTICATION, 6, false),
            ["listeners", _, _, "enable_authn"] => {
                (AUTHENTICATION, 4, value == "true" || has("allow_anonymous", "false"))
            }
            ["exhook", "servers", ..] => ("a hook server, which may check clients", 2, self.0.exhook.is_some()),
            ["authorization", "no_match"] => {
                (ACL, 2, value == "allow" || has_same(words) || has("zone.external.acl_nomatch", value))
            }
            ["authorization", "sources", rest @ ..] => (ACL, 2, self.is_own_acl_source(layers, rest)),
            ["listeners", kind, name, "access_rules", rest @ ..] => {
                let rule = ["listeners", kind, name, "access"].join(".") + "." + &rest.join(".");
                let rule = rule.replacen("listeners", "listener", 1).replacen(".default.", ".external.", 1);
                (ACL, 4, value == "allow all" || has(&rule, value))
            }
            ["mqtt" | "zones", .., name @ ("peer_cert_as_username" | "peer_cert_as_clientid")] => {
                let is_set = |kind| has(&format!("listener.{kind}.external.{name}"), value);
                (CERTIFICATES, words.len(), value == "disabled" || ["ssl", "wss"].into_iter().any(is_set))
            }
            [
                "listeners" | "gateway" | "dashboard",
                ..,
                name @ ("verify" | "fail_if_no_peer_cert" | "enable_crl_check" | "verify_peer_ext_key_usage"),
            ] => {
                let is_set = match words {
                    ["listeners", kind, listener, ..] => has_same(&["listeners", kind, listener, name]),
                    ["gateway", "stomp", ..] => has(&format!("stomp.listener.{name}"), value),
                    ["gateway", gateway, ..] => has(&format!("{gateway}.dtls.{name}"), value),
                    _ => has(&format!("dashboard.listener.https.{name}"), value),
                };
                (CERTIFICATES, words.len(), value == "verify_none" || is_set)
            }
            _ => return None,
        };
        (!is_harmless).then_some((subject, length))
    }

    /// Describes a key that disables a listener or restricts its clients, if FlockMQ's matching listener lacks that limit.
    fn ignored_listener_limit(&self, layers: &Layers, words: &[&str], value: &str) -> Option<&'static str> {
        let (kind, name, key, value) = match *words {
            ["listeners", kind, name, key] => (kind, name, key, value),
            ["listeners", kind, name] if value == "marked_for_deletion" => (kind, name, "enable", "false"),
            _ => return None,
        };
        let name = if name == "default" { "external" } else { name };
        let ours = self.0.listeners.iter().find(|it| it.protocol.as_str() == kind && it.name == name)?;
        let is_open =
            |address: &ListenAddress| matches!(address, ListenAddress::Socket(it) if it.ip().is_unspecified());
        match key {
            "enable" | "enabled" => {
                (["false", "off"].contains(&value) && is_open(&ours.address)).then_some("a listener that is off")
            }
            _ if layers.is_in_disabled_object(words) => None,
            "bind" => (is_open(&ours.address)
                && value::parse_listen_address(value)
                    .map_or(value.starts_with("localhost:"), |theirs| !is_open(&theirs)))
            .then_some("a listener for one address"),
            "mountpoint" => (!value.is_empty() && ours.zone.mountpoint.is_none()).then_some("a mount point"),
            _ => None,
        }
    }

    /// Returns whether an element of `authorization.sources` is this node's own ACL file, as the default element is.
    fn is_own_acl_source(&self, layers: &Layers, element: &[&str]) -> bool {
        let field = |name| layers.text(&format!("authorization.sources.{}.{name}", element.first()?));
        let path = field("path").unwrap_or("etc/acl.conf").replace("${EMQX_ETC_DIR}", "etc");
        field("type") == Some("file") && field("rules").is_none() && self.is_acl_file(&self.0.root.join(path))
    }

    fn is_acl_file(&self, path: &Path) -> bool {
        let is_same = |own: &Path| {
            own == path || own.canonicalize().is_ok_and(|own| path.canonicalize().is_ok_and(|path| path == own))
        };
        self.0.modules.acl_internal && is_same(&self.0.access.acl_file)
    }
}

impl Layers {
    /// Adds a value with all below it. Objects are merged; any other value replaces everything under its key.
    fn add(&mut self, key: &str, tree: &Tree) {
        let text = match &tree.value {
            Value::Object(_) => None,
            Value::List(_) => Some(LIST.to_owned()),
            Value::Text(text) => Some(text.clone()),
            _ => Some(tree.to_json().to_string()),
        };
        if let Some(text) = text {
            self.0.extract_if(format!("{key}.")..format!("{key}/"), |_, _| true).for_each(drop);
            let source =
                if let Origin::Line { file, .. } = &tree.origin { file.clone() } else { tree.origin.to_string() };
            self.0.insert(key.to_owned(), (text, source));
        }
        for (word, child) in tree.children() {
            self.add(format!("{key}.{word}").to_lowercase().trim_start_matches('.'), child);
        }
    }

    fn text(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(|(value, _)| value.as_str())
    }

    /// True if the key belongs to a disabled listener, gateway or element of a list.
    fn is_in_disabled_object(&self, words: &[&str]) -> bool {
        (1..words.len()).any(|length| {
            let object = words[..length].join(".");
            ["enable", "enabled"].iter().any(|flag| self.text(&format!("{object}.{flag}")) == Some("false"))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use config::{Environment, load};

    /// Returns the findings for `NAME=VALUE` on each line of `variables`, with the shipped settings and these files in `data`.
    fn found(variables: &str, files: &[(&str, &str)]) -> Vec<String> {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("data");
        for (name, text) in files {
            fs::create_dir_all(data.join(name).parent().unwrap()).unwrap();
            fs::write(data.join(name), text).unwrap();
        }
        let pairs = variables.lines().filter_map(|line| line.trim().split_once('='));
        let environment = Environment::from_pairs(pairs.map(|(name, value)| (format!("EMQX_{name}"), value)));
        let all = super::unapplied_access_settings(&load(dir.path(), &environment).unwrap(), &data);
        all.iter().map(|it| format!("{} {}", it.source.trim_start_matches(data.to_str().unwrap()), it.cause)).collect()
    }

    fn in_file(text: &str) -> Vec<String> {
        found("", &[("configs/cluster.hocon", text)])
    }

    #[test]
    fn variables_that_restrict_clients_are_named_without_their_values() {
        for (variable, subject) in [
            ("AUTHENTICATION__1__SECRET=s3cret", "authentication"),
            ("authentication__mechanism=jwt", "authentication"),
            (r#"AUTHENTICATION=[{mechanism = jwt, secret = "s3cret", ssl {enable = false}}]"#, "authentication"),
            ("AUTHENTICATION=[{s3cret", "authentication"),
            ("LISTENERS__TCP__DEFAULT__AUTHENTICATION__1__SERVER=s3cret", "authentication"),
            ("LISTENERS__WS__DEFAULT__ENABLE_AUTHN=quick_deny_anonymous", "authentication"),
            ("PSK_AUTHENTICATION__ENABLE=true", "authentication"),
            ("GATEWAY__STOMP__AUTHENTICATION__BACKEND=http\nLOADED_PLUGINS=emqx_stomp", "authentication"),
            ("EXHOOK__SERVERS__1__URL=http://s3cret", "a hook server"),
            ("AUTHORIZATION__NO_MATCH=\"deny\"", "an ACL"),
            (r#"AUTHORIZATION={"no_match": "deny"}"#, "an ACL"),
            ("AUTHORIZATION__SOURCES__1__TYPE=http", "an ACL"),
            (r#"AUTHORIZATION__SOURCES=[{type = file, path = "/srv/acl.conf"}]"#, "an ACL"),
            (r#"LISTENERS__TCP__DEFAULT__ACCESS_RULES=["allow 10.0.0.0/8", "deny all"]"#, "an ACL"),
            ("LISTENERS__SSL__DEFAULT__SSL_OPTIONS__VERIFY=verify_peer", "client certificates"),
            ("LISTENERS__WSS__OWN__SSL_OPTIONS={fail_if_no_peer_cert: true}", "client certificates"),
            ("MQTT__PEER_CERT_AS_USERNAME=cn", "client certificates"),
            ("LISTENERS__TCP__DEFAULT__ENABLE=false", "a listener that is off"),
            ("LISTENERS__WS__DEFAULT__BIND=\"127.0.0.1:8083\"", "a listener for one address"),
            ("LISTENERS__TCP__DEFAULT=marked_for_deletion", "a listener that is off"),
            ("LISTENERS__TCP__DEFAULT__BIND=\"localhost:1883\"", "a listener for one address"),
            ("LISTENERS__TCP__DEFAULT__MOUNTPOINT=${username}/", "a mount point"),
        ] {
            let (lines, name) = (found(variable, &[]), variable.split('=').next().unwrap());
            let start = format!("environment EMQX_{name} sets {subject}");
            assert!(lines.len() == 1 && lines[0].starts_with(&start), "{variable}: {lines:?}");
            assert!(!lines[0].contains("s3cret"), "{lines:?}");
        }
    }

    #[test]
    fn harmless_and_applied_variables_are_not_named() {
        for variables in [
            "AUTHENTICATION=[]\nAUTHORIZATION__SOURCES=[]\nAUTHORIZATION__NO_MATCH=allow",
            "AUTHENTICATION__1__BACKEND=\nAUTHENTICATION_SERVICE_HOST=10.0.0.1",
            "AUTHENTICATION__1__MECHANISM=jwt\nAUTHENTICATION__1__ENABLE=false",
            "AUTHORIZATION__CACHE__ENABLE=true\nAUTHORIZATION__DENY_ACTION=disconnect",
            "AUTHORIZATION__NO_MATCH=deny\nACL_NOMATCH=deny",
            r#"AUTHORIZATION__SOURCES=[{type = file, path = "${EMQX_ETC_DIR}/acl.conf"}]"#,
            "LISTENERS__TCP__DEFAULT__BIND=1884\nLISTENERS__TCP__DEFAULT__ENABLE_AUTHN=true",
            r#"LISTENERS__TCP__DEFAULT__ACCESS_RULES=["allow all"]"#,
            "LISTENERS__SSL__DEFAULT__SSL_OPTIONS={verify = verify_none, fail_if_no_peer_cert = false, certfile = a}",
            "LISTENERS__SSL__DEFAULT__SSL_OPTIONS__VERIFY=verify_peer\nLISTENER__SSL__EXTERNAL__VERIFY=verify_peer",
            "LISTENERS__SSL__OWN__SSL_OPTIONS__VERIFY=verify_peer\nLISTENERS__SSL__OWN__ENABLED=false",
            "CONNECTORS__HTTP__A__SSL__VERIFY=verify_peer\nDASHBOARD__DEFAULT_PASSWORD=x",
            "GATEWAY__STOMP__AUTHENTICATION__BACKEND=http\nMQTT__PEER_CERT_AS_CLIENTID=disabled",
            "LISTENERS__QUIC__DEFAULT__ENABLE=false\nLISTENERS__WS__DEFAULT__BIND=0.0.0.0:8083",
            "LISTENERS__TCP__DEFAULT__BIND=127.0.0.1:1883\nLISTENER__TCP__EXTERNAL=127.0.0.1:1883",
            "LISTENERS__TCP__DEFAULT__MOUNTPOINT=${username}/\nZONE__EXTERNAL__MOUNTPOINT=%u/",
            "ALLOW_ANONYMOUS=false\nAUTH__USER__1__USERNAME=a\nAUTH__USER__1__PASSWORD=b",
        ] {
            assert_eq!(found(variables, &[]), [""; 0], "{variables}");
        }
    }

    #[test]
    fn the_files_of_a_data_directory_count_unless_a_later_layer_replaces_them() {
        let chain = "authentication = [{enable = false, mechanism = jwt}, {backend = http}]";
        assert_eq!(in_file(chain), ["/configs/cluster.hocon sets authentication (authentication)"]);
        assert_eq!(found("", &[("configs/cluster-override.conf", chain)]).len(), 1);
        for variable in ["AUTHENTICATION=[]", "AUTHENTICATION__2__ENABLE=false"] {
            assert_eq!(found(variable, &[("configs/cluster.hocon", chain)]), [""; 0]);
        }
        let defaults = "# authentication = [{}]\nauthentication = []\nrule_engine.rules.a.sql = \"authentication = x\"\n\
                        authorization { no_match = allow, sources = [{type = file, path = \"etc/acl.conf\"}] }";
        assert_eq!(in_file(defaults), [""; 0]);
        assert!(in_file("log {")[0].contains("cannot be read"));
        let included = found("", &[("configs/cluster.hocon", "include \"more\""), ("configs/more", chain)]);
        assert_eq!(included, ["/configs/more sets authentication (authentication)"]);
        assert_eq!(found("", &[("authz/acl.conf", "")]), ["/authz/acl.conf sets an ACL"]);
        assert_eq!(found("ACL_FILE=data/authz/acl.conf", &[("authz/acl.conf", "")]), [""; 0]);
    }
}
