//! Runs fuzz targets with libFuzzer under `make fuzz`. It creates new inputs from those that have reached new code.
//!
//! libFuzzer ends its process, so each target runs in a child process. The child runs the same test again. The
//! arguments for libFuzzer follow `--`, where the test runner takes them for names of tests that do not exist.

use std::ffi::{CString, c_char, c_int};
use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicPtr, Ordering};
use std::time::{Duration, Instant};

// Links libFuzzer. The crate's macro is not used because it needs a `main` function of its own.
use libfuzzer_sys as _;

use super::{Random, inputs_file, stored_inputs};

/// Runs a target until it has used `SECONDS` of CPU time. With `KEEP` it creates no new inputs. Instead it stores the
/// smallest set of known inputs with the same coverage in the repository. `TARGETS` has the names of those that run.
pub fn fuzz(name: &str, _: u64, target: impl FnMut(&mut Random)) {
    if std::env::var("TARGETS").is_ok_and(|chosen| !chosen.lines().any(|it| it == name.replace(' ', "-"))) {
        return;
    }
    let arguments: Vec<String> = std::env::args().skip_while(|word| word != "--").skip(1).collect();
    match arguments.is_empty() {
        true => start(name),
        false => run(name, arguments, target),
    }
}

/// Returns the command line of this program with only the current test.
fn call() -> Vec<String> {
    let program = std::env::current_exe().unwrap().to_str().unwrap().to_owned();
    // The test runner names each thread after its test.
    let test = std::thread::current().name().unwrap().to_owned();
    vec![program, "--nocapture".into(), "--exact".into(), test, "--".into()]
}

/// Runs the target in a child process, starting from the stored inputs and those of earlier runs.
fn start(name: &str) {
    // This directory is next to the test binary and is kept between runs.
    let folder = std::env::current_exe().unwrap().with_file_name("inputs").join(name.replace(' ', "-"));
    let found = folder.join("found");
    fs::create_dir_all(&found).unwrap();
    for (n, input) in stored_inputs(name).iter().enumerate() {
        fs::write(found.join(format!("stored-{n}")), input).unwrap();
    }
    if std::env::var_os("KEEP").is_none() {
        let (seed, stop) = (std::env::var("SEED").unwrap_or_else(|_| "0".into()), folder.join("stop"));
        let _ = fs::remove_file(&stop);
        let arguments = [format!("-seed={seed}"), format!("-stop_file={}", stop.display())];
        // The entropic schedule searches a list for each reached branch, which can take longer than the target.
        let options = ["-verbosity=0", "-len_control=10", "-entropic=0"];
        return process(&folder, arguments.iter().map(String::as_str).chain(options));
    }
    let minimal = folder.join("minimal");
    let _ = fs::remove_dir_all(&minimal);
    fs::create_dir(&minimal).unwrap();
    // Ignore how often code is reached, and limit the size of inputs, so that the repository stays small.
    process(&folder, ["-set_cover_merge=1", "-use_counters=0", "-max_len=256", minimal.to_str().unwrap()]);
    let of = |file: fs::DirEntry| fs::read(file.path()).unwrap();
    let mut inputs: Vec<Vec<u8>> = fs::read_dir(&minimal).unwrap().map(|file| of(file.unwrap())).collect();
    inputs.sort_by_key(|input| (input.len(), input.clone()));
    let line = |input: &Vec<u8>| input.iter().map(|byte| format!("{byte:02x}")).collect::<String>() + "\n";
    fs::write(inputs_file(name), inputs.iter().map(line).collect::<String>()).unwrap();
}

/// Runs libFuzzer with these arguments on the known inputs. Panics with its log if it fails.
fn process<'a>(folder: &Path, arguments: impl IntoIterator<Item = &'a str>) {
    // Targets leave temporary files there, because libFuzzer ends the process without cleaning up.
    let temporary = std::env::temp_dir().join(format!("flockmq-fuzz-{}", std::process::id()));
    fs::create_dir_all(&temporary).unwrap();
    let (log, call) = (folder.join("log"), call());
    let status = Command::new(&call[0])
        .args(&call[1..])
        .arg(format!("-artifact_prefix={}/", folder.display()))
        .args(arguments)
        .arg(folder.join("found"))
        .env("TMPDIR", &temporary)
        .stderr(fs::File::create(&log).unwrap())
        .status();
    let _ = fs::remove_dir_all(&temporary);
    assert!(status.unwrap().success(), "{}", String::from_utf8_lossy(&fs::read(&log).unwrap()));
}

/// Runs libFuzzer in this process.
fn run(name: &str, arguments: Vec<String>, mut target: impl FnMut(&mut Random)) {
    let stop = arguments.iter().find_map(|a| a.strip_prefix("-stop_file=")).map(str::to_owned);
    let seconds = std::env::var("SECONDS").ok().and_then(|s| s.parse().ok());
    let end = stop.zip(seconds.map(Duration::from_secs));
    let (mut runs, mut last_check, mut is_finished) = (0u64, Instant::now(), false);
    let one = move |input: &[u8]| {
        if is_finished {
            return;
        }
        target(&mut Random::of(input.to_vec()));
        runs += 1;
        let Some((stop, seconds)) = &end else { return };
        // Reading the clock takes as long as some targets, so do it rarely.
        if runs.is_multiple_of(32) && last_check.elapsed() >= Duration::from_secs(1) {
            last_check = Instant::now();
            let used = cpu_time();
            if used >= *seconds {
                println!("{name}: {runs} runs in {used:?} of CPU time");
                fs::write(stop, "stop").unwrap();
                is_finished = true;
            }
        }
    };
    // libFuzzer starts itself again for merging. It passes this text to a shell, so it may contain arguments.
    drive([vec![call().join(" ")], arguments].concat(), one);
}

/// Returns the CPU time of this process in user and system mode, or zero if the system does not report it.
fn cpu_time() -> Duration {
    let spent = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let after_name = spent.rsplit(')').next().unwrap_or_default();
    let ticks = after_name.split(' ').skip(12).take(2).filter_map(|n| n.parse::<u64>().ok()).sum::<u64>();
    Duration::from_millis(ticks * 10)
}

#[allow(unsafe_code, reason = "libFuzzer is a C++ library with a callback that has no context argument")]
fn drive<F: FnMut(&[u8])>(arguments: Vec<String>, mut one: F) {
    static ONE: AtomicPtr<()> = AtomicPtr::new(std::ptr::null_mut());
    unsafe extern "C" {
        fn LLVMFuzzerRunDriver(
            count: *mut c_int,
            arguments: *mut *mut *mut c_char,
            one: extern "C" fn(*const u8, usize) -> c_int,
        ) -> c_int;
    }
    extern "C" fn call<F: FnMut(&[u8])>(input: *const u8, length: usize) -> c_int {
        // SAFETY: `drive` has stored a pointer to an `F` that lives longer than the driver. The driver makes one call
        // at a time, and `input` points to `length` bytes.
        let (one, input) =
            unsafe { (&mut *ONE.load(Ordering::Relaxed).cast::<F>(), std::slice::from_raw_parts(input, length)) };
        one(input);
        0
    }
    let mut arguments: Vec<*mut c_char> = arguments.into_iter().map(|a| CString::new(a).unwrap().into_raw()).collect();
    let mut count = arguments.len() as c_int;
    arguments.push(std::ptr::null_mut());
    ONE.store((&raw mut one).cast(), Ordering::Relaxed);
    // SAFETY: `count` is the number of arguments. They are never freed, and a null pointer follows them, as for `main`.
    unsafe { LLVMFuzzerRunDriver(&mut count, &mut arguments.as_mut_ptr(), call::<F>) };
}
