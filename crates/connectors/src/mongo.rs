//! MongoDB. Its official driver speaks the protocol, and chooses the server.

mod insert;
mod tls;

use std::collections::HashSet;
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

pub use insert::{InsertError, WriteConcern};
pub use mongodb::bson;

/// Error codes that a query gets regardless of its filter: `FailedToParse`, `Unauthorized`, `InvalidNamespace`.
const OF_QUERY: [i32; 3] = [9, 13, 73];
/// Errors that single values or documents cause: `BadValue`, `TypeMismatch`, `ConversionFailure`, `BSONObjectTooLarge`.
const OF_DATA: [i32; 4] = [2, 14, 241, 10_334];

const TIME_OUT: &str = "no answer in time";

pub struct Options {
    pub servers: MongoServers,
    pub replica_set: Option<String>,
    /// Maximum number of connections to each server.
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
    /// Opened by the first request, because the driver must be created on the runtime that will run it.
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
                let hosts = vec![to_driver_address(server)];
                ClientOptions::builder().hosts(hosts).direct_connection(true).build()
            }
            MongoServers::Several(servers) => {
                // The configured servers may all be down by now, so the members that the former driver knew count too.
                let mut hosts: HashSet<_> = servers.iter().map(to_driver_address).collect();
                hosts.extend(driver.topology.lock().iter().flat_map(|known| known.servers().into_keys().cloned()));
                ClientOptions::builder().hosts(Vec::from_iter(hosts)).build()
            }
            // Use a placeholder user name, because the driver takes `authSource` from the TXT record only if the URI has a
            // user name.
            MongoServers::SrvRecord(name) => ClientOptions::parse(format!("mongodb+srv://placeholder@{name}")).await?,
        };
        if settings.replica_set.is_some() {
            options.repl_set_name.clone_from(&settings.replica_set);
        }
        // A TXT record may have named the database with the account.
        let named = options.credential.take().and_then(|credential| credential.source);
        if let Some((username, password)) = &settings.account {
            let credential = Credential::builder().username(username.clone()).password(password.reveal().to_owned());
            options.credential = Some(credential.source(settings.auth_source.clone().or(named)).build());
        }
        if settings.prefers_secondary {
            let preference = ReadPreference::SecondaryPreferred { options: None };
            options.selection_criteria = Some(SelectionCriteria::ReadPreference(preference));
        }
        options.tls = Some(self.tls.as_deref().map_or(Tls::Disabled, DriverTls::options));
        options.max_pool_size = Some(settings.pool.max(1));
        options.connect_timeout = Some(settings.connect_limit);
        // Half of the request timeout, so that the driver reports the cause before the request times out.
        options.server_selection_timeout = Some(settings.answer_limit / 2);
        let topology = Arc::clone(&driver.topology);
        options.sdam_event_handler = Some(EventHandler::callback(move |event| {
            if let SdamEvent::TopologyDescriptionChanged(change) = event {
                *topology.lock() = Some(change.new_description);
            }
        }));
        let client = match self.tls.clone() {
            None => mongodb::Client::with_options(options),
            // Use a blocking thread, as the driver parses all CA certificates of the system. The task keeps the TLS files
            // open.
            Some(files) => {
                let opening = platform::task::spawn_blocking(move || (mongodb::Client::with_options(options), files));
                opening.await.map_err(std::io::Error::from)?.0
            }
        };
        Ok(client?.database(&settings.database))
    }

    /// Connects and authenticates to the primary, the server that takes writes.
    pub async fn check(&self) -> Result<(), String> {
        let answer = self.run_command(rawdoc! { "isMaster": 1 }).await.map_err(|fault| fault.reason().to_owned())?;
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
    ) -> Result<(), InsertError> {
        let command = insert::insert_command(collection, documents, concern, self.settings.answer_limit);
        match self.run_command(command).await {
            Ok(answer) => insert::parse_answer(&answer, documents.len()),
            Err(Fault::NoAnswer(why)) if why.ends_with(TIME_OUT) && Box::pin(self.is_primary_reachable()).await => {
                Err(InsertError::TimedOut(why))
            }
            Err(fault) => Err(InsertError::Unconfirmed(fault)),
        }
    }

    /// True if a primary answers. A `mongos` router does not count, as it also answers while one of its shards is down.
    async fn is_primary_reachable(&self) -> bool {
        let answer = self.run_command(rawdoc! { "isMaster": 1 }).await.unwrap_or_default();
        answer.get_bool("ismaster").unwrap_or(false) && !answer.get_str("msg").is_ok_and(|it| it == "isdbgrid")
    }

    /// Runs a command on the primary.
    async fn run_command(&self, command: RawDocumentBuf) -> Result<Document, Fault> {
        let driver = self.driver.lock().clone();
        let running =
            async { driver.database.get_or_try_init(|| self.open(&driver)).await?.run_raw_command(command).await };
        let why = match timeout(self.settings.answer_limit, running).await {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(why)) => match (&*why.kind, &*driver.topology.lock()) {
                (ErrorKind::ServerSelection { .. }, Some(topology)) => why_no_server(topology),
                (ErrorKind::Command(error), _) => {
                    return Err(insert::classify_error(error.code, &error.message));
                }
                (kind, _) => return Err(Fault::NoAnswer(format!("MongoDB: {}", truncated_error_text(kind)))),
            },
            Err(_) => TIME_OUT.to_owned(),
        };
        self.replace_driver(&driver);
        Err(Fault::NoAnswer(format!("MongoDB does not answer: {why}")))
    }

    /// Replaces a driver after a timeout: its other connections and monitors may hang too, and each would need its own timeout.
    fn replace_driver(&self, failed: &Arc<Driver>) {
        let mut current = self.driver.lock();
        if Arc::ptr_eq(&current, failed) {
            let topology = Arc::new(Mutex::new(failed.topology.lock().clone()));
            *current = Arc::new(Driver { database: OnceCell::new(), topology });
        }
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
        let of_collection = |why: &ErrorKind| format!("the collection {collection}: {}", truncated_error_text(why));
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
                (kind, _) => truncated_error_text(kind),
            },
            Err(_) => {
                self.replace_driver(&driver);
                TIME_OUT.to_owned()
            }
        };
        Err(Fault::NoAnswer(format!("MongoDB does not answer: {why}")))
    }
}

/// Explains why no server is selectable. The driver's own text buries the cause in hundreds of characters per server.
fn why_no_server(topology: &TopologyDescription) -> String {
    if let Some(why) = topology.compatibility_error() {
        return why.clone();
    }
    let states = topology.servers().into_iter().map(|(address, server)| match (server.error(), server.server_type()) {
        (Some(why), _) => format!("{address}: {}", truncated_error_text(&why.kind)),
        (None, ServerType::Unknown) => format!("{address} has not answered"),
        (None, ServerType::RsSecondary) => format!("{address} is a secondary"),
        (None, other) => format!("{address} is in the state {other}"),
    });
    let mut states: Vec<String> = states.collect();
    states.sort();
    // The driver removes servers that do not fit the topology, so the list may be empty.
    match (topology.set_name(), states.is_empty()) {
        (Some(name), true) => format!("no server belongs to the replica set {name}"),
        (None, true) => "the servers are neither a replica set nor routers".to_owned(),
        (Some(name), false) => format!("replica set {name}: {}", states.join("; ")),
        (None, false) => states.join("; "),
    }
}

fn truncated_error_text(why: &ErrorKind) -> String {
    net::tls::outbound::with_advice(why.to_string().chars().take(300).collect())
}

fn to_driver_address(server: &ServerAddress) -> mongodb::options::ServerAddress {
    mongodb::options::ServerAddress::Tcp { host: server.host.clone(), port: Some(server.port) }
}
