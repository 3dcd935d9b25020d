use super::Conf;
use super::testing::*;
use crate::Conversion;

fn read(files: &[(&str, &str)]) -> Conf {
    let (dir, mut out) = (install(files), Conversion::default());
    let conf = Conf::read(&dir.path().join(files[0].0), &mut out);
    assert_eq!(texts(&out.faults), "");
    conf
}

/// Returns each listener with the names of its options.
fn outline(conf: &Conf) -> String {
    let describe = |listener: &super::Listener| {
        let names: Vec<&str> = listener.options.lines.iter().map(|line| line.name.as_str()).collect();
        format!("{}[{}]", listener.zone, names.join(" "))
    };
    conf.listeners.iter().map(describe).collect::<Vec<_>>().join(" ")
}

#[test]
fn a_file_means_the_same_however_it_was_saved() {
    let forms = [
        "listener 1884\nmax_qos 1\n",
        "\u{feff}# note\r\n\r\nlistener 1884 \r\nmax_qos 1",
        "  listener\t1884 # plain\n  # note\n \t\nmaximum_qos   1 # at least once\n",
    ];
    for text in forms {
        assert_settings(&convert_conf(text), "listener.tcp.port1884.zone = port1884\nmqtt.max_qos_allowed = 1");
    }
}

#[test]
fn a_faulty_line_stops_the_import_with_its_place_and_cause() {
    let cases = [
        ("\nallow_anonymus false", "mosquitto.conf:2: allow_anonymus is no option"),
        ("password_file", ":1: password_file has no value"),
        ("# note\rallow_anonymous false", ":1: the line has a carriage return"),
        ("listener 70000", ":1: the port must be"),
        ("port http", ":1: the port must be"),
        ("listener 0", "needs the path"),
        ("topic # both", ":1: topic needs a connection line"),
        ("auth_opt_host a", ":1: auth_opt_host needs a plugin line"),
        ("plugin_load a a.so\nplugin_load a b.so\nplugin_use a", ":2: an earlier plugin_load has the same name"),
        ("listener 1\nplugin_use a", ":2: no earlier plugin_load"),
        ("allow_anonymous true\nper_listener_settings true", ":2: per_listener_settings must come before"),
        ("per_listener_settings true\nper_listener_settings false", ":2: per_listener_settings is true in an earlier"),
        ("listener 1\nport 2\nrequire_certificate true", ":3: the line belongs to different listeners"),
        ("include_dir missing", ":1: include_dir: missing cannot be read"),
        ("password_file users # all", "takes a comment behind a path"),
        ("retain_available no", ":1: retain_available must be true or false"),
        ("max_packet_size 10MB", ":1: max_packet_size must be a whole number"),
    ];
    for (text, expected) in cases {
        assert_finding(&convert_conf(text).faults, expected);
    }
}

#[test]
fn a_file_of_another_kind_is_not_quoted() {
    let faults = convert_conf(&"alice:$7$101$secret\nsecret\n".repeat(100)).faults;
    assert_eq!(faults.len(), 20);
    assert!(!texts(&faults).contains("secret"));
}

#[test]
fn included_files_are_read_in_the_order_of_mosquitto_and_begin_without_a_listener() {
    let conf = read(&[
        ("mosquitto.conf", "listener 1\ninclude_dir conf.d\nmax_qos 1"),
        ("conf.d/b.conf", "listener 4\ninclude_dir conf.d"),
        ("conf.d/B.conf", "mount_point a/\nlistener 3"),
        ("conf.d/a.conf", "listener 2\nmax_topic_alias 1"),
        ("conf.d/c.conf.disabled", "listener 5"),
        ("conf.d/.conf", "listener 6"),
    ]);
    assert_eq!(outline(&conf), "port1[max_qos] port2[max_topic_alias] port3[] port4[] port1883[mount_point]");
}

#[test]
fn the_default_listener_is_opened_only_where_mosquitto_opens_it() {
    let cases = [
        ("", "port1883[]", true),
        ("max_connections 5", "port1883[max_connections]", true),
        ("port 7\nlistener 8", "port8[] port7[port]", false),
        ("bind_address 127.0.0.1", "port1883[bind_address]", false),
        ("max_connections -1\nprotocol mqtt\nlistener 8", "port8[]", false),
        ("max_connections 5\nlistener 8", "port8[] port1883[max_connections]", false),
        ("per_listener_settings true\nallow_anonymous true\nlistener 8", "port8[]", false),
    ];
    for (text, expected, is_implicit) in cases {
        let conf = read(&[("mosquitto.conf", text)]);
        assert_eq!((outline(&conf).as_str(), conf.listeners[0].is_implicit), (expected, is_implicit), "{text}");
    }
}

#[test]
fn plugins_belong_to_the_listeners_that_use_them() {
    let users = |text: &str| -> Vec<Vec<usize>> {
        read(&[("mosquitto.conf", text)]).plugins.into_iter().map(|plugin| plugin.listeners).collect()
    };
    assert_eq!(users("listener 1\nauth_plugin a.so\nlistener 2"), [[0, 1]]);
    assert_eq!(users("per_listener_settings true\nplugin a.so\nlistener 1\nplugin b.so"), [[1], [0]]);
    assert_eq!(users("per_listener_settings true\nlistener 1\nglobal_plugin a.so\nlistener 2"), [[0, 1]]);
    assert_eq!(users("plugin_load a a.so\nlistener 1\nprotocol http_api\nlistener 2\nlistener 3\nplugin_use a"), [[1]]);
}

#[test]
fn the_files_of_a_container_or_of_a_copied_host_are_found_near_the_main_file() {
    let cases = [
        ("config/mosquitto.conf", "/mosquitto/config/a/b", "config/a/b"),
        ("config/mosquitto.conf", "/mosquitto/data", "data/b"),
        ("mosquitto.conf", "/mosquitto/certs/b", "certs/b"),
        ("copy/mosquitto.conf", "/etc/mosquitto/unusual", "copy/unusual"),
        ("etc/mosquitto/mosquitto.conf", "/srv/unusual/b", "srv/unusual/b"),
        ("config/mosquitto.conf", "config/b", "config/b"),
    ];
    for (main, written, there) in cases {
        let dir = install(&[(main, ""), (there, "")]);
        let found = Conf::read(&dir.path().join(main), &mut Conversion::default()).locate(written);
        assert!(found.starts_with(dir.path()) && dir.path().join(there).starts_with(&found), "{written}: {found:?}");
    }
}

#[test]
fn a_file_of_this_host_never_replaces_that_of_the_copy() {
    let host = install(&[("conf.d/a.conf", "listener 1")]);
    let written = host.path().join("conf.d").display().to_string();
    let (main, copied) = (format!("include_dir {written}"), format!("{}/a.conf", &written[1..]));
    assert_eq!(outline(&read(&[("etc/mosquitto/mosquitto.conf", &main), (&copied, "listener 2")])), "port2[]");
    // Tests run in the directory of the crate, which has this file too.
    let out = convert(&[("mosquitto.conf", "password_file Cargo.toml"), ("Cargo.toml", "")]);
    assert_finding(&out.faults, "both exist and differ");
}

#[test]
fn each_line_without_an_effect_is_reported() {
    let out = convert_conf(
        "pid_file /run/m.pid\nlog_type all\nlog_type error\nlistener 1\nmax_qos 0\nmax_qos 1\ntls_version tlsv1.2",
    );
    let lines: Vec<_> = out.without_effect.iter().filter_map(|finding| finding.place.line).collect();
    assert_eq!(lines, [1, 2, 3, 5, 7]);
    assert_finding(&out.without_effect, "mosquitto.conf:6 replaces it");
    assert_settings(&out, "mqtt.max_qos_allowed = 1");
}

#[test]
fn the_usual_layout_of_a_package_with_a_public_certificate_is_converted() {
    let tls = "certfile /etc/acme/cert.pem\ncafile /etc/acme/chain.pem\nkeyfile /etc/acme/key.pem";
    let site = format!(
        "allow_anonymous true\nlistener 1883 localhost\nlistener 8883\n{tls}\nlistener 8083\nprotocol websockets\n{tls}"
    );
    let out = convert(&[
        ("etc/mosquitto/mosquitto.conf", "pid_file /run/m.pid\nlog_dest syslog\ninclude_dir /etc/mosquitto/conf.d"),
        ("etc/mosquitto/conf.d/site.conf", &site),
        ("etc/acme/cert.pem", CERTIFICATE),
        ("etc/acme/chain.pem", CERTIFICATE),
        ("etc/acme/key.pem", "key"),
    ]);
    assert_settings(
        &out,
        "listener.tcp.port1883 = 127.0.0.1:1883
         listener.ssl.port8883.cacertfile = etc/certs/imported/chain.pem
         listener.wss.port8083.keyfile = etc/certs/imported/key.pem",
    );
    assert_finding(&out.notes, "site.conf:4: the certificate is copied");
}

#[test]
fn a_web_interface_is_left_out_and_an_unknown_plugin_stops_the_import() {
    let out = convert_conf("listener 1883\nlistener 9883\nprotocol http_api\nhttp_dir /srv/pages");
    assert_settings(&out, "listener.tcp.port1883.zone = port1883\nlistener.tcp.port9883.zone = -");
    assert_finding(&out.without_effect, ":2: listener: the REST API");
    let out = convert_conf("protocol mqtt\nauth_plugin /lib/logins.so\nauth_opt_db_password secret\nlistener 1883");
    assert_finding(&out.faults, "mosquitto.conf:2: ");
    assert!(!texts(&out.faults).contains("secret"));
}

#[test]
fn an_installation_that_needs_much_work_is_refused() {
    let (comment, blank, junk) = ("#".repeat(1 << 20), "\n".repeat(2_000_000), "x\n".repeat(100_001));
    let rules = "topic a\n".repeat(10_001);
    let files = [("d/a.conf", &*comment), ("empty/a", ""), ("blank", &*blank), ("junk", &*junk), ("rules", &*rules)];
    let mounts: Vec<String> = (1..=1_000).map(|n| format!("listener {n}\nmount_point m{n}/\n")).collect();
    for (conf, cause) in [
        (comment.repeat(5), "it is larger than 4 MB"),
        ("include_dir d\n".repeat(5), "larger than 4 MB with its included files"),
        ("include_dir empty\n".repeat(101), "more than 100 directories"),
        ("max_qos 1\n".repeat(20_001), "more than 20,000 options"),
        ("listener 1\n".repeat(1_001), "more than 1,000 listeners"),
        ("acl_file blank".to_owned(), "more than 2,000,000 lines"),
        ("password_file junk".to_owned(), "more than 100000 lines have no effect"),
        ("acl_file junk".to_owned(), "the line is none of"),
        (mounts.concat() + "acl_file rules", "more than 10,000,000 rules"),
    ] {
        let faults = convert(&[&[("mosquitto.conf", &*conf)], &files[..]].concat()).faults;
        assert_finding(&faults, cause);
        assert!(faults.len() <= 100, "{cause}");
    }
}
