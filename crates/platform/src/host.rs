//! Metrics of the operating system about this process and its host.

use std::io;
use std::os::fd::AsRawFd;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Load averages over 1, 5 and 15 minutes.
pub fn load_averages() -> [String; 3] {
    let text = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let mut words = text.split_whitespace().map(str::to_owned);
    std::array::from_fn(|_| words.next().unwrap_or_else(|| "0.00".into()))
}

/// Resident and virtual bytes of this process.
pub fn resident_and_virtual_bytes() -> (u64, u64) {
    let [virtual_size, resident, _] = statm_sizes();
    (resident, virtual_size)
}

/// The resident set of a process, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct ResidentMemory {
    /// Heaps and stacks.
    pub data: u64,
    /// Mapped files, such as the program. The kernel can take these pages back at any time.
    pub files: u64,
}

/// The resident set of this process.
pub fn resident_memory() -> ResidentMemory {
    let [_, all, files] = statm_sizes();
    ResidentMemory { data: all.saturating_sub(files), files }
}

/// The first fields of `/proc/self/statm`, in bytes.
fn statm_sizes() -> [u64; 3] {
    let text = std::fs::read_to_string("/proc/self/statm").unwrap_or_default();
    let mut pages = text.split_whitespace().filter_map(|word| word.parse::<u64>().ok());
    std::array::from_fn(|_| pages.next().unwrap_or(0) * rustix::param::page_size() as u64)
}

/// Releases the resident pages of the program's code and constants, such as the start-up code. The kernel loads them from
/// the executable again when they are needed.
pub fn release_code_pages() {
    madvise_code_pages(libc::MADV_DONTNEED);
}

#[allow(unsafe_code, reason = "no safe library gives up mapped pages")]
fn madvise_code_pages(advice: i32) {
    let Ok(program) = std::fs::read_link("/proc/self/exe") else { return };
    let maps = std::fs::read_to_string("/proc/self/maps").unwrap_or_default();
    // Release only the code and the first read-only segment (the constants). The loader has modified the other read-only
    // segments.
    let is_unwritten = |line: &&str| line.contains(" r-xp ") || line.contains(" r--p 00000000 ");
    let code = maps.lines().filter(is_unwritten).filter(|line| line.ends_with(&*program.to_string_lossy()));
    for line in code {
        let (range, _) = line.split_once(' ').unwrap_or_default();
        let mut ends = range.split('-').filter_map(|end| usize::from_str_radix(end, 16).ok());
        if let (Some(start), Some(end)) = (ends.next(), ends.next()) {
            // SAFETY: nothing writes to these pages, so each has the contents of the file before and after.
            unsafe { libc::madvise(std::ptr::without_provenance_mut(start), end - start, advice) };
        }
    }
}

/// Memory of the host in bytes.
pub fn total_memory() -> u64 {
    total_and_used_memory().0
}

/// Returns the host's total and used memory in bytes. Memory that the kernel can free at once does not count as used.
pub fn total_and_used_memory() -> (u64, u64) {
    let text = std::fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let line = |name: &str| text.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_default();
    let bytes =
        |name| line(name).split_whitespace().next().and_then(|word| word.parse::<u64>().ok()).unwrap_or(0) * 1024;
    let total = bytes("MemTotal:");
    (total, total.saturating_sub(bytes("MemAvailable:")))
}

/// Busy time and total time of the host's CPUs since boot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProcessorTime {
    busy: u64,
    all: u64,
}

impl ProcessorTime {
    /// Reads the first line of `/proc/stat`: user, nice, system, idle, iowait and so on.
    fn parse(text: &str) -> ProcessorTime {
        let line = text.lines().next().unwrap_or_default();
        let times: Vec<u64> = line.split_whitespace().skip(1).take(8).filter_map(|word| word.parse().ok()).collect();
        let (all, idle) = (times.iter().sum(), times.iter().skip(3).take(2).sum::<u64>());
        ProcessorTime { busy: all - idle, all }
    }

    /// Returns the CPU utilization since `earlier`, in percent.
    fn percent_since(self, earlier: ProcessorTime) -> f64 {
        let (busy, all) = (self.busy.saturating_sub(earlier.busy), self.all.saturating_sub(earlier.all));
        (10_000 * busy).checked_div(all).map_or(0.0, |share| share as f64 / 100.0)
    }
}

/// Returns the host's CPU utilization since the last call, in percent. `last` holds the CPU times of that call.
pub fn processor_percent(last: &mut ProcessorTime) -> f64 {
    let now = ProcessorTime::parse(&std::fs::read_to_string("/proc/stat").unwrap_or_default());
    now.percent_since(std::mem::replace(last, now))
}

/// Returns the CPU time that this process has used.
pub fn process_cpu_time() -> Duration {
    parse_process_cpu_time(&std::fs::read_to_string("/proc/self/stat").unwrap_or_default())
}

/// Reads `/proc/PID/stat`. The times in user and system mode are the 12th and 13th field behind the name of the program.
fn parse_process_cpu_time(text: &str) -> Duration {
    let behind_name = text.rsplit_once(')').map_or("", |(_, rest)| rest);
    let times = behind_name.split_whitespace().skip(11).take(2);
    let ticks: u64 = times.filter_map(|word| word.parse::<u64>().ok()).sum();
    Duration::from_millis(ticks * 1_000 / rustix::param::clock_ticks_per_second().max(1))
}

/// Number of threads of the host that run or wait for a processor.
pub fn runnable_threads() -> u64 {
    let text = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let word = text.split_whitespace().nth(3).and_then(|word| word.split('/').next());
    word.and_then(|word| word.parse().ok()).unwrap_or(0)
}

/// Available and total bytes of the disk with this directory. Some file systems have no size, such as a tmpfs with `size=0`.
pub fn disk_space(dir: &std::path::Path) -> Option<(u64, u64)> {
    let disk = rustix::fs::statvfs(dir).ok().filter(|disk| disk.f_blocks > 0)?;
    Some((disk.f_bavail.saturating_mul(disk.f_frsize), disk.f_blocks.saturating_mul(disk.f_frsize)))
}

/// Number of open file descriptors, and the limit.
pub fn open_descriptors_and_limit() -> (u64, u64) {
    let open = std::fs::read_dir("/proc/self/fd").map_or(0, |entries| entries.count() as u64);
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    (open, limit.unwrap_or(u64::MAX))
}

/// The node reserves 1/`RESERVED_SHARE` of the file descriptor limit for its own use.
const RESERVED_SHARE: u64 = 16;
/// Maximum number of file descriptors that the node reserves for its own use.
const RESERVED_MAX: u64 = 1024;
/// Maximum size of the kernel's file descriptor table that is preallocated at start. Each entry takes 8 bytes.
const RESERVED_TABLE: u64 = 1 << 17;
/// The file descriptor limit is read again whenever a new descriptor's number is a multiple of this value.
const LIMIT_READ_EVERY: u64 = 32;

/// Grows the kernel's file descriptor table to `limit` entries, but at most [`RESERVED_TABLE`]. Once a process has several
/// threads, each doubling of that table blocks the accepting shard for some milliseconds.
pub fn reserve_descriptors(limit: u64) {
    let highest = limit.min(RESERVED_TABLE).saturating_sub(1) as i32;
    drop(rustix::io::fcntl_dupfd_cloexec(std::io::stderr(), highest));
}

/// Returns a client's new file descriptor, or an error if its number is in the range that the node reserves for disk writes,
/// peer links and the API. The kernel assigns the lowest free number, so a high number means that few descriptors are left.
pub fn check_client_descriptor<T: AsRawFd>(new: T) -> io::Result<T> {
    static FIRST_RESERVED: AtomicU64 = AtomicU64::new(0);
    let number = u64::from(new.as_raw_fd().unsigned_abs());
    // An operator may change the limit of a running node.
    if number.is_multiple_of(LIMIT_READ_EVERY) || number >= FIRST_RESERVED.load(Ordering::Relaxed) {
        let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current.unwrap_or(u64::MAX);
        FIRST_RESERVED.store(limit - (limit / RESERVED_SHARE).min(RESERVED_MAX), Ordering::Relaxed);
    }
    if number >= FIRST_RESERVED.load(Ordering::Relaxed) { Err(rustix::io::Errno::MFILE.into()) } else { Ok(new) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the resident kB of the program's file. The size of the process would include valgrind's memory.
    fn resident_program() -> u64 {
        let (program, mut is_program) = (std::env::current_exe().unwrap(), false);
        let kilobytes = |line: &str| {
            // The line of a mapping begins with its address. Its figures follow, with names in capitals.
            if !line.starts_with(char::is_uppercase) {
                is_program = line.ends_with(program.to_str().unwrap());
            }
            line.strip_prefix("Rss:").filter(|_| is_program)?.split_whitespace().next()?.parse::<u64>().ok()
        };
        std::fs::read_to_string("/proc/self/smaps").unwrap().lines().filter_map(kilobytes).sum()
    }

    #[test]
    fn code_that_was_given_up_is_there_again_when_it_is_called() {
        // The test program is small, and running code maps its pages again at once.
        static CONSTANTS: [u8; 4 << 20] = [1; 4 << 20];
        std::hint::black_box(&CONSTANTS);
        // Other tests in this process may run just then.
        let is_released = |_| {
            madvise_code_pages(libc::MADV_POPULATE_READ);
            let before = resident_program();
            release_code_pages();
            before > 4 << 10 && resident_program() < before / 3
        };
        assert!((0..100).any(is_released), "{} kB stay", resident_program());
        assert!(total_memory() > 0);
    }

    #[test]
    fn the_memory_of_the_host_and_of_this_process_is_known() {
        assert!(total_memory() > 64 << 20);
        assert!(resident_and_virtual_bytes().0 > 1 << 20);
        let (total, used) = total_and_used_memory();
        assert!(total == total_memory() && (1 << 20..total).contains(&used));
        assert!(runnable_threads() >= 1);
        let (available, total) = disk_space(std::path::Path::new("/")).expect("a disk");
        assert!(total > 0 && available <= total);
    }

    #[test]
    fn the_time_of_this_process_is_that_in_both_modes() {
        let text = "7 (a) b) S 1 7 7 0 -1 4194304 100 0 0 0 150 50 9 9 20 0 5 0 100 1000 10";
        assert_eq!(parse_process_cpu_time(text), Duration::from_secs(200 / rustix::param::clock_ticks_per_second()));
    }

    #[test]
    fn the_use_of_the_processors_is_that_between_two_looks() {
        let first = ProcessorTime::parse("cpu  100 0 100 700 100 0 0 0 50 0\ncpu0 1 1 1 1");
        assert_eq!(first, ProcessorTime { busy: 200, all: 1_000 });
        let second = ProcessorTime::parse("cpu  150 0 125 800 125 0 0 0 50 0");
        assert_eq!(second.percent_since(first), 37.5);
        assert_eq!(second.percent_since(second), 0.0);
    }
}
