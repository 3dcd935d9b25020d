//! A row of the table of routes, the macro that writes such tables, and the match of a path.

use std::collections::HashMap;
use std::sync::Arc;

use auth::Role;
use axum::http::Method;
use management::Admin;
use management::query::BoxFuture;

use super::error::Result;
use super::reply::Reply;
use super::request::Request;
use crate::rest::endpoint::Audience;

/// A method and a path of `/api/v5`.
pub(crate) struct Route {
    pub method: Method,
    /// The path below `/api/v5/`. `{name}` stands for one segment, and `{*name}` for all further ones.
    pub path: &'static str,
    pub access: Access,
    pub audience: Audience,
    /// Full sentences for the reference page.
    #[cfg_attr(not(test), expect(dead_code, reason = "a test writes that page"))]
    pub description: &'static str,
    pub handler: fn(&Arc<Admin>, Request) -> BoxFuture<'_, Result<Reply>>,
}

/// The callers that a route admits. A role must not get more here than from `/api/v4`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    /// Everybody.
    Open,
    /// Everybody, unless `dashboard.metrics_login` is on or a tenant has an account.
    Metrics,
    Viewer,
    Operator,
    Administrator,
    /// Each user of the dashboard, but no API key.
    User,
    /// Administrators of the dashboard, but no API key.
    Accounts,
}

impl Access {
    pub fn role(self) -> Role {
        match self {
            Access::Open | Access::Metrics | Access::Viewer | Access::User => Role::Viewer,
            Access::Operator => Role::Operator,
            Access::Administrator | Access::Accounts => Role::Administrator,
        }
    }

    /// The words of the reference page.
    #[cfg(test)]
    pub fn callers(self) -> &'static str {
        match self {
            Access::Open | Access::Metrics => "everybody",
            Access::Viewer => "viewers",
            Access::Operator => "operators",
            Access::Administrator => "administrators",
            Access::User => "users, no keys",
            Access::Accounts => "administrators, no keys",
        }
    }

    pub fn admits_api_keys(self) -> bool {
        !matches!(self, Access::User | Access::Accounts)
    }
}

/// A list of routes. Each row is `METHOD "path" Access handler(argument), "description";`. The argument is optional.
/// `[Tenants]` after the path opens the route to the accounts of tenants.
macro_rules! route_table {
    ($($method:ident $path:literal $([$audience:ident])? $access:ident $handler:ident $(($argument:expr))?, $description:literal;)*) => {
        &[$($crate::v5::route::Route {
            method: axum::http::Method::$method,
            path: $path,
            audience: [$($crate::rest::endpoint::Audience::$audience,)? $crate::rest::endpoint::Audience::Platform][0],
            access: $crate::v5::route::Access::$access,
            description: $description,
            handler: |admin, request| Box::pin($handler(admin, $($argument,)? request)),
        }),*]
    };
}
pub(crate) use route_table;

impl Route {
    /// Returns the parameters of the path if its decoded segments match this route.
    pub fn matches(&self, segments: &[String]) -> Option<HashMap<&'static str, String>> {
        let (mut parameters, mut rest) = (HashMap::new(), segments);
        for pattern in self.path.split('/') {
            let (first, further) = rest.split_first()?;
            match pattern.strip_prefix('{').and_then(|name| name.strip_suffix('}')) {
                Some(name) if name.starts_with('*') => {
                    parameters.insert(name.trim_start_matches('*'), rest.join("/"));
                    return Some(parameters);
                }
                Some(name) => drop(parameters.insert(name, first.clone())),
                None if pattern == first => {}
                None => return None,
            }
            rest = further;
        }
        rest.is_empty().then_some(parameters)
    }

    /// Tells for each segment whether it is a parameter. Of several routes that match, the least one wins.
    pub fn generality(&self) -> Vec<bool> {
        self.path.split('/').map(|pattern| pattern.starts_with('{')).collect()
    }
}

/// Splits a path at its slashes, and percent-decodes each segment. `None` if a segment is no UTF-8.
pub(super) fn decode_segments(path: &str) -> Option<Vec<String>> {
    path.split('/').map(config::percent::decode).collect()
}
