//! A real MongoDB server, and the commands of its administrator.

use std::time::{Duration, Instant};

use mongodb::Client;
use mongodb::bson::{Document, doc};
use tempfile::TempDir;

use super::{Process, conda, free_port};

/// A running server. It ends with this.
pub struct Server {
    pub process: Process,
    pub port: u16,
    program: String,
    dir: TempDir,
}

impl Server {
    /// Starts an empty server with more options of `mongod`; `None`: the test is skipped.
    pub fn new(options: &str) -> Option<Server> {
        let program = conda::program("mongod")?;
        let (port, dir) = (free_port(), tempfile::tempdir().unwrap());
        Some(Server { process: start(&program, &dir, port, options), port, program, dir })
    }

    /// Kills the server and starts it with the same data and these options.
    pub fn restart(&mut self, options: &str) {
        self.process.kill();
        self.process = start(&self.program, &self.dir, self.port, options);
    }

    /// Runs a command, without TLS and without an account.
    pub async fn try_run(&self, database: &str, command: Document) -> mongodb::error::Result<Document> {
        let address = format!("mongodb://127.0.0.1:{}/?directConnection=true", self.port);
        Client::with_uri_str(address).await?.database(database).run_command(command).await
    }

    pub async fn run(&self, database: &str, command: Document) -> Document {
        self.try_run(database, command).await.unwrap()
    }

    /// Runs a command and waits until its change is on the disks of all members.
    pub async fn write(&self, database: &str, mut command: Document) {
        let members = self.run("admin", doc! { "hello": 1 }).await.get_array("hosts").map_or(1, Vec::len);
        command.insert("writeConcern", doc! { "w": i32::try_from(members).unwrap(), "wtimeout": 60_000, "j": true });
        self.run(database, command).await;
    }

    pub async fn insert(&self, database: &str, collection: &str, documents: Vec<Document>) {
        self.write(database, doc! { "insert": collection, "documents": documents }).await;
    }

    /// Creates an account with the password `secret` that may read the database `mqtt`.
    pub async fn add_account(&self, database: &str, name: &str, mechanism: &str) {
        let role = doc! { "role": "read", "db": "mqtt" };
        let command = doc! { "createUser": name, "pwd": "secret", "roles": [role], "mechanisms": [mechanism] };
        self.write(database, command).await;
    }

    /// Makes this server the primary of the replica set `rs`, whose members have the option `--replSet rs`.
    pub async fn initiate(&self, members: &[String]) {
        let members: Vec<Document> =
            (0_i32..).zip(members).map(|(id, host)| doc! { "_id": id, "host": host }).collect();
        // Only `elect` starts an election, so a busy machine causes none.
        let settings = doc! { "electionTimeoutMillis": 600_000, "heartbeatIntervalMillis": 200 };
        self.run("admin", doc! { "replSetInitiate": { "_id": "rs", "members": members, "settings": settings } }).await;
        self.elect().await;
    }

    /// Holds elections until this server is the primary. It loses them while it lacks data or voters.
    pub async fn elect(&self) {
        let end = Instant::now() + Duration::from_secs(60);
        while !self.run("admin", doc! { "hello": 1 }).await.get_bool("isWritablePrimary").unwrap() {
            let outcome = self.try_run("admin", doc! { "replSetStepUp": 1 }).await;
            assert!(Instant::now() < end, "the replica set has no primary: {outcome:?}");
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }
}

fn start(program: &str, dir: &TempDir, port: u16, options: &str) -> Process {
    let options = format!(
        "--dbpath . --bind_ip 127.0.0.1 --port {port} --nounixsocket --wiredTigerCacheSizeGB 0.25 \
         --setParameter diagnosticDataCollectionEnabled=false {options}"
    );
    let arguments: Vec<&str> = options.split_whitespace().collect();
    Process::start(program, &arguments, dir.path(), "mongod").listening(port)
}
