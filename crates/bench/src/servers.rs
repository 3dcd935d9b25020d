//! Debian's servers as receivers of rules, on loopback and with their default durability.

use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use rustix::process::{Signal, geteuid};
use serde_json::json;

use crate::Fallible;
use crate::daemon::{Daemon, output_of, retry};
use crate::postgres::Postgres;

const START_LIMIT: Duration = Duration::from_secs(20);
const TABLE: &str = "CREATE TABLE readings (id SERIAL, clientid TEXT, temp REAL, hum REAL, payload TEXT)";
const SELECT: &str = r#"SELECT clientid, payload.temp AS temp, payload.hum AS hum, payload FROM "in/+""#;
const INSERT: &str =
    "INSERT INTO readings (clientid, temp, hum, payload) VALUES (${clientid}, ${temp}, ${hum}, ${payload})";

/// Starts an nginx that accepts every request.
pub(crate) fn nginx(dir: &Path) -> Fallible<Daemon> {
    let mut server = Daemon::create(dir)?;
    let settings = format!(
        "daemon off; master_process off; pid nginx.pid; events {{}}\n\
         http {{ access_log off; server {{ listen {}; return 200; }} }}\n",
        server.address()
    );
    server.write("nginx.conf", &settings)?;
    let mut command = Command::new("/usr/sbin/nginx");
    command.args(["-e", "stderr", "-c", "nginx.conf", "-p"]).arg(&server.home);
    server.run(command)?;
    server.await_start(START_LIMIT, |server| TcpStream::connect(server.address()).is_ok())?;
    Ok(server)
}

/// Starts a PostgreSQL with the empty table `readings`.
pub(crate) fn postgres(dir: &Path) -> Fallible<Daemon> {
    let mut server = Daemon::create(dir)?;
    // SIGKILL would leave its shared memory behind.
    server.kill_signal = Signal::QUIT;
    if geteuid().is_root() {
        output_of(Command::new("chown").arg("postgres").arg(&server.home))?;
    }
    let mut initdb = postgres_command("initdb -D data -U postgres -E UTF8 --locale=C --no-sync --auth=trust")?;
    output_of(initdb.current_dir(&server.home))?;
    server.run(postgres_command(&format!("postgres -D data -h 127.0.0.1 -p {} -k .", server.ports.plain))?)?;
    server.await_start(START_LIMIT, |server| Postgres::connect(server.address(), START_LIMIT).is_ok())?;
    Postgres::connect(server.address(), START_LIMIT)?.query(TABLE)?;
    Ok(server)
}

/// Returns a command of the newest version. These refuse to run as root.
fn postgres_command(line: &str) -> Fallible<Command> {
    let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let newest = versions.map(|version| version.path()).max().ok_or("no PostgreSQL (tools/setup.sh bench)")?;
    let user = if geteuid().is_root() { "setpriv --reuid=postgres --regid=postgres --init-groups " } else { "" };
    let line = format!("{user}{}/bin/{line}", newest.display());
    let mut words = line.split(' ');
    let mut command = Command::new(words.next().unwrap_or_default());
    command.args(words);
    Ok(command)
}

/// Creates a rule that inserts each reading of `in/+`: its client id, two of its fields, and its payload. The value of `delivery` is
/// also its id. Batches and connections have their defaults, and the buffer never fills.
pub(crate) fn create_sink(node: &Daemon, database: &Daemon, delivery: &str) -> Fallible<()> {
    let config = json!({"server": database.address().to_string(), "database": "postgres", "username": "postgres"});
    node.control(&["resources", "create", "backend_pgsql", "-i", delivery, "-c", &config.to_string()])?;
    let params = json!({"$resource": delivery, "delivery": delivery, "sql": INSERT, "max_buffer_bytes": "16GB"});
    let actions = json!([{"name": "data_to_pgsql", "params": params}]).to_string();
    // A new cluster refuses `at_least_once` until its log says that all members support it.
    retry(|| node.control(&["rules", "create", SELECT, &actions, "-i", delivery]).map(drop))
}
