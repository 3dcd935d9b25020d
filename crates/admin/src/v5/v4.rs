//! Calls of the functions that serve `/api/v4`, for routes that only translate.

use std::sync::Arc;

use management::Admin;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{Error, Reply, Request, Result};
use crate::api::topics::endpoints;
use crate::http::roles::{needed_role, reaches_accounts};
use crate::rest::endpoint::Audience;
use crate::rest::{self, Answer};

/// The handler of a route that does the same as an endpoint, and has no answer.
pub(super) async fn forward(admin: &Arc<Admin>, endpoint: &str, request: Request) -> Result<Reply> {
    request.call_v4(admin, endpoint, Value::Null).await?;
    Reply::no_content()
}

impl Request {
    /// Calls an endpoint without a body, and returns the field `data` of its answer.
    pub async fn read_v4<T: DeserializeOwned>(&self, admin: &Arc<Admin>, endpoint: &str) -> Result<T> {
        serde_json::from_value(self.call_v4(admin, endpoint, Value::Null).await?["data"].take())
            .map_err(Error::internal)
    }

    /// Calls an endpoint such as `DELETE clients/{clientid}` as the caller of this request, and returns its whole answer.
    ///
    /// The parameters of this request's path fill the placeholders. The endpoint acts as on an HTTP port.
    pub async fn call_v4(&self, admin: &Arc<Admin>, endpoint: &str, body: Value) -> Result<Value> {
        let (method, path) = endpoint.split_once(' ').unwrap_or_default();
        let row = endpoints().find(|row| row.method == method && row.path.strip_prefix("/api/v4/") == Some(path));
        let row = row.ok_or_else(|| Error::internal(format!("there is no endpoint {endpoint}")))?;
        if self.caller.role < needed_role(&row.method, row.path, &self.caller.name)
            || (self.is_api_key() && reaches_accounts(row.path))
            || (!self.namespace.is_platform() && row.audience != Audience::Tenants)
        {
            return Err(Error::forbidden(self.caller.refusal_text()));
        }
        let mut request = rest::Request::internal(&admin.node, self.caller.clone(), &body);
        (request.namespace, request.consent) = (self.namespace.clone(), self.consent());
        let named = self.path.iter().filter(|(name, _)| path.contains(&format!("{{{name}}}")));
        request.path = named.map(|(name, value)| (name.to_string(), value.clone())).collect();
        match (row.handler)(admin, request).await? {
            Answer::Json(json) => serde_json::from_slice(&json).map_err(Error::internal),
            _ => Ok(Value::Null),
        }
    }
}
