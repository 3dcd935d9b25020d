//! The options of an evacuation and of a rebalance. A number may come as text, as it does from `emqx_ctl` and in a query string.

use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value};

/// Maximum length of the MQTT Server Reference, in bytes. It is sent to each refused client, so it has to stay small.
const REFERENCE_BYTES_MAX: usize = 1024;

/// The options that both processes have.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, JsonSchema)]
#[serde(default)]
pub struct Timing {
    /// Seconds for the load balancer to take a donor out.
    pub wait_health_check: u32,
    /// Clients that a donor disconnects in a second.
    pub conn_evict_rate: u32,
    /// Seconds for the clients to connect to other nodes.
    pub wait_takeover: u32,
    /// Sessions without a client that a donor moves in a second.
    pub sess_evict_rate: u32,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, JsonSchema)]
#[serde(default)]
pub struct EvacuationOptions {
    #[serde(flatten)]
    pub timing: Timing,
    /// The Server Reference for clients of MQTT 5.
    pub redirect_to: Option<String>,
    /// The recipients of sessions. Empty: all other nodes.
    pub migrate_to: Vec<String>,
}

/// The nodes are balanced if the donors' average is at most the recipients' average plus `abs_…`, or times `rel_…`.
#[derive(Debug, Clone, PartialEq, JsonSchema)]
#[serde(default)]
pub struct RebalanceOptions {
    #[serde(flatten)]
    pub timing: Timing,
    /// The nodes that take part. Empty: all that can.
    pub nodes: Vec<String>,
    pub abs_conn_threshold: u32,
    pub rel_conn_threshold: f64,
    pub abs_sess_threshold: u32,
    pub rel_sess_threshold: f64,
}

impl Default for Timing {
    fn default() -> Timing {
        Timing { wait_health_check: 60, conn_evict_rate: 500, wait_takeover: 60, sess_evict_rate: 500 }
    }
}

impl Default for RebalanceOptions {
    fn default() -> RebalanceOptions {
        RebalanceOptions {
            timing: Timing::default(),
            nodes: Vec::new(),
            abs_conn_threshold: 1000,
            rel_conn_threshold: 1.1,
            abs_sess_threshold: 1000,
            rel_sess_threshold: 1.1,
        }
    }
}

pub type OptionFields = Map<String, Value>;

/// The result of parsing one option. The error text does not include the name of the option.
type ParseResult<T> = Result<T, String>;

/// Options that are read field by field, so that an error names its field.
pub trait Options: Default {
    fn set(&mut self, name: &str, value: &Value) -> ParseResult<()>;

    fn parse(fields: &OptionFields) -> Result<Self, String> {
        let mut options = Self::default();
        for (name, value) in fields.iter().filter(|(_, value)| !value.is_null()) {
            options.set(name, value).map_err(|why| format!("invalid {name}: {why}"))?;
        }
        Ok(options)
    }
}

impl Options for EvacuationOptions {
    fn set(&mut self, name: &str, value: &Value) -> ParseResult<()> {
        match name {
            "redirect_to" => self.redirect_to = parse_server_reference(value)?,
            "migrate_to" => self.migrate_to = node_names(value)?,
            _ => {
                let field = self.timing.field(name).ok_or("an evacuation has no such option")?;
                *field = whole_number(value)?;
            }
        }
        Ok(())
    }
}

impl Options for RebalanceOptions {
    fn set(&mut self, name: &str, value: &Value) -> ParseResult<()> {
        match name {
            "nodes" => self.nodes = node_names(value)?,
            "abs_conn_threshold" => self.abs_conn_threshold = whole_number(value)?,
            "rel_conn_threshold" => self.rel_conn_threshold = parse_factor(value)?,
            "abs_sess_threshold" => self.abs_sess_threshold = whole_number(value)?,
            "rel_sess_threshold" => self.rel_sess_threshold = parse_factor(value)?,
            _ => {
                let field = self.timing.field(name).ok_or("a rebalance has no such option")?;
                *field = whole_number(value)?;
            }
        }
        Ok(())
    }
}

impl Timing {
    fn field(&mut self, name: &str) -> Option<&mut u32> {
        match name {
            "wait_health_check" => Some(&mut self.wait_health_check),
            "conn_evict_rate" => Some(&mut self.conn_evict_rate),
            "wait_takeover" => Some(&mut self.wait_takeover),
            "sess_evict_rate" => Some(&mut self.sess_evict_rate),
            _ => None,
        }
    }
}

fn number(value: &Value) -> Option<f64> {
    value.as_f64().or_else(|| value.as_str()?.trim().parse().ok())
}

fn whole_number(value: &Value) -> ParseResult<u32> {
    match number(value) {
        Some(number) if number > f64::from(u32::MAX) => Err(format!("it must be at most {}", u32::MAX)),
        Some(number) if number >= 1.0 && number.fract() == 0.0 => Ok(number as u32),
        _ => Err("it must be a whole number above 0, without a unit".into()),
    }
}

fn parse_factor(value: &Value) -> ParseResult<f64> {
    let factor = number(value).filter(|factor| factor.is_finite() && *factor > 1.0);
    factor.ok_or_else(|| "it must be a number above 1, such as 1.1".into())
}

fn parse_server_reference(value: &Value) -> ParseResult<Option<String>> {
    let is_valid =
        |text: &&str| text.len() <= REFERENCE_BYTES_MAX && text.bytes().all(|byte| matches!(byte, b' '..=b'~'));
    let text = value.as_str().map(str::trim).filter(is_valid).ok_or_else(|| {
        format!("it must be one line of at most {REFERENCE_BYTES_MAX} ASCII characters, such as \"a:1883 b:1883\"")
    })?;
    Ok((!text.is_empty()).then(|| text.to_owned()))
}

/// Parses node names from a list, or from a text with spaces or commas. An empty text, often an unset variable, is an error.
fn node_names(value: &Value) -> ParseResult<Vec<String>> {
    let mut names: Vec<String> = match value {
        Value::String(text) => text.replace(',', " ").split_whitespace().map(str::to_owned).collect(),
        list => serde_json::from_value(list.clone()).map_err(|_| "it must be a list of node names")?,
    };
    if names.is_empty() && value.is_string() {
        return Err("it names no node".into());
    }
    names.sort_unstable();
    names.dedup();
    Ok(names)
}
