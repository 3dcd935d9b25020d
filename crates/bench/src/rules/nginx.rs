//! Debian's nginx as a receiver that accepts every request.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use rustix::process::{Pid, Signal, kill_process};

use crate::Fallible;
use crate::ports::Ports;

pub(super) struct Nginx {
    pub port: u16,
    child: Child,
    home: PathBuf,
}

impl Nginx {
    pub fn start(dir: &Path) -> Fallible<Nginx> {
        let port = Ports::free()?.plain;
        let home = dir.join(format!("emqx_bench-{}-{port}", std::process::id()));
        fs::create_dir_all(&home)?;
        let settings = format!(
            "daemon off; master_process off; pid nginx.pid; events {{}}\n\
             http {{ access_log off; server {{ listen 127.0.0.1:{port}; return 200; }} }}\n"
        );
        fs::write(home.join("nginx.conf"), settings)?;
        let child = Command::new("/usr/sbin/nginx").args(["-e", "stderr", "-c", "nginx.conf", "-p"]).arg(&home).spawn();
        Ok(Nginx { port, child: child.map_err(|e| format!("nginx (apt-get install nginx): {e}"))?, home })
    }

    /// Its connections stay open, and it answers nothing any more.
    pub fn hang(&self) -> Fallible<()> {
        Ok(kill_process(Pid::from_child(&self.child), Signal::STOP)?)
    }
}

impl Drop for Nginx {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        let _ = fs::remove_dir_all(&self.home);
    }
}
