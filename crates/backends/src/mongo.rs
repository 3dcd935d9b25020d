//! MongoDB: documents with the password hash and the rights of a client. Its official driver speaks the protocol.

mod tls;

use std::sync::Arc;
use std::time::Duration;

use auth::{Answering, BackEnd, ClientProfile, Denial, Fault, Grant, LoginAnswer};
use broker::access::{Operation, Verdict};
use config::{MongoBackEnd, MongoQuery, MongoSelector, MongoServers, ServerAddress};
use mongodb::bson::{Bson, Document, doc};
use mongodb::error::ErrorKind;
use mongodb::event::EventHandler;
use mongodb::event::sdam::{SdamEvent, TopologyDescription};
use mongodb::options::{ClientOptions, Credential, ReadPreference, SelectionCriteria, Tls};
use mongodb::{Client, Database, ServerType};
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::timeout;

use crate::password_hash::PasswordHash;
use crate::placeholders::{allows, name};
use crate::rule;
use crate::superuser::SuperuserErrors;
use tls::DriverTls;

/// Most documents with the rights of a client.
const DOCUMENTS_MAX: i64 = 10_000;
/// Errors that a query has for every client: `FailedToParse`, `Unauthorized`, `InvalidNamespace`.
const OF_QUERY: [i32; 3] = [9, 13, 73];
/// Errors that the names or documents of one client cause: `BadValue`, `TypeMismatch`, `ConversionFailure`, `BSONObjectTooLarge`.
const OF_CLIENT: [i32; 4] = [2, 14, 241, 10_334];
/// The fields of a document that is a rule of EMQX 5.
const RULE_FIELDS: [&str; 6] = ["permission", "action", "topic", "topics", "qos", "retain"];

pub struct Mongo {
    settings: MongoBackEnd,
    tls: Option<DriverTls>,
    superuser_errors: SuperuserErrors,
    password_hash: PasswordHash,
    /// The first question opens it, as the driver needs the runtime in which it will live.
    database: OnceCell<Database>,
    /// The state of the servers, as the driver has reported it last.
    topology: Arc<Mutex<Option<TopologyDescription>>>,
}

impl Mongo {
    /// # Errors
    /// A text for the operator: the settings for TLS cannot be used, or the password hash is unknown.
    pub fn new(settings: &MongoBackEnd) -> Result<Mongo, String> {
        let of = |why| format!("auth.mongo: {why}");
        Ok(Mongo {
            tls: settings.tls.as_ref().map(DriverTls::new).transpose().map_err(of)?,
            superuser_errors: SuperuserErrors::default(),
            password_hash: PasswordHash::parse(&settings.password_hash).map_err(of)?,
            settings: settings.clone(),
            database: OnceCell::new(),
            topology: Arc::default(),
        })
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
        // Half of the time, so that the reason is known before the question is given up.
        options.server_selection_timeout = Some(settings.answer_limit / 2);
        let topology = Arc::clone(&self.topology);
        options.sdam_event_handler = Some(EventHandler::callback(move |event| {
            if let SdamEvent::TopologyDescriptionChanged(change) = event {
                *topology.lock() = Some(change.new_description);
            }
        }));
        Ok(Client::with_options(options)?.database(&settings.database))
    }

    /// Returns the documents for a client that fit one of the selectors, with these fields only.
    async fn find(
        &self,
        query: &MongoQuery,
        client: &ClientProfile,
        fields: &[&str],
        documents_max: i64,
    ) -> Result<Vec<Document>, Fault> {
        let selected: Vec<Document> =
            query.selectors.iter().filter_map(|selector| filter(selector, client)).collect();
        if selected.is_empty() {
            return Ok(Vec::new());
        }
        let fields: Document = fields.iter().map(|field| ((*field).to_owned(), Bson::Int32(1))).collect();
        let search = async {
            let database = self.database.get_or_try_init(|| self.open()).await?;
            let collection = database.collection::<Document>(&query.collection);
            let found = collection.find(doc! { "$or": selected }).projection(fields);
            let mut cursor = found.limit(documents_max).await?;
            let mut documents = Vec::new();
            while cursor.advance().await? {
                documents.push(cursor.deserialize_current());
            }
            Ok::<_, mongodb::error::Error>(documents)
        };
        let of_collection =
            |why: &ErrorKind| format!("the collection {}: {}", query.collection, shortened(why));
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
                (ErrorKind::Command(error), _) if OF_CLIENT.contains(&error.code) => {
                    return Err(Fault::BadAnswer(of_collection(&why.kind)));
                }
                (kind, _) => shortened(kind),
            },
            Err(_) => "no answer in time".to_owned(),
        };
        Err(Fault::NoAnswer(format!("MongoDB does not answer: {why}")))
    }

    async fn check(&self, client: &ClientProfile, password: Option<&[u8]>) -> Result<LoginAnswer, Fault> {
        let settings = &self.settings;
        let fields: Vec<&str> = settings.password_fields.iter().map(String::as_str).collect();
        let found = self.find(&settings.auth, client, &fields, 1).await?;
        let Some(document) = found.first() else { return Ok(LoginAnswer::Unknown) };
        let value = |at: usize| fields.get(at).map_or(Ok(None), |field| bytes(document, field));
        let Some(stored) = value(0)? else { return Ok(LoginAnswer::Deny(Denial::BadUserNameOrPassword)) };
        if !self.password_hash.matches(stored, value(1)?, password).await? {
            return Ok(LoginAnswer::Deny(Denial::NotAuthorized));
        }
        let field = settings.superuser_field.as_str();
        let is_superuser = match self.find(&settings.superuser, client, &[field], 1).await {
            Ok(found) => found.first().is_some_and(|document| document.get_bool(field).unwrap_or(false)),
            Err(fault) => self.superuser_errors.tolerate(self.name(), fault)?,
        };
        Ok(LoginAnswer::Allow(Grant { is_superuser, ..Grant::default() }))
    }

    async fn decide(
        &self,
        client: &ClientProfile,
        operation: Operation,
        topic: &str,
    ) -> Result<Option<Verdict>, Fault> {
        let fields = match operation {
            Operation::Publish { .. } => ["publish", "pubsub"],
            Operation::Subscribe { .. } => ["subscribe", "pubsub"],
        };
        let wanted = [&fields[..], &RULE_FIELDS].concat();
        let found = self.find(&self.settings.acl, client, &wanted, DOCUMENTS_MAX + 1).await?;
        // A document that is left out may deny the right.
        if found.len() > DOCUMENTS_MAX as usize {
            return Err(Fault::BadAnswer(format!("acl_query finds more than {DOCUMENTS_MAX} documents")));
        }
        let is_rule =
            |document: &Document| document.contains_key("permission") && document.contains_key("action");
        let (rules, documents): (Vec<_>, Vec<_>) = found.into_iter().partition(is_rule);
        let rules: Vec<_> = rules.iter().map(|rule| serde_json::to_value(rule).unwrap_or_default()).collect();
        if let Some(verdict) = rule::decide(&rules, client, operation, topic)? {
            return Ok(Some(verdict));
        }
        let lists = documents.iter().flat_map(|document| fields.map(|field| list(document, field)));
        let mut filters = lists.flatten().filter_map(Bson::as_str);
        Ok(match filters.any(|filter| allows(filter, topic, client)) {
            true => Some(Verdict::Allow),
            false if documents.is_empty() => None,
            false => Some(Verdict::Deny),
        })
    }
}

/// Returns a password hash or a salt; `None`: the document has none. The field may be a path such as `login.hash`.
fn bytes<'a>(document: &'a Document, field: &str) -> Result<Option<&'a [u8]>, Fault> {
    let mut steps = field.split('.');
    let outermost = steps.next().and_then(|name| document.get(name));
    match outermost.and_then(|value| steps.try_fold(value, |value, name| value.as_document()?.get(name))) {
        None | Some(Bson::Null) => Ok(None),
        Some(Bson::String(text)) => Ok(Some(text.as_bytes())),
        Some(Bson::Binary(binary)) => Ok(Some(&binary.bytes)),
        Some(other) => Err(Fault::BadAnswer(format!(
            "the field {field} has the type {:?}, not String or Binary",
            other.element_type()
        ))),
    }
}

/// Returns the filters in a field. As in the queries of MongoDB, a single value counts like a list of one.
fn list<'a>(document: &'a Document, field: &str) -> &'a [Bson] {
    match document.get(field) {
        Some(Bson::Array(list)) => list,
        Some(one) => std::slice::from_ref(one),
        None => &[],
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

/// Returns the filter for a client; `None`: it lacks a name, so no document is its own.
fn filter(selector: &MongoSelector, client: &ClientProfile) -> Option<Document> {
    let value = |text: &str| match text.strip_prefix('%').map(|rest| rest.chars().collect::<Vec<_>>()) {
        Some(letter) if letter.len() == 1 && "ucCd".contains(letter[0]) => {
            name(letter[0], client).map(str::to_owned)
        }
        _ => Some(text.to_owned()),
    };
    selector.iter().map(|(field, text)| Some((field.clone(), Bson::String(value(text)?)))).collect()
}

fn address(server: &ServerAddress) -> mongodb::options::ServerAddress {
    mongodb::options::ServerAddress::Tcp { host: server.host.clone(), port: Some(server.port) }
}

impl BackEnd for Mongo {
    fn name(&self) -> &'static str {
        "mongo"
    }

    /// A login has two queries. The third part keeps their own limits ahead of this one.
    fn time_limit(&self) -> Duration {
        self.settings.answer_limit.saturating_mul(3)
    }

    fn login<'a>(
        &'a self,
        client: &'a ClientProfile,
        password: Option<&'a [u8]>,
    ) -> Answering<'a, LoginAnswer> {
        Box::pin(self.check(client, password))
    }

    fn looks_up_rights_of(&self, client: &ClientProfile) -> bool {
        self.settings.acl.selectors.iter().any(|selector| filter(selector, client).is_some())
    }

    fn knows_rights(&self) -> bool {
        !self.settings.acl.selectors.is_empty()
    }

    fn right<'a>(
        &'a self,
        client: &'a ClientProfile,
        operation: Operation,
        topic: &'a str,
    ) -> Answering<'a, Option<Verdict>> {
        Box::pin(self.decide(client, operation, topic))
    }
}
