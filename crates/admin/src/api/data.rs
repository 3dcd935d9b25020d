//! Export and import of the cluster's data as JSON files of EMQ X 4.4.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::PathBuf;
use std::time::Duration;

use axum::http::StatusCode;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use config::foreign_file::{self, ExpectedFormat};
use emqx4::lenient;
use emqx5::data::archive;
use management::Admin;
use management::Requester;
use management::query::Query;
use management::rule_engine::rollout::apply_on_all_nodes;
use management::transfer::exports::Export;
use management::transfer::import::{ImportSource, ImportStep, Imported};
use management::transfer::{Accounts, Failure, Progress, TenantChoice, Transfer};
use platform::format::unpadded_local_time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::rest::schema::WithoutEnvelope;
use crate::rest::{Answer, Code, Done, Endpoint, Refusal, Request, Result, Scope, endpoint_table, query, query_table};

/// Time limit for an import by another node.
const IMPORT_TIMEOUT: Duration = Duration::from_secs(3600);
/// Maximum size of a file that the API returns in an answer, in bytes.
const READ_BYTES_MAX: u64 = 64 << 20;
/// Size of a part of a file that fits into the reply of a node, in bytes.
const PART_BYTES: u64 = 512 << 10;
/// The field `encoding` of an archive.
const BASE64: &str = "base64";

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    POST "/api/v4/data/export" export, "Writes users, ACL rules, bans, accounts, rules, resources, retained messages and the settings of the cluster to a file in data/backup. It lacks sessions, and the messages of queues, streams and buffers. ?retained=false leaves the retained messages out." -> ExportFile where ["retained"];
    GET "/api/v4/data/export" files, "Lists the files of exports of all running nodes, the oldest first." -> Vec<ExportFile>;
    GET "/api/v4/data/file/{file}" read, "Returns the text of a file of this node." -> WithoutEnvelope<FileText>;
    POST "/api/v4/data/file" upload, "Stores a file on this node. Fields: file (its text), filename, and encoding (base64) for an archive." (UploadBody) -> Stored;
    DELETE "/api/v4/data/file/{file}" delete, "Deletes a file of this node." -> Done;
    POST "/api/v4/data/import" import, "Imports a file. Fields: filename, node, and restore_deleted for the tenants that this cluster has deleted. Without them the body is the export. The answer names what was skipped." (Map<String, Value>) -> Imported;
    POST "/api/v4/data/tenants/{name}/export" export_tenant, "Writes the users, ACL rules, bans, accounts and retained messages of one tenant to a file in data/backup." -> ExportFile;
    POST "/api/v4/data/tenants/{name}/import" import, "Imports only this tenant from a file of this node. The fields are those of data/import." (Map<String, Value>) -> Imported;
    GET "/api/v4/data/progress" progress, "Returns how far the running export or import is." -> Progress;
};

query_table! {
    "ExportFiles" ListFiles -> Vec<(u64, ExportFile)> = |admin| local_files(admin).await;
    /// Imports a file of the node, with keys that replace those of the file.
    "ImportFile" ImportFile(filename: String, env: Map<String, Value>) -> std::result::Result<Imported, Failure> =
        |admin| import_on_this_node(admin, ImportSource::File { filename, path: None, env }, Requester::default()).await;
    /// A part of a file in base64. It is empty at the end, and `None` if there is no such file.
    "ExportFilePart" ReadPart(filename: String, offset: u64) -> Option<String> = |admin| local_part(admin, filename, offset).await;
    "DeleteExportFile" DeleteFile(filename: String) -> std::result::Result<bool, Failure> = |admin| delete_local(admin, filename).await;
}

/// `POST /data/export`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExportFile {
    pub filename: String,
    /// In bytes.
    pub size: u64,
    /// Local time without leading zeros, as in 4.4.
    pub created_at: String,
    pub node: String,
}

/// `GET /data/file/{file}`.
#[derive(Serialize, JsonSchema)]
struct FileText {
    filename: String,
    /// The JSON of the export as one text.
    file: String,
    /// `base64` for an archive.
    #[serde(skip_serializing_if = "Option::is_none")]
    encoding: Option<&'static str>,
}

/// The node that has stored a file.
#[derive(Serialize, JsonSchema)]
struct Stored {
    node: String,
}

#[derive(Deserialize, JsonSchema)]
struct UploadBody {
    file: Option<String>,
    filename: Option<String>,
    encoding: Option<String>,
}

async fn export(admin: &Admin, request: Request) -> Result<Answer> {
    let with_retained = request.query("retained") != Some("false");
    let file = admin.transfer.spawn(move |transfer| transfer.export(with_retained)).await.map_err(refusal)?;
    Answer::data(&file_json(admin, file))
}

async fn export_tenant(admin: &Admin, request: Request) -> Result<Answer> {
    let name = request.path_part("name");
    if management::tenants::find(&admin.node, &name).is_none() {
        return Err(Refusal::not_found("there is no such tenant"));
    }
    let file = admin.transfer.spawn(move |transfer| transfer.export_tenant(&name)).await.map_err(refusal)?;
    Answer::data(&file_json(admin, file))
}

async fn files(admin: &Admin, _: Request) -> Result<Answer> {
    Answer::data(&files_of_cluster(admin).await?.into_iter().map(|(_, file)| file).collect::<Vec<_>>())
}

/// Returns the export files of all running nodes, the oldest first, each with its time in seconds since 1970.
pub async fn files_of_cluster(admin: &Admin) -> Result<Vec<(u64, ExportFile)>> {
    let mut files = query::ask_cluster(admin, ListFiles).await?.concat();
    files.sort_by_key(|(written_at, _)| *written_at);
    Ok(files)
}

/// Returns the content of a file of a node. `None` if it has no such file.
pub async fn file_of_node(admin: &Admin, node: &str, filename: &str) -> Result<Option<Vec<u8>>> {
    let mut content = Vec::new();
    while content.len() as u64 <= READ_BYTES_MAX {
        let part = ask_node(admin, node, query::TIMEOUT, ReadPart(filename.to_owned(), content.len() as u64)).await?;
        match part.as_deref().and_then(lenient::base64) {
            None => return Ok(None),
            Some(part) if part.is_empty() => return Ok(Some(content)),
            Some(part) => content.extend(part),
        }
    }
    Err(refusal(Failure::new("too_large", format!("copy the file from data/backup of {node} instead"))))
}

/// Deletes a file of a node. Returns false if it has no such file.
pub async fn delete_file_of_node(admin: &Admin, node: &str, filename: String) -> Result<bool> {
    ask_node(admin, node, query::TIMEOUT, DeleteFile(filename)).await?.map_err(refusal)
}

/// Imports a file of another node there.
pub async fn import_on_node(admin: &Admin, node: &str, filename: String, env: Map<String, Value>) -> Result<Imported> {
    ask_node(admin, node, IMPORT_TIMEOUT, ImportFile(filename, env)).await?.map_err(refusal)
}

async fn ask_node<Q: Query>(admin: &Admin, node: &str, limit: Duration, query: Q) -> Result<Q::Reply> {
    if node == admin.node.name() {
        return Ok(query.reply(admin).await);
    }
    let reply = query::send(&admin.node, node, limit, &query).await.and_then(|reply| reply.ok());
    reply.ok_or_else(|| Refusal::new(Code::Unnumbered, "no_existent_node", format!("{node} does not answer")))
}

async fn local_part(admin: &Admin, filename: String, offset: u64) -> Option<String> {
    let read = move |transfer: &Transfer| {
        let (mut file, mut part) = (File::open(transfer.exports.find(&filename)?).ok()?, Vec::new());
        file.seek(SeekFrom::Start(offset)).and_then(|_| file.take(PART_BYTES).read_to_end(&mut part)).ok()?;
        Some(BASE64_STANDARD.encode(part))
    };
    admin.transfer.spawn(move |transfer| Ok(read(transfer))).await.ok().flatten()
}

async fn delete_local(admin: &Admin, filename: String) -> std::result::Result<bool, Failure> {
    let delete =
        move |transfer: &Transfer| transfer.exports.delete(&filename).map_err(|error| Failure::new("failed", error));
    admin.transfer.spawn(delete).await
}

/// Returns the export files of this node, each with its modification time in seconds since 1970.
async fn local_files(admin: &Admin) -> Vec<(u64, ExportFile)> {
    let files = admin.transfer.spawn(|transfer| Ok(transfer.exports.list())).await.unwrap_or_default();
    files.into_iter().map(|file| (file.written_at, file_json(admin, file))).collect()
}

/// Returns the text of an export file. As in 4.4, the answer is not wrapped in `code` and `data`.
async fn read(admin: &Admin, request: Request) -> Result<Answer> {
    let filename = request.path_part("file");
    let read = move |transfer: &Transfer| {
        let not_found = || Failure::new("not_found", format!("there is no file {filename}"));
        let path = transfer.exports.find(&filename).ok_or_else(not_found)?;
        if path.metadata().is_ok_and(|found| found.len() > READ_BYTES_MAX) {
            return Err(Failure::new("too_large", format!("copy {} instead", path.display())));
        }
        let encoding = filename.ends_with(archive::ENDING).then_some(BASE64);
        let file = match encoding {
            Some(_) => std::fs::read(path).map(|bytes| BASE64_STANDARD.encode(bytes)),
            None => std::fs::read_to_string(path),
        };
        let file = file.map_err(|error| Failure::new("failed", error))?;
        Ok(Answer::Json(json!(FileText { filename, file, encoding }).to_string().into_bytes()))
    };
    admin.transfer.spawn(read).await.map_err(refusal)
}

async fn upload(admin: &Admin, request: Request) -> Result<Answer> {
    let UploadBody { file, filename, encoding } = request.body()?;
    let Some(file) = file else { return Err(Refusal::emqx4_message("missing_required_params")) };
    let archive = decode_archive(&file, encoding.as_deref())?;
    let save = move |transfer: &Transfer| match archive {
        Some(bytes) => transfer.save_uploaded_archive(&filename.unwrap_or_default(), &bytes),
        None => transfer.save_uploaded_export(filename.as_deref(), &file),
    };
    admin.transfer.spawn(save).await.map_err(refusal)?;
    Answer::data(&Stored { node: admin.node.name().to_owned() })
}

async fn delete(admin: &Admin, request: Request) -> Result<Answer> {
    let has_existed = delete_local(admin, request.path_part("file")).await.map_err(refusal)?;
    Answer::ok_if(has_existed, Refusal::emqx4_message("not_found"))
}

/// Returns the bytes of the field `file` if they are those of an archive.
fn decode_archive(file: &str, encoding: Option<&str>) -> Result<Option<Vec<u8>>> {
    let decode = |_| lenient::base64(file).ok_or_else(|| Refusal::bad_parameter("file is not in base64"));
    encoding.filter(|encoding| *encoding == BASE64).map(decode).transpose()
}

async fn import(admin: &Admin, request: Request) -> Result<Answer> {
    let mut choice = TenantChoice { only: request.optional_path_part("name"), restores_deleted: false };
    let requester = request.requester();
    if admin.transfer.exports.has_archives && archive::is_archive(request.bytes()) {
        let source = ImportSource::Archive(request.bytes().to_vec());
        return Answer::data(&import_chosen(admin, source, requester, choice).await.map_err(refusal)?);
    }
    let mut body: Map<String, Value> =
        match (request.body(), foreign_file::describe_actual_format(request.bytes(), ExpectedFormat::Export)) {
            (Err(_), Some(why)) => {
                return Ok(Answer::Text(StatusCode::BAD_REQUEST, format!("Bad Request: {why}")));
            }
            (Ok(body), Some(why)) if !Map::contains_key(&body, "version") && !body.contains_key("file") => {
                return Err(refusal(Failure::new("import_failed", why)));
            }
            (body, _) => body?,
        };
    choice.restores_deleted = body.remove("restore_deleted") == Some(true.into());
    let mut word = |name| match body.remove(name) {
        Some(Value::String(text)) => Some(text),
        _ => None,
    };
    let (filename, on, encoding) = (word("filename"), word("node"), word("encoding"));
    let path = word("path").filter(|_| request.owns_node()).map(PathBuf::from);
    // The body may be the answer of `GET /data/file/{file}`. It then contains the export, and no node needs to have the
    // file.
    let source = match (word("file"), filename) {
        (Some(text), _) => {
            decode_archive(&text, encoding.as_deref())?.map_or(ImportSource::Text(text), ImportSource::Archive)
        }
        (None, None) => ImportSource::Json(Value::Object(body)),
        (None, Some(filename)) => {
            let env = body.remove("env").and_then(|env| env.as_object().cloned()).unwrap_or_default();
            ImportSource::File { filename, path, env }
        }
    };
    let imported = match (request.scope_of_node(on.as_deref()), source) {
        (Scope::Node(node), ImportSource::File { .. }) if choice != TenantChoice::default() => {
            return Err(Refusal::bad_parameter(format!("send this request to {node}, which has the file")));
        }
        (Scope::Node(node), ImportSource::File { filename, env, .. }) => {
            import_on_node(admin, &node, filename, env).await?
        }
        (_, source) => import_chosen(admin, source, requester, choice).await.map_err(refusal)?,
    };
    Answer::data(&imported)
}

/// Runs an import on this node. Returns when all running nodes use the imported rules and settings.
pub async fn import_on_this_node(
    admin: &Admin,
    source: ImportSource,
    requester: Requester,
) -> std::result::Result<Imported, Failure> {
    import_chosen(admin, source, requester, TenantChoice::default()).await
}

async fn import_chosen(
    admin: &Admin,
    source: ImportSource,
    requester: Requester,
    choice: TenantChoice,
) -> std::result::Result<Imported, Failure> {
    let accounts = if requester.is_api_key { Accounts::Excluded } else { Accounts::Included };
    let done = match admin.transfer.spawn(move |transfer| transfer.import(source, accounts, &choice)).await? {
        ImportStep::Read(content) => crate::v5::restore::restore(admin, *content, requester).await?,
        ImportStep::Stored(done) => done,
    };
    if ["rules", "resources"].iter().any(|kind| done.imported.contains_key(*kind)) {
        // The error is ignored: the query fails only while this node stops, and the imported records are already on disk.
        let _ = apply_on_all_nodes(admin).await;
    }
    Ok(done)
}

async fn progress(admin: &Admin, _: Request) -> Result<Answer> {
    Answer::data(&admin.transfer.progress())
}

fn file_json(admin: &Admin, file: Export) -> ExportFile {
    ExportFile {
        filename: file.name,
        size: file.size,
        created_at: unpadded_local_time(file.written_at * 1_000),
        node: admin.node.name().to_owned(),
    }
}

pub fn refusal(failure: Failure) -> Refusal {
    let Failure { error, message } = failure;
    let code = match error.as_str() {
        "unsupported_version" => Code::Word,
        "bad_parameter" => Code::BadParameter,
        _ => Code::Unnumbered,
    };
    // The HTTP ports show only a one-word error, as in 4.4, so the explanation is added in the field `cause`.
    let cause = ["import_failed", "foreign_file"].contains(&error.as_str()).then(|| message.clone());
    cause.into_iter().fold(Refusal::new(code, error, message), |refusal, cause| refusal.with_field("cause", cause))
}
