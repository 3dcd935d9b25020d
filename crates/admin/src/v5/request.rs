//! Requests to `/api/v5`: the parameters of the path, the query and the body.

use std::collections::HashMap;
use std::str::FromStr;
use std::sync::Arc;

use auth::AccountKind;
use axum::body::Bytes;
use axum::http::header::{ACCEPT, CONTENT_TYPE};
use axum::http::{HeaderMap, StatusCode};
use management::{Consent, Requester};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::error::{Error, Result};
use super::multipart::{self, Upload};
use crate::http::authentication::Authenticator;
use crate::http::connections::Peer;
use crate::rest::large_body::LargeBody;
use crate::rest::request::CONSENT_PARAMETER;
use crate::rest::{Namespace, Page, Principal, Scope};

/// Items of a page if the request names no limit.
const DEFAULT_LIMIT: usize = 100;

/// A request to one route.
#[derive(Clone)]
pub(crate) struct Request {
    pub(super) path: HashMap<&'static str, String>,
    pub(super) query: Vec<(String, String)>,
    pub(super) headers: HeaderMap,
    pub(super) body: Bytes,
    /// An archive that has come in place of `body`.
    pub(super) large_body: Option<LargeBody>,
    /// The account that sent the request. It has no name on an open route.
    pub caller: Principal,
    /// The names that the request can reach.
    pub namespace: Namespace,
    /// The port that has received the request, and its peer. `None` on the Unix socket.
    pub(super) port: Option<(Arc<Authenticator>, Peer)>,
}

impl Request {
    /// Returns a request without query and body, by the same caller.
    pub(super) fn with_path(&self, path: HashMap<&'static str, String>) -> Request {
        Request {
            path,
            query: Vec::new(),
            headers: HeaderMap::new(),
            body: Bytes::new(),
            large_body: None,
            ..self.clone()
        }
    }

    /// A decoded parameter of the path. Empty if this path does not have it.
    pub fn path_part(&self, name: &str) -> String {
        self.optional_path_part(name).unwrap_or_default()
    }

    /// A parameter that only some paths of a handler have.
    pub fn optional_path_part(&self, name: &str) -> Option<String> {
        self.path.get(name).cloned()
    }

    /// A field of the query string. An empty value counts as missing.
    pub fn query(&self, name: &str) -> Option<&str> {
        self.query.iter().find(|(key, value)| key == name && !value.is_empty()).map(|(_, value)| value.as_str())
    }

    /// All values of a field that the query string may repeat.
    pub fn query_values(&self, name: &str) -> Vec<String> {
        let of_name = self.query.iter().filter(|(key, value)| key == name && !value.is_empty());
        of_name.map(|(_, value)| value.clone()).collect()
    }

    /// Parses a field of the query string, such as a number or `true`.
    pub fn query_as<T: FromStr>(&self, name: &str) -> Result<Option<T>> {
        let parse = |text: &str| text.parse().map_err(|_| Error::bad_request(format!("{name} cannot be {text}")));
        self.query(name).map(parse).transpose()
    }

    /// `page` and `limit` of the query string.
    pub fn page(&self) -> Result<Page> {
        let (page, limit) = (self.query_as("page")?.unwrap_or(1), self.query_as("limit")?.unwrap_or(DEFAULT_LIMIT));
        if !(1..=u32::MAX as usize).contains(&page) {
            return Err(Error::bad_request("page must be a number from 1"));
        }
        if !(1..=Page::LIMIT_MAX).contains(&limit) {
            return Err(Error::bad_request(format!("limit must be 1 to {}", Page::LIMIT_MAX)));
        }
        Ok(Page { page, limit })
    }

    /// The node that the field `node` of the query string names, or else the whole cluster.
    pub fn scope(&self) -> Scope {
        self.query("node").map_or(Scope::Cluster, |name| Scope::Node(name.to_owned()))
    }

    /// The JSON of the body. `T` needs `#[serde(deny_unknown_fields)]`, as version 5 refuses those.
    pub fn body<T: DeserializeOwned>(&self) -> Result<T> {
        if !self.is_json() {
            let message = "content-type:application/json Required";
            return Err(Error::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "UNSUPPORTED_MEDIA_TYPE", message));
        }
        let json: Value =
            serde_json::from_slice(&self.body).map_err(|_| Error::bad_request("Invalid json message received"))?;
        serde_json::from_value(json).map_err(|error| Error::bad_request(error.to_string()))
    }

    /// True if the body is declared as JSON.
    pub fn is_json(&self) -> bool {
        let media_type = self.header(CONTENT_TYPE.as_str()).and_then(|value| value.split(';').next());
        media_type.is_some_and(|name| name.trim().eq_ignore_ascii_case("application/json"))
    }

    /// The first file of a body in the form `multipart/form-data`.
    pub fn uploaded_file(&self) -> Result<Upload<'_>> {
        let content_type = self.header(CONTENT_TYPE.as_str()).unwrap_or_default();
        multipart::first_file(content_type, &self.body).map_err(Error::bad_request)
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// True if JSON is the first choice of the header `Accept`.
    pub fn accepts_json(&self) -> bool {
        self.header(ACCEPT.as_str()).is_some_and(|types| types.trim_start().starts_with("application/json"))
    }

    /// True if the caller is an API key, which must neither read nor change accounts and keys.
    pub fn is_api_key(&self) -> bool {
        self.caller.kind == AccountKind::Application
    }

    /// The consent to losses that `yes=true` gives.
    pub fn consent(&self) -> Consent {
        Consent::from_word(self.query(CONSENT_PARAMETER))
    }

    /// The caller, as a change needs it.
    pub fn requester(&self) -> Requester {
        Requester {
            account: self.caller.name.clone(),
            account_kind: self.port.as_ref().map(|_| self.caller.kind),
            owns_node: self.port.is_none(),
            is_api_key: self.is_api_key(),
            consent: self.consent(),
        }
    }
}
