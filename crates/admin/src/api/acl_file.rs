//! The ACL file, edited for the whole cluster.

use std::sync::Arc;

use management::Admin;
use management::refusal::run_blocking;
use node::Node;
use node::acl_file::{self, AclFileError};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::rest::{Answer, Code, Endpoint, Refusal, Request, Result, endpoint_table};

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/acl_file" show, "Returns the text of the ACL file that is in force." -> AclFile;
    PUT "/api/v4/acl_file" edit, "Checks a text, and replaces the rules of the ACL file by it on all nodes. The files on disk stay as they are. Fields: text, dry_run." (Edit) -> AclFile;
    DELETE "/api/v4/acl_file" reset, "Discards the edited text, so that each node uses its file again." -> AclFile;
};

/// Maximum number of faults or warnings in an answer.
const LINES_MAX: usize = 50;

/// `GET /acl_file`.
#[derive(Serialize, JsonSchema)]
struct AclFile {
    text: String,
    /// True if the text was stored for the cluster, and replaces the file.
    edited: bool,
    /// The file on this node, if the source has one.
    path: Option<String>,
    /// False if no source of the ACL is a file, so that these rules do not count.
    enabled: bool,
    /// Rules that probably do not do what their author intended.
    warnings: Vec<String>,
}

/// The body of `PUT /acl_file`.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Edit {
    text: String,
    /// Only checks the text.
    #[serde(default)]
    dry_run: bool,
}

async fn show(admin: &Admin, _: Request) -> Result<Answer> {
    Answer::data(&describe(&admin.node))
}

async fn edit(admin: &Admin, request: Request) -> Result<Answer> {
    let Edit { text, dry_run } = request.body()?;
    if !dry_run {
        admin.node.store_acl_file(Some(text)).await.map_err(refusal)?;
        return show(admin, request).await;
    }
    let checked = run_blocking(move || acl_file::check(&text)).await?;
    let mut file = checked.map_err(|faults| refusal(AclFileError::Invalid(faults)))?;
    file.warnings.truncate(LINES_MAX);
    Answer::data(&AclFile { text: file.text, warnings: file.warnings, ..describe(&admin.node) })
}

async fn reset(admin: &Admin, request: Request) -> Result<Answer> {
    admin.node.store_acl_file(None).await.map_err(refusal)?;
    show(admin, request).await
}

fn describe(node: &Node) -> AclFile {
    let sources = node.access_control().sources();
    let file = sources.edited_rules().map_or(sources.rule_file(), Arc::as_ref);
    AclFile {
        text: file.text.clone(),
        edited: sources.edited_rules().is_some(),
        path: sources.rule_file_path().map(|path| path.display().to_string()),
        enabled: sources.has_rule_file(),
        warnings: file.warnings.iter().take(LINES_MAX).cloned().collect(),
    }
}

fn refusal(error: AclFileError) -> Refusal {
    match error {
        AclFileError::Invalid(faults) => Refusal::bad_parameter(faults[..faults.len().min(LINES_MAX)].join("\n")),
        AclFileError::NotStored => Refusal::new(Code::Unknown, "not_on_disk", error.to_string()),
    }
}
