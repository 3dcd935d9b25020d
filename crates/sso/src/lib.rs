//! Single sign-on by OpenID Connect: the code flow with PKCE, and the mapping of claims to a role and a tenant (decisions/access.md#single-sign-on).
//!
//! The crate knows neither cookies nor sessions, and keeps nothing about a login between its two steps.
#![forbid(unsafe_code)]

mod attempt;
mod cache;
mod claims;
mod failure;
mod mapping;
mod provider;
mod signed;
mod token_request;
mod transport;

pub use attempt::{Attempt, Callback, Purpose};
pub use cache::ProviderCache;
pub use claims::Claims;
pub use failure::Failure;
pub use mapping::{Person, mapping_digest, person_name};
pub use provider::Provider;
