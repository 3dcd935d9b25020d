//! Debian's HAProxy in front of a cluster, with the settings of `docs/guide/load-balancers.md`.

use std::io::{self, Write};
use std::net::SocketAddr;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Command;

use crate::Fallible;
use crate::cluster::Cluster;
use crate::daemon::{Daemon, retry};

pub(super) struct HaProxy(Daemon);

impl HaProxy {
    /// The process needs two open files for each client.
    pub fn start(dir: &Path, cluster: &Cluster, clients_max: usize) -> Fallible<HaProxy> {
        let mut proxy = HaProxy(Daemon::create(dir)?);
        let address = proxy.address();
        let mut settings = format!(
            "global\n maxconn {clients_max}\n nbthread 1\n stats socket unix@admin.sock mode 600 level admin\n\
             defaults\n mode tcp\n timeout connect 5s\n timeout client 1h\n timeout server 1h\n\
             listen nodes\n bind {address}\n balance leastconn\n option httpchk GET /ready\n\
             default-server check inter 1s fall 1 rise 1\n timeout check 10s\n"
        );
        for (index, node) in cluster.nodes.iter().enumerate() {
            settings += &format!("server s{index} {} port {}\n", node.address(), node.ports.api);
        }
        proxy.0.write("haproxy.cfg", &settings)?;
        let mut command = Command::new("/usr/sbin/haproxy");
        command.args(["-db", "-f", "haproxy.cfg"]);
        proxy.0.run(command)?;
        (0..cluster.nodes.len()).try_for_each(|node| proxy.await_up(node))?;
        Ok(proxy)
    }

    pub fn address(&self) -> SocketAddr {
        self.0.address()
    }

    pub fn set_weight(&self, node: usize, weight: u16) -> Fallible<()> {
        match self.ask(&format!("set weight nodes/s{node} {weight}"))?.trim() {
            "" => Ok(()),
            refusal => Err(format!("haproxy: {refusal}").into()),
        }
    }

    /// Waits until the node has passed a health check.
    pub fn await_up(&self, node: usize) -> Fallible<()> {
        let is_up = |line: &str| line.starts_with(&format!("nodes,s{node},")) && line.contains("L7OK");
        retry(|| {
            if self.ask("show stat").is_ok_and(|table| table.lines().any(is_up)) {
                return Ok(());
            }
            Err(format!("s{node} is down for haproxy: {}", self.0.output()).into())
        })
    }

    fn ask(&self, command: &str) -> io::Result<String> {
        let mut socket = UnixStream::connect(self.0.home.join("admin.sock"))?;
        writeln!(socket, "{command}")?;
        io::read_to_string(socket)
    }
}
