//! The disk buffer of a queue. All its work runs as jobs on other threads, one at a time, so a slow disk delays only this queue.
//!
//! A stored record is its key (8 bytes), its creation (8), the length of its data (8), the data and the fallback; numbers are big endian.

use std::io;
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::Arc;

use mqtt::Epoch;
use parking_lot::Mutex;
use pipeline::{BUFFER_FULL, Pipeline, Record};
use store::spool::Spool;
use tokio::task::{JoinHandle, spawn_blocking};

use super::options::{Setup, UNWRITTEN_BYTES_MAX};

pub(super) struct DiskBuffer {
    pub directory: PathBuf,
    spool: Arc<Mutex<Spool>>,
}

/// The steps of a job, in their order.
#[derive(Default)]
pub(super) struct Job {
    pub finished: Vec<u64>,
    pub new: Vec<Record>,
    /// Bytes of memory to fill with the next records.
    pub room: u64,
    pub syncs: bool,
}

/// The result of a job.
#[derive(Default)]
pub(super) struct Report {
    /// Records with their numbers.
    pub read: Vec<(u64, Record)>,
    /// Records with lower numbers are no longer on disk.
    pub first: u64,
    pub unread: u64,
    pub bytes: u64,
    pub dropped: u64,
    pub drop_cause: Option<&'static str>,
    pub is_synced: bool,
    pub has_read_failed: bool,
    pub fault: Option<String>,
}

impl DiskBuffer {
    pub async fn open(directory: PathBuf, bytes_max: u64) -> Result<DiskBuffer, String> {
        let opening = spawn_blocking(move || {
            match Spool::open(&directory, bytes_max, u64::from_ne_bytes(platform::random::bytes())) {
                Ok(spool) => Ok(DiskBuffer { directory, spool: Arc::new(Mutex::new(spool)) }),
                Err(why) => Err(format!("{}: {why}", directory.display())),
            }
        });
        joined(opening).await
    }

    pub fn start(&self, job: Job, setup: &Arc<Setup>) -> JoinHandle<Report> {
        let (spool, directory, setup) = (self.spool.clone(), self.directory.clone(), setup.clone());
        spawn_blocking(move || {
            let mut report = Report::default();
            let done = job.run(&mut spool.lock(), &setup, &mut report);
            Report { fault: done.err().map(|why| format!("{}: {why}", directory.display())), ..report }
        })
    }

    /// Removes the files.
    pub async fn remove(self) {
        let DiskBuffer { directory, spool } = self;
        if let Err(error) = joined(spawn_blocking(move || spool.lock().remove())).await {
            tracing::warn!(directory = %directory.display(), %error, "The files of a buffer cannot be removed");
        }
    }
}

pub(super) async fn joined<T>(job: impl Future<Output = Result<T, tokio::task::JoinError>>) -> T {
    job.await.expect("a job of a disk buffer does not panic")
}

impl Job {
    fn run(self, spool: &mut Spool, setup: &Setup, report: &mut Report) -> io::Result<()> {
        spool.bytes_max = setup.options.bytes_max;
        self.finished.iter().for_each(|number| spool.finish(*number));
        let mut drop_record = |record: &Record, cause| {
            (report.dropped, report.drop_cause) = (report.dropped + 1, Some(cause));
            setup.fail(record, cause);
        };
        let written = append(spool, self.new, &mut drop_record);
        let evicted = spool.evict(|bytes| drop_record(&decode(bytes).unwrap_or_default(), BUFFER_FULL));
        let read = if self.room > 0 { read(spool, self.room, &mut report.read) } else { Ok(()) };
        let synced = if self.syncs { spool.sync() } else { Ok(()) };
        if spool.damaged > 0 {
            report.dropped += std::mem::take(&mut spool.damaged);
            report.drop_cause = Some("a file of the buffer is damaged");
        }
        (report.first, report.unread, report.bytes) = (spool.first(), spool.unread(), spool.used_bytes());
        (report.is_synced, report.has_read_failed) = (spool.is_synced(), read.is_err());
        written.and(evicted).and(read).and(synced)
    }
}

/// Records that the disk refuses stay in memory and are delivered from there, up to a limit.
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
        } else if record.weight() > spool.bytes_max {
            drop_record(&record, "the record is larger than the buffer");
        } else {
            let head = [record.key, record.created.0, record.data.len() as u64].map(u64::to_be_bytes);
            spool.append(&[head.as_flattened(), &record.data, &record.fallback]);
            unwritten += record.weight();
        }
    }
    spool.write()
}

fn read(spool: &mut Spool, mut room: u64, out: &mut Vec<(u64, Record)>) -> io::Result<()> {
    spool.read(|number, bytes| {
        // The checksum holds, so only a foreign writer can have made other bytes. The sink rejects an empty record.
        let record = decode(bytes).unwrap_or_default();
        room = room.saturating_sub(Pipeline::room_for(&record));
        out.push((number, record));
        if room == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })
}

fn decode(bytes: &[u8]) -> Option<Record> {
    let [key, created, length] = bytes.as_chunks().0.first_chunk::<3>()?.map(u64::from_be_bytes);
    let (data, fallback) = bytes[24..].split_at_checked(usize::try_from(length).ok()?)?;
    Some(Record { key, created: Epoch(created), data: data.into(), fallback: fallback.into() })
}
