//! MongoDB: documents with the password hash and the rights of a client. Its official driver speaks the protocol.

use std::path::Path;
use std::sync::Arc;

use broker::access::{Operation, Verdict};
use config::{BackEndTls, MongoBackEnd, MongoQuery, MongoSelector, MongoServers, ServerAddress};
use login::{Answering, BackEnd, ClientProfile, Denial, Fault, Grant, LoginAnswer};
use mongodb::bson::{Bson, Document, doc};
use mongodb::error::ErrorKind;
use mongodb::event::EventHandler;
use mongodb::event::sdam::{SdamEvent, TopologyDescription};
use mongodb::options::{ClientOptions, Credential, ReadPreference, SelectionCriteria, Tls, TlsOptions};
use mongodb::{Client, Database, ServerType};
use openssl::pkey::PKey;
use openssl::x509::X509;
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::timeout;

use crate::password_hash::PasswordHash;
use crate::placeholders::{allows, name};
use crate::rule;
use crate::tls::unusable;

/// Most documents whose rights count.
const DOCUMENTS_MAX: i64 = 1_000;
/// The fields of a document that is a rule of EMQX 5.
const RULE_FIELDS: [&str; 6] = ["permission", "action", "topic", "topics", "qos", "retain"];

pub struct Mongo {
    settings: MongoBackEnd,
    tls: Tls,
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
            tls: settings.tls.as_ref().map_or(Ok(Tls::Disabled), tls).map_err(of)?,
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
        options.tls = Some(self.tls.clone());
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
                documents.push(cursor.deserialize_current()?);
            }
            Ok::<_, mongodb::error::Error>(documents)
        };
        let why = match timeout(self.settings.answer_limit, search).await {
            Ok(Ok(documents)) => return Ok(documents),
            Ok(Err(why)) => match (&*why.kind, &*self.topology.lock()) {
                (ErrorKind::ServerSelection { .. }, Some(topology)) => why_no_server(topology),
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
        let text = |at: usize| fields.get(at).and_then(|field| document.get_str(field).ok());
        let Some(stored) = text(0) else { return Ok(LoginAnswer::Deny(Denial::BadUserNameOrPassword)) };
        if !self.password_hash.matches(stored, text(1), password).await? {
            return Ok(LoginAnswer::Deny(Denial::NotAuthorized));
        }
        let field = settings.superuser_field.as_str();
        let found = self.find(&settings.superuser, client, &[field], 1).await?;
        let is_superuser = found.first().is_some_and(|document| document.get_bool(field).unwrap_or(false));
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
        let found = self.find(&self.settings.acl, client, &wanted, DOCUMENTS_MAX).await?;
        let is_rule =
            |document: &Document| document.contains_key("permission") && document.contains_key("action");
        let (rules, documents): (Vec<_>, Vec<_>) = found.into_iter().partition(is_rule);
        let rules: Vec<_> = rules.iter().map(|rule| serde_json::to_value(rule).unwrap_or_default()).collect();
        if let Some(verdict) = rule::decide(&rules, client, operation, topic)? {
            return Ok(Some(verdict));
        }
        let lists = documents.iter().flat_map(|document| fields.map(|field| document.get_array(field)));
        let mut filters = lists.flatten().flatten().filter_map(Bson::as_str);
        Ok(match filters.any(|filter| allows(filter, topic, client)) {
            true => Some(Verdict::Allow),
            false if documents.is_empty() => None,
            false => Some(Verdict::Deny),
        })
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

/// # Errors
/// The driver cannot do this.
fn tls(settings: &BackEndTls) -> Result<Tls, String> {
    let name = settings.server_name_indication.as_deref();
    if settings.verify && name.is_some_and(|name| name != "disable") {
        return Err("ssl.server_name_indication can only be disable".into());
    }
    if settings.keyfile.is_some() && settings.keyfile != settings.certfile {
        return Err(
            "ssl.keyfile and ssl.certfile must be the same file, with the key and the certificate".into()
        );
    }
    // The driver reads the files when it connects. Invalid ones must not take the place of those that are in use.
    if let Some(file) = &settings.cacertfile {
        certificates(file)?;
    }
    if let Some(file) = &settings.certfile {
        PKey::private_key_from_pem(&certificates(file)?).map_err(|why| unusable(file, &why))?;
    }
    let mut options = TlsOptions::default();
    options.allow_invalid_certificates = Some(!settings.verify);
    options.allow_invalid_hostnames = Some(!settings.verify || name.is_some());
    options.ca_file_path.clone_from(&settings.cacertfile);
    options.cert_key_file_path.clone_from(&settings.certfile);
    Ok(Tls::Enabled(options))
}

/// Reads a file that must have a certificate.
fn certificates(file: &Path) -> Result<Vec<u8>, String> {
    let text = std::fs::read(file).map_err(|why| unusable(file, &why))?;
    match X509::stack_from_pem(&text) {
        Ok(all) if all.is_empty() => Err(unusable(file, &"it holds no certificate")),
        Ok(_) => Ok(text),
        Err(why) => Err(unusable(file, &why)),
    }
}

impl BackEnd for Mongo {
    fn name(&self) -> &'static str {
        "mongo"
    }

    fn login<'a>(
        &'a self,
        client: &'a ClientProfile,
        password: Option<&'a [u8]>,
    ) -> Answering<'a, LoginAnswer> {
        Box::pin(self.check(client, password))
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
