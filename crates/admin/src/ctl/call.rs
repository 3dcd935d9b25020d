//! One run of a command: makes the request of its row from the values of the user, and prints the answer.

use std::io::{self, Write};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

use hyper::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::api_client::{ApiClient, percent_encode, with_query};
use super::command::{Command, Text, Verb};
use super::failure::{Failure, NOT_FOUND, Outcome};
use super::table::{self, Table};
use super::term::{Program, escape_control_characters, fill, items, printable, replace_names};
use crate::api::clients::BRIEF;

/// Interval between two progress messages.
const REPORT_EVERY: Duration = Duration::from_millis(if cfg!(test) { 50 } else { 2_000 });

pub(crate) struct CommandCall<'a> {
    pub command: &'static Command,
    /// An object with the arguments and options that the user has given, by their names.
    pub given: Value,
    pub api: ApiClient,
    pub program: Program,
    pub json: bool,
    pub out: &'a mut dyn Write,
    pub err: &'a mut dyn Write,
}

impl CommandCall<'_> {
    /// The text of an argument or option, if it is given.
    pub fn value(&self, name: &str) -> Option<String> {
        self.given.get(name).map(plain)
    }

    /// The text of an argument. Empty if it is not given.
    pub fn arg(&self, name: &str) -> String {
        self.value(name).unwrap_or_default()
    }

    /// Returns the text of an argument or option, and leaves it out of the request.
    pub fn take(&mut self, name: &str) -> Option<String> {
        self.given.as_object_mut()?.remove(name).as_ref().map(plain)
    }

    pub fn flag(&self, name: &str) -> bool {
        self.given[name] == true
    }

    /// Runs a command that has no function of its own.
    pub fn run_request(&mut self) -> Outcome {
        if self.command.has_pages {
            return self.print_pages();
        }
        let answer: Value = self.send()?;
        if self.command.method != Verb::Get && !self.json {
            let warnings = items(&answer["warnings"]).filter_map(Value::as_str).map(str::to_owned);
            let partial = answer["warning"].as_str().map(|why| format!("for some or all of them, {why}"));
            self.api.warnings.extend(warnings.chain(partial));
        }
        self.show(answer.pointer(self.command.part).ok_or_else(Failure::not_found)?)
    }

    /// Runs a deletion that `emqx_ctl` confirms also for an unknown name, as EMQ X 4.4 does.
    pub fn run_lenient_deletion(&mut self) -> Outcome {
        match self.run_request() {
            Err(Failure::Refused(refused)) if refused.error == "not_found" && self.program != Program::Flockmq => {
                self.show(&Value::Null)
            }
            outcome => outcome,
        }
    }

    /// Sends the request of the row, and returns the data of the answer.
    pub fn send<T: DeserializeOwned>(&mut self) -> Result<T, Failure> {
        let (path, body) = self.request()?;
        match path.strip_prefix("/api/v5/") {
            Some(path) => self.api.v5(self.command.method.into(), path, body),
            None => self.api.send(self.command.method.into(), &path, body),
        }
    }

    /// Returns the path and the body of the row's request.
    pub fn request(&self) -> Result<(String, Option<Value>), Failure> {
        let template = self.command.cluster_path.filter(|_| self.program == Program::Flockmq);
        self.request_to(template.unwrap_or(self.command.path))
    }

    /// The same with another path.
    pub fn request_to(&self, template: &str) -> Result<(String, Option<Value>), Failure> {
        let command = self.command;
        let mut path = if template.starts_with('/') { String::new() } else { "/api/v4/".to_owned() };
        path += &replace_names(template, |name| percent_encode(&self.arg(name)));
        // Nothing has the empty name, and the path would mean something else without it.
        if path.split('?').next().is_some_and(|path| path.ends_with('/') || path.contains("//")) {
            return Err(Failure::not_found());
        }
        let mut body = command.fields.and_then(|json| json.parse::<Value>().ok());
        let parameters = command.arguments().chain(command.free_options());
        for parameter in parameters.filter(|it| !template.contains(&format!("{{{}}}", it.name))) {
            let (field, value) = (parameter.field_name(), self.given.get(parameter.name));
            if parameter.is_in_query || matches!(command.method, Verb::Get | Verb::Delete) {
                if let Some(value) = value {
                    path = with_query(&path, &format!("{field}={}", percent_encode(&plain(value))));
                }
                continue;
            }
            let body = body.get_or_insert_with(|| json!({}));
            if let Some(value) = value {
                *field.split('.').fold(body, |object, name| &mut object[name]) = value.clone();
            }
        }
        Ok((path, body))
    }

    /// Prints a result as the row says.
    pub fn show(&mut self, document: &Value) -> Outcome {
        let text = match (self.columns(), document) {
            _ if self.json => String::new(),
            (_, Value::Array(all)) if all.is_empty() => self.empty_list().to_owned(),
            (Some(columns), _) => table::render(document, columns),
            (None, Value::Array(all)) => all.iter().map(|item| self.text_of(item)).collect(),
            (None, _) => self.text_of(document),
        };
        self.write(document, &text)
    }

    /// Prints a result with its own text. `flockmq` prints the columns of the row instead, if it has some.
    pub fn print<T: Serialize>(&mut self, document: &T, text: impl AsRef<str>) -> Outcome {
        match self.command.columns {
            Some(_) if self.program == Program::Flockmq => self.show(&json!(document)),
            _ => self.write(document, text.as_ref()),
        }
    }

    fn write<T: Serialize>(&mut self, document: &T, text: &str) -> Outcome {
        if self.json {
            serde_json::to_writer(&mut self.out, document).map_err(io::Error::from)?;
        }
        Ok(self.out.write_all(if self.json { "\n" } else { text }.as_bytes())?)
    }

    fn columns(&self) -> Option<&'static str> {
        self.command.columns.filter(|_| self.program == Program::Flockmq || self.command.text.is_none())
    }

    fn empty_list(&self) -> &'static str {
        // Beside a text, the sentence of the row is that of EMQ X.
        let has_own = self.command.text.is_none() && !self.command.empty.is_empty();
        if self.columns().is_none() || has_own { self.command.empty } else { table::EMPTY }
    }

    fn text_of(&self, item: &Value) -> String {
        match self.command.text {
            None => "ok\n".to_owned(),
            Some(Text::Lines(lines)) => lines(item),
            Some(Text::Template(template)) => {
                replace_names(template, |name| printable(self.given.get(name).unwrap_or(&item[name]))) + "\n"
            }
        }
    }

    /// Prints a list of any length. Only a table waits for the last page.
    fn print_pages(&mut self) -> Outcome {
        let mut table = self.columns().filter(|_| !self.json).map(Table::new);
        let (mut path, mut is_empty) = (self.request()?.0, true);
        if table.is_some() && self.command.has_brief_items {
            path = with_query(&path, &format!("{BRIEF}=true"));
        }
        // Nothing is written before the first page arrives, so that an earlier failure is a valid JSON document.
        let mut api = self.api.with_new_connection();
        let read = api.for_each_item(&path, |item| {
            match &mut table {
                Some(table) => table.add_json(item).map_err(Failure::invalid_answer)?,
                None if self.json => write!(self.out, "{}\n{item}", if is_empty { '[' } else { ',' })?,
                None => {
                    let item = serde_json::from_str(item).map_err(Failure::invalid_answer)?;
                    self.out.write_all(self.text_of(&item).as_bytes())?;
                }
            }
            is_empty = false;
            Ok(())
        });
        self.api.silent.extend(api.silent);
        self.api.warnings.extend(api.warnings);
        read?;
        let end = match table {
            _ if self.json && is_empty => "[]\n",
            _ if self.json => "\n]\n",
            _ if is_empty => self.empty_list(),
            Some(table) => &table.finish(),
            None => "",
        };
        Ok(self.out.write_all(end.as_bytes())?)
    }

    /// Gives a refusal of the node the text that the row has for it.
    pub(super) fn with_text_of_row(&self, failure: Failure) -> Failure {
        // EMQ X has no such refusal, so that it has one text in all commands.
        let refused = match failure {
            Failure::Refused(refused) if refused.error != "needs_yes" => refused,
            other => return other,
        };
        let text = match self.command.missing.filter(|_| refused.error == "not_found") {
            Some(NOT_FOUND) => return Failure::not_found(),
            Some(template) => fill(template, &self.given),
            None => replace_names(self.command.refusal, |name| match name {
                "cause" => (self.command.cause)(&refused),
                _ => escape_control_characters(&self.arg(name)),
            }),
        };
        Failure::Refused(refused).with_text(text + "\n")
    }

    /// Sends a POST request that may take up to `limit`. Meanwhile prints the lines of `progress` to standard error.
    pub fn post_with_progress<T: DeserializeOwned + Send>(
        &mut self,
        path: &str,
        body: Option<Value>,
        limit: Duration,
        progress: impl Fn(&mut ApiClient) -> Option<String>,
    ) -> Result<T, Failure> {
        self.send_with_progress(|api| api.send(Method::POST, path, body), limit, progress)
    }

    /// Like [`CommandCall::post_with_progress`], for any request.
    pub fn send_with_progress<T: Send>(
        &mut self,
        request: impl FnOnce(&mut ApiClient) -> Result<T, Failure> + Send,
        limit: Duration,
        progress: impl Fn(&mut ApiClient) -> Option<String>,
    ) -> Result<T, Failure> {
        let mut job = self.api.with_new_connection();
        job.change_timeout = limit;
        let (done, answer) = channel();
        thread::scope(|scope| {
            scope.spawn(move || drop(done.send((request(&mut job), job.warnings))));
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
}

fn plain(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}
