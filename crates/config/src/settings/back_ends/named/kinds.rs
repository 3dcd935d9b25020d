//! The settings of each type of named source.

use std::path::PathBuf;
use std::time::Duration;

use super::fields::SourceType;
use crate::password_scheme::{DigestAlgorithm, HashScheme, SaltPosition, UserHash};
use crate::reader::{
    Reader, Setting, choice_converter, flag, http_url, nonempty_secret, number, optional, path, positive_number,
    secret, string,
};
use crate::settings::back_ends::mongo::MongoServers;
use crate::settings::back_ends::redis::RedisServers;
use crate::settings::back_ends::server::{BackEndTls, ServerAddress, addresses, time_limit};
use crate::table::{Row, settings};
use crate::value::Secret;

const USUAL_HASH: HashScheme = HashScheme::Digest(DigestAlgorithm::Sha256, SaltPosition::Before);

/// The settings of one named source.
#[derive(Debug, Clone)]
pub enum SourceSettings {
    BuiltIn(BuiltInSource),
    File(FileSource),
    Http(Box<HttpSource>),
    Jwt(Box<JwtSource>),
    Ldap(Box<LdapSource>),
    Mongo(Box<MongoSource>),
    Mysql(Box<SqlSource>),
    Pgsql(Box<SqlSource>),
    Redis(Box<RedisSource>),
}

impl SourceSettings {
    pub(super) fn read(reader: &Reader, kind: SourceType) -> SourceSettings {
        match kind {
            SourceType::BuiltIn => SourceSettings::BuiltIn(BuiltInSource::read(reader)),
            SourceType::File => SourceSettings::File(FileSource::read(reader)),
            SourceType::Http => SourceSettings::Http(HttpSource::read(reader).into()),
            SourceType::Jwt => SourceSettings::Jwt(JwtSource::read(reader).into()),
            SourceType::Ldap => SourceSettings::Ldap(LdapSource::read(reader).into()),
            SourceType::Scram => SourceSettings::BuiltIn(BuiltInSource {
                scram: Some(ScramSource::read(reader)),
                ..BuiltInSource::read(reader)
            }),
            SourceType::Mongo => SourceSettings::Mongo(MongoSource::read(reader).into()),
            SourceType::Mysql => SourceSettings::Mysql(SqlSource::read(reader, 3306).into()),
            SourceType::Pgsql => SourceSettings::Pgsql(SqlSource::read(reader, 5432).into()),
            SourceType::Redis => SourceSettings::Redis(RedisSource::read(reader).into()),
        }
    }
}

pub(super) fn rows() -> Vec<Row> {
    let local = [BuiltInSource::rows(), ScramSource::rows(), FileSource::rows()];
    let remote = [HttpSource::rows(), JwtSource::rows(), SourceDatabase::rows(), SqlSource::rows(), LdapSource::rows()];
    let others = [RedisSource::rows(), MongoSource::rows(), SourceConnection::rows(), SourceHeaders::rows()];
    [local.concat(), remote.concat(), others.concat()].concat()
}

settings! {
    /// The built-in users, or the built-in ACL rules.
    #[derive(Debug, Clone)]
    pub struct BuiltInSource(reader) @ AtOnce {
        /// The name by which a built-in user is found.
        is_by_client_id: bool = |it| it.has_value("clientid"), ["auth.source.$name.user_id": OneOf["username", "clientid"] = "username"];
        /// Group of built-in users that this source knows. Without a line: the default group.
        group: String = string, ["auth.source.$name.group": Text];
        /// Hash of new passwords, and of the hashes in an import: `argon2id`, or a form as in `password_hash`.
        new_passwords: UserHash = |it| it.parse(UserHash::parse).unwrap_or(UserHash::Argon2id),
            ["auth.source.$name.new_passwords": Text = "argon2id"];
        /// CSV or JSON file with users that the node creates unless they exist.
        bootstrap_file: Option<PathBuf> = optional(path), ["auth.source.$name.bootstrap_file": File];
        /// Whether this file has passwords (`plain`), or hashes and salts (`hash`). With `auto` its columns tell.
        bootstrap_has_hashes: Option<bool> = choice_converter([None, Some(false), Some(true)]),
            ["auth.source.$name.bootstrap_type": OneOf["auto", "plain", "hash"] = "auto"];
        /// Maximum number of rules in one list of built-in ACL rules.
        max_rules: usize = positive_number, ["acl.source.$name.max_rules": Integer = "100"];
        /// `Some` for the type `scram`, whose users log in only by that exchange.
        scram: Option<ScramSource> = None;
    }

    /// The SCRAM exchange of a group of built-in users.
    #[derive(Debug, Clone, Copy)]
    pub struct ScramSource(reader) @ AtOnce {
        /// Hash function: clients name the method `SCRAM-SHA-256` or `SCRAM-SHA-512`.
        is_sha512: bool = |it| it.has_value("sha512"), ["auth.source.$name.algorithm": OneOf["sha256", "sha512"] = "sha256"];
        /// Number of iterations for new passwords. A client computes them at each login.
        rounds: u32 = |it| number::<u32>(it).max(1), ["auth.source.$name.iteration_count": Integer = "4096"];
    }

    /// ACL rules in the syntax of `acl.conf`.
    #[derive(Debug, Clone)]
    pub struct FileSource(reader) @ AtOnce {
        /// File with ACL rules. Their topics may have placeholders such as `${clientid}`.
        file: Option<PathBuf> = optional(path), ["acl.source.$name.file": File];
        /// Rules in one line, for a source without a file.
        rules: Option<String> = optional(string), ["acl.source.$name.rules": Text];
    }

    /// A web service.
    #[derive(Debug, Clone)]
    pub struct HttpSource(reader) @ AtOnce {
        /// URL of the web service. Its path and query may have placeholders such as `${username}`.
        url: Secret = |it| Secret::new(http_url(it)), ["{auth,acl}.source.$name.url": Text];
        /// `post` sends `body` as JSON, or as a form if the header `content-type` says so. `get` adds it to the query.
        is_post: bool = |it| !it.has_value("get"), ["{auth,acl}.source.$name.method": OneOf["post", "get"] = "post"];
        headers: Option<Secret> = SourceHeaders::read(reader).json;
        /// JSON object with the parameters of the request, such as `{"user":"${username}"}`.
        body: Option<Secret> = nonempty_secret, ["{auth,acl}.source.$name.body": Text];
        connection: SourceConnection = SourceConnection::read(reader);
    }

    /// The headers of a web service or of a key set.
    pub struct SourceHeaders(reader) @ AtOnce {
        /// JSON object with the headers of the request.
        json: Option<Secret> = nonempty_secret, ["{auth,acl}.source.$name.headers": Text];
    }

    /// Signed tokens.
    #[derive(Debug, Clone)]
    pub struct JwtSource(reader) @ AtOnce {
        /// Field of the CONNECT packet with the token.
        from_username: bool = |it| it.has_value("username"), ["auth.source.$name.from": OneOf["password", "username"] = "password"];
        /// Secret of tokens that are signed with HS256, HS384 or HS512.
        secret: Option<Secret> = nonempty_secret, ["auth.source.$name.secret": Text];
        /// `true`: the secret is written in base64.
        is_base64: bool = flag, ["auth.source.$name.base64": Boolean = "false"];
        /// File with the public key of tokens that are signed with RSA, ECDSA or EdDSA, in PEM format.
        pubkey: Option<PathBuf> = optional(path), ["auth.source.$name.pubkey": File];
        /// The public key itself, in PEM format with blanks in place of line ends.
        public_key: Option<String> = optional(string), ["auth.source.$name.public_key": Text];
        /// URL of a key set (JWKS).
        jwks_url: Option<Secret> = optional(|it| Secret::new(http_url(it))), ["auth.source.$name.jwks_url": Text];
        headers: Option<Secret> = SourceHeaders::read(reader).json;
        /// Time after which the node fetches the key set again.
        refresh_interval: Duration = time_limit, ["auth.source.$name.refresh_interval": Duration = "5m"];
        /// JSON object with the claims that a token must have, such as `{"sub":"${clientid}"}`.
        claims: Option<String> = optional(string), ["auth.source.$name.claims": Text];
        /// Claim with the ACL of the client.
        acl_claim_name: String = string, ["auth.source.$name.acl_claim_name": Text = "acl"];
        /// Disconnects a client when its token expires.
        disconnects: bool = flag, ["auth.source.$name.disconnect_after_expire": Boolean = "true"];
        connection: SourceConnection = SourceConnection::read(reader);
    }

    /// The server and the account of a database.
    #[derive(Debug, Clone)]
    pub struct SourceDatabase(reader, default_port: u16) @ AtOnce {
        /// Address of the server, or several, separated by commas.
        addresses: Vec<ServerAddress> = |it| it.text().map(|_| addresses(it, default_port)).unwrap_or_default(),
            ["{auth,acl}.source.$name.server": Text];
        /// Name of the database. For Redis, its number.
        name: String = string, ["{auth,acl}.source.$name.database": Text];
        /// Account of the node in the database.
        username: Option<String> = optional(string), ["{auth,acl}.source.$name.username": Text];
        /// Password of this account.
        password: Option<Secret> = nonempty_secret, ["{auth,acl}.source.$name.password": Text];
        /// `true`: the connections to the database use TLS.
        has_tls: bool = flag, ["{auth,acl}.source.$name.ssl": Boolean = "false"];
        /// Arrangement of the servers: `single`, `sentinel` or `cluster` for Redis; `single`, `rs` or `sharded` for MongoDB.
        topology: String = string, ["{auth,acl}.source.$name.topology": OneOf["single", "sentinel", "cluster", "rs", "sharded"] = "single"];
        /// Form of the stored hashes: `plain`, `md5`, `sha`, `sha256`, `sha512` or `bcrypt`, with a salt as in `salt,sha256` or
        /// `sha256,salt`, or `pbkdf2,MAC,ROUNDS,BYTES`. A missing salt counts as empty.
        password_hash: HashScheme = |it| it.parse(HashScheme::parse).unwrap_or(USUAL_HASH),
            ["auth.source.$name.password_hash": Text = "salt,sha256"];
        connection: SourceConnection = SourceConnection::read(reader);
    }

    /// An LDAP directory.
    #[derive(Debug, Clone)]
    pub struct LdapSource(reader) @ AtOnce {
        database: SourceDatabase = SourceDatabase::read(reader, 389);
        /// Entry at which the search for a client begins, such as `uid=${username},ou=device,dc=example`.
        base_dn: String = string, ["{auth,acl}.source.$name.base_dn": Text];
        /// LDAP filter that selects one entry. It may have placeholders.
        filter: String = string, ["{auth,acl}.source.$name.search_filter": Text = "(objectClass=mqttUser)"];
        /// `true`: the directory checks the password, by a bind as the client. `false`: the node compares it with the hash in the entry.
        bind_as_user: bool = flag, ["auth.source.$name.bind_as_user": Boolean = "false"];
        /// Password of that bind, with placeholders. Without a line: `${password}`.
        bind_password: Option<Secret> = nonempty_secret, ["auth.source.$name.bind_password": Text];
        /// Attribute with the password hash.
        hash_attribute: String = string, ["auth.source.$name.hash_attribute": Text = "userPassword"];
        /// Attribute that is `TRUE` for a superuser.
        superuser_attribute: Option<String> = optional(string), ["auth.source.$name.superuser_attribute": Text];
        /// Attribute with the topic filters to which the client may publish.
        publish_attribute: String = string, ["acl.source.$name.publish_attribute": Text = "mqttPublishTopic"];
        /// Attribute with the topic filters to which the client may subscribe.
        subscribe_attribute: String = string, ["acl.source.$name.subscribe_attribute": Text = "mqttSubscriptionTopic"];
        /// Attribute with the topic filters for both actions.
        all_attribute: String = string, ["acl.source.$name.all_attribute": Text = "mqttPubSubTopic"];
        /// Attribute with ACL rules in JSON. They count if none of these filters matches.
        rule_attribute: String = string, ["acl.source.$name.rule_attribute": Text = "mqttAclRule"];
    }

    /// MySQL or PostgreSQL.
    #[derive(Debug, Clone)]
    pub struct SqlSource(reader, default_port: u16) @ AtOnce {
        database: SourceDatabase = SourceDatabase::read(reader, default_port);
        /// Query for the columns `password_hash`, and perhaps `salt` and `is_superuser`. The first row counts. Placeholders such as
        /// `${username}` become parameters.
        query: String = string, [
            "auth.source.$name.query": Text;
            /// Query for the columns `permission`, `action`, `topic`, and perhaps `qos` and `retain`. The first row that fits decides.
            /// Placeholders such as `${username}` become parameters.
            "acl.source.$name.query": Text
        ];
    }

    #[derive(Debug, Clone)]
    pub struct RedisSource(reader) @ AtOnce {
        database: SourceDatabase = SourceDatabase::read(reader, 6379);
        /// With `topology = sentinel`: the sentinels' name of the master.
        servers: RedisServers = |it| redis_servers(it, &database), ["{auth,acl}.source.$name.sentinel": Text];
        /// `HMGET KEY FIELD…` or `HGET KEY FIELD`, with the fields `password_hash`, and perhaps `salt` and `is_superuser`.
        command: String = string, [
            "auth.source.$name.command": Text;
            /// `HGETALL KEY`, whose answer has topic filters, each with an action or with JSON. Such rules can only allow.
            "acl.source.$name.command": Text
        ];
    }

    #[derive(Debug, Clone)]
    pub struct MongoSource(reader) @ AtOnce {
        database: SourceDatabase = SourceDatabase::read(reader, 27017);
        /// `true`: `server` is the name of a cluster, whose SRV records name the servers.
        servers: MongoServers = |it| mongo_servers(it, &database), ["{auth,acl}.source.$name.srv_record": Boolean = "false"];
        /// Name of the replica set.
        replica_set: Option<String> = optional(string), ["{auth,acl}.source.$name.replica_set": Text];
        /// Database with the node's account. Without a line: `admin`.
        auth_source: Option<String> = optional(string), ["{auth,acl}.source.$name.auth_source": Text];
        /// `true`: secondary servers of a replica set are asked first.
        prefers_secondary: bool = flag, ["{auth,acl}.source.$name.prefer_secondary": Boolean = "false"];
        /// Collection with the documents.
        collection: String = string, ["{auth,acl}.source.$name.collection": Text];
        /// JSON object that selects the documents of a client, such as `{"username":"${username}"}`.
        filter: Secret = secret, ["{auth,acl}.source.$name.filter": Text];
        /// Field with the password hash.
        password_field: String = string, ["auth.source.$name.password_field": Text = "password_hash"];
        /// Field with the salt.
        salt_field: String = string, ["auth.source.$name.salt_field": Text = "salt"];
        /// Field that is true for a superuser.
        superuser_field: String = string, ["auth.source.$name.superuser_field": Text = "is_superuser"];
        /// Maximum number of documents that count as rules.
        limit: u16 = number, ["acl.source.$name.limit": Integer = "1000"];
        /// Number of documents that are left out at the beginning.
        skip: u16 = number, ["acl.source.$name.skip": Integer = "0"];
    }

    /// The limits and the TLS of the connections to a server.
    #[derive(Debug, Clone)]
    pub struct SourceConnection(reader) @ AtOnce {
        /// Most connections to the server.
        pool_size: usize = positive_number, ["{auth,acl}.source.$name.pool_size": Integer = "8"];
        /// Time limit for an answer.
        timeout: Duration = time_limit, ["{auth,acl}.source.$name.timeout": Duration = "5s"];
        /// Time limit for a new connection.
        connect_timeout: Duration = time_limit, ["{auth,acl}.source.$name.connect_timeout": Duration = "5s"];
        tls: BackEndTls = |it| BackEndTls::read(it.each_ref()), {
            /// Certificates of the authorities that may vouch for the server. Without any, those of the system count.
            "{auth,acl}.source.$name.ssl.cacertfile": File;
            /// Certificate of the node, if the server wants one.
            "{auth,acl}.source.$name.ssl.certfile": File;
            /// Private key of this certificate.
            "{auth,acl}.source.$name.ssl.keyfile": File;
            /// `false`: the certificate of the server is not checked, and anybody between the node and the server can pass for it.
            "{auth,acl}.source.$name.ssl.verify": Boolean = "true";
            /// Name that the certificate must have, if it is not that of the server's address. `disable`: any name.
            "{auth,acl}.source.$name.ssl.server_name_indication": Text;
        };
    }
}

fn redis_servers(master: &Setting, database: &SourceDatabase) -> RedisServers {
    match database.topology.as_str() {
        "sentinel" => {
            master.require(master.written.is_some(), "must be the sentinels' name of the master");
            RedisServers::Sentinel(string(master))
        }
        "cluster" => RedisServers::Cluster,
        _ => RedisServers::Single,
    }
}

fn mongo_servers(srv_record: &Setting, database: &SourceDatabase) -> MongoServers {
    match database.addresses.as_slice() {
        [name, ..] if flag(srv_record) => MongoServers::SrvRecord(name.host.clone()),
        [only] if database.topology == "single" => MongoServers::Single(only.clone()),
        all => MongoServers::Several(all.to_vec()),
    }
}
