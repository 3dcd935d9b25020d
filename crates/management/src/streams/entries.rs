//! A stream or a queue as the REST API, manifests and exports have it.

use broker::streams::declaration::{Declaration, Pacing, QueueTerms, StreamTerms, Terms};
use config::{AUTO_BYTES, human};
use mqtt::tenant;
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};

use crate::refusal::Mistake;
use crate::schemas::check_entry_name;

const FILTER_BYTES_MAX: usize = 1_024;
const PREFETCH_MAX: u16 = 1_000;
const BYTES_MIN: u64 = 1 << 20;
const BYTES_MAX: u64 = 1 << 44;
const SIZES: [(&str, u64); 4] = [("GB", 1 << 30), ("MB", 1 << 20), ("KB", 1 << 10), ("", 1)];
const TIMES: [(&str, u64); 4] = [("d", 86_400), ("h", 3_600), ("m", 60), ("s", 1)];

#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct StreamEntry {
    /// Up to 64 letters, digits, `-`, `_` and `.`.
    pub name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// The topics to store. It cannot change.
    pub filter: String,
    /// The default is `7d`. With `0` messages do not age.
    #[serde(deserialize_with = "text_or_number")]
    pub max_age: Option<String>,
    /// After compression. The default is `auto`: the stream may occupy a quarter of the smallest disk.
    #[serde(deserialize_with = "text_or_number")]
    pub max_bytes: Option<String>,
    pub overflow: Overflow,
}

/// The fate of a message for a full stream.
#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "StreamOverflow")]
pub enum Overflow {
    #[default]
    DropOldest,
    Refuse,
}

#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct QueueEntry {
    /// The name of the shared group: up to 64 letters, digits, `-`, `_` and `.`.
    pub name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// The topics of the jobs. It cannot change.
    pub filter: String,
    /// A worker that does not acknowledge its oldest job in this time loses its jobs. The default is `60s`, and `0` switches it off.
    #[serde(deserialize_with = "text_or_number")]
    pub ack_timeout: Option<String>,
    /// A job is a dead letter after so many failed deliveries. The default is 5.
    pub max_deliveries: Option<u32>,
    /// The pauses before a failed job returns; the last one is repeated. The default is `1s,5s,30s`, and `0` is none.
    #[serde(deserialize_with = "text_or_number")]
    pub retry_after: Option<String>,
    /// The number of jobs that one worker may have. The default is `auto`: two, and more for a worker that needs only milliseconds.
    #[serde(deserialize_with = "text_or_number")]
    #[schemars(extend("type" = ["string", "integer", "null"]))]
    pub prefetch: Option<String>,
    /// With so many waiting jobs, or dead letters, publishers are refused. The default is 0: no limit.
    pub max_jobs: Option<u32>,
    /// The same for their size. The default is `auto`: they may occupy a quarter of the smallest disk.
    #[serde(deserialize_with = "text_or_number")]
    pub max_bytes: Option<String>,
    /// Lets workers with QoS 0 or a clean session take jobs, which their crash may lose.
    pub allow_clean: bool,
}

/// Either kind of entry.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Entry {
    Queue(QueueEntry),
    Stream(StreamEntry),
}

fn text_or_number<'de, D: Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    let value = Option::<serde_json::Value>::deserialize(from)?;
    Ok(value.map(|value| value.as_str().map_or_else(|| value.to_string(), str::to_owned)))
}

impl Entry {
    /// Checks the entry. The times of the result are 0.
    pub fn to_declaration(&self) -> Result<Declaration, Mistake> {
        let (name, owner, filter, terms) = match self {
            Entry::Stream(it) => (&it.name, &it.tenant, &it.filter, Terms::Stream(it.terms()?)),
            Entry::Queue(it) => (&it.name, &it.tenant, &it.filter, Terms::Queue(it.terms()?)),
        };
        check_entry_name(name)?;
        if !mqtt::topic::valid_filter(filter, None) || filter.len() > FILTER_BYTES_MAX {
            return Err((
                "filter",
                format!("filter must be a topic filter of up to {FILTER_BYTES_MAX} bytes, such as dev/#"),
            ));
        }
        let prefixes = ["$share/", "$queue/", "$exclusive/", "$stream/", "$delayed/"];
        if let Some(prefix) = prefixes.into_iter().find(|prefix| tenant::device_name(filter).starts_with(prefix)) {
            return Err(("filter", format!("filter names the topics of the messages, without {prefix}")));
        }
        if owner.as_deref().is_some_and(|name| !tenant::is_valid_name(name)) {
            return Err(("tenant", "no tenant can have this name".to_owned()));
        }
        let [name, filter] = [name, filter].map(|text| tenant::stored_name(owner.as_deref(), text).into_owned());
        Ok(Declaration { name, filter, terms, created_at: 0, changed_at: 0 })
    }

    pub fn from_declaration(declaration: &Declaration) -> Entry {
        let (tenant, name) = (tenant::of(&declaration.name), tenant::device_name(&declaration.name).to_owned());
        let filter = tenant.and_then(|own| tenant::strip(own, &declaration.filter)).unwrap_or(&declaration.filter);
        let (tenant, filter) = (tenant.map(str::to_owned), filter.to_owned());
        match declaration.terms {
            Terms::Stream(terms) => Entry::Stream(StreamEntry {
                name,
                tenant,
                filter,
                max_age: with_unit(terms.max_age_secs.into(), TIMES),
                max_bytes: size_text(terms.max_bytes),
                overflow: if terms.refuses { Overflow::Refuse } else { Overflow::DropOldest },
            }),
            Terms::Queue(terms) => Entry::Queue(QueueEntry {
                name,
                tenant,
                filter,
                ack_timeout: with_unit(terms.ack_timeout_secs.into(), TIMES),
                max_deliveries: Some(terms.max_deliveries.into()),
                retry_after: Some(pauses_text(terms.pacing)),
                prefetch: Some(if terms.pacing.prefetch == 0 {
                    "auto".into()
                } else {
                    terms.pacing.prefetch.to_string()
                }),
                max_jobs: Some(terms.max_jobs),
                max_bytes: size_text(terms.max_bytes),
                allow_clean: terms.allows_clean,
            }),
        }
    }

    /// The fields, without the name of the kind.
    pub fn fields(&self) -> serde_json::Value {
        match self {
            Entry::Queue(it) => serde_json::json!(it),
            Entry::Stream(it) => serde_json::json!(it),
        }
    }
}

impl StreamEntry {
    fn terms(&self) -> Result<StreamTerms, Mistake> {
        let (max_age_secs, max_bytes) = (seconds("max_age", &self.max_age, "7d")?, bytes(&self.max_bytes)?);
        Ok(StreamTerms { max_age_secs, max_bytes, refuses: self.overflow == Overflow::Refuse })
    }
}

impl QueueEntry {
    fn terms(&self) -> Result<QueueTerms, Mistake> {
        let most = QueueTerms::DELIVERIES_MAX;
        let deliveries = u8::try_from(self.max_deliveries.unwrap_or(5)).ok().filter(|count| (1..=most).contains(count));
        Ok(QueueTerms {
            ack_timeout_secs: seconds("ack_timeout", &self.ack_timeout, "60s")?,
            max_deliveries: deliveries.ok_or(("max_deliveries", format!("max_deliveries must be from 1 to {most}")))?,
            max_jobs: self.max_jobs.unwrap_or(0),
            max_bytes: bytes(&self.max_bytes)?,
            allows_clean: self.allow_clean,
            pacing: Pacing { prefetch: prefetch(&self.prefetch)?, retry_secs: pauses(&self.retry_after)? },
        })
    }
}

fn prefetch(text: &Option<String>) -> Result<u16, Mistake> {
    let Some(text) = text.as_deref().filter(|text| *text != "auto") else { return Ok(0) };
    let count = text.parse().ok().filter(|count| (1..=PREFETCH_MAX).contains(count));
    count.ok_or_else(|| ("prefetch", format!("prefetch must be auto, or from 1 to {PREFETCH_MAX}")))
}

fn pauses(text: &Option<String>) -> Result<[u32; Pacing::PAUSES_MAX], Mistake> {
    let Some(text) = text else { return Ok(Pacing::default().retry_secs) };
    let given = text.split(',').map(|pause| seconds("retry_after", &Some(pause.to_owned()), "10s"));
    let (given, mut all) = (given.collect::<Result<Vec<_>, _>>()?, [0; Pacing::PAUSES_MAX]);
    if given.len() > all.len() || (given.len() > 1 && given.contains(&0)) {
        let why = format!("retry_after must be 0, or up to {} pauses such as 1s,10s,1m", all.len());
        return Err(("retry_after", why));
    }
    all[..given.len()].copy_from_slice(&given);
    Ok(all)
}

fn pauses_text(pacing: Pacing) -> String {
    let all = Vec::from_iter(pacing.pauses().filter_map(|secs| with_unit(secs.into(), TIMES)));
    if all.is_empty() { "0".to_owned() } else { all.join(",") }
}

fn seconds(field: &'static str, text: &Option<String>, default: &str) -> Result<u32, Mistake> {
    let time = human::age(text.as_deref().unwrap_or(default)).map_err(|cause| (field, format!("{field}: {cause}")))?;
    let secs = u32::try_from(time.as_secs()).ok().filter(|_| time.subsec_nanos() == 0);
    secs.ok_or_else(|| {
        (field, format!("{field} must be a time of whole seconds up to 136 years, such as {default}, or 0"))
    })
}

fn bytes(text: &Option<String>) -> Result<u64, Mistake> {
    let Some(text) = text.as_deref().filter(|text| *text != "auto") else { return Ok(AUTO_BYTES) };
    let size = human::size(text).map_err(|cause| ("max_bytes", format!("max_bytes: {cause}")))?;
    let why = || ("max_bytes", format!("max_bytes must be auto, or a size from 1MB to {}TB", BYTES_MAX >> 40));
    (BYTES_MIN..=BYTES_MAX).contains(&size).then_some(size).ok_or_else(why)
}

fn size_text(bytes: u64) -> Option<String> {
    if bytes == AUTO_BYTES { Some("auto".to_owned()) } else { with_unit(bytes, SIZES) }
}

fn with_unit(amount: u64, units: [(&str, u64); 4]) -> Option<String> {
    let (unit, size) =
        units.into_iter().find(|(_, size)| amount > 0 && amount.is_multiple_of(*size)).unwrap_or(("", 1));
    Some(format!("{}{unit}", amount / size))
}
