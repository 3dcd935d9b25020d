//! Log levels and log destinations.

use config::LogTo;
use management::Admin;
use platform::log::{self, Level, LogLevelScope};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::rest::{Answer, Code, Endpoint, Refusal, Request, Result, endpoint_table};

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/log" state, "Returns the levels and destinations of the log." -> LogState;
    PUT "/api/v4/log/level" set_level, "Sets the primary level and the level of all destinations. Fields: level." (LevelBody) -> LogState;
    PUT "/api/v4/log/primary_level" set_primary_level, "Sets the primary level. Fields: level." (LevelBody) -> LogState;
    PUT "/api/v4/log/handlers/{id}" change_handler, "Changes one destination. Fields: level or status (started, stopped)." (HandlerBody) -> LogState;
};

/// The log levels, from the most to the least verbose.
const LEVELS: [&str; 8] = ["debug", "info", "notice", "warning", "error", "critical", "alert", "emergency"];

/// `GET /log`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LogState {
    pub primary_level: String,
    pub handlers: Vec<LogHandler>,
}

/// One destination of the log.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LogHandler {
    pub id: String,
    pub level: String,
    /// Path of a file, or `console`.
    pub destination: String,
    /// `started` or `stopped`.
    pub status: String,
}

#[derive(Deserialize, JsonSchema)]
struct LevelBody {
    level: String,
}

#[derive(Deserialize, JsonSchema)]
struct HandlerBody {
    #[serde(default)]
    level: Option<String>,
    #[serde(default)]
    status: Option<String>,
}

fn parse_level(level: String) -> Result<Level> {
    if LEVELS.contains(&level.as_str())
        && let Ok(level) = level.parse()
    {
        return Ok(level);
    }
    let message = format!("{level} is no level of the log; there are {}", LEVELS.join(", "));
    Err(Refusal::new(Code::BadParameter, "bad_level", message))
}

async fn state(admin: &Admin, _: Request) -> Result<Answer> {
    Answer::data(&log_state(admin))
}

async fn set_level(admin: &Admin, request: Request) -> Result<Answer> {
    log::set_level(parse_level(request.body::<LevelBody>()?.level)?);
    Answer::data(&log_state(admin))
}

async fn set_primary_level(admin: &Admin, request: Request) -> Result<Answer> {
    log::set_threshold(LogLevelScope::Primary, parse_level(request.body::<LevelBody>()?.level)?);
    Answer::data(&log_state(admin))
}

async fn change_handler(admin: &Admin, request: Request) -> Result<Answer> {
    let body: HandlerBody = request.body()?;
    let level = match (body.level, body.status.as_deref()) {
        (Some(level), None) => Some(parse_level(level)?),
        (None, Some("started" | "stopped")) => None,
        (None, None) => {
            return Err(Refusal::missing_parameter("missing field `level`"));
        }
        _ => return Err(Refusal::bad_parameter("either level, or status with started or stopped")),
    };
    let id = request.path_part("id");
    if !log_state(admin).handlers.iter().any(|handler| handler.id == id) {
        return Err(Refusal::not_found(format!("there is no handler {id}")));
    }
    if body.status.as_deref() == Some("stopped") {
        let message = "a destination of the log cannot be stopped while the node runs; set log.to";
        return Err(Refusal::new(Code::Unknown, "not_supported", message));
    }
    if let Some(level) = level {
        log::set_threshold(LogLevelScope::Handlers, level);
    }
    Answer::data(&log_state(admin))
}

fn log_state(admin: &Admin) -> LogState {
    let level = |which| log::threshold(which).as_str().to_owned();
    let handler = |id: &str, destination: String| LogHandler {
        id: id.into(),
        level: level(LogLevelScope::Handlers),
        destination,
        status: "started".into(),
    };
    let (settings, mut handlers) = (admin.node.settings(), Vec::new());
    if settings.log.to != LogTo::Console {
        handlers.push(handler("file", settings.log.dir.join(&settings.log.file).display().to_string()));
    }
    if settings.log.to != LogTo::File {
        handlers.push(handler("console", "console".into()));
    }
    LogState { primary_level: level(LogLevelScope::Primary), handlers }
}
