//! MongoDB: one server, a replica set and a sharded cluster.

use ::mongodb::bson::{Document, doc};
use serde_json::{Value, json};

use super::hanging::{gives_up_a_hanging_record, relay};
use super::{AWKWARD, Example, Story, becomes, data, metric, resource_error, started};
use crate::node::Node;
use crate::process::mongo::Server;
use crate::process::{Process, certificates, conda, free_port};

fn wait<T>(task: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(task)
}

fn address(server: &Server) -> String {
    format!("127.0.0.1:{}", server.port)
}

fn documents(server: &Server) -> Vec<Document> {
    let answer = wait(server.run("mqtt", doc! { "find": "readings", "batchSize": 10_000 }));
    let found = answer.get_document("cursor").unwrap().get_array("firstBatch").unwrap();
    found.iter().map(|it| it.as_document().unwrap().clone()).collect()
}

fn readings(server: &Server) -> Vec<(String, u32)> {
    documents(server)
        .iter()
        .map(|it| (it.get_str("clientid").unwrap().to_owned(), it.get_i32("celsius").unwrap() as u32))
        .collect()
}

/// Runs the example with another resource, whose clients share their batches.
fn run_example(node: &Node, kind: &str, mut config: Value) {
    (config["database"], config["pool_size"]) = ("mqtt".into(), 1.into());
    let example = Example::of("mongodb").with("backend_mongo_single", kind);
    example.with(r#"{"servers": "127.0.0.1:27017", "database": "mqtt"}"#, &config.to_string()).run(node);
}

/// While it is on, inserts are written and then fail.
fn fail_write_concern(server: &Server, mode: &str) {
    let failure = doc! { "failCommands": ["insert"], "writeConcernError": { "code": 64, "errmsg": "too slow" } };
    wait(server.run("admin", doc! { "configureFailPoint": "failCommand", "mode": mode, "data": failure }));
}

#[test]
fn the_example_stores_each_reading_once() {
    let files = tempfile::tempdir().unwrap();
    certificates(files.path());
    let [ca, cert, key, other] = ["ca", "server", "key", "self"]
        .map(|name| std::fs::read_to_string(files.path().join(format!("{name}.pem"))).unwrap());
    std::fs::write(files.path().join("both.pem"), format!("{key}{cert}")).unwrap();
    let options = format!(
        "--setParameter enableTestCommands=1 --tlsMode allowTLS --tlsCertificateKeyFile {0}/both.pem --tlsCAFile {0}/ca.pem",
        files.path().display()
    );
    let Some(mut server) = Server::new(&options) else { return };
    let node = started();
    run_example(&node, "backend_mongo_single", json!({"servers": address(&server)}));
    let mut story = Story::new(&node, readings);
    story.in_order(&server);
    assert!(documents(&server)[0].get_datetime("time").is_ok());
    story.outage(&mut server, |it| fail_write_concern(it, "alwaysOn"), |it| fail_write_concern(it, "off"));
    wait(server.write("mqtt", doc! { "collMod": "readings", "validator": { "celsius": { "$lt": 500 } } }));
    story.refusal(&server, r#"{"celsius": 900}"#, "failed validation");
    wait(server.write("mqtt", doc! { "collMod": "readings", "validator": {} }));
    story.resend(&server);
    // The refused reading has no note.
    assert_eq!(documents(&server).iter().filter(|it| it.get("note").unwrap().as_null().is_some()).count(), 1);
    story.texts_stay_texts(AWKWARD, || {
        documents(&server).iter().filter_map(|it| Some(it.get_str("note").ok()?.to_owned())).collect()
    });
    becomes(documents(&server).len().into(), || metric(&node, "readings", "success"));

    // A server is slow to start, so this one also shows the login and uploaded certificates.
    wait(server.add_account("accounts", "node", "SCRAM-SHA-1"));
    let mut config = json!({"servers": format!("localhost:{}", server.port), "database": "mqtt", "request_timeout": "30s",
        "login": "node", "password": "secret", "auth_source": "accounts",
        "ssl": true, "verify": true, "cacertfile": {"file": ca}, "certfile": {"file": cert}, "keyfile": {"file": key}});
    data(&node, "POST resources", json!({"id": "tls", "type": "backend_mongo_single", "config": config}));
    becomes(true.into(), || data(&node, "GET resources/tls", Value::Null)["status"][0]["is_alive"].take());
    let error = |config: &Value| resource_error(&node, "backend_mongo_single", config).unwrap();
    config["password"] = "wrong".into();
    becomes(true.into(), || error(&config).contains("Authentication failed").into());
    super::refuses_login(&node, "backend_mongo_single", &config);
    (config["cacertfile"]["file"], config["request_timeout"]) = (other.into(), "3s".into());
    becomes(true.into(), || error(&config).contains("certificate verify failed").into());
}

#[test]
#[ignore = "make test-all ONLY=sinks"]
fn a_document_that_keeps_timing_out_is_a_dead_letter() {
    let Some(server) = Server::new("") else { return };
    let config = json!({"servers": relay(server.port), "database": "mqtt"});
    let action = ("data_to_mongo", json!({"collection": "readings"}));
    gives_up_a_hanging_record(&started(), ("backend_mongo_single", config), action);
}

#[test]
#[ignore = "make test-all ONLY=sinks"]
fn records_wait_for_a_majority_and_follow_the_primary() {
    // With several threads a secondary stores documents in another order than the primary.
    let options = "--replSet rs --setParameter replWriterThreadCount=1";
    let [Some(mut first), Some(mut second)] = [options; 2].map(Server::new) else { return };
    let (node, members) = (started(), [address(&first), address(&second)]);
    wait(first.initiate(&members));
    run_example(&node, "backend_mongo_rs", json!({"servers": members.join(","), "rs_set_name": "rs"}));
    let mut story = Story::new(&node, readings);
    story.in_order(&first);
    story.outage(&mut first, |_| second.process.freeze(), |_| second.process.thaw());
    story.outage(&mut first, |it| it.process.freeze(), |it| it.process.thaw());
    let fail_over = |second: &mut Server| {
        first.restart(options);
        second.process.thaw();
        wait(second.elect());
    };
    story.outage(&mut second, |it| it.process.freeze(), fail_over);
    becomes(documents(&second).len().into(), || metric(&node, "readings", "success"));
}

#[test]
#[ignore = "make test-all ONLY=sinks"]
fn a_sharded_collection_gets_each_reading_once() {
    let (Some(mut shard), Some(mongos)) = (Server::new("--configsvr --replSet rs"), conda::program("mongos")) else {
        return;
    };
    wait(shard.initiate(&[address(&shard)]));
    let (node, dir, port) = (started(), tempfile::tempdir().unwrap(), free_port());
    let options = format!("--configdb rs/{} --bind_ip 127.0.0.1 --port {port} --nounixsocket", address(&shard));
    let _router = Process::start(&mongos, &Vec::from_iter(options.split(' ')), dir.path(), "mongos").listening(port);
    let administer = |command| {
        wait(async {
            let client = ::mongodb::Client::with_uri_str(format!("mongodb://127.0.0.1:{port}")).await.unwrap();
            client.database("admin").run_command(command).await.unwrap();
        })
    };
    administer(doc! { "transitionFromDedicatedConfigServer": 1 });
    administer(doc! { "shardCollection": "mqtt.readings", "key": { "note": 1, "celsius": 1 } });
    run_example(
        &node,
        "backend_mongo_sharded",
        json!({"servers": format!("127.0.0.1:{},127.0.0.1:{port}", free_port())}),
    );
    let mut story = Story::new(&node, readings);
    story.in_order(&shard);
    story.outage(&mut shard, |it| it.process.freeze(), |it| it.process.thaw());
    story.refusal(&shard, r#"{"celsius": [1, 2]}"#, "array");
    becomes(documents(&shard).len().into(), || metric(&node, "readings", "success"));
}
