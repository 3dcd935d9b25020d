//! Named sources and the settings of the ACL in the form of EMQX 5. Secrets are masked.

use auth::masking::{SourceFields, mask};
use config::{HashScheme, NamedSource, SaltPosition, Settings, SourcePurpose, SourceType, UserHash};
use serde_json::{Value as Json, json};

use super::Chain;
use super::table::{self, Form, Row};

/// Returns an object with `authentication` and `authorization`.
pub fn to_document(settings: &Settings) -> Json {
    let mut authorization = settings_document(settings);
    authorization["sources"] = settings.back_ends.named_for(SourcePurpose::Acl).map(source_document).collect();
    json!({"authentication": chain_document(settings, "mqtt"), "authorization": authorization})
}

/// Returns the authenticators of a listener such as `mqtt:tcp:default`, or of a protocol such as `stomp`.
pub fn chain_document(settings: &Settings, listener: &str) -> Vec<Json> {
    Chain { listener: listener.to_owned() }.sources(settings).into_iter().map(source_document).collect()
}

/// Returns `no_match`, `deny_action` and `cache`.
pub fn settings_document(settings: &Settings) -> Json {
    let value = |key: &str| settings.effective_value(key).unwrap_or_default();
    let excludes = value("acl_cache_excludes").split(',').map(str::trim).filter(|it| !["", "none"].contains(it));
    json!({
        "cache": {
            "enable": value("enable_acl_cache") == "on",
            "excludes": excludes.collect::<Vec<_>>(),
            "max_size": value("acl_cache_max_size").parse::<u64>().ok(),
            "ttl": value("acl_cache_ttl"),
        },
        // EMQX 5 has no word for `auto`.
        "deny_action": if value("acl_deny_action") == "disconnect" { "disconnect" } else { "ignore" },
        "no_match": if value("acl_nomatch") == "allow" { "allow" } else { "deny" },
    })
}

/// Returns an authenticator without its id, or an ACL source.
pub fn source_document(source: &NamedSource) -> Json {
    let (purpose, kind) = (source.purpose, source.kind);
    let defaults = kind.fields(purpose).into_iter().filter_map(|it| Some((it.name.to_owned(), it.default?.to_owned())));
    let masked = source.fields().into_iter().map(|(field, value)| (field.clone(), mask(&field, &value)));
    let fields: SourceFields = defaults.filter(|(field, _)| field != "ssl.verify").chain(masked).collect();
    let text = |field: &str| fields.get(field).map_or("", String::as_str);
    let mut document = match (purpose, kind) {
        (SourcePurpose::Acl, _) => json!({"type": table::back_end_word(kind)}),
        (_, SourceType::Jwt) => json!({"mechanism": "jwt"}),
        _ => json!({"mechanism": table::mechanism_word(kind), "backend": table::back_end_word(kind)}),
    };
    write_rows(&mut document, &fields, &table::rows(purpose, kind));
    match (kind, &source.built_in) {
        (SourceType::BuiltIn, Some(users)) if purpose == SourcePurpose::Login => {
            document["password_hash_algorithm"] = match users.new_passwords {
                UserHash::Scheme(scheme) => hash_document(scheme, true),
                UserHash::Sha256 => json!({"name": "sha256", "salt_position": "prefix"}),
                UserHash::Argon2id => json!({"name": "argon2id"}),
            };
            document["bootstrap_file"] = path_text(text("bootstrap_file"));
            document["bootstrap_type"] = if text("bootstrap_type") == "hash" { "hash" } else { "plain" }.into();
        }
        (SourceType::BuiltIn | SourceType::Scram, _) => {}
        (SourceType::File, _) if fields.contains_key("file") => document["path"] = path_text(text("file")),
        (SourceType::File, _) => document["rules"] = text("rules").replace("}. {", "}.\n{").into(),
        (SourceType::Http, _) => {
            let mut headers = json!({"accept": "application/json", "cache-control": "no-cache"});
            if text("method") == "post" {
                headers["content-type"] = "application/json".into();
            }
            for (name, value) in object(text("headers")).as_object().into_iter().flatten() {
                headers[name.to_ascii_lowercase()] = value.clone();
            }
            document["headers"] = headers;
            document["enable_pipelining"] = 100.into();
            document["ssl"] = tls_document(&fields, text("url").starts_with("https:"));
        }
        (SourceType::Jwt, _) => write_keys(&mut document, &fields),
        _ => {
            if let Ok(scheme) = HashScheme::parse(text("password_hash")) {
                document["password_hash_algorithm"] = hash_document(scheme, false);
            }
            if kind == SourceType::Ldap && purpose == SourcePurpose::Login {
                let (mut method, rows) = match text("bind_as_user") {
                    "true" => (json!({"type": "bind", "bind_password": table::OWN_PASSWORD}), table::LDAP_BIND),
                    _ => (json!({"type": "hash"}), table::LDAP_HASH),
                };
                write_rows(&mut method, &fields, rows);
                document["method"] = method;
            }
            if text("topology") == "rs" {
                document["r_mode"] = if text("prefer_secondary") == "true" { "slave_ok" } else { "master" }.into();
            }
            document["ssl"] = tls_document(&fields, text("ssl") == "true");
        }
    }
    document
}

fn write_rows(document: &mut Json, fields: &SourceFields, rows: &[Row]) {
    for &(keys, field, form, default) in rows {
        let has_several = fields.get("topology").is_some_and(|topology| topology != "single");
        let key = if form == Form::Servers && has_several { "servers" } else { keys.split('|').next().unwrap_or(keys) };
        let text = fields.get(field).map_or(default.trim_start_matches('!'), String::as_str);
        document[key] = match form {
            Form::Object => object(text),
            _ if text.is_empty() => continue,
            Form::Flag => (text == "true").into(),
            Form::Integer => text.parse::<u64>().unwrap_or_default().into(),
            Form::Seconds => config::value::duration(text).unwrap_or_default().as_secs().into(),
            _ => text.into(),
        };
    }
}

fn write_keys(document: &mut Json, fields: &SourceFields) {
    let text = |field: &str| fields.get(field).map_or("", String::as_str);
    document["verify_claims"] = object(text("claims"));
    document["use_jwks"] = fields.contains_key("jwks_url").into();
    if fields.contains_key("jwks_url") {
        write_rows(document, fields, table::JWT_KEY_SET);
        document["headers"] = object(text("headers"));
        document["ssl"] = tls_document(fields, text("jwks_url").starts_with("https:"));
    } else if let Some(key) = fields.get("public_key").or(fields.get("pubkey")) {
        document["algorithm"] = "public-key".into();
        document["public_key"] = path_text(key);
    } else {
        document["algorithm"] = "hmac-based".into();
        write_rows(document, fields, table::JWT_SECRET);
    }
}

fn object(text: &str) -> Json {
    serde_json::from_str(text).ok().filter(Json::is_object).unwrap_or_else(|| json!({}))
}

fn path_text(path: &str) -> Json {
    path.strip_prefix("etc/").map_or_else(|| path.to_owned(), |rest| format!("${{EMQX_ETC_DIR}}/{rest}")).into()
}

fn tls_document(fields: &SourceFields, is_on: bool) -> Json {
    let verifies = fields.get("ssl.verify").map_or(is_on, |flag| flag == "true");
    let mut ssl = json!({"enable": is_on, "verify": if verifies { "verify_peer" } else { "verify_none" }});
    for key in ["cacertfile", "certfile", "keyfile", "server_name_indication"] {
        if let Some(value) = fields.get(&format!("ssl.{key}")) {
            ssl[key] = path_text(value);
        }
    }
    ssl
}

fn hash_document(scheme: HashScheme, makes_hashes: bool) -> Json {
    match scheme {
        HashScheme::Digest(digest, position) => {
            let position = match position {
                SaltPosition::None => "disable",
                SaltPosition::Before => "prefix",
                SaltPosition::After => "suffix",
            };
            json!({"name": digest.as_str(), "salt_position": position})
        }
        HashScheme::Bcrypt { cost, .. } if makes_hashes => json!({"name": "bcrypt", "salt_rounds": cost}),
        HashScheme::Bcrypt { .. } => json!({"name": "bcrypt"}),
        HashScheme::Pbkdf2 { mac, rounds, key_bytes } => {
            json!({"name": "pbkdf2", "mac_fun": mac.as_str(), "iterations": rounds, "dk_length": key_bytes})
        }
    }
}
