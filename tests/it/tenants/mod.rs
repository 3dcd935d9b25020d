//! Tests of tenants (decisions/tenants.md#a-tenant-is-a-prefix), and their shared set-up.

mod back_ends;
mod identity;
mod isolation;
mod life;
mod limits;
mod logins;
pub mod scope;
mod seeded;
mod shortage;
mod unknown;

use serde_json::Value;

use crate::client::Connect;
use crate::http_api::{API, send};
use crate::node::{CommandOutput, Node, until};

/// The password of all users and accounts, and the secret of all API keys.
pub const PASSWORD: &str = "Long-secret-7";

/// Runs `emqx_ctl` with the words of a line.
pub fn ctl(node: &Node, line: &str) -> CommandOutput {
    node.ctl(&Vec::from_iter(line.split_whitespace()))
}

/// Sends a request such as `GET /api/v4/tenants` as the platform's administrator.
pub fn platform(node: &Node, request: &str, body: &str) -> Value {
    serde_json::from_str(&send(node, API, "admin:public", request, body).body).unwrap()
}

/// Adds a tenant. Options may follow its name, as in `acme --max-connections 2`.
pub fn add_tenant(node: &Node, name_and_options: &str) {
    ctl(node, &format!("tenants add {name_and_options}")).ok();
}

pub fn add_user(node: &Node, tenant: &str, name: &str) {
    ctl(node, &format!("users add {name} {PASSWORD} --tenant {tenant}")).ok();
}

pub fn add_platform_user(node: &Node, name: &str) {
    ctl(node, &format!("users add {name} {PASSWORD} --platform")).ok();
}

/// Adds a user of the dashboard, and returns its login for [`send`].
pub fn add_account(node: &Node, tenant: &str, name: &str, role: &str) -> String {
    ctl(node, &format!("admins add {name} {PASSWORD} --tenant {tenant} --role {role}")).ok();
    format!("{name}:{PASSWORD}")
}

/// Adds an API key, and returns its login for [`send`].
pub fn add_api_key(node: &Node, tenant: &str, name: &str, role: &str) -> String {
    ctl(node, &format!("mgmt insert {name} {name} --tenant {tenant} --role {role}")).ok();
    ctl(node, &format!("mgmt secret {name} {PASSWORD}")).ok();
    format!("{name}:{PASSWORD}")
}

/// Waits until all nodes have a user, and so all that its node has written before it.
pub fn await_user(nodes: &[Node], name: &str) {
    for node in nodes {
        until("each node has the user", || ctl(node, "users list").ok().lines().any(|line| line == name));
    }
}

/// Prepares the CONNECT of a user's client.
pub fn device(node: &Node, user: &str, client_id: &str) -> Connect {
    node.connect(client_id).login(user, PASSWORD)
}
