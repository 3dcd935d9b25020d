//! PostgreSQL, with the tables of EMQ X 4.4.

use std::path::PathBuf;
use std::process::Command;

use tempfile::TempDir;

use super::{Process, certificates, free_port, is_root, wait_for};

/// The tables of 4.4.
const TABLES: &str = "
    create table mqtt_user (id serial primary key, username varchar(100), password varchar(100), salt varchar(40),
        is_superuser boolean);
    create table mqtt_acl (id serial primary key, allow integer, ipaddr varchar(60), username varchar(100),
        clientid varchar(100), access integer, topic varchar(100));
    insert into mqtt_acl (allow, ipaddr, username, access, topic) values (1, null, '$all', 2, '#'),
        (0, null, '$all', 1, '$SYS/#'), (0, null, '$all', 1, 'eq #'), (1, '127.0.0.1', null, 2, '$SYS/#'),
        (1, '127.0.0.1', null, 2, '#'), (1, null, 'dashboard', 1, '$SYS/#');
    insert into mqtt_user (username, password, is_superuser) values ('u', 'p', false), ('root', 'p', true),
        ('o''x', 'p', false), ('%u', 'p', null), ('no password', null, false);
    create role broker login password 'secret';
    grant select on mqtt_user, mqtt_acl to broker;";

/// A server with the tables of 4.4.
pub struct Server {
    pub dir: TempDir,
    pub port: u16,
    process: Option<Process>,
}

impl Server {
    pub fn new() -> Server {
        let dir = tempfile::tempdir().expect("a directory");
        certificates(dir.path());
        if is_root() {
            let owned = Command::new("chown").args(["-R", "postgres"]).arg(dir.path()).status();
            assert!(owned.expect("chown runs").success());
        }
        let mut server = Server { dir, port: free_port(), process: None };
        server.run(
            "initdb",
            "-D data -U postgres -E UTF8 --locale=C --no-sync --auth-local=trust --auth-host=scram-sha-256",
        );
        server.start();
        server.sql(TABLES);
        server
    }

    pub fn start(&mut self) {
        let port = self.port;
        let options = format!(
            "-D data -p {port} -h 127.0.0.1 -k . -F -c max_connections=20 -c ssl=on -c ssl_cert_file=../server.pem \
             -c ssl_key_file=../key.pem"
        );
        let command = self.command("postgres", &options);
        let arguments: Vec<&str> = command.iter().skip(1).map(String::as_str).collect();
        let process = Process::start(&command[0], &arguments, self.dir.path(), "postgres").listening(port);
        self.process = Some(process);
        wait_for("the database", || self.try_sql("select 1").is_ok());
    }

    /// Ends the server. `mode` is one of `pg_ctl`.
    pub fn stop(&mut self, mode: &str) {
        self.run("pg_ctl", &format!("-D data -m {mode} -w stop"));
        self.process = None;
    }

    /// The running server.
    pub fn process(&self) -> &Process {
        self.process.as_ref().expect("the server runs")
    }

    /// Starts PgBouncer in transaction mode, with two connections to this server.
    pub fn pgbouncer(&self, port: u16) -> Process {
        let dir = self.dir.path();
        std::fs::write(dir.join("users.txt"), "\"broker\" \"secret\"\n").expect("writes the file");
        let lines = format!(
            "[databases]\npostgres = host=127.0.0.1 port={}\n[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\n\
         unix_socket_dir =\nauth_type = scram-sha-256\nauth_file = users.txt\npool_mode = transaction\ndefault_pool_size = 2\n",
            self.port
        );
        std::fs::write(dir.join("pgbouncer.ini"), lines).expect("writes the file");
        let command = match is_root() {
            true => vec!["setpriv", "--reuid=postgres", "--regid=postgres", "--init-groups", "pgbouncer"],
            false => vec!["pgbouncer"],
        };
        let arguments: Vec<&str> = command[1..].iter().copied().chain(["pgbouncer.ini"]).collect();
        Process::start(command[0], &arguments, dir, "pgbouncer").listening(port)
    }

    /// Returns the words of a command. The server refuses to run as root.
    fn command(&self, program: &str, arguments: &str) -> Vec<String> {
        let user = ["setpriv", "--reuid=postgres", "--regid=postgres", "--init-groups"];
        let user = user.iter().filter(|_| is_root()).map(|word| (*word).to_owned());
        let program = programs().join(program).display().to_string();
        user.chain([program]).chain(arguments.split_whitespace().map(str::to_owned)).collect()
    }

    fn run(&self, program: &str, arguments: &str) {
        let command = self.command(program, arguments);
        let output = Command::new(&command[0])
            .args(&command[1..])
            .current_dir(self.dir.path())
            .output()
            .expect("the program runs");
        assert!(output.status.success(), "{program}: {}", String::from_utf8_lossy(&output.stderr));
    }

    /// Runs statements as the administrator and returns the first column.
    pub fn sql(&self, statements: &str) -> String {
        self.try_sql(statements).unwrap_or_else(|why| panic!("{why}"))
    }

    fn try_sql(&self, statements: &str) -> Result<String, String> {
        let mut psql = Command::new(programs().join("psql"));
        psql.args(["-XAtq", "-v", "ON_ERROR_STOP=1", "-U", "postgres", "-p", &self.port.to_string(), "-h"]);
        let output =
            psql.arg(self.dir.path().join("data")).args(["-c", statements]).output().expect("the program runs");
        match output.status.success() {
            true => Ok(String::from_utf8(output.stdout).expect("UTF-8").trim().to_owned()),
            false => Err(String::from_utf8_lossy(&output.stderr).into_owned()),
        }
    }

    pub fn path(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if self.process.is_some() && !std::thread::panicking() {
            self.stop("immediate");
        }
    }
}

/// Returns the directory of the newest installed version.
fn programs() -> PathBuf {
    let versions = std::fs::read_dir("/usr/lib/postgresql").expect("`make test-all` installs PostgreSQL");
    versions.map(|version| version.expect("a version").path().join("bin")).max().expect("a version")
}
