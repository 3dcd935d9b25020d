//! The configuration of a node: `etc/emqx.conf`, `etc/plugins/*.conf`, the values of the cluster and `EMQX_…` variables.
//!
//! Each setting is declared once, as a row in `settings/TOPIC.rs`. [`load`] checks everything and returns either the typed [`Settings`] or all
//! problems. The crate only reads the configuration; the other crates act on it.
#![forbid(unsafe_code)]

pub mod cluster_values;
mod default_sets;
mod difference;
mod emqx5;
mod environment;
pub mod erlang_term;
pub mod expression;
mod front_end;
mod groups;
pub mod human;
mod layers;
mod lines;
mod listing;
mod load;
mod overrides;
mod own_form;
mod password_scheme;
mod pattern;
pub mod percent;
mod problem;
mod reader;
#[cfg(test)]
mod reference;
pub mod secrets;
mod settings;
pub mod shipped;
pub mod ssl_dist;
mod suggest;
mod switches;
mod table;
pub mod template;
pub mod text_file;
pub mod value;
mod values;
mod warnings;

pub use cluster_values::ClusterValues;
pub use difference::{ChangeEffect, Difference, InactiveValue};
pub use emqx5::emqx4_key_for;
pub use environment::{EPMD_PORT, Environment};
pub use front_end::{FrontEnd, Translated, TranslatedValue};
pub use groups::{has_effect, is_setting, when_change_applies};
pub use layers::Layers;
pub use listing::{EditedSetting, ListedSetting};
pub use load::{ReloadSection, load, locate_node, reload};
pub use own_form::{changes_to_shipped_file, file_of_setting};
pub use password_scheme::{DigestAlgorithm, HashScheme, Mac, SaltPosition, UserHash};
pub use pattern::Pattern;
pub use problem::{Origin, Problem, Problems};
pub use settings::Settings;
pub use settings::access::{Access, AclCacheRules, BuiltInUser};
pub use settings::alarms::{AlarmActions, Alarms, HostAlarms};
pub use settings::back_ends::http::{HttpBackEnd, HttpRequest};
pub use settings::back_ends::jwt::JwtBackEnd;
pub use settings::back_ends::ldap::{LdapBackEnd, LdapFilter};
pub use settings::back_ends::mongo::{MongoBackEnd, MongoQuery, MongoSelector, MongoServers};
pub use settings::back_ends::named::NamedSource;
pub use settings::back_ends::named::fields::{JSON_FIELDS, SourceField, SourcePurpose, SourceType};
pub use settings::back_ends::named::kinds::{
    BuiltInSource, FileSource, HttpSource, JwtSource, LdapSource, MongoSource, RedisSource, ScramSource,
    SourceConnection, SourceDatabase, SourceSettings, SqlSource,
};
pub use settings::back_ends::redis::{RedisBackEnd, RedisCommands, RedisServers};
pub use settings::back_ends::server::{BackEndTls, ServerAddress};
pub use settings::back_ends::sql::SqlBackEnd;
pub use settings::back_ends::table::{BACK_ENDS, BackEndSettings};
pub use settings::back_ends::{BackEndSource, BackEnds, UnchangedDefaultSetting};
pub use settings::bridge::{Bridge, BridgeTopic, TlsOptions};
pub use settings::broker::{Broker, SessionOwner, SharedStrategy, Sites};
pub use settings::cluster::{
    AddressType, ClientTls, Cluster, Discovery, DnsDiscovery, DnsRecords, EtcdDiscovery, EtcdVersion, K8sDiscovery,
    McastDiscovery, ProtoDist, StaticDiscovery,
};
pub use settings::deflate::{Deflate, DeflateStrategy, DeflateWindow};
pub use settings::exhook::{ExHook, HookServer, SocketOptions};
pub use settings::gateways;
pub use settings::listener::{AccessRule, Listener, OriginCheck, Protocol, WebSocket};
pub use settings::log::{Audit, Level, Log, LogTo};
pub use settings::management::{HttpListener, HttpTls, InitialAccount, Management};
pub use settings::modules::{EXPROTO_REFUSAL, Modules, SlowSubscriptions};
pub use settings::monitoring::{OpenTelemetry, PushGateway};
pub use settings::node::{BackupTarget, Backups, MemoryLimit, Node, Retention, port_offset, validate_node_name};
pub use settings::proxies::TrustedProxies;
pub use settings::retainer::Retainer;
pub use settings::rewriting::{Rewriting, ServerSubscription};
pub use settings::rule_engine::RuleEngine;
pub use settings::single_sign_on::SingleSignOn;
pub use settings::sources::HOOK_SOURCE;
pub use settings::tls::{
    CertPart, ListenerTls, OcspStaplingSettings, Psk, RevocationLists, RevocationPace, are_shipped_ciphers,
};
pub use settings::web_hook::{PayloadEncoding, WebHook};
pub use settings::zone::{
    AUTO_BYTES, AnonymousPolicy, DefaultPriority, DenyAction, FixedSettingReasons, OverflowPolicy, PlaceholderRules,
    QueueLimit, ReadCheck, SessionDurability, Verdict, Zone, Zones, queue_room,
};
pub use shipped::SHIPPED_COOKIE;
pub use suggest::nearest_word;
pub use switches::{EnabledList, EnabledListFile, EnabledState};
pub use table::{Applies, Effect};
pub use value::{ListenAddress, Rate, Secret};
pub use values::Values;

#[cfg(test)]
mod tests;
