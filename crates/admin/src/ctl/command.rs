//! The definition of an `emqx_ctl` command, and the state of one invocation.

use std::io::{self, Write};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

use hyper::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::api_client::ApiClient;
use super::failure::{Failure, Outcome};
use super::flockmq::table::{self, Table};
use super::login_options::LoginOptions;

/// Interval between two progress messages.
const REPORT_EVERY: Duration = Duration::from_millis(if cfg!(test) { 50 } else { 2_000 });

pub(crate) struct Command {
    /// The words of the command. Words in angle brackets are arguments. `[Options]` at the end takes all further words.
    pub words: &'static str,
    /// The description in the usage text. A command with an empty description is not listed there.
    pub description: &'static str,
    pub run: fn(&mut CommandCall<'_>) -> Outcome,
}

/// A list of commands. Each row is `"words" => function, "description";`.
macro_rules! command_table {
    ($($words:literal => $run:expr, $description:literal;)*) => {
        &[$($crate::ctl::command::Command { words: $words, description: $description, run: $run }),*]
    };
}
pub(crate) use command_table;

impl Command {
    pub fn first_word(&self) -> &'static str {
        self.words.split(' ').next().unwrap_or_default()
    }

    /// Returns the arguments if the command line `words` matches this command.
    pub fn matches<'a>(&self, words: &[&'a str]) -> Option<Vec<&'a str>> {
        let mut pattern: Vec<&str> = self.words.split_whitespace().collect();
        let has_options = pattern.pop_if(|last| *last == "[Options]").is_some();
        let (words, options) = words.split_at_checked(pattern.len())?;
        if !has_options && !options.is_empty() {
            return None;
        }
        let mut args = Vec::new();
        for (expected, word) in pattern.into_iter().zip(words) {
            match expected.starts_with('<') {
                // A word with a leading `--` is never a node name or `<Tags>`. A client id may have that prefix.
                true if ["<Node>", "<Tags>"].contains(&expected) && word.starts_with("--") => return None,
                true => args.push(*word),
                false if expected == *word => {}
                false => return None,
            }
        }
        args.extend(options);
        Some(args)
    }
}

/// One invocation of a command: its arguments, its API client and its output streams.
pub(crate) struct CommandCall<'a> {
    /// The arguments: the words that were given for the `<placeholders>` of the command.
    pub args: Vec<&'a str>,
    pub login: LoginOptions<'a>,
    pub api: ApiClient,
    pub json: bool,
    /// The fields of the JSON document that `flockmq` shows in place of the text.
    pub view: Option<&'static str>,
    pub out: &'a mut dyn Write,
    pub err: &'a mut dyn Write,
}

impl CommandCall<'_> {
    /// The n-th argument. Empty if this form of the command does not have it.
    pub fn arg(&self, n: usize) -> String {
        self.args.get(n).copied().unwrap_or_default().to_owned()
    }

    /// Prints the result: the text, or the document with `--json`.
    pub fn print<T: Serialize>(&mut self, document: &T, text: impl AsRef<str>) -> Outcome {
        if self.json {
            serde_json::to_writer(&mut self.out, document).map_err(io::Error::from)?;
            self.out.write_all(b"\n")?;
        } else if let Some(view) = self.view {
            self.out.write_all(table::render(&serde_json::json!(document), view).as_bytes())?;
        } else {
            self.out.write_all(self.api.with_own_name(text.as_ref()).as_bytes())?;
        }
        Ok(())
    }

    /// Sends a POST request that may take up to `limit`. Meanwhile prints the lines of `progress` to standard error.
    pub fn post_with_progress<T: DeserializeOwned + Send>(
        &mut self,
        path: &str,
        body: Option<Value>,
        limit: Duration,
        progress: impl Fn(&mut ApiClient) -> Option<String>,
    ) -> Result<T, Failure> {
        let mut job = self.api.with_new_connection();
        job.set_change_timeout(limit);
        let (done, answer) = channel();
        thread::scope(|scope| {
            scope.spawn(move || drop(done.send((job.send(Method::POST, path, body), job.warnings))));
            loop {
                match answer.recv_timeout(REPORT_EVERY) {
                    Ok((answer, warnings)) => {
                        self.api.warnings.extend(warnings);
                        return answer;
                    }
                    Err(RecvTimeoutError::Disconnected) => {
                        return Err(Failure::Broken("the request has failed".into()));
                    }
                    Err(RecvTimeoutError::Timeout) => {}
                }
                if let Some(line) = progress(&mut self.api) {
                    // Progress goes to stderr, as it is not part of the command's output. It is written on this thread,
                    // because this thread may already hold the lock of stderr.
                    let _ = writeln!(io::stderr(), "{line}");
                }
            }
        })
    }

    /// Prints a list of any length, page by page as it arrives. `line` formats an item.
    pub fn print_list<T: DeserializeOwned>(&mut self, path: &str, line: impl Fn(&T) -> String) -> Outcome {
        if let Some(view) = self.view.filter(|_| !self.json) {
            let mut table = Table::new(view);
            self.api.get_pages(path, &mut |item| {
                table.add(&item);
                Ok(())
            })?;
            return Ok(self.out.write_all(table.finish().as_bytes())?);
        }
        let (out, json) = (&mut *self.out, self.json);
        let mut is_first = true;
        // Nothing is written before the first page arrives, so that an earlier failure can be printed as a valid JSON
        // document.
        self.api.get_pages(path, &mut |item: Value| {
            if json {
                out.write_all(if is_first { b"[\n" } else { b",\n" })?;
                serde_json::to_writer(&mut *out, &item).map_err(io::Error::from)?;
            } else {
                let item = T::deserialize(&item).map_err(Failure::invalid_answer)?;
                out.write_all(line(&item).as_bytes())?;
            }
            is_first = false;
            Ok(())
        })?;
        if json {
            out.write_all(if is_first { b"[]\n" } else { b"\n]\n" })?;
        }
        Ok(())
    }
}
