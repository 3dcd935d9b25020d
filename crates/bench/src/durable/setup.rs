//! The brokers of the measurement: their settings, and the promise of a PUBACK with these settings.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::Options;
use crate::Fallible;
use crate::contender::{MOSQUITTO, version_of};
use crate::disk::{copy_tree, place_program};
use crate::ports::{Ports, node_name};

/// A broker with one choice of settings.
pub(crate) struct Setup {
    pub name: String,
    pub kind: Kind,
    pub nodes: usize,
    pub program: PathBuf,
    /// More lines for `emqx.conf`, or for the settings of a peer.
    pub settings: &'static str,
    /// It runs under callgrind.
    pub is_counted: bool,
    /// The HTTP API, or the own protocol of NATS, listens on the port that is meant for WebSocket.
    pub has_api: bool,
    /// FlockMQ runs with the `etc` of its installation. `{port}` in `settings` then stands for the MQTT port of each node.
    pub is_shipped: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Memory,
    Local,
    Quorum,
    Mosquitto,
    MosquittoEachChange,
    FlashMq,
    Nats,
    NatsAlways,
}

impl Kind {
    /// Returns the value of the setting that tells the kinds of one broker apart.
    fn mode(self) -> &'static str {
        match self {
            Kind::Memory => "memory",
            Kind::Local => "local",
            Kind::Quorum => "quorum",
            Kind::Mosquitto => "persistence",
            Kind::MosquittoEachChange => "autosave_on_changes",
            Kind::FlashMq => "storage_dir",
            Kind::Nats => "default sync_interval",
            Kind::NatsAlways => "sync_interval always",
        }
    }
}

impl Setup {
    pub fn ours(options: &Options, kind: Kind, nodes: usize) -> Setup {
        Setup {
            name: format!("FlockMQ, {}", kind.mode()),
            kind,
            nodes,
            program: options.ours.clone(),
            settings: "",
            is_counted: false,
            has_api: false,
            is_shipped: false,
        }
    }

    /// Returns the setups of `NAME` or `NAME=PROGRAM`.
    pub fn of_peer(word: &str) -> Fallible<Vec<Setup>> {
        let usual = if word == "mosquitto" && Path::new(MOSQUITTO).exists() { MOSQUITTO } else { word };
        let (name, program) = word.split_once('=').unwrap_or((word, usual));
        let (title, option, variants): (_, _, &[_]) = match name {
            "mosquitto" => ("Mosquitto", "-h", &[(Kind::Mosquitto, 1), (Kind::MosquittoEachChange, 1)]),
            "flashmq" => ("FlashMQ", "--version", &[(Kind::FlashMq, 1)]),
            "nats-server" => {
                ("NATS", "-v", &[(Kind::Nats, 1), (Kind::NatsAlways, 1), (Kind::Nats, 3), (Kind::NatsAlways, 3)])
            }
            _ => {
                return Err(format!("no peer {name} is known; there are: mosquitto, flashmq, nats-server").into());
            }
        };
        let version = version_of(program, option, "name it with NAME=PROGRAM")?;
        let setup = |&(kind, nodes): &(Kind, usize)| Setup {
            name: format!("{title} {version}, {}", kind.mode()),
            kind,
            nodes,
            program: program.into(),
            settings: "",
            is_counted: false,
            has_api: false,
            is_shipped: false,
        };
        // Older versions of NATS cannot sync each write.
        let can_sync = version.split('.').map_while(|part| part.parse::<u32>().ok()).ge([2, 10]);
        Ok(variants.iter().filter(|(kind, _)| can_sync || *kind != Kind::NatsAlways).map(setup).collect())
    }

    /// Returns the place of a message at the time of its PUBACK.
    pub fn promise(&self) -> &'static str {
        match (self.kind, self.nodes) {
            (Kind::Memory, _) => "in memory",
            (Kind::Mosquitto, _) => "in memory; saved every 30 minutes",
            (Kind::MosquittoEachChange, _) => "in memory; the whole database is saved after changes",
            (Kind::FlashMq, _) => "in memory; saved periodically",
            (Kind::Nats, 1) => "in the page cache; synced every 2 minutes",
            (Kind::Nats, _) => "on a quorum of nodes; synced every 2 minutes",
            (Kind::Local, _) | (Kind::Quorum | Kind::NatsAlways, 1) => "synced to one disk",
            (Kind::Quorum, _) => "synced to a quorum of disks",
            (Kind::NatsAlways, _) => "on a quorum of nodes, which are set to sync each write",
        }
    }

    /// Writes the files of one node, and returns the command that starts it. All brokers get unlimited queues, and windows of 100
    /// unless they have their shipped settings.
    pub fn install(&self, home: &Path, own: Ports, all: &[Ports]) -> Fallible<Command> {
        for part in ["bin", "etc", "data", "log"] {
            fs::create_dir_all(home.join(part))?;
        }
        let data = home.join("data").display().to_string();
        let settings = match self.kind {
            Kind::Memory | Kind::Local | Kind::Quorum => return self.install_ours(home, own),
            Kind::Mosquitto => mosquitto(own.plain, &data),
            Kind::MosquittoEachChange => {
                mosquitto(own.plain, &data) + "autosave_on_changes true\nautosave_interval 1\n"
            }
            Kind::FlashMq => flashmq(own.plain, &data),
            Kind::Nats => nats(own, all, &data, "", self.has_api),
            Kind::NatsAlways => nats(own, all, &data, ", sync_interval: always", self.has_api),
        };
        let file = home.join("etc/broker.conf");
        fs::write(&file, settings + self.settings)?;
        let mut command = Command::new(&self.program);
        command.arg("-c").arg(file);
        Ok(command)
    }

    fn install_ours(&self, home: &Path, own: Ports) -> Fallible<Command> {
        let program = home.join("bin/emqx");
        place_program(&self.program, &program)?;
        std::os::unix::fs::symlink("emqx", home.join("bin/emqx_ctl"))?;
        if self.is_shipped {
            self.write_shipped_settings(home, own)?;
        } else {
            self.write_minimal_settings(home, own)?;
        }
        let mut command = Command::new(if self.is_counted { Path::new("valgrind") } else { &program });
        if self.is_counted {
            command.args(["--tool=callgrind", "--callgrind-out-file=callgrind"]).arg(&program);
        }
        command.arg("foreground").current_dir(home);
        Ok(command)
    }

    fn write_minimal_settings(&self, home: &Path, own: Ports) -> Fallible<()> {
        let (name, port, durability) = (node_name(own), own.plain, self.kind.mode());
        let settings = format!(
            "node.name = {name}\n\
             node.cookie = bench\n\
             node.dist_use_interface = 127.0.0.1\n\
             cluster.discovery = manual\n\
             cluster.autoheal = on\n\
             allow_anonymous = true\n\
             mqtt.session_durability = {durability}\n\
             listener.tcp.external = 127.0.0.1:{port}\n\
             listener.tcp.external.max_connections = 100000\n\
             listener.tcp.external.max_conn_rate = 100000\n\
             listener.tcp.external.zone = external\n\
             zone.external.max_inflight = 100\n\
             zone.external.max_mqueue_len = 0\n\
             log.level = error\n"
        );
        fs::write(home.join("etc/emqx.conf"), settings + self.settings)?;
        if self.has_api {
            fs::create_dir_all(home.join("etc/plugins"))?;
            let line = format!("management.listener.http = 127.0.0.1:{}\n", own.web);
            fs::write(home.join("etc/plugins/emqx_management.conf"), line)?;
        }
        Ok(())
    }

    /// Copies the settings of the installation, and moves all listeners to free ports on loopback. The default limit of the
    /// connect rate would only delay the start of a load.
    fn write_shipped_settings(&self, home: &Path, own: Ports) -> Fallible<()> {
        let release = self.program.ancestors().nth(2).ok_or("the program is in no installation")?;
        copy_tree(&release.join("etc"), &home.join("etc"))?;
        // The last line for a key wins.
        let append = |file: &str, lines: &str| {
            let file = home.join("etc").join(file);
            fs::write(&file, fs::read_to_string(&file)? + "\n" + lines)
        };
        let (name, Ports { plain, tls, web }) = (node_name(own), own);
        let Ports { plain: internal, web: secure_web, tls: spare } = Ports::free()?;
        let (web, api) = if self.has_api { (spare, web) } else { (web, 0) };
        let settings = format!(
            "node.name = {name}\n\
             node.cookie = bench\n\
             node.data_dir = data\n\
             node.dist_use_interface = 127.0.0.1\n\
             cluster.discovery = manual\n\
             listener.tcp.external = 127.0.0.1:{plain}\n\
             listener.tcp.external.max_conn_rate = 100000\n\
             allow_anonymous = true\n\
             listener.ssl.external = 127.0.0.1:{tls}\n\
             listener.ws.external = 127.0.0.1:{web}\n\
             listener.wss.external = 127.0.0.1:{secure_web}\n"
        );
        // Release 0.6 ships a further listener.
        if fs::read_to_string(home.join("etc/emqx.conf"))?.contains("\nlistener.tcp.internal ") {
            append("emqx.conf", &format!("listener.tcp.internal = 127.0.0.1:{internal}\n"))?;
        }
        let (of_users, others): (String, String) =
            self.settings.split_inclusive('\n').partition(|line| line.starts_with("auth.mnesia."));
        append("emqx.conf", &(settings + &others.replace("{port}", &plain.to_string())))?;
        append("plugins/emqx_auth_mnesia.conf", &of_users)?;
        for (plugin, port) in [("management", api), ("dashboard", 0)] {
            append(&format!("plugins/emqx_{plugin}.conf"), &format!("{plugin}.listener.http = 127.0.0.1:{port}\n"))?;
        }
        Ok(())
    }
}

fn mosquitto(port: u16, data: &str) -> String {
    format!(
        "listener {port} 127.0.0.1\n\
         allow_anonymous true\n\
         persistence true\n\
         persistence_location {data}/\n\
         set_tcp_nodelay true\n\
         max_inflight_messages 100\n\
         max_queued_messages 0\n\
         user root\n\
         log_dest none\n"
    )
}

/// The window of FlashMQ also limits its queues, so it has the largest value.
fn flashmq(port: u16, data: &str) -> String {
    format!(
        "listen {{\n\
         protocol mqtt\n\
         port {port}\n\
         inet4_bind_address 127.0.0.1\n\
         inet_protocol ip4\n\
         tcp_nodelay true\n\
         }}\n\
         allow_anonymous true\n\
         storage_dir {data}\n\
         max_qos_msg_pending_per_client 65535\n\
         max_qos_bytes_pending_per_client 1000000000\n\
         log_level error\n"
    )
}

/// No client uses TLS here, so that port serves the routes between the servers.
fn nats(own: Ports, all: &[Ports], data: &str, sync: &str, has_api: bool) -> String {
    let (Ports { plain, tls, web }, replicas) = (own, all.len());
    let native = if has_api { i32::from(web) } else { -1 };
    let mut settings = format!(
        "server_name: n{plain}\n\
         host: 127.0.0.1\n\
         port: {native}\n\
         jetstream {{ store_dir: \"{data}\"{sync} }}\n\
         mqtt {{ listen: \"127.0.0.1:{plain}\", max_ack_pending: 100, stream_replicas: {replicas} }}\n"
    );
    if replicas > 1 {
        let routes: Vec<String> = all.iter().map(|ports| format!("nats://127.0.0.1:{}", ports.tls)).collect();
        settings += &format!("cluster {{ name: bench, listen: \"127.0.0.1:{tls}\", routes: {routes:?} }}\n");
    }
    settings
}
