//! An nginx on a port of its own.

use std::path::Path;

use super::Process;

/// Starts nginx in `dir` with these lines in its `server` block, and waits until it listens.
pub fn start(dir: &Path, port: u16, server: &str) -> Process {
    let text = format!(
        "daemon off; master_process off; pid nginx.pid;\nevents {{}}\n\
         http {{ access_log off; client_body_temp_path body; proxy_temp_path proxy; fastcgi_temp_path fastcgi;\n\
         uwsgi_temp_path uwsgi; scgi_temp_path scgi;\nserver {{ {server} }} }}\n"
    );
    std::fs::write(dir.join("nginx.conf"), text).expect("writes a file");
    let place = dir.to_str().expect("a text");
    let arguments = ["-p", place, "-c", "nginx.conf", "-e", "stderr"];
    Process::start("/usr/sbin/nginx", &arguments, dir, "nginx").listening(port)
}
