//! `emqx init --secure`: its files, its refusals, and the clusters that it makes.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use rcgen::ExtendedKeyUsagePurpose::ServerAuth;

use crate::authority::{Authority, Pair};
use crate::carriers::{client_config, tls};
use crate::client::Connect;
use crate::http_api::send;
use crate::node::{CommandOutput, Node, until};

/// The machine on which the command runs. It writes to the directory `c`.
pub struct Workstation(Node);

impl Workstation {
    pub fn new() -> Workstation {
        Workstation(Node::new())
    }

    pub fn init(&self, options: &str) -> CommandOutput {
        self.0.emqx(&["init", "--secure", "c"].into_iter().chain(options.split(' ')).collect::<Vec<_>>())
    }

    pub fn path(&self, path: &str) -> PathBuf {
        self.0.root.join("c").join(path)
    }

    fn read(&self, path: &str) -> String {
        fs::read_to_string(self.path(path)).unwrap()
    }

    #[track_caller]
    fn refuses(&self, options: &str, why: &str) {
        let before = texts(&self.path(""));
        self.init(options).has(why).has("Nothing was done").fails();
        assert!(before == texts(&self.path("")), "{options} has changed files");
    }

    /// Starts the installation of a host. All hosts get the same free ports in place of the usual ones.
    fn start(&self, host: &str) -> Node {
        let mut node = Node::new();
        fs::remove_dir_all(std::mem::replace(&mut node.root, self.path(host))).unwrap();
        node.name = self.0.name.replace("127.0.0.1", host);
        use_ports_of(&self.0, &node.root);
        node.start();
        node
    }

    fn address(&self, host: &str, port: u16) -> SocketAddr {
        SocketAddr::new(host.parse().unwrap(), self.0.port(port))
    }

    /// Returns the certificate of a host's TLS listener, after its verification.
    fn served_certificate(&self, host: &str, authority: &Path) -> Vec<u8> {
        let stream = tls(TcpStream::connect(self.address(host, 2)).unwrap(), &client_config(authority, None)).unwrap();
        stream.conn.peer_certificates().unwrap()[0].to_vec()
    }
}

/// Gives an installation the ports of a test node. Its addresses stay.
pub fn use_ports_of(node: &Node, root: &Path) {
    let ports = [
        (1883, 0),
        (8883, 2),
        (8083, 3),
        (8084, 4),
        (1884, 6),
        (61613, 6),
        (5683, 6),
        (5684, 7),
        (8081, 8),
        (18083, 9),
    ];
    for (path, old) in texts(&root.join("etc")) {
        let named = old.replace("emqx@", node.name.trim_end_matches("127.0.0.1"));
        // The blank keeps a new port from being replaced again.
        let new = ports
            .iter()
            .fold(named, |text, (usual, i)| text.replace(&format!(":{usual}\n"), &format!(":{} \n", node.port(*i))));
        fs::write(path, new).unwrap();
    }
}

/// Reads all files below a directory, except programs, data and log files.
fn texts(dir: &Path) -> BTreeMap<PathBuf, String> {
    let mut found = BTreeMap::new();
    for path in fs::read_dir(dir).into_iter().flatten().map(|entry| entry.unwrap().path()) {
        if path.is_file() {
            found.insert(path.clone(), fs::read_to_string(path).unwrap());
        } else if !["bin", "data", "log"].iter().any(|name| path.ends_with(name)) {
            found.extend(texts(&path));
        }
    }
    found
}

fn secret<'a>(output: &'a CommandOutput, name: &str) -> &'a str {
    output.ok().lines().find(|line| line.contains(name)).unwrap().rsplit(' ').next().unwrap()
}

#[test]
fn a_cluster_is_closed_takes_a_new_host_and_renews_its_certificates() {
    let station = Workstation::new();
    let first = station.init("--hosts 127.0.0.1,127.0.0.2");
    let (a, b) = (station.start("127.0.0.1"), station.start("127.0.0.2"));
    a.sees(&[&a, &b], &[]);
    for (port, name) in [(8, "API secret"), (9, "Dashboard password")] {
        let status = |password| send(&station.0, port, &format!("admin:{password}"), "GET /api/v4/nodes", "").status;
        assert_eq!([status(secret(&first, name)), status("public")], [200, 401]);
    }
    let password = a.ctl(&["users", "add", "ann", "--generate"]).ok().to_owned();
    let ann = |host| Connect::new(station.address(host, 0), host).login("ann", &password);
    until("the cluster serves", || ann("127.0.0.1").attempt().is_some());
    let mut subscriber = ann("127.0.0.1").open();
    subscriber.subscribe("users/ann/#", 0);

    let served = || station.served_certificate("127.0.0.2", &station.path("ca.pem"));
    let (old, old_file) = (served(), station.read("127.0.0.2/etc/certs/node-cert.pem"));
    station.init("--renew").has("Renewed").ok();
    assert_eq!(station.read("127.0.0.2/etc/certs/node-cert.pem.old1"), old_file);
    until("the listener has the new certificate", || served() != old);

    assert!(!station.init("--hosts 127.0.0.3").ok().contains(secret(&first, "Cookie")));
    let keys = [1, 2, 3].map(|host| station.read(&format!("127.0.0.{host}/etc/login.key")));
    assert!(keys.iter().all(|key| key.len() == 64 && *key == keys[0] && !first.ok().contains(key)));
    assert!(station.read("127.0.0.3/etc/emqx.conf").contains("\nnode.login_key_file = etc/login.key"));
    let c = station.start("127.0.0.3");
    c.sees(&[&a, &b, &c], &[]);
    c.routes("users/ann/#", &a);
    until("the new node has the user", || ann("127.0.0.3").attempt().is_some());
    let mut publisher = ann("127.0.0.3").open();
    publisher.publish("users/ann/state", "on", 0);
    assert_eq!(subscriber.message().line(), "users/ann/state on");
    for node in [&a, &b, &c] {
        assert!(!node.emqx(&["check_conf"]).ok().contains("WARNING"));
        node.ctl(&["security", "--strict"]).ok();
    }
}

#[test]
fn nodes_with_ipv4_and_ipv6_addresses_form_a_cluster() {
    let station = Workstation::new();
    station.init("--hosts localhost,[0::1]").ok();
    // Some containers have no IPv6.
    if std::net::TcpListener::bind("[::1]:0").is_ok() {
        let (a, b) = (station.start("localhost"), station.start("::1"));
        a.sees(&[&a, &b], &[]);
        until("each node reaches the other", || a.ctl(&["cluster", "doctor", &b.name]).code == 0);
    }
}

#[test]
fn each_user_has_only_its_own_topics_and_sessions() {
    let station = Workstation::new();
    station.init("--hosts 127.0.0.1").ok();
    let node = station.start("127.0.0.1");
    let connect = |id: &str| Connect::new(station.address("127.0.0.1", 0), id);
    let new_user = |name: &str, id: &str| {
        let answer = node.json(&["users", "add", name, "--generate"]);
        assert_eq!(answer["username"], name);
        connect(id).login(name, answer["password"].as_str().unwrap())
    };
    assert_eq!(connect("anonymous").refused(), 0x87);
    for name in ["bob", "+", "#", "a/b", "$SYS", "%c", "${clientid}", "dashboard"] {
        let mut client = new_user(name, "a").open();
        for filter in ["#", "+/#", "$SYS/#", "users/#", "users/+/#", "users/a/b/#", "$share/g/users/a/b/c"] {
            assert_eq!(client.subscribe_code(filter, 0, vec![]), 0x87, "{name} reads {filter}");
        }
        for topic in ["users/a/b/c", "$SYS/x", "$delayed/1/users/a/b/c"] {
            assert_eq!(client.publish_with(topic, "", 1, false, vec![]), 0x87, "{name} writes {topic}");
        }
        client.close();
        until("the id is free", || node.ctl(&["clients", "list"]).ok().is_empty());
    }
    node.ctl(&["acl", "add", "username", "backend", "users/#", "pubsub", "allow"]).ok();
    let (mut backend, mut owner) = (new_user("backend", "backend").open(), new_user("a", "a").open());
    backend.subscribe("users/#", 0);
    assert_eq!(new_user("thief", "a").refused(), 0x85);
    owner.publish("users/a/b/c", "mine", 0);
    assert_eq!(backend.message().line(), "users/a/b/c mine");

    assert_eq!(node.ctl(&["users", "add", "bob", "--generate"]).fails(), "Error: existed");
    connect("b").login("bob", node.ctl(&["users", "update", "bob", "--generate"]).ok()).open();
    connect("c").login("cat", node.ctl(&["user", "add", "--generate", "cat"]).ok()).open();
}

#[test]
fn secrets_are_private_and_later_runs_keep_all_files() {
    let station = Workstation::new();
    let first = station.init("--hosts A.example");
    let (cookie, key) = (secret(&first, "Cookie"), station.read("ca.key"));
    for (path, text) in texts(&station.path("")) {
        let is_private = fs::metadata(&path).unwrap().permissions().mode() & 0o077 == 0;
        assert!(is_private || (text.starts_with("-----BEGIN CERT") && !text.contains("PRIVATE KEY")), "{path:?}");
        assert_eq!(text.contains(&key), path == station.path("ca.key"));
        for shipped in ["emqxsecret", "= public", "= guest", "mqtt_sn_user", ".internal"] {
            assert!(!text.lines().any(|line| !line.starts_with('#') && line.contains(shipped)), "{path:?}: {shipped}");
        }
    }
    let edited = station.read("a.example/etc/emqx.conf").replace(cookie, "another-cookie");
    fs::write(station.path("a.example/etc/emqx.conf"), edited).unwrap();
    fs::write(station.path("a.example/etc/acl.conf"), "{deny, all}.\n").unwrap();
    let before = texts(&station.path("a.example"));
    station.init("--hosts a.example").has("Nothing has changed").ok();
    station.init("--hosts a.example,192.0.2.1,2001:db8::1").has("'[2001:db8::1]:emqx/'").ok();
    assert!(before == texts(&station.path("a.example")));
    assert_eq!(station.read("192.0.2.1/etc/acl.conf"), "{deny, all}.\n");
    let conf = station.read("2001:db8::1/etc/emqx.conf");
    for value in ["another-cookie", "emqx@a.example,emqx@2001:db8::1", "[::]:8883", "127.0.0.1:1883"] {
        assert!(conf.contains(&format!(" = {value}\n")), "{value}");
    }
    fs::remove_file(station.path("ca.key")).unwrap();
    station.refuses("--renew", "there is no c/ca.key");
    fs::remove_file(station.path("cluster.json")).unwrap();
    station.refuses("--hosts b", "c/ca.pem exists");
}

#[test]
fn the_same_command_completes_an_interrupted_run() {
    let station = Workstation::new();
    let full = File::options().write(true).open("/dev/full").unwrap();
    let failed = station.0.command("emqx").args(["init", "--secure", "c", "--hosts", "a,b"]).stdout(full).output();
    assert!(!failed.unwrap().status.success());
    fs::rename(station.path("b"), station.path(".installation.new")).unwrap();
    let second = station.init("--hosts a,b");
    for host in ["a", "b"] {
        assert!(station.read(&format!("{host}/etc/emqx.conf")).contains(secret(&second, "Cookie")));
        assert_eq!(station.read(&format!("{host}/etc/certs/node-cacert.pem")), station.read("ca.pem"));
    }
    assert!(!station.path(".installation.new").exists());
}

#[test]
fn bad_input_is_refused_before_anything_is_written() {
    let station = Workstation::new();
    for host in ["../a", "..", "emqx@a", "a:1883", "10.0.0.256", "*.example", "-a", "a\nb"] {
        station.refuses(&format!("--hosts ok,{host}"), "is no host name");
    }
    for (options, why) in [
        ("", "Name the hosts"),
        ("--hosts", "needs a value"),
        ("--hosts a b", "one directory"),
        ("--hosts a,,b", "empty entry"),
        ("--hosts a,A.", "given twice"),
        ("--hosts 0.0.0.0", "cannot reach"),
        ("--hosts a,127.0.0.1", "only one is a loopback"),
        ("--hosts localhost,127.0.0.1", "the same host"),
        ("--hosts ca.key", "cannot be a host"),
        ("--hosts a --force", "no option `--force`"),
        ("--hosts a --renew", "nothing to renew"),
        ("--hosts a --cert x", "needs --key"),
        ("--hosts a --cert x --key y", "cannot use x"),
    ] {
        station.refuses(options, why);
    }
    assert!(!station.path("").exists());
    fs::create_dir_all(station.path("b")).unwrap();
    station.refuses("--hosts a,b", "c/b exists");
    station.0.emqx(&["init", "--secure", ".", "--hosts", "a"]).has("is an installation").fails();
}

#[test]
fn given_certificates_are_verified_and_used() {
    let station = Workstation::new();
    let root = Authority::new(&station.0.root, "root");
    let middle = root.intermediate("middle");
    let options =
        |name: &str| format!("--cacert {} --cert {name}-cert.pem --key {name}-key.pem", file_name(&root.file));
    root.issue("other-name", &["b"]);
    root.issue("no-name", &[]);
    middle.issue("no-chain", &["a"]);
    root.issue_with("server", &["a"], |params| params.extended_key_usages = vec![ServerAuth]);
    for (name, why) in [
        ("other-name", "not valid for name"),
        ("no-name", "no subjectAltName"),
        ("no-chain", "intermediate certificate is missing"),
        ("server", "client authentication"),
    ] {
        station.refuses(&format!("--hosts a {}", options(name)), why);
    }
    station.refuses("--hosts a --cert server-cert.pem --key no-name-key.pem", "is not the key of");
    station.refuses("--hosts a --cacert server-cert.pem --cakey server-key.pem", "is no CA");

    let issue = |host: &str| middle.issue(host, &[host, "localhost"]).with_chain(&[&middle]);
    let pairs: [Pair; 2] = ["127.0.0.1", "127.0.0.2"].map(issue);
    station.init(&format!("--hosts 127.0.0.1,127.0.0.2 {}", options("{host}"))).ok();
    let (a, b) = (station.start("127.0.0.1"), station.start("127.0.0.2"));
    a.sees(&[&a, &b], &[]);
    assert_eq!(station.served_certificate("127.0.0.2", &root.file), pairs[1].der());
    station.refuses("--hosts 127.0.0.3", "needs --cert");
    let renewed = issue("127.0.0.2").der();
    station.init(&format!("--renew {}", options("{host}"))).ok();
    until("the listener has the new certificate", || station.served_certificate("127.0.0.2", &root.file) == renewed);
}

#[test]
fn a_given_ca_signs_for_nodes_and_a_renewal_keeps_a_foreign_certificate_for_clients() {
    let station = Workstation::new();
    station.0.emqx(&["init", "--secure", "other", "--hosts", "a"]).ok();
    let public = Authority::new(&station.0.root, "public").issue("web", &["mqtt.example"]);
    let authority = "--cacert other/ca.pem --cakey other/ca.key";
    station.init(&format!("--hosts a {authority} --cert web-cert.pem --key web-key.pem")).ok();
    station.init(&format!("--renew {authority}")).ok();
    assert_eq!(station.read("a/etc/certs/cert.pem"), fs::read_to_string(public.cert).unwrap());
    assert!(station.path("a/etc/certs/node-cert.pem.old1").exists() && !station.path("ca.key").exists());
}

impl Workstation {
    fn certificate(&self, host: &str) -> String {
        let mut openssl = std::process::Command::new("openssl");
        openssl.args(["x509", "-noout", "-text", "-in"]).arg(self.path(&format!("{host}/etc/certs/node-cert.pem")));
        String::from_utf8(openssl.output().unwrap().stdout).unwrap()
    }
}

#[test]
fn a_later_run_keeps_the_earlier_names_and_drops_only_what_it_is_told() {
    let station = Workstation::new();
    station.init("--hosts 127.0.0.1 --names old.example").ok();
    let names = || ["old.example", "new.example"].map(|name| station.certificate("127.0.0.1").contains(name));
    station.init("--renew --names new.example").has("old.example, new.example").ok();
    assert_eq!(names(), [true, true]);
    station.refuses("--renew --drop-names odd.example", "no earlier run has named it");
    station.init("--renew --drop-names old.example").ok();
    assert_eq!(names(), [false, true]);

    station.init("--hosts 127.0.0.2 --drop-hosts 127.0.0.1").ok();
    let node = station.start("127.0.0.2");
    let password = node.ctl(&["users", "add", "ann", "--generate"]).ok().to_owned();
    until("the host serves", || {
        Connect::new(station.address("127.0.0.2", 0), "c").login("ann", &password).attempt().is_some()
    });
    node.ctl(&["cluster", "doctor"]).ok();
}

#[test]
fn a_certificate_ends_with_its_ca() {
    let station = Workstation::new();
    let next_year = 1971 + (std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() + 40 * 86_400) / 31_556_952;
    Authority::ending_in(&station.0.root, "root", next_year as i32).write_key();
    let end = format!("Jan  1 00:00:00 {next_year} GMT");
    station.init("--hosts a --cacert root.pem --cakey root-key.pem").has(&format!("The CA ends on {end}")).ok();
    assert!(station.certificate("a").contains(&format!("Not After : {end}")));
}

fn file_name(path: &Path) -> &str {
    path.file_name().unwrap().to_str().unwrap()
}

#[test]
fn one_command_issues_the_certificates_with_which_clients_log_in() {
    let station = Workstation::new();
    station.init("--hosts 127.0.0.1").ok();
    let node = station.start("127.0.0.1");
    fs::write(station.0.root.join("names"), "\u{feff}pump-1\r\n\r\n# spare\r\npump-2 \r\n").unwrap();
    let issue = |words: &[&str]| station.0.emqx(&[&["cert", "issue", "c"], words].concat());
    issue(&["../escape"]).has("Nothing was done").fails();
    let said = issue(&["--names", "names", "pump-3"]);
    let command = said.has("Issued 3").ok().lines().find_map(|line| line.trim().strip_prefix("emqx_ctl ")).unwrap();
    node.ctl(&Vec::from_iter(command.split(' '))).ok();
    let first = station.read("clients/pump-1.pem");
    fs::remove_file(station.path("clients/pump-2.key")).unwrap();
    issue(&["pump-1", "pump-2", "pump-4"]).has("Issued 2").has("Kept 1").ok();
    assert_eq!(station.read("clients/pump-1.pem"), first);
    let gets_in = |name: &str| {
        let files = format!("-cert {name}.pem -key {name}.key");
        crate::devices::answer(&station.path(""), station.0.port(2), &files) == crate::devices::ACCEPTED
    };
    assert!(["clients/pump-1", "clients/pump-2", "clients/pump-4"].into_iter().all(gets_in));
    assert!(!gets_in("ca"), "the CA of the nodes vouches for no client");
}

#[test]
fn an_absent_client_is_not_judged_by_a_guess() {
    let station = Workstation::new();
    station.init("--hosts 127.0.0.1").ok();
    let node = station.start("127.0.0.1");
    let explain = |more: &[&str]| node.ctl(&[&["acl", "explain", "pump", "publish", "users/ann/t"], more].concat());
    explain(&[]).has("unknown: ").has("--username");
    explain(&["--username", "ann"]).has("log in: ");
    node.ctl(&["users", "add", "ann", "a-long-secret-of-ann"]).ok();
    explain(&["--username", "ann"]).has("allow: ").has("ann");
    explain(&["qos1", "--anonymous"]).has("deny: ");
    explain(&["--username", "bob"]).has("add --address");
    explain(&["--username", "bob", "--address", "10.0.0.7"]).has("deny: ").has("the address 10.0.0.7");
    node.ctl(&["conf", "get", "zone.external.strict_mode"]).has("true");
}
