//! `authentication` and `authorization` of EMQX 5 as named sources (decisions/access.md#named-sources-and-dialects), and the way back.

mod document;
mod element;
mod one_line;
mod table;
#[cfg(test)]
mod tests;

use config::{BuiltInSource, NamedSource, Settings, SourcePurpose, SourceType};
use serde_json::Value as Json;

pub use self::document::{chain_document, settings_document, source_document, to_document};
pub(crate) use self::element::SHIPPED_RULES;
pub use self::element::{DENY_ALL, Element, read_element};
use crate::entry::Entry;
use crate::translation::{Listener, Translation};
use crate::units;

/// The distance between the positions of a list, which leaves room for sources that are moved between them.
const POSITION_STEP: usize = 100;

/// One chain of authenticators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chain {
    /// The setting `listener` of its sources.
    pub listener: String,
}

impl Chain {
    /// The chain of all MQTT listeners that have none of their own.
    pub fn global() -> Chain {
        Chain { listener: "mqtt".to_owned() }
    }

    /// Returns the chain of a name such as `mqtt:global`, `stomp:global` or `tcp:default`.
    pub fn named(name: &str) -> Chain {
        let protocol = name.strip_suffix(":global").filter(|it| !["tcp", "ssl", "ws", "wss", "quic"].contains(it));
        Chain { listener: protocol.map_or_else(|| format!("mqtt:{name}"), |protocol| protocol.replace('-', "")) }
    }

    /// Returns its sources in their order, also those that are switched off.
    pub fn sources<'a>(&self, settings: &'a Settings) -> Vec<&'a NamedSource> {
        let is_own = |it: &&NamedSource| it.listener == self.listener || (it.listener.is_empty() && self.is_global());
        settings.back_ends.named_for(SourcePurpose::Login).filter(is_own).collect()
    }

    /// Returns the name for a source of this type. It is the same in files, backups and requests, so that these merge by id.
    pub fn source_name(&self, kind: SourceType) -> String {
        if self.is_global() {
            return kind.word().to_owned();
        }
        let own = self.listener.trim_start_matches("mqtt:");
        format!("{}_{}", own.replace(|it: char| !it.is_ascii_alphanumeric() && it != '-', "_"), kind.word())
    }

    /// Returns the group of its built-in users.
    fn user_group(&self) -> String {
        match self.listener.strip_prefix("mqtt:") {
            _ if self.is_global() => String::new(),
            Some(id) => id.to_owned(),
            None => format!("{}:global", self.listener.replace("mqttsn", "mqtt-sn")),
        }
    }

    fn is_global(&self) -> bool {
        self.listener == "mqtt"
    }
}

/// Returns the id of an authenticator, such as `password_based:http`, or the type of an ACL source.
pub fn id_of(purpose: SourcePurpose, kind: SourceType) -> String {
    let back_end = table::back_end_word(kind);
    match (purpose, kind) {
        (SourcePurpose::Acl, _) | (_, SourceType::Jwt) => back_end.to_owned(),
        _ => format!("{}:{back_end}", table::mechanism_word(kind)),
    }
}

/// Returns the settings of the built-in users of a chain such as `mqtt:global` or `tcp:default`.
pub fn built_in_users<'a>(settings: &'a Settings, chain: &str) -> Option<&'a BuiltInSource> {
    Chain::named(chain)
        .sources(settings)
        .into_iter()
        .find_map(|source| source.built_in.as_ref().filter(|it| it.scram.is_none()))
}

/// Returns the text of the ACL file, if a configuration has it in place of the path, as that of a backup does.
pub fn inline_acl_rules(document: &Json) -> Option<&str> {
    let sources = document["authorization"]["sources"].as_array()?;
    sources.iter().find(|source| source["type"] == "file")?["rules"].as_str()
}

/// Translates the chains, the ACL sources and their settings.
pub fn translate(root: &Entry, listeners: &[Listener], out: &mut Translation) {
    // Unknown clients are refused while a listener has a source, so these two only mean that an empty chain admits everybody.
    out.set_default("allow_anonymous", "true");
    out.set_default("auth.on_error", "ignore");
    for name in ["emqx_auth_mnesia", auth::FILE_MODULE] {
        out.switch(name, false, &root.get("authentication.none"));
    }
    translate_list(&root.get("authentication"), Some(&Chain::global()), out);
    for listener in listeners {
        let own = if listener.is_gateway { listener.id.clone() } else { format!("mqtt:{}", listener.id) };
        translate_list(&listener.section.get("authentication"), Some(&Chain { listener: own }), out);
        if listener.is_gateway {
            check_gateway_listeners(&listener.section.get("listeners"));
            continue;
        }
        let entry = listener.section.get("enable_authn");
        if let Some(word) = entry.word(&["true", "false", "quick_deny_anonymous"]) {
            out.set(format!("{}.enable_authn", listener.key), word, &entry);
        }
    }
    let authorization = root.get("authorization");
    translate_settings(&authorization, out);
    match authorization.get("sources") {
        sources if sources.is_set() => translate_list(&sources, None, out),
        unset => set_source(&element::usual_file(&unset), "acl.source.file", POSITION_STEP, &unset, out),
    }
    authorization.mark_complete();
}

/// Translates `no_match`, `deny_action` and `cache`.
pub fn translate_settings(authorization: &Entry, out: &mut Translation) {
    let mut set = |key: &str, path: &str, default: &str, read: &dyn Fn(&Entry) -> Option<String>| {
        let entry = authorization.get(path);
        out.set_overridable(key, read(&entry).unwrap_or_else(|| default.to_owned()), &entry);
    };
    set("acl_nomatch", "no_match", "allow", &|it| it.word(&["allow", "deny"]).map(str::to_owned));
    set("acl_deny_action", "deny_action", "ignore", &|it| it.word(&["ignore", "disconnect"]).map(str::to_owned));
    set("enable_acl_cache", "cache.enable", "on", &|it| it.flag().map(|on| if on { "on" } else { "off" }.to_owned()));
    set("acl_cache_max_size", "cache.max_size", "32", &|it| it.integer::<u32>().map(|count| count.to_string()));
    set("acl_cache_ttl", "cache.ttl", "1m", &|it| it.duration().map(units::duration_text));
    set("acl_cache_excludes", "cache.excludes", "none", &|it| Some(it.texts()?.join(",")).filter(|it| !it.is_empty()));
}

/// Translates the authenticators of a chain, or without a chain the ACL sources.
fn translate_list(list: &Entry, chain: Option<&Chain>, out: &mut Translation) {
    let mut seen = Vec::new();
    for (number, entry) in list.items().iter().enumerate() {
        let Some(element) = read_element(entry, chain) else { continue };
        if seen.contains(&element.kind) {
            entry.refuse("the list has an element of this type already");
            continue;
        }
        seen.push(element.kind);
        let key = match chain {
            Some(chain) => SourcePurpose::Login.key_of(&chain.source_name(element.kind)),
            None => SourcePurpose::Acl.key_of(element.kind.word()),
        };
        set_source(&element, &key, (number + 1) * POSITION_STEP, entry, out);
    }
}

/// Sets the keys of a source. A change by the API wins over variables too, as it does in EMQX 5.
fn set_source(element: &Element, key: &str, position: usize, entry: &Entry, out: &mut Translation) {
    out.set_overridable(format!("{key}.position"), position, entry);
    for (field, value, origin) in &element.values {
        out.set_overridable(format!("{key}.{field}"), value, origin);
    }
}

/// A gateway has one chain for all its listeners.
fn check_gateway_listeners(listeners: &Entry) {
    for (_, listener) in listeners.members().iter().flat_map(|(_, kind)| kind.members()) {
        if !listener.is_object() {
            continue;
        }
        let chain = listener.get("authentication");
        if !chain.items().is_empty() {
            chain.refuse("the listener of a gateway cannot have its own; move it to the gateway");
        }
        if !listener.get("enable_authn").is("true") {
            listener.get("enable_authn").ignore("all listeners of a gateway use its authentication");
        }
    }
}
