//! The listeners, zones and faults of the gateways.

use super::Installation;
use crate::AnonymousPolicy;
use crate::gateways::{Gateway, Sn};

/// Loads one plugin with these lines, which are separated by semicolons.
fn gateway(plugin: &str, lines: &str) -> Gateway {
    let installation = Installation::with("allow_anonymous = true\nzone.external.bypass_auth_plugins = true\n");
    installation.file(&format!("etc/plugins/{plugin}.conf"), &lines.replace("; ", "\n"));
    assert_eq!(installation.settings(&[]).gateways, []);
    installation.settings(&[("EMQX_LOADED_PLUGINS", plugin)]).gateways.remove(0)
}

#[test]
fn a_gateway_has_the_listeners_that_work_in_4_4() {
    for (plugin, lines, expected) in [
        ("emqx_sn", "", "mqttsn:udp 0.0.0.0:1884"),
        ("emqx_sn", "mqtt.sn.port = ::1:7", "mqttsn:udp [::1]:7"),
        ("emqx_stomp", "", "stomp:tcp 0.0.0.0:61613"),
        ("emqx_coap", "", ""),
        ("emqx_coap", "coap.bind.udp.1 = 7; coap.bind.udp.2 = :::8", "coap:udp 0.0.0.0:7, coap:udp:2 [::]:8"),
        ("emqx_coap", "coap.bind.dtls.1 = 7", ""),
        ("emqx_coap", "coap.bind.dtls.1 = 7; coap.dtls.psk_ciphers = PSK-AES128-CCM8", "coap:dtls 0.0.0.0:7"),
        ("emqx_lwm2m", "lwm2m.bind.dtls.1 = 7; lwm2m.certfile = c; lwm2m.keyfile = k", "lwm2m:dtls 0.0.0.0:7"),
    ] {
        let Gateway { listeners, warnings, .. } = gateway(plugin, lines);
        let found: Vec<_> = listeners.iter().map(|it| format!("{} {}", it.full_name(), it.address)).collect();
        assert_eq!(found.join(", "), expected, "{lines}");
        assert_eq!(warnings.is_empty(), !found.is_empty(), "{warnings:?}");
    }
}

#[test]
fn an_invalid_value_is_a_fault_of_its_gateway_only() {
    for (plugin, line, why) in [
        ("emqx_sn", "mqtt.sn.port = /run/sn", "must be a port"),
        ("emqx_sn", "mqtt.sn.predefined.topic.x = t", "a topic id"),
        ("emqx_stomp", "stomp.listener.ssl = on", "certfile invalid"),
        ("emqx_stomp", "stomp.frame.max_headers = 0", "at least 1"),
        ("emqx_coap", "coap.zone = nowhere", "there is no zone"),
        ("emqx_lwm2m", "lwm2m.topics.command = dn/#/x", "last level"),
        ("emqx_lwm2m", "lwm2m.mountpoint = +/", "wildcards"),
        ("emqx_lwm2m", "lwm2m.lifetime_min = 2s; lwm2m.lifetime_max = 1s", "less than"),
    ] {
        let Gateway { listeners, faults, .. } = gateway(plugin, line);
        assert!(listeners.is_empty() && faults.concat().contains(why), "{line}: {faults:?}");
    }
}

#[test]
fn the_acl_applies_without_a_zone_and_stomp_with_an_own_user_refuses_unknown_ones() {
    let zone = |plugin, line| gateway(plugin, line).listeners.remove(0).zone;
    let coap = zone("emqx_coap", "coap.bind.udp.1 = 7");
    assert!(coap.enable_acl && coap.enable_ban && coap.allow_anonymous == AnonymousPolicy::Allow);
    assert_eq!(zone("emqx_stomp", "stomp.allow_anonymous = auto").allow_anonymous, AnonymousPolicy::Allow);
    let stomp = zone("emqx_stomp", "stomp.zone = external; stomp.default_user.passcode = own");
    assert!(stomp.allow_anonymous == AnonymousPolicy::Deny && !stomp.bypass_auth_plugins);
    assert_eq!(zone("emqx_sn", "").name, "external");
}

#[test]
fn the_predefined_topic_id_0_is_left_out() {
    assert!(Sn::default().predefined.into_keys().eq([1, 2]));
}
