//! RabbitMQ. The server is slow to start, so one test has all steps.

use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::hanging::{gives_up_a_hanging_record, relay};
use super::{AWKWARD, Example, Story, becomes, data, metric, resource_error, started};
use crate::authority::Authority;
use crate::node::Node;
use crate::process::{Process, free_port, wait_for};
use crate::rules::bad_records::keeps_its_records;

const BIND: &str = "channel.queue_bind('readings', 'sensors', 'readings.#')";
/// The messages return to their places when the connection ends.
const PRINT_QUEUE: &str = "
while (got := channel.basic_get('readings'))[0]:
    assert len(got[1].message_id) == 24 and got[1].delivery_mode == 2
    print(got[2].decode())
";

struct Server {
    process: Process,
    _epmd: Process,
    port: u16,
    tls_port: u16,
    epmd_port: u16,
    authority: Authority,
    dir: TempDir,
}

impl Server {
    fn new() -> Server {
        let (dir, [port, tls_port, epmd_port]) = (tempfile::tempdir().unwrap(), [(); 3].map(|()| free_port()));
        let authority = Authority::new(dir.path(), "ca");
        let pair = authority.issue("rabbit", &["localhost"]);
        let settings = format!(
            "listeners.tcp.1 = 127.0.0.1:{port}\nlisteners.ssl.1 = 127.0.0.1:{tls_port}\nmax_message_size = 10000\n\
             ssl_options.cacertfile = {}\nssl_options.certfile = {}\nssl_options.keyfile = {}\nssl_options.verify = verify_peer\n\
             auth_mechanisms.1 = PLAIN\nauth_mechanisms.2 = EXTERNAL\nssl_cert_login_from = common_name\n",
            authority.file(),
            pair.cert(),
            pair.key(),
        );
        std::fs::write(dir.path().join("rabbitmq.conf"), settings).unwrap();
        std::fs::write(dir.path().join("plugins"), "[rabbitmq_auth_mechanism_ssl].").unwrap();
        let arguments = ["-address", "127.0.0.1", "-port", &epmd_port.to_string()];
        let _epmd = Process::start("epmd", &arguments, dir.path(), "epmd").listening(epmd_port);
        let mut server = command("rabbitmq-server", dir.path(), epmd_port);
        server.env("RABBITMQ_DIST_PORT", free_port().to_string());
        let process = Process::spawn(server, dir.path(), "rabbitmq").listening(port).listening(tls_port);
        Server { process, _epmd, port, tls_port, epmd_port, authority, dir }
    }

    fn ctl(&self, words: &str) {
        output(command("rabbitmqctl", self.dir.path(), self.epmd_port).args(words.split(' ')));
    }

    /// Runs Python with an open `channel`.
    fn pika(&self, code: &str) -> String {
        let open = format!(
            "import pika\nchannel = pika.BlockingConnection(pika.ConnectionParameters('127.0.0.1', {})).channel()",
            self.port
        );
        python(&format!("{open}\n{code}\nchannel.connection.close()"))
    }

    fn change(&self, code: &str) {
        self.pika(code);
    }

    fn messages(&self) -> Vec<Value> {
        self.pika(PRINT_QUEUE).lines().map(|line| line.parse().unwrap()).collect()
    }

    fn readings(&self) -> Vec<(String, u32)> {
        self.messages()
            .iter()
            .map(|it| (it["clientid"].as_str().unwrap().to_owned(), it["celsius"].as_u64().unwrap() as u32))
            .collect()
    }
}

fn command(program: &str, dir: &Path, epmd_port: u16) -> Command {
    let mut command = Command::new(format!("/usr/lib/rabbitmq/bin/{program}"));
    let files = [
        ("MNESIA_BASE", "data"),
        ("LOG_BASE", "log"),
        ("ENABLED_PLUGINS_FILE", "plugins"),
        ("CONFIG_FILE", "rabbitmq.conf"),
    ];
    command.envs(files.map(|(key, name)| (format!("RABBITMQ_{key}"), dir.join(name))));
    command.env("HOME", dir).env("RABBITMQ_NODENAME", "rabbit@localhost");
    command.env("ERL_EPMD_PORT", epmd_port.to_string()).env("ERL_EPMD_ADDRESS", "127.0.0.1");
    command
        .env("ERL_FLAGS", "+S 1 +sbwt none +sbwtdcpu none +sbwtdio none -kernel inet_dist_use_interface {127,0,0,1}");
    command
}

fn python(code: &str) -> String {
    output(Command::new("/usr/bin/python3").args(["-X", "utf8", "-c", code]))
}

fn output(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

fn client_threads(node: &Node) -> usize {
    let threads = std::fs::read_dir(format!("/proc/{}/task", node.pid())).unwrap().flatten();
    threads
        .filter(|it| std::fs::read_to_string(it.path().join("comm")).is_ok_and(|name| name.starts_with("lapin")))
        .count()
}

#[test]
fn a_silent_server_leaves_no_thread_behind() {
    let (node, silent) = (started(), TcpListener::bind("127.0.0.1:0").unwrap());
    let config = json!({"server": silent.local_addr().unwrap().to_string(), "timeout": "200ms"});
    let error = resource_error(&node, "bridge_rabbit", &config).unwrap();
    assert!(error.contains("no answer"), "{error}");
    wait_for("the end of the thread", || client_threads(&node) == 0);
}

#[test]
#[ignore = "make test-all ONLY=sinks"]
fn the_example_delivers_only_what_a_queue_has_taken() {
    let (mut server, node) = (Server::new(), started());
    let example = Example::of("rabbitmq").with("127.0.0.1:5672", &format!("127.0.0.1:{}", server.port));
    python(&example.code("python"));
    // All clients share their batches.
    example.with(r#""username""#, r#""pool_size": 1, "username""#).run(&node);
    let mut story = Story::new(&node, Server::readings);
    story.in_order(&server);
    story.texts_stay_texts(AWKWARD, || {
        server.messages().iter().map(|it| it["note"].as_str().unwrap().to_owned()).collect()
    });

    server.change("for id in 'oven', 'boiler', 'fridge': channel.queue_bind('readings', 'sensors', 'readings.' + id)");
    server.change(&BIND.replace("bind", "unbind"));
    story.refusal(&server, r#"{"celsius": 1}"#, r#"no queue for "readings.faulty""#);
    server.change(BIND);
    story.resend(&server);
    story.refusal(&server, &json!({"celsius": 2, "note": "x".repeat(10_000)}).to_string(), "message size");

    story.outage(&mut server, |it| it.process.freeze(), |it| it.process.thaw());
    story.outage(&mut server, |it| it.ctl("stop_app"), |it| it.ctl("start_app"));
    let end_alarm = |server: &mut Server| {
        becomes(true.into(), || {
            metric(&node, "readings", "last_error").to_string().contains("blocks publishers").into()
        });
        server.ctl("set_vm_memory_high_watermark 0.4");
    };
    story.outage(&mut server, |it| it.ctl("set_vm_memory_high_watermark 0"), end_alarm);
    let add_full = "channel.queue_declare('full', arguments={'x-max-length': 0, 'x-overflow': 'reject-publish'})\n\
                    channel.queue_bind('full', 'sensors', '#')";
    story.outage(&mut server, |it| it.change(add_full), |it| it.change("channel.queue_delete('full')"));

    server.change("channel.exchange_delete('sensors')");
    node.client("late").publish("sensors/late", "{}", 1);
    becomes(2.into(), || metric(&node, "readings", "dead_letters"));
    server.change(&format!("{BIND}\nchannel.exchange_declare('sensors', 'topic', durable=True)"));
    story.in_order(&server);

    logins_are_checked(&node, &server);
    wait_for("the end of former connections", || client_threads(&node) == 1);
    only_a_hanging_message_is_given_up(&node, &server);
}

/// A message without a queue is blocked, and outlasts that one.
fn only_a_hanging_message_is_given_up(node: &Node, server: &Server) {
    let config = json!({"server": format!("127.0.0.1:{}", server.port)});
    data(node, "POST resources", json!({"id": "direct", "type": "bridge_rabbit", "config": config}));
    let params = |key| json!({"$resource": "direct", "exchange": "sensors", "routing_key": key});
    let actions = json!([{"name": "data_to_rabbit", "params": params("unbound")}]);
    data(node, "POST rules", json!({"id": "unbound", "rawsql": "SELECT * FROM unbound", "actions": actions}));
    node.client("device").publish("unbound", "reading", 1);
    let resource = ("bridge_rabbit", json!({"server": relay(server.port)}));
    gives_up_a_hanging_record(node, resource, ("data_to_rabbit", params("readings.x")));
    keeps_its_records(node, "unbound");
}

fn logins_are_checked(node: &Node, server: &Server) {
    let (own, other) = (server.authority.issue("guest", &[]), Authority::new(server.dir.path(), "other"));
    let good = json!({"server": format!("127.0.0.1:{},localhost:{}", free_port(), server.tls_port), "username": "", "password": "secret",
        "timeout": "30s", "ssl": true, "verify": true, "cacertfile": server.authority.file(), "certfile": own.cert(), "keyfile": own.key()});
    assert_eq!(resource_error(node, "bridge_rabbit", &good), None);
    let mut refused = good.clone();
    refused["username"] = "guest".into();
    super::refuses_login(node, "bridge_rabbit", &refused);
    for (field, value, expected) in [
        ("username", "guest", "ACCESS_REFUSED"),
        ("virtual_host", "absent", "NOT_ALLOWED"),
        ("cacertfile", other.file(), "TLS"),
    ] {
        let mut config = good.clone();
        config[field] = value.into();
        let error = resource_error(node, "bridge_rabbit", &config).unwrap();
        assert!(error.contains(expected) && !error.contains("secret"), "{error}");
    }
}
