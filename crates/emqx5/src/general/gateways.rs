//! `gateway`. Our gateways have fewer listeners and options. A listener that does not fit stays closed, so it admits nobody.

use config::{Protocol, Settings};
use serde_json::{Value, json};

use super::listeners::is_on;
use super::tls;
use crate::entry::Entry;
use crate::keys::{self, Form, Key, UNLIMITED_CONNECTIONS, key};
use crate::translation::{Listener, Translation};
use crate::{access, attributes};

struct Gateway {
    /// The word below `gateway`.
    name: &'static str,
    plugin: &'static str,
    /// The first words of our keys.
    key: &'static str,
    keys: &'static [Key],
    without_effect: &'static str,
}

const GATEWAYS: [Gateway; 4] = [
    Gateway {
        name: "stomp",
        plugin: "emqx_stomp",
        key: "stomp",
        keys: &[
            key("frame.max_headers", "frame.max_headers", Form::Integer),
            key("frame.max_headers_length", "frame.max_header_length", Form::Integer),
            key("frame.max_body_length", "frame.max_body_length", Form::Integer).default("65536"),
        ],
        without_effect: "",
    },
    Gateway {
        name: "mqttsn",
        plugin: "emqx_sn",
        key: "mqtt.sn",
        keys: &[
            key("gateway_id", "gateway_id", Form::Integer),
            key("enable_qos3", "enable_qos3", Form::Flag).default("on"),
            key("subs_resume", "subs_resume", Form::Boolean),
            key("idle_timeout", "idle_timeout", Form::Duration),
            key("clientinfo_override.username", "username", Form::Text),
            key("clientinfo_override.password", "password", Form::Secret),
        ],
        without_effect: "broadcast",
    },
    Gateway {
        name: "coap",
        plugin: "emqx_coap",
        key: "coap",
        keys: &[],
        without_effect: "heartbeat connection_required notify_type subscribe_qos publish_qos",
    },
    Gateway {
        name: "lwm2m",
        plugin: "emqx_lwm2m",
        key: "lwm2m",
        keys: &[
            key("xml_dir", "xml_dir", Form::Path),
            key("lifetime_min", "lifetime_min", Form::Duration).default("15s"),
            key("lifetime_max", "lifetime_max", Form::Duration).default("1d"),
            key("auto_observe", "auto_observe", Form::List),
            key("update_msg_publish_condition", "update_msg_publish_condition", Form::Text),
            key("translators.command.topic", "topics.command", Form::Text).default("dn/#"),
            key("translators.response.topic", "topics.response", Form::Text).default("up/resp"),
            key("translators.notify.topic", "topics.notify", Form::Text).default("up/notify"),
            key("translators.register.topic", "topics.register", Form::Text).default("up/resp"),
            key("translators.update.topic", "topics.update", Form::Text).default("up/resp"),
        ],
        without_effect: "translators",
    },
];
const NO_SETTING: &str = "this gateway has no such setting";

pub(super) fn translate<'a>(section: &Entry<'a>, out: &mut Translation) -> Vec<Listener<'a>> {
    // A gateway with a section has only the logins of that section, as in EMQX 5. Others must not open the node when they are loaded.
    let unnamed: Vec<_> = GATEWAYS.iter().map(|it| it.name).filter(|name| !section.get(name).is_set()).collect();
    out.set_default("auth_gateways", unnamed.join(", "));
    let mut all = Vec::new();
    for (name, section) in section.members() {
        let gateway = GATEWAYS.iter().find(|gateway| gateway.name == name);
        if !is_on(&section) {
            gateway.into_iter().for_each(|gateway| prepare_for_loading(gateway, &section, out));
            continue;
        }
        let Some(gateway) = gateway.filter(|gateway| translate_listeners(gateway, &section, out)) else {
            section.warn("this gateway stays off: it does not exist here, or none of its listeners can be opened");
            section.accept();
            gateway.into_iter().filter(|_| has_login(&section)).for_each(|gateway| keep_closed(gateway, &section, out));
            continue;
        };
        out.switch(gateway.plugin, true, &section);
        all.push(translate_gateway(gateway, &section, out));
    }
    all
}

fn translate_gateway<'a>(gateway: &Gateway, section: &Entry<'a>, out: &mut Translation) -> Listener<'a> {
    keys::apply(gateway.keys, section, &format!("{}.", gateway.key), out);
    translate_protocol(gateway.name, section, out);
    section.ignore_keys(gateway.without_effect, NO_SETTING);
    section.ignore_keys("enable_stats idle_timeout clientinfo_override", NO_SETTING);
    let (id, key) = (gateway.name.to_owned(), gateway.key.to_owned());
    let listener = Listener { id, key, section: section.clone(), is_gateway: true };
    out.own_zone(&listener);
    listener
}

/// Translates a gateway that is off, as an operator may load it later. Its problems do not stop the start, but keep all clients out.
fn prepare_for_loading(gateway: &Gateway, section: &Entry, out: &mut Translation) {
    if !section.is_object() {
        return;
    }
    let mut trial = out.clone();
    let fits = section.try_quietly(|| {
        translate_listeners(gateway, section, &mut trial);
        let listener = translate_gateway(gateway, section, &mut trial);
        attributes::translate_mountpoints(&[listener], &mut trial);
    });
    if fits {
        *out = trial;
    }
    if !fits || has_login(section) {
        keep_closed(gateway, section, out);
    }
}

/// Returns whether the gateway or one of its listeners has an authenticator.
fn has_login(section: &Entry) -> bool {
    let mut has_own = false;
    section.try_quietly(|| {
        let mut listeners = section.get("listeners").members().into_iter().flat_map(|(_, kind)| kind.members());
        has_own = listeners.any(|(_, listener)| listener.get("authentication").is_set());
    });
    has_own || section.get("authentication").is_set()
}

/// The authenticator of a gateway that stays off is not translated. An operator who loads that gateway must not open it to all.
fn keep_closed(gateway: &Gateway, section: &Entry, out: &mut Translation) {
    let (id, key) = (gateway.name.to_owned(), gateway.key.to_owned());
    let zone = out.own_zone(&Listener { id, key, section: section.clone(), is_gateway: true });
    out.set_default(format!("{zone}.allow_anonymous"), "false");
}

fn translate_protocol(name: &str, section: &Entry, out: &mut Translation) {
    match name {
        "stomp" => {}
        "coap" => section.warn("devices call /mqtt/TOPIC?c=ID&u=USER&p=PASSWORD here, and not /ps/TOPIC"),
        "mqttsn" => {
            for element in section.get("predefined").items() {
                let (id, topic) =
                    (element.get("id").required().integer::<u16>(), element.get("topic").required().text());
                if let Some((id, topic)) = id.zip(topic) {
                    out.set(format!("mqtt.sn.predefined.topic.{id}"), topic, &element);
                }
            }
        }
        _ => {
            let (window, mount) = (section.get("qmode_time_window"), section.get("mountpoint"));
            out.set("lwm2m.qmode_time_window", window.seconds().map_or(22, |time| time.as_secs()), &window);
            let text = mount.text().unwrap_or_else(|| "lwm2m/${endpoint_name}/".to_owned());
            let text = text.replace("${endpoint_name}", "%e").replace("${clientid}", "%e");
            if text.contains("${") {
                mount.refuse("only ${endpoint_name} and ${clientid} are put in here");
            }
            out.set("lwm2m.mountpoint", text, &mount);
        }
    }
}

/// Translates the listeners that fit, and returns whether there is one.
fn translate_listeners(gateway: &Gateway, section: &Entry, out: &mut Translation) -> bool {
    let (word, mut opened) = (gateway.key, Vec::<String>::new());
    let mut kinds = section.get("listeners").members();
    // STOMP has one listener for TCP or TLS, and needs it beside WebSocket.
    kinds.sort_by_key(|(kind, _)| ["ssl", "ws", "wss"].iter().position(|it| it == kind));
    let (mut has_tls, mut names) = (false, Vec::new());
    for (kind, (name, listener)) in
        kinds.iter().flat_map(|(kind, it)| it.members().into_iter().map(move |it| (*kind, it)))
    {
        if !is_on(&listener) {
            continue;
        }
        let key = match (gateway.name, kind) {
            ("stomp", "tcp" | "ssl") => Some("stomp.listener".to_owned()),
            ("stomp", "ws" | "wss") if !opened.is_empty() => Some("stomp.websocket".to_owned()),
            ("mqttsn", "udp") => Some("mqtt.sn.port".to_owned()),
            ("coap" | "lwm2m", "udp" | "dtls") => {
                (1..).map(|number| format!("{word}.bind.{kind}.{number}")).find(|key| !opened.contains(key))
            }
            _ => None,
        };
        // All listeners of a gateway share their settings of TLS.
        let is_secure = ["ssl", "wss", "dtls"].contains(&kind);
        let Some(key) = key.filter(|key| !(opened.contains(key) || (is_secure && has_tls))) else {
            listener.warn("this listener stays closed: the gateway has no further one of its kind here");
            listener.accept();
            continue;
        };
        let bind = listener.get("bind");
        out.set(&key, keys::read_address(bind.required()).unwrap_or_default(), &bind);
        if is_secure {
            has_tls = true;
            translate_tls(&listener, word, &key, out);
        }
        translate_options(&listener, word, opened.is_empty(), out);
        opened.push(key);
        names.push(format!("{kind}:{name}"));
    }
    if !names.is_empty() {
        out.set(format!("{word}.listener_names"), names.join(","), section);
    }
    !opened.is_empty()
}

fn translate_tls(listener: &Entry, word: &str, key: &str, out: &mut Translation) {
    let options = listener.get("ssl_options|dtls_options");
    let prefix = if word == "stomp" { "stomp.listener.".to_owned() } else { format!("{word}.dtls.") };
    if word == "stomp" {
        out.set(format!("{key}.ssl"), "on", listener);
        keys::apply(tls::VERSIONS, &options, &prefix, out);
    }
    tls::translate_basic(&options, &prefix, out);
    tls::translate_ciphers(&options.get("ciphers"), &prefix, out);
    tls::refuse_checks(&options, &prefix, out);
    tls::refuse_unusual(&options, &prefix, out);
    tls::ignore_tuning(&options);
    options.get("versions").ignore("DTLS is always 1.2");
    options.ignore_keys("reuse_sessions honor_cipher_order handshake_timeout", NO_SETTING);
}

fn translate_options(listener: &Entry, word: &str, is_first: bool, out: &mut Translation) {
    if is_first {
        let limit = key("max_connections", "max_connections", Form::Integer)
            .or("infinity", UNLIMITED_CONNECTIONS)
            .default("1024");
        keys::apply(
            &[limit],
            listener,
            &if word == "stomp" { "stomp.listener.".to_owned() } else { format!("{word}.") },
            out,
        );
    }
    if let Some(path) = listener.get("websocket.path").text() {
        out.set("stomp.websocket.path", path, &listener.get("websocket.path"));
    }
    if listener.get("websocket.check_origin_enable").flag() == Some(true) {
        let origins = key("websocket.check_origins", "check_origins", Form::List)
            .default("http://localhost:18083,http://127.0.0.1:18083");
        keys::apply(&[origins], listener, "stomp.websocket.", out);
    }
    let restrictions = [
        (
            "access_rules",
            listener.get("access_rules").texts().is_some_and(|rules| rules.iter().any(|it| !it.starts_with("allow"))),
        ),
        ("proxy_protocol", listener.get("proxy_protocol").flag() == Some(true)),
        ("mountpoint", listener.get("mountpoint").text().is_some_and(|text| !text.is_empty())),
    ];
    for (path, _) in restrictions.iter().filter(|(_, is_set)| *is_set) {
        listener.get(path).refuse("the listeners of gateways cannot apply it here");
    }
    listener.get("enable_authn").is("true");
    listener.ignore_keys(
        "enable_authn max_connections max_conn_rate acceptors proxy_protocol_timeout tcp_options udp_options health_check websocket",
        NO_SETTING,
    );
}

pub(super) fn show(settings: &Settings) -> Value {
    let mut all = json!({});
    for gateway in &GATEWAYS {
        let Some(loaded) = settings.gateways.iter().find(|it| it.kind.plugin() == gateway.plugin) else { continue };
        let mut one = keys::show(gateway.keys, settings, &format!("{}.", gateway.key));
        one["enable"] = true.into();
        for of_kind in loaded.listeners.chunk_by(|a, b| a.protocol == b.protocol) {
            let kind = of_kind[0].protocol.as_str();
            let mut names = configured_names(settings, gateway, kind).into_iter();
            for listener in of_kind {
                let name = names.next().unwrap_or_else(|| listener.name.clone());
                one["listeners"][kind][name] = show_listener(settings, gateway, listener);
            }
        }
        let value = |key: &str| settings.effective_value(key).unwrap_or_default();
        if gateway.name == "lwm2m" {
            one["mountpoint"] = value("lwm2m.mountpoint").replace("%e", "${endpoint_name}").into();
            one["qmode_time_window"] = format!("{}s", value("lwm2m.qmode_time_window")).into();
        } else if let Some(mountpoint) = loaded.listeners.first().and_then(|it| it.zone.mountpoint.as_deref()) {
            one["mountpoint"] = mountpoint.into();
        }
        if let config::gateways::Options::Sn(sn) = &loaded.options {
            one["predefined"] = sn.predefined.iter().map(|(id, topic)| json!({"id": id, "topic": topic})).collect();
        }
        match &access::chain_document(settings, gateway.name)[..] {
            [] => {}
            [single] => one["authentication"] = single.clone(),
            several => one["authentication"] = several.into(),
        }
        all[gateway.name] = one;
    }
    all
}

/// Returns the names of the listeners of a kind. Ours have only numbers.
fn configured_names(settings: &Settings, gateway: &Gateway, kind: &str) -> Vec<String> {
    let all = settings.effective_value(&format!("{}.listener_names", gateway.key)).unwrap_or_default();
    all.split(',').filter_map(|it| Some(it.trim().strip_prefix(kind)?.strip_prefix(':')?.to_owned())).collect()
}

fn show_listener(settings: &Settings, gateway: &Gateway, listener: &config::Listener) -> Value {
    let (word, is_web) = (gateway.key, matches!(listener.protocol, Protocol::Ws | Protocol::Wss));
    let key = match gateway.name {
        "stomp" if is_web => "stomp.websocket".to_owned(),
        "stomp" => "stomp.listener".to_owned(),
        "mqttsn" => "mqtt.sn.port".to_owned(),
        _ => format!("{word}.bind.{}.{}", listener.protocol.as_str(), listener.name),
    };
    let value = |key: &str| settings.effective_value(key).unwrap_or_default();
    let mut one = json!({"bind": value(&key), "max_connections": listener.max_connections});
    if listener.tls.is_some() {
        let (options, prefix) = if word == "stomp" {
            ("ssl_options", "stomp.listener.".to_owned())
        } else {
            ("dtls_options", format!("{word}.dtls."))
        };
        one[options] = keys::show(&[tls::BASIC, tls::VERSIONS].concat(), settings, &prefix);
        let lists = ["psk_ciphers", "ciphers"].map(|word| value(&format!("{prefix}{word}")));
        one[options]["ciphers"] =
            lists.iter().flat_map(|it| it.split(',')).map(str::trim).filter(|it| !it.is_empty()).collect();
    }
    if is_web {
        let origins = value("stomp.websocket.check_origins");
        one["websocket"] = json!({"path": value("stomp.websocket.path"), "check_origin_enable": !origins.is_empty()});
        if !origins.is_empty() {
            one["websocket"]["check_origins"] = origins.into();
        }
    }
    one
}
