//! MongoDB as a named source.

use config::MongoSource;
use connectors::mongo::bson::{Bson, Document, doc};
use connectors::mongo::{Client, Options};
use connectors::{Fault, TimeLimits};
use model::access::Verdict;
use serde_json::{Map, Value};

use super::answers::{StoredUser, first_match, is_true, pass_on, pass_on_binary_password};
use super::remote::{Explained, Remote};
use super::values::{Values, json_object};
use crate::back_end::{BackEndFuture, LoginAnswer, tenant_fields};
use crate::methods::mongo::{RULE_FIELDS, field_bytes};

pub(super) struct Mongo {
    settings: MongoSource,
    mongo: Client,
    filter: Map<String, Value>,
}

/// The place of a text in a filter, which decides how a client's value is escaped.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Value,
    Pattern,
    /// In an expression, a text that begins with `$` is the name of a field.
    Expression,
}

impl Mongo {
    pub fn new(settings: &MongoSource) -> Result<Mongo, String> {
        let (database, connection) = (&settings.database, &settings.database.connection);
        let text = settings.filter.reveal();
        if text.contains("${") && ["\"$where\"", "\"$function\""].iter().any(|operator| text.contains(operator)) {
            return Err("a filter with JavaScript cannot have placeholders".into());
        }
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
        let mongo = Client::new(options, database.has_tls.then_some(&connection.tls))?;
        Ok(Mongo { mongo, filter: json_object("filter", Some(text))?, settings: settings.clone() })
    }

    /// Returns `None` if the filter takes a password that is no text.
    async fn find(&self, values: Values<'_>, fields: &[&str], limit: i64) -> Result<Option<Vec<Document>>, Fault> {
        let Some(filter) = fill_document(&self.filter, Place::Value, values) else { return Ok(None) };
        self.mongo.find(&self.settings.collection, filter, fields, limit).await.map(Some)
    }
}

/// Fills in the values of a filter. Its names stay as they are, so that no client can choose an operator.
fn fill_document(members: &Map<String, Value>, place: Place, values: Values<'_>) -> Option<Document> {
    let member = |(name, value): (&String, &Value)| {
        let place = match name.as_str() {
            "$regex" => Place::Pattern,
            "$expr" => Place::Expression,
            _ => place,
        };
        Some((name.clone(), fill(value, place, values)?))
    };
    members.iter().map(member).collect()
}

fn fill(template: &Value, place: Place, values: Values<'_>) -> Option<Bson> {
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
            Bson::String(String::from_utf8(values.fill(text, escape)).ok()?)
        }
        Value::String(text) if place == Place::Expression && text.contains("${") => {
            let literal = values.text(text)?;
            Bson::Document(doc! { "$literal": literal })
        }
        Value::String(text) => Bson::String(values.text(text)?),
        Value::Array(items) => Bson::Array(items.iter().map(|it| fill(it, place, values)).collect::<Option<_>>()?),
        Value::Object(members) => Bson::Document(fill_document(members, place, values)?),
    })
}

impl Remote for Mongo {
    fn limits(&self) -> TimeLimits {
        let limit = self.settings.database.connection.timeout;
        TimeLimits { connect: limit, answer: limit }
    }

    fn login<'a>(&'a self, values: Values<'a>) -> BackEndFuture<'a, Explained<LoginAnswer>> {
        Box::pin(async move {
            let MongoSource { password_field, salt_field, superuser_field, database, .. } = &self.settings;
            let fields = [
                password_field.as_str(),
                salt_field,
                superuser_field,
                tenant_fields::IS_PLATFORM,
                tenant_fields::CLIENT_ATTRS,
            ];
            let fields = Vec::from_iter(fields.into_iter().chain(values.client.tenant_field.as_deref()));
            let Some(found) = self.find(values, &fields, 1).await? else { return Ok(pass_on_binary_password()) };
            let Some(document) = found.first() else { return Ok(pass_on("no document fits the filter")) };
            let Some(hash) = field_bytes(document, password_field)? else {
                return Ok(pass_on(format!("the document has no field {password_field}")));
            };
            let flag = document.get(superuser_field).and_then(|flag| serde_json::to_value(flag).ok());
            let is_superuser = flag.as_ref().is_some_and(is_true);
            let member = |name: &str| serde_json::to_value(document.get(name)?).ok();
            let grant = tenant_fields::with_plain(tenant_fields::from_object(member), values.client, member);
            let user = StoredUser { hash, salt: field_bytes(document, salt_field)?, is_superuser, grant };
            user.check(database.password_hash, values.password).await
        })
    }

    fn authorize<'a>(&'a self, values: Values<'a>) -> BackEndFuture<'a, Explained<Option<Verdict>>> {
        Box::pin(async move {
            let MongoSource { limit, skip, .. } = self.settings;
            let found = self.find(values, &RULE_FIELDS, i64::from(limit.max(1)) + i64::from(skip)).await?;
            let documents = found.iter().flatten().skip(skip.into());
            Ok(first_match(documents.map(|document| serde_json::to_value(document).unwrap_or_default()), values))
        })
    }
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
        let filled = fill_document(filter.as_object().unwrap(), Place::Value, Values::of_login(&client, None));
        let expected =
            doc! {"a": "$a.*", "b": {"$regex": r"^\$a\.\*$"}, "$expr": {"$eq": ["$c", {"$literal": "$a.*"}]}};
        assert_eq!(filled, Some(expected));
    }
}
