//! Writes the entries of the cluster as the JSON of a manifest, without their secrets.

use std::io::{self, Write};
use std::sync::Arc;

use node::Node;
use serde::{Serialize, Serializer};
use serde_json::json;

use super::entries::Manifest;
use super::sections::{self, accounts, acl, bans, declared, schemas, settings, tenants, users};
use crate::refusal::run_blocking;
use crate::{Admin, Requester, Result};

pub struct Dump {
    node: Arc<Node>,
    /// All but the users and the ACL rules, which are read while they are written.
    manifest: Manifest,
    /// About the number of the entries.
    pub count: usize,
}

impl Dump {
    pub async fn begin(admin: &Admin, requester: &Requester) -> Result<Dump> {
        let (resources, rules) = sections::rules::dump(&*admin.rules.lock().await?);
        let (accounts, api_keys) = if requester.is_api_key { Default::default() } else { accounts::dump(admin) };
        let (node, mut settings) = (admin.node.clone(), settings::dump(&admin.node));
        settings.retain(|key, _| !requester.is_api_key || crate::transfer::Accounts::Excluded.allows_setting(key));
        let manifest = Manifest { settings, accounts, api_keys, resources, rules, ..Manifest::default() };
        run_blocking(move || {
            let ((queues, streams), schemas) = (declared::dump(&node), schemas::dump(&node));
            let (tenants, bans) = (tenants::dump(&node), bans::dump(&node));
            let count = node.access_control().lists().count();
            Dump { node, count, manifest: Manifest { tenants, bans, queues, streams, schemas, ..manifest } }
        })
        .await
    }

    /// Blocks while `out` does.
    pub fn write(self, out: &mut impl Write) -> io::Result<()> {
        let Manifest { settings, tenants, .. } = &self.manifest;
        let (head, mut separator) = (usize::from(!settings.is_empty()) + usize::from(!tenants.is_empty()), "");
        let sections = json!(self.manifest);
        let mut sections = sections.as_object().into_iter().flatten();
        write!(out, "{{")?;
        for (name, value) in sections.by_ref().take(head) {
            write!(out, "{}\"{name}\":{value}", std::mem::replace(&mut separator, ","))?;
        }
        write_list(out, &mut separator, "users", users::dump(&self.node))?;
        write_list(out, &mut separator, "acl", acl::dump(&self.node))?;
        for (name, value) in sections {
            write!(out, "{}\"{name}\":{value}", std::mem::replace(&mut separator, ","))?;
        }
        write!(out, "}}")
    }
}

/// Leaves out a section without entries.
fn write_list(
    out: &mut impl Write,
    separator: &mut &str,
    name: &str,
    entries: impl Iterator<Item: Serialize>,
) -> io::Result<()> {
    let mut entries = entries.peekable();
    if entries.peek().is_some() {
        write!(out, "{}\"{name}\":", std::mem::replace(separator, ","))?;
        serde_json::Serializer::new(out).collect_seq(entries)?;
    }
    Ok(())
}
