//! Gathers the content of the different kinds of exports, and writes their files.

use std::io::{self, Write};
use std::path::Path;

use emqx5::data::archive::Archive;
use mqtt::Message;
use node::RecordSnapshot;
use node::acl_file::{self, ACL_FILE};
use node::set_aside::{read_records, read_retained};
use platform::Clock;
use platform::format::local_time;

use super::exports::{self, Export};
use super::json_file::BATCH;
use super::reader::OwnSections;
use super::spool::{Source, Spool};
use super::writer::{ExportWriter, Extent};
use super::{Accounts, Job, failed, setting_files, tenants};
use crate::Result;
use crate::settings::history::{History, SETTINGS_CHANGES};

impl Job {
    /// Writes an export. Users, ACL rules, bans and accounts come from one snapshot. Retained messages are read in batches.
    pub fn export(&self, with_retained: bool) -> Result<Export> {
        let (name, at) = self.exports.new_name(Clock::epoch_secs());
        let write = |out: &mut dyn Write| self.write(out, Extent::Cluster(Accounts::Included), at, with_retained);
        self.exports.create(&name, at, write).map_err(failed)
    }

    /// Writes an export with the records and the retained messages of one tenant, and nothing of the platform.
    pub fn export_tenant(&self, tenant: &str) -> Result<Export> {
        let (name, at) = self.exports.new_name(Clock::epoch_secs());
        let name = name.replacen("export", &format!("export-{tenant}"), 1);
        self.exports.create(&name, at, |out| self.write(out, Extent::Tenant(tenant), at, true)).map_err(failed)
    }

    /// Writes a scheduled backup, and deletes all but the latest `keep`. With the `free` bytes of the disk, they take a tenth at most.
    pub(super) fn back_up(&self, keep: usize, free: Option<u64>) -> io::Result<()> {
        let (at, extent) = (Clock::epoch_secs(), Extent::Cluster(Accounts::Included));
        let used: u64 = self.exports.backups().iter().map(|backup| backup.size).sum();
        let room = free.map_or(u64::MAX, |free| (free + used) / 10);
        self.exports
            .create(&exports::backup_name(at), at, |out| self.write(&mut Limited { out, room }, extent, at, true))?;
        exports::surplus(self.exports.backups(), keep, room)
            .try_for_each(|old| self.exports.delete(&old.name).map(drop))
    }

    /// Writes an export with the retained messages as an archive.
    pub fn export_archive(&self, accounts: Accounts) -> Result<Export> {
        let now = Clock::epoch().0;
        let (name, at) = (exports::archive_name(now), now / 1_000);
        let pack = |out: &mut dyn Write| {
            // The size of a member stands before its content.
            let mut text = Spool::new(&self.exports.data_dir)?;
            self.write(&mut text, Extent::Cluster(accounts), at, true)?;
            let mut text = text.finish()?;
            Archive::write_own(out, &name, at, text.metadata()?.len(), &mut text).map(drop)
        };
        self.exports.create(&name, at, pack).map_err(failed)
    }

    /// Returns an export with the data that a join or a leave has set aside. It replaces nothing in the present cluster.
    pub(super) fn export_set_aside(&self, dir: &Path) -> io::Result<Source> {
        let read = || io::Result::Ok((read_records(dir, &self.snapshot()?)?, read_retained(dir)?));
        let (records, retained) = read().map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => io::Error::other("it is no data that release 0.6 or a later one has set aside"),
            _ => error,
        })?;
        let is_missing = |it: &Message| is_exported(it) && self.node.retained().find(it.view().topic).is_none();
        let (rules, own) = (crate::rule_engine::export::rows(&records), OwnSections::default());
        let writer = ExportWriter {
            records: &records,
            extent: Extent::SetAside,
            rules,
            own,
            date: String::new(),
            on_row: &|| (),
        };
        let mut fault = None;
        let mut retained = retained.map_while(|it| it.map_err(|error| fault = Some(error)).ok()).filter(is_missing);
        let export = Spool::fill(&self.exports.data_dir, move |out| writer.write(out, &mut retained))?;
        fault.map_or(Ok(export), Err)
    }

    fn snapshot(&self) -> io::Result<RecordSnapshot> {
        self.node.snapshot_records().blocking_recv().map_err(|_| io::Error::other("the node stops"))
    }

    fn write(&self, out: &mut dyn Write, extent: Extent<'_>, at: u64, with_retained: bool) -> io::Result<()> {
        let (records, tenant) = (&self.snapshot()?, if let Extent::Tenant(name) = extent { Some(name) } else { None });
        let (streams, schemas) =
            (crate::streams::export::rows(records, tenant), crate::schemas::export::rows(records, tenant));
        let (mut own, mut rules) = (OwnSections { streams, schemas, ..OwnSections::default() }, Default::default());
        if let Extent::Cluster(accounts) = extent {
            let retained = if with_retained { self.node.retained().len() } else { 0 };
            self.progress.lock().total = (records.with_prefix(b"").len() + retained) as u64;
            // `cluster.hocon` lies in the data directory, so a restored node would lack its values.
            let settings = self.node.settings();
            own.settings = emqx5::cluster_layer_values(&settings);
            own.settings.extend(History::from_records(&records.records(SETTINGS_CHANGES)).values());
            own.settings.retain(|key, _| accounts.allows_setting(key));
            own.setting_files =
                setting_files::named_by(&own.settings, &settings, &records.records(setting_files::FILES));
            own.deleted_tenants = tenants::deletions_in(records);
            own.acl_file = acl_file::text_in(&records.records(ACL_FILE));
            rules = crate::rule_engine::export::rows(records);
        }
        let next_batch =
            |last: Option<&Message>| self.node.retained().messages_after(last.map(|it| it.view().topic), BATCH);
        let batches = std::iter::successors(with_retained.then(|| next_batch(None)), |batch| {
            Some(next_batch(Some(batch.last()?)))
        });
        let writer =
            ExportWriter { records, extent, rules, own, date: local_time(at * 1_000), on_row: &|| self.advance(1) };
        writer.write(out, &mut batches.flatten().filter(is_exported))
    }
}

fn is_exported(message: &Message) -> bool {
    let view = message.view();
    !view.topic.starts_with("$SYS/") && !view.is_expired(Clock::epoch())
}

/// A writer that fails before it takes more than its room.
struct Limited<'a> {
    out: &'a mut dyn Write,
    room: u64,
}

impl Write for Limited<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let too_large =
            || io::Error::other("it needs over a tenth of the free disk. Free the disk, or set backup.interval");
        self.room = self.room.checked_sub(bytes.len() as u64).ok_or_else(too_large)?;
        self.out.write_all(bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}
