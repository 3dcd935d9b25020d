//! Tests of loading: from files and variables to settings.

mod gateways;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::*;
use crate::groups::{GROUPS, find_declaration};
use crate::reader::Reader;

/// An installation in a temporary directory.
struct Installation {
    dir: tempfile::TempDir,
}

impl Installation {
    /// Creates an installation with this `etc/emqx.conf`.
    fn with(conf: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let installation = Self { dir };
        installation.file("etc/emqx.conf", conf);
        installation
    }

    fn file(&self, path: &str, text: &str) {
        let path = self.dir.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn load(&self, variables: &[(&str, &str)]) -> Result<Settings, Problems> {
        load(self.dir.path(), &Environment::from_pairs(variables.iter().copied()))
    }

    fn settings(&self, variables: &[(&str, &str)]) -> Settings {
        self.load(variables).unwrap_or_else(|problems| panic!("{problems}"))
    }
}

/// Returns the text of the problems in this `etc/emqx.conf`.
fn refusal(conf: &str) -> String {
    Installation::with(conf).load(&[]).map(|_| ()).unwrap_err().to_string()
}

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

#[test]
fn every_setting_of_4_4_is_declared_in_its_group() {
    let mut declared = BTreeSet::new();
    for group in GROUPS.iter() {
        for row in &group.rows {
            assert!(declared.insert(format!("{} {}", group.name, row.key)), "{} is declared twice", row.key);
            let is_described = !row.doc.is_empty();
            assert_eq!(is_described, row.effect == Effect::Works, "{}", row.key);
        }
    }
    // Groups and keys of the schema of EMQ X 4.4.19.
    for key in include_str!("tests/keys-of-4.4.txt").lines() {
        assert!(declared.contains(key), "{key} is missing");
    }
}

/// Returns the keys of the rows that fill a field.
fn used_keys(root: &Path, values: &Values) -> BTreeSet<&'static str> {
    let reader = Reader::new(root, values, Vec::new());
    Settings::read(&reader, &Environment::default(), None);
    reader.findings.take().keys.iter().filter_map(|key| Some(find_declaration(key)?.1.key)).collect()
}

#[test]
fn the_settings_that_work_are_those_that_fill_a_field() {
    let conf = "listener.tcp.a = 1\nlistener.ssl.a = 2\nlistener.ws.a = 3\nlistener.wss.a = 4\nlistener.quic.a = 5\n\
                zone.z.max_inflight = 1\nbroker.g.shared_subscription_strategy = sticky\nlog.error.file = e.log\n\
                listener.tcp.a.access.1 = allow all\nlistener.ssl.a.access.1 = allow all\nlistener.ws.a.access.1 = allow all\n\
                listener.wss.a.access.1 = allow all\nlistener.quic.a.access.1 = allow all\n";
    let sources = crate::settings::back_ends::named::one_of_each();
    let installation = Installation::with(&format!(
        "{conf}{sources}plugins.preset.emqx_mod_delayed = on\ncluster.discovery = static\nlistener.ssl.a.certfile = c\nlistener.ssl.a.keyfile = k\nlistener.wss.a.certfile = c\nlistener.wss.a.keyfile = k\n\
         listener.quic.a.certfile = c\nlistener.quic.a.keyfile = k\n"
    ));
    installation.file(
        "etc/plugins/emqx_auth_mnesia.conf",
        "auth.user.1.username = u\nauth.user.1.password = p\nauth.client.1.clientid = c\nauth.client.1.password = p\n",
    );
    let plugins = ["http", "jwt", "ldap", "mongo", "mysql", "pgsql", "redis"]
        .map(|name| format!("{{emqx_auth_{name}, true}}.\n"));
    installation.file("data/loaded_plugins", &(plugins.concat() + "{emqx_exhook, true}.\n"));
    installation.file(
        "etc/plugins/emqx_bridge_mqtt.conf",
        "bridge.mqtt.a.address = h\nbridge.mqtt.a.subscription.1.topic = t\nbridge.mqtt.a.topic.1.filter = t\n",
    );
    installation.file("etc/plugins/emqx_exhook.conf", "exhook.server.a.url = http://h:1\n");
    installation.file(
        "etc/plugins/emqx_auth_http.conf",
        "auth.http.auth_req.headers.a = b\nauth.http.super_req.headers.a = b\nauth.http.acl_req.headers.a = b\n",
    );
    installation.file("etc/plugins/emqx_auth_jwt.conf", "auth.jwt.verify_claims.sub = a\n");
    installation.file(
        "etc/plugins/emqx_auth_mongo.conf",
        "auth.mongo.auth_query.password_hash = sha256\nauth.mongo.acl_query.selector.1 = username=%u\n",
    );
    installation.file("etc/plugins/emqx_auth_mysql.conf", "auth.mysql.password_hash = plain\n");
    installation
        .file("etc/plugins/emqx_auth_pgsql.conf", "auth.pgsql.username = u\nauth.pgsql.password_hash = plain\n");
    installation.file("etc/plugins/emqx_auth_redis.conf", "auth.redis.password_hash = plain\n");
    installation
        .file("etc/plugins/emqx_auth_ldap.conf", "auth.ldap.filters.1.key = a\nauth.ldap.filters.1.value = b\n");
    installation.file("etc/plugins/emqx_sn.conf", "mqtt.sn.predefined.topic.1 = t\n");
    installation.file("etc/plugins/emqx_stomp.conf", "stomp.listener.ssl = on\nstomp.websocket = 8\n");
    installation.file("etc/plugins/emqx_coap.conf", "coap.bind.dtls.1 = 6\n");
    installation.file("etc/plugins/emqx_lwm2m.conf", "lwm2m.bind.dtls.1 = 7\n");
    let settings = installation.settings(&[("EMQX_PLUGINS__ENABLED", "emqx_sn,emqx_stomp,emqx_coap,emqx_lwm2m")]);
    let mut used = used_keys(installation.dir.path(), &settings.values);
    for strategy in [
        "mcast\n",
        "dns\ncluster.dns.name = a\ncluster.dns.app = b\n",
        "etcd\ncluster.etcd.server = http://a\n",
        "k8s\ncluster.k8s.apiserver = http://a\ncluster.k8s.service_name = a\ncluster.k8s.app_name = a\ncluster.k8s.namespace = a\n",
    ] {
        let one = Installation::with(&format!("cluster.discovery = {strategy}")).settings(&[]);
        used.extend(used_keys(installation.dir.path(), &one.values));
    }
    for group in GROUPS.iter() {
        for row in group.rows.iter().filter(|row| row.effect == Effect::Works) {
            assert!(used.contains(row.key), "{} should work, but is not read", row.key);
        }
        for row in group.rows.iter().filter(|row| row.effect != Effect::Works) {
            // All listeners are read alike, although QUIC ignores some settings.
            let is_quic = row.key.starts_with("listener.quic.");
            assert!(is_quic || !used.contains(row.key), "{} should have no effect, but is read", row.key);
        }
    }
}

fn shipped_file() -> String {
    fs::read_to_string(repository().join("release/etc/emqx.conf")).unwrap()
}

#[test]
fn the_shipped_file_is_short_and_opens_its_listeners() {
    assert!(shipped_file().lines().count() <= 48, "two screens");
    let settings = load(&repository().join("release"), &Environment::default()).unwrap();
    let open: Vec<String> =
        settings.listeners.iter().map(|listener| format!("{} {}", listener.full_name(), listener.address)).collect();
    let ports = [("tcp", 1883), ("ssl", 8883), ("ws", 8083), ("wss", 8084)];
    assert_eq!(open, ports.map(|(protocol, port)| format!("mqtt:{protocol}:external 0.0.0.0:{port}")));
    assert_eq!(Installation::with(&shipped_file()).settings(&[]).values.without_effect(), []);
}

#[test]
fn an_empty_file_and_the_shipped_one_differ_only_in_the_listeners() {
    let installation = Installation::with(&shipped_file());
    let shipped = installation.settings(&[]);
    for (key, ..) in shipped.values.iter_with_origins().filter(|(.., origin)| **origin != Origin::Default) {
        let parts = ["external", "zone", "keyfile", "certfile", "cacertfile"];
        let is_of_listener = key.starts_with("listener.") && parts.iter().any(|part| key.ends_with(part));
        assert!(key == "node.name" || is_of_listener, "{key}");
    }
    installation.file("etc/emqx.conf", "");
    let empty = installation.settings(&[]);
    for listener in &shipped.listeners {
        assert_eq!(Zone { name: String::new(), ..Zone::clone(&listener.zone) }, *empty.zones[""]);
    }
    let rest = |settings: Settings| {
        let (values, layers) = Default::default();
        format!("{:#?}", Settings { listeners: Vec::new(), zones: Default::default(), values, layers, ..settings })
    };
    assert_eq!(rest(shipped), rest(empty));
}

#[test]
fn each_zone_and_gateway_is_protected_without_a_line() {
    let installation = Installation::with("listener.tcp.a = 1\nlistener.ws.b = 2\nlistener.ws.b.zone = new\n");
    installation.file("etc/plugins/emqx_coap.conf", "coap.bind.udp.1 = 3\n");
    installation.file("etc/plugins/emqx_lwm2m.conf", "lwm2m.bind.udp.1 = 4\n");
    let settings = installation.settings(&[("EMQX_PLUGINS__ENABLED", "emqx_sn,emqx_stomp,emqx_coap,emqx_lwm2m")]);
    assert_eq!(settings.all_listeners().count(), 6);
    for Listener { zone, .. } in settings.all_listeners() {
        assert_eq!((zone.allow_anonymous, zone.enable_acl, zone.enable_ban), (AnonymousPolicy::Auto, true, true));
        assert_eq!((zone.max_mqueue_len, zone.max_mqueue_bytes), (None, Some(crate::AUTO_BYTES)));
        assert_eq!(zone.mqueue_bytes_in_memory(), Some(1 << 30));
        assert_eq!(zone.session_expiry_interval.as_secs(), u64::from(u32::MAX));
        assert_eq!((zone.session_durability, zone.ignore_loop_deliver), (SessionDurability::Quorum, false));
    }
    assert_eq!(settings.broker.session_alone_after, Some(Duration::from_secs(3)));
    assert!(settings.access.acl_file.ends_with("etc/acl.conf"));
}

#[test]
fn the_lines_of_an_older_file_count_and_are_not_reported() {
    let text = include_str!("distributed.conf");
    let settings = Installation::with(text).settings(&[]);
    assert!(settings.values.iter().all(|(key, _)| settings.values.is_as_shipped(key)));
    assert_eq!(changes_to_shipped_file(text), Some(Vec::new()));
    assert_eq!(settings.zones["external"].allow_anonymous, AnonymousPolicy::Allow);
    assert!(settings.values.is_changed("allow_anonymous") && settings.zones["internal"].bypass_auth_plugins);
    assert!(are_shipped_ciphers(&settings.listeners[2].tls.as_ref().unwrap().ciphers));
}

#[test]
fn the_reference_page_is_up_to_date() {
    let path = repository().join("docs/reference/settings.md");
    let page = reference::page();
    if std::env::var_os("UPDATE").is_some() {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, &page).unwrap();
    }
    let kept = fs::read_to_string(&path).unwrap_or_default();
    assert!(kept == page, "docs/reference/settings.md is out of date: make docs");
}

#[test]
fn an_empty_file_gives_the_defaults() {
    let settings = Installation::with("").settings(&[]);
    assert!(settings.cluster.autoheal);
    assert_eq!(settings.cluster.autoclean, Some(Duration::from_secs(300)));
    assert_eq!(Installation::with("cluster.autoclean = off").settings(&[]).cluster.autoclean, None);
    assert_eq!(settings.broker.shared_strategy, SharedStrategy::Random);
    assert_eq!(settings.node.cookie, None);
    for (line, shown) in [("node.cookie = emqxsecretcookie", "None"), ("node.cookie = own", "Some(******)")] {
        assert_eq!(format!("{:?}", Installation::with(line).settings(&[]).node.cookie), shown);
    }
    for (conf, address) in [
        ("node.name = a@127.0.0.2", "127.0.0.2"),
        ("node.name = a@localhost", "127.0.0.1"),
        ("node.name = a@10.0.0.1", "0.0.0.0"),
        ("node.name = a@127.0.0.1\nnode.dist_use_interface = 0.0.0.0", "0.0.0.0"),
    ] {
        assert_eq!(Installation::with(conf).settings(&[]).node.dist_use_interface.to_string(), address, "{conf}");
    }
    assert_eq!(settings.listeners.len(), 0);
    assert_eq!(settings.zones[""].max_packet_size, Some(1 << 20));
    assert_eq!(settings.node.max_memory, MemoryLimit::Share);
    let addresses: Vec<_> = settings.peer_addresses().map(|a| a.to_string()).collect();
    assert_eq!(addresses, ["127.0.0.1:4370"]);
}

#[test]
fn a_login_in_the_url_of_etcd_is_used_and_not_shown() {
    let etcd = "cluster.discovery = etcd\ncluster.etcd.server = http://a:2379, http://root:hidden@b:2379\n";
    let named = format!("{etcd}cluster.etcd.username = other\ncluster.etcd.password = hidden too\n");
    for (conf, name, password) in [(etcd, "root", "hidden"), (&named, "other", "hidden too")] {
        let cluster = Installation::with(conf).settings(&[]).cluster;
        assert!(!format!("{cluster:?}").contains("hidden"), "{cluster:?}");
        let Discovery::Etcd(EtcdDiscovery { servers, login, .. }) = cluster.discovery else { panic!("it is etcd") };
        assert_eq!(servers, ["http://a:2379", "http://b:2379"]);
        assert_eq!(login, Some((name.to_owned(), Secret::new(password.to_owned()))));
    }
}

#[test]
fn the_largest_packet_that_mqtt_can_express_is_no_limit() {
    for (value, bytes) in [("2MB", Some(2 << 20)), ("256MB", None), ("1GB", None), ("0", None)] {
        let settings = Installation::with(&format!("mqtt.max_packet_size = {value}")).settings(&[]);
        assert_eq!(settings.zones[""].max_packet_size, bytes, "{value}");
    }
}

#[test]
fn the_web_hook_takes_its_names_of_4_2_also_beside_the_shipped_lines() {
    let installation = Installation::with("");
    let older = "web.hook.api.url = http://old\nweb.hook.encode_payload = base64\nweb.hook.ssl.cafile = /ca.pem\n";
    for (line, expected) in [("http://127.0.0.1:80", "http://old"), ("http://new", "http://new")] {
        let lines = format!("{older}web.hook.url = {line}\nweb.hook.body.encoding_of_payload_field = plain\n");
        installation.file("etc/plugins/emqx_web_hook.conf", &lines);
        let hook = installation.load(&[]).unwrap().web_hook;
        assert_eq!((hook.url.reveal(), hook.encoding), (expected, crate::PayloadEncoding::Base64));
        assert!(hook.tls.cacertfile.is_some());
    }
}

#[test]
fn a_line_in_another_encoding_is_refused() {
    let installation = Installation::with("");
    let conf = installation.dir.path().join("etc/emqx.conf");
    fs::write(&conf, b"# Hello\nzone.external.mountpoint = Gr\xfc\xdfe/\n").unwrap();
    let text = installation.load(&[]).map(|_| ()).unwrap_err().to_string();
    assert!(
        text.starts_with("etc/emqx.conf cannot be read: line 2 is not UTF-8 text. Save the file as UTF-8"),
        "{text}"
    );
    // Comments may have any encoding.
    fs::write(&conf, b"# Gr\xfc\xdfe\nacl_nomatch = deny\n").unwrap();
    assert!(installation.load(&[]).is_ok());
}

#[test]
fn files_may_have_a_byte_order_mark() {
    let conf = "node.name = a@127.0.0.1\nacl_nomatch = deny\nzone.external.mountpoint = \u{e9}/\n";
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    let dos = conf.replace('\n', "\r\n");
    let forms = [
        format!("\u{feff}{conf}").into_bytes(),
        dos.clone().into_bytes(),
        utf16(&format!("\u{feff}{dos}")),
        format!("\u{feff}{conf}").encode_utf16().flat_map(u16::to_be_bytes).collect(),
    ];
    for form in forms {
        let installation = Installation::with("");
        fs::write(installation.dir.path().join("etc/emqx.conf"), &form).unwrap();
        installation.file("etc/plugins/emqx_retainer.conf", "");
        let plugin = installation.dir.path().join("etc/plugins/emqx_retainer.conf");
        fs::write(plugin, utf16("\u{feff}retainer.max_retained_messages = 7\r\n")).unwrap();
        let settings = installation.settings(&[]);
        assert_eq!(settings.node.name, "a@127.0.0.1");
        assert_eq!(settings.zones["external"].mountpoint.as_deref(), Some("\u{e9}/"));
        assert_eq!(settings.retainer.max_retained_messages, Some(7));
    }
}

#[test]
fn a_file_of_emqx_5_is_reported_in_one_line() {
    let files = [
        "node.name = \"emqx@127.0.0.1\"\nlisteners.tcp.default {\n  bind = \"0.0.0.0:1883\"\n}\n",
        "node {\n  name = \"emqx@127.0.0.1\"\n  cookie = emqxsecretcookie\n}\n",
        "## x\nauthentication = [\n  {\n    mechanism = password_based\n  }\n]\n",
        "{\"node\": {\"name\": \"emqx@127.0.0.1\"}}\n",
        "log: {\n  console: { enable: true }\n}\n",
        "dashboard { listeners.http { bind = 18083 } }\ncluster.name = emqxcl\n",
    ];
    for file in files {
        let text = refusal(file);
        assert_eq!(text.lines().count(), 1, "{text}");
        assert!(text.starts_with("etc/emqx.conf is a file of EMQX 5 (HOCON: line "), "{text}");
        assert!(text.contains("a file of EMQ X 4.x is needed"), "{text}");
    }
    // A single invalid line does not make a file of EMQX 5.
    assert!(refusal("acl_nomatch = deny\nallow_anonymous\n").starts_with("Syntax error in etc/emqx.conf after line 2"));
}

#[test]
fn a_secret_may_be_in_a_file() {
    let installation = Installation::with("node.cookie = file://secrets/cookie\n");
    let listener = [("EMQX_LISTENER__SSL__EXTERNAL__KEY_PASSWORD_FILE", "secrets/key")];
    let problems = installation.load(&listener).unwrap_err().to_string();
    assert!(problems.contains("node.cookie: the file") && problems.contains("key_password: the"), "{problems}");
    installation.file("secrets/cookie", "one\n");
    installation.file("secrets/key", "two\r\n");
    let settings = installation.settings(&listener);
    assert_eq!(settings.values.entry("listener.ssl.external.key_password").unwrap().0, "two");
    assert!(!settings.warnings.iter().any(|line| line.contains("KEY_PASSWORD_FILE")), "{:?}", settings.warnings);
    assert_eq!(settings.node.cookie.as_ref().unwrap().reveal(), "one");
    let short = installation.load(&[("EMQX_NODE_COOKIE_FILE", "secrets/key")]).unwrap();
    assert_eq!(short.node.cookie.unwrap().reveal(), "two");
}

#[test]
fn a_key_of_emqx_5_is_reported_with_the_key_of_4() {
    for (theirs, ours) in [
        ("authorization.no_match = deny", "acl_nomatch"),
        ("listeners.tcp.default.bind = 1883", "listener.tcp.external"),
        ("cluster.discovery_strategy = static", "cluster.discovery"),
        ("log.console.level = debug", "log.level"),
        ("mqtt.max_inflight = 10", "zone.external.max_inflight"),
    ] {
        let text = refusal(theirs);
        let key = theirs.split(' ').next().unwrap();
        assert!(text.contains(&format!("  {key} is a name of EMQX 5; in 4.x it is {ours}.\n")), "{text}");
        assert!(text.contains(&format!("Did you mean one of these?\n    {ours}\n")), "{text}");
    }
}

#[test]
fn a_warning_about_quotes_does_not_show_the_value() {
    let conf = "node.data_dir = \"/var/lib/emqx\"\nzone.external.mountpoint = 'a/'\nnode.cookie = \"s3cret\"\n\
        acl_file = etc/acl.conf\n";
    let warnings = Installation::with(conf).settings(&[("EMQX_LOG__DIR", "\"/tmp\"")]).warnings;
    assert_eq!(warnings.len(), 4, "{warnings:?}");
    for (line, start) in [
        (
            0,
            "environment EMQX_LOG__DIR: the pair of quotes around the value of log.dir is taken as part of it. Remove it",
        ),
        (1, "etc/emqx.conf line 3: the pair of quotes around the value of node.cookie"),
        (2, "etc/emqx.conf line 1: the pair of quotes around the value of node.data_dir"),
        (3, "etc/emqx.conf line 2: the pair of quotes around the value of zone.external.mountpoint"),
    ] {
        assert!(warnings[line].starts_with(start), "{warnings:?}");
    }
    assert!(!warnings.concat().contains("s3cret"));
    for wrong in ["allow_anonymous = \"false\"", "acl_nomatch = 'deny'", "listener.tcp.external = \"1883\""] {
        assert!(refusal(wrong).contains(". Remove the quotes\n"), "{}", refusal(wrong));
    }
}

#[test]
fn unknown_keys_are_reported_with_the_nearest_ones() {
    let text = refusal("node.name = a@b\ncluster.bogus = 1\n");
    assert!(text.starts_with(
        "etc/emqx.conf line 2: You've tried to set cluster.bogus, but there is no setting with that name.\n  Did you mean one of these?\n    cluster."
    ), "{text}");
    assert!(text.contains("\nConf file attempted to set unknown variable: cluster.bogus\n"), "{text}");
    assert!(text.ends_with("Error generating configuration in phase transform_datatypes"), "{text}");
}

#[test]
fn invalid_values_are_refused_with_the_texts_of_emq_x() {
    let cases = [
        (
            "cluster.autoheal = true",
            "cluster.autoheal: \"true\" is not a valid enum value, acceptable values are: on, off",
        ),
        ("cluster.autoclean = 300", "cluster.autoclean: Invalid duration value: 300"),
        ("node.async_threads = x", "node.async_threads: \"x\" is not a whole number"),
        ("node.async_threads = 1025", "node.async_threads invalid, must be 0 to 1024"),
        ("node.max_ports = 1", "node.max_ports invalid, must be 1024 to 134217727"),
        ("node.heartbeat = off", "node.heartbeat invalid, should be 'on' or comment the line!"),
        ("node.dist_use_interface = x", "bad_node_dist_use_interface"),
        ("rpc.tcp_client_num = 256", "rpc.tcp_client_num invalid, must greater than 0 and less than 256"),
        (
            "cluster.discovery = consul",
            "Error running translation for ekka.cluster_discovery, [error, cluster.discovery: \"consul\"",
        ),
        (
            "cluster.discovery = k8s\ncluster.k8s.apiserver = x\ncluster.k8s.service_name = x\ncluster.k8s.app_name = x",
            "Translation for 'ekka.cluster_discovery' expected to find setting 'cluster.k8s.namespace' but was missing",
        ),
        ("cluster.discovery = mcast\ncluster.mcast.addr = x", "cluster.mcast.addr: \"x\" is not an IP address"),
        ("node.name = em!qx@127.0.0.1", "Invalid node name, should be of format '^[0-9A-Za-z_-]+$'."),
        ("node.name = emqx", "Can't set long node name!"),
        ("node.name =", "Syntax error in etc/emqx.conf after line 1 column 1, parsing incomplete"),
        ("node.name = $(node.nick)@h", "'node.name' substitution requires a config variable 'node.nick' to be set"),
        ("log.dir = $(log.file)\nlog.file = $(log.dir)", "Circular RHS substitutions: "),
        ("listener.tcp.a = x:1", "listener.tcp.a: \"x:1\" is not an address with a port, such as 0.0.0.0:1883"),
        ("listener.ssl.a = 1", "listener.ssl.a.certfile invalid, must be set"),
        ("listener.tcp.a = 1\nlistener.tcp.a.access.1 = maybe all", "listener.tcp.a.access.1 invalid"),
        ("include etc/none.conf", "etc/none.conf cannot be read"),
        ("mqtt.max_qos_allowed = 3", "mqtt.max_qos_allowed invalid, must be 0 to 2"),
        ("log.x.file = y", "log.x.file invalid, \"x\" is not a valid enum value"),
        ("retainer.max_payload_size = 1MB", "retainer.max_payload_size belongs in etc/plugins/emqx_retainer.conf"),
    ];
    for (conf, expected) in cases {
        let text = refusal(conf);
        assert!(text.contains(expected), "{conf}\n{text}");
    }
}

#[test]
fn all_problems_are_reported_at_once() {
    let installation = Installation::with(
        "cluster.autoheal = yes\nx.y = 1\nnode.async_threads = 5000\n=\ncluster.discovery = consul\n",
    );
    installation.file("etc/plugins/emqx_retainer.conf", "retainer.max_payload_size = 1Mb\nmqtt.max_qos_allowed = 1\n");
    let Problems(problems) = installation.load(&[("EMQX_LOG__TO", "paper")]).unwrap_err();
    let text: String = problems.iter().map(|problem| format!("{problem}\n")).collect();
    for part in [
        "etc/emqx.conf line 1: cluster.autoheal: ",
        "tried to set x.y",
        "etc/emqx.conf line 3: node.async_threads invalid",
        "after line 4 column 1",
        "cluster.discovery",
        "etc/plugins/emqx_retainer.conf line 1: retainer.max_payload_size: \"1Mb\"",
        "mqtt.max_qos_allowed belongs in etc/emqx.conf",
        "environment EMQX_LOG__TO: log.to: \"paper\" is not a valid enum value, acceptable values are: file, console, both",
    ] {
        assert!(text.contains(part), "{part}\n{text}");
    }
}

#[test]
fn the_last_line_the_main_file_and_the_variable_win() {
    let installation = Installation::with("log.level = info\r\ninclude etc/more.conf\r\nlog.level = error\r\n");
    installation.file("etc/more.conf", "log.level = debug\nlog.file = more.log\nlog.dir = deep\ninclude etc/most.conf");
    installation.file("etc/most.conf", "log.file = most.log\nnode.name = a@$(log.dir).x\ninclude etc/more.conf");
    let settings = installation.settings(&[]);
    assert_eq!(settings.log.level, crate::Level::Error);
    assert_eq!(settings.log.file, "more.log");
    assert_eq!(settings.node.name, "a@deep.x");
    assert_eq!(settings.files, ["etc/emqx.conf", "etc/more.conf", "etc/most.conf"]);
    let settings =
        installation.settings(&[("EMQX_LOG__LEVEL", "debug"), ("EMQX_NODE_NAME", "b@h"), ("EMQX_LOG__FILE", "")]);
    assert_eq!(settings.log.level, crate::Level::Debug);
    assert_eq!(settings.node.name, "b@h");
    assert_eq!(settings.log.file, "emqx.log");
}

#[test]
fn variables_of_the_container_image_switch_on_modules_and_plugins() {
    let installation = Installation::with("");
    let settings = installation.settings(&[
        ("EMQX_LOADED_MODULES", "emqx_mod_delayed"),
        ("EMQX_LOADED_PLUGINS", "\"emqx_management, emqx_exproto\""),
    ]);
    assert!(settings.modules.delayed && settings.modules.acl_internal && settings.retainer.enabled);
    assert_eq!(settings.modules.absent, ["emqx_exproto"]);
}

#[test]
fn zones_fall_back_to_the_settings_for_all_zones() {
    let conf = "mqtt.max_topic_levels = 7\nmqtt.max_topic_alias = 9\nmqtt.retain_available = false\nallow_anonymous = true\n\
                zone.a.max_topic_levels = 0\nzone.a.mqueue_priorities = x/1=10, y=2\nzone.a.allow_anonymous = false_quick_deny\n\
                listener.tcp.t = [::1]:1\nlistener.tcp.t.zone = b\nlistener.tcp.u = /run/x.sock\n";
    let settings = Installation::with(conf).settings(&[]);
    let (a, b, bare) = (&settings.zones["a"], &settings.zones["b"], &settings.zones[""]);
    assert_eq!((a.max_topic_levels, b.max_topic_levels), (None, Some(7)));
    assert_eq!((a.max_topic_alias, a.retain_available), (9, false));
    assert_eq!(a.mqueue_priorities, [("x/1".to_owned(), 10), ("y".to_owned(), 2)]);
    assert_eq!((a.allow_anonymous, bare.allow_anonymous), (AnonymousPolicy::QuickDeny, AnonymousPolicy::Allow));
    assert_eq!(settings.listeners[0].zone.name, "b");
    assert_eq!(settings.listeners[1].zone.name, "");
    assert_eq!(settings.listeners[1].address.to_string(), "/run/x.sock");
}

#[test]
fn a_limit_of_0_is_none_and_priorities_may_have_blanks() {
    let conf = "zone.a.force_shutdown_policy = 0|0MB\nzone.b.force_shutdown_policy = 10000 | 0\n\
                zone.c.force_shutdown_policy = -1|64MB\nzone.a.mqueue_priorities = x/1 = 10 , y=0\n";
    let zones = Installation::with(conf).settings(&[]).zones;
    let policies = ["a", "b", "c"].map(|name| zones[name].force_shutdown_policy);
    let expected = [(None, None), (Some(10_000), None), (None, Some(64 << 20))];
    assert_eq!(policies, expected.map(|(messages, bytes)| QueueLimit { messages, bytes }));
    assert_eq!(zones["a"].mqueue_priorities, [("x/1".to_owned(), 10), ("y".to_owned(), 0)]);
}

#[test]
fn the_port_depends_on_the_node_name() {
    let cases = [
        ("emqx@127.0.0.1", 0),
        ("emqx1@h", 1),
        ("emqx-1@192.168.0.12", 1),
        ("emqx2-10@h", 10),
        ("emqx_3@h", 3),
        ("emqx007@h", 7),
        ("emqx0@h", 0),
        ("3@h", 3),
        ("emqx-1a@h", 0),
        ("12345@h", 12345),
        ("emqx60000@h", 0),
        ("emqx60001@h", 1),
        ("emqx99999@h", 39_999),
        ("20260101@h", 40_101),
    ];
    for (name, offset) in cases {
        assert_eq!(port_offset(name), offset, "{name}");
    }
}

#[test]
fn settings_without_an_effect_are_grouped_by_the_reason() {
    let settings =
        Installation::with("rpc.mode = sync\nnode.global_gc_interval = 15m\nnode.name = a@h\n").settings(&[]);
    let notes = settings.values.without_effect();
    let keys: Vec<&str> = notes.iter().flat_map(|(_, keys)| keys.iter().copied()).collect();
    assert_eq!(keys, ["node.global_gc_interval", "rpc.mode"]);
    assert!(settings.values.is_as_shipped("node.global_gc_interval"));
    assert!(!settings.values.is_as_shipped("rpc.mode"));
}

#[test]
fn the_paths_of_a_package_count_as_shipped() {
    let packaged = "node.crash_dump = /var/log/emqx/crash.dump\nplugins.etc_dir = /etc/emqx/plugins/\n";
    let values = Installation::with(packaged).settings(&[]).values;
    assert!(values.is_as_shipped("node.crash_dump") && values.is_as_shipped("plugins.etc_dir"));
    let values = Installation::with("node.crash_dump = /var/crash.dump\n").settings(&[]).values;
    assert!(!values.is_as_shipped("node.crash_dump"));
}

#[test]
fn random_text_causes_no_panic() {
    let words = [
        "node.name",
        "=",
        " ",
        "\n",
        "listener.tcp.a",
        "listener.ssl.é",
        ".",
        "\\.",
        "zone.z.max_inflight",
        "$(",
        ")",
        "1883",
        "include ",
        "log.error.file",
        "#",
        "\r",
        "{{",
        "}}",
        "broker.g.shared_subscription_strategy",
        "99999999999999999999",
        "1h",
        "KB",
        "-1",
        "\u{0}",
        "[::]:1",
        "zone.z.mqueue_priorities",
        "listener.ws.a.access.x",
        "%",
        "on",
        "cluster.discovery",
        "etcd",
        "k8s",
        "mcast",
        "é",
        "module.presence.qos",
    ];
    let mut state = 11_u64;
    let installation = Installation::with("");
    for _ in 0..1_500 {
        let mut conf = String::new();
        for _ in 0..24 {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            conf.push_str(words[(state >> 33) as usize % words.len()]);
        }
        installation.file("etc/emqx.conf", &conf);
        let _ = installation.load(&[]).map_err(|problems| problems.to_string());
    }
}

#[test]
fn each_http_listener_has_its_own_keys_and_defaults() {
    let settings = Installation::with("").settings(&[
        ("EMQX_MANAGEMENT__LISTENER__HTTP", "1"),
        ("EMQX_MANAGEMENT__LISTENER__HTTPS", "2"),
        ("EMQX_MANAGEMENT__LISTENER__HTTPS__SEND_TIMEOUT", "7s"),
        ("EMQX_DASHBOARD__LISTENER__HTTP", "3"),
        ("EMQX_DASHBOARD__LISTENER__HTTP__MAX_CLIENTS", "9"),
        ("EMQX_DASHBOARD__LISTENER__HTTPS", "4"),
    ]);
    let numbers = |it: &HttpListener| (it.address.port(), it.connections_max, it.send_timeout.as_secs());
    let all: Vec<_> = settings.management.listeners.iter().map(numbers).collect();
    assert_eq!(all, [(1, 512, 15), (2, 64, 7), (3, 9, 15), (4, 64, 7)]);
}

#[test]
fn a_zone_may_have_any_name() {
    for name in ["a.b", ".", ".external", "external.", "a..b", "a\\", "\\.", "$name", "zone", "ä b", "#"] {
        let zone = name.replace('.', "\\.");
        let conf = format!("listener.tcp.x = 1883\nlistener.tcp.x.zone = {name}\nmqtt.max_qos_allowed = 1\n");
        let settings = Installation::with(&conf).settings(&[]);
        assert_eq!((&*settings.listeners[0].zone.name, settings.listeners[0].zone.max_qos_allowed), (name, 1));
        if name == "a.b" {
            let settings = Installation::with(&format!("{conf}zone.{zone}.max_qos_allowed = 0\n")).settings(&[]);
            assert_eq!(settings.listeners[0].zone.max_qos_allowed, 0);
        }
    }
}
