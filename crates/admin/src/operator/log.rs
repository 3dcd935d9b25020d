//! Levels and destinations of the log.

use crate::api::log::{Log, LogChange, LogHandler, LogState};
use crate::api::{Code, Refusal, Result};
use config::LogTo;

use super::Operator;
use platform::log::{self, Level, Threshold};

impl Log for Operator {
    async fn log(&self) -> Result<LogState> {
        Ok(self.log_state())
    }

    async fn set_log_level(&self, level: String) -> Result<LogState> {
        log::set_level(parse_level(&level)?);
        Ok(self.log_state())
    }

    async fn set_primary_log_level(&self, level: String) -> Result<LogState> {
        log::set_threshold(Threshold::Primary, parse_level(&level)?);
        Ok(self.log_state())
    }

    async fn change_log_handler(&self, id: String, change: LogChange) -> Result<LogState> {
        if !self.log_state().handlers.iter().any(|handler| handler.id == id) {
            return Err(Refusal::not_found(format!("there is no handler {id}")));
        }
        match change {
            LogChange::Level(level) => {
                log::set_threshold(Threshold::Handlers, parse_level(&level)?);
                Ok(self.log_state())
            }
            LogChange::Start => Ok(self.log_state()),
            LogChange::Stop => Err(Refusal::new(
                Code::Unknown,
                "not_supported",
                "a destination of the log cannot be stopped while the node runs; set log.to",
            )),
        }
    }
}

impl Operator {
    fn log_state(&self) -> LogState {
        let level = |which| log::threshold(which).word().to_owned();
        let handler = |id: &str, destination: String| LogHandler {
            id: id.into(),
            level: level(Threshold::Handlers),
            destination,
            status: "started".into(),
        };
        let mut handlers = Vec::new();
        if self.log_to != LogTo::Console {
            handlers.push(handler("file", self.log_file.display().to_string()));
        }
        if self.log_to != LogTo::File {
            handlers.push(handler("console", "console".into()));
        }
        LogState { primary_level: level(Threshold::Primary), handlers }
    }
}

fn parse_level(word: &str) -> Result<Level> {
    word.parse().map_err(|error: String| Refusal::new(Code::BadParameter, "bad_level", error))
}
