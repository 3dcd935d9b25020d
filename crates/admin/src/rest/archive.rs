//! ZIP archives and other answers that are written while the client reads them, so that no file has to fit into memory.

use std::io::{self, BufWriter, Write};
use std::time::Duration;

use axum::body::{Body, Bytes};
use flate2::Compression;
use flate2::write::DeflateEncoder;
use rawzip::time::UtcDateTime;
use rawzip::{CompressionMethod, ZipArchiveWriter};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc};

/// Limits the number of answers that are written at a time, because each needs a thread.
static WRITERS: Semaphore = Semaphore::const_new(4);

/// Size of the chunks in which an archive is sent, in bytes.
const PIECE_BYTES: usize = 64 << 10;

/// Time limit for a client that does not read.
const SEND_TIMEOUT: Duration = Duration::from_secs(30);

/// Writes the files of an archive, in a thread that may block.
pub(crate) struct ArchiveWriter {
    archive: ZipArchiveWriter<BufWriter<ChunkWriter>>,
    /// The runtime on which the blocking thread waits for the replies of nodes.
    pub runtime: Handle,
}

impl ArchiveWriter {
    /// Adds a file that was changed at `modified`, in seconds since 1970. `next` returns its parts, and `None` at its end.
    pub fn add_file(
        &mut self,
        name: &str,
        modified: u64,
        mut next: impl FnMut(&Handle) -> io::Result<Option<String>>,
    ) -> io::Result<()> {
        let file = self.archive.new_file(name).compression_method(CompressionMethod::DEFLATE);
        let file = file.last_modified(UtcDateTime::from_unix(modified.cast_signed()));
        let (mut entry, config) = file.start().map_err(io::Error::other)?;
        let mut writer = config.wrap(DeflateEncoder::new(&mut entry, Compression::default()));
        while let Some(part) = next(&self.runtime)? {
            writer.write_all(part.as_bytes())?;
        }
        let (encoder, sums) = writer.finish().map_err(io::Error::other)?;
        encoder.finish()?;
        entry.finish(sums).map_err(io::Error::other)?;
        Ok(())
    }
}

/// Returns a response body that streams the archive that `write` makes; `None` if too many archives are being written. After
/// an error the client gets a truncated body.
pub(crate) fn stream_archive(
    write: impl FnOnce(&mut ArchiveWriter) -> io::Result<()> + Send + 'static,
) -> Option<Body> {
    stream(|out| {
        let mut writer = ArchiveWriter { archive: ZipArchiveWriter::new(out), runtime: Handle::current() };
        write(&mut writer)?;
        writer.archive.finish().map_err(io::Error::other)?.flush()
    })
}

/// Like [`stream_archive`], for any bytes. `write` has to flush them.
pub(crate) fn stream(write: impl FnOnce(BufWriter<ChunkWriter>) -> io::Result<()> + Send + 'static) -> Option<Body> {
    let permit = WRITERS.try_acquire().ok()?;
    let (pieces, mut received) = mpsc::channel(2);
    let out = ChunkWriter { pieces: pieces.clone(), runtime: Handle::current() };
    tokio::task::spawn_blocking(move || {
        if let Err(error) = write(BufWriter::with_capacity(PIECE_BYTES, out)) {
            tracing::warn!(%error, "a download ended early");
            let _ = pieces.try_send(Err(error));
        }
        drop(permit);
    });
    Some(Body::from_stream(futures_util::stream::poll_fn(move |cx| received.poll_recv(cx))))
}

/// A writer that sends its bytes as chunks to the body of an answer.
pub(crate) struct ChunkWriter {
    pieces: mpsc::Sender<io::Result<Bytes>>,
    runtime: Handle,
}

impl Write for ChunkWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent =
            async { tokio::time::timeout(SEND_TIMEOUT, self.pieces.send(Ok(Bytes::copy_from_slice(bytes)))).await };
        match self.runtime.block_on(sent) {
            Ok(Ok(())) => Ok(bytes.len()),
            _ => Err(io::Error::new(io::ErrorKind::BrokenPipe, "the client does not read it")),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use http_body_util::BodyExt;

    use super::*;

    #[tokio::test]
    async fn the_files_of_an_archive_can_be_read() {
        let body = stream_archive(|writer| {
            let mut parts = vec!["b\n".repeat(100_000), "a\n".to_owned()];
            writer.add_file("first.log", 1_582_249_658, |_| Ok(parts.pop()))?;
            writer.add_file("empty.log", 1_582_249_658, |_| Ok(None))
        });
        let bytes = body.expect("few archives").collect().await.expect("it is complete").to_bytes();
        assert!(bytes.len() < 2_000, "{} bytes", bytes.len());
        let archive = rawzip::ZipArchive::from_slice(&bytes).expect("a ZIP archive");
        let mut texts = Vec::new();
        for entry in archive.entries() {
            let entry = entry.expect("an entry");
            let date = entry.last_modified();
            assert_eq!((date.year(), date.month(), date.day()), (2020, 2, 21));
            let name = String::from_utf8_lossy(entry.file_path().as_ref()).into_owned();
            let data = archive.get_entry(entry.wayfinder()).expect("a file");
            let mut text = String::new();
            flate2::read::DeflateDecoder::new(data.data()).read_to_string(&mut text).expect("a text");
            texts.push((name, text.len()));
        }
        assert_eq!(texts, [("first.log".into(), 200_002), ("empty.log".into(), 0)]);
    }
}
