//! TimescaleDB, on the PostgreSQL that `tools/setup.sh sinks` unpacks.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::{from_hex, readings};
use crate::process::{Process, conda, free_port, is_root, wait_for};
use crate::sinks::{AWKWARD, Example, Story, started};

struct Server {
    process: Process,
    port: u16,
}

fn program(name: &str) -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("timescaledb").join("usr/lib/postgresql/17/bin").join(name)
}

/// The server refuses to run as root, and another user may have no access to its programs. A namespace gives root another number.
fn command(name: &str, arguments: &str, dir: &Path) -> Command {
    let mut command = Command::new(if is_root() { "unshare".into() } else { program(name) });
    if is_root() {
        command.args(["--map-user=65534", "--map-group=65534"]).arg(program(name));
    }
    command.args(arguments.split(' ')).current_dir(dir);
    command
}

impl Server {
    fn start(dir: &Path) -> Server {
        let made = command("initdb", "-D timescale -U postgres -A trust -E UTF8 --no-locale -N", dir).output().unwrap();
        assert!(made.status.success(), "{made:?}");
        let port = free_port();
        let options = format!(
            "-D timescale -p {port} -h 127.0.0.1 -F --unix_socket_directories= --shared_preload_libraries=timescaledb \
             --timescaledb.telemetry_level=off --jit=off"
        );
        let process = Process::spawn(command("postgres", &options, dir), dir, "timescale").listening(port);
        wait_for("the start", || process.output().contains("ready to accept connections"));
        Server { process, port }
    }

    fn sql(&self, statements: &str) -> String {
        let arguments = ["-XAtq", "-h", "127.0.0.1", "-U", "postgres", "-p", &self.port.to_string(), "-c", statements];
        let output = Command::new(program("psql")).args(arguments).output().unwrap();
        assert!(output.status.success(), "{statements}: {output:?}");
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    }
}

#[test]
#[ignore = "make test-all ONLY=sinks"]
fn a_hypertable_takes_the_example() {
    if !program("postgres").exists() {
        return conda::report_skipped("TimescaleDB is missing; `tools/setup.sh sinks` installs it on Debian");
    }
    let node = started();
    let mut db = Server::start(&node.root);
    db.sql("create role broker login");
    db.sql("create extension timescaledb");
    db.sql(&Example::below("postgresql", "TimescaleDB").code("sql"));
    db.sql("alter table readings add arrival serial; grant usage on readings_arrival_seq to broker");
    // The story then writes to many chunks.
    db.sql("select set_chunk_time_interval('readings', interval '1 second')");
    Example::of("postgresql")
        .with("5432", &db.port.to_string())
        .with("backend_pgsql", "timescaledb")
        .with("data_to_pgsql", "data_to_timescaledb")
        .run(&node);
    let mut story =
        Story::new(&node, |db: &Server| readings(&db.sql("select clientid, celsius from readings order by arrival")));
    story.texts_stay_texts(AWKWARD, || {
        from_hex(&db.sql("select encode(convert_to(note, 'UTF8'), 'hex') from readings"))
    });
    story.refusal(&db, r#"{"celsius": "hot"}"#, "22P02");
    db.sql("alter table readings alter celsius type text");
    story.resend(&db);
    story.outage(&mut db, |db| db.process.freeze(), |db| db.process.thaw());
    assert_eq!(db.sql("select count(*) > 1 from show_chunks('readings')"), "t");
}
