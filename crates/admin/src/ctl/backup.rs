//! `backup`: whole backups. The commands that read one need no running node.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, chown};
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use config::text_file::{self, Comments};
use management::backup::continuous::BackupStatus;
use management::backup::restore::{self, Contents, STAGED};
use management::backup::spans::{self, Span};
use management::backup::{LACKS, target::Target};
use platform::format::{local_time, read_time, size};
use serde_json::json;

use super::api_client::new_runtime;
use super::call::CommandCall;
use super::command::{Command, command};
use super::failure::{Failure, Outcome};
use super::parameter::{Parameter, flag, option};
use super::queues::save_to;
use super::table::Table;
use super::term::escape_control_characters;

const PROGRESS_EVERY: Duration = Duration::from_secs(2);
const AT: Parameter =
    option("at", "TIME", "a time of the continuous backup, such as '2027-03-01 14:05'; the latest one without this");
const KEY: Parameter = option("key", "FILE", "the file with the secret key of the continuous backup");

pub(super) const COMMANDS: &[Command] = &[
    command("backup create <File>", "Save all data of the running cluster, with its sessions, queues and streams")
        .get("backup/archive")
        .run(create),
    command("backup key <File>", "Write a new secret key for the continuous backup, and print its public key")
        .run(make_key),
    command("backup list", "Show the lag of the continuous backup, and the times that it can restore")
        .get("backup")
        .run(list),
    command("backup list <Place>", "Show those times for a directory or s3://BUCKET/FOLDER").run(list_place),
    command("backup verify <Place>", "Unpack and replay a file, a directory or s3://BUCKET/FOLDER, and keep nothing")
        .options(&[KEY, AT])
        .run(verify),
    command("backup restore <Place>", "Restore a backup on a node without data, and start it")
        .options(&[KEY, AT, flag("no-start", "leave the start to a service manager or a container")])
        .run(restore),
    command("backup resume", "Start the sinks, sources, bridges and backups of a restored cluster")
        .post("backup/resume"),
];

/// Returns a function that counts bytes, and shows their sum now and then.
fn progress<'a>(word: &'a str, err: &'a mut dyn Write) -> impl FnMut(u64) + 'a {
    let (mut sum, mut due) = (0, Instant::now() + PROGRESS_EVERY);
    move |bytes| {
        sum += bytes;
        if Instant::now() >= due {
            due = Instant::now() + PROGRESS_EVERY;
            let _ = writeln!(err, "{word}: {}", size(sum));
        }
    }
}

fn create(call: &mut CommandCall<'_>) -> Outcome {
    let (name, (path, _), mut bytes) = (call.take("File").unwrap_or_default(), call.request()?, 0);
    // This command often shares its cores with the node.
    platform::background::lower_thread_priority();
    save_to(&name, |file| {
        let mut show = progress("saving", call.err);
        call.api.get_lines(&path, |_, chunk| {
            platform::background::yield_if_busy();
            bytes += chunk.len() as u64;
            show(chunk.len() as u64);
            file.write_all(chunk)
        })
    })?;
    let text = format!(
        "Saved {} to {}. It is not encrypted.\nIt lacks {LACKS}.\n",
        size(bytes),
        escape_control_characters(&name)
    );
    call.print(&json!({ "file": name, "bytes": bytes, "lacks": LACKS }), text)
}

fn make_key(call: &mut CommandCall<'_>) -> Outcome {
    let (name, (secret, public)) = (call.arg("File"), restore::new_key());
    save_to(&name, |file| Ok(file.write_all(secret.as_bytes())?))?;
    let shown = escape_control_characters(&name);
    writeln!(
        call.err,
        "Keep {shown} away from the nodes and their backups: nothing can be restored without it. This is backup.key:"
    )?;
    call.print(&json!({ "file": name, "public_key": public }), format!("{public}\n"))
}

fn list(call: &mut CommandCall<'_>) -> Outcome {
    let status: BackupStatus = call.send()?;
    let state = match (&status.target, &status.node, status.lag_ms) {
        (None, None, _) => "There is no continuous backup: set backup.key and backup.target.".into(),
        _ if status.is_paused => "The continuous backup is paused after a restore: flockmq backup resume".into(),
        (_, Some(node), Some(lag)) => {
            format!("{node} writes the continuous backup, which trails by {:.1} s.", lag as f64 / 1e3)
        }
        _ => "No node writes the continuous backup yet.".to_owned(),
    };
    let error =
        status.error.as_ref().map_or(String::new(), |why| format!("It fails: {}\n", escape_control_characters(why)));
    call.print(&status, format!("{state}\n{error}{}", table(&status.spans)))
}

fn list_place(call: &mut CommandCall<'_>) -> Outcome {
    let place = call.arg("Place");
    let spans = new_runtime()?.block_on(async { spans::of_target(&Target::of_argument(&place)?).await });
    let spans = spans.map_err(|why| Failure::new("not_readable", why))?;
    call.print(
        &json!({ "spans": spans }),
        if spans.is_empty() { "It has no whole backup.\n".into() } else { table(&spans) },
    )
}

fn table(spans: &[Span]) -> String {
    let mut table = Table::new("cluster from until size note");
    for (span, next) in spans.iter().zip(spans.iter().skip(1).map(Some).chain([None])) {
        let gap = next.filter(|next| next.cluster == span.cluster).map(|next| (next.from - span.until).div_ceil(1_000));
        let missing = span.missing.as_ref().map(|name| format!("{name} is missing"));
        let note =
            Vec::from_iter(missing.into_iter().chain(gap.map(|gap| format!("then a gap of {gap} s")))).join(", ");
        // Both times are within the span, so that they serve for --at.
        let (from, until) = (local_time(span.until.min(span.from + 999)), local_time(span.until));
        table.add(
            &json!({ "cluster": span.cluster, "from": from, "until": until, "size": size(span.bytes), "note": note }),
        );
    }
    if spans.is_empty() { String::new() } else { table.finish() }
}

/// Unpacks the backup that the command names.
fn unpack(call: &mut CommandCall<'_>, to: &Path) -> Result<Contents, Failure> {
    let (place, key, at) = (call.arg("Place"), call.value("key"), call.value("at"));
    let (runtime, show) = (new_runtime()?, &mut progress("unpacking", call.err));
    let contents = runtime.block_on(async {
        let at = at
            .map(|at| read_time(&at).map(|micros| micros / 1_000).map_err(|why| format!("--at: {why}")))
            .transpose()?;
        if Path::new(&place).is_file() {
            return match at {
                None => restore::unpack_archive(Path::new(&place), to, show),
                Some(_) => Err("a file has only one time, so leave out --at".into()),
            };
        }
        let (target, key) =
            (Target::of_argument(&place)?, key.ok_or("it is encrypted: name the secret key by --key FILE")?);
        let keys = text_file::read(Path::new(&key), Comments::Lines).map_err(|why| format!("{key}: {why}"))?;
        restore::unpack_target(&target, &keys, at, to, show).await
    });
    contents.map_err(|why| {
        Failure::new("not_restorable", escape_control_characters(&format!("{place} cannot be restored: {why}")))
    })
}

fn summary(contents: &Contents) -> String {
    format!("The backup has the state of {}.\nIt lacks {}.\n", local_time(contents.time), contents.lacks)
}

fn verify(call: &mut CommandCall<'_>) -> Outcome {
    let dir =
        tempfile::tempdir().map_err(|why| Failure::new("no_room", format!("{why}; TMPDIR names another directory")))?;
    let contents = unpack(call, dir.path())?;
    call.print(&contents, format!("{}It is whole.\n", summary(&contents)))
}

fn restore(call: &mut CommandCall<'_>) -> Outcome {
    let data_dir = call.api.node.data_dir.clone();
    let refusal = |why: String| Failure::new("not_restored", format!("Nothing is restored: {why}"));
    let of_disk = |why: io::Error| refusal(format!("{}: {why}", data_dir.display()));
    if call.api.server.is_some() {
        return Err(refusal("run this command on the machine of the node, without --server".into()));
    }
    if restore::has_data(&data_dir) || data_dir.join(STAGED).exists() {
        return Err(refusal(format!("this node has data. Stop it, and move {} away", data_dir.display())));
    }
    let new = data_dir.join(STAGED).with_extension("new");
    // An interrupted restore has left it.
    let _ = fs::remove_dir_all(&new);
    std::os::unix::fs::DirBuilderExt::mode(fs::DirBuilder::new().recursive(true), 0o700)
        .create(&new)
        .map_err(of_disk)?;
    let contents = unpack(call, &new).inspect_err(|_| _ = fs::remove_dir_all(&new))?;
    let owner = fs::metadata(&data_dir).map_err(of_disk)?;
    hand_over(&new, &owner).and_then(|()| fs::rename(&new, data_dir.join(STAGED))).map_err(of_disk)?;
    File::open(&data_dir).and_then(|dir| dir.sync_all()).map_err(of_disk)?;
    let starts = !call.flag("no-start");
    if starts {
        let mut start = std::process::Command::new(std::env::current_exe()?);
        if !std::os::unix::process::CommandExt::arg0(&mut start, "flockmq")
            .arg("start")
            .stdout(Stdio::null())
            .status()?
            .success()
        {
            return Err(Failure::new(
                "not_started",
                "The backup is unpacked, and the next start that succeeds takes it over",
            ));
        }
    }
    let text = format!(
        "{}All that came later is undone, also deletions and bans: repeat those.\n\
         {} It is a new cluster. Add each further node, empty and under any name:\n\
         \x20 here:   flockmq cluster invite NAME    (unless you have set node.cookie)\n\
         \x20 there:  flockmq start && flockmq cluster join {}\n\
         Sinks, sources, bridges, discovery and backups are paused. Unless this is a rehearsal, run: flockmq backup resume\n",
        summary(&contents),
        if starts { "The node runs." } else { "The next start of the node takes it over." },
        call.api.node.name
    );
    call.print(&contents, text)
}

/// Syncs the directories of a tree, and gives all to the user of the node, as root may have unpacked it.
fn hand_over(path: &Path, owner: &fs::Metadata) -> io::Result<()> {
    let own = fs::metadata(path)?;
    if own.uid() == 0 && owner.uid() != 0 {
        chown(path, Some(owner.uid()), Some(owner.gid()))?;
    }
    if own.is_dir() {
        fs::read_dir(path)?.try_for_each(|entry| hand_over(&entry?.path(), owner))?;
        File::open(path)?.sync_all()?;
    }
    Ok(())
}
