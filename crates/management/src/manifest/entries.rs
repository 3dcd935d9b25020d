//! The format of a manifest. The comments of the fields are the texts of its JSON Schema.
//!
//! A secret has `writeOnly` in the schema. A file may then give it by `NAME_env` or `NAME_file`.

use std::collections::{BTreeMap, BTreeSet};

use auth::{Action, Role, TenantLimits};
use integration::definition::OnActionFailed;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::schemas::SchemaEntry;
use crate::streams::entries::{QueueEntry, StreamEntry};

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// The entries of a FlockMQ cluster, for `flockmq apply`.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Manifest {
    /// Values for the whole cluster, by their keys in `emqx.conf`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub settings: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tenants: Vec<TenantEntry>,
    /// The built-in logins of MQTT clients.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub users: Vec<UserEntry>,
    /// The rules of one name replace all that it has. The first one that matches decides.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub acl: Vec<AclEntry>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub bans: Vec<BanEntry>,
    /// The users of the dashboard.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub accounts: Vec<AccountEntry>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub api_keys: Vec<ApiKeyEntry>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub resources: Vec<ResourceEntry>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rules: Vec<RuleEntry>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub queues: Vec<QueueEntry>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub streams: Vec<StreamEntry>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub schemas: Vec<SchemaEntry>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TenantEntry {
    pub name: String,
    #[serde(default, skip_serializing_if = "is_default")]
    pub description: String,
    #[serde(default, skip_serializing_if = "is_default")]
    pub state: TenantAdmission,
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    #[schemars(with = "TenantLimits")]
    pub limits: Map<String, Value>,
}

#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum TenantAdmission {
    #[default]
    Active,
    Suspended,
}

#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct UserEntry {
    #[serde(skip_serializing_if = "is_default")]
    pub username: Option<String>,
    /// In place of `username`, for the password of a client id.
    #[serde(skip_serializing_if = "is_default")]
    pub clientid: Option<String>,
    /// The `user_group` of a zone, or the group of a source of authentication.
    #[serde(skip_serializing_if = "is_default")]
    pub group: String,
    #[serde(skip_serializing_if = "is_default")]
    pub tenant: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    #[schemars(extend("writeOnly" = true))]
    pub password: Option<String>,
    /// A hash of argon2id or bcrypt, or the base64 of an export.
    #[serde(skip_serializing_if = "is_default")]
    #[schemars(extend("writeOnly" = true))]
    pub password_hash: Option<String>,
    /// The password comes from a random generator. With at least 32 bytes it then gets no slow hash.
    #[serde(skip_serializing_if = "is_default")]
    pub password_is_random: bool,
    /// After a change of the password, the old one counts too for this time, such as `7d`.
    #[serde(skip_serializing_if = "is_default")]
    pub keep_old: Option<String>,
    /// The user may also log in by SCRAM.
    #[serde(skip_serializing_if = "is_default")]
    pub scram: bool,
    /// The ACL does not apply to the user.
    #[serde(skip_serializing_if = "is_default")]
    pub is_superuser: bool,
    /// The clients may use the topics of all tenants.
    #[serde(skip_serializing_if = "is_default")]
    pub is_platform: bool,
    /// The only client id with which the user may log in.
    #[serde(skip_serializing_if = "is_default")]
    pub bound_clientid: Option<String>,
}

/// Without `username` and `clientid` it is a rule for everybody.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AclEntry {
    #[serde(default, skip_serializing_if = "is_default")]
    pub username: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub clientid: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub tenant: Option<String>,
    pub topic: String,
    pub action: Action,
    pub access: AclVerdict,
    /// The rule holds only for these levels.
    #[serde(default, skip_serializing_if = "is_default")]
    pub qos: BTreeSet<u8>,
    /// The rule holds only for messages with this retain flag.
    #[serde(default, skip_serializing_if = "is_default")]
    pub retain: Option<bool>,
}

#[derive(PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum AclVerdict {
    Allow,
    Deny,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BanEntry {
    #[serde(rename = "as")]
    #[schemars(extend("enum" = ["clientid", "username", "peerhost", "peerhost_net", "clientid_re", "username_re", "certificate"]))]
    pub kind: String,
    pub who: String,
    #[serde(default, skip_serializing_if = "is_default")]
    pub tenant: Option<String>,
    /// Seconds since 1970, or a time such as 2030-01-31T12:00:00Z. Without it the ban is permanent.
    #[serde(default, skip_serializing_if = "is_default")]
    pub until: Option<u64>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub by: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub reason: String,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AccountEntry {
    pub username: String,
    pub role: Role,
    #[serde(default, skip_serializing_if = "is_default")]
    pub tenant: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(extend("writeOnly" = true))]
    pub password: Option<String>,
    /// A remark.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tags: String,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ApiKeyEntry {
    pub app_id: String,
    pub role: Role,
    #[serde(default, skip_serializing_if = "is_default")]
    pub tenant: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(extend("writeOnly" = true))]
    pub secret: Option<String>,
    /// The default is `app_id`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub name: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub desc: String,
    /// False locks the key.
    #[serde(default, skip_serializing_if = "is_default")]
    pub status: Option<bool>,
    /// Seconds since 1970, or a time such as 2030-01-31T12:00:00Z.
    #[serde(default, skip_serializing_if = "is_default")]
    pub expired: Option<u64>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ResourceEntry {
    pub id: String,
    #[serde(rename = "type")]
    pub type_name: String,
    #[serde(default, skip_serializing_if = "is_default")]
    pub description: String,
    #[serde(default, skip_serializing_if = "is_default")]
    pub enabled: Option<bool>,
    /// `NAME_env` and `NAME_file` give the parameter or header NAME.
    #[serde(default)]
    pub config: Map<String, Value>,
    /// The parameters and headers that a dump masks, beside passwords and keys. `NAME_env` and `NAME_file` add to them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub concealed: BTreeSet<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RuleEntry {
    pub id: String,
    #[serde(default, skip_serializing_if = "is_default")]
    pub description: String,
    #[serde(default, skip_serializing_if = "is_default")]
    pub enabled: Option<bool>,
    /// The default is the setting `rule_engine.dialect`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub dialect: Option<DialectName>,
    pub rawsql: String,
    #[serde(default, skip_serializing_if = "is_default")]
    pub on_action_failed: OnActionFailed,
    pub actions: Vec<ActionEntry>,
    /// The parameters and headers that a dump masks, beside passwords and keys. `NAME_env` and `NAME_file` add to them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub concealed: BTreeSet<String>,
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum DialectName {
    Classic,
    Extended,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ActionEntry {
    /// The name of the action's buffer. Without it the action keeps the buffer of the most similar one.
    #[serde(default, skip_serializing_if = "is_default")]
    pub id: String,
    /// The type of the action.
    pub name: String,
    /// `NAME_env` and `NAME_file` give the parameter or header NAME.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    pub params: Map<String, Value>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fallbacks: Vec<ActionEntry>,
}
