//! Backups: the routes below `data/`, and the commands `data export` and `data import`.

use std::path::Path;

use emqx5::data::archive;
use hyper::Method;
use management::Admin;
use management::transfer::Accounts;
use management::transfer::import::ImportSource;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::time::rfc3339;
use super::{Error, Reply, Request, Result, Route, route_table};
use crate::api::data::{self, refusal};
use crate::ctl::call::CommandCall;
use crate::ctl::command::{Command, command};
use crate::ctl::data::{IMPORT, JOB_TIMEOUT};
use crate::ctl::failure::{Failure, Outcome};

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
    if !request.bytes().is_empty() && !request.body::<Map<String, Value>>()?.is_empty() {
        return Err(Error::bad_request("An export has all data: root_keys and table_sets are not supported"));
    }
    let accounts = if request.is_api_key() { Accounts::Excluded } else { Accounts::Included };
    let file = admin.transfer.spawn(move |transfer| transfer.export_archive(accounts)).await.map_err(refusal)?;
    Reply::ok(&FileJson::new(admin.node.name().to_owned(), file.name, file.size, file.written_at))
}

async fn import(admin: &Admin, request: Request) -> Result<Reply> {
    let ImportBody { filename, node } = request.body()?;
    let done = match node.filter(|node| node != admin.node.name()) {
        Some(node) if !request.is_api_key() => data::import_on_node(admin, &node, filename, Map::new()).await,
        // The other node would not know that the caller is a key.
        Some(node) => {
            let bytes = data::file_of_node(admin, &node, &filename).await?;
            let source = ImportSource::Archive(bytes.ok_or_else(|| Error::bad_request("backup file not found"))?);
            data::import_on_this_node(admin, source, request.requester()).await.map_err(refusal)
        }
        None => {
            let source = ImportSource::File { filename, path: None, env: Map::new() };
            data::import_on_this_node(admin, source, request.requester()).await.map_err(refusal)
        }
    };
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
    let file = request.uploaded_file()?;
    let (name, bytes) = (file.name, file.bytes.to_vec());
    admin.transfer.spawn(move |transfer| transfer.save_uploaded_archive(&name, &bytes)).await.map_err(refusal)?;
    Reply::no_content()
}

async fn download(admin: &Admin, request: Request) -> Result<Reply> {
    let node = request.query("node").unwrap_or(admin.node.name());
    let bytes = data::file_of_node(admin, node, &archive_name(&request)?).await?.ok_or_else(not_found)?;
    let is_key = request.is_api_key();
    let allowed =
        admin.transfer.spawn(move |transfer| Ok((!is_key || transfer.lacks_accounts(&bytes)).then_some(bytes)));
    let forbidden = || Error::forbidden("An API key can download only an archive that a key has exported");
    Reply::bytes("application/octet-stream", allowed.await.map_err(refusal)?.ok_or_else(forbidden)?)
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
    call.api.set_change_timeout(JOB_TIMEOUT);
    let file: FileJson = call.api.v5(Method::POST, "data/export", None)?;
    let mut path = call.api.data_dir().join("backup").join(&file.filename);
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
