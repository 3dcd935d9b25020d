//! The threads for password hashes, which are slow by design.

use std::thread;

use platform::background;

/// Each thread needs 19 MB for argon2id.
const THREADS_MAX: usize = 8;

/// Maps items on threads of low priority. It blocks.
pub fn map_in_parallel<T: Sync, R: Send>(items: &[T], map: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let threads = thread::available_parallelism().map_or(1, |cores| cores.get().min(THREADS_MAX));
    let map_part = |part: &[T]| {
        background::lower_thread_priority();
        Vec::from_iter(part.iter().map(&map))
    };
    thread::scope(|scope| {
        let parts = items.chunks(items.len().div_ceil(threads).max(1));
        let workers = Vec::from_iter(parts.map(|part| scope.spawn(move || map_part(part))));
        workers.into_iter().flat_map(|worker| worker.join().expect("hashing does not panic")).collect()
    })
}
