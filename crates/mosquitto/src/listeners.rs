//! The listeners: their addresses, their transport, and the options that each has for its clients.

mod ciphers;
mod psk;
#[cfg(test)]
mod tests;
mod tls;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;

use crate::conf::{Conf, Listener};
use crate::conversion::Conversion;

/// The shipped value of `max_connections`.
const CONNECTIONS_MAX: i64 = 1_024_000;
/// The largest packet of MQTT.
const PACKET_BYTES_MAX: u32 = 268_435_460;
/// The IPv6 addresses of this host. The file is missing if the kernel has no IPv6.
const IPV6_ADDRESSES: &str = "/proc/net/if_inet6";

pub(crate) fn convert(conf: &Conf, out: &mut Conversion) {
    convert_addresses(conf, out);
    for listener in &conf.listeners {
        out.set(format!("{}.zone", listener.key()), &listener.zone, Some(&listener.place));
        convert_transport(listener, out);
        tls::convert(conf, listener, out);
        convert_limits(conf, listener, out);
        convert_admission(conf, listener, out);
        convert_mount_point(listener, out);
    }
    tls::note_weak_certificates(conf, out);
    psk::convert(conf, out);
}

/// The addresses on which a listener accepts clients.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reach {
    /// All addresses of IPv4 and IPv6.
    All,
    /// One address, or all of its family if it is unspecified.
    Address(IpAddr),
}

const ALL_V4: Reach = Reach::Address(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
const ALL_V6: Reach = Reach::Address(IpAddr::V6(Ipv6Addr::UNSPECIFIED));

fn convert_addresses(conf: &Conf, out: &mut Conversion) {
    let mut bound: Vec<(usize, Reach)> = Vec::new();
    for (index, listener) in conf.listeners.iter().enumerate() {
        if listener.port == 0 {
            convert_unix_socket(listener, out);
            continue;
        }
        let Some(reach) = find_reach(listener, out) else { continue };
        let is_rival =
            |(other, its): &&mut (usize, Reach)| conf.listeners[*other].port == listener.port && overlap(reach, *its);
        match bound.iter_mut().find(is_rival) {
            None => bound.push((index, reach)),
            // Our socket for all addresses of IPv6 also takes IPv4, so the two listeners must become one.
            Some((other, its))
                if [[ALL_V4, ALL_V6], [ALL_V6, ALL_V4]].contains(&[reach, *its]) && are_alike(conf, index, *other) =>
            {
                *its = Reach::All;
            }
            Some((other, _)) => {
                let other = &conf.listeners[*other].place;
                out.refuse(
                    &listener.place,
                    format!("the listener cannot share port {} with that of {other}", listener.port),
                );
            }
        }
    }
    for (index, reach) in bound {
        let listener = &conf.listeners[index];
        let address = match reach {
            Reach::Address(address) => address,
            Reach::All if has_ipv6() => Ipv6Addr::UNSPECIFIED.into(),
            Reach::All => Ipv4Addr::UNSPECIFIED.into(),
        };
        out.set(listener.key(), SocketAddr::new(address, listener.port), Some(&listener.place));
        if reach == ALL_V6 {
            out.set(format!("{}.access.1", listener.key()), "deny 0.0.0.0/0", Some(&listener.place));
        }
        if listener.is_implicit {
            let text = "no line names a listener, so only this host can connect, at port 1883, as with Mosquitto 2. Mosquitto 1.6 took all addresses: for that, add `listener 1883`";
            out.note(&listener.place, text);
        } else if !address.is_unspecified() && !address.is_loopback() {
            out.note(&listener.place, format!("each further node needs its own address in {}", listener.key()));
        }
    }
}

/// Repeats each listener for `localhost` on `::1`, where some clients look first. It runs when the listeners have all their settings.
pub(crate) fn add_ipv6_loopback(conf: &Conf, out: &mut Conversion) {
    let is_local = |listener: &&Listener| {
        (listener.is_implicit || listener.address.as_deref() == Some("localhost"))
            && !listener.options.has("socket_domain")
            && conf.listeners.iter().filter(|other| other.port == listener.port).count() == 1
    };
    for listener in conf.listeners.iter().filter(is_local).filter(|_| has_ipv6_loopback()) {
        let key = listener.key();
        let options = out.settings.iter().filter_map(|(name, setting)| {
            let option = name.strip_prefix(&key)?.strip_prefix('.')?;
            Some((format!("{key}_ipv6.{option}"), setting.value.clone(), setting.origin.clone()))
        });
        for (name, value, origin) in options.collect::<Vec<_>>() {
            out.set(name, value, origin.as_ref());
        }
        out.set(format!("{key}_ipv6"), SocketAddr::from((Ipv6Addr::LOCALHOST, listener.port)), Some(&listener.place));
    }
}

fn has_ipv6_loopback() -> bool {
    let address = format!("{:032x}", Ipv6Addr::LOCALHOST.to_bits());
    std::fs::read_to_string(IPV6_ADDRESSES).is_ok_and(|text| text.lines().any(|line| line.starts_with(&address)))
}

fn has_ipv6() -> bool {
    Path::new(IPV6_ADDRESSES).exists()
}

/// Returns true if our sockets for two listeners cannot have the same port.
fn overlap(one: Reach, other: Reach) -> bool {
    let covers = |wide: Reach, narrow: Reach| match narrow {
        Reach::Address(address) => wide == ALL_V6 || (wide == ALL_V4 && address.is_ipv4()),
        Reach::All => true,
    };
    one == other || covers(one, other) || covers(other, one)
}

/// Returns true if two listeners have the same options and plugins.
fn are_alike(conf: &Conf, one: usize, other: usize) -> bool {
    let options = |index: usize| {
        let lines = conf.listeners[index].options.lines.iter();
        lines.filter(|line| line.name != "socket_domain").map(|line| (&line.name, &line.value))
    };
    options(one).eq(options(other))
        && conf.plugins.iter().all(|plugin| plugin.listeners.contains(&one) == plugin.listeners.contains(&other))
}

fn find_reach(listener: &Listener, out: &mut Conversion) -> Option<Reach> {
    let domain = listener.options.take("socket_domain");
    let family = match domain.map(|line| (line.word(), &line.place)) {
        None => Reach::All,
        Some(("ipv4", _)) => ALL_V4,
        Some(("ipv6", _)) => ALL_V6,
        Some((_, place)) => {
            out.refuse(place, "socket_domain must be ipv4 or ipv6");
            return None;
        }
    };
    let loopback =
        Reach::Address(if family == ALL_V6 { Ipv6Addr::LOCALHOST.into() } else { Ipv4Addr::LOCALHOST.into() });
    let reach = match listener.address.as_deref() {
        None => family,
        // A listener with WebSocket may have the name of an interface here.
        Some("localhost" | "lo") => loopback,
        Some(text) => {
            let address = text.parse().ok();
            if address.is_none() {
                out.refuse(
                    &listener.place,
                    format!("a listener cannot have the host name {text}; write its IP address"),
                );
            }
            Reach::Address(address?)
        }
    };
    match listener.options.take("bind_interface") {
        Some(line) if line.value == "lo" && [Reach::All, ALL_V4, ALL_V6].contains(&reach) => Some(loopback),
        Some(line) if [Reach::All, ALL_V4, ALL_V6].contains(&reach) => {
            out.refuse(
                &line.place,
                "bind_interface cannot be converted; write the IP address of the interface in the listener line",
            );
            None
        }
        _ => Some(reach),
    }
}

fn convert_unix_socket(listener: &Listener, out: &mut Conversion) {
    let path = listener.address.as_deref().unwrap_or_default();
    if !path.starts_with('/') {
        return out.refuse(&listener.place, "the path of a Unix socket must begin with /");
    }
    out.set(listener.key(), path, Some(&listener.place));
    let text =
        "the system user of the node must be able to create this socket, and only that user and its group can open it";
    out.note(&listener.place, text);
}

fn convert_transport(listener: &Listener, out: &mut Conversion) {
    let (key, options) = (listener.key(), &listener.options);
    if let Some(line) = options.take("protocol").filter(|line| !matches!(line.word(), "mqtt" | "websockets")) {
        out.refuse(&line.place, "protocol must be mqtt, websockets or http_api");
    }
    if let Some(line) = options.take("enable_proxy_protocol") {
        out.set(format!("{key}.proxy_protocol"), "on", Some(&line.place));
    }
    if let Some(line) = options.take_if_true("proxy_protocol_v2_require_tls", out) {
        let text = "proxy_protocol_v2_require_tls cannot be converted; let the proxy refuse clients without TLS, and remove the line";
        out.refuse(&line.place, text);
    }
    if !listener.is_websocket() {
        return;
    }
    out.set(format!("{key}.mqtt_path"), "*", None);
    out.set(format!("{key}.max_frame_size"), PACKET_BYTES_MAX, None);
    let origins = options.take_all("websockets_origin");
    for line in origins.iter().filter(|line| line.value.contains([',', ' ', '\t', '*'])) {
        out.refuse(&line.place, "websockets_origin must be one origin, such as https://example.com");
    }
    if let Some(first) = origins.first() {
        let allowed: Vec<&str> = origins.iter().map(|line| line.value.as_str()).collect();
        out.set(format!("{key}.check_origin_enable"), true, Some(&first.place));
        out.set(format!("{key}.check_origins"), allowed.join(", "), Some(&first.place));
    }
}

fn convert_limits(conf: &Conf, listener: &Listener, out: &mut Conversion) {
    let (zone, options) = (&listener.zone, &listener.options);
    let own = options.take_number("max_connections", out).filter(|(count, _)| *count > 0);
    let global = conf.global.take_number("global_max_connections", out).filter(|(count, _)| *count > 0);
    let limit = own.into_iter().chain(global).min();
    let count = limit.map_or(CONNECTIONS_MAX, |(count, _)| count);
    out.set(format!("{}.max_connections", listener.key()), count, limit.map(|(_, place)| place));
    out.set(format!("{}.max_conn_rate", listener.key()), 0, None);
    if let Some((_, place)) = global.filter(|_| std::ptr::eq(listener, &conf.listeners[0])) {
        out.note(place, "global_max_connections holds for each listener of each node, and not for their sum");
    }
    if let Some((qos, place)) = options.take_number("max_qos", out) {
        out.set(format!("zone.{zone}.max_qos_allowed"), qos, Some(place));
    }
    let aliases = options.take_number("max_topic_alias", out);
    out.set(
        format!("zone.{zone}.max_topic_alias"),
        aliases.map_or(10, |(count, _)| count),
        aliases.map(|(_, place)| place),
    );
}

fn convert_admission(conf: &Conf, listener: &Listener, out: &mut Conversion) {
    let (zone, options) = (&listener.zone, &listener.options);
    if let Some(line) = options.take_if_true("use_username_as_clientid", out) {
        out.set(format!("zone.{zone}.use_username_as_clientid"), true, Some(&line.place));
        // A client without a user name would keep its own id, and could take the session of a user.
        out.set(format!("{}.enable_authn", listener.key()), "quick_deny_anonymous", Some(&line.place));
    }
    let empty_ids = conf.access_options(listener).take("allow_zero_length_clientid");
    if let Some(line) = empty_ids.filter(|line| line.flag(out) == Some(false)) {
        out.set(format!("zone.{zone}.allow_empty_clientid"), false, Some(&line.place));
    }
    if let Some(line) = options.take("accept_protocol_versions") {
        let is_accepted = |level: &str| line.value.split([',', ' ', '\t']).any(|word| word == level);
        let versions = [("3", "3.1"), ("4", "3.1.1"), ("5", "5.0")].into_iter();
        let refused: Vec<&str> = versions.filter(|(level, _)| !is_accepted(level)).map(|(_, name)| name).collect();
        if !refused.is_empty() {
            out.set(format!("zone.{zone}.refused_mqtt_versions"), refused.join(", "), Some(&line.place));
        }
    }
}

fn convert_mount_point(listener: &Listener, out: &mut Conversion) {
    let Some(line) = listener.options.take("mount_point") else { return };
    match ["+", "#", "%c", "%u", "${"].into_iter().find(|special| line.value.contains(special)) {
        Some(special) => out.refuse(
            &line.place,
            format!("a mount_point cannot have {special}, which is a wildcard or placeholder here"),
        ),
        None if line.value == "none" => out.refuse(&line.place, "the mount_point none means no prefix here"),
        None => out.set(format!("zone.{}.mountpoint", listener.zone), &line.value, Some(&line.place)),
    }
}
