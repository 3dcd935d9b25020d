//! The account that sends a request.

use auth::{Account, AccountKind, Role};
use serde_json::json;

/// An account that has logged in. It is an extension of its HTTP request.
#[derive(Debug, Clone)]
pub(crate) struct Principal {
    pub name: String,
    pub role: Role,
    pub kind: AccountKind,
    pub tenant: Option<String>,
}

impl From<sso::Person> for Principal {
    fn from(sso::Person { name, role, tenant }: sso::Person) -> Principal {
        Principal { name, role, kind: AccountKind::User, tenant }
    }
}

impl Principal {
    pub fn new(kind: AccountKind, name: &str, account: Account) -> Principal {
        Principal { name: name.to_owned(), role: account.role, kind, tenant: account.tenant }
    }

    /// The user of the operating system who has opened the Unix socket.
    pub fn owner(name: String) -> Principal {
        Principal { name, role: Role::Administrator, kind: AccountKind::User, tenant: None }
    }

    /// The caller of a path that needs no login.
    pub fn nobody() -> Principal {
        Principal { name: String::new(), role: Role::Viewer, kind: AccountKind::Application, tenant: None }
    }

    /// The answer to a login. Only the account of a tenant has the field `tenant`.
    pub fn to_json(&self) -> serde_json::Value {
        let mut json = json!({"username": self.name, "role": self.role});
        if let Some(tenant) = &self.tenant {
            json["tenant"] = json!(tenant);
        }
        json
    }

    /// The answer to a request that needs a higher role.
    pub fn refusal_text(&self) -> String {
        format!("The account {} has the role {:?}, which may not do this.", self.name, self.role)
    }
}
