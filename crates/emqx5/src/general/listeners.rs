//! `listeners`. Their logins and mount points have translators of their own.

use config::{Protocol, Settings};
use serde_json::{Value, json};

use super::{tls, zones};
use crate::entry::Entry;
use crate::keys::{self, Form, Key, UNLIMITED_CONNECTIONS, key};
use crate::translation::{DEFAULT_ZONE, Listener, Translation, key_word};

pub(super) const CERTIFICATE_PARTS: &[&str] = &["disabled", "cn", "dn", "crt", "pem", "md5"];
const PORTS: [(Protocol, u16); 5] = [
    (Protocol::Tcp, 1883),
    (Protocol::Ssl, 8883),
    (Protocol::Ws, 8083),
    (Protocol::Wss, 8084),
    (Protocol::Quic, 14567),
];
const SHIPPED: &str = "default";
/// No header has this name. An empty value would bring back our default, and with it a header that clients can forge.
const NO_HEADER: &str = "(none)";

const ALL: &[Key] = &[
    key("max_connections", "max_connections", Form::Integer)
        .or("infinity", UNLIMITED_CONNECTIONS)
        .default(UNLIMITED_CONNECTIONS),
    key("max_conn_rate", "max_conn_rate", Form::PerSecond).or("infinity", "0").default("0"),
    key("bytes_rate", "rate_limit", Form::Rate).or("infinity", ""),
];
const MESSAGES: &[Key] = &[key("messages_rate", "rate_limit.conn_messages_in", Form::Rate)];
const STREAM: &[Key] = &[
    key("proxy_protocol", "proxy_protocol", Form::Flag).default("off"),
    key("proxy_protocol_timeout", "proxy_protocol_timeout", Form::Duration),
    key("tcp_options.backlog", "backlog", Form::Integer),
    key("tcp_options.send_timeout", "send_timeout", Form::Duration),
    key("tcp_options.send_timeout_close", "send_timeout_close", Form::Flag),
    key("tcp_options.recbuf", "recbuf", Form::Bytes),
    key("tcp_options.sndbuf", "sndbuf", Form::Bytes),
    key("tcp_options.nodelay", "nodelay", Form::Boolean).default("true"),
];
const WEBSOCKET: &[Key] = &[
    key("mqtt_path", "mqtt_path", Form::Text),
    key("max_frame_size", "max_frame_size", Form::Integer).or("infinity", ""),
    key("fail_if_no_subprotocol", "fail_if_no_subprotocol", Form::Boolean),
    key("supported_subprotocols", "supported_subprotocols", Form::Words),
    key("check_origin_enable", "check_origin_enable", Form::Boolean),
    key("allow_origin_absence", "allow_origin_absence", Form::Boolean),
    key("check_origins", "check_origins", Form::List).default("http://localhost:18083,http://127.0.0.1:18083"),
    key("proxy_address_header", "proxy_address_header", Form::Text).or("", NO_HEADER),
    key("proxy_port_header", "proxy_port_header", Form::Text).or("", NO_HEADER),
    key("compress", "compress", Form::Boolean),
    key("deflate_opts.level", "deflate_opts.level", Form::Text),
    key("deflate_opts.mem_level", "deflate_opts.mem_level", Form::Integer),
    key("deflate_opts.strategy", "deflate_opts.strategy", Form::Text),
    key("deflate_opts.server_context_takeover", "deflate_opts.server_context_takeover", Form::Text),
    key("deflate_opts.client_context_takeover", "deflate_opts.client_context_takeover", Form::Text),
    key("deflate_opts.server_max_window_bits", "deflate_opts.server_max_window_bits", Form::Integer),
    key("deflate_opts.client_max_window_bits", "deflate_opts.client_max_window_bits", Form::Integer),
];

pub(super) fn translate<'a>(root: &Entry<'a>, out: &mut Translation) -> Vec<Listener<'a>> {
    let mut all = Vec::new();
    for (protocol, port) in PORTS {
        let of_kind = root.get("listeners").get(protocol.as_str());
        let mut sections = of_kind.members();
        if protocol != Protocol::Quic && !of_kind.get(SHIPPED).is_set() {
            sections.insert(0, (SHIPPED, of_kind.get(SHIPPED)));
        }
        for (name, section) in sections.into_iter().filter(|(_, section)| is_on(section)) {
            let kind = protocol.as_str();
            let key = format!("listener.{kind}.{}", key_word(name));
            let bind = section.get("bind");
            out.set(&key, keys::read_address(&bind).unwrap_or_else(|| format!("0.0.0.0:{port}")), &bind);
            let listener = Listener { id: format!("{kind}:{name}"), key, section, is_gateway: false };
            translate_listener(root, &listener, protocol, out);
            all.push(listener);
        }
    }
    all
}

/// Returns whether a listener or a gateway is on, and takes all its keys if it is not.
pub(super) fn is_on(section: &Entry) -> bool {
    if section.is_set() && !section.is_object() {
        // Any other value stays over. The look for a key shows that it stands in the place of a section.
        section.get("enable");
        section.is("marked_for_deletion");
        return false;
    }
    let is_off = section.get("enable|enabled").flag() == Some(false);
    if is_off {
        section.accept();
    }
    !is_off
}

fn translate_listener(root: &Entry, listener: &Listener, protocol: Protocol, out: &mut Translation) {
    let (section, prefix) = (&listener.section, format!("{}.", listener.key));
    keys::apply(ALL, section, &prefix, out);
    let zone = section.get("zone").text().unwrap_or_else(|| DEFAULT_ZONE.to_owned());
    let word = zones::add_zone(&zone, out);
    out.set(format!("{prefix}zone"), word, &section.get("zone"));
    let messages = section.get("messages_rate");
    if messages.is_set() && !messages.is("infinity") {
        let own = out.own_zone(listener);
        keys::apply(MESSAGES, section, &format!("{own}."), out);
    }
    let rules = section.get("access_rules");
    for (number, rule) in (1..).zip(rules.texts().unwrap_or_default()) {
        out.set(format!("{prefix}access.{number}"), rule, &rules);
    }
    section.get("acceptors").ignore("each shard accepts clients");
    section.get("parse_unit").ignore("packets are parsed as they arrive");
    section.get("limiter").ignore("max_conn_rate, messages_rate and bytes_rate set the limits");
    if protocol != Protocol::Quic {
        keys::apply(STREAM, section, &prefix, out);
        section
            .get("tcp_options")
            .ignore("idle connections hold no buffer, and the keep-alive of MQTT finds dead ones");
    }
    if matches!(protocol, Protocol::Ws | Protocol::Wss) {
        let websocket = section.get("websocket");
        keys::apply(WEBSOCKET, &websocket, &prefix, out);
        websocket.ignore_keys("mqtt_piggyback idle_timeout validate_utf8", "the rules of MQTT hold for WebSocket too");
    }
    let has_tls = !matches!(protocol, Protocol::Tcp | Protocol::Ws);
    if has_tls {
        tls::translate(section, protocol, &prefix, out);
    }
    if protocol == Protocol::Quic {
        let is_of_others = |word: &str| ["ssl_options", "authentication", "enable_authn", "mountpoint"].contains(&word);
        let tuning = section.members().into_iter().filter(|(word, _)| !is_of_others(word));
        tuning.for_each(|(_, entry)| entry.ignore("QUIC has fixed limits here"));
    }
    let has_proxy = out.value(&format!("{prefix}proxy_protocol")) == Some("on");
    let of_zone = root.get("zones").members().into_iter().find(|(name, _)| *name == zone).map(|(_, entry)| entry);
    for word in ["peer_cert_as_username", "peer_cert_as_clientid"].into_iter().filter(|_| has_tls || has_proxy) {
        let entry = of_zone
            .iter()
            .map(|zone| zone.get("mqtt").get(word))
            .find(Entry::is_set)
            .unwrap_or_else(|| root.get("mqtt").get(word));
        match entry.word(CERTIFICATE_PARTS) {
            None | Some("disabled") => {}
            Some(part) if has_tls || part == "cn" => out.set(format!("{prefix}{word}"), part, &entry),
            Some(_) => entry.refuse(format!("behind the PROXY protocol of {} only cn is known", listener.id)),
        }
    }
}

pub(super) fn show(settings: &Settings) -> Value {
    let mut all = json!({});
    for (protocol, _) in PORTS.iter().filter(|(protocol, _)| *protocol != Protocol::Quic) {
        all[protocol.as_str()][SHIPPED] = json!({"enable": false});
    }
    for listener in &settings.listeners {
        let prefix = format!("listener.{}.{}.", listener.protocol.as_str(), listener.name);
        let mut one = keys::show(ALL, settings, &prefix);
        let rules = (1..).map_while(|number| settings.effective_value(&format!("{prefix}access.{number}")));
        keys::extend(
            &mut one,
            json!({
                "enable": true,
                "bind": listener.address.to_string(),
                "zone": listener.zone.name,
                "mountpoint": listener.zone.mountpoint.as_deref().unwrap_or_default(),
                "access_rules": rules.collect::<Vec<_>>(),
            }),
        );
        if listener.protocol != Protocol::Quic {
            keys::extend(&mut one, keys::show(STREAM, settings, &prefix));
        }
        if listener.zone.name == format!("{}_{}", listener.protocol.as_str(), listener.name) {
            keys::extend(&mut one, keys::show(MESSAGES, settings, &format!("zone.{}.", listener.zone.name)));
        }
        let word = settings.effective_value(&format!("{prefix}enable_authn")).unwrap_or("true");
        one["enable_authn"] = word.parse::<bool>().map_or_else(|_| word.into(), Value::from);
        if listener.websocket.is_some() {
            one["websocket"] = keys::show(WEBSOCKET, settings, &prefix);
        }
        if listener.tls.is_some() {
            one["ssl_options"] = tls::show(settings, &prefix);
        }
        let chain = crate::access::chain_document(settings, &listener.full_name());
        if !chain.is_empty() {
            one["authentication"] = chain.into();
        }
        all[listener.protocol.as_str()][&listener.name] = one;
    }
    all
}
