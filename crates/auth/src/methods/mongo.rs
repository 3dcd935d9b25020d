//! MongoDB: documents with the password hash and the ACL of a client.

use config::{MongoBackEnd, MongoQuery, MongoSelector, MongoSource};
use connectors::Fault;
use connectors::mongo::bson::{Bson, Document, doc};
use connectors::mongo::{Client, Options};
use model::access::{Grant, Verdict};
use serde_json::{Map, Value};

use super::answers::{first_match, is_true, json_object};
use crate::back_end::dialect::{Adapter, Dialect, Finding, PasswordCheck, SuperuserErrors, Unasked, back_end};
use crate::back_end::password_hash::PasswordHash;
use crate::back_end::placeholders::filter_allows;
use crate::back_end::question::Question;
use crate::back_end::tenant_fields::{self, CLIENT_ATTRS, IS_PLATFORM};
use crate::back_end::{Explained, Opened, Outline, rule};
use crate::method::Denial;

/// Maximum number of documents in the ACL of one client.
const DOCUMENTS_MAX: i64 = 10_000;
/// The fields of a document that holds an ACL rule in the format of EMQX 5.
const RULE_FIELDS: [&str; 6] = ["permission", "action", "topic", "topics", "qos", "retain"];

/// A search for documents, of which only some fields are wanted.
pub(crate) struct Find {
    collection: String,
    filter: Document,
    fields: Vec<String>,
    limit: i64,
}

impl Find {
    fn new(collection: &str, filter: Document, fields: &[&str], limit: i64) -> Find {
        let fields = fields.iter().map(|field| (*field).to_owned()).collect();
        Find { collection: collection.to_owned(), filter, fields, limit }
    }
}

impl Adapter for Client {
    type Request = Find;
    type Reply = Vec<Document>;

    async fn ask(&self, Find { collection, filter, fields, limit }: Find) -> Result<Vec<Document>, Fault> {
        let fields: Vec<&str> = fields.iter().map(String::as_str).collect();
        self.find(&collection, filter, &fields, limit).await
    }
}

pub(super) fn plugin(settings: &MongoBackEnd) -> Opened {
    let of = |why: String| format!("auth.mongo: {why}");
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
    // A login has two queries. The factor 3 adds a margin, so that their own timeouts fire before this limit.
    let (time_limit, pool_size) = (settings.answer_limit.saturating_mul(3), usize::try_from(settings.pool).ok());
    let outline =
        Outline { name: "mongo", time_limit, pool_size, has_acl: !settings.acl.selectors.is_empty(), is_named: false };
    back_end(outline, Client::new(options, settings.tls.as_ref()).map_err(of)?, Plugin::new(settings).map_err(of)?)
}

pub(super) fn named(settings: &MongoSource, outline: Outline) -> Opened {
    let (dialect, database, connection) = (Named::new(settings)?, &settings.database, &settings.database.connection);
    let options = Options {
        servers: settings.servers.clone(),
        replica_set: settings.replica_set.clone(),
        pool: u32::try_from(connection.pool_size).unwrap_or(u32::MAX),
        account: database.username.clone().map(|name| (name, database.password.clone().unwrap_or_default())),
        auth_source: settings.auth_source.clone(),
        database: database.name.clone(),
        prefers_secondary: settings.prefers_secondary,
        connect_limit: connection.timeout,
        answer_limit: connection.timeout,
    };
    let client = Client::new(options, database.has_tls.then_some(&connection.tls))?;
    back_end(Outline { time_limit: connection.timeout.saturating_mul(3), ..outline }, client, dialect)
}

/// Returns a password hash or a salt; `None`: the document has none. The field may be a path such as `login.hash`.
fn field_bytes(document: &Document, field: &str) -> Result<Option<Vec<u8>>, Fault> {
    let mut steps = field.split('.');
    let outermost = steps.next().and_then(|name| document.get(name));
    match outermost.and_then(|value| steps.try_fold(value, |value, name| value.as_document()?.get(name))) {
        None | Some(Bson::Null) => Ok(None),
        Some(Bson::String(text)) => Ok(Some(text.as_bytes().to_vec())),
        Some(Bson::Binary(binary)) => Ok(Some(binary.bytes.clone())),
        Some(other) => Err(Fault::BadAnswer(format!(
            "the field {field} has the type {:?}, not String or Binary",
            other.element_type()
        ))),
    }
}

fn to_json(document: &Document) -> Value {
    serde_json::to_value(document).unwrap_or_default()
}

/// The dialect of 4.4.
pub(super) struct Plugin {
    settings: MongoBackEnd,
    password_hash: PasswordHash,
    superuser_errors: SuperuserErrors,
}

impl Plugin {
    pub fn new(settings: &MongoBackEnd) -> Result<Plugin, String> {
        let password_hash = PasswordHash::parse(&settings.password_hash)?;
        Ok(Plugin { settings: settings.clone(), password_hash, superuser_errors: SuperuserErrors::default() })
    }
}

impl Dialect<Find, Vec<Document>> for Plugin {
    fn request(&self, question: Question<'_>) -> Result<Find, Unasked> {
        let find = if question.acl.is_some() {
            let fields = [&topic_fields(question)[..], &RULE_FIELDS[..]].concat();
            select(&self.settings.acl, question, &fields, DOCUMENTS_MAX + 1)
        } else {
            let fields: Vec<&str> = self.settings.password_fields.iter().map(String::as_str).collect();
            select(&self.settings.auth, question, &fields, 1)
        };
        find.ok_or(Unasked::NO_REQUEST)
    }

    fn judge_login(&self, found: Vec<Document>, _: Question<'_>) -> Result<Finding, Fault> {
        let Some(document) = found.first() else { return Ok(Finding::pass_on("")) };
        let value = |at: usize| self.settings.password_fields.get(at).map_or(Ok(None), |it| field_bytes(document, it));
        let Some(hash) = value(0)? else { return Ok(Finding::deny(Denial::BadUserNameOrPassword, "")) };
        let check = PasswordCheck::Strict(self.password_hash, hash, value(1)?);
        Ok(Finding::Check(check, Grant::default(), Denial::NotAuthorized))
    }

    fn judge_acl(&self, found: Vec<Document>, question: Question<'_>) -> Result<Explained<Option<Verdict>>, Fault> {
        // Fail instead of truncating the list: an omitted document might deny the operation.
        if found.len() > DOCUMENTS_MAX as usize {
            return Err(Fault::BadAnswer(format!("acl_query finds more than {DOCUMENTS_MAX} documents")));
        }
        let is_rule = |document: &Document| document.contains_key("permission") && document.contains_key("action");
        let (rules, documents): (Vec<_>, Vec<_>) = found.into_iter().partition(is_rule);
        let rules: Vec<Value> = rules.iter().map(to_json).collect();
        let (fields, topic) = (topic_fields(question), question.acl.map_or("", |(_, topic)| topic));
        let lists = documents.iter().flat_map(|document| fields.map(|field| field_as_list(document, field)));
        let mut filters = lists.flatten().filter_map(Bson::as_str);
        let verdict = match rule::decide(&rules, question)? {
            Some(verdict) => Some(verdict),
            None if documents.is_empty() => None,
            None if filters.any(|filter| filter_allows(filter, topic, question.client)) => Some(Verdict::Allow),
            None => Some(Verdict::Deny),
        };
        Ok((verdict, "".into()))
    }

    fn superuser_request(&self, question: Question<'_>) -> Option<Find> {
        select(&self.settings.superuser, question, &[self.settings.superuser_field.as_str()], 1)
    }

    fn judge_superuser(&self, reply: Result<Vec<Document>, Fault>) -> Result<bool, Fault> {
        let field = self.settings.superuser_field.as_str();
        match reply {
            Ok(found) => Ok(found.first().is_some_and(|document| document.get_bool(field).unwrap_or(false))),
            Err(fault) => self.superuser_errors.treat_as_not_superuser("mongo", fault),
        }
    }
}

/// Searches the documents that fit one of the selectors. Returns `None` if the client lacks a value for each, so nothing can match.
fn select(query: &MongoQuery, question: Question<'_>, fields: &[&str], limit: i64) -> Option<Find> {
    let value = |text: &str| match text.as_bytes() {
        [b'%', letter @ (b'u' | b'c' | b'C' | b'd')] => {
            Some(question.value_of_letter(char::from(*letter))?.into_owned())
        }
        _ => Some(text.to_owned()),
    };
    let filter = |selector: &MongoSelector| -> Option<Document> {
        selector.iter().map(|(field, text)| Some((field.clone(), Bson::String(value(text)?)))).collect()
    };
    let selected: Vec<Document> = query.selectors.iter().filter_map(filter).collect();
    (!selected.is_empty()).then(|| Find::new(&query.collection, doc! { "$or": selected }, fields, limit))
}

fn topic_fields(question: Question<'_>) -> [&'static str; 2] {
    [if question.is_publish() { "publish" } else { "subscribe" }, "pubsub"]
}

/// Returns the topic filters in a field. As in MongoDB queries, a single value counts as a list of one.
fn field_as_list<'a>(document: &'a Document, field: &str) -> &'a [Bson] {
    match document.get(field) {
        Some(Bson::Array(list)) => list,
        Some(one) => std::slice::from_ref(one),
        None => &[],
    }
}

/// The dialect of EMQX 5.
pub(super) struct Named {
    settings: MongoSource,
    filter: Map<String, Value>,
}

impl Named {
    pub fn new(settings: &MongoSource) -> Result<Named, String> {
        let text = settings.filter.reveal();
        if text.contains("${") && ["\"$where\"", "\"$function\""].iter().any(|operator| text.contains(operator)) {
            return Err("a filter with JavaScript cannot have placeholders".into());
        }
        Ok(Named { filter: json_object("filter", Some(text))?, settings: settings.clone() })
    }
}

impl Dialect<Find, Vec<Document>> for Named {
    fn request(&self, question: Question<'_>) -> Result<Find, Unasked> {
        let MongoSource { collection, password_field, salt_field, superuser_field, limit, skip, .. } = &self.settings;
        let filter = fill_document(&self.filter, Place::Value, question).ok_or(Unasked::BINARY_PASSWORD)?;
        if question.acl.is_some() {
            return Ok(Find::new(collection, filter, &RULE_FIELDS, i64::from(*limit).max(1) + i64::from(*skip)));
        }
        let mut fields = vec![password_field.as_str(), salt_field, superuser_field, IS_PLATFORM, CLIENT_ATTRS];
        fields.extend(question.client.tenant_field.as_deref());
        Ok(Find::new(collection, filter, &fields, 1))
    }

    fn judge_login(&self, found: Vec<Document>, question: Question<'_>) -> Result<Finding, Fault> {
        let MongoSource { password_field, salt_field, superuser_field, database, .. } = &self.settings;
        let Some(document) = found.first() else { return Ok(Finding::pass_on("no document fits the filter")) };
        let Some(hash) = field_bytes(document, password_field)? else {
            return Ok(Finding::pass_on(format!("the document has no field {password_field}")));
        };
        let member = |name: &str| serde_json::to_value(document.get(name)?).ok();
        let mut grant = tenant_fields::with_plain(tenant_fields::from_object(member), question.client, member);
        grant.is_superuser = member(superuser_field).as_ref().is_some_and(is_true);
        let check = PasswordCheck::Lenient(database.password_hash, hash, field_bytes(document, salt_field)?);
        Ok(Finding::Check(check, grant, Denial::BadUserNameOrPassword))
    }

    fn judge_acl(&self, found: Vec<Document>, question: Question<'_>) -> Result<Explained<Option<Verdict>>, Fault> {
        Ok(first_match(found.iter().skip(self.settings.skip.into()).map(to_json), question))
    }
}

/// The place of a text in a filter, which decides how a client's value is escaped.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Value,
    Pattern,
    /// In an expression, a text that begins with `$` is the name of a field.
    Expression,
}

/// Fills in the values of a filter. Its names stay as they are, so that no client can choose an operator.
fn fill_document(members: &Map<String, Value>, place: Place, question: Question<'_>) -> Option<Document> {
    let member = |(name, value): (&String, &Value)| {
        let place = match name.as_str() {
            "$regex" => Place::Pattern,
            "$expr" => Place::Expression,
            _ => place,
        };
        Some((name.clone(), fill(value, place, question)?))
    };
    members.iter().map(member).collect()
}

fn fill(template: &Value, place: Place, question: Question<'_>) -> Option<Bson> {
    Some(match template {
        Value::Null => Bson::Null,
        Value::Bool(truth) => Bson::Boolean(*truth),
        Value::Number(number) => number.as_i64().map_or(Bson::Double(number.as_f64()?), Bson::Int64),
        Value::String(text) if place == Place::Pattern => {
            let escape = |value: &[u8], filled: &mut Vec<u8>| {
                for byte in value {
                    filled.extend(byte.is_ascii_punctuation().then_some(b'\\').into_iter().chain([*byte]));
                }
            };
            Bson::String(String::from_utf8(question.fill(text, escape)).ok()?)
        }
        Value::String(text) if place == Place::Expression && text.contains("${") => {
            let literal = question.text(text)?;
            Bson::Document(doc! { "$literal": literal })
        }
        Value::String(text) => Bson::String(question.text(text)?),
        Value::Array(items) => Bson::Array(items.iter().map(|it| fill(it, place, question)).collect::<Option<_>>()?),
        Value::Object(members) => Bson::Document(fill_document(members, place, question)?),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::back_end::ClientProfile;

    #[test]
    fn a_name_is_never_an_operator_a_pattern_or_a_field() {
        let client = ClientProfile::new("$a.*".into(), None, ([127, 0, 0, 1], 1).into());
        let filter =
            json!({"a": "${clientid}", "b": {"$regex": "^${clientid}$"}, "$expr": {"$eq": ["$c", "${clientid}"]}});
        let filled = fill_document(filter.as_object().unwrap(), Place::Value, Question::of_login(&client, None));
        let expected =
            doc! {"a": "$a.*", "b": {"$regex": r"^\$a\.\*$"}, "$expr": {"$eq": ["$c", {"$literal": "$a.*"}]}};
        assert_eq!(filled, Some(expected));
    }
}
