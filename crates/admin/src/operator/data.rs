//! Exports and imports.

use std::time::Duration;

use crate::api::data::{Data, ExportFile, Imported, Progress, Source};
use crate::api::{Code, Refusal, Result, Scope};
use cluster::NodeName;
use platform::format::bare_time;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::Operator;
use super::ask::Question;
use crate::exports::Export;
use crate::transfer::{Failure, Transfer};
use node::control::message::ControlCommand;

/// Time limit for an import by another node.
const IMPORT_TIMEOUT: Duration = Duration::from_secs(3600);

/// Largest file that is returned as an answer, in bytes.
const READ_BYTES_MAX: u64 = 64 << 20;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum DataQuestion {
    /// The files of the node, each with its time in seconds since 1970.
    ExportFiles,
    /// Imports a file of the node, with keys that replace those of the file.
    ImportFile(String, Map<String, Value>),
}

impl Question for DataQuestion {
    async fn answer(self, node: &Operator) -> Value {
        match self {
            DataQuestion::ExportFiles => {
                let files = node.transfer(|transfer| Ok(transfer.exports.list())).await.unwrap_or_default();
                json!(
                    files.into_iter().map(|file| (file.written_at, node.file_json(file))).collect::<Vec<_>>()
                )
            }
            DataQuestion::ImportFile(filename, env) => {
                let source = Source::File { filename, path: None, env };
                json!(node.transfer(|transfer| transfer.import(source)).await)
            }
        }
    }
}

impl Data for Operator {
    async fn export_data(&self, with_retained: bool) -> Result<ExportFile> {
        let file = self.transfer(move |transfer| transfer.export(with_retained)).await.map_err(refusal)?;
        Ok(self.file_json(file))
    }

    async fn export_files(&self) -> Result<Vec<ExportFile>> {
        let answers =
            self.ask_nodes::<Vec<(u64, ExportFile)>>(Scope::Cluster, DataQuestion::ExportFiles).await?;
        let mut files: Vec<_> = answers.into_iter().flat_map(|(_, files)| files).collect();
        files.sort_by_key(|(written_at, _)| *written_at);
        Ok(files.into_iter().map(|(_, file)| file).collect())
    }

    async fn read_export(&self, filename: String) -> Result<String> {
        let read = move |transfer: &Transfer| {
            let not_found = || Failure::new("not_found", format!("there is no file {filename}"));
            let path = transfer.exports.find(&filename).ok_or_else(not_found)?;
            if path.metadata().is_ok_and(|found| found.len() > READ_BYTES_MAX) {
                return Err(Failure::new("too_large", format!("copy {} instead", path.display())));
            }
            std::fs::read_to_string(path).map_err(|error| Failure::new("failed", error))
        };
        self.transfer(read).await.map_err(refusal)
    }

    async fn store_export(&self, filename: Option<String>, text: String) -> Result<()> {
        let store = move |transfer: &Transfer| transfer.store(filename.as_deref(), &text);
        self.transfer(store).await.map(drop).map_err(refusal)
    }

    async fn delete_export(&self, filename: String) -> Result<bool> {
        let delete = move |transfer: &Transfer| {
            transfer.exports.delete(&filename).map_err(|error| Failure::new("failed", error))
        };
        self.transfer(delete).await.map_err(refusal)
    }

    async fn import_data(&self, scope: Scope, source: Source) -> Result<Imported> {
        match (scope, source) {
            (Scope::Node(node), Source::File { filename, env, .. }) => {
                let question = DataQuestion::ImportFile(filename, env);
                let body = serde_json::to_vec(&question).unwrap_or_default();
                let unknown =
                    || Refusal::new(Code::Unnumbered, "no_existent_node", format!("{node} does not answer"));
                let name = NodeName::parse(&node).map_err(|_| unknown())?;
                let limit = IMPORT_TIMEOUT;
                let answer =
                    self.control.ask(|reply| ControlCommand::AskMember { name, body, limit, reply }).await;
                let Ok(Ok(answer)) = answer else { return Err(unknown()) };
                let answer: std::result::Result<Imported, Failure> =
                    serde_json::from_slice(&answer).map_err(|_| unknown())?;
                answer.map_err(refusal)
            }
            (_, source) => self.transfer(|transfer| transfer.import(source)).await.map_err(refusal),
        }
    }

    fn data_progress(&self) -> Progress {
        self.transfer.progress()
    }
}

impl Operator {
    /// Works with the exports on a thread for blocking work.
    async fn transfer<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Transfer) -> std::result::Result<T, Failure> + Send + 'static,
    ) -> std::result::Result<T, Failure> {
        let transfer = self.transfer.clone();
        let done = tokio::task::spawn_blocking(move || work(&transfer)).await;
        done.unwrap_or_else(|_| Err(Failure::new("failed", "the node stops")))
    }

    fn file_json(&self, file: Export) -> ExportFile {
        ExportFile {
            filename: file.name,
            size: file.size,
            created_at: bare_time(file.written_at * 1_000),
            node: self.name.clone(),
        }
    }
}

fn refusal(failure: Failure) -> Refusal {
    let Failure { error, message } = failure;
    let code = match error.as_str() {
        "unsupported_version" => Code::Word,
        "bad_parameter" => Code::BadParameter,
        _ => Code::Unnumbered,
    };
    Refusal::new(code, error, message)
}
