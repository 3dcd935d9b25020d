//! CPU time and memory of processes, from `/proc`.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use crate::Fallible;
use crate::daemon::output_of;

/// The kernel's unit of `utime` and `stime` on every Linux that this runs on (USER_HZ).
const TICKS_PER_SECOND: u64 = 100;

fn invalid(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.to_owned())
}

/// Returns the CPU time of a process since its start, in user space and kernel. Threads that have ended count too.
#[allow(unsafe_code, reason = "no safe library reads the clock of another process")]
pub fn cpu(pid: u32) -> io::Result<Duration> {
    let (mut clock, mut time) = (0, libc::timespec { tv_sec: 0, tv_nsec: 0 });
    // SAFETY: both pointers are valid during the calls.
    let is_read = unsafe {
        libc::clock_getcpuclockid(pid as libc::pid_t, &mut clock) == 0 && libc::clock_gettime(clock, &mut time) == 0
    };
    let time = Duration::new(time.tv_sec as u64, time.tv_nsec as u32);
    is_read.then_some(time).ok_or_else(|| invalid(&format!("there is no process {pid}")))
}

/// Returns the CPU time of each thread of these processes, by its directory in `/proc`.
pub fn cpu_by_thread(pids: &[u32]) -> io::Result<BTreeMap<PathBuf, Duration>> {
    let mut all = BTreeMap::new();
    for pid in pids {
        let threads = fs::read_dir(format!("/proc/{pid}/task"))?.flatten().map(|thread| thread.path());
        all.extend(threads.filter_map(|dir| scheduled_time(&dir).ok().map(|time| (dir, time))));
    }
    Ok(all)
}

fn scheduled_time(thread: &Path) -> io::Result<Duration> {
    let line = fs::read_to_string(thread.join("schedstat"))?;
    let nanos = line.split_whitespace().next().and_then(|nanos| nanos.parse().ok());
    nanos.map(Duration::from_nanos).ok_or_else(|| invalid("no schedstat"))
}

/// The resources that some processes have used together.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    /// See [`cpu`].
    pub cpu: Duration,
    /// Minor and major page faults.
    pub page_faults: u64,
    user_ticks: u64,
    kernel_ticks: u64,
}

impl Usage {
    /// Returns the usage since the start of the processes.
    pub fn of(pids: &[u32]) -> io::Result<Usage> {
        let mut sum = Usage::default();
        for &pid in pids {
            sum.cpu += cpu(pid)?;
            let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
            // The command's name may contain blanks and brackets, so fields are counted from the last bracket.
            let (_, fields) = stat.rsplit_once(") ").ok_or_else(|| invalid("no stat"))?;
            let numbers: Vec<u64> = fields.split(' ').skip(7).take(6).filter_map(|f| f.parse().ok()).collect();
            let [minor, _, major, _, user, kernel] = numbers[..] else { return Err(invalid("no stat")) };
            sum.page_faults += minor + major;
            sum.user_ticks += user;
            sum.kernel_ticks += kernel;
        }
        Ok(sum)
    }

    /// Returns the growth since an earlier reading.
    pub fn since(self, earlier: Usage) -> Usage {
        Usage {
            cpu: self.cpu.saturating_sub(earlier.cpu),
            page_faults: self.page_faults.saturating_sub(earlier.page_faults),
            user_ticks: self.user_ticks.saturating_sub(earlier.user_ticks),
            kernel_ticks: self.kernel_ticks.saturating_sub(earlier.kernel_ticks),
        }
    }

    /// Returns the kernel's share of the CPU time. It is sampled at timer ticks, so short runs give a rough value.
    pub fn kernel_share(self) -> f64 {
        self.kernel_ticks as f64 / (self.kernel_ticks + self.user_ticks).max(1) as f64
    }
}

/// Waits up to a second until the processes use less than a fifth of a core.
pub fn await_quiet(pids: &[u32]) -> io::Result<()> {
    const STEP: Duration = Duration::from_millis(10);
    for _ in 0..100 {
        let before = Usage::of(pids)?;
        std::thread::sleep(STEP);
        if Usage::of(pids)?.since(before).cpu < STEP / 5 {
            break;
        }
    }
    Ok(())
}

/// Returns the resident memory of a process, in bytes.
pub fn resident(pid: u32) -> io::Result<u64> {
    bytes_in(&format!("/proc/{pid}/status"), "VmRSS:")
}

/// Returns the highest resident memory that a process has had, in bytes.
pub fn resident_peak(pid: u32) -> io::Result<u64> {
    bytes_in(&format!("/proc/{pid}/status"), "VmHWM:")
}

/// Returns the resident memory of a process without mapped files, in bytes.
pub fn anonymous(pid: u32) -> io::Result<u64> {
    bytes_in(&format!("/proc/{pid}/status"), "RssAnon:")
}

/// Returns the bytes of the kernel's objects on this host: sockets, their files and epoll entries, and much else.
pub fn kernel_objects() -> io::Result<u64> {
    bytes_in("/proc/meminfo", "Slab:")
}

fn bytes_in(file: &str, key: &str) -> io::Result<u64> {
    let status = fs::read_to_string(file)?;
    let line = status.lines().find_map(|line| line.strip_prefix(key));
    let kib = line.and_then(|line| line.split_whitespace().next()).and_then(|kib| kib.parse::<u64>().ok());
    Ok(kib.ok_or_else(|| invalid("no resident memory"))? * 1024)
}

/// Returns the bytes that the open TCP connections of these processes have received.
pub fn received(pids: &[u32]) -> Fallible<u64> {
    let sockets = output_of(Command::new("ss").arg("-tinpHO"))?;
    let own = sockets.lines().filter(|line| pids.iter().any(|pid| line.contains(&format!("pid={pid},"))));
    let words = own.flat_map(str::split_whitespace);
    Ok(words.filter_map(|word| word.strip_prefix("bytes_received:")?.parse::<u64>().ok()).sum())
}

/// Returns the process that listens on a TCP port of this host, if this user may inspect it.
pub fn listener(port: u16) -> Option<u32> {
    let tables =
        ["/proc/net/tcp", "/proc/net/tcp6"].map(|table| fs::read_to_string(table).unwrap_or_default()).concat();
    let inode = |line: &str| {
        let [_, local, _, "0A", _, _, _, _, _, inode, ..] = line.split_whitespace().collect::<Vec<_>>()[..] else {
            return None;
        };
        local.ends_with(&format!(":{port:04X}")).then(|| format!("socket:[{inode}]"))
    };
    let inodes: Vec<String> = tables.lines().filter_map(inode).collect();
    let mut pids = fs::read_dir("/proc").ok()?.filter_map(|e| e.ok()?.file_name().to_str()?.parse::<u32>().ok());
    let owns = |pid: &u32| {
        let files = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten();
        files
            .filter_map(|file| fs::read_link(file.ok()?.path()).ok())
            .any(|link| inodes.iter().any(|inode| link.as_os_str() == inode.as_str()))
    };
    pids.find(owns)
}

/// Raises the limit of open files as far as the system allows, for this process and its children. Returns the new limit.
pub fn raise_files_max() -> u64 {
    use rustix::process::{Resource, getrlimit, setrlimit};
    let mut limit = getrlimit(Resource::Nofile);
    let before = limit.current;
    limit.current = limit.maximum;
    let reached = if setrlimit(Resource::Nofile, limit).is_ok() { limit.maximum } else { before };
    reached.unwrap_or(u64::MAX)
}

/// Lets the calling thread run only while no other one wants its core.
pub fn run_when_idle() {
    set_policy(0, libc::SCHED_IDLE, 0);
}

/// The time for which the host of a virtual machine has taken its processors away since its start.
pub fn stolen_time() -> io::Result<Duration> {
    // proc_stat(5): the eighth number of the first line.
    let ticks = fs::read_to_string("/proc/stat")?.split_whitespace().nth(8).and_then(|word| word.parse().ok());
    ticks
        .map(|ticks: u64| Duration::from_millis(ticks * 1_000 / TICKS_PER_SECOND))
        .ok_or_else(|| invalid("no stolen time"))
}

/// Runs `work` ahead of all ordinary threads, if this user may do that.
pub fn run_first<T>(work: impl FnOnce() -> T) -> T {
    set_policy(0, libc::SCHED_FIFO, 1);
    let result = work();
    set_policy(0, libc::SCHED_OTHER, 0);
    result
}

/// Like [`run_when_idle`], for all threads of a process.
pub fn run_all_when_idle(pid: u32) -> io::Result<()> {
    for task in fs::read_dir(format!("/proc/{pid}/task"))? {
        let thread = task?.file_name().to_string_lossy().parse().map_err(|_| invalid("no thread"))?;
        set_policy(thread, libc::SCHED_IDLE, 0);
    }
    Ok(())
}

#[allow(unsafe_code, reason = "no safe library has this system call")]
fn set_policy(thread: libc::pid_t, policy: libc::c_int, sched_priority: libc::c_int) {
    // SAFETY: the parameter lives through the call. If that fails, the thread runs as before.
    unsafe { libc::sched_setscheduler(thread, policy, &libc::sched_param { sched_priority }) };
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    #[test]
    fn this_process_has_used_cpu_and_memory() {
        let me = std::process::id();
        let mut sum = 0u64;
        while cpu(me).unwrap() < Duration::from_millis(30) {
            sum = (0..100_000u64).fold(sum, |a, b| a.wrapping_add(b * b));
        }
        let usage = Usage::of(&[me]).unwrap();
        assert!(usage.user_ticks + usage.kernel_ticks > 0 && usage.page_faults > 0, "{usage:?}");
        assert!(resident(me).unwrap() > 100_000);
    }

    #[test]
    fn a_listener_is_found_by_its_port() {
        let socket = TcpListener::bind("127.0.0.1:0").unwrap();
        assert_eq!(listener(socket.local_addr().unwrap().port()), Some(std::process::id()));
    }

    #[test]
    fn a_thread_can_give_up_its_priority() {
        let policy = std::thread::spawn(|| {
            run_when_idle();
            // proc_pid_stat(5): the policy is field 41, and the name ends field 2.
            let stat = fs::read_to_string("/proc/thread-self/stat").unwrap();
            stat.rsplit(')').next().unwrap().split_whitespace().nth(38).unwrap().parse()
        });
        assert_eq!(policy.join().unwrap(), Ok(libc::SCHED_IDLE));
    }
}
