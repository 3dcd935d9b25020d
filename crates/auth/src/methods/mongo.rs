//! MongoDB: documents with the password hash and the ACL of a client.

use std::time::Duration;

use config::{MongoBackEnd, MongoQuery, MongoSelector};
use connectors::Fault;
use connectors::mongo::bson::{Bson, Document, doc};
use connectors::mongo::{Client, Options};
use model::access::{Grant, Operation, Verdict};

use crate::back_end::password_hash::PasswordHash;
use crate::back_end::placeholders::{filter_allows, placeholder_value};
use crate::back_end::superuser::SuperuserErrors;
use crate::back_end::{BackEnd, BackEndFuture, ClientProfile, LoginAnswer, rule};
use crate::method::Denial;

/// Maximum number of documents in the ACL of one client.
const DOCUMENTS_MAX: i64 = 10_000;
/// The fields of a document that holds an ACL rule in the format of EMQX 5.
pub(crate) const RULE_FIELDS: [&str; 6] = ["permission", "action", "topic", "topics", "qos", "retain"];

pub(crate) struct Mongo {
    settings: MongoBackEnd,
    mongo: Client,
    superuser_errors: SuperuserErrors,
    password_hash: PasswordHash,
}

impl Mongo {
    /// # Errors
    /// A text for the operator: the settings for TLS cannot be used, or the password hash is unknown.
    pub fn new(settings: &MongoBackEnd) -> Result<Mongo, String> {
        let of = |why| format!("auth.mongo: {why}");
        let options = Options {
            servers: settings.servers.clone(),
            replica_set: settings.replica_set.clone(),
            pool: settings.pool,
            account: settings.account.clone(),
            auth_source: settings.auth_source.clone(),
            database: settings.database.clone(),
            prefers_secondary: settings.prefers_secondary,
            connect_limit: settings.answer_limit,
            answer_limit: settings.answer_limit,
        };
        Ok(Mongo {
            mongo: Client::new(options, settings.tls.as_ref()).map_err(of)?,
            superuser_errors: SuperuserErrors::default(),
            password_hash: PasswordHash::parse(&settings.password_hash).map_err(of)?,
            settings: settings.clone(),
        })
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
            query.selectors.iter().filter_map(|selector| query_filter(selector, client)).collect();
        if selected.is_empty() {
            return Ok(Vec::new());
        }
        self.mongo.find(&query.collection, doc! { "$or": selected }, fields, documents_max).await
    }
}

/// Returns a password hash or a salt; `None`: the document has none. The field may be a path such as `login.hash`.
pub(crate) fn field_bytes<'a>(document: &'a Document, field: &str) -> Result<Option<&'a [u8]>, Fault> {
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

/// Returns the topic filters in a field. As in MongoDB queries, a single value counts as a list of one.
fn field_as_list<'a>(document: &'a Document, field: &str) -> &'a [Bson] {
    match document.get(field) {
        Some(Bson::Array(list)) => list,
        Some(one) => std::slice::from_ref(one),
        None => &[],
    }
}

/// Builds the MongoDB filter for a client. Returns `None` if the client has no value for a placeholder, so nothing can
/// match.
fn query_filter(selector: &MongoSelector, client: &ClientProfile) -> Option<Document> {
    let value = |text: &str| match text.strip_prefix('%').map(|rest| rest.chars().collect::<Vec<_>>()) {
        Some(letter) if letter.len() == 1 && "ucCd".contains(letter[0]) => {
            placeholder_value(letter[0], client).map(str::to_owned)
        }
        _ => Some(text.to_owned()),
    };
    selector.iter().map(|(field, text)| Some((field.clone(), Bson::String(value(text)?)))).collect()
}

impl BackEnd for Mongo {
    fn name(&self) -> &'static str {
        "mongo"
    }

    /// A login has two queries. The factor 3 adds a margin, so that their own timeouts fire before this limit.
    fn pool_size(&self) -> Option<usize> {
        usize::try_from(self.settings.pool).ok()
    }

    fn time_limit(&self) -> Duration {
        self.settings.answer_limit.saturating_mul(3)
    }

    fn login<'a>(&'a self, client: &'a ClientProfile, password: Option<&'a [u8]>) -> BackEndFuture<'a, LoginAnswer> {
        Box::pin(async move {
            let settings = &self.settings;
            let fields: Vec<&str> = settings.password_fields.iter().map(String::as_str).collect();
            let found = self.find(&settings.auth, client, &fields, 1).await?;
            let Some(document) = found.first() else { return Ok(LoginAnswer::Unknown) };
            let value = |at: usize| fields.get(at).map_or(Ok(None), |field| field_bytes(document, field));
            let Some(stored) = value(0)? else { return Ok(LoginAnswer::Deny(Denial::BadUserNameOrPassword)) };
            if !self.password_hash.matches(stored, value(1)?, password).await? {
                return Ok(LoginAnswer::Deny(Denial::NotAuthorized));
            }
            let field = settings.superuser_field.as_str();
            let is_superuser = match self.find(&settings.superuser, client, &[field], 1).await {
                Ok(found) => found.first().is_some_and(|document| document.get_bool(field).unwrap_or(false)),
                Err(fault) => self.superuser_errors.treat_as_not_superuser(self.name(), fault)?,
            };
            Ok(LoginAnswer::Allow(Grant { is_superuser, ..Grant::default() }))
        })
    }

    fn looks_up_acl_of(&self, client: &ClientProfile) -> bool {
        self.settings.acl.selectors.iter().any(|selector| query_filter(selector, client).is_some())
    }

    fn has_acl(&self) -> bool {
        !self.settings.acl.selectors.is_empty()
    }

    fn authorize<'a>(
        &'a self,
        client: &'a ClientProfile,
        operation: Operation,
        topic: &'a str,
    ) -> BackEndFuture<'a, Option<Verdict>> {
        Box::pin(async move {
            let fields = match operation {
                Operation::Publish { .. } => ["publish", "pubsub"],
                Operation::Subscribe { .. } | Operation::Receive { .. } => ["subscribe", "pubsub"],
            };
            let wanted = [&fields[..], &RULE_FIELDS].concat();
            let found = self.find(&self.settings.acl, client, &wanted, DOCUMENTS_MAX + 1).await?;
            // Fail instead of truncating the list: an omitted document might deny the operation.
            if found.len() > DOCUMENTS_MAX as usize {
                return Err(Fault::BadAnswer(format!("acl_query finds more than {DOCUMENTS_MAX} documents")));
            }
            let is_rule = |document: &Document| document.contains_key("permission") && document.contains_key("action");
            let (rules, documents): (Vec<_>, Vec<_>) = found.into_iter().partition(is_rule);
            let rules: Vec<_> = rules.iter().map(|rule| serde_json::to_value(rule).unwrap_or_default()).collect();
            if let Some(verdict) = rule::decide(&rules, client, operation, topic)? {
                return Ok(Some(verdict));
            }
            let lists = documents.iter().flat_map(|document| fields.map(|field| field_as_list(document, field)));
            let mut filters = lists.flatten().filter_map(Bson::as_str);
            Ok(match filters.any(|filter| filter_allows(filter, topic, client)) {
                true => Some(Verdict::Allow),
                false if documents.is_empty() => None,
                false => Some(Verdict::Deny),
            })
        })
    }
}
