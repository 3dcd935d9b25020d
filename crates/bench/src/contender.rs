//! The contenders of a comparison: our release, other brokers, and a minimal relay. Each starts in a new directory, with the same
//! limits.

use std::fs;
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use crate::disk::place_program;
use crate::fleet::LOGIN;
use crate::scenarios::{Needs, Scenario};
use crate::{Fallible, process};

/// A broker that can be started for a comparison.
pub struct Contender {
    /// Name in the report.
    pub name: &'static str,
    /// Version, as the program reports it.
    pub version: String,
    kind: Kind,
}

enum Kind {
    /// Directory of our release.
    Ours(PathBuf),
    /// Path of the program.
    Mosquitto(String),
    /// Path of the program.
    FlashMq(String),
    /// The relay of `relay.rs`, which shows the upper limit.
    Relay,
}

/// Debian's path of the program. It is only in root's PATH.
pub(crate) const MOSQUITTO: &str = "/usr/sbin/mosquitto";

/// The password of [`LOGIN`] as Mosquitto and FlashMQ store it: one round of SHA-512 with a salt.
const PASSWORD_HASH: &str = "$6$ZmxvY2ttcWJlbmNo$oS4XtPNEMWV9qXi+X9sMlB9lIeOkjXCtdTvZ8DK6foiWkPZvZJF8i64I6X+6ucq4hI/SquyqSUffROXoQy1qWQ==";

impl Contender {
    /// Our release in a directory.
    pub fn ours(release: &Path) -> Fallible<Contender> {
        let release = fs::canonicalize(release).map_err(|e| format!("{}: {e}", release.display()))?;
        Ok(Contender { name: "FlockMQ", version: crate_version(), kind: Kind::Ours(release) })
    }

    /// Another contender: `mosquitto`, `flashmq` or `relay`, or `NAME=PROGRAM` for a program that is not in the PATH.
    /// `earlier=RELEASE` is another release of ours.
    pub fn peer(word: &str) -> Fallible<Contender> {
        let (name, program) = word.split_once('=').map_or((word, None), |(name, at)| (name, Some(at)));
        match name {
            "mosquitto" => {
                let usual = if Path::new(MOSQUITTO).exists() { MOSQUITTO } else { name };
                let program = program.unwrap_or(usual).to_owned();
                let version = version_of(&program, "-h", "apt-get install mosquitto")?;
                Ok(Contender { name: "Mosquitto", version, kind: Kind::Mosquitto(program) })
            }
            "flashmq" => {
                let program = program.unwrap_or(name).to_owned();
                let version = version_of(&program, "--version", "its site has packages")?;
                Ok(Contender { name: "FlashMQ", version, kind: Kind::FlashMq(program) })
            }
            "earlier" => {
                let release = program.ok_or("earlier needs the directory of a release: earlier=RELEASE")?;
                Ok(Contender { name: "Earlier", ..Contender::ours(Path::new(release))? })
            }
            "relay" => Ok(Contender { name: "Relay", version: crate_version(), kind: Kind::Relay }),
            _ => {
                Err(format!("no peer {name} is known; there are: mosquitto, flashmq, relay, earlier").into())
            }
        }
    }

    /// True if the contender can run this load.
    pub fn supports(&self, scenario: &Scenario) -> bool {
        match self.kind {
            Kind::Ours(_) => true,
            Kind::Relay => scenario.suits_relay,
            _ if scenario.needs.nodes() > 1 || scenario.needs == Needs::Quorum => false,
            Kind::Mosquitto(_) => scenario.needs != Needs::TwoCores,
            Kind::FlashMq(_) => true,
        }
    }

    /// Starts a broker on these cores (`taskset -c`), or a cluster of three nodes if the scenario needs one. `spare`: the core
    /// for nodes that stand for other hosts.
    pub fn start(&self, scenario: &Scenario, cores: &str, spare: &str) -> Fallible<Vec<Running>> {
        match scenario.needs {
            Needs::Cluster => start_cluster(self, &[cores; 3]),
            Needs::TwoNodes => start_cluster(self, &[cores; 2]),
            Needs::Hosts => {
                let nodes = start_cluster(self, &[cores, spare, spare])?;
                nodes[1..].iter().try_for_each(|node| process::run_all_when_idle(node.pid))?;
                Ok(nodes)
            }
            needs => Ok(vec![start(self, cores, needs)?]),
        }
    }
}

fn crate_version() -> String {
    env!("CARGO_PKG_VERSION").to_owned()
}

/// Returns the first word with a leading digit in the output of a program.
pub(crate) fn version_of(program: &str, option: &str, remedy: &str) -> Fallible<String> {
    let said = Command::new(program).arg(option).output();
    let said = said.map_err(|e| format!("{program}: {e} ({remedy})"))?;
    let text = String::from_utf8_lossy(&said.stdout).into_owned();
    let mut words = text.split_whitespace().map(|word| word.trim_start_matches('v'));
    let number = words.find(|word| word.starts_with(|c: char| c.is_ascii_digit()));
    Ok(number.unwrap_or("of unknown version").to_owned())
}

/// A running broker. It is killed when this value is dropped.
pub struct Running {
    child: Child,
    /// The process that listens.
    pub pid: u32,
    home: PathBuf,
    /// Ports on 127.0.0.1.
    pub ports: Ports,
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        let _ = fs::remove_dir_all(&self.home);
    }
}

fn free_port() -> Fallible<(TcpListener, u16)> {
    let socket = TcpListener::bind("127.0.0.1:0")?;
    let port = socket.local_addr()?.port();
    Ok((socket, port))
}

/// Copies program and configuration of a release, without data and logs.
fn copy_release(from: &Path, to: &Path) -> Fallible<()> {
    copy_tree(&from.join("etc"), &to.join("etc"))?;
    for part in ["bin", "data", "log"] {
        fs::create_dir_all(to.join(part))?;
    }
    place_program(&from.join("bin/emqx"), &to.join("bin/emqx"))?;
    std::os::unix::fs::symlink("emqx", to.join("bin/emqx_ctl"))?;
    Ok(())
}

fn copy_tree(from: &Path, to: &Path) -> std::io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy_tree(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), &target)?;
        }
    }
    Ok(())
}

/// The ports of a broker.
#[derive(Clone, Copy)]
pub struct Ports {
    /// TCP.
    pub plain: u16,
    /// TLS.
    pub tls: u16,
    /// WebSocket.
    pub web: u16,
}

impl Ports {
    /// Finds free ports. The port between nodes that results from the node's name is free too.
    pub(crate) fn free() -> Fallible<Ports> {
        loop {
            // All are held at once, or the kernel might offer a port twice.
            let held = [free_port()?, free_port()?, free_port()?];
            let ports = Ports { plain: held[0].1, tls: held[1].1, web: held[2].1 };
            if TcpListener::bind(("127.0.0.1", FIRST_NODE_PORT + ports.node_number())).is_ok() {
                return Ok(ports);
            }
        }
    }

    /// Returns the port for a scenario.
    pub fn of(self, needs: Needs) -> u16 {
        match needs {
            Needs::Tls => self.tls,
            Needs::WebSocket => self.web,
            _ => self.plain,
        }
    }

    /// Returns the number in the node's name.
    fn node_number(self) -> u16 {
        self.plain % 2000
    }
}

/// The port between nodes, for names without a number.
const FIRST_NODE_PORT: u16 = 4370;

/// Settings with the same limits as the other brokers: windows of 100, unlimited queues.
fn our_settings(ports: Ports, home: &str, needs: Needs) -> String {
    let Ports { plain, tls, web } = ports;
    format!(
        "node.name = {name}\n\
         node.cookie = bench\n\
         cluster.discovery = manual\n\
         allow_anonymous = {anonymous}\n\
         listener.tcp.external = 127.0.0.1:{plain}\n\
         listener.tcp.external.acceptors = 4\n\
         listener.tcp.external.max_connections = 200000\n\
         listener.tcp.external.zone = external\n\
         listener.ssl.external = 127.0.0.1:{tls}\n\
         listener.ssl.external.max_connections = 100000\n\
         listener.ssl.external.zone = external\n\
         listener.ssl.external.certfile = {home}/cert.pem\n\
         listener.ssl.external.keyfile = {home}/key.pem\n\
         listener.ws.external = 127.0.0.1:{web}\n\
         listener.ws.external.max_connections = 100000\n\
         listener.ws.external.zone = external\n\
         zone.external.max_inflight = 100\n\
         zone.external.max_awaiting_rel = 1000\n\
         zone.external.max_mqueue_len = 0\n\
         zone.external.enable_acl = on\n\
         acl_file = etc/acl.conf\n\
         acl_nomatch = allow\n\
         mqtt.session_durability = {durability}\n\
         log.level = error\n",
        durability = if needs == Needs::Memory { "memory" } else { "quorum" },
        name = node_name(ports),
        anonymous = needs != Needs::Login,
    )
}

/// A WebSocket listener slows down all clients of Mosquitto, so it exists only where it is needed.
fn mosquitto_settings(ports: Ports, home: &str, needs: Needs) -> String {
    let Ports { plain, tls, web } = ports;
    let needed = match needs {
        Needs::WebSocket => format!("listener {web} 127.0.0.1\nprotocol websockets\nsocket_domain ipv4\n"),
        Needs::Login => format!("password_file {home}/passwords\n"),
        _ => String::new(),
    };
    format!(
        "listener {plain} 127.0.0.1\n\
         listener {tls} 127.0.0.1\n\
         certfile {home}/cert.pem\n\
         keyfile {home}/key.pem\n\
         allow_anonymous true\n\
         persistence false\n\
         set_tcp_nodelay true\n\
         max_inflight_messages 100\n\
         max_queued_messages 0\n\
         user root\n\
         log_dest none\n\
         {needed}"
    )
}

/// The window of FlashMQ also limits the queue of a client, so it is as long as the longest queue.
fn flashmq_settings(ports: Ports, home: &str, threads: usize) -> String {
    let Ports { plain, tls, web } = ports;
    format!(
        "listen {{\n\
         protocol mqtt\n\
         port {plain}\n\
         inet4_bind_address 127.0.0.1\n\
         inet_protocol ip4\n\
         tcp_nodelay true\n\
         }}\n\
         listen {{\n\
         protocol mqtt\n\
         port {tls}\n\
         inet4_bind_address 127.0.0.1\n\
         inet_protocol ip4\n\
         tcp_nodelay true\n\
         fullchain {home}/cert.pem\n\
         privkey {home}/key.pem\n\
         }}\n\
         listen {{\n\
         protocol websockets\n\
         port {web}\n\
         inet4_bind_address 127.0.0.1\n\
         inet_protocol ip4\n\
         tcp_nodelay true\n\
         }}\n\
         mosquitto_password_file {home}/passwords\n\
         allow_anonymous true\n\
         thread_count {threads}\n\
         max_qos_msg_pending_per_client 65535\n\
         max_qos_bytes_pending_per_client 1000000000\n\
         client_max_write_buffer_size 1073741824\n\
         quiet true\n\
         log_level error\n"
    )
}

fn start(contender: &Contender, cores: &str, needs: Needs) -> Fallible<Running> {
    let ports = Ports::free()?;
    let home = std::env::temp_dir().join(format!("emqx_bench-{}-{}", std::process::id(), ports.plain));
    let place = home.to_str().ok_or("the temporary directory's name is not UTF-8")?;
    fs::create_dir_all(&home)?;
    let certificate = rcgen::generate_simple_self_signed(vec!["localhost".to_owned()])?;
    fs::write(home.join("cert.pem"), certificate.cert.pem())?;
    fs::write(home.join("key.pem"), certificate.signing_key.serialize_pem())?;
    let (user, password) = LOGIN;
    fs::write(home.join("passwords"), format!("{user}:{PASSWORD_HASH}\n"))?;
    let mut command = Command::new("taskset");
    command.args(["-c", cores]).stdin(Stdio::null());
    match &contender.kind {
        Kind::Mosquitto(program) => {
            let file = home.join("mosquitto.conf");
            fs::write(&file, mosquitto_settings(ports, place, needs))?;
            command.arg(program).arg("-c").arg(file);
        }
        Kind::FlashMq(program) => {
            let file = home.join("flashmq.conf");
            fs::write(&file, flashmq_settings(ports, place, cores.split(',').count()))?;
            command.arg(program).arg("-c").arg(file);
        }
        Kind::Relay => {
            command.arg(std::env::current_exe()?).args(["relay", "-p", &ports.plain.to_string()]);
        }
        Kind::Ours(release) => {
            copy_release(release, &home)?;
            fs::write(home.join("etc/emqx.conf"), our_settings(ports, place, needs))?;
            if needs == Needs::Login {
                let users = format!("auth.user.1.username = {user}\nauth.user.1.password = {password}\n");
                fs::write(home.join("etc/plugins/emqx_auth_mnesia.conf"), users)?;
            }
            command.arg(home.join("bin/emqx")).arg("foreground").current_dir(&home);
        }
    }
    let log = fs::File::create(home.join("output.txt"))?;
    let child = command.stdout(log.try_clone()?).stderr(log).spawn()?;
    let mut running = Running { child, pid: 0, home, ports };
    let begun = Instant::now();
    while TcpStream::connect(("127.0.0.1", ports.plain)).is_err() {
        let over = running.child.try_wait()?.is_some() || begun.elapsed() > Duration::from_secs(15);
        if over {
            let said = fs::read_to_string(running.home.join("output.txt")).unwrap_or_default();
            return Err(format!("{} did not start: {said}", contender.name).into());
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    running.pid = process::listener(ports.plain).unwrap_or(running.child.id());
    Ok(running)
}

/// Returns a node name whose number gives the node a port of its own between nodes.
pub(crate) fn node_name(ports: Ports) -> String {
    format!("bench{}@127.0.0.1", ports.node_number())
}

/// Starts a cluster of three nodes, or three independent relays.
fn start_cluster(contender: &Contender, cores: &[&str]) -> Fallible<Vec<Running>> {
    let mut nodes = Vec::new();
    for cores in cores {
        nodes.push(start(contender, cores, Needs::Cluster)?);
    }
    if let Kind::Relay = contender.kind {
        return Ok(nodes);
    }
    let control = |node: &Running, words: &[&str]| -> Fallible<String> {
        let output =
            Command::new(node.home.join("bin/emqx_ctl")).args(words).current_dir(&node.home).output()?;
        let said = String::from_utf8_lossy(&output.stdout).into_owned();
        let failed =
            || format!("emqx_ctl {}: {said}{}", words.join(" "), String::from_utf8_lossy(&output.stderr));
        if output.status.success() { Ok(said) } else { Err(failed().into()) }
    };
    // A node opens its MQTT port before it serves.
    let begun = Instant::now();
    for node in &nodes {
        while let Err(why) = control(node, &["status"]) {
            if begun.elapsed() > Duration::from_secs(15) {
                return Err(why);
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }
    let first = node_name(nodes[0].ports);
    for node in &nodes[1..] {
        control(node, &["cluster", "join", &first])?;
    }
    let begun = Instant::now();
    for node in &nodes {
        loop {
            let status = control(node, &["cluster", "status"])?;
            if nodes.iter().all(|other| status.contains(&node_name(other.ports))) {
                break;
            }
            if begun.elapsed() > Duration::from_secs(15) {
                return Err(format!("three nodes did not join: {status}").into());
            }
            std::thread::sleep(Duration::from_millis(50));
        }
    }
    Ok(nodes)
}
