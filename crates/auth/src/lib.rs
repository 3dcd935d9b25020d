//! Authentication and authorization (ACL): which clients may connect, publish and subscribe.
//!
//! Bans, users and ACL entries are replicated to all nodes of the cluster. The rules of `acl_file` belong to this node alone.
#![forbid(unsafe_code)]

mod access_control;
mod accounts;
pub mod acl_file;
mod authentication;
mod authorization;
mod back_end;
mod closing;
mod explain;
pub mod expression;
mod hook;
mod lists;
mod login_key;
mod login_source;
mod membership;
mod method;
mod methods;
mod named;
pub mod passwords;
mod platform_denials;
mod policy;
mod proof;
mod restriction;
mod scram;
mod scram_users;
mod sources;
mod tenant_choice;
mod usage;
mod verified;
mod worker_pool;

pub use access_control::{
    AccessControl, FILE_MODULE, LUA_PLUGIN, LUA_REPLACEMENT, acl_file, check_plugins, login_key_warning,
};
pub use accounts::{ACCOUNT, Account, AccountKind, Role};
pub use acl_file::read as read_rules;
pub use authentication::Decision;
pub use authentication::chain::{SlowAnswer, SlowCheck};
pub use authorization::AclRequest;
pub use back_end::limiter::BackEndMetrics;
pub use back_end::shipped_acl::FailingDefaultAcl;
pub use back_end::{BackEnd, ClientProfile, LoginAnswer};
pub use explain::{DecisionSource, DecisionStep, ExplainedLogin};
pub use hook::{AccessHook, HookAnswer, HookRequest, Permission};
pub use lists::{
    AclEntry, AclList, AclRule, Action, Ban, BanTarget, FileError, Kind, LATCH, Latch, Latches, ListChange, Lists,
    OldPassword, StoredUser, TENANT, Tenant, TenantLimits, TenantRecord, TenantState, User, ban_file, is_valid_name,
    user_file,
};
pub use membership::Membership;
pub use method::{Denial, LoginRequest, TenantFault};
pub use methods::{open_back_end, open_back_ends};
pub use model::access::{AclAnswer, Grant};
pub use named::trial::{TrialOutcome, TrialQuestion};
pub use named::{check_named_sources, masking};
pub use policy::{AskedSource, SourceOrigin, Stranger};
pub use restriction::Restriction;
pub use scram::{Mechanism, ScramExchange, ScramKeys};
pub use scram_users::ScramRequest;
pub use sources::{Authorizer, Sources};
pub use usage::{SourceAnswers, SourceState, SourceStatus};
pub use verified::VerifiedPasswords;
pub use worker_pool::LoginAttempt;
