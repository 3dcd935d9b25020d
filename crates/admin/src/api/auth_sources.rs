//! Named sources of authentication and ACL: their types, their changes, and a test of one client.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Instant;

use auth::masking::{SourceFields, mask};
use auth::{ClientProfile, TrialQuestion};
use broker::access::{Operation, QoS, Verdict};
use config::{NamedSource, Settings, SourcePurpose, SourceType};
use management::auth_sources::{self, Place, refusal};
use management::settings::report::{Report, fault_lines};
use management::{Admin, Requester};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::rest::{Answer, Endpoint, Request, Result, endpoint_table};

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/source_types" types, "Lists the types of named sources of authentication and ACL, with their settings." -> Vec<SourceTypeJson>;
    GET "/api/v4/sources" list, "Lists the named sources of authentication and ACL in their order. Secrets are ******." -> Vec<SourceJson>;
    POST "/api/v4/sources/{purpose}" create, "Adds a source for auth or acl behind the others. Fields: name, settings." (NewSourceBody) -> Report;
    PUT "/api/v4/sources/{purpose}/{name}" replace, "Replaces the settings of a source. ****** keeps a secret, unless the server changes. Fields: settings." (SourceBody) -> Report;
    POST "/api/v4/sources/{purpose}/{name}/move" move_source, "Moves a source. Fields: to, which is first, last, before:NAME or after:NAME." (MoveSourceBody) -> Report;
    DELETE "/api/v4/sources/{purpose}/{name}" remove, "Removes a source, also if the files have it." -> Report;
    POST "/api/v4/source_test/{purpose}" test, "Asks a saved or unsaved source about a client. Fields: name, settings, clientid, username, password, peerhost, topic, action, qos, retain." (SourceTestBody) -> SourceTestJson;
};

const PURPOSES: [SourcePurpose; 2] = [SourcePurpose::Login, SourcePurpose::Acl];

#[derive(Serialize, JsonSchema)]
struct SourceTypeJson {
    /// `auth` or `acl`.
    purpose: &'static str,
    r#type: &'static str,
    fields: Vec<SourceFieldJson>,
}

#[derive(Serialize, JsonSchema)]
struct SourceFieldJson {
    name: &'static str,
    /// `text`, `json`, `path`, `boolean`, `integer`, `duration` or `choice`.
    kind: &'static str,
    choices: Vec<&'static str>,
    default: Option<&'static str>,
    description: &'static str,
    required: bool,
    secret: bool,
}

#[derive(Serialize, JsonSchema)]
struct SourceJson {
    purpose: &'static str,
    name: String,
    /// The start of its keys, and its name in `back_ends`.
    key: String,
    r#type: &'static str,
    enable: bool,
    position: i32,
    listener: String,
    /// The values that are set, by their keys without the start.
    settings: SourceFields,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewSourceBody {
    name: String,
    settings: BTreeMap<String, Value>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct SourceBody {
    settings: BTreeMap<String, Value>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct MoveSourceBody {
    to: String,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
struct SourceTestBody {
    /// A saved source. With `settings` it only supplies the secrets that are `******`.
    name: Option<String>,
    settings: Option<BTreeMap<String, Value>>,
    clientid: String,
    username: Option<String>,
    password: Option<String>,
    peerhost: Option<IpAddr>,
    topic: String,
    /// `publish` or `subscribe`.
    action: Option<String>,
    qos: u8,
    retain: bool,
}

#[derive(Serialize, JsonSchema)]
struct SourceTestJson {
    /// `allow`, `deny`, `no_match` or `error`.
    result: &'static str,
    cause: String,
    is_superuser: bool,
    milliseconds: u64,
}

fn purpose_of(request: &Request) -> Result<SourcePurpose> {
    let word = request.path_part("purpose");
    PURPOSES.into_iter().find(|purpose| purpose.word() == word).ok_or_else(|| refusal("the purpose is auth or acl"))
}

fn source_of<'a>(settings: &'a Settings, request: &Request) -> Result<&'a NamedSource> {
    auth_sources::find(settings, purpose_of(request)?, &request.path_part("name"))
}

/// Replaces the message of the JSON parser, which may quote a secret.
pub(super) fn body_of<T: DeserializeOwned>(request: &Request) -> Result<T> {
    request.body().map_err(|_| refusal("the body lacks a field, or has one that is unknown or of another type"))
}

/// Converts numbers, truth values and objects to the texts of settings.
fn fields_of(given: BTreeMap<String, Value>) -> SourceFields {
    let text = |value: Value| match value {
        Value::Null => String::new(),
        Value::String(text) if text.contains('\n') => text.lines().map(str::trim).collect::<Vec<_>>().join(" "),
        Value::String(text) => text,
        other => other.to_string(),
    };
    given.into_iter().map(|(field, value)| (field, text(value).trim().to_owned())).collect()
}

async fn types(_: &Admin, _: Request) -> Result<Answer> {
    let describe = |purpose: SourcePurpose, kind: SourceType| {
        let own = kind.fields(purpose).into_iter().filter(|field| !["type", "position"].contains(&field.name));
        let fields = own.map(|it| SourceFieldJson {
            name: it.name,
            kind: it.kind,
            choices: it.choices.to_vec(),
            default: it.default,
            description: it.description,
            required: it.is_required,
            secret: it.is_secret,
        });
        SourceTypeJson { purpose: purpose.word(), r#type: kind.word(), fields: fields.collect() }
    };
    let pairs = PURPOSES.into_iter().flat_map(|purpose| SourceType::ALL.map(|kind| (purpose, kind)));
    let served = pairs.filter(|(purpose, kind)| kind.serves(*purpose));
    Answer::items(served.map(|(purpose, kind)| describe(purpose, kind)))
}

async fn list(admin: &Admin, _: Request) -> Result<Answer> {
    let row = |source: &NamedSource| SourceJson {
        purpose: source.purpose.word(),
        name: source.name.clone(),
        key: source.key(),
        r#type: source.kind.word(),
        enable: source.is_enabled,
        position: source.position,
        listener: source.listener.clone(),
        settings: source.fields().iter().map(|(field, value)| (field.clone(), mask(field, value))).collect(),
    };
    Answer::items(admin.node.settings().back_ends.named.iter().map(row))
}

async fn create(admin: &Admin, request: Request) -> Result<Answer> {
    let (NewSourceBody { name, settings }, requester) = (body_of(&request)?, request.requester());
    let source = (purpose_of(&request)?, name.as_str());
    Answer::data(&auth_sources::create(admin, source, fields_of(settings), Place::Last, requester).await?)
}

async fn replace(admin: &Admin, request: Request) -> Result<Answer> {
    let (SourceBody { settings: given }, settings) = (body_of(&request)?, admin.node.settings());
    let source = source_of(&settings, &request)?;
    Answer::data(&auth_sources::replace(admin, source, fields_of(given), request.requester()).await?)
}

async fn move_source(admin: &Admin, request: Request) -> Result<Answer> {
    let (MoveSourceBody { to }, settings) = (body_of(&request)?, admin.node.settings());
    let place = match to.split_once(':') {
        None if to == "first" => Place::First,
        None if to == "last" => Place::Last,
        Some(("before", other)) => Place::Before(other.to_owned()),
        Some(("after", other)) => Place::After(other.to_owned()),
        _ => return Err(refusal("to is first, last, before:NAME or after:NAME")),
    };
    let source = source_of(&settings, &request)?;
    Answer::data(&auth_sources::move_to(admin, source, &place, request.requester()).await?)
}

async fn remove(admin: &Admin, request: Request) -> Result<Answer> {
    let settings = admin.node.settings();
    Answer::data(&auth_sources::remove(admin, source_of(&settings, &request)?, request.requester()).await?)
}

async fn test(admin: &Admin, request: Request) -> Result<Answer> {
    let (purpose, body): (_, SourceTestBody) = (purpose_of(&request)?, body_of(&request)?);
    let settings = admin.node.settings();
    let saved = body.name.as_deref().map(|name| auth_sources::find(&settings, purpose, name));
    let source = match body.settings {
        None => saved.ok_or_else(|| refusal("name or settings is needed"))??.clone(),
        Some(given) => {
            let saved = saved.and_then(Result::ok);
            unsaved_source(&settings, purpose, saved, fields_of(given), &request.requester())?
        }
    };
    let qos = QoS::from_bits(body.qos).ok_or_else(|| refusal("qos is 0, 1 or 2"))?;
    let question = match (purpose, body.action.as_deref()) {
        (SourcePurpose::Login, _) => TrialQuestion::Login { password: body.password.map(String::into_bytes) },
        _ if body.topic.is_empty() => return Err(refusal("a topic is needed")),
        (_, None | Some("publish")) => TrialQuestion::Acl(Operation::Publish { qos, retain: body.retain }, body.topic),
        (_, Some("subscribe")) => TrialQuestion::Acl(Operation::Subscribe { qos }, body.topic),
        _ => return Err(refusal("action is publish or subscribe")),
    };
    let peer = (body.peerhost.unwrap_or(Ipv4Addr::UNSPECIFIED.into()), 0).into();
    let mut client = ClientProfile::new(body.clientid, body.username, peer);
    if let Some(listener) = settings.listeners.first() {
        (client.zone, client.placeholders) = (listener.zone.name.clone(), listener.zone.placeholders);
    }
    let began = Instant::now();
    let (result, cause, is_superuser) = match admin.node.access_control().try_source(source, client, question).await {
        Ok(outcome) => {
            let word = |verdict| if verdict == Verdict::Allow { "allow" } else { "deny" };
            (outcome.verdict.map_or("no_match", word), outcome.cause, outcome.is_superuser)
        }
        Err(cause) => ("error", cause, false),
    };
    Answer::data(&SourceTestJson { result, cause, is_superuser, milliseconds: began.elapsed().as_millis() as u64 })
}

/// Makes the source that the settings would give. They pass the same checks as a change that is saved.
fn unsaved_source(
    settings: &Settings,
    purpose: SourcePurpose,
    saved: Option<&NamedSource>,
    given: SourceFields,
    requester: &Requester,
) -> Result<NamedSource> {
    let name = saved.map_or("unsaved", |source| source.name.as_str());
    let old = saved.map(NamedSource::fields).unwrap_or_default();
    let (fields, edits) = auth_sources::edits_between(&purpose.key_of(name), &old, given)?;
    if !requester.owns_node {
        edits.check_paths(settings).map_err(|faults| refusal(fault_lines(&faults).join("\n")))?;
    }
    NamedSource::from_fields(&settings.root, purpose, name, &fields).map_err(refusal)
}
