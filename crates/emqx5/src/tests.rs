//! Whole configurations: files and variables go in, and our settings come out.

use std::fs;

use config::{Discovery, Environment, ReloadSection, Settings};
use tempfile::TempDir;

use crate::{Overlay, Trust, hocon};

const RECORDED: &str = include_str!("../../../tests/it/emqx5/installations/settings.hocon");
const CLUSTER: &str = "data/configs/cluster.hocon";

struct Installation(TempDir);

impl Installation {
    fn with(conf: &str) -> Installation {
        Installation(tempfile::tempdir().unwrap()).and("etc/emqx.conf", &format!("{conf}\n# end"))
    }

    fn and(self, file: &str, text: &str) -> Installation {
        let path = self.0.path().join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
        self
    }

    /// `variables` has a line `NAME=VALUE` for each variable, without `EMQX_`.
    fn load(&self, variables: &str) -> Result<Settings, String> {
        config::load(self.0.path(), &environment(variables)).map_err(|problems| problems.to_string())
    }

    fn settings(&self, variables: &str) -> Settings {
        self.load(variables).unwrap_or_else(|why| panic!("{why}"))
    }
}

fn environment(variables: &str) -> Environment {
    let pairs = variables.lines().filter_map(|line| line.trim().split_once('=')).chain([("COMPAT", "5")]);
    crate::select_mode(Environment::from_pairs(pairs.map(|(name, value)| (format!("EMQX_{name}"), value)))).unwrap()
}

/// Checks lines `KEY = VALUE`. A key without a value must not be set.
#[track_caller]
fn assert_values(settings: &Settings, lines: &str) {
    for (key, value) in lines.lines().filter_map(|line| line.split_once('=')) {
        assert_eq!(settings.effective_value(key.trim()).unwrap_or_default(), value.trim(), "{key}");
    }
}

fn listeners(settings: &Settings) -> Vec<String> {
    settings.all_listeners().map(|it| format!("{} {}", it.full_name(), it.address)).collect()
}

#[test]
fn the_shipped_file_stands_for_that_of_emqx_5() {
    let (_, shipped) = config::shipped::FILES.iter().find(|(file, _)| *file == "etc/emqx.conf").unwrap();
    let settings = Installation::with(shipped).settings("");
    let ports =
        ["tcp:default 0.0.0.0:1883", "ssl:default 0.0.0.0:8883", "ws:default 0.0.0.0:8083", "wss:default 0.0.0.0:8084"];
    assert_eq!(listeners(&settings), ports.map(|it| format!("mqtt:{it}")));
    assert_eq!(Vec::from_iter(settings.management.listeners.iter().map(|it| it.address.port())), [18083]);
    assert_eq!(settings.warnings, [""; 0]);
    assert!(
        settings.modules.delayed && settings.retainer.enabled && settings.listeners.iter().all(|it| it.zone.enable_acl)
    );
    assert_values(
        &settings,
        "
        mqtt.session_durability = quorum
        broker.shared_subscription_strategy = round_robin
        zone.default.retry_interval = infinity
        zone.default.mqueue_default_priority = lowest
        zone.default.max_mqueue_len = 0
        zone.default.session_expiry_interval = infinity
        zone.default.max_inflight = 32
        zone.default.ignore_loop_deliver = false
        listener.tcp.default.max_conn_rate = 0
        flapping_detect_policy = 15, 1m, 5m
        log.rotation.count = 10
        log.rotation.size = 50MB
        cluster.autoclean = 1d",
    );
    assert!(Installation::with("").settings("").management.listeners.is_empty());

    let edited = Installation::with(&format!("{shipped}\nallow_anonymous = false")).load("").unwrap_err();
    assert!(edited.contains("has the form of 4.x and changes allow_anonymous"), "{edited}");
    assert!(Installation::with("").and("etc/emqx.conf", "").load("").unwrap_err().contains("is empty"));
    let missing = Installation(tempfile::tempdir().unwrap()).and("etc/acl.conf", "");
    assert!(missing.load("").unwrap_err().contains("etc/emqx.conf cannot be read"));
}

#[test]
fn a_later_layer_wins_and_values_of_the_cluster_stand_below_variables() {
    let installation = Installation::with("mqtt { max_inflight = 3, max_qos_allowed = 0 }\nlisteners.tcp.default.access_rules = [\"deny all\"]")
        .and("etc/base.hocon", "mqtt { max_inflight = 1, max_topic_levels = 1, max_clientid_len = 31 }")
        .and(CLUSTER, "mqtt { max_inflight = 2, max_topic_levels = 2 }\nlisteners.tcp.default.access_rules = [\"allow 10.0.0.1\", \"allow all\"]");
    let settings = installation.settings("mqtt__MAX_QOS_ALLOWED=1");
    assert_values(
        &settings,
        "
        mqtt.max_clientid_len = 31
        mqtt.max_topic_levels = 2
        zone.default.max_inflight = 3
        mqtt.max_qos_allowed = 1
        listener.tcp.default.access.1 = deny all
        listener.tcp.default.access.2 =",
    );
    assert_eq!(settings.values.entry("mqtt.max_topic_levels").unwrap().1.to_string(), format!("{CLUSTER} line 1"));
    assert_eq!(Vec::from_iter(crate::cluster_layer_values(&settings).into_keys()), ["mqtt.max_topic_levels"]);

    let of_cluster =
        [("zone.default.max_inflight", "9"), ("mqtt.max_qos_allowed", "2")].map(|(a, b)| (a.into(), b.into()));
    let installation = installation.and(CLUSTER, "mqtt.max_topic_levels = 5");
    let next = config::reload(&settings, &settings.modules, ReloadSection::All, of_cluster.into()).unwrap();
    assert_values(&next, "zone.default.max_inflight = 9\nmqtt.max_qos_allowed = 1\nmqtt.max_topic_levels = 5");

    let old = installation
        .and("data/configs/cluster-override.conf", "mqtt { max_qos_allowed = 2, max_inflight = 7 }")
        .and("data/configs/local-override.conf", "mqtt.max_inflight = 8");
    assert_values(
        &old.settings("MQTT__MAX_QOS_ALLOWED=1"),
        "
        mqtt.max_qos_allowed = 2
        zone.default.max_inflight = 8
        mqtt.max_topic_levels = 128",
    );
}

#[test]
fn mistakes_have_the_consequences_that_they_have_in_emqx_5() {
    let warnings = Installation::with("allow_anonymous = false\nsession { a = 1, b = 2 }").settings("").warnings;
    assert_eq!(warnings.len(), 2, "{warnings:?}");
    assert!(warnings[1].starts_with("etc/emqx.conf line 2: session has no effect"), "{warnings:?}");
    let refusal = Installation::with("mqtt {\n max_inflihgt = 5\n max_inflight = many\n}").load("").unwrap_err();
    assert!(refusal.contains("line 2: mqtt.max_inflihgt: EMQX 5.8 has no such key"), "{refusal}");
    assert!(refusal.contains("line 3: mqtt.max_inflight: must be a whole number"), "{refusal}");
    assert_eq!(
        Installation::with("").settings("XYZZY=1\nSERVICE_HOST=10.0.0.1\nDASHBOARD_PORT=tcp://a:1").warnings,
        [""; 0]
    );

    let unknown = "MQTT__NOTHING=1\nLISTENERS__TCP__EXTERNAL__NOTHING=1\nLISTENERS__TCP__DEFAULT__BIND__PORT=1\nLISTENERS__WS__DEFAULT__X=1";
    let settings =
        Installation::with("listeners { tcp.default.bind = 1999, ws.default = marked_for_deletion }").settings(unknown);
    assert_eq!(settings.warnings.len(), 4, "{:?}", settings.warnings);
    assert_eq!(listeners(&settings)[..2], ["mqtt:tcp:default 0.0.0.0:1999", "mqtt:ssl:default 0.0.0.0:8883"]);
    assert_eq!(settings.listeners.len(), 3);
    assert!(crate::select_mode(Environment::from_pairs([("EMQX_COMPAT", "6")])).is_err());
}

#[test]
fn a_key_of_a_later_version_is_a_note_unless_it_protects_something() {
    let base = r#"authentication { mechanism = password_based, backend = http, url = "http://h" }
        connectors.http.a { url = "http://h" }
        actions.http.a { connector = a, fallback_actions = [], created_at = 1, last_modified_at = 2, parameters {} }"#;
    let load = |key: &str, value: &str| Installation::with(&format!("{base}\n{key} = {value}")).load("");
    for (key, harmless, protecting) in [
        ("authentication.precondition", "\"\"", Some("\"str_eq(zone, 'a')\"")),
        ("authentication.key_of_tomorrow", "\"\"", Some("x")),
        ("authorization.include_mountpoint", "false", Some("true")),
        ("zones.a.mqtt.namespace_as_mountpoint", "false", Some("true")),
        ("multi_tenancy.allow_only_managed_namespaces", "false", None),
        ("multi_tenancy.default_max_sessions", "infinity", None),
        ("dashboard.default_mfa", "none", Some("{ mechanism = totp }")),
        ("dashboard.password_expired_time", "0", Some("30d")),
        ("dashboard.unsuccessful_login_max_attempts", "5", Some("3")),
        ("listeners.tcp.default.messages_burst", "\"100/1m\"", None),
        ("listeners.ssl.default.ssl_options.session_tickets", "stateless", None),
        ("actions.http.a.resource_opts.health_check_timeout", "60s", None),
        ("durable_storage.db_groups.a.storage_quota", "1GB", None),
        ("license.key", "default", None),
    ] {
        let settings = load(key, harmless).unwrap_or_else(|why| panic!("{why}"));
        assert!(settings.layers.translated.as_ref().unwrap().ignored.iter().any(|(_, it)| it == key), "{key}");
        if let Some(value) = protecting {
            assert!(load(key, value).err().is_some_and(|why| why.contains(key)), "{key}");
        }
    }
    // These start in EMQX 5.8 and in release 0.4.
    for (settings, word) in [
        (load("schema_validation.validations", "[{ name = a }]"), "schema_validation"),
        (load("multi_tenancy.default_max_sessions", "10"), "multi_tenancy"),
        (Installation::with("").load("NODE__DEFAULT_LISTENER_ADDRESS=loopback"), "DEFAULT_LISTENER_ADDRESS"),
    ] {
        let settings = settings.unwrap_or_else(|why| panic!("{why}"));
        assert!(settings.warnings.iter().any(|it| it.contains(word)), "{word}");
    }
}

#[test]
fn a_restriction_that_cannot_be_applied_stops_the_start() {
    for (conf, cause) in [
        (
            "listeners.quic.default.ssl_options { verify = verify_peer, enable_crl_check = true }",
            "flockmq.listener.quic.default.crl_cache_urls",
        ),
        (
            "listeners.wss.default.ssl_options { verify = verify_peer, verify_peer_ext_key_usage = clientAuth }",
            "cannot make that check",
        ),
        ("listeners.ssl.default.ssl_options.verify = verify_pear", "must be one of"),
        ("listeners.ssl.default.ssl_options.keyfile = \"-----BEGIN\\ns3cret\"", "must be the path"),
        ("listeners.tcp.default.access_rules = [\"deny some\"]", "must be allow or deny"),
        ("listeners.tcp.default.proxy_protocol = true\nmqtt.peer_cert_as_username = dn", "only cn"),
        ("dashboard.listeners.https { bind = 18084, ssl_options.ciphers = [a] }", "cipher suites"),
        ("exhook.servers = [{name = a, url = \"http://s3cret\"}]", "may check clients"),
        ("plugins.states = [{name_vsn = a}]", "may check clients"),
        ("rpc.protocol = ssl", "would lack TLS"),
        ("gateway.stomp.listeners.tcp.a { bind = 1, access_rules = [\"deny all\"] }", "cannot apply"),
    ] {
        let refusal = Installation::with(conf).load("").err().unwrap_or_default();
        assert!(
            refusal.contains("etc/emqx.conf line ") && refusal.contains(cause) && !refusal.contains("s3cret"),
            "{conf}: {refusal}"
        );
    }
    Installation::with(
        "exhook.servers = [{enable = false}]\nlisteners.ssl.default { enabled = false, ssl_options.x = 1 }",
    )
    .settings("");
}

#[test]
fn listeners_zones_and_tls_are_translated() {
    let settings = Installation::with(
        r#"mqtt { max_inflight = 5, keepalive_multiplier = 2, peer_cert_as_username = cn, session_expiry_interval = 0s }
        mqtt { mqueue_priorities { "a/b" = 3 }, server_keepalive = 30, shared_subscription_strategy = round_robin_per_group }
        zones.big.mqtt { max_packet_size = 2MB, server_keepalive = disabled }
        listeners.tcp.default { bind = "[::]:1883", max_conn_rate = "120/m", bytes_rate = "1MB/s", messages_rate = "10/s" }
        listeners.ws.default.websocket { mqtt_path = "/", proxy_address_header = "" }
        listeners.quic.default { enabled = true, max_ack_delay_ms = 5 }
        listeners.ssl.own { bind = ":8884", zone = big, ssl_options {
          certfile = "${EMQX_ETC_DIR}/a.pem", keyfile = "/k.pem", verify = verify_peer, fail_if_no_peer_cert = true
          versions = [tlsv1.2], ciphers = "ECDHE-RSA-AES128-GCM-SHA256,PSK-AES128-CBC-SHA", enable_crl_check = true
          ocsp { enable_ocsp_stapling = true, responder_url = "http://127.0.0.1/", issuer_pem = i.pem } } }
        flockmq { listener.ssl.own.crl_cache_urls = ["http://127.0.0.1/a"], "listener.tcp.more" = 1999, zone.default.max_mqueue_bytes = 5MB }"#,
    )
    .settings("FLOCKMQ__LISTENER__TCP__MORE__ACCESS__1=deny all\nFLOCKMQ__NODE__IO_URING=false");
    assert_values(
        &settings,
        "
        zone.big.max_inflight = 5
        zone.big.max_packet_size = 2MB
        zone.big.server_keepalive =
        zone.big.max_mqueue_bytes = 5MB
        zone.default.server_keepalive = 30
        zone.default.keepalive_backoff = 1
        zone.default.mqueue_priorities = a/b=3
        zone.tcp_default.rate_limit.conn_messages_in = 10,1s
        zone.tcp_default.enable_acl = on
        listener.tcp.default = [::]:1883
        listener.tcp.default.max_conn_rate = 2
        listener.tcp.default.rate_limit = 1048576,1s
        listener.tcp.default.peer_cert_as_username =
        listener.ws.default.proxy_address_header = (none)
        listener.quic.default = 0.0.0.0:14567
        listener.ssl.own = 8884
        listener.ssl.own.certfile = etc/a.pem
        listener.ssl.own.cacertfile = etc/certs/cacert.pem
        listener.ssl.own.fail_if_no_peer_cert = true
        listener.ssl.own.tls_versions = tlsv1.2
        listener.ssl.own.psk_ciphers = PSK-AES128-CBC-SHA
        listener.ssl.own.ocsp_issuer_pem = i.pem
        listener.ssl.own.peer_cert_as_username = cn
        listener.tcp.more.zone = default
        listener.tcp.more.access.1 = deny all
        node.io_uring = off",
    );
    assert!(settings.zones["default"].session_expiry_interval.is_zero());
    assert_eq!(crate::to_document(&settings)["mqtt"]["peer_cert_as_username"], "cn");
    assert!(Installation::with("flockmq.node.shard = 1").load("").unwrap_err().contains("Did you mean node.shards?"));
}

#[test]
fn discovery_is_set_as_by_the_chart_and_the_operator() {
    let dns = "NAME=rel\nHOST=rel-0.rel-headless.ns.svc.cluster.local\nCLUSTER__DISCOVERY_STRATEGY=dns\nNODE__ROLE=replicant\n\
               CLUSTER__DNS__NAME=rel-headless.ns.svc.cluster.local\nCLUSTER__DNS__RECORD_TYPE=srv\nRPC__PORT_DISCOVERY=manual";
    let installation = Installation::with("node.name = \"a@b\"");
    assert_values(
        &installation.settings(dns),
        "
        node.name = rel@rel-0.rel-headless.ns.svc.cluster.local
        node.role = replicant
        cluster.dns.app = rel
        cluster.dns.type = srv",
    );
    let k8s = installation.settings(
        "NODE__NAME=x@h\nNODE_NAME=y@h\nCLUSTER__DISCOVERY_STRATEGY=k8s\nCLUSTER__K8S__ADDRESS_TYPE=hostname",
    );
    assert_values(
        &k8s,
        "cluster.k8s.app_name = y\ncluster.k8s.namespace = default\ncluster.k8s.address_type = hostname",
    );
    for seeds in ["[a@h, b@h]", "a@h,b@h", r#"["a@h","b@h"]"#] {
        let settings =
            installation.settings(&format!("CLUSTER__DISCOVERY_STRATEGY=static\nCLUSTER__STATIC__SEEDS={seeds}"));
        assert!(matches!(settings.cluster.discovery, Discovery::Static(it) if it.seeds == ["a@h", "b@h"]), "{seeds}");
    }
    let etcd =
        installation.settings("CLUSTER__DISCOVERY_STRATEGY=etcd\nCLUSTER__ETCD__SERVER=http://root:s3cret@127.0.0.1:1");
    assert_values(&etcd, "cluster.etcd.prefix = emqxcl");
    assert!(!hocon::write(&crate::to_document(&etcd)).contains("s3cret"));

    let broken = Installation::with("node {\n  name = \"a@b\"\n  data_dir = \"/d\"\n}\nmqtt {");
    assert_eq!(config::locate_node(broken.0.path(), &environment("")), ("a@b".to_owned(), "/d".into()));
}

#[test]
fn the_log_and_the_features_are_translated_also_in_older_spellings() {
    let old = r#"log { console_handler { enable = true, level = error }
          file_handlers.mine { enable = true, level = info, file = "/var/log/a.log", rotation { enable = true, count = 3 }, max_size = 1MB } }
        prometheus { enable = true, push_gateway_server = "http://127.0.0.1:1", interval = 2s, mnesia_collector = disabled }
        dashboard.listeners.https { enable = true, bind = 18084, certfile = c.pem, keyfile = k.pem }
        broker.shared_subscription_strategy = sticky, mqtt.keepalive_backoff = 0.9, delayed.enable = false
        retainer { msg_expiry_interval = 1h, backend { storage_type = disc, max_retained_messages = 7 } }
        rewrite = [{action = all, source_topic = "x/#", re = "^x/(.+)$", dest_topic = "${clientid}/$1"}]
        auto_subscribe.topics = [{topic = "to/${username}/#"}, {topic = "to/${host}"}]
        gateway { stomp.listeners.tcp.default.bind = 61614, coap { enable = false }, exproto {}
          mqttsn { listeners.udp.default.bind = 1885, predefined = [{id = 1, topic = t}] }
          lwm2m { auto_observe = true, listeners.udp.default.bind = 5783, translators.command { topic = "down/#", qos = 0 } } }"#;
    let settings = Installation::with(old).settings("");
    assert_values(
        &settings,
        "
        log.to = both
        log.level = info
        log.dir = /var/log
        log.file = a.log
        log.rotation.count = 3
        log.rotation.size = 1MB
        prometheus.interval = 2000
        dashboard.listener.https.certfile = c.pem
        broker.shared_subscription_strategy = sticky
        zone.default.keepalive_backoff = 0.9
        retainer.max_retained_messages = 7
        module.rewrite.sub.rule.001 = x/# ^x/(.+)$ %c/$1
        module.subscription.001.topic = to/%u/#
        module.subscription.001.qos = 0
        mqtt.sn.predefined.topic.1 = t
        lwm2m.mountpoint = lwm2m/%e/
        lwm2m.topics.command = down/#",
    );
    assert!(!settings.modules.delayed && settings.modules.loaded.is_on("emqx_mod_rewrite"));
    assert_eq!(
        listeners(&settings)[4..],
        ["lwm2m:udp 0.0.0.0:5783", "mqttsn:udp 0.0.0.0:1885", "stomp:tcp 0.0.0.0:61614"]
    );
    assert_eq!(settings.warnings.len(), 2, "{:?}", settings.warnings);
    for (variables, to) in [
        ("", "file"),
        ("DEFAULT_LOG_HANDLER=console", "console"),
        ("DEFAULT_LOG_HANDLER=console\nLOG__TO=both", "both"),
    ] {
        assert_values(&Installation::with("").settings(variables), &format!("log.to = {to}"));
    }
}

#[test]
fn the_recorded_settings_load_and_loading_their_display_changes_nothing() {
    let installation = Installation::with(RECORDED).and("data/authz/acl.conf", "{allow, all}.");
    let settings = installation.settings("");
    assert_eq!(settings.warnings, [""; 0]);
    let ignored = &settings.layers.translated.as_ref().unwrap().ignored;
    for key in ["rpc.mode", "force_gc.count", "listeners.tcp.default.acceptors", "durable_sessions.enable"] {
        assert!(ignored.iter().any(|(_, it)| it == key), "{key}");
    }
    let shown = hocon::write(&crate::to_document(&settings));
    assert!(!shown.contains("emqxsecretcookie") && !shown.contains("public"), "{shown}");
    for overlay in [Overlay::Merge, Overlay::Replace] {
        let changes = crate::changes(&settings, &hocon::parse(&shown, "f").unwrap(), overlay, Trust::Owner);
        assert_eq!(changes.unwrap_or_else(|why| panic!("{why}")).values, config::ClusterValues::new());
    }
}

#[test]
fn a_further_layer_becomes_values_of_the_cluster() {
    let conf = "mqtt { max_inflight = 5, max_topic_levels = 9 }\nauthentication = [{mechanism = password_based, backend = built_in_database}]\n\
                listeners.ssl.default { enable = false, ssl_options.verify = verify_peer }";
    let installation = Installation::with(conf);
    let settings = installation.settings("");
    let after = |text: &str, overlay| {
        let changes = crate::changes(&settings, &hocon::parse(text, "f").unwrap(), overlay, Trust::Request);
        let changes = changes.map_err(|problems| problems.to_string())?;
        Ok::<_, String>((
            config::reload(&settings, &settings.modules, ReloadSection::None, changes.values).unwrap(),
            changes.notes,
        ))
    };
    let (merged, notes) =
        after("mqtt.max_inflight = 6, node.name = \"a@b\", delayed.enable = false", Overlay::Merge).unwrap();
    assert_values(&merged, "zone.default.max_inflight = 6\nmqtt.max_topic_levels = 9");
    assert!(!merged.modules.delayed && notes == ["Each node has its own value: node.name"], "{notes:?}");
    assert_values(&after("mqtt.max_inflight = 6", Overlay::Replace).unwrap().0, "mqtt.max_topic_levels = 128");
    assert_values(
        &after("listeners.ssl.default.enable = true", Overlay::Merge).unwrap().0,
        "listener.ssl.default.verify = verify_peer",
    );

    let chains = "authentication = [{mechanism = jwt, algorithm = hmac-based, secret = s, use_jwks = false}]\n\
                  authorization.sources = [{type = built_in_database}]";
    let count = |overlay| after(chains, overlay).unwrap().0.back_ends.named.len();
    assert_eq!([count(Overlay::Merge), count(Overlay::Replace)], [4, 2]);
    assert!(after("\nmqtt.nothing = 1", Overlay::Merge).is_err_and(|why| why.starts_with("f line 2: mqtt.nothing")));
}

#[test]
fn the_sources_of_a_backup_follow_the_acl_file_unless_it_is_as_shipped() {
    let installation = Installation::with("");
    let settings = installation.settings("");
    let backup = r#"authorization.sources = [{type = built_in_database}, {type = file, rules = "{allow, all}."}]"#;
    for (rules, place) in [("{deny, all}.", 0), (crate::access::SHIPPED_RULES, 1)] {
        let (mut backup, rules) = (hocon::parse(backup, "f").unwrap(), auth::acl_file::parse(rules).unwrap());
        let values = crate::data::backup_changes(&settings, &mut backup, Trust::Owner, &rules).unwrap().values;
        let named = config::reload(&settings, &settings.modules, ReloadSection::None, values).unwrap().back_ends.named;
        assert_eq!((named.len(), named[place].name.as_str()), (2, "file"));
    }
}
