//! MariaDB and MySQL, with the tables of EMQ X 4.4.

use std::process::Command;

use tempfile::TempDir;

use super::{Process, certificates, conda, free_port, is_root, wait_for};

/// The tables of 4.4.
const TABLES: &str = "
    create database mqtt character set latin1;
    use mqtt;
    create table mqtt_user (id int unsigned primary key auto_increment, username varchar(100) unique, password varchar(100),
        salt varchar(35), is_superuser tinyint(1) default 0, created datetime);
    create table mqtt_acl (id int unsigned primary key auto_increment, allow int, ipaddr varchar(60), username varchar(100),
        clientid varchar(100), access int not null, topic varchar(100) not null default '');
    insert into mqtt_acl (allow, ipaddr, username, access, topic) values (1, null, '$all', 2, '#'),
        (0, null, '$all', 1, '$SYS/#'), (0, null, '$all', 1, 'eq #'), (1, '127.0.0.1', null, 2, '$SYS/#'),
        (1, '127.0.0.1', null, 2, '#'), (1, null, 'dashboard', 1, '$SYS/#');
    insert into mqtt_user (username, password, is_superuser) values ('u', 'p', 0), ('root', 'p', 1),
        ('o''x', 'p', 0), ('%u', 'p', null), ('zoë', 'p', 0), ('no password', null, 0);
    create user broker identified by 'secret';
    grant select on mqtt.* to broker;";

/// A server with the tables of 4.4.
pub struct Server {
    pub process: Process,
    pub port: u16,
    /// The program with the options that only this kind of server has.
    command: Vec<String>,
    dir: TempDir,
}

impl Server {
    pub fn mariadb() -> Server {
        Server::mariadb_with("--skip-log-bin")
    }

    /// `more` are options of the server, with blanks between them.
    pub fn mariadb_with(more: &str) -> Server {
        let dir = tempfile::tempdir().expect("a directory");
        certificates(dir.path());
        let install = "--no-defaults --auth-root-authentication-method=normal --skip-test-db --skip-name-resolve";
        let installed = Command::new("mariadb-install-db")
            .args(install.split(' '))
            .arg(format!("--datadir={}", dir.path().join("data").display()))
            .args(user())
            // A server deletes the temporary tables of others at its start.
            .env("TMPDIR", dir.path())
            .output()
            .expect("mariadb-install-db runs; `make test-all` installs it");
        assert!(installed.status.success(), "{}", String::from_utf8_lossy(&installed.stderr));
        let path = |name: &str| dir.path().join(name).display().to_string();
        let options = format!(
            "--no-defaults --ssl-cert={} --ssl-key={} --ssl-ca={} --plugin-maturity=unknown {more}",
            path("server.pem"),
            path("key.pem"),
            path("ca.pem")
        );
        Server::with_tables("mariadbd", &options, dir)
    }

    /// Starts MySQL, which creates its own certificates in `data`; `None`: the test is skipped.
    pub fn mysql() -> Option<Server> {
        let program = conda::program("mysqld")?;
        let dir = tempfile::tempdir().expect("a directory");
        let options = "--no-defaults --innodb-redo-log-capacity=8M --innodb-doublewrite=0 --innodb-flush-method=nosync \
                       --performance-schema=0 --character-set-server=utf8mb4 --collation-server=utf8mb4_0900_ai_ci";
        let installed = Command::new(&program)
            .args(options.split(' '))
            .arg("--initialize-insecure")
            .arg(format!("--datadir={}", dir.path().join("data").display()))
            .args(user())
            .env("TMPDIR", dir.path())
            .output()
            .expect("mysqld runs");
        assert!(installed.status.success(), "{}", String::from_utf8_lossy(&installed.stderr));
        let options = format!("{options} --skip-log-bin --mysqlx=0 --loose-mysql-native-password=on");
        Some(Server::with_tables(&program, &options, dir))
    }

    fn with_tables(program: &str, options: &str, dir: TempDir) -> Server {
        let command: Vec<String> = [program].into_iter().chain(options.split(' ')).map(str::to_owned).collect();
        let port = free_port();
        let server = Server { process: Server::start(&command, &dir, port), port, command, dir };
        server.sql(TABLES);
        server
    }

    /// Starts the server again after its end.
    pub fn restart(&mut self) {
        self.process = Server::start(&self.command, &self.dir, self.port);
    }

    fn start(command: &[String], dir: &TempDir, port: u16) -> Process {
        let path = dir.path().display();
        let options = format!(
            "--datadir={path}/data --port={port} --bind-address=127.0.0.1 --socket={path}/socket --tmpdir={path}"
        );
        let own = command[1..].iter().map(String::as_str);
        let arguments: Vec<&str> = own.chain(options.split(' ')).chain(user()).collect();
        let process = Process::start(&command[0], &arguments, dir.path(), "server").listening(port);
        wait_for("the start", || process.output().contains("ready for connections"));
        process
    }

    /// Runs statements as the administrator and returns the first column.
    pub fn sql(&self, statements: &str) -> String {
        let socket = self.dir.path().join("socket").display().to_string();
        let arguments =
            ["--no-defaults", "-NBuroot", "--default-character-set=utf8mb4", "-S", &socket, "-e", statements];
        let output = Command::new("mariadb").args(arguments).output().expect("mariadb runs");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).expect("UTF-8").trim().to_owned()
    }

    pub fn path(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }
}

/// The server runs as root only if it is told to.
fn user() -> Option<&'static str> {
    is_root().then_some("--user=root")
}
