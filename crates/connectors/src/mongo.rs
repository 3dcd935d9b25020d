//! MongoDB. Its official driver speaks the protocol, and chooses the server.

mod tls;

use std::sync::Arc;
use std::time::Duration;

use config::{BackEndTls, MongoServers, Secret, ServerAddress};
use mongodb::bson::{Bson, Document};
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

pub use mongodb::bson;

/// Errors that a query has with any filter: `FailedToParse`, `Unauthorized`, `InvalidNamespace`.
const OF_QUERY: [i32; 3] = [9, 13, 73];
/// Errors that single values or documents cause: `BadValue`, `TypeMismatch`, `ConversionFailure`, `BSONObjectTooLarge`.
const OF_DATA: [i32; 4] = [2, 14, 241, 10_334];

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
    pub answer_limit: Duration,
}

pub struct Client {
    settings: Options,
    tls: Option<DriverTls>,
    /// The first request opens it, as the driver needs the runtime in which it will live.
    database: OnceCell<Database>,
    /// The state of the servers, as the driver has reported it last.
    topology: Arc<Mutex<Option<TopologyDescription>>>,
}

impl Client {
    /// # Errors
    /// The settings for TLS cannot be used.
    pub fn new(settings: Options, tls: Option<&BackEndTls>) -> Result<Client, String> {
        let tls = tls.map(DriverTls::new).transpose()?;
        Ok(Client { settings, tls, database: OnceCell::new(), topology: Arc::default() })
    }

    async fn open(&self) -> Result<Database, mongodb::error::Error> {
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
        options.tls = Some(self.tls.as_ref().map_or(Tls::Disabled, DriverTls::options));
        options.max_pool_size = Some(settings.pool.max(1));
        options.connect_timeout = Some(settings.answer_limit);
        // Half of the time, so that the reason is known before the request is given up.
        options.server_selection_timeout = Some(settings.answer_limit / 2);
        let topology = Arc::clone(&self.topology);
        options.sdam_event_handler = Some(EventHandler::callback(move |event| {
            if let SdamEvent::TopologyDescriptionChanged(change) = event {
                *topology.lock() = Some(change.new_description);
            }
        }));
        Ok(mongodb::Client::with_options(options)?.database(&settings.database))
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
        let search = async {
            let database = self.database.get_or_try_init(|| self.open()).await?;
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
            Ok(Err(why)) => match (&*why.kind, &*self.topology.lock()) {
                (ErrorKind::ServerSelection { .. }, Some(topology)) => why_no_server(topology),
                (ErrorKind::Command(error), _) if OF_QUERY.contains(&error.code) => {
                    return Err(Fault::BadQuery(of_collection(&why.kind)));
                }
                (ErrorKind::Command(error), _) if OF_DATA.contains(&error.code) => {
                    return Err(Fault::BadAnswer(of_collection(&why.kind)));
                }
                (kind, _) => shortened(kind),
            },
            Err(_) => "no answer in time".to_owned(),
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
