//! A running resource: its sink and its health status. The status is informational, and does not affect delivery.

use std::sync::Arc;
use std::time::Duration;

use node::{AlarmHandle, AlarmKind, AlarmName};
use parking_lot::Mutex;
use platform::Clock;
use serde_json::json;
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use super::status::ResourceStatus;
use crate::catalog;
use crate::definition::Resource;
use crate::delivery::{BoxFuture, Delivery, KeyOrdering, Outcome, Record, Sink, SinkLimits};
use crate::environment::Environment;
use crate::fault_kind::FaultKind;
use crate::source::{self, RunningSource, Sources};

pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(15);
/// Maximum time that a status query waits for a health check. After that it uses the result of the previous check.
const QUERY_WAIT: Duration = Duration::from_secs(1);

pub(super) struct RunningResource {
    pub definition: Resource,
    /// False if this node could not open the resource, for example because a certificate file is missing.
    pub is_open: bool,
    pub health: Arc<Health>,
    checking: JoinHandle<()>,
}

pub(super) struct Health {
    pub sink: Arc<dyn Sink>,
    /// The error of the last health check, with the time of that check.
    last_error: Mutex<Option<(String, u64)>>,
    source: Mutex<Option<RunningSource>>,
    wants_check: Arc<Notify>,
    /// `None` if the resource is disabled, or has been replaced or deleted.
    alarm: Mutex<Option<Alarm>>,
}

struct Alarm {
    alarms: AlarmHandle,
    name: AlarmName,
    id: String,
    type_name: String,
}

/// A placeholder for a sink that cannot be opened. It asks for retries, so that the records stay buffered.
pub(super) struct UnavailableSink(pub String);

/// Like [`open`], but a restored cluster must not meet the servers of the original one before the operator says so.
pub(super) fn open_for_use(resource: &Resource, environment: &Environment) -> Result<Arc<dyn Sink>, String> {
    if environment.is_paused {
        return Err(crate::environment::PAUSED.into());
    }
    open(resource, environment)
}

pub(super) fn open(resource: &Resource, environment: &Environment) -> Result<Arc<dyn Sink>, String> {
    let kind = catalog::resource_type(&resource.type_name)?;
    (kind.open)(&resource.config.complete(kind.fields)?, environment)
}

impl RunningResource {
    pub fn start(
        definition: Resource,
        environment: &Environment,
        delivery: &Delivery,
        alarms: AlarmHandle,
    ) -> RunningResource {
        let Resource { id, type_name, disabled, .. } = definition.clone();
        let opened =
            if disabled { Err("the resource is disabled".into()) } else { open_for_use(&definition, environment) };
        let is_open = disabled || opened.is_ok();
        let health = Arc::new(Health {
            sink: opened.unwrap_or_else(|why| Arc::new(UnavailableSink(why))),
            last_error: Mutex::new(Some(("no answer yet".into(), Clock::epoch().0))),
            source: Mutex::default(),
            wants_check: Arc::default(),
            alarm: Mutex::new((!disabled).then_some(Alarm {
                alarms,
                name: AlarmKind::Resource.of(format_args!("{type_name}/{id}/down")),
                id,
                type_name,
            })),
        });
        let watched = health.clone();
        let checking = delivery.spawn(async move {
            loop {
                watched.check().await;
                let _ = tokio::time::timeout(CHECK_INTERVAL, watched.wants_check.notified()).await;
            }
        });
        RunningResource { definition, is_open, health, checking }
    }

    pub fn is_source(&self) -> bool {
        source::as_source(&*self.health.sink).is_some()
    }

    /// Updates the rate of a source. `seconds` is the time since the last call.
    pub fn update_rate(&self, seconds: f64) {
        if let Some(source) = &mut *self.health.source.lock() {
            source.update_rate(seconds);
        }
    }

    /// Starts the resource as one of `sources`, if it is a source and is not running yet. `None` stops the source.
    pub fn start_or_stop_source(&self, sources: Option<&Sources>) {
        let Health { sink, source, wants_check, .. } = &*self.health;
        let mut running = source.lock();
        *running = sources.zip(source::as_source(&**sink)).map(|(sources, source)| {
            running.take().unwrap_or_else(|| sources.start(&self.definition.id, source, wants_check.clone()))
        });
    }
}

impl Drop for RunningResource {
    fn drop(&mut self) {
        self.checking.abort();
        self.start_or_stop_source(None);
        if let Some(alarm) = self.health.alarm.lock().take() {
            alarm.alarms.deactivate(&alarm.name);
        }
    }
}

impl Health {
    pub fn last_status(&self) -> ResourceStatus {
        let (last_error, last_error_at) = self.last_error.lock().clone().unzip();
        let fault = last_error.as_deref().map(FaultKind::from_error_text);
        let source = self.source.lock().as_ref().map(RunningSource::metrics);
        ResourceStatus { is_alive: last_error.is_none(), last_error, last_error_at, fault, source }
    }

    /// Runs a health check and returns its result, or the previous result if the check is slow.
    pub async fn status(self: Arc<Self>, delivery: &Delivery) -> ResourceStatus {
        let checked = self.clone();
        let _ = delivery.spawn(async move { tokio::time::timeout(QUERY_WAIT, checked.check()).await }).await;
        self.last_status()
    }

    pub async fn check(&self) -> ResourceStatus {
        let last_error = self.sink.check().await.err();
        match (&*self.alarm.lock(), &last_error) {
            (Some(Alarm { alarms, name, id, type_name }), Some(error)) => {
                let fault = FaultKind::from_error_text(error);
                let details = json!({"id": id, "type": type_name, "error": error, "fault": fault});
                let message = match fault {
                    FaultKind::LoginRefused => format!("Resource {type_name}({id}) refuses the login"),
                    _ => format!("Resource {type_name}({id}) is down"),
                };
                alarms.update(name, details, message);
            }
            (Some(alarm), None) => alarm.alarms.deactivate(&alarm.name),
            (None, _) => {}
        }
        *self.last_error.lock() = last_error.map(|error| (error, Clock::epoch().0));
        self.last_status()
    }
}

impl Sink for UnavailableSink {
    fn send<'a>(&'a self, _: usize, batch: &'a [Record]) -> BoxFuture<'a, Vec<Outcome>> {
        Box::pin(async { batch.iter().map(|_| Outcome::Retry(self.0.clone())).collect() })
    }

    fn check(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { Err(self.0.clone()) })
    }

    fn limits(&self) -> SinkLimits {
        SinkLimits { lanes: 1, batch_max: 1, order: KeyOrdering::ByLane }
    }
}
