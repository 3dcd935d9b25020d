//! The place of the continuous backup: a directory, or a folder in a bucket. An object appears there whole or not at all.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use integration::definition::Resource;
use integration::environment::Environment;
use integration::form::Params;
use integration::record_kinds::RESOURCES;
use integration::sinks::object::{BACKEND_S3, S3};
use platform::task::spawn_blocking;
use serde_json::json;

use super::Result;
use crate::Admin;
use crate::rule_engine::records::decode;

pub enum Target {
    Directory(PathBuf),
    /// With the folder, which is empty or ends with a slash.
    Bucket(Box<S3>, String),
}

impl Target {
    /// Opens the value of `backup.target`.
    pub(super) fn of_setting(admin: &Admin, place: &str) -> Result<Target> {
        let Some(rest) = place.strip_prefix("s3:") else { return Ok(Target::Directory(place.into())) };
        let (id, folder) = rest.split_once('/').unwrap_or((rest, ""));
        let resource = admin.node.records(RESOURCES).get(id).and_then(|record| decode::<Resource>(&record));
        let resource = resource.filter(|it| it.type_name == BACKEND_S3.name);
        let resource = resource.ok_or_else(|| format!("there is no resource {id} of the type {}", BACKEND_S3.name))?;
        Target::bucket(&resource.config, &admin.integration.engine.environment(), folder)
    }

    /// Opens a directory, or `s3://BUCKET/FOLDER` by the variables that the tools of AWS read. This needs no node.
    pub fn of_argument(place: &str) -> Result<Target> {
        let Some(rest) = place.strip_prefix("s3://") else {
            if place.starts_with("s3:") {
                return Err("no resource exists without a node. Name the bucket: s3://BUCKET/FOLDER".into());
            }
            return fs::metadata(place)
                .map(|_| Target::Directory(place.into()))
                .map_err(|why| format!("{place}: {why}"));
        };
        let (bucket, folder) = rest.split_once('/').unwrap_or((rest, ""));
        let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        let needed = |name| variable(name).ok_or_else(|| format!("set the variable {name}"));
        let region = variable("AWS_REGION").unwrap_or_else(|| "us-east-1".into());
        let mut config = json!({
            "url": variable("AWS_ENDPOINT_URL").unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com")),
            "region": region,
            "bucket": bucket,
            "access_key_id": needed("AWS_ACCESS_KEY_ID")?,
            "secret_access_key": needed("AWS_SECRET_ACCESS_KEY")?,
        });
        for (field, name) in [("session_token", "AWS_SESSION_TOKEN"), ("cacertfile", "AWS_CA_BUNDLE")] {
            variable(name).into_iter().for_each(|value| config[field] = value.into());
        }
        net::tls::install_provider();
        let config = Params(config.as_object().cloned().unwrap_or_default());
        Target::bucket(&config, &Environment::new("", Path::new("/")), folder)
    }

    fn bucket(config: &Params, environment: &Environment, folder: &str) -> Result<Target> {
        let folder = String::from_iter(folder.split('/').filter(|it| !it.is_empty()).flat_map(|it| [it, "/"]));
        Ok(Target::Bucket(Box::new(S3::for_backup(config, environment)?), folder))
    }

    pub(super) async fn write(&self, name: &str, bytes: Vec<u8>) -> Result<()> {
        match self {
            Target::Bucket(s3, folder) => s3.write(&format!("{folder}{name}"), bytes).await,
            Target::Directory(dir) => {
                on_disk(dir.join(name), move |path| {
                    // The target itself is not made: a share that is not mounted would fill the disk of the node unnoticed.
                    for folder in
                        [2, 1].map(|up| path.ancestors().nth(up)).into_iter().flatten().filter(|it| !it.exists())
                    {
                        fs::DirBuilder::new().mode(0o700).create(folder)?;
                        platform::atomic_file::sync_parent(folder)?;
                    }
                    platform::atomic_file::write_atomically(path, &bytes)
                })
                .await
            }
        }
    }

    pub(super) async fn read(&self, name: &str, size: u64) -> Result<Vec<u8>> {
        match self {
            Target::Bucket(s3, folder) => s3.read(&format!("{folder}{name}"), size).await,
            Target::Directory(dir) => on_disk(dir.join(name), |path| fs::read(path)).await,
        }
    }

    /// Returns the names below a folder of the target, which is empty or ends with a slash, each with its size.
    pub(super) async fn list(&self, below: &str) -> Result<Vec<(String, u64)>> {
        match self {
            Target::Bucket(s3, folder) => {
                let all = s3.list(&format!("{folder}{below}")).await?.into_iter();
                // A server may encode the names in another way than the folder.
                let levels = folder.matches('/').count();
                Ok(all
                    .filter_map(|(name, size)| Some((name.splitn(levels + 1, '/').nth(levels)?.to_owned(), size)))
                    .collect())
            }
            Target::Directory(dir) => {
                let below = below.to_owned();
                on_disk(dir.join(&below), move |path| {
                    let mut all = Vec::new();
                    list_files(path, &below, &mut all).map(|()| all)
                })
                .await
            }
        }
    }

    pub(super) async fn delete(&self, name: &str) -> Result<()> {
        match self {
            Target::Bucket(s3, folder) => s3.delete(&format!("{folder}{name}")).await,
            // The folder of a run goes with its last file.
            Target::Directory(dir) => {
                on_disk(dir.join(name), |path| fs::remove_file(path).map(|()| _ = path.parent().map(fs::remove_dir)))
                    .await
            }
        }
    }
}

async fn on_disk<T: Send + 'static>(
    path: PathBuf,
    work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
) -> Result<T> {
    let done = spawn_blocking(move || work(&path).map_err(|why| format!("{}: {why}", path.display()))).await;
    done.map_err(|_| "the node stops")?
}

/// A file that vanishes meanwhile is left out, and so are deeper folders than those of a run.
fn list_files(dir: &Path, prefix: &str, all: &mut Vec<(String, u64)>) -> io::Result<()> {
    let entries = match fs::read_dir(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound && !prefix.is_empty() => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        let name = format!("{prefix}{}", entry.file_name().to_string_lossy());
        match entry.metadata() {
            Ok(found) if found.is_file() => all.push((name, found.len())),
            Ok(found) if found.is_dir() && prefix.matches('/').count() < 2 && !name.ends_with("lost+found") => {
                list_files(&entry.path(), &(name + "/"), all)?
            }
            _ => {}
        }
    }
    Ok(())
}
