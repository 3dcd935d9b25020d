use broker::{ImportedSession, Options};
use mqtt::{Epoch, MessageRef, Properties, QoS};

use super::take_session;
use crate::conf::Conf;
use crate::conf::testing::{CERTIFICATE, convert, convert_conf, install, setting, texts};
use crate::conversion::Conversion;

const HEAD: &str = "connection b\naddress h\nremote_clientid id\n";

/// The settings of the bridge `b` that begin with `start`, in one line.
fn fields(out: &Conversion, start: &str) -> String {
    assert_eq!(texts(&out.faults), "");
    let all = out.settings.iter().filter_map(|(key, it)| Some((key.strip_prefix("bridge.mqtt.b.")?, &it.value)));
    let all = all.filter_map(|(key, value)| Some(format!("{}={value}", key.strip_prefix(start)?)));
    all.collect::<Vec<_>>().join(" ")
}

#[test]
fn a_bridge_gets_the_defaults_of_mosquitto_and_one_connection() {
    let out = convert_conf(&format!("{HEAD}topic #"));
    assert_eq!(
        fields(&out, ""),
        "address=h:1883 bridge_mode=true bridge_mode_fallback=on clean_start=false clientid=id connections=one keepalive=60s \
         queue.offline=qos12 remote_state=on state_topic=$SYS/broker/connection/id/state sync_retained=on \
         topic.1.direction=out topic.1.filter=# topic.1.qos=0 wait_for_cluster=on"
    );
    assert_eq!(out.plugins.get("emqx_bridge_mqtt"), Some(&true));
    assert_eq!(convert_conf("listener 1883").plugins.get("emqx_bridge_mqtt"), None);
}

#[test]
fn each_option_becomes_its_setting() {
    for (lines, key, value) in [
        ("round_robin true", "round_robin", Some("on")),
        ("cleansession true", "queue.offline", Some("none")),
        ("cleansession true\nlocal_cleansession false", "queue.offline", Some("qos12")),
        ("queue_qos0_messages true", "queue.offline", None),
        ("start_type lazy", "queue.offline", None),
        ("try_private false", "bridge_mode", None),
        ("try_private false\nbridge_protocol_version mqttv50", "bridge_mode", Some("true")),
        ("bridge_protocol_version mqttv50", "session_expiry", Some("0")),
        ("bridge_protocol_version mqttv31", "proto_ver", Some("mqttv3")),
        ("bridge_session_expiry_interval 90", "session_expiry", Some("90s")),
        ("keepalive_interval 1", "keepalive", Some("5s")),
        ("restart_timeout 10 60 30", "reconnect_interval", Some("60s")),
        ("bridge_outgoing_retain false", "forward_retain_flag", Some("off")),
        ("bridge_max_packet_size 900", "max_packet_size", Some("900")),
        ("password a b # c", "password", Some("a b # c")),
        ("notifications false", "state_topic", None),
        ("notification_topic a/b", "state_topic", Some("a/b")),
        ("notifications_local_only true", "remote_state", Some("off")),
        ("bridge_identity i\nbridge_psk abc", "psk_secret", Some("0abc")),
        ("bridge_tls_use_os_certs true", "verify", Some("true")),
        ("bridge_insecure true", "ssl", None),
    ] {
        let out = convert_conf(&format!("{HEAD}topic t\n{lines}"));
        assert_eq!((setting(&out, &format!("bridge.mqtt.b.{key}")), &*texts(&out.faults)), (value, ""), "{lines}");
    }
    let out = convert_conf("connection b\naddresses a:1  ::1:2 c # d\ntopic t");
    assert_eq!([fields(&out, "address"), fields(&out, "fallback_addresses")], ["=a:1", "=[::1]:2,c:1883"]);
}

#[test]
fn topics_keep_their_prefixes_and_those_with_prefixes_go_first() {
    for (line, expected) in [
        ("a/# BOTH 2 \"\" r/", "direction=both filter=a/# qos=2 remote_prefix=r/"),
        ("\"\" in 1 l r", "direction=in local_prefix=l qos=1 remote_prefix=r"),
        ("a,b  in # comment", "direction=in filter=a,b qos=0"),
        ("# out 1 l/ # comment", "direction=out filter=# local_prefix=l/ qos=1"),
        ("\"a b\" both 1 \"\" \"\"", "direction=both filter=a b qos=1"),
        ("first\ntopic second out 0 l/ r/", "direction=out filter=second local_prefix=l/ qos=0 remote_prefix=r/"),
    ] {
        assert_eq!(fields(&convert_conf(&format!("{HEAD}topic {line}")), "topic.1."), expected, "{line}");
    }
}

#[test]
fn certificates_are_copied_and_always_checked() {
    let lines = "topic t\nbridge_cafile ca\nbridge_certfile c\nbridge_keyfile k\nbridge_insecure true\nbridge_alpn x\n\
                 bridge_tls_version tlsv1.3";
    let out = convert(&[
        ("mosquitto.conf", &format!("{HEAD}{lines}")),
        ("ca", CERTIFICATE),
        ("c", CERTIFICATE),
        ("k", "key"),
    ]);
    let found = ["ssl", "verify", "alpn", "min_tls_version"].map(|key| fields(&out, key));
    assert_eq!(found, ["=on", "=true _hostname=off", "=x", "=tlsv1.3"]);
    let file = |key| &out.files[fields(&out, key).strip_prefix("=etc/").unwrap()];
    assert_eq!(["cacertfile", "certfile", "keyfile"].map(|key| file(key).is_secret), [false, false, true]);
}

#[test]
fn a_line_that_cannot_be_converted_stops_the_import_and_shows_no_secret() {
    for (lines, cause) in [
        ("topic a sideways", "direction"),
        ("topic a out 3", "QoS"),
        ("topic a out l/ r/", "QoS"),
        ("topic a\tin", "tab"),
        ("topic \"\" out 0 l \"\"", "both prefixes"),
        ("topic # out 0 l r/", "topic filter"),
        ("topic $share/g/a", "$share/"),
        ("notification_topic a/#", "wildcard"),
        ("start_type manual", "start_type"),
        ("bridge_psk s3cret\nbridge_identity i", "hexadecimal"),
        ("bridge_psk 53c4e7", "bridge_identity"),
        ("bridge_require_ocsp true\nbridge_tls_use_os_certs true", "OCSP"),
        ("bridge_cafile missing", "missing"),
        ("connection b\naddress h\ntopic t", "name"),
        ("connection c\ntopic t", "no address"),
        ("connection c\naddress h", "no topic"),
    ] {
        let faults = texts(&convert_conf(&format!("{HEAD}topic t\n{lines}")).faults);
        assert!(faults.contains("mosquitto.conf:5: ") && faults.contains(cause), "{lines}: {faults}");
        assert!(!faults.contains("s3cret") && !faults.contains("53c4e7"));
    }
    let faults = texts(&convert_conf("connection b\naddress mqtt://u:s3cret@h:1\ntopic t").faults);
    assert!(faults.contains("HOST:PORT") && !faults.contains("s3cret"), "{faults}");
}

#[test]
fn options_without_an_effect_are_reported() {
    let out = convert_conf(&format!("{HEAD}topic $SYS/# in\nlocal_username u\nlocal_password s3cret\nstart_type once"));
    let report = texts(&out.without_effect);
    assert!(
        [":5: local_username", ":6: local_password", ":7: start_type"].iter().all(|line| report.contains(line)),
        "{report}"
    );
    assert!(!report.contains("s3cret") && texts(&out.notes).contains(":4: incoming messages to $SYS"));
}

#[test]
fn the_stored_session_of_a_bridge_gives_the_former_host_name_and_the_unsent_messages() {
    let text = "persistence true\nconnection a.b\naddress h\ntopic t\n\
                connection a_b\naddress h\ntopic t\nlocal_clientid own\ncleansession true\n";
    let message = MessageRef {
        topic: "t",
        payload: b"x",
        properties: Properties::NONE,
        qos: QoS::AtLeastOnce,
        retain: false,
        created: Epoch(1),
        expiry: None,
        publisher: b"p",
    };
    let session = |id: &str| ImportedSession {
        client_id: id.to_owned(),
        queued: vec![(message.to_message(), Options::default()); 7],
        ..ImportedSession::default()
    };
    let (dir, mut out) = (install(&[("mosquitto.conf", text)]), Conversion::default());
    let conf = Conf::read(&dir.path().join("mosquitto.conf"), &mut out);
    super::convert(&conf, &mut out);
    assert!(setting(&out, "bridge.mqtt.a_b_2.clientid").unwrap().ends_with(".a_b"));
    let owned = ["local.old.a.b", "own", "local.old.a_b", "old.a.b"]
        .map(|id| take_session(&conf, &session(id), Vec::new(), &mut out));
    assert_eq!(owned, [true, true, false, false]);
    assert_eq!(setting(&out, "bridge.mqtt.a_b.clientid"), Some("old.a.b"));
    assert_eq!(setting(&out, "bridge.mqtt.a_b.state_topic"), Some("$SYS/broker/connection/old.a.b/state"));
    assert!(out.unsent.iter().map(|(name, all)| (name.as_str(), all.len())).eq([("a_b", 7)]));
    assert!(texts(&out.notes).contains(":5: the bridge has a clean session, so it drops 7 unsent messages"));
}
