//! Export and import of the cluster's data as JSON files of EMQ X 4.4.

use std::fs::File;
use std::io::{self, Cursor, Seek, SeekFrom, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use emqx4::lenient;
use emqx5::Overlay;
use emqx5::data::archive;
use management::query::{self, Query};
use management::refusal::run_blocking;
use management::transfer::exports::Export;
use management::transfer::import::{Import, ImportRequest, ImportSource, Imported, nothing_imported, open_file};
use management::transfer::spool::{Source, Spool, read_up_to};
use management::transfer::upload::{BASE64, Envelope, is_archive};
use management::transfer::{Progress, TenantChoice, failed, import_failed, refusal};
use management::{Admin, Code, Refusal, Result, Scope, query_table};
use platform::format::unpadded_local_time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::rest::large_body::{self, Encoding, LargeBody};
use crate::rest::schema::WithoutEnvelope;
use crate::rest::{Answer, Done, Endpoint, Request, endpoint_table};
use crate::v5::rules::{self, LoadMode};

/// Time limit for an import by another node.
const IMPORT_TIMEOUT: Duration = Duration::from_secs(3600);
/// Size of a part of a file that fits into the reply of a node, in bytes.
const PART_BYTES: usize = 512 << 10;

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    POST "/api/v4/data/export" export, "Writes users, ACL rules, bans, accounts, rules, resources, retained messages and the settings of the cluster to a file in data/backup. It lacks sessions, and the messages of queues, streams and buffers. ?retained=false leaves the retained messages out." -> ExportFile where ["retained"];
    GET "/api/v4/data/export" files, "Lists the files of exports of all running nodes, the oldest first." -> Vec<ExportFile>;
    GET "/api/v4/data/file/{file}" read, "Returns the text of a file of this node. With ?raw=true the answer is the file itself." -> WithoutEnvelope<FileText> where ["raw"];
    POST "/api/v4/data/file" upload, "Stores a file on this node. Fields: file (its text), filename, and encoding (base64) for an archive. With ?raw=true&filename=NAME the body is the file itself." (UploadBody) -> Stored where ["raw", "filename"];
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
        |admin| {
            let (source, (tenants, requester)) = (ImportSource::File { filename, path: None }, Default::default());
            Ok(import_here(admin, ImportRequest { source, env, tenants, requester }).await?)
        };
    /// A part of a file in base64. It is empty at the end, and `None` if there is no such file.
    "ExportFilePart" ReadPart(filename: String, offset: u64) -> Option<String> = |admin| local_part(admin, filename, offset).await;
    "DeleteExportFile" DeleteFile(filename: String) -> std::result::Result<bool, Failure> = |admin| Ok(delete_local(admin, filename).await?);
}

/// A refusal in the reply of a node.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Failure {
    error: String,
    message: String,
}

impl From<Refusal> for Failure {
    fn from(Refusal { error, message, .. }: Refusal) -> Failure {
        Failure { error, message }
    }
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
#[expect(dead_code, reason = "the fields are checked and documented here, and read as an Envelope")]
struct UploadBody {
    file: Option<String>,
    filename: Option<String>,
    encoding: Option<String>,
}

async fn export(admin: &Admin, request: Request) -> Result<Answer> {
    let with_retained = request.query("retained") != Some("false");
    let file = admin.transfer.write(move |job| job.export(with_retained)).await?;
    Answer::data(&file_json(admin, file))
}

async fn export_tenant(admin: &Admin, request: Request) -> Result<Answer> {
    let name = request.path_part("name");
    if management::tenants::find(&admin.node, &name).is_none() {
        return Err(Refusal::not_found("there is no such tenant"));
    }
    let file = admin.transfer.write(move |job| job.export_tenant(&name)).await?;
    Answer::data(&file_json(admin, file))
}

async fn files(admin: &Admin, _: Request) -> Result<Answer> {
    Answer::items(files_of_cluster(admin).await?.into_iter().map(|(_, file)| file))
}

/// Returns the export files of all running nodes, the oldest first, each with its time in seconds since 1970.
pub async fn files_of_cluster(admin: &Admin) -> Result<Vec<(u64, ExportFile)>> {
    let mut files = query::ask_cluster(admin, ListFiles).await?.concat();
    files.sort_by_key(|(written_at, _)| *written_at);
    Ok(files)
}

/// Returns a file of a node; that of another node as a temporary copy. `None` if the node has no such file.
pub async fn file_of_node(admin: &Admin, node: &str, filename: &str) -> Result<Option<Source>> {
    let exports = &admin.transfer.exports;
    if node == admin.node.name() {
        return exports.find(filename).map(|path| open_file(&path).map_err(failed)).transpose();
    }
    let (mut copy, mut offset) = (Spool::new(&exports.data_dir).map_err(failed)?, 0);
    loop {
        let part = ask_node(admin, node, query::TIMEOUT, ReadPart(filename.to_owned(), offset)).await?;
        let Some(part) = part.as_deref().and_then(lenient::base64) else { return Ok(None) };
        if part.is_empty() {
            return Ok(Some(Box::new(copy.finish().map_err(failed)?)));
        }
        offset += part.len() as u64;
        copy = run_blocking(move || copy.write_all(&part).map(|()| copy)).await?.map_err(failed)?;
    }
}

/// Deletes a file of a node. Returns false if it has no such file.
pub async fn delete_file_of_node(admin: &Admin, node: &str, filename: String) -> Result<bool> {
    ask_node(admin, node, query::TIMEOUT, DeleteFile(filename)).await?.map_err(|it| refusal(&it.error, it.message))
}

async fn ask_node<Q: Query>(admin: &Admin, node: &str, limit: Duration, query: Q) -> Result<Q::Reply> {
    let reply = query::ask_one_within(admin, Scope::Node(node.to_owned()), limit, query).await;
    reply.map_err(|_| Refusal::new(Code::Unnumbered, "no_existent_node", format!("{node} does not answer")))
}

async fn local_part(admin: &Admin, filename: String, offset: u64) -> Option<String> {
    let path = admin.transfer.exports.find(&filename)?;
    let read = move || -> io::Result<_> {
        let mut file = File::open(path)?;
        file.seek(SeekFrom::Start(offset))?;
        Ok(BASE64_STANDARD.encode(read_up_to(&mut file, PART_BYTES)?))
    };
    run_blocking(read).await.ok()?.ok()
}

async fn delete_local(admin: &Admin, filename: String) -> Result<bool> {
    let exports = admin.transfer.exports.clone();
    run_blocking(move || exports.delete(&filename)).await?.map_err(failed)
}

/// Returns the export files of this node, each with its modification time in seconds since 1970.
async fn local_files(admin: &Admin) -> Vec<(u64, ExportFile)> {
    let exports = admin.transfer.exports.clone();
    let files = run_blocking(move || exports.list()).await.unwrap_or_default();
    files.into_iter().map(|file| (file.written_at, file_json(admin, file))).collect()
}

/// Returns the text of an export file. As in 4.4, the answer is not wrapped in `code` and `data`.
async fn read(admin: &Admin, request: Request) -> Result<Answer> {
    let filename = request.path_part("file");
    let file = file_of_node(admin, admin.node.name(), &filename).await?;
    let file = file.ok_or_else(|| refusal("not_found", format!("there is no file {filename}")))?;
    if request.query("raw") == Some("true") {
        return large_body::send(file, Encoding::Raw, Default::default()).await.map(Answer::File);
    }
    let encoding = filename.ends_with(archive::ENDING).then_some(BASE64);
    // The file goes in the place of its mark, which no name of a file has.
    let answer = json!(FileText { filename, file: "/".to_owned(), encoding }).to_string();
    let (before, after) = answer.split_once('/').unwrap_or_default();
    let encoding = encoding.map_or(Encoding::Escaped, |_| Encoding::Base64);
    large_body::send(file, encoding, [before.to_owned(), after.to_owned()]).await.map(Answer::File)
}

/// Returns the body as it has come.
fn raw_body(request: &Request) -> Source {
    match request.large_body.clone() {
        Some(LargeBody(file)) => Box::new(file),
        None => Box::new(Cursor::new(request.bytes.to_vec())),
    }
}

/// Reads a body in JSON. A small one may have the liberties of all requests, such as fields in the query.
async fn envelope(admin: &Admin, request: &Request) -> Result<Envelope> {
    let body = match request.large_body {
        Some(_) => raw_body(request),
        None => Box::new(Cursor::new(Value::Object(request.body()?).to_string())),
    };
    let exports = admin.transfer.exports.clone();
    let mut envelope = run_blocking(move || Envelope::read(body, &exports)).await??;
    for (name, field) in envelope.fields.iter_mut().filter(|(_, it)| it.is_null() && request.needs_emqx4_format()) {
        *field = request.query(name).into();
    }
    Ok(envelope)
}

async fn upload(admin: &Admin, request: Request) -> Result<Answer> {
    let (file, name, is_packed) = if request.query("raw") == Some("true") {
        let name = request.query("filename");
        (raw_body(&request), name.map(str::to_owned), name.is_some_and(|it| it.ends_with(archive::ENDING)))
    } else {
        if request.large_body.is_none() {
            request.body::<UploadBody>()?;
        }
        let Envelope { fields, file, .. } = envelope(admin, &request).await?;
        let file = file.ok_or_else(|| Refusal::emqx4_message("missing_required_params"))?;
        (file, fields["filename"].as_str().map(str::to_owned), fields["encoding"] == BASE64)
    };
    let saved = admin.transfer.write(move |job| match is_packed {
        true => job.save_uploaded_archive(&name.unwrap_or_default(), file),
        false => job.save_uploaded_export(name.as_deref(), file),
    });
    saved.await?;
    Answer::data(&Stored { node: admin.node.name().to_owned() })
}

async fn delete(admin: &Admin, request: Request) -> Result<Answer> {
    Answer::ok_if(delete_local(admin, request.path_part("file")).await?, Refusal::emqx4_message("not_found"))
}

async fn import(admin: &Arc<Admin>, request: Request) -> Result<Answer> {
    let mut body = raw_body(&request);
    let Envelope { fields, file, body } = if admin.transfer.exports.has_archives && is_archive(&mut body) {
        Envelope { fields: Map::new(), file: None, body }
    } else {
        envelope(admin, &request).await?
    };
    let fields = Value::Object(fields);
    let word = |name: &str| fields[name].as_str().map(str::to_owned);
    // The body may be the answer of `GET /data/file/{file}`. It then contains the export, and no node needs to have the file.
    let (source, env) = match (file, word("filename")) {
        (None, Some(filename)) => {
            let path = word("path").filter(|_| request.owns_node()).map(PathBuf::from);
            (ImportSource::File { filename, path }, fields["env"].as_object().cloned().unwrap_or_default())
        }
        (file, _) => (ImportSource::Content(file.unwrap_or(body)), Map::new()),
    };
    let tenants =
        TenantChoice { only: request.optional_path_part("name"), restores_deleted: fields["restore_deleted"] == true };
    let node = word("node").filter(|name| request.scope_of_node(Some(name)) != Scope::ThisNode);
    let request = ImportRequest { source, env, tenants, requester: request.requester() };
    Answer::data(&import_from(admin, node, request).await?)
}

/// Runs an import, which goes on if the caller leaves. The file of another `node` is copied, so that the rights and the consent of
/// the caller count.
pub async fn import_from(admin: &Arc<Admin>, node: Option<String>, mut request: ImportRequest) -> Result<Imported> {
    if let (Some(node), ImportSource::File { filename, .. }) =
        (node.filter(|it| it != admin.node.name()), &request.source)
    {
        match file_of_node(admin, &node, filename).await? {
            Some(copy) => request.source = ImportSource::Content(copy),
            // Only that node can read a directory that it has set aside.
            None if !request.requester.is_api_key && request.tenants == TenantChoice::default() => {
                let done = ask_node(admin, &node, IMPORT_TIMEOUT, ImportFile(filename.clone(), request.env)).await?;
                return done.map_err(|it| refusal(&it.error, it.message));
            }
            None => return Err(refusal("not_found", "backup file not found")),
        }
    }
    let admin = admin.clone();
    platform::task::spawn(async move { import_here(&admin, request).await }).await.map_err(|_| Refusal::stopping())?
}

/// Returns when all running nodes use the imported rules and settings.
async fn import_here(admin: &Admin, request: ImportRequest) -> Result<Imported> {
    let consent = request.requester.consent;
    let mut import = Import::open(admin, request).await?;
    let Some(document) = import.document.take() else { return import.run(admin).await };
    let load = |mode| rules::load(admin, &document, Overlay::Merge, mode, consent);
    load(LoadMode::Check).await.map_err(|it| it.needs_yes.map_or_else(|| nothing_imported(it.message), |it| *it))?;
    let mut done = import.run(admin).await?;
    let skipped = load(LoadMode::Store).await;
    let skipped = skipped.map_err(|it| import_failed(format!("all is imported but the rules: {}", it.message)))?;
    done.skip("rules and connectors", skipped);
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
