//! MongoDB. Its official driver speaks the protocol, and chooses the server.

mod insert;
mod tls;

use std::sync::Arc;
use std::time::Duration;

use config::{BackEndTls, MongoServers, Secret, ServerAddress};
use mongodb::bson::{Bson, Document, RawDocument, RawDocumentBuf, rawdoc};
use mongodb::error::ErrorKind;
use mongodb::event::EventHandler;
use mongodb::event::sdam::{SdamEvent, TopologyDescription};
use mongodb::options::{ClientOptions, Credential, ReadPreference, SelectionCriteria, Tls};
use mongodb::{Database, ServerType};
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::timeout;

use crate::fault::Fault;
use tls::DriverTls;

pub use insert::{Stop, WriteConcern};
pub use mongodb::bson;

/// Errors that a query has with any filter: `FailedToParse`, `Unauthorized`, `InvalidNamespace`.
const OF_QUERY: [i32; 3] = [9, 13, 73];
/// Errors that single values or documents cause: `BadValue`, `TypeMismatch`, `ConversionFailure`, `BSONObjectTooLarge`.
const OF_DATA: [i32; 4] = [2, 14, 241, 10_334];

const TIME_OUT: &str = "no answer in time";

pub struct Options {
    pub servers: MongoServers,
    pub replica_set: Option<String>,
    /// Most connections to each server.
    pub pool: u32,
    /// User name and password, and the database that has this account.
    pub account: Option<(String, Secret)>,
    pub auth_source: Option<String>,
    pub database: String,
    pub prefers_secondary: bool,
    pub connect_limit: Duration,
    pub answer_limit: Duration,
}

pub struct Client {
    settings: Options,
    tls: Option<Arc<DriverTls>>,
    driver: Mutex<Arc<Driver>>,
}

/// An instance of the driver, with its connections.
#[derive(Default)]
struct Driver {
    /// The first request opens it, as the driver needs the runtime in which it will live.
    database: OnceCell<Database>,
    /// The state of the servers, as the driver has reported it last.
    topology: Arc<Mutex<Option<TopologyDescription>>>,
}

impl Client {
    /// # Errors
    /// The settings for TLS cannot be used.
    pub fn new(settings: Options, tls: Option<&BackEndTls>) -> Result<Client, String> {
        let tls = tls.map(DriverTls::new).transpose()?.map(Arc::new);
        Ok(Client { settings, tls, driver: Mutex::default() })
    }

    async fn open(&self, driver: &Driver) -> Result<Database, mongodb::error::Error> {
        let settings = &self.settings;
        let mut options = match &settings.servers {
            MongoServers::Single(server) => {
                let hosts = vec![address(server)];
                ClientOptions::builder().hosts(hosts).direct_connection(true).build()
            }
            MongoServers::Several(servers) => {
                ClientOptions::builder().hosts(servers.iter().map(address).collect::<Vec<_>>()).build()
            }
            // The driver takes `authSource` from the TXT record only if the address has a user name.
            MongoServers::SrvRecord(name) => {
                ClientOptions::parse(format!("mongodb+srv://placeholder@{name}")).await?
            }
        };
        if settings.replica_set.is_some() {
            options.repl_set_name.clone_from(&settings.replica_set);
        }
        // A TXT record may have named the database with the account.
        let named = options.credential.take().and_then(|credential| credential.source);
        if let Some((username, password)) = &settings.account {
            let credential =
                Credential::builder().username(username.clone()).password(password.reveal().to_owned());
            options.credential = Some(credential.source(settings.auth_source.clone().or(named)).build());
        }
        if settings.prefers_secondary {
            let preference = ReadPreference::SecondaryPreferred { options: None };
            options.selection_criteria = Some(SelectionCriteria::ReadPreference(preference));
        }
        options.tls = Some(self.tls.as_deref().map_or(Tls::Disabled, DriverTls::options));
        options.max_pool_size = Some(settings.pool.max(1));
        options.connect_timeout = Some(settings.connect_limit);
        // Half of the time, so that the reason is known before the request is given up.
        options.server_selection_timeout = Some(settings.answer_limit / 2);
        let topology = Arc::clone(&driver.topology);
        options.sdam_event_handler = Some(EventHandler::callback(move |event| {
            if let SdamEvent::TopologyDescriptionChanged(change) = event {
                *topology.lock() = Some(change.new_description);
            }
        }));
        let client = match self.tls.clone() {
            None => mongodb::Client::with_options(options),
            // The driver parses all authorities of the system. The task keeps our files open.
            Some(files) => {
                let opening =
                    tokio::task::spawn_blocking(move || (mongodb::Client::with_options(options), files));
                opening.await.map_err(std::io::Error::from)?.0
            }
        };
        Ok(client?.database(&settings.database))
    }

    /// Logs in at the server that takes writes.
    pub async fn check(&self) -> Result<(), String> {
        let answer = self.run(rawdoc! { "isMaster": 1 }).await.map_err(|fault| fault.why().to_owned())?;
        if answer.get_bool("ismaster").unwrap_or(false) {
            Ok(())
        } else {
            Err("the MongoDB server is not a primary".into())
        }
    }

    /// Inserts documents in their order, up to the first error.
    pub async fn insert(
        &self,
        collection: &str,
        documents: &[&RawDocument],
        concern: WriteConcern,
    ) -> Result<(), Stop> {
        let command = insert::command(collection, documents, concern, self.settings.answer_limit);
        match self.run(command).await {
            Ok(answer) => insert::read(&answer, documents.len()),
            Err(Fault::NoAnswer(why)) if why.ends_with(TIME_OUT) && Box::pin(self.is_whole()).await => {
                Err(Stop::TimedOut(why))
            }
            Err(fault) => Err(Stop::Unconfirmed(fault)),
        }
    }

    /// True if a primary answers. A router also does while one of its shards is away.
    async fn is_whole(&self) -> bool {
        let answer = self.run(rawdoc! { "isMaster": 1 }).await.unwrap_or_default();
        answer.get_bool("ismaster").unwrap_or(false)
            && !answer.get_str("msg").is_ok_and(|it| it == "isdbgrid")
    }

    /// Runs a command on the primary.
    async fn run(&self, command: RawDocumentBuf) -> Result<Document, Fault> {
        let driver = self.driver.lock().clone();
        let running = async {
            driver.database.get_or_try_init(|| self.open(&driver)).await?.run_raw_command(command).await
        };
        let why = match timeout(self.settings.answer_limit, running).await {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(why)) => match (&*why.kind, &*driver.topology.lock()) {
                (ErrorKind::ServerSelection { .. }, Some(topology)) => why_no_server(topology),
                (ErrorKind::Command(error), _) => return Err(insert::fault(error.code, &error.message)),
                (kind, _) => return Err(Fault::NoAnswer(format!("MongoDB: {}", shortened(kind)))),
            },
            Err(_) => TIME_OUT.to_owned(),
        };
        // The other connections and the monitors of this instance may hang too, and would each need their own time-out.
        let mut current = self.driver.lock();
        if Arc::ptr_eq(&current, &driver) {
            *current = Arc::default();
        }
        Err(Fault::NoAnswer(format!("MongoDB does not answer: {why}")))
    }

    /// Returns the documents that match a filter, with these fields only.
    pub async fn find(
        &self,
        collection: &str,
        filter: Document,
        fields: &[&str],
        documents_max: i64,
    ) -> Result<Vec<Document>, Fault> {
        let fields: Document = fields.iter().map(|field| ((*field).to_owned(), Bson::Int32(1))).collect();
        let driver = self.driver.lock().clone();
        let search = async {
            let database = driver.database.get_or_try_init(|| self.open(&driver)).await?;
            let collection = database.collection::<Document>(collection);
            let found = collection.find(filter).projection(fields);
            let mut cursor = found.limit(documents_max).await?;
            let mut documents = Vec::new();
            while cursor.advance().await? {
                documents.push(cursor.deserialize_current());
            }
            Ok::<_, mongodb::error::Error>(documents)
        };
        let of_collection = |why: &ErrorKind| format!("the collection {collection}: {}", shortened(why));
        let why = match timeout(self.settings.answer_limit, search).await {
            Ok(Ok(documents)) => {
                let documents: Result<_, _> = documents.into_iter().collect();
                return documents.map_err(|why| Fault::BadAnswer(of_collection(&why.kind)));
            }
            Ok(Err(why)) => match (&*why.kind, &*driver.topology.lock()) {
                (ErrorKind::ServerSelection { .. }, Some(topology)) => why_no_server(topology),
                (ErrorKind::Command(error), _) if OF_QUERY.contains(&error.code) => {
                    return Err(Fault::BadQuery(of_collection(&why.kind)));
                }
                (ErrorKind::Command(error), _) if OF_DATA.contains(&error.code) => {
                    return Err(Fault::BadAnswer(of_collection(&why.kind)));
                }
                (kind, _) => shortened(kind),
            },
            Err(_) => TIME_OUT.to_owned(),
        };
        Err(Fault::NoAnswer(format!("MongoDB does not answer: {why}")))
    }
}

/// Says why no server can be asked. The driver's own text has the cause behind hundreds of characters for each server.
fn why_no_server(topology: &TopologyDescription) -> String {
    if let Some(why) = topology.compatibility_error() {
        return why.clone();
    }
    let states = topology.servers().into_iter().map(|(address, server)| {
        match (server.error(), server.server_type()) {
            (Some(why), _) => format!("{address}: {}", shortened(&why.kind)),
            (None, ServerType::Unknown) => format!("{address} has not answered"),
            (None, ServerType::RsSecondary) => format!("{address} is a secondary"),
            (None, other) => format!("{address} is in the state {other}"),
        }
    });
    let mut states: Vec<String> = states.collect();
    states.sort();
    // The driver forgets servers that do not belong to the others.
    match (topology.set_name(), states.is_empty()) {
        (Some(name), true) => format!("no server belongs to the replica set {name}"),
        (None, true) => "the servers are neither a replica set nor routers".to_owned(),
        (Some(name), false) => format!("replica set {name}: {}", states.join("; ")),
        (None, false) => states.join("; "),
    }
}

fn shortened(why: &ErrorKind) -> String {
    why.to_string().chars().take(300).collect()
}

fn address(server: &ServerAddress) -> mongodb::options::ServerAddress {
    mongodb::options::ServerAddress::Tcp { host: server.host.clone(), port: Some(server.port) }
}
