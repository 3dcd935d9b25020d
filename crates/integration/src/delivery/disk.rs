//! The disk buffer of a queue. All its work runs as jobs on other threads, one at a time, so a slow disk delays only this queue.
//!
//! A stored record has its key, creation time and data length (8 bytes each, big endian), then its data and its fallback
//! data.

use std::io;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use mqtt::Epoch;
use parking_lot::Mutex;
use pipeline::{BUFFER_FULL, Pipeline, Record};
use store::spool::Spool;
use tokio::task::{JoinHandle, spawn_blocking};

use super::options::{QueueSetup, UNWRITTEN_BYTES_MAX};

pub(super) struct DiskBuffer {
    pub directory: PathBuf,
    spool: Arc<Mutex<Spool>>,
}

/// The work for one run on the disk thread. The fields are in the order in which they are processed.
#[derive(Default)]
pub(super) struct DiskJob {
    pub finished: Vec<u64>,
    pub new: Vec<Record>,
    /// Number of bytes of memory that the job may fill with the next records from disk.
    pub room: u64,
    pub syncs: bool,
}

/// The result of a disk job.
#[derive(Default)]
pub(super) struct DiskJobReport {
    /// The records read from disk, each with its sequence number.
    pub read: Vec<(u64, Record)>,
    /// The sequence number of the oldest record that is still on disk.
    pub first: u64,
    pub unread: u64,
    pub bytes: u64,
    pub dropped: u64,
    pub dropped_full: u64,
    pub drop_cause: Option<&'static str>,
    pub is_synced: bool,
    pub has_read_failed: bool,
    pub fault: Option<String>,
}

impl DiskBuffer {
    /// Each job sets the size limit.
    pub async fn open(directory: PathBuf) -> Result<DiskBuffer, String> {
        let opening = spawn_blocking(move || {
            match Spool::open(&directory, u64::MAX, u64::from_ne_bytes(platform::random::bytes())) {
                Ok(spool) => Ok(DiskBuffer { directory, spool: Arc::new(Mutex::new(spool)) }),
                Err(why) => Err(format!("{}: {why}", directory.display())),
            }
        });
        await_job(opening).await
    }

    pub fn spawn_job(&self, job: DiskJob, setup: &Arc<QueueSetup>) -> JoinHandle<DiskJobReport> {
        let (spool, directory, setup) = (self.spool.clone(), self.directory.clone(), setup.clone());
        spawn_blocking(move || {
            let mut report = DiskJobReport::default();
            let done = job.run(&mut spool.lock(), &setup, &mut report);
            DiskJobReport { fault: done.err().map(|why| format!("{}: {why}", directory.display())), ..report }
        })
    }

    /// Deletes the files of the disk buffer.
    pub async fn remove(self) {
        let DiskBuffer { directory, spool } = self;
        if let Err(error) = await_job(spawn_blocking(move || spool.lock().remove())).await {
            tracing::warn!(directory = %directory.display(), %error, "The files of a buffer cannot be removed");
        }
    }
}

/// Replaces the contents of a buffer that no queue has open, and syncs them. Fails unless the buffer keeps all records.
pub(crate) fn replace_disk_buffer(directory: &Path, bytes_max: u64, records: Vec<Record>) -> io::Result<()> {
    let open = || Spool::open(directory, bytes_max, u64::from_ne_bytes(platform::random::bytes()));
    open()?.remove()?;
    let (mut spool, mut refusal) = (open()?, None);
    append(&mut spool, records, |_, cause| refusal = Some(cause))?;
    spool.evict(|_| refusal = Some(BUFFER_FULL))?;
    refusal.map_or_else(|| spool.sync(), |cause| Err(io::Error::other(cause)))
}

pub(super) async fn await_job<T>(job: impl Future<Output = Result<T, tokio::task::JoinError>>) -> T {
    job.await.expect("a job of a disk buffer does not panic")
}

impl DiskJob {
    fn run(self, spool: &mut Spool, setup: &QueueSetup, report: &mut DiskJobReport) -> io::Result<()> {
        spool.bytes_max = setup.eviction_threshold(|| spool.used_bytes());
        self.finished.iter().for_each(|number| spool.finish(*number));
        let mut drop_record = |record: &Record, cause| {
            (report.dropped, report.drop_cause) = (report.dropped + 1, Some(cause));
            report.dropped_full += u64::from(cause == BUFFER_FULL);
            setup.report_failure(record, cause);
        };
        let written = append(spool, self.new, &mut drop_record);
        let evicted = spool.evict(|bytes| drop_record(&decode(bytes).unwrap_or_default(), BUFFER_FULL));
        let read = if self.room > 0 { read(spool, self.room, &mut report.read) } else { Ok(()) };
        let synced = if self.syncs { spool.sync() } else { Ok(()) };
        if spool.damaged > 0 {
            report.dropped += std::mem::take(&mut spool.damaged);
            report.drop_cause = Some("a file of the buffer is damaged");
        }
        (report.first, report.unread, report.bytes) =
            (spool.first_record_number(), spool.unread_count(), spool.used_bytes());
        (report.is_synced, report.has_read_failed) = (spool.is_synced(), read.is_err());
        written.and(evicted).and(read).and(synced)
    }
}

/// Appends records to the disk buffer. If writing fails, they stay in memory up to a limit, and are delivered from there.
fn append(
    spool: &mut Spool,
    records: Vec<Record>,
    mut drop_record: impl FnMut(&Record, &'static str),
) -> io::Result<()> {
    let (mut unwritten, mut is_writable) = (spool.unwritten_bytes() as u64, true);
    for record in records {
        if unwritten >= UNWRITTEN_BYTES_MAX && is_writable {
            is_writable = spool.write().is_ok();
            unwritten = spool.unwritten_bytes() as u64;
        }
        if unwritten >= UNWRITTEN_BYTES_MAX {
            drop_record(&record, "the disk cannot be written");
        } else if record.memory_bytes() > spool.bytes_max {
            drop_record(&record, "the record is larger than the buffer");
        } else {
            let head = [record.key, record.created.0, record.data.len() as u64].map(u64::to_be_bytes);
            spool.append(&[head.as_flattened(), &record.data, &record.fallback]);
            unwritten += record.memory_bytes();
        }
    }
    spool.write()
}

fn read(spool: &mut Spool, mut room: u64, out: &mut Vec<(u64, Record)>) -> io::Result<()> {
    spool.read(|number, bytes| {
        // The checksum is valid, so decoding fails only for data that another program has written. An empty record is used
        // then, which the sink rejects.
        let record = decode(bytes).unwrap_or_default();
        room = room.saturating_sub(Pipeline::bytes_needed_for(&record));
        out.push((number, record));
        if room == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })
}

fn decode(bytes: &[u8]) -> Option<Record> {
    let [key, created, length] = bytes.as_chunks().0.first_chunk::<3>()?.map(u64::from_be_bytes);
    let (data, fallback) = bytes[24..].split_at_checked(usize::try_from(length).ok()?)?;
    Some(Record { key, created: Epoch(created), data: data.into(), fallback: fallback.into() })
}
