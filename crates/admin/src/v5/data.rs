//! Backups: the routes below `data/`, and the commands `data export` and `data import`.

use std::io::Cursor;
use std::path::Path;
use std::sync::Arc;

use emqx5::data::archive;
use hyper::Method;
use management::Admin;
use management::refusal::run_blocking;
use management::transfer::import::{ImportRequest, ImportSource};
use management::transfer::{Accounts, upload};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::time::rfc3339;
use super::{Error, Reply, Request, Result, Route, multipart, route_table};
use crate::api::data;
use crate::ctl::call::CommandCall;
use crate::ctl::command::{Command, command};
use crate::ctl::data::{IMPORT, JOB_TIMEOUT, progress};
use crate::ctl::failure::{Failure, Outcome};
use crate::rest::large_body::{self, Encoding, LargeBody};

pub(super) const ROUTES: &[Route] = route_table! {
    POST "data/export" Administrator export, "Writes the data of the cluster to an archive in data/backup.";
    POST "data/import" Administrator import, "Imports an archive that a node has.";
    GET "data/files" Administrator list, "Lists the archives of all running nodes, the latest first.";
    POST "data/files" Administrator upload, "Stores an archive on this node.";
    GET "data/files/{filename}" Administrator download, "Returns an archive.";
    DELETE "data/files/{filename}" Administrator delete, "Deletes an archive.";
};

pub(super) const COMMANDS: &[Command] = &[
    EXPORT,
    Command {
        words: "data export --dir <Dir>",
        description: "Export data, and move the archive to a directory",
        ..EXPORT
    },
    Command { description: "Import a backup or an export", options: &[], ..IMPORT }
        .run(|call| crate::ctl::data::import(call, "Data has been imported successfully.")),
];

const EXPORT: Command =
    command("data export", "Export data").post("/api/v5/data/export").columns("node filename size").run(export_command);

#[derive(Serialize, Deserialize)]
struct FileJson {
    node: String,
    size: u64,
    filename: String,
    created_at: String,
    created_at_sec: u64,
}

impl FileJson {
    fn new(node: String, filename: String, size: u64, at: u64) -> FileJson {
        FileJson { node, size, filename, created_at: rfc3339(at), created_at_sec: at }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ImportBody {
    filename: String,
    node: Option<String>,
}

async fn export(admin: &Admin, request: Request) -> Result<Reply> {
    // A whole export in place of a part would overwrite too much when it is imported.
    if !request.body.is_empty() && !request.body::<Map<String, Value>>()?.is_empty() {
        return Err(Error::bad_request("An export has all data: root_keys and table_sets are not supported"));
    }
    let accounts = Accounts::of(&request.requester());
    let file = admin.transfer.write(move |job| job.export_archive(accounts)).await?;
    Reply::ok(&FileJson::new(admin.node.name().to_owned(), file.name, file.size, file.written_at))
}

async fn import(admin: &Arc<Admin>, request: Request) -> Result<Reply> {
    let ImportBody { filename, node } = request.body()?;
    let (source, requester) = (ImportSource::File { filename, path: None }, request.requester());
    let import = ImportRequest { source, env: Map::new(), tenants: Default::default(), requester };
    let done = data::import_from(admin, node, import).await;
    // The answer has no body, so only the log can name the rest.
    for (kind, names) in done.map_err(|refusal| Error::bad_request(refusal.message))?.skipped {
        tracing::warn!(kind, names = names.join(", "), "entries of a backup are not imported");
    }
    Reply::no_content()
}

async fn list(admin: &Admin, request: Request) -> Result<Reply> {
    let (page, mut files) = (request.page()?, data::files_of_cluster(admin).await?);
    files.retain(|(_, file)| file.filename.ends_with(archive::ENDING));
    let files = files.into_iter().rev().map(|(at, file)| FileJson::new(file.node, file.filename, file.size, at));
    Reply::page(&page.select_from(files), page)
}

async fn upload(admin: &Admin, request: Request) -> Result<Reply> {
    let (name, packed) = if let Some(LargeBody(form)) = request.large_body.clone() {
        let (content_type, dir) =
            (request.header("content-type").unwrap_or_default().to_owned(), admin.transfer.exports.data_dir.clone());
        let found = run_blocking(move || multipart::large_file(&content_type, &form, &dir)).await?;
        found.map_err(|why| Error::bad_request(why.to_string()))?
    } else {
        request.uploaded_file().map(|file| (file.name, Box::new(Cursor::new(file.bytes.to_vec())) as _))?
    };
    admin.transfer.write(move |job| job.save_uploaded_archive(&name, packed)).await?;
    Reply::no_content()
}

async fn download(admin: &Admin, request: Request) -> Result<Reply> {
    let node = request.query("node").unwrap_or(admin.node.name());
    let mut file = data::file_of_node(admin, node, &archive_name(&request)?).await?.ok_or_else(not_found)?;
    let (is_key, exports) = (request.is_api_key(), admin.transfer.exports.clone());
    let allowed =
        run_blocking(move || (!is_key || upload::lacks_accounts(&exports, &mut file)).then_some(file)).await?;
    let file =
        allowed.ok_or_else(|| Error::forbidden("An API key can download only an archive that a key has exported"))?;
    Reply::file(large_body::send(file, Encoding::Raw, Default::default()).await?)
}

async fn delete(admin: &Admin, request: Request) -> Result<Reply> {
    let node = request.query("node").unwrap_or(admin.node.name());
    let has_existed = data::delete_file_of_node(admin, node, archive_name(&request)?).await?;
    if has_existed { Reply::no_content() } else { Err(not_found()) }
}

fn archive_name(request: &Request) -> Result<String> {
    let name = Some(request.path_part("filename")).filter(|name| name.ends_with(archive::ENDING));
    name.ok_or_else(|| Error::bad_request("The name of a backup ends in .tar.gz"))
}

fn not_found() -> Error {
    Error::not_found("backup file not found")
}

fn export_command(call: &mut CommandCall<'_>) -> Outcome {
    let file: FileJson =
        call.send_with_progress(|api| api.v5(Method::POST, "data/export", None), JOB_TIMEOUT, progress)?;
    let mut path = call.api.node.data_dir.join("backup").join(&file.filename);
    if let Some(dir) = call.value("Dir").as_deref().map(Path::new) {
        let (from, to) = (path, dir.join(&file.filename));
        let moved = std::fs::create_dir_all(dir)
            .and_then(|()| std::fs::copy(&from, &to))
            .and_then(|_| std::fs::File::open(&to)?.sync_all())
            .and_then(|()| platform::atomic_file::sync_parent(&to))
            .and_then(|()| std::fs::remove_file(&from));
        moved.map_err(|error| {
            let why = format!("{} cannot be moved to {}: {error}", from.display(), dir.display());
            Failure::bare("failed", &why)
        })?;
        path = to;
    }
    call.print(&file, format!("Data has been successfully exported to {}.\n", path.display()))
}
