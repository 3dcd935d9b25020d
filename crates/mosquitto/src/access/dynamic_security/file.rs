//! The JSON of `dynamic-security.json`. An unknown field is an error, as it might restrict a client.

use serde::Deserialize;
use serde::de::IgnoredAny;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct File {
    #[serde(default)]
    pub clients: Vec<Client>,
    #[serde(default)]
    pub groups: Vec<Group>,
    #[serde(default)]
    pub roles: Vec<Role>,
    #[serde(default, rename = "defaultACLAccess")]
    pub defaults: Defaults,
    #[serde(rename = "anonymousGroup")]
    pub anonymous_group: Option<String>,
    #[serde(rename = "changeIndex")]
    change_index: Option<IgnoredAny>,
}

/// The verdicts for operations that no role decides about.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Defaults {
    #[serde(rename = "publishClientSend")]
    pub send: bool,
    #[serde(rename = "publishClientReceive")]
    pub receive: bool,
    pub subscribe: bool,
    pub unsubscribe: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Client {
    pub username: String,
    pub clientid: Option<String>,
    #[serde(default)]
    pub disabled: bool,
    /// Mosquitto 2.1 writes this field in place of the next three.
    pub encoded_password: Option<String>,
    pub password: Option<String>,
    pub salt: Option<String>,
    pub iterations: Option<u32>,
    #[serde(default)]
    pub roles: Vec<RoleUse>,
    /// Mosquitto reads memberships only from the groups.
    #[serde(rename = "groups")]
    _groups: Option<IgnoredAny>,
    #[serde(rename = "textname", alias = "textName")]
    _title: Option<IgnoredAny>,
    #[serde(rename = "textdescription", alias = "textDescription")]
    _description: Option<IgnoredAny>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Group {
    pub groupname: String,
    #[serde(default)]
    pub roles: Vec<RoleUse>,
    #[serde(default)]
    pub clients: Vec<Member>,
    #[serde(rename = "textname", alias = "textName")]
    _title: Option<IgnoredAny>,
    #[serde(rename = "textdescription", alias = "textDescription")]
    _description: Option<IgnoredAny>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Role {
    pub rolename: String,
    #[serde(default = "yes")]
    pub allowwildcardsubs: bool,
    #[serde(default)]
    pub acls: Vec<Entry>,
    #[serde(rename = "textname", alias = "textName")]
    _title: Option<IgnoredAny>,
    #[serde(rename = "textdescription", alias = "textDescription")]
    _description: Option<IgnoredAny>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Entry {
    pub acltype: String,
    pub topic: String,
    #[serde(default)]
    pub priority: i64,
    #[serde(default)]
    pub allow: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RoleUse {
    pub rolename: String,
    #[serde(default = "default_priority")]
    pub priority: i64,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Member {
    pub username: String,
    #[serde(default = "default_priority")]
    pub priority: i64,
}

impl File {
    /// # Errors
    /// The line and the cause. The cause has no value of the file, which might be a password.
    pub fn parse(text: &str) -> Result<File, (usize, String)> {
        serde_json::from_str(text).map_err(|error| {
            let text = error.to_string();
            let names_field =
                ["unknown field", "missing field", "duplicate field"].iter().any(|it| text.starts_with(it));
            let cause = match text.split(" at line ").next().and_then(|cause| cause.split(", expected").next()) {
                Some(cause) if names_field || !error.is_data() => cause,
                _ => "a value has the wrong type",
            };
            (error.line(), format!("this is no valid file of dynamic security: {cause} in column {}", error.column()))
        })
    }

    /// True if the file has a field that Mosquitto 2.0 does not write.
    pub fn is_of_2_1(&self) -> bool {
        self.change_index.is_some() || self.clients.iter().any(|client| client.encoded_password.is_some())
    }
}

fn yes() -> bool {
    true
}

fn default_priority() -> i64 {
    -1
}
