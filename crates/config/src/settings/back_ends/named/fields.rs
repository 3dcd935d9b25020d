//! The types of named sources, and the settings that each of them has.

/// The question that a source answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum SourcePurpose {
    Login,
    Acl,
}

impl SourcePurpose {
    /// Returns the first word of the keys.
    pub fn word(self) -> &'static str {
        match self {
            SourcePurpose::Login => "auth",
            SourcePurpose::Acl => "acl",
        }
    }

    /// Returns the start of the keys of the source with this name.
    pub fn key_of(self, name: &str) -> String {
        format!("{}.source.{name}", self.word())
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SourceType {
    BuiltIn,
    File,
    Http,
    Jwt,
    Ldap,
    Mongo,
    Mysql,
    Pgsql,
    Redis,
    Scram,
}

/// One setting of a source, as a form shows it.
#[derive(Debug, Clone)]
pub struct SourceField {
    pub name: &'static str,
    /// `text`, `json`, `path`, `boolean`, `integer`, `duration` or `choice`.
    pub kind: &'static str,
    pub choices: &'static [&'static str],
    pub default: Option<&'static str>,
    pub description: &'static str,
    pub is_required: bool,
    pub is_secret: bool,
}

/// The settings whose value is a JSON object.
pub const JSON_FIELDS: [&str; 4] = ["headers", "body", "filter", "claims"];

const TLS: &str = "ssl.verify ssl.server_name_indication ssl.cacertfile ssl.certfile ssl.keyfile";

impl SourceType {
    pub const ALL: [SourceType; 10] = [
        Self::BuiltIn,
        Self::File,
        Self::Http,
        Self::Jwt,
        Self::Ldap,
        Self::Mongo,
        Self::Mysql,
        Self::Pgsql,
        Self::Redis,
        Self::Scram,
    ];

    /// Returns the value of the setting `type`.
    pub fn word(self) -> &'static str {
        ["built_in", "file", "http", "jwt", "ldap", "mongo", "mysql", "pgsql", "redis", "scram"][self as usize]
    }

    pub fn parse(word: &str) -> Option<SourceType> {
        SourceType::ALL.into_iter().find(|kind| kind.word() == word)
    }

    pub fn serves(self, purpose: SourcePurpose) -> bool {
        !matches!((self, purpose), (Self::File, SourcePurpose::Login) | (Self::Jwt | Self::Scram, SourcePurpose::Acl))
    }

    /// Returns the names of the type's settings, each with whether it must be set.
    pub fn field_names(self, purpose: SourcePurpose) -> impl Iterator<Item = (&'static str, bool)> {
        // The columns are for both purposes, for authentication and for the ACL. `!` marks a required setting.
        let [both, login, acl] = match self {
            Self::BuiltIn => ["", "user_id group new_passwords bootstrap_file bootstrap_type", "max_rules"],
            Self::File => ["file rules", "", ""],
            Self::Http => ["url! method headers body pool_size timeout connect_timeout", "", ""],
            Self::Jwt => {
                let all = "from secret base64 pubkey public_key jwks_url headers refresh_interval claims acl_claim_name \
                           disconnect_after_expire";
                [all, "", ""]
            }
            Self::Ldap => [
                "server! username password base_dn! search_filter timeout connect_timeout ssl",
                "bind_as_user bind_password hash_attribute superuser_attribute pool_size",
                "publish_attribute subscribe_attribute all_attribute rule_attribute",
            ],
            Self::Scram => ["", "group algorithm iteration_count", ""],
            Self::Mongo => [
                "server! database! username password collection! filter topology replica_set srv_record auth_source \
                 prefer_secondary pool_size timeout ssl",
                "password_hash password_field salt_field superuser_field",
                "limit skip",
            ],
            Self::Mysql | Self::Pgsql => [
                "server! database! username password query! pool_size timeout connect_timeout ssl",
                "password_hash",
                "",
            ],
            Self::Redis => [
                "server! database username password command! topology sentinel timeout connect_timeout ssl",
                "password_hash",
                "",
            ],
        };
        let own = if purpose == SourcePurpose::Login { [login, "listener"] } else { [acl, ""] };
        let tls = if matches!(self, Self::BuiltIn | Self::File | Self::Scram) { "" } else { TLS };
        let words = ["type! enable position", both, own[0], tls, own[1]].into_iter().flat_map(str::split_whitespace);
        words.map(|word| (word.trim_end_matches('!'), word.ends_with('!')))
    }
}
