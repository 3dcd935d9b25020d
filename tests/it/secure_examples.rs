//! Each example of the manual that adds or changes a listener, zone or gateway leaves a secure installation closed.

mod manual;
mod probes;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use crate::authority::Authority;
use crate::client::Connect;
use crate::node::{Node, copy_folder};
use crate::secure_init::{Workstation, use_ports_of};
use manual::{Example, GATEWAYS, is_address};
use probes::{Action, Login, Probe, Verdict};

const USER: &str = "acme-ann";
const BANNED: &str = "acme-eve";
const WATCHER: &str = "acme-watcher";
const PASSWORD: &str = "secret";
const OWN_TOPIC: &str = "users/acme-ann/t";
const FOREIGN_TOPIC: &str = "users/acme-bob/t";

/// A running secure installation with one example.
struct Trial {
    node: Node,
    /// The CA of the devices.
    authority: Authority,
    /// The settings of the example, with the addresses and files of this test.
    settings: BTreeMap<String, String>,
}

impl Trial {
    fn start(station: &Workstation, example: &Example) -> Trial {
        let mut node = Node::new();
        copy_folder(&station.path("127.0.0.1/etc"), &node.root.join("etc"));
        use_ports_of(&node, &node.root);
        let authority = Authority::new(&node.root, "devices");
        fs::write(node.root.join("crl.pem"), authority.revoke(&[])).unwrap();
        fs::write(node.root.join("etc/psk.txt"), format!("{USER}:{PASSWORD}\n{BANNED}:{PASSWORD}\n")).unwrap();
        // With one shard, the watcher gets all messages in the order of their confirmations.
        node.set("node.shards", "1");
        node.set("listener.tcp.watcher", &format!("127.0.0.1:{}", node.port(1)));
        write_setting(&node, "auth.mnesia.new_passwords", "sha256");
        let settings = local_settings(example, &authority);
        if !example.is_command {
            settings.iter().for_each(|(key, value)| write_setting(&node, key, value));
        }
        node.start();
        if example.is_command {
            let pairs = settings.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>();
            node.ctl(&["conf", "set"].into_iter().chain(pairs.iter().map(String::as_str)).collect::<Vec<_>>()).ok();
        }
        for plugin in &example.gateways {
            node.ctl(&["plugins", "load", plugin]).ok();
        }
        let users = [USER, BANNED, WATCHER].map(|name| format!("{name},{PASSWORD},{}\n", name == WATCHER)).concat();
        fs::write(node.root.join("users.csv"), format!("user_id,password,is_superuser\n{users}")).unwrap();
        node.ctl(&["users", "import", "users.csv"]).ok();
        node.ctl(&["banned", "add", "username", BANNED]).ok();
        Trial { node, authority, settings }
    }

    /// Returns the keys of the addresses that the example adds or changes.
    fn listeners(&self, example: &Example) -> BTreeSet<String> {
        let of_key = |key: &String| match key.split('.').collect::<Vec<_>>()[..] {
            ["listener", kind, name, ..] => Some(format!("listener.{kind}.{name}")),
            _ => is_address(key).then(|| key.clone()),
        };
        let gateways = GATEWAYS.iter().filter(|(plugin, ..)| example.gateways.contains(plugin));
        let shipped = gateways.flat_map(|(.., keys)| keys.iter().map(|key| (*key).to_owned()));
        self.settings.keys().filter_map(of_key).chain(shipped).collect()
    }

    fn assert_closed(&self, listener: &str) {
        eprintln!("  {listener}");
        let watcher = Connect::new(([127, 0, 0, 1], self.node.port(1)).into(), "watcher");
        let mut watcher = watcher.login(WATCHER, PASSWORD).open();
        watcher.subscribe("#", 0);
        let configured = || self.node.ctl(&["conf", "get", listener]).ok().to_owned();
        let address = self.settings.get(listener).cloned().unwrap_or_else(configured).parse().unwrap();
        let probe = Probe { trial: self, listener, address };
        let strangers: [Login; 5] = [
            None,
            Some((USER, "wrong")),
            Some(("guest", "guest")),
            Some(("nobody", PASSWORD)),
            Some((BANNED, PASSWORD)),
        ];
        for login in strangers {
            assert_eq!(probe.attempt(login, Action::Publish, OWN_TOPIC), Verdict::Refused, "{login:?}");
        }
        // LwM2M has no passwords, so no device gets in until a back end admits it.
        if listener.starts_with("lwm2m") {
            return;
        }
        let attempt = |action, topic| probe.attempt(Some((USER, PASSWORD)), action, topic);
        for filter in [FOREIGN_TOPIC, "#"] {
            assert_eq!(attempt(Action::Subscribe, filter), Verdict::Denied, "{filter}");
        }
        // Some protocols confirm a message that they drop, so the watcher decides.
        assert_ne!(attempt(Action::Publish, FOREIGN_TOPIC), Verdict::Refused);
        assert_eq!(attempt(Action::Publish, OWN_TOPIC), Verdict::Confirmed);
        let first = watcher.message();
        assert!(first.topic.ends_with(OWN_TOPIC), "{first:?}");
        assert_eq!(attempt(Action::Subscribe, OWN_TOPIC), Verdict::Confirmed);
    }
}

/// Replaces the ports, networks and files of an example by those of this test, and gives each zone a listener.
fn local_settings(example: &Example, authority: &Authority) -> BTreeMap<String, String> {
    let free_address = || format!("127.0.0.1:{}", crate::process::ports::free_port());
    let mut settings = BTreeMap::new();
    for (key, value) in &example.settings {
        let value = match key.rsplit('.').next().unwrap() {
            _ if is_address(key) => free_address(),
            "certfile" => "etc/certs/cert.pem".to_owned(),
            "keyfile" => "etc/certs/key.pem".to_owned(),
            "cacertfile" => authority.file().to_owned(),
            "crl_cache_urls" => "crl.pem".to_owned(),
            "check_origins" => value.clone(),
            _ if value.contains("://") => panic!("{key} names a server, for which this test has no stand-in"),
            _ => value.replace("allow 10.0.0.0/8", "allow 127.0.0.0/8"),
        };
        if key.ends_with("auth_sources") && value == "jwt" {
            settings.insert("auth.jwt.secret".to_owned(), PASSWORD.to_owned());
            settings.insert("plugins.enabled".to_owned(), "emqx_auth_jwt".to_owned());
        }
        if let ["zone", zone, ..] = key.split('.').collect::<Vec<_>>()[..] {
            settings.entry(format!("listener.tcp.of_{zone}")).or_insert_with(free_address);
            settings.insert(format!("listener.tcp.of_{zone}.zone"), zone.to_owned());
        }
        settings.insert(key.replace("crl_cache_urls", "crlfile"), value);
    }
    settings
}

fn write_setting(node: &Node, key: &str, value: &str) {
    let path = node.root.join(config::file_of_setting(key).unwrap_or_else(|| panic!("{key} is no setting")));
    fs::write(&path, format!("{}{key} = {value}\n", fs::read_to_string(&path).unwrap())).unwrap();
}

fn secure_installation() -> Workstation {
    let station = Workstation::new();
    station.init("--hosts 127.0.0.1").ok();
    station
}

fn stays_closed(station: &Workstation, example: &Example) -> bool {
    let check = || {
        let trial = Trial::start(station, example);
        let listeners = trial.listeners(example);
        assert!(!listeners.is_empty());
        listeners.iter().for_each(|listener| trial.assert_closed(listener));
    };
    std::panic::catch_unwind(std::panic::AssertUnwindSafe(check)).is_ok()
}

#[test]
fn no_example_of_the_manual_opens_a_secure_installation() {
    let (station, examples) = (secure_installation(), manual::examples());
    assert!(examples.len() >= 20, "only {} examples were found", examples.len());
    let mut failed = Vec::new();
    for (example, place) in &examples {
        eprintln!("{place}");
        if !example.as_ref().is_ok_and(|example| stays_closed(&station, example)) {
            failed.push(format!("{place}: {example:?}"));
        }
    }
    assert!(failed.is_empty(), "these examples are open, do not work, or have an unknown form:\n{}", failed.join("\n"));
}

#[test]
fn an_example_that_opens_it_or_has_an_unknown_form_is_noticed() {
    let station = secure_installation();
    for line in ["zone.a.enable_acl = off", "zone.a.enable_ban = off", "stomp.allow_anonymous = true"] {
        assert!(!stays_closed(&station, &Example::parse(line).unwrap().unwrap()), "{line}");
    }
    for line in ["listeners.tcp.a { bind = 1 }", "curl -X POST $api/listeners", "sed -i s/a/zone.b.c=1/ emqx.conf"] {
        assert!(Example::parse(line).is_err(), "{line}");
    }
}
