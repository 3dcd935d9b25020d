//! Calls of the functions that serve `/api/v4`, for routes that only translate.

use std::sync::Arc;

use axum::http::Method;
use management::Admin;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::error::{Error, Result};
use super::request::Request;
use crate::api::topics::endpoints;
use crate::http::roles::{needed_role, reaches_accounts};
use crate::rest::endpoint::Audience;
use crate::rest::{self, Answer};

impl Request {
    /// Calls an endpoint with the method GET, and returns the field `data` of its answer.
    pub async fn read_v4<T: DeserializeOwned>(
        &self,
        admin: &Arc<Admin>,
        path: &str,
        parameters: &[(&str, &str)],
    ) -> Result<T> {
        let mut answer = self.call_v4(admin, Method::GET, path, parameters, Value::Null).await?;
        serde_json::from_value(answer["data"].take()).map_err(Error::internal)
    }

    /// Calls an endpoint as the caller of this request, and returns its whole answer with `data` and `meta`.
    ///
    /// `path` is that of the endpoint's row. The `parameters` fill its placeholders, and the others are the query. The
    /// endpoint acts as on an HTTP port.
    pub async fn call_v4(
        &self,
        admin: &Arc<Admin>,
        method: Method,
        path: &str,
        parameters: &[(&str, &str)],
        body: Value,
    ) -> Result<Value> {
        let endpoint = endpoints().find(|endpoint| endpoint.method == method && endpoint.path == path);
        let endpoint = endpoint.ok_or_else(|| Error::internal(format!("there is no endpoint {method} {path}")))?;
        if self.caller.role < needed_role(&method, path, &self.caller.name)
            || (self.is_api_key() && reaches_accounts(path))
            || (!self.namespace.is_platform() && endpoint.audience != Audience::Tenants)
        {
            return Err(Error::forbidden(self.caller.refusal_text()));
        }
        let mut request = rest::Request::internal(&admin.node, &self.caller.name, self.caller.kind, &body);
        (request.namespace, request.is_tenant_account) = (self.namespace.clone(), self.caller.tenant.is_some());
        request.set_consent(self.consent());
        for (name, value) in parameters {
            if path.contains(&format!("{{{name}}}")) {
                request.set_path_part(name, value);
            } else {
                request.set_query(name, value);
            }
        }
        match (endpoint.handler)(admin, request).await? {
            Answer::Json(json) => serde_json::from_slice(&json).map_err(Error::internal),
            Answer::Text(status, text) if !status.is_success() => Err(Error::bad_request(text)),
            Answer::Text(_, text) => Ok(text.into()),
            Answer::Done | Answer::Archive(..) | Answer::Csv(..) | Answer::Lines(..) | Answer::File(_) => {
                Ok(Value::Null)
            }
        }
    }
}
