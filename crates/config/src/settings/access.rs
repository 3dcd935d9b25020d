//! The ACL file and its cache, flapping clients, and the built-in users of `etc/plugins/emqx_auth_mnesia.conf`.

use std::path::PathBuf;
use std::time::Duration;

use crate::reader::{
    Reader, Setting, choice_converter, duration, flag, list, nonempty_secret, number, optional, path, positive_number,
    string,
};
use crate::table::{NO_ERLANG, Row, rows, settings};
use crate::template::is_attribute_name;
use crate::value::{self, Secret};
use crate::values::Values;

settings! {
    /// Settings of authentication and ACL that count for the whole node.
    #[derive(Debug, Clone)]
    pub struct Access(reader) @ AtOnce {
        /// File of access rules. Without this line and this file, the rules of the shipped file count.
        acl_file: PathBuf = path, ["acl_file": Text = "etc/acl.conf"];
        /// Gateways that ask the named sources of authentication for `mqtt`, unless they have their own: `stomp`, `mqttsn`, `coap`,
        /// `lwm2m`. With `EMQX_COMPAT=5` these are the gateways that the configuration does not name.
        auth_gateways: Vec<String> = read_gateway_names, ["auth_gateways": Text = "none" @ NewConnections];
        /// Cache of decisions; `None`: off.
        acl_cache: Option<AclCacheRules> = read_acl_cache, {
            /// Caches the decisions of the access rules for each client.
            "enable_acl_cache": Flag = "on";
            /// Time after which a cached decision expires.
            "acl_cache_ttl": Duration = "1m";
            /// Maximum number of cached decisions for each client.
            "acl_cache_max_size": Integer = "32";
        };
        /// `COUNT, TIME, BAN TIME`: a client that connects COUNT times within TIME is banned for BAN TIME, if
        /// `enable_flapping_detect` is on in its zone.
        flapping: (u32, Duration, Duration) = flapping_policy, ["flapping_detect_policy": Text = "30,1m,5m"];
        /// Hash of the passwords that `emqx_ctl users import` takes from EMQ X 4.4. Set it as it was there before the import.
        password_hash: String = string, ["auth.mnesia.password_hash": OneOf["plain", "md5", "sha", "sha256", "sha512"] = "sha256"];
        /// Hash of the passwords of users and client ids that are set on this node. After a start a core verifies some 30 of `argon2id`
        /// in a second, and thousands of `sha256`. Choose that only for long, random passwords: others can be guessed from a stolen
        /// hash.
        new_passwords: String = string, ["auth.mnesia.new_passwords": OneOf["argon2id", "sha256"] = "argon2id"];
        /// CSV file with bans that the node creates when it starts, unless they exist.
        ban_bootstrap_file: Option<PathBuf> = optional(path), ["ban_bootstrap_file": File];
        /// Withholds the will and the queued and retained messages of a banned client, and asks ACL back ends again when a will is due.
        rechecks_publishers: bool = flag, ["recheck_publishers": Flag = "off"];
        /// A delayed message needs the right to its `$delayed/` topic too, and not only to its final topic.
        checks_delay_prefix: bool = flag, ["acl_check_delay_prefix": Flag = "on"];
        /// The client attribute that names the tenant of a client. It counts only if the client cannot choose its value.
        tenant_attribute: Option<String> = read_attribute_name, ["tenants.attribute": Text @ NewConnections];
        /// Refuses a login by a back end, a token or a certificate that names neither a tenant nor the platform, and lets a plain claim or
        /// field with the name of `tenants.attribute` name the tenant. `auto` does so if `tenants.attribute` is set.
        is_tenant_required: Option<bool> = choice_converter([None, Some(true), Some(false)]),
            ["tenants.required": OneOf["auto", "true", "false"] = "auto" @ NewConnections];
        /// Maximum number of tenants with their own label in the metrics of a node. Each has eight series.
        tenant_labels_max: usize = positive_number, ["tenants.max_metric_labels": Integer = "100" @ AtOnce];
        /// Users that the node creates.
        users: Vec<BuiltInUser> = read_built_in_users, {
            /// Client id of a built-in user. The node creates the user when it starts or has left a cluster, unless the client id has
            /// a password already.
            "auth.client.$id.clientid": Text;
            /// Password for this client id.
            "auth.client.$id.password": Text;
            /// Name of a built-in user. The node creates the user when it starts or has left a cluster, unless a user has this name
            /// already.
            "auth.user.$id.username": Text;
            /// Password of this user.
            "auth.user.$id.password": Text;
        };
    }
}

pub(crate) fn rows() -> Vec<Row> {
    [Access::rows(), IGNORED.to_vec()].concat()
}

impl Default for Access {
    /// Returns the shipped settings.
    fn default() -> Self {
        Self::read(&Reader::from_values(Values::shipped()))
    }
}

/// Limits of a client's ACL cache.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AclCacheRules {
    /// Maximum number of decisions.
    pub entries_max: usize,
    /// Lifetime of a decision.
    pub ttl: Duration,
}

/// A user from the configuration.
#[derive(Debug, Clone)]
pub struct BuiltInUser {
    /// True if `name` is a client id, false if it is a user name.
    pub is_client: bool,
    pub name: String,
    pub password: Secret,
}

fn read_acl_cache([on, ttl, entries]: &[Setting; 3]) -> Option<AclCacheRules> {
    flag(on).then_some(AclCacheRules { entries_max: number(entries), ttl: duration(ttl) })
}

fn read_gateway_names(setting: &Setting) -> Vec<String> {
    let names: Vec<String> = list(setting).into_iter().filter(|name| name != "none").collect();
    let is_gateway = |name: &String| super::gateways::Kind::ALL.iter().any(|kind| kind.listener_prefix() == name);
    setting.require(names.iter().all(is_gateway), "the gateways are stomp, mqttsn, coap and lwm2m");
    names
}

fn read_attribute_name(setting: &Setting) -> Option<String> {
    let name = optional(string)(setting).filter(|name| !name.is_empty());
    setting.require(name.as_deref().is_none_or(is_attribute_name), "must be a name of letters, digits, - and _");
    name
}

fn flapping_policy(setting: &Setting) -> (u32, Duration, Duration) {
    let parse = |words: &[String]| {
        let [count, window, ban] = words else { return None };
        Some((count.parse().ok()?, value::duration(window).ok()?, value::duration(ban).ok()?))
    };
    let policy = parse(&list(setting));
    setting.require(policy.is_some(), "must be COUNT, TIME, BAN TIME such as 30, 1m, 5m");
    policy.unwrap_or_default()
}

fn read_built_in_users([client_ids, of_clients, usernames, of_users]: &[Setting; 4]) -> Vec<BuiltInUser> {
    let mut users = Vec::new();
    for (names, passwords, is_client) in [(usernames, of_users, false), (client_ids, of_clients, true)] {
        for (id, name) in names.instances() {
            let password = passwords.instance(id);
            match (optional(string)(&name), nonempty_secret(&password)) {
                (Some(name), Some(password)) if !name.is_empty() => {
                    users.push(BuiltInUser { is_client, name, password })
                }
                (None, _) => password.report_invalid(&format!("must come with {}", name.key)),
                (Some(_), _) => name.report_invalid(&format!("must come with a {} that is not empty", password.key)),
            }
        }
    }
    users
}

/// Settings of EMQ X 4.4 without an effect.
const IGNORED: &[Row] = rows! {
    "alias_enrichment_module": Atom => NoEffect(NO_ERLANG);
    "special_auth_module": Atom => NoEffect(NO_ERLANG);
};
