//! Nodes for tests. Each has a directory with the layout of the release, the program that cargo has built, and its own ports.
//! Dropping it ends its process.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::Read;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use crate::client::{Client, Connect, LIMIT};
use crate::process::ports::Ports;

/// Waits until `done` returns true. After [`LIMIT`] the test fails with the message `what`.
pub fn until(what: &str, done: impl FnMut() -> bool) {
    until_within(LIMIT, what, done);
}

/// The same with another time limit.
pub fn until_within(limit: Duration, what: &str, mut done: impl FnMut() -> bool) {
    let end = Instant::now() + limit;
    while !done() {
        assert!(Instant::now() < end, "not within {limit:?}: {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// True if `SESSION_GROUPS=12` asks for divided clusters in all tests.
pub fn is_divided() -> bool {
    std::env::var("SESSION_GROUPS").is_ok_and(|count| count == "12")
}

/// The output of a command, and its exit code.
#[derive(Debug)]
pub struct CommandOutput {
    pub out: String,
    pub err: String,
    pub code: i32,
}

impl CommandOutput {
    /// Returns standard output without its last newline. The test fails if the exit code is not 0.
    pub fn ok(&self) -> &str {
        assert_eq!(self.code, 0, "{self:?}");
        self.out.trim_end_matches('\n')
    }
    /// The same for exit code 1.
    pub fn fails(&self) -> &str {
        assert_eq!(self.code, 1, "{self:?}");
        self.out.trim_end_matches('\n')
    }
    /// The test fails if neither standard output nor standard error contains the text.
    pub fn has(&self, text: &str) -> &Self {
        assert!(self.out.contains(text) || self.err.contains(text), "no {text:?} in {self:?}");
        self
    }
    /// The cells of the table on standard output, with its headings. The test fails if the exit code is not 0.
    pub fn rows(&self) -> Vec<Vec<String>> {
        let cells = |line: &str| line.split("  ").map(str::trim).filter(|it| !it.is_empty()).map(Into::into).collect();
        self.ok().lines().map(cells).collect()
    }
}

pub struct Node {
    pub root: PathBuf,
    pub name: String,
    ports: Arc<Ports>,
    child: Option<Child>,
    env: Vec<(String, String)>,
}

/// Timers that end or disturb the connection of a client that is merely slow. A test of one of them sets its own value.
const LONG_TIMERS: [&str; 7] = [
    "zone.external.idle_timeout",
    "zone.external.retry_interval",
    "listener.ssl.external.handshake_timeout",
    "listener.tcp.external.send_timeout",
    "listener.ssl.external.send_timeout",
    "listener.ws.external.send_timeout",
    "listener.wss.external.send_timeout",
];

/// Most tests use clients without a login. They also have the listener `internal` of EMQ X, which checks nothing.
const OPEN: &str = "allow_anonymous = true
acl_nomatch = allow
zone.internal.allow_anonymous = true
zone.internal.bypass_auth_plugins = true
zone.internal.enable_acl = off
zone.internal.enable_ban = off
zone.internal.mountpoint = none
zone.internal.max_inflight = 128
zone.internal.max_awaiting_rel = 1000
zone.internal.idle_timeout = 10m
listener.tcp.internal.zone = internal
listener.tcp.internal.send_timeout = 10m";

/// The line for the API key `admin:public`. The user of the dashboard has that password too.
pub const PUBLIC_KEY: &str = "management.default_application.secret = public\n";

static COUNT: AtomicU32 = AtomicU32::new(0);
/// The nodes of this process that exist.
static NODES: AtomicU32 = AtomicU32::new(0);

/// Gives a test the same share of the processors for each of its nodes, see `tools/test/runner.sh`. With one share for all, the
/// heartbeats of a cluster leave no time for its work on a busy machine.
fn set_processor_share(nodes: u32) {
    if std::env::var_os("HAS_OWN_SESSION").is_some() {
        // Each step of the nice value is a factor of 1.25. Only root may go below 0.
        let nice = 4 - f64::from(nodes.clamp(1, 6)).log(1.25).round() as i32;
        let set = |nice: i32| fs::write("/proc/self/autogroup", nice.to_string());
        let _ = set(nice).or_else(|_| set(nice.max(0)));
    }
}

/// The ports stay reserved after their node is dropped. Its cluster may still look for its name, and would find another test's node.
fn reserve_ports() -> Arc<Ports> {
    /// `cargo test` runs all tests in one process, which must not use up the ports.
    const KEPT_MAX: usize = 100;
    static KEPT: Mutex<VecDeque<Arc<Ports>>> = Mutex::new(VecDeque::new());
    let ports = Arc::new(Ports::take());
    let mut kept = KEPT.lock().expect("no test has failed here");
    kept.push_front(ports.clone());
    kept.truncate(KEPT_MAX);
    ports
}

impl Node {
    /// Creates a node, not started. Its name contains its cluster port: `emqxN@127.0.0.1` listens on 4370+N.
    pub fn new() -> Self {
        Self::named("emqx")
    }

    /// The same with `prefix` instead of `emqx`.
    pub fn named(prefix: &str) -> Self {
        let node = Self::with_own_ports(prefix);
        node.line(OPEN);
        for (plugin, line) in [("management", PUBLIC_KEY), ("dashboard", "dashboard.default_user.password = public\n")]
        {
            let file = node.root.join(format!("etc/plugins/emqx_{plugin}.conf"));
            fs::write(&file, fs::read_to_string(&file).expect("written") + line).expect("etc/plugins can be written");
        }
        node.set("listener.tcp.internal", &format!("127.0.0.1:{}", node.port(1)));
        node
    }

    /// Creates a node that admits only the clients that the shipped files admit.
    pub fn as_shipped() -> Self {
        Self::with_own_ports("emqx")
    }

    fn with_own_ports(prefix: &str) -> Self {
        set_processor_share(NODES.fetch_add(1, Ordering::Relaxed) + 1);
        let ports = reserve_ports();
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let root = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("node-{}-{number}", std::process::id()));
        let _ = fs::remove_dir_all(&root);
        for folder in ["bin", "etc", "data", "log"] {
            fs::create_dir_all(root.join(folder)).expect("cargo's temporary directory can be written");
        }
        for name in ["emqx", "emqx_ctl", "flockmq"] {
            let to = root.join("bin").join(name);
            fs::hard_link(env!("CARGO_BIN_EXE_emqx"), &to)
                .or_else(|_| fs::copy(env!("CARGO_BIN_EXE_emqx"), &to).map(drop))
                .expect("the program can be placed");
        }
        copy_folder(&Path::new(env!("CARGO_MANIFEST_DIR")).join("release/etc"), &root.join("etc"));
        let node = Self {
            name: format!("{prefix}{}@127.0.0.1", ports.base + 5 - 4370),
            root,
            ports,
            child: None,
            env: vec![],
        };
        let base = node.ports.base;
        node.set("node.name", &node.name);
        node.set("node.cookie", "cookie-of-the-tests");
        if is_divided() {
            node.set("mqtt.session_groups", "12");
        }
        LONG_TIMERS.iter().for_each(|key| node.set(key, "10m"));
        for (i, protocol) in [(0, "tcp"), (2, "ssl"), (3, "ws"), (4, "wss")] {
            node.set(&format!("listener.{protocol}.external"), &format!("127.0.0.1:{}", base + i));
        }
        for (plugin, port) in [("management", base + 8), ("dashboard", base + 9)] {
            let line = format!("{plugin}.listener.http = 127.0.0.1:{port}\n");
            fs::write(node.root.join(format!("etc/plugins/emqx_{plugin}.conf")), line)
                .expect("etc/plugins can be written");
        }
        node
    }

    /// Adds a setting to `etc/emqx.conf`. The last line for a key wins.
    pub fn set(&self, key: &str, value: &str) {
        self.line(&format!("{key} = {value}"));
    }

    pub fn line(&self, line: &str) {
        let path = self.conf();
        let mut text = fs::read_to_string(&path).expect("the release has etc/emqx.conf");
        if !text.ends_with('\n') {
            text.push('\n');
        }
        fs::write(&path, format!("{text}{line}\n")).expect("etc/emqx.conf can be written");
    }

    pub fn conf(&self) -> PathBuf {
        self.root.join("etc/emqx.conf")
    }

    /// The files of all journals of the replicated sessions.
    pub fn journal_files(&self) -> Vec<PathBuf> {
        let list = |dir: PathBuf| fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
        let (whole, groups) = (self.root.join("data/replica"), self.root.join("data/replica/groups"));
        let dirs = if groups.exists() { list(groups).collect() } else { vec![whole] };
        dirs.into_iter().flat_map(list).filter(|path| path.is_file()).collect()
    }

    /// Sets an environment variable for all further commands of this node.
    pub fn env(&mut self, key: &str, value: &str) {
        self.env.retain(|(k, _)| k != key);
        self.env.push((key.into(), value.into()));
    }

    pub fn no_env(&mut self) {
        self.env.clear();
    }

    /// Builds the library `tests/it/NAME.c`, whose functions replace those of the system from the next start on.
    pub fn preload(&mut self, name: &str) {
        let library = self.root.join(format!("{name}.so"));
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/it/{name}.c"));
        let built = Command::new("cc").args(["-shared", "-fPIC", "-o"]).args([&library, &source]).arg("-ldl").status();
        assert!(built.unwrap().success());
        self.env("LD_PRELOAD", library.to_str().unwrap());
    }

    /// The address for MQTT clients.
    pub fn mqtt(&self) -> SocketAddr {
        SocketAddr::from((Ipv4Addr::LOCALHOST, self.ports.base))
    }

    /// A port of this node: 0 MQTT, 1 internal, 2 TLS, 3 WebSocket, 4 WebSocket with TLS, 5 cluster, 6 and 7 unused, 8 HTTP API,
    /// 9 dashboard.
    pub fn port(&self, i: u16) -> u16 {
        self.ports.base + i
    }

    pub fn command(&self, program: &str) -> Command {
        let mut command = Command::new(self.root.join("bin").join(program));
        for (key, _) in std::env::vars().filter(|(k, _)| k.starts_with("EMQX_") || k == "WITH_EPMD") {
            command.env_remove(key);
        }
        command.envs(self.env.iter().map(|(k, v)| (k, v)));
        command.current_dir(&self.root).stdin(Stdio::null());
        command
    }

    fn run(&self, program: &str, args: &[&str]) -> CommandOutput {
        // The output goes into files: with a pipe the test would wait for a daemon that keeps it open.
        let file = |what: &str| {
            let n = COUNT.fetch_add(1, Ordering::Relaxed);
            self.root.join(format!("output-{n}-{what}"))
        };
        let (out, err) = (file("out"), file("err"));
        let mut child = self
            .command(program)
            .args(args)
            .stdout(File::create(&out).expect("a file can be made"))
            .stderr(File::create(&err).expect("a file can be made"))
            .spawn()
            .expect("the program can be run");
        let end = Instant::now() + 3 * LIMIT;
        let status = loop {
            if let Some(status) = child.try_wait().expect("a child can be waited for") {
                break status;
            }
            if Instant::now() > end {
                let _ = child.kill();
                let _ = child.wait();
                panic!("{program} {args:?} did not end within {:?}", 3 * LIMIT);
            }
            std::thread::sleep(Duration::from_millis(2));
        };
        let read = |path: &Path| {
            let text = String::from_utf8_lossy(&fs::read(path).expect("the output can be read")).into_owned();
            let _ = fs::remove_file(path);
            text
        };
        CommandOutput { out: read(&out), err: read(&err), code: status.code().unwrap_or(-1) }
    }

    pub fn emqx(&self, args: &[&str]) -> CommandOutput {
        self.run("emqx", args)
    }

    pub fn flockmq(&self, args: &[&str]) -> CommandOutput {
        self.run("flockmq", args)
    }

    pub fn ctl(&self, args: &[&str]) -> CommandOutput {
        self.run("emqx_ctl", args)
    }

    /// Returns the parsed output of `emqx_ctl ARGS --json`. The test fails if the exit code is not 0.
    pub fn json(&self, args: &[&str]) -> serde_json::Value {
        let said = self.ctl(&[args, &["--json"]].concat());
        serde_json::from_str(said.ok()).unwrap_or_else(|e| panic!("{args:?}: {e} in {said:?}"))
    }

    /// Starts the node as a child process, and waits until it serves. No connection tries that out, as the node would count it.
    pub fn start(&mut self) -> &mut Self {
        self.start_with_replay(Duration::ZERO)
    }

    /// Like [`Node::start`], with additional time to apply a long Raft log again.
    pub fn start_with_replay(&mut self, replay: Duration) -> &mut Self {
        assert!(self.child.is_none(), "it runs already");
        let log = File::create(self.root.join("log/test-stdout")).expect("log/ can be written");
        let child = self
            .command("emqx")
            .arg("foreground")
            .stdout(log.try_clone().expect("a handle can be doubled"))
            .stderr(log)
            .spawn()
            .expect("the program can be run");
        self.child = Some(child);
        let began = Instant::now();
        while !self.console().contains(" is running now!") {
            let child = self.child.as_mut().expect("it was just started");
            if let Some(status) = child.try_wait().expect("a child can be waited for") {
                self.child = None;
                panic!("{} ended while starting, {status}:\n{}", self.name, self.console());
            }
            // A node that lacks the replicated sessions first gets a copy, which may have hundreds of megabytes.
            let limit = if self.console().contains("sessions_no_copy is activated") { 8 * LIMIT } else { 2 * LIMIT };
            assert!(began.elapsed() < limit + replay, "{} does not serve:\n{}", self.name, self.console());
            std::thread::sleep(Duration::from_millis(5));
        }
        self
    }

    /// The output of the running node, which contains its log.
    pub fn console(&self) -> String {
        let mut text = String::new();
        if let Ok(mut file) = File::open(self.root.join("log/test-stdout")) {
            let _ = file.read_to_string(&mut text);
        }
        text
    }

    /// Waits until the log has this text. Another thread writes it, so a line may come later than the answer to a client.
    pub fn logs(&self, text: &str) {
        until(&format!("the log of {} has {text:?}", self.name), || self.console().contains(text));
    }

    /// Kills the process, as a power cut would: clients and peers get no message.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// Runs `bin/emqx stop`, and waits until the process has ended.
    pub fn stop(&mut self) {
        self.emqx(&["stop"]).ok();
        let mut child = self.child.take().expect("only what runs is stopped");
        let end = Instant::now() + LIMIT;
        while child.try_wait().expect("a child can be waited for").is_none() {
            assert!(Instant::now() < end, "{} is still there after `stop`", self.name);
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    pub fn runs(&mut self) -> bool {
        self.child.as_mut().is_some_and(|c| c.try_wait().is_ok_and(|s| s.is_none()))
    }

    pub fn pid(&self) -> u32 {
        self.child.as_ref().expect("it runs").id()
    }

    /// Sends a signal to the process, such as `STOP` or `CONT`.
    pub fn signal(&self, signal: &str) {
        crate::process::signal(self.pid(), signal);
    }

    pub fn connect(&self, id: &str) -> Connect {
        Connect::new(self.mqtt(), id)
    }

    pub fn client(&self, id: &str) -> Client {
        self.connect(id).open()
    }

    pub fn join(&self, target: &Node) {
        let said = self.ctl(&["cluster", "join", &target.name]);
        assert!(said.ok().starts_with("Join the cluster successfully.\nCluster status: "), "{said:?}");
    }

    /// Waits until this node lists exactly these running and these stopped members.
    pub fn sees(&self, running: &[&Node], stopped: &[&Node]) {
        let want = status_line(running, stopped);
        let mut last = String::new();
        let end = Instant::now() + 2 * LIMIT;
        loop {
            let said = self.ctl(&["cluster", "status"]);
            if said.code == 0 && said.out.trim_end_matches('\n') == want {
                return;
            }
            if said.out != last {
                last = said.out;
            }
            assert!(Instant::now() < end, "{} says\n{last}\nnot\n{want}", self.name);
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Waits until this node routes `filter` to `to`.
    pub fn routes(&self, filter: &str, to: &Node) {
        self.routes_times(filter, to, 1);
    }

    /// The same with several routes: one for each group, and one for plain subscribers.
    pub fn routes_times(&self, filter: &str, to: &Node, times: usize) {
        let line = format!("{filter} -> {}", to.name);
        until(&format!("{} routes {line} {times} times", self.name), || {
            self.ctl(&["routes", "list"]).out.lines().filter(|l| *l == line).count() == times
        });
    }

    /// Returns the topics of retained messages that clients have published, sorted.
    pub fn retained(&self) -> Vec<String> {
        let said = self.ctl(&["retainer", "topics"]);
        let mut topics: Vec<String> =
            said.ok().lines().filter(|l| !l.is_empty() && !l.starts_with("$SYS/")).map(str::to_owned).collect();
        topics.sort();
        topics
    }

    /// Waits until this node routes `filter` nowhere.
    pub fn routes_nowhere(&self, filter: &str) {
        let start = format!("{filter} -> ");
        until(&format!("{} routes {filter} nowhere", self.name), || {
            !self.ctl(&["routes", "list"]).out.lines().any(|l| l.starts_with(&start))
        });
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
        NODES.fetch_sub(1, Ordering::Relaxed);
        // The process of a daemon is not a child of this test.
        let said = self.command("emqx").arg("pid").output();
        if let Some(pid) = said.ok().and_then(|o| String::from_utf8(o.stdout).ok()?.trim().parse::<u32>().ok()) {
            let _ = Command::new("kill").args(["-KILL", &pid.to_string()]).stderr(Stdio::null()).status();
        }
        if std::thread::panicking() {
            eprintln!("---- {} ({})\n{}", self.name, self.root.display(), tail(&self.console(), 40));
        } else {
            let _ = fs::remove_dir_all(&self.root);
        }
    }
}

fn tail(text: &str, lines: usize) -> String {
    let all: Vec<&str> = text.lines().collect();
    all[all.len().saturating_sub(lines)..].join("\n")
}

pub fn copy_folder(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("the node's directory can be written");
    for entry in fs::read_dir(from).unwrap_or_else(|e| panic!("{}: {e}", from.display())) {
        let entry = entry.expect("a directory can be read");
        let target = to.join(entry.file_name());
        if entry.file_type().expect("an entry has a type").is_dir() {
            copy_folder(&entry.path(), &target);
        } else if entry.file_type().is_ok_and(|kind| kind.is_file())
            && let Err(why) = fs::copy(entry.path(), &target)
        {
            // A running node renames its temporary files.
            assert_eq!(why.kind(), std::io::ErrorKind::NotFound, "{}: {why}", target.display());
        }
    }
}

/// Returns a node name as the status prints it: an Erlang atom, in single quotes if necessary.
pub fn quoted(name: &str) -> String {
    let bare = name.starts_with(|c: char| c.is_ascii_lowercase())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_' || c == '@');
    if bare { name.into() } else { format!("'{name}'") }
}

fn names(nodes: &[&Node]) -> String {
    let mut names: Vec<&str> = nodes.iter().map(|n| n.name.as_str()).collect();
    names.sort_unstable();
    names.iter().map(|n| quoted(n)).collect::<Vec<_>>().join(",")
}

/// Returns the status text for these nodes.
pub fn status_line(running: &[&Node], stopped: &[&Node]) -> String {
    if stopped.is_empty() {
        format!("Cluster status: [{{running_nodes,[{}]}}]", names(running))
    } else {
        let stopped = names(stopped);
        format!("Cluster status: [{{running_nodes,[{}]}},\n {{stopped_nodes,[{stopped}]}}]", names(running))
    }
}

/// Gives a node the sessions of EMQ X 4.4: they are in memory, and a queue has 1,000 messages. The other lines of its file win.
pub fn sessions_of_4_4(node: &Node) {
    let lines = "mqtt.session_durability = memory\nmqtt.session_alone_after = off\n\
        zone.external.max_mqueue_len = 1000\nzone.external.max_mqueue_bytes = 0\n\
        zone.internal.max_mqueue_len = 10000\nzone.internal.max_mqueue_bytes = 0\n";
    let text = fs::read_to_string(node.conf()).expect("the release has etc/emqx.conf");
    fs::write(node.conf(), format!("{lines}{text}")).expect("etc/emqx.conf can be written");
}

/// Stops these nodes at once, and waits until they have ended.
pub fn stop_together(nodes: &mut [Node]) {
    nodes.iter().for_each(|node| node.signal("TERM"));
    nodes.iter_mut().for_each(|node| until_within(3 * LIMIT, "the node has stopped", || !node.runs()));
    nodes.iter_mut().for_each(Node::kill);
}

/// Starts a cluster of `n` nodes.
pub fn cluster(n: usize) -> Vec<Node> {
    cluster_with(n, |_| {})
}

/// The same; `set` configures each node before its start.
pub fn cluster_with(n: usize, set: impl Fn(&Node)) -> Vec<Node> {
    let mut nodes: Vec<Node> = (0..n).map(|_| Node::new()).collect();
    for node in &mut nodes {
        set(node);
        node.start();
    }
    for node in &nodes[1..] {
        node.join(&nodes[0]);
    }
    let all: Vec<&Node> = nodes.iter().collect();
    for node in &nodes {
        node.sees(&all, &[]);
    }
    nodes
}
