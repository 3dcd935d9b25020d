use crate::conf::testing::*;

#[test]
fn the_defaults_of_mosquitto_replace_ours() {
    let out = convert_conf("listener 1\nlistener 2");
    assert_settings(
        &out,
        "mqtt.max_packet_size = 0
         zone.port2.max_packet_size = -
         zone.port1.session_expiry_interval = 4294967295s
         zone.port1.max_session_expiry_interval = -
         zone.port1.max_inflight = 20
         zone.port1.strict_mode = true
         zone.port2.strict_mode = true
         mqtt.max_topic_levels = 201
         mqtt.max_topic_alias = 10
         zone.port1.mqueue_store_qos0 = false",
    );
    assert_eq!(out.plugins.get("emqx_mod_presence"), Some(&false));
}

#[test]
fn each_limit_becomes_a_setting_of_the_node_or_the_zones() {
    let cases = [
        ("max_packet_size 500", "mqtt.max_packet_size = 500"),
        ("message_size_limit 1000", "mqtt.max_packet_size = 5096"),
        ("message_size_limit 1000\nmax_packet_size 2000", "mqtt.max_packet_size = 2000"),
        ("message_size_limit 0", "mqtt.max_packet_size = 0"),
        ("persistent_client_expiration 2m", "session_expiry_interval = 5184000s"),
        ("persistent_client_expiration 1h", "max_session_expiry_interval = 3600s"),
        ("persistent_client_expiration 999y", "session_expiry_interval = 4294967295s"),
        ("max_keepalive 120", "max_keepalive = 120"),
        ("max_inflight_messages 1", "max_inflight = 1"),
        ("max_inflight_messages 0", "max_awaiting_rel = 0"),
        ("queue_qos0_messages true", "mqueue_store_qos0 = true"),
        ("upgrade_outgoing_qos true", "upgrade_qos = on"),
        ("retain_available false", "mqtt.retain_available = false"),
        ("clientid_prefixes plant-", "mqtt.clientid_prefix = plant-"),
    ];
    for (text, expected) in cases {
        let zone = if expected.starts_with("mqtt.") { "" } else { "zone.port1883." };
        assert_settings(&convert_conf(text), &format!("{zone}{expected}"));
    }
    assert_finding(&convert_conf("persistent_client_expiration 14").faults, "with one of the units");
}

#[test]
fn a_queue_is_never_smaller_than_that_of_mosquitto() {
    let cases = [
        ("", "-", "-"),
        ("max_queued_messages 100", "1024MB", "-"),
        ("max_queued_messages 0", "0", "0"),
        ("max_queued_messages 160000", "10000MB", "160000"),
        ("max_queued_messages 0\nmax_queued_bytes 1073741824", "2048MB", "0"),
    ];
    for (text, bytes, qos0) in cases {
        let zone = "zone.port1883";
        let expected = format!(
            "{zone}.max_mqueue_len = 0\n{zone}.max_mqueue_bytes = {bytes}\n{zone}.max_mqueue_qos0_len = {qos0}"
        );
        assert_settings(&convert_conf(text), &expected);
    }
    assert_settings(&convert_conf(""), "zone.port1883.mqueue_overflow = -");
    assert_settings(&convert_conf("max_queued_messages 5"), "zone.port1883.mqueue_overflow = drop_oldest");
}
