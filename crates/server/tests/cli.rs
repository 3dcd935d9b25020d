//! Tests of the program `bin/emqx`. A copy of this test is installed under that name; its node only answers `/status`.

use std::fs;
use std::io::{Read, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Output};
use std::time::{Duration, Instant};

use config::Settings;
use node::ready::{StartError, StartupReporter};

fn main() -> ExitCode {
    let program = std::env::current_exe().expect("a process knows its program");
    if program.file_name().is_some_and(|name| name == "emqx") {
        return server::cli::main(node, "a test");
    }
    let tests: &[(&str, fn())] = &[
        ("a_node_starts_answers_and_stops", a_node_starts_answers_and_stops),
        ("a_start_that_fails_says_why_at_once", a_start_that_fails_says_why_at_once),
        (
            "a_node_in_the_foreground_prints_its_start_on_the_console",
            a_node_in_the_foreground_prints_its_start_on_the_console,
        ),
        ("a_node_in_the_background_logs_to_its_files", a_node_in_the_background_logs_to_its_files),
        (
            "a_node_in_the_background_keeps_no_file_of_its_caller_open",
            a_node_in_the_background_keeps_no_file_of_its_caller_open,
        ),
        ("root_starts_a_node_as_the_user_that_ran_it_before", root_starts_a_node_as_the_user_that_ran_it_before),
        ("a_full_disk_behind_the_output_does_not_matter", a_full_disk_behind_the_output_does_not_matter),
        ("a_stop_waits_for_the_process_up_to_its_time_limit", a_stop_waits_for_the_process_up_to_its_time_limit),
        ("a_panic_that_ends_the_node_is_in_its_log", a_panic_that_ends_the_node_is_in_its_log),
        ("commands_work_without_a_running_node", commands_work_without_a_running_node),
        ("check_conf_reports_files_and_settings_without_effect", check_conf_reports_files_and_settings_without_effect),
        ("a_node_starts_in_a_directory_with_a_long_path", a_node_starts_in_a_directory_with_a_long_path),
        ("a_program_alone_in_a_directory_runs", a_program_alone_in_a_directory_runs),
        ("a_node_reports_its_state_to_systemd", a_node_reports_its_state_to_systemd),
    ];
    // `cargo nextest` asks for the list of tests first, and then for that of ignored tests. There are none of those.
    if std::env::args().any(|word| word == "--list") {
        if !std::env::args().any(|word| word == "--ignored") {
            tests.iter().for_each(|(name, _)| println!("{name}: test"));
        }
        return ExitCode::SUCCESS;
    }
    let wanted = std::env::args().skip(1).find(|word| !word.starts_with('-')).unwrap_or_default();
    for (name, test) in tests.iter().filter(|(name, _)| name.contains(&wanted)) {
        test();
        println!("test {name} ... ok");
    }
    ExitCode::SUCCESS
}

/// A node for the command line. The name decides: `fail@…` does not start, `fault@…` panics, others serve until SIGTERM.
fn node(settings: Settings, ready: StartupReporter) -> Result<(), StartError> {
    if settings.node.short_name() == "fail" {
        return Err(StartError("port 4370 is in use".to_owned()));
    }
    if settings.node.short_name() == "fault" {
        let _abort_on_panic = platform::abort_on_panic::AbortOnPanic;
        panic!("the panic of this test");
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime can be made");
    runtime.block_on(async {
        let mut ended =
            tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate()).expect("signals can be caught");
        let status = format!("{{\"node\":\"{}\"}}", settings.node.name);
        let router = axum::Router::new().route("/status", axum::routing::get(|| async { status }));
        let socket = settings.node.data_dir.join("ctl.sock");
        let listener = bind(&socket);
        let path = axum::Router::new().merge(router);
        ready.print("Start mqtt:tcp:external listener on 0.0.0.0:1883 successfully.");
        ready.report_ready();
        tokio::select! {
            _ = axum::serve(listener, path) => {}
            _ = ended.recv() => {}
        }
        let _ = fs::remove_file(socket);
    });
    Ok(())
}

/// Binds the socket by a path relative to the working directory, because a long absolute path is not valid. The command line has
/// made the root of the installation the working directory.
fn bind(socket: &Path) -> tokio::net::UnixListener {
    let short =
        socket.strip_prefix(std::env::current_dir().expect("a working directory")).expect("data is under the root");
    tokio::net::UnixListener::bind(short).expect("the socket can be bound")
}

struct Installation {
    _dir: tempfile::TempDir,
    root: PathBuf,
}

impl Installation {
    fn new(below: &str, conf: &str) -> Self {
        let dir = tempfile::tempdir().expect("a directory can be made");
        let root = dir.path().join(below).join("emqx");
        for part in ["bin", "etc"] {
            fs::create_dir_all(root.join(part)).expect("a directory can be made");
        }
        fs::copy(std::env::current_exe().expect("a program"), root.join("bin/emqx")).expect("a program can be copied");
        std::os::unix::fs::symlink("emqx", root.join("bin/emqx_ctl")).expect("a link can be made");
        fs::write(root.join("etc/emqx.conf"), conf).expect("a file can be written");
        Self { _dir: dir, root }
    }

    fn command(&self, program: &str, words: &[&str]) -> Command {
        let mut command = Command::new(self.root.join("bin").join(program));
        command.args(words).current_dir("/");
        for name in ["EMQX_NODE_NAME", "EMQX_NODE_COOKIE", "EMQX_NAME", "EMQX_HOST"] {
            command.env_remove(name);
        }
        command
    }

    fn run(&self, words: &[&str]) -> (i32, String, String) {
        texts(self.command("emqx", words).output().expect("the program can be run"))
    }
}

impl Drop for Installation {
    fn drop(&mut self) {
        let _ = self.command("emqx", &["stop"]).output();
    }
}

fn texts(output: Output) -> (i32, String, String) {
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("the program speaks UTF-8");
    (output.status.code().unwrap_or(-1), text(output.stdout), text(output.stderr))
}

const CONF: &str = "node.name = emqx@127.0.0.1\nnode.cookie = secret\nnode.data_dir = data\nlog.level = info\n";

/// A start has not waited for its time-out of 150 s. Only the quiet machine of `make soak` can show the 3 s that it may take.
#[track_caller]
fn was_quick(began: Instant) {
    let limit = if std::env::var("TIMED").is_ok_and(|value| value == "1") { 3 } else { 100 };
    assert!(began.elapsed() < Duration::from_secs(limit), "{:?}", began.elapsed());
}

fn a_node_starts_answers_and_stops() {
    let version = platform::product::VERSION;
    let install = Installation::new("", CONF);
    let refused = "Node 'emqx@127.0.0.1' not responding to pings.\n";
    assert_eq!(install.run(&["ping"]), (1, String::new(), refused.to_owned()));
    assert_eq!(install.run(&["stop"]), (1, String::new(), refused.to_owned()));
    assert_eq!(install.run(&["pid"]), (1, String::new(), refused.to_owned()));
    let began = Instant::now();
    assert_eq!(install.run(&["start"]), (0, format!("FlockMQ {version} is started successfully!\n"), String::new()));
    was_quick(began);
    assert_eq!(install.run(&["ping"]), (0, "pong\n".into(), String::new()));
    let (code, pid, _) = install.run(&["pid"]);
    assert_eq!((code, pid.trim().parse::<u32>().is_ok()), (0, true));
    assert_eq!(install.run(&["start"]), (1, String::new(), "Node is already running!\n".to_owned()));
    let data = install.root.join("data");
    // The same directory has another name if a volume is mounted twice.
    let link = install.root.join("link");
    std::os::unix::fs::symlink(&data, &link).expect("a link can be made");
    for (name, data) in [("emqx", &data), ("other", &data), ("emqx", &link)] {
        let conf = format!("node.name = {name}@127.0.0.1\nnode.data_dir = {}\n", data.display());
        let other = Installation::new("", &conf);
        for command in ["start", "foreground"] {
            let (code, _, err) = other.run(&[command]);
            let expected = format!(
                "The data directory {} is in use by another process (pid {}, started in {}",
                data.display(),
                pid.trim(),
                install.root.display()
            );
            assert!(code == 1 && err.contains(&expected), "{name} {command}: {err}");
        }
        // Dropping the installation stops its node. With this configuration it would be the running one.
        fs::write(other.root.join("etc/emqx.conf"), CONF).expect("a file can be written");
    }
    let (code, out, _) = install.run(&["restart"]);
    assert_eq!(
        (code, out),
        (0, format!("FlockMQ {version} is stopped: ok\nFlockMQ {version} is started successfully!\n"))
    );
    assert_ne!(install.run(&["pid"]).1, pid);
    // A running node can be found and stopped even if its configuration is invalid by now.
    fs::write(install.root.join("etc/emqx.conf"), "cluster.autoheal = perhaps\n").expect("a file can be written");
    assert_eq!(install.run(&["restart"]).0, 1);
    assert_eq!(install.run(&["ping"]).0, 0);
    assert_eq!(install.run(&["stop"]), (0, "ok\n".into(), String::new()));
    assert_eq!(install.run(&["ping"]).0, 1);
    let log = fs::read_to_string(install.root.join("log/emqx.log.1")).expect("there is a log");
    assert!(log.contains(" [info] the node starts, node=emqx@127.0.0.1"), "{log}");
    assert!(install.root.join("etc/certs/key.pem").exists());
}

fn a_start_that_fails_says_why_at_once() {
    let failing = |conf: &str, variables: &[(&str, &str)]| {
        let install = Installation::new("", conf);
        let began = Instant::now();
        let output = install.command("emqx", &["start"]).envs(variables.iter().copied()).output();
        let (code, out, err) = texts(output.expect("the program can be run"));
        was_quick(began);
        assert_eq!((code, out.as_str()), (1, ""), "{err}");
        err
    };
    let err = failing(CONF, &[("EMQX_NODE_NAME", "fail@127.0.0.1")]);
    assert_eq!(err, "port 4370 is in use\n");
    let err = failing("cluster.bogus = 1\ncluster.autoheal = true\n", &[]);
    assert!(err.contains("tried to set cluster.bogus") && err.contains("acceptable values are: on, off"), "{err}");
    let err = failing(CONF, &[("EMQX_NODE_NAME", "em!qx@127.0.0.1")]);
    assert!(err.contains("Invalid node name, should be of format '^[0-9A-Za-z_-]+$'."), "{err}");
    let err = failing(&format!("{CONF}log.dir = /proc/none\n"), &[]);
    assert!(err.contains("/proc/none"), "{err}");
    // Another process uses the data directory.
    let install = Installation::new("", CONF);
    fs::create_dir_all(install.root.join("data")).expect("a directory can be made");
    let lock = fs::File::create(install.root.join("data/lock")).expect("a file can be made");
    lock.lock().expect("a file can be locked");
    let (code, _, err) = install.run(&["start"]);
    assert_eq!(code, 1);
    assert!(err.contains("data is in use by another process"), "{err}");
}

fn a_node_in_the_foreground_prints_its_start_on_the_console() {
    let install = Installation::new("", "node.name = emqx@127.0.0.1\n");
    let mut child = install
        .command("emqx", &["foreground"])
        .stdout(std::process::Stdio::piped())
        .stderr(std::process::Stdio::piped())
        .spawn()
        .expect("the program can be run");
    let mut out = child.stdout.take().expect("there is a pipe");
    let mut heard = String::new();
    let mut piece = [0; 256];
    while !heard.contains("is running now!") {
        let n = out.read(&mut piece).expect("the pipe can be read");
        assert!(n > 0, "{heard}");
        heard.push_str(&String::from_utf8_lossy(&piece[..n]));
    }
    assert!(heard.starts_with("Starting emqx on node emqx@127.0.0.1\nStart mqtt:tcp:external listener on "), "{heard}");
    assert_eq!(install.run(&["stop"]).0, 0);
    assert!(child.wait().expect("the process ends").success());
    let mut err = String::new();
    child.stderr.take().expect("there is a pipe").read_to_string(&mut err).expect("the pipe can be read");
    assert!(!err.contains("cookie"), "{err}");
}

fn a_node_in_the_background_logs_to_its_files() {
    let install = Installation::new("", &format!("{CONF}log.to = both\n"));
    assert_eq!(install.run(&["start"]).0, 0);
    assert_eq!(install.run(&["stop"]).0, 0);
    let folder = install.root.join("log");
    let written = |name: &str| fs::read_to_string(folder.join(name)).expect("there is a log");
    assert!(written("emqx.log.1").contains("the node starts"));
    assert_eq!(written("stderr.log"), "");
}

fn a_node_in_the_background_keeps_no_file_of_its_caller_open() {
    let install = Installation::new("", CONF);
    let lock = install.root.join("lock of a script");
    let script = format!("exec 9>'{}'; exec '{}' start", lock.display(), install.root.join("bin/emqx").display());
    let output = Command::new("sh").args(["-c", &script]).output().expect("there is a shell");
    assert_eq!(texts(output).0, 0);
    let (_, pid, _) = install.run(&["pid"]);
    let open = fs::read_dir(format!("/proc/{}/fd", pid.trim())).expect("it runs");
    let open: Vec<_> = open.filter_map(|entry| fs::read_link(entry.ok()?.path()).ok()).collect();
    assert!(open.contains(&install.root.join("data/lock")) && !open.contains(&lock), "{open:?}");
}

fn root_starts_a_node_as_the_user_that_ran_it_before() {
    const NOBODY: u32 = 65_534;
    let install = Installation::new("", CONF);
    let above = install.root.parent().expect("it lies in a directory");
    if fs::metadata(above).expect("it is there").uid() != 0 {
        return;
    }
    let owned = Command::new("chown").args(["-R", &NOBODY.to_string()]).arg(above).status();
    assert!(owned.expect("a program can be run").success());
    let first = install.command("emqx", &["start"]).uid(NOBODY).output().expect("the program can be run");
    assert_eq!(texts(first).0, 0);
    let (code, _, err) = install.run(&["restart"]);
    assert_eq!(code, 0, "{err}");
    let (_, pid, _) = install.run(&["pid"]);
    assert_eq!(fs::metadata(format!("/proc/{}", pid.trim())).expect("it runs").uid(), NOBODY);
    // The node could not start with a file that only root can read, so `restart` does not stop it.
    let conf = install.root.join("etc/emqx.conf");
    std::os::unix::fs::chown(&conf, Some(0), None).expect("root may do so");
    fs::set_permissions(&conf, fs::Permissions::from_mode(0o600)).expect("root may do so");
    for word in ["check_conf", "restart"] {
        let (code, _, err) = install.run(&[word]);
        assert!(code == 1 && err.contains("emqx.conf"), "{word}: {err}");
    }
    assert_eq!(install.run(&["pid"]), (0, pid, String::new()));
    fs::set_permissions(&conf, fs::Permissions::from_mode(0o644)).expect("root may do so");
    assert_eq!(install.run(&["stop"]).0, 0);
    fs::remove_file(install.root.join("log/stderr.log")).expect("there is one");
    assert_eq!(install.run(&["start"]).0, 0);
    let log = fs::metadata(install.root.join("log/stderr.log")).expect("there is one again");
    assert_eq!(log.uid(), NOBODY);
}

fn a_full_disk_behind_the_output_does_not_matter() {
    let install = Installation::new("", "node.name = emqx@127.0.0.1\n");
    let full = || fs::OpenOptions::new().write(true).open("/dev/full").expect("every Linux has it");
    for (word, code) in [("start", 0), ("start", 1), ("restart", 0), ("stop", 0), ("stop", 1)] {
        let status = install.command("emqx", &[word]).stdout(full()).stderr(full()).status();
        assert_eq!(status.expect("the program can be run").code(), Some(code), "{word}");
    }
}

fn a_stop_waits_for_the_process_up_to_its_time_limit() {
    let install = Installation::new("", CONF);
    fs::create_dir_all(install.root.join("data")).expect("a directory can be made");
    let mut lock = fs::File::create(install.root.join("data/lock")).expect("a file can be made");
    let held = lock.try_clone().expect("a handle can be doubled");
    let mut signalled = Command::new("sleep").arg("60").stdin(held).spawn().expect("a program can be run");
    let pid = signalled.id();
    writeln!(lock, "{pid}").expect("a file can be written");
    // This process keeps the lock after the signalled process has ended.
    lock.lock().expect("a file can be locked");
    let stopping = install.command("emqx", &["stop"]).env("EMQX_WAIT_FOR_STOP", "1").output();
    let (code, out, err) = texts(stopping.expect("the program can be run"));
    assert_eq!((code, out), (1, format!("ERROR: {pid} is still around\n")));
    assert_eq!(err, "Stop failed, dangling after 1 seconds\n");
    signalled.wait().expect("the process ends");
    // The node runs in a container, and outside its process id belongs to another process.
    let mut other = Command::new("sleep").arg("60").spawn().expect("a program can be run");
    fs::write(install.root.join("data/lock"), other.id().to_string()).expect("a file can be written");
    let (code, _, err) = install.run(&["stop"]);
    assert_eq!(code, 1);
    assert!(err.contains("such as in a container"), "{err}");
    assert!(other.try_wait().expect("it can be asked for").is_none(), "it was killed");
    other.kill().expect("it runs");
    other.wait().expect("the process ends");
}

fn a_panic_that_ends_the_node_is_in_its_log() {
    let install = Installation::new("", &CONF.replace("emqx@", "fault@"));
    assert_eq!(install.run(&["start"]).0, 1);
    let log = fs::read_to_string(install.root.join("log/emqx.log.1")).expect("there is a log");
    assert!(log.contains("the panic of this test"), "{log}");
}

fn commands_work_without_a_running_node() {
    let install = Installation::new("", CONF);
    let (code, out, _) = install.run(&[]);
    assert_eq!((code, out.contains("Usage: emqx COMMAND")), (1, true));
    assert_eq!(install.run(&["help"]).0, 0);
    assert_eq!(install.run(&["start", "help"]).0, 0);
    assert_eq!(install.run(&["nonsense"]).0, 1);
    assert_eq!(install.run(&["root_dir"]), (0, format!("{}\n", install.root.display()), String::new()));
    assert_eq!(
        install.run(&["upgrade"]),
        (1, "Missing version argument\nUsage: emqx upgrade {version}\n".into(), String::new())
    );
    assert_eq!(install.run(&["attach"]), (1, String::new(), "Node is not running!\n".into()));
    for output in
        [install.command("emqx_ctl", &["status"]).output(), install.command("emqx", &["ctl", "status"]).output()]
    {
        let (code, _, err) = texts(output.expect("the program can be run"));
        assert_eq!(code, 1);
        assert!(err.starts_with("Node 'emqx@127.0.0.1' not responding to pings."), "{err}");
    }
}

fn check_conf_reports_files_and_settings_without_effect() {
    let install = Installation::new("", &format!("{CONF}rpc.mode = sync\ninclude etc/more.conf\n"));
    let mut more = fs::File::create(install.root.join("etc/more.conf")).expect("a file can be made");
    writeln!(more, "node.async_threads = 4").expect("a file can be written");
    let (code, out, _) = install.run(&["check_conf"]);
    let first = format!("{}/etc/emqx.conf(include etc/more.conf) is ok\n", install.root.display());
    assert_eq!(code, 0);
    assert!(out.starts_with(&first), "{out}");
    assert!(out.contains("No effect here: node.async_threads: there is no Erlang virtual machine here."), "{out}");
    assert!(out.contains("rpc.mode"), "{out}");
    assert!(!out.contains("secret"), "{out}");
}

fn a_node_starts_in_a_directory_with_a_long_path() {
    let install = Installation::new(&"a-rather-long-name/".repeat(9), CONF);
    assert_eq!(install.run(&["start"]).0, 0);
    assert_eq!(install.run(&["ping"]), (0, "pong\n".into(), String::new()));
    assert_eq!(install.run(&["stop"]), (0, "ok\n".into(), String::new()));
}

fn a_program_alone_in_a_directory_runs() {
    let dir = tempfile::tempdir().expect("a directory can be made");
    let root = fs::canonicalize(dir.path()).expect("it is there");
    fs::copy(std::env::current_exe().expect("a program"), root.join("emqx")).expect("a program can be copied");
    let run = |program: &Path, words: &[&str]| {
        texts(Command::new(program).args(words).current_dir("/").output().expect("the program can be run"))
    };
    let program = root.join("emqx");
    let (code, out, err) = run(&program, &["start"]);
    assert_eq!(code, 0, "{err}");
    let data = format!("Data: {}\n", root.join("data").display());
    assert!(out.contains(&data) && out.contains("Configuration: built in"), "{out}");
    assert_eq!(run(&program, &["ping"]).1, "pong\n");
    assert!(!root.join("etc").exists(), "only `init` writes the configuration");
    assert_eq!(run(&program, &["stop"]).0, 0);

    assert!(run(&program, &["init"]).1.starts_with("Wrote 24 files to "));
    fs::write(root.join("etc/emqx.conf"), CONF).expect("a file can be written");
    let (code, out, _) = run(&program, &["init"]);
    assert!(
        code == 0 && out.contains("Wrote 0 files") && out.contains("Kept those that differ: etc/emqx.conf."),
        "{out}"
    );
    let (code, out, _) = run(&program, &["start"]);
    assert!(code == 0 && !out.contains("built in"), "{out}");
    assert_eq!(run(&program, &["stop"]).0, 0);
    // Without its files the node must not start with settings that admit everybody.
    fs::remove_file(root.join("etc/emqx.conf")).expect("it is there");
    let (code, _, err) = run(&program, &["start"]);
    assert!(code == 1 && err.contains("etc/emqx.conf cannot be read"), "{err}");

    let second = root.join("a second node");
    assert_eq!(run(&program, &["init", &second.display().to_string()]).0, 0);
    assert_eq!(run(&second.join("bin/emqx"), &["root_dir"]).1, format!("{}\n", second.display()));
    assert_eq!(run(&second.join("bin/emqx_ctl"), &["status"]).0, 1);
}

fn a_node_reports_its_state_to_systemd() {
    let install = Installation::new("", CONF);
    let path = install.root.join("notify");
    let manager = std::os::unix::net::UnixDatagram::bind(&path).expect("a socket can be bound");
    manager.set_read_timeout(Some(Duration::from_secs(10))).expect("a socket has a time limit");
    let mut node = install.command("emqx", &["foreground"]);
    let node = node.env("NOTIFY_SOCKET", &path).stdout(std::process::Stdio::null()).stderr(std::process::Stdio::null());
    let mut node = node.spawn().expect("the program can be run");
    let mut message = [0; 64];
    let length = manager.recv(&mut message).expect("a message comes");
    assert!(message[..length].starts_with(b"READY=1\n"), "{message:?}");
    assert_eq!(install.run(&["stop"]).0, 0);
    assert!(node.wait().expect("the process ends").success());
}
