//! Debian's HAProxy in front of a cluster, with the settings of `docs/guide/load-balancers.md`.

use std::fs;
use std::io::{self, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use crate::Fallible;
use crate::durable::{Cluster, retry};
use crate::ports::Ports;

pub(super) struct HaProxy {
    pub address: SocketAddr,
    child: Child,
    home: PathBuf,
}

impl HaProxy {
    /// The process needs two open files for each client.
    pub fn start(dir: &Path, cluster: &Cluster, clients_max: usize) -> Fallible<HaProxy> {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, Ports::free()?.plain));
        let home = dir.join(format!("emqx_bench-{}-{}", std::process::id(), address.port()));
        fs::create_dir_all(&home)?;
        let mut settings = format!(
            "global\n maxconn {clients_max}\n nbthread 1\n stats socket unix@admin.sock mode 600 level admin\n\
             defaults\n mode tcp\n timeout connect 5s\n timeout client 1h\n timeout server 1h\n\
             listen nodes\n bind {address}\n balance leastconn\n option httpchk GET /ready\n\
             default-server check inter 1s fall 1 rise 1\n timeout check 10s\n"
        );
        for (index, node) in cluster.nodes.iter().enumerate() {
            settings += &format!("server s{index} {} port {}\n", node.address(), node.api_port());
        }
        fs::write(home.join("haproxy.cfg"), settings)?;
        let log = fs::File::create(home.join("output.txt"))?;
        let child =
            Command::new("/usr/sbin/haproxy").args(["-db", "-f", "haproxy.cfg"]).current_dir(&home).stderr(log).spawn();
        let proxy =
            HaProxy { address, child: child.map_err(|e| format!("haproxy (apt-get install haproxy): {e}"))?, home };
        (0..cluster.nodes.len()).try_for_each(|node| proxy.await_up(node))?;
        Ok(proxy)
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
            Err(format!("s{node} is down for haproxy: {}", fs::read_to_string(self.home.join("output.txt"))?).into())
        })
    }

    fn ask(&self, command: &str) -> io::Result<String> {
        let mut socket = UnixStream::connect(self.home.join("admin.sock"))?;
        writeln!(socket, "{command}")?;
        io::read_to_string(socket)
    }
}

impl Drop for HaProxy {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        let _ = fs::remove_dir_all(&self.home);
    }
}
