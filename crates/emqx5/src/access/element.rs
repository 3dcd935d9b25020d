//! One authenticator or ACL source of EMQX 5 as the settings of a named source.

use auth::masking::SourceFields;
use config::template::{self, Placeholder};
use config::{DigestAlgorithm, HashScheme, Mac, SaltPosition, SourcePurpose, SourceType};
use serde_json::{Map, Value as Json};

use super::table::{self, Form, Row};
use super::{Chain, id_of, one_line};
use crate::data::file_in_force;
use crate::entry::Entry;
use crate::units;

/// The rules of a source whose text is stored in the cluster. They count only where that text is missing.
pub const DENY_ALL: &str = "{deny, all}.";

const USUAL_FILE: &str = "etc/acl.conf";
/// The rules that EMQX 5 ships in that file.
pub(crate) const SHIPPED_RULES: &str = "{allow, {username, {re, \"^dashboard$\"}}, subscribe, [\"$SYS/#\"]}. \
    {allow, {ipaddr, \"127.0.0.1\"}, all, [\"$SYS/#\", \"#\"]}. \
    {deny, all, subscribe, [\"$SYS/#\", {eq, \"#\"}, {eq, \"+/#\"}]}. {allow, all}.";
/// Maximum length of rules in one setting.
const RULES_BYTES_MAX: usize = 8_000;

/// The settings of a source.
pub struct Element<'a> {
    pub kind: SourceType,
    /// Each setting with its value, and the entry that it comes from.
    pub(super) values: Vec<(&'static str, String, Entry<'a>)>,
}

/// Reads an authenticator of a chain, or without a chain an ACL source. Returns `None` if it has no type that we have.
pub fn read_element<'a>(entry: &Entry<'a>, chain: Option<&Chain>) -> Option<Element<'a>> {
    let purpose = if chain.is_some() { SourcePurpose::Login } else { SourcePurpose::Acl };
    let kind = read_type(entry, purpose)?;
    let mut element = Element { kind, values: vec![("type", kind.word().to_owned(), entry.clone())] };
    element.read_rows(entry, &table::rows(purpose, kind));
    match (kind, chain) {
        (SourceType::BuiltIn, Some(chain)) => element.read_users(entry, chain),
        (SourceType::BuiltIn, None) => {}
        (SourceType::File, _) => element.read_file(entry),
        (SourceType::Http, _) => element.read_request(entry, "url"),
        (SourceType::Jwt, _) => element.read_keys(entry),
        // All chains share their SCRAM users, as in EMQX 5.
        (SourceType::Scram, _) => element.set("group", "scram", entry),
        _ => element.read_database(entry, purpose),
    }
    if let Some(chain) = chain {
        element.set("listener", &chain.listener, entry);
    }
    element.warn_of_placeholders(purpose);
    entry.ignore_keys(table::tuning_keys(kind), "the connections to back ends are managed in another way");
    crate::later_keys::judge(entry);
    entry.mark_complete();
    Some(element)
}

/// Returns the source that EMQX 5 has if no layer sets `authorization.sources`.
pub(super) fn usual_file<'a>(origin: &Entry<'a>) -> Element<'a> {
    let mut element = Element { kind: SourceType::File, values: Vec::new() };
    element.set("type", "file", origin);
    element.set("enable", "true", origin);
    element.set_rule_file(USUAL_FILE, origin);
    element
}

fn read_type(entry: &Entry, purpose: SourcePurpose) -> Option<SourceType> {
    let word = |key: &str| entry.get(key).required().text().map(|word| word.replace('-', "_"));
    let name = match purpose {
        SourcePurpose::Acl => word("type"),
        SourcePurpose::Login => word("mechanism").map(|mechanism| match mechanism.as_str() {
            "password_based" | "scram" => format!("{mechanism}:{}", word("backend").unwrap_or_default()),
            "jwt" => mechanism,
            _ => String::new(),
        }),
    };
    let is_named = |kind: &SourceType| name == Some(id_of(purpose, *kind)) && kind.serves(purpose);
    let kind = SourceType::ALL.into_iter().find(is_named);
    match kind {
        Some(_) => {}
        None if name.is_none() => entry.accept(),
        None if entry.get("enable").is("false") => entry.ignore("it is switched off, and has a type that is not available"),
        None if purpose == SourcePurpose::Acl => entry.refuse(
            "this type is not available. Known are file, http, built_in_database, ldap, mysql, postgresql, redis and mongodb",
        ),
        None => entry.refuse(
            "this mechanism or backend is not available. Known are jwt, scram with built_in_database, and password_based with \
             built_in_database, http, ldap, mysql, postgresql, redis and mongodb",
        ),
    }
    kind
}

impl<'a> Element<'a> {
    /// Returns the settings by their keys without the prefix.
    pub fn into_fields(self) -> SourceFields {
        self.values.into_iter().map(|(field, value, _)| (field.to_owned(), value)).collect()
    }

    fn set(&mut self, field: &'static str, value: impl ToString, origin: &Entry<'a>) {
        let value = value.to_string();
        if !value.is_empty() {
            self.values.push((field, value, origin.clone()));
        }
    }

    fn value(&self, field: &str) -> &str {
        self.values.iter().find(|(known, ..)| *known == field).map_or("", |(_, value, _)| value)
    }

    fn read_rows(&mut self, element: &Entry<'a>, rows: &[Row]) {
        for &(key, field, form, default) in rows {
            let entry = element.get(key);
            let value = match form {
                Form::Text => entry.text().map(|text| text.trim().to_owned()),
                Form::Word(words) => entry.word(words).map(str::to_owned),
                Form::Lines => {
                    entry.text().map(|text| text.trim().lines().map(str::trim).collect::<Vec<_>>().join(" "))
                }
                Form::Secret => entry.secret(),
                Form::Flag => entry.flag().map(|flag| flag.to_string()),
                Form::Integer => entry.integer::<u32>().map(|number| number.to_string()),
                Form::Duration => entry.duration().map(|time| {
                    if !time.is_zero() {
                        return units::duration_text(time);
                    }
                    entry.warn(&format!("nothing can answer in no time, so the default of {default} counts"));
                    default.to_owned()
                }),
                Form::Seconds => entry.seconds().map(units::duration_text),
                Form::Object => read_object(&entry).map(object_text),
                Form::Servers => entry.texts().map(|servers| servers.join(",")),
                Form::Query if self.kind == SourceType::Mysql => {
                    entry.text().map(|text| one_line::fold(&text, &["-- ", "#"], true))
                }
                Form::Query => entry.text().map(|text| one_line::fold(&text, &["--"], false)),
            };
            match value {
                Some(value) if !value.is_empty() => self.set(field, value, &entry),
                None if entry.is_set() => {}
                _ if default != "!" => self.set(field, default, &entry),
                _ if self.value("enable") == "false" => {}
                _ => entry.refuse("is missing"),
            }
        }
    }

    fn read_users(&mut self, entry: &Entry<'a>, chain: &Chain) {
        let (hash, file) = (entry.get("password_hash_algorithm"), entry.get("bootstrap_file"));
        self.set("new_passwords", read_hash(&hash), &hash);
        self.set("group", chain.user_group(), entry);
        let usual = (!file.is_set()).then(|| "etc/auth-built-in-db-bootstrap.csv".to_owned());
        self.set("bootstrap_file", file.path().or(usual).unwrap_or_default(), &file);
    }

    fn read_file(&mut self, entry: &Entry<'a>) {
        let (path, rules) = (entry.get("path"), entry.get("rules"));
        match (rules.text(), path.path()) {
            (Some(text), _) => {
                let line = one_line::fold(&text, &["%"], true);
                let fits = line.len() <= RULES_BYTES_MAX && !line.contains("$(") && !line.contains(char::is_control);
                if !fits {
                    rules.warn(
                        "the text is too long for a setting, so the source denies all until the cluster has stored it",
                    );
                }
                self.set("rules", if fits { line.as_str() } else { DENY_ALL }, &rules);
            }
            (None, Some(file)) => self.set_rule_file(&file, &path),
            (None, None) => path.refuse("is missing"),
        }
    }

    fn set_rule_file(&mut self, path: &str, origin: &Entry<'a>) {
        let full = origin.root_dir().join(path);
        match file_in_force(&full) {
            in_force if in_force != full => self.set("file", in_force.display(), origin),
            // The image of EMQX 5 has this file, so an installation need not bring it.
            _ if path == USUAL_FILE && full.symlink_metadata().is_err() => self.set("rules", SHIPPED_RULES, origin),
            _ => self.set("file", path, origin),
        }
    }

    /// Reads the headers and the TLS of the requests to the URL in the setting `url`.
    fn read_request(&mut self, entry: &Entry<'a>, url: &str) {
        let headers = entry.get("headers");
        let lower = read_object(&headers).into_iter().flatten().map(|(name, value)| (name.to_ascii_lowercase(), value));
        self.set("headers", object_text(lower.collect()), &headers);
        let ssl = entry.get("ssl");
        if self.value(url).starts_with("https:") { self.read_tls(&ssl) } else { self.read_unused_tls(&ssl) }
    }

    fn read_keys(&mut self, entry: &Entry<'a>) {
        let (claims, key) = (entry.get("verify_claims"), entry.get("public_key|certificate"));
        let claim = |item: &Entry| Some((item.get("name").required().text()?, item.get("value").required().json()?));
        let wanted = match claims.is_list() {
            true => claims.items().iter().filter_map(claim).collect(),
            false => read_object(&claims).unwrap_or_default(),
        };
        self.set("claims", object_text(wanted), &claims);
        entry.get("algorithm").word(&["hmac-based", "public-key"]);
        if entry.get("use_jwks").flag() == Some(true) {
            self.read_rows(entry, table::JWT_KEY_SET);
            self.read_request(entry, "jwks_url");
            return;
        }
        match key.text() {
            Some(pem) if pem.contains("-----BEGIN") => self.set("public_key", one_line::fold(&pem, &[], false), &key),
            Some(path) => self.set("pubkey", key.expand_path(&path), &key),
            None => self.read_rows(entry, table::JWT_SECRET),
        }
    }

    fn read_ldap_method(&mut self, entry: &Entry<'a>) {
        let method = entry.get("method");
        let kind = method.get("type").word(&["hash", "bind"]);
        if kind.map_or(method.get("bind_password").is_set(), |kind| kind == "bind") {
            self.set("bind_as_user", true, &method);
            self.read_rows(&method, table::LDAP_BIND);
            self.values.retain(|(field, value, _)| *field != "bind_password" || value != table::OWN_PASSWORD);
        } else {
            // Before 5.4 the keys stood in the authenticator itself.
            self.read_rows(if method.is_set() { &method } else { entry }, table::LDAP_HASH);
        }
        method.ignore_keys("bind_password password_attribute", "it belongs to the other method");
    }

    fn read_database(&mut self, entry: &Entry<'a>, purpose: SourcePurpose) {
        if purpose == SourcePurpose::Login && self.kind == SourceType::Ldap {
            self.read_ldap_method(entry);
        } else if purpose == SourcePurpose::Login {
            let hash = entry.get("password_hash_algorithm");
            self.set("password_hash", read_hash(&hash), &hash);
        }
        let (ssl, mode) = (entry.get("ssl"), entry.get("r_mode"));
        if self.kind == SourceType::Mongo && mode.word(&["master", "slave_ok"]) == Some("slave_ok") {
            self.set("prefer_secondary", true, &mode);
        }
        if ssl.get("enable").flag() == Some(true) {
            self.set("ssl", true, &ssl);
            self.read_tls(&ssl);
        } else {
            self.read_unused_tls(&ssl);
        }
    }

    /// Keeps `verify_peer`, so that a tool that reads the source and only switches TLS on does not lose the verification.
    fn read_unused_tls(&mut self, ssl: &Entry<'a>) {
        let verify = ssl.get("verify");
        if verify.is("verify_peer") {
            self.set("ssl.verify", true, &verify);
        }
        ssl.accept();
    }

    fn read_tls(&mut self, ssl: &Entry<'a>) {
        ssl.get("enable").flag();
        let (verify, name) = (ssl.get("verify"), ssl.get("server_name_indication"));
        self.set("ssl.verify", verify.word(&["verify_peer", "verify_none"]) == Some("verify_peer"), &verify);
        self.set("ssl.server_name_indication", name.text().unwrap_or_default(), &name);
        for field in ["ssl.cacertfile", "ssl.certfile", "ssl.keyfile"] {
            let file = ssl.get(field.trim_start_matches("ssl."));
            self.set(field, file.path().unwrap_or_default(), &file);
        }
        let versions = ssl.get("versions");
        if versions.texts().is_some_and(|all| !all.is_empty() && !all.iter().any(|it| it == "tlsv1.2")) {
            versions.refuse("connections to back ends always offer both tlsv1.3 and tlsv1.2");
        }
        for (key, why) in [
            ("password", "the private key for a back end cannot have a password"),
            ("verify_peer_ext_key_usage", "this check is not available for back ends"),
        ] {
            if ssl.get(key).text().is_some_and(|text| !text.is_empty()) {
                ssl.get(key).refuse(why);
            }
        }
        let tuning = "ciphers depth reuse_sessions secure_renegotiate log_level hibernate_after cacerts user_lookup_fun \
                      partial_chain middlebox_comp_mode";
        ssl.ignore_keys(tuning, "connections to back ends use only modern cipher suites, with fixed options");
    }

    fn warn_of_placeholders(&self, purpose: SourcePurpose) {
        use Placeholder::{Access, Action, Mountpoint, Password, ProtoName, Qos, Retain, Topic};
        let has_value = |placeholder| match placeholder {
            Password => purpose == SourcePurpose::Login,
            Topic | Action | Access | Qos | Retain | Mountpoint | ProtoName => purpose == SourcePurpose::Acl,
            _ => true,
        };
        for (field, value, origin) in &self.values {
            // The text of a header may be a secret, so the warning does not quote it.
            let is_template =
                ["url", "headers", "body", "query", "command", "filter", "claims", "base_dn", "search_filter"]
                    .contains(field);
            if is_template && !template::unusable(value, has_value).is_empty() {
                origin.warn("it has a placeholder without a value here, which stays as text");
            }
        }
    }
}

/// Reads an object. A variable or an old dashboard may give it as a text with JSON, or as an empty list.
fn read_object(entry: &Entry) -> Option<Map<String, Json>> {
    let object = match entry.json()? {
        Json::Object(members) => Some(members),
        Json::String(text) if text.is_empty() => Some(Map::new()),
        Json::String(text) => serde_json::from_str(&text).ok(),
        Json::Array(items) if items.is_empty() => Some(Map::new()),
        _ => None,
    };
    if object.is_none() {
        entry.refuse("must be an object");
    }
    object
}

fn object_text(members: Map<String, Json>) -> String {
    if members.is_empty() { String::new() } else { Json::Object(members).to_string() }
}

fn read_hash(entry: &Entry) -> HashScheme {
    let names = ["plain", "md5", "sha", "sha256", "sha512", "bcrypt", "pbkdf2"];
    let name = if entry.is_set() { entry.get("name").required().word(&names) } else { None };
    let scheme = match name {
        Some("bcrypt") => {
            let cost = entry.get("salt_rounds").integer::<u32>().map_or(10, |cost| cost.clamp(5, 10));
            HashScheme::Bcrypt { has_salt: false, cost }
        }
        Some("pbkdf2") => {
            let mac = entry.get("mac_fun").required().parse("a function such as sha256", Mac::parse);
            let mac = mac.unwrap_or(Mac::Sha256);
            let rounds = entry.get("iterations").required().integer().unwrap_or(1);
            HashScheme::Pbkdf2 { mac, rounds, key_bytes: entry.get("dk_length").integer().unwrap_or(mac.key_bytes()) }
        }
        digest => {
            let position = match entry.get("salt_position").word(&["prefix", "suffix", "disable"]) {
                Some("suffix") => SaltPosition::After,
                Some("disable") => SaltPosition::None,
                _ => SaltPosition::Before,
            };
            HashScheme::Digest(digest.and_then(DigestAlgorithm::parse).unwrap_or(DigestAlgorithm::Sha256), position)
        }
    };
    entry.ignore_keys("salt_rounds salt_position", "this hash has no such parameter");
    scheme
}
