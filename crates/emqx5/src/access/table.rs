//! The keys of authenticators and ACL sources that have a setting of their own here. Both directions use these rows.

use config::{SourcePurpose, SourceType};

/// The form of a value in EMQX 5.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    Text,
    Word(&'static [&'static str]),
    Secret,
    Flag,
    Integer,
    Duration,
    Seconds,
    Object,
    Query,
    /// A text whose line ends mean nothing.
    Lines,
    Servers,
}

/// The key in EMQX 5, our setting, the form, and the default of EMQX 5 in our form. `!` stands for a required key.
pub(super) type Row = (&'static str, &'static str, Form, &'static str);

const POOL: Row = ("pool_size", "pool_size", Form::Integer, "8");
const USERNAME: Row = ("username", "username", Form::Text, "");
const PASSWORD: Row = ("password", "password", Form::Secret, "");
const DATABASE: Row = ("database", "database", Form::Text, "!");
const SERVER: Row = ("server|servers", "server", Form::Servers, "!");
const QUERY: Row = ("query", "query", Form::Query, "!");

const HTTP: &[Row] = &[
    ("method", "method", Form::Word(&["get", "post"]), "post"),
    ("url", "url", Form::Text, "!"),
    ("body", "body", Form::Object, ""),
    ("connect_timeout", "connect_timeout", Form::Duration, "15s"),
    POOL,
];
const JWT: &[Row] = &[
    ("from", "from", Form::Word(&["password", "username"]), "password"),
    ("acl_claim_name", "acl_claim_name", Form::Text, "acl"),
    ("disconnect_after_expire", "disconnect_after_expire", Form::Flag, "true"),
];
pub(super) const JWT_SECRET: &[Row] =
    &[("secret", "secret", Form::Secret, "!"), ("secret_base64_encoded", "base64", Form::Flag, "false")];
pub(super) const JWT_KEY_SET: &[Row] =
    &[("endpoint", "jwks_url", Form::Text, "!"), ("refresh_interval", "refresh_interval", Form::Seconds, "5m")];
const MYSQL: &[Row] = &[SERVER, DATABASE, ("username", "username", Form::Text, "root"), PASSWORD, POOL, QUERY];
const PGSQL: &[Row] = &[SERVER, DATABASE, ("username", "username", Form::Text, "!"), PASSWORD, POOL, QUERY];
const REDIS: &[Row] = &[
    ("redis_type", "topology", Form::Word(&["single", "sentinel", "cluster"]), "single"),
    SERVER,
    ("sentinel", "sentinel", Form::Text, ""),
    ("database", "database", Form::Integer, "0"),
    USERNAME,
    PASSWORD,
    ("cmd", "command", Form::Text, "!"),
];
const MONGO: &[Row] = &[
    ("mongo_type", "topology", Form::Word(&["single", "rs", "sharded"]), "single"),
    SERVER,
    ("replica_set_name", "replica_set", Form::Text, ""),
    ("srv_record", "srv_record", Form::Flag, "false"),
    DATABASE,
    USERNAME,
    PASSWORD,
    ("auth_source", "auth_source", Form::Text, ""),
    ("collection", "collection", Form::Text, "!"),
    ("filter|selector", "filter", Form::Object, ""),
    POOL,
];
const MONGO_LOGIN: &[Row] = &[
    ("password_hash_field", "password_field", Form::Text, "password_hash"),
    ("salt_field", "salt_field", Form::Text, "salt"),
    ("is_superuser_field", "superuser_field", Form::Text, "is_superuser"),
];
const MONGO_ACL: &[Row] = &[("limit", "limit", Form::Integer, "1000"), ("skip", "skip", Form::Integer, "0")];
const LDAP: &[Row] = &[
    SERVER,
    USERNAME,
    PASSWORD,
    ("base_dn", "base_dn", Form::Text, "!"),
    ("filter", "search_filter", Form::Lines, "(objectClass=mqttUser)"),
    ("query_timeout", "timeout", Form::Duration, "5s"),
    ("request_timeout", "connect_timeout", Form::Duration, "10s"),
];
const LDAP_ACL: &[Row] = &[
    ("publish_attribute", "publish_attribute", Form::Text, "mqttPublishTopic"),
    ("subscribe_attribute", "subscribe_attribute", Form::Text, "mqttSubscriptionTopic"),
    ("all_attribute", "all_attribute", Form::Text, "mqttPubSubTopic"),
    ("acl_rule_attribute", "rule_attribute", Form::Text, "mqttAclRule"),
];
pub(super) const LDAP_HASH: &[Row] = &[
    ("password_attribute", "hash_attribute", Form::Text, "userPassword"),
    ("is_superuser_attribute", "superuser_attribute", Form::Text, "isSuperuser"),
];
pub(super) const LDAP_BIND: &[Row] = &[
    ("bind_password", "bind_password", Form::Secret, ""),
    ("is_superuser_attribute", "superuser_attribute", Form::Text, ""),
];
/// The usual `bind_password`. It is not stored, so that it is not masked as a secret.
pub(super) const OWN_PASSWORD: &str = "${password}";
const SCRAM: &[Row] = &[
    ("algorithm", "algorithm", Form::Word(&["sha256", "sha512"]), "sha256"),
    ("iteration_count", "iteration_count", Form::Integer, "4096"),
];
const USERS: &[Row] = &[
    ("user_id_type", "user_id", Form::Word(&["username", "clientid"]), "username"),
    ("bootstrap_type", "bootstrap_type", Form::Word(&["plain", "hash"]), "plain"),
];

pub(super) fn rows(purpose: SourcePurpose, kind: SourceType) -> Vec<Row> {
    let is_login = purpose == SourcePurpose::Login;
    let [of_type, of_purpose]: [&[Row]; 2] = match kind {
        SourceType::BuiltIn if is_login => [USERS, &[]],
        SourceType::BuiltIn => [&[("max_rules", "max_rules", Form::Integer, "100")], &[]],
        SourceType::File => [&[], &[]],
        SourceType::Http if is_login => [HTTP, &[("request_timeout", "timeout", Form::Duration, "5s")]],
        SourceType::Http => [HTTP, &[("request_timeout", "timeout", Form::Duration, "30s")]],
        SourceType::Jwt => [JWT, &[]],
        SourceType::Ldap => [LDAP, if is_login { &[POOL] } else { LDAP_ACL }],
        SourceType::Scram => [SCRAM, &[]],
        SourceType::Mongo => [MONGO, if is_login { MONGO_LOGIN } else { MONGO_ACL }],
        SourceType::Mysql if is_login => [MYSQL, &[("query_timeout", "timeout", Form::Duration, "5s")]],
        SourceType::Mysql => [MYSQL, &[]],
        SourceType::Pgsql => [PGSQL, &[]],
        SourceType::Redis => [REDIS, &[]],
    };
    [&[("enable|enabled", "enable", Form::Flag, "true")][..], of_type, of_purpose].concat()
}

/// Returns the further keys that EMQX 5 has for a type, each of which only tunes its connections.
pub(super) fn tuning_keys(kind: SourceType) -> &'static str {
    match kind {
        SourceType::BuiltIn | SourceType::File | SourceType::Scram => "",
        SourceType::Http => "enable_pipelining max_retries retry_interval pool_type request max_inactive",
        SourceType::Jwt | SourceType::Ldap => "pool_size",
        SourceType::Mongo => "w_mode use_legacy_protocol topology",
        SourceType::Mysql | SourceType::Pgsql => "auto_reconnect prepare_statement disable_prepared_statements",
        SourceType::Redis => "auto_reconnect pool_size",
    }
}

/// Returns the `mechanism` of an authenticator.
pub(super) fn mechanism_word(kind: SourceType) -> &'static str {
    if matches!(kind, SourceType::Jwt | SourceType::Scram) { kind.word() } else { "password_based" }
}

/// Returns the `backend` of an authenticator, which is also the `type` of an ACL source.
pub(super) fn back_end_word(kind: SourceType) -> &'static str {
    match kind {
        SourceType::BuiltIn | SourceType::Scram => "built_in_database",
        SourceType::Mongo => "mongodb",
        SourceType::Pgsql => "postgresql",
        other => other.word(),
    }
}
