//! The data of a node, opened from its data directory.

use std::panic::resume_unwind;
use std::sync::Arc;
use std::thread;

use auth::AccessControl;
use cluster::{NodeId, Stamp};
use config::Settings;
use parking_lot::RwLock;
use platform::Clock;
use platform::disk::{self, DiskThread};
use store::Store;

use super::takeover::{TakenMessages, Takeover};
use super::{import, own_data};
use node::RecordStore;
use node::alarms::Alarms;
use node::delayed::DelayedStore;
use node::ready::StartError;
use node::registrations::RegistrationStore;
use node::retained::RetainedStore;
use node::{ACCESS, REGISTRATIONS, RETAINED};

/// The kinds of records that clients cause, and no operator.
pub(super) const CLIENT_RECORDS: &[node::RecordKind] = &[gateways::TOPIC_IDS, integration::schemas::BIRTHS];

pub(super) struct Storage {
    pub clock: Arc<Clock>,
    pub store: Store,
    pub disk: DiskThread,
    pub retained: Arc<RwLock<RetainedStore>>,
    pub delayed: Arc<DelayedStore>,
    pub access: RecordStore,
    pub access_control: Arc<AccessControl>,
    pub registrations: RegistrationStore,
    pub alarms: Alarms,
    /// The timestamps of all replicated records, which initialise the hybrid logical clock of the cluster's state machine.
    pub stamps: Vec<Stamp>,
    /// The delayed messages that this start has taken over from EMQX 5.
    pub taken_messages: Option<TakenMessages>,
}

fn unreadable(error: store::StoreError) -> StartError {
    StartError(error.to_string())
}

impl Storage {
    /// Also returns the result of `open_sessions`. A large fleet takes seconds for each, so both run at the same time.
    pub fn open_with<T: Send>(
        settings: &Settings,
        open_sessions: impl Fn() -> Result<T, StartError> + Sync,
    ) -> Result<(Storage, T), StartError> {
        import::check_no_import_pending(settings).map_err(StartError)?;
        let data_dir = &settings.node.data_dir;
        let takeover = Takeover::read(settings).map_err(StartError)?;
        own_data::mark_unused_if_new(data_dir).map_err(StartError)?;
        let store = Store::open(&data_dir.join("store")).map_err(unreadable)?;
        // A first start may bring the sessions of a backup into place.
        if !super::restore::has_started_before(data_dir) {
            return Ok((Storage::load(settings, store, takeover)?, open_sessions()?));
        }
        thread::scope(|threads| {
            let sessions = thread::Builder::new().name("journal-open".into()).spawn_scoped(threads, &open_sessions);
            let sessions = sessions.map_err(|error| StartError(format!("A thread cannot start: {error}")))?;
            let storage = Storage::load(settings, store, takeover)?;
            Ok((storage, sessions.join().unwrap_or_else(|panic| resume_unwind(panic))?))
        })
    }

    fn load(settings: &Settings, store: Store, takeover: Option<Takeover>) -> Result<Storage, StartError> {
        let (clock, data_dir) = (Arc::new(Clock::new(NodeId::default())), &settings.node.data_dir);
        let disk = disk::start(store.clone()).map_err(|e| StartError(format!("The disk thread: {e}")))?;
        let mut stamps = Vec::new();
        let retainer = settings.retainer.clone();
        let retained =
            RetainedStore::open(data_dir, &store, disk.disk(), clock.clone(), retainer, |stamp| stamps.push(stamp));
        let retained = retained.map_err(unreadable)?;
        let delayed = DelayedStore::open(&store, disk.disk(), settings.modules.max_delayed_messages);
        let mut delayed = delayed.map_err(unreadable)?;
        delayed.has_copies = node::replica::is_replication_enabled(settings);
        let delayed = Arc::new(delayed);
        let access = RecordStore::open(&store, disk.disk(), clock.clone(), CLIENT_RECORDS, |stamp| stamps.push(stamp));
        let mut access = access.map_err(unreadable)?;
        let registrations = RegistrationStore::open(&store, disk.disk(), |stamp| stamps.push(stamp));
        let mut registrations = registrations.map_err(unreadable)?;
        let mut locked = retained.write();
        let maps =
            [(ACCESS, &mut access as _), (RETAINED, &mut *locked as _), (REGISTRATIONS, &mut registrations as _)];
        super::restore::take_over(data_dir, maps, &disk.disk(), &mut stamps).map_err(StartError)?;
        drop(locked);
        let taken = takeover
            .map(|takeover| takeover.store(settings, &mut access, &mut *retained.write(), &delayed, &disk.disk()));
        let taken_messages = taken.transpose().map_err(StartError)?.flatten();
        let access_control = Arc::new(
            AccessControl::open(
                settings,
                access.lists(),
                access.version(),
                auth::open_back_ends(settings).map_err(StartError)?,
            )
            .map_err(StartError)?,
        );
        // The releases 0.4 to 0.6 have marked a new installation by the record `!new`.
        if node::control::is_of_earlier_release(data_dir)
            && registrations.shared_registrations().read().find("!new").is_none()
            && let Some((key, value)) = management::settings::history::lenient_identity_check(settings)
            && cluster::Records::stamp(&access, &key).is_none()
        {
            stamps.push(access.write_low_priority(&key, Some(&value)));
        }
        let alarms = Alarms::open(&store, disk.disk(), settings.alarms).map_err(unreadable)?;
        Ok(Storage {
            clock,
            store,
            disk,
            retained,
            delayed,
            access,
            access_control,
            registrations,
            alarms,
            stamps,
            taken_messages,
        })
    }
}
