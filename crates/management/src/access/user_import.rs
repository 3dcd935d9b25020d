//! Imports the users of a CSV or JSON file. No user is written before the whole file is read and all passwords are hashed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread;

use auth::user_file::{self, Format, RowSecret, SecretColumn, SuperuserWords, UserRow};
use auth::{FileError, Lists, ScramKeys, User, passwords};
use config::{BuiltInSource, HashScheme, UserHash};
use node::Node;
use platform::{Clock, background};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use super::import_jobs::{ImportJob, ListedJob};
use super::records;
use super::user_owners::UserFields;
use super::users::{self, Record, UserStore};
use crate::refusal::{Code, Refusal, Result, run_blocking};

/// Maximum number of threads that hash passwords. Each needs 19 MB for argon2id.
const THREADS_MAX: usize = 8;

/// Locked during an import, so that only one at a time takes memory and processors.
static TURN: Mutex<()> = Mutex::const_new(());
/// The same for the accounts of tenants, whose imports must not delay those of the platform.
static TENANT_TURN: Mutex<()> = Mutex::const_new(());

/// Maximum number of rows in a file from the account of a tenant.
const TENANT_ROWS_MAX: usize = 10_000;

/// A file that is ready to be written.
struct Prepared {
    /// Users, and the digests of their passwords.
    records: Vec<Record>,
    rows: Vec<Selected>,
    report: ImportedUsers,
}

#[derive(Debug, Clone, Copy)]
pub struct ImportOptions {
    pub column: SecretColumn,
    pub superusers: SuperuserWords,
    /// The scheme of the file's hashes. `None`: that of the store's new passwords.
    pub hash: Option<UserHash>,
    /// True if a row replaces the user of its name, and an earlier row of that name.
    pub overwrite: bool,
    /// True if the file is only checked.
    pub is_dry_run: bool,
    /// True if the passwords come from a random generator.
    pub has_random_passwords: bool,
}

/// `POST /auth_import`: the numbers of rows.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImportedUsers {
    pub total: usize,
    pub added: usize,
    pub overwritten: usize,
    /// Rows that have changed nothing, as their user exists.
    pub kept: usize,
    /// Remarks about the file.
    pub notes: Vec<String>,
    /// With `names_only`: the users that an import would write.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub users: Vec<PlannedUser>,
}

/// A user that still needs its password.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlannedUser {
    pub user_id: String,
    pub is_superuser: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_platform: bool,
}

/// Imports a file. `file` is its name in messages.
pub async fn import(
    node: &Arc<Node>,
    store: UserStore,
    file: &str,
    bytes: Vec<u8>,
    options: ImportOptions,
    job: ListedJob,
) -> Result<ImportedUsers> {
    if store.is_tenant_account && ImportJob::find(&store.namespace, None).len() > 1 {
        return Err(Refusal::new(Code::Unknown, "busy", "another import of this tenant is running"));
    }
    let queue = if store.is_tenant_account { &TENANT_TURN } else { &TURN };
    let _turn = tokio::select! {
        turn = queue.lock() => turn,
        () = job.0.cancelled() => return Err(cancelled()),
    };
    let Prepared { records, rows, report } = prepare(node, store.clone(), file, bytes, options, &job).await?;
    if report.total == 0 {
        return Err(Refusal::bad_parameter(FileError::of_file("it has no user").in_file(file)));
    }
    // Hashing takes minutes, in which another owner may have taken a name.
    let (_writing, reader) = (users::TURN.lock().await, node.clone());
    let checked = run_blocking(move || check_rows(&reader, &store, &rows)).await?;
    checked.map_err(|error| Refusal::bad_parameter(error.in_file(file)))?;
    records::write_many(node, records.into_iter().map(|(key, value)| (key, Some(value))).collect()).await?;
    Ok(report)
}

fn cancelled() -> Refusal {
    Refusal::new(Code::Unknown, "cancelled", "the import was cancelled, and no user is imported")
}

/// Creates the users of a source's bootstrap file that do not exist. A mistake is logged: it can only keep clients out.
pub async fn bootstrap(node: &Arc<Node>, source: &BuiltInSource) {
    let Some(path) = source.bootstrap_file.clone() else { return };
    let file = path.display().to_string();
    let Format { column, superusers, .. } = Format::of_bootstrap_file(source);
    let options = ImportOptions {
        column,
        superusers,
        hash: None,
        overwrite: false,
        is_dry_run: false,
        has_random_passwords: false,
    };
    let created = async {
        let bytes = run_blocking(move || user_file::load(&path)).await?;
        let Some(bytes) = bytes.map_err(|error| Refusal::bad_parameter(error.in_file(&file)))? else { return Ok(None) };
        let job = ListedJob::hidden();
        let Prepared { records, report, .. } =
            prepare(node, UserStore::of_source(source), &file, bytes, options, &job).await?;
        report.notes.iter().for_each(|note| tracing::warn!(file, note, "a remark about a bootstrap file"));
        let (digests, users) = records.into_iter().partition(|(key, _)| Lists::is_digest_key(key));
        let created = records::create(node, users).await;
        records::create(node, digests).await;
        Ok::<_, Refusal>(Some(created))
    };
    match created.await {
        Ok(Some(created)) => tracing::info!(file, created, "read the users of a bootstrap file"),
        Ok(None) => tracing::info!(file, "a bootstrap file of users does not exist"),
        Err(why) => tracing::error!(why = why.message, "no user of a bootstrap file is created"),
    }
}

/// Reads and checks a file, and hashes its passwords.
async fn prepare(
    node: &Arc<Node>,
    store: UserStore,
    file: &str,
    bytes: Vec<u8>,
    options: ImportOptions,
    listed: &ListedJob,
) -> Result<Prepared> {
    let (node, job) = (node.clone(), listed.0.clone());
    let prepared = run_blocking(move || {
        let format = Format {
            kind: store.kind,
            column: options.column,
            superusers: options.superusers,
            hash: options.hash.unwrap_or(store.hash),
        };
        let read = user_file::read(&bytes, format)?;
        if store.is_tenant_account {
            check_cost(&read.users)?;
        }
        let mut report = ImportedUsers { total: read.users.len(), notes: read.notes, ..ImportedUsers::default() };
        if !options.overwrite && !options.is_dry_run {
            warn_of_kept_password(&read.users, |name| store.find(&node, name));
        }
        let rows = select_rows(read.users, |name| store.find(&node, name), options, &mut report);
        check_rows(&node, &store, &rows)?;
        let moves =
            |(row, known): &&Selected| known.as_ref().is_some_and(|it| row.tenant.is_some() && row.tenant != it.tenant);
        if let Some((_, Some(known))) = rows.iter().find(moves) {
            report.notes.push(super::moved_users::left_behind(&node, known.tenant.as_deref()));
        }
        if options.column == SecretColumn::Absent {
            report.users = plan_users(rows, store.namespace.tenant());
            return Ok(Prepared { records: Vec::new(), rows: Vec::new(), report });
        }
        let rows = if options.is_dry_run { Vec::new() } else { rows };
        let is_short = |(row, _): &Selected| matches!(&row.secret, RowSecret::Password(it) if it.len() < passwords::RANDOM_PASSWORD_BYTES_MIN);
        let hash =
            if options.has_random_passwords && !rows.iter().any(is_short) { UserHash::Sha256 } else { store.hash };
        let records = hash_rows(&node, &UserStore { hash, ..store }, &rows, &job)?.into_iter().flatten().collect();
        Ok(Prepared { records, rows, report })
    });
    let prepared = prepared.await?;
    if !listed.0.begin_writing() {
        return Err(cancelled());
    }
    prepared.map_err(|error: FileError| Refusal::bad_parameter(error.in_file(file)))
}

/// Refuses a tenant's file that is too long, or whose hashes would set the cost of logins. All tenants share the threads for those.
fn check_cost(rows: &[UserRow]) -> std::result::Result<(), FileError> {
    if rows.len() > TENANT_ROWS_MAX {
        return Err(FileError::of_file(format!("it has more than {TENANT_ROWS_MAX} users; split it")));
    }
    let slow = rows.iter().find(|row| matches!(&row.secret, RowSecret::Hash(hash) if !passwords::is_fast(hash)));
    slow.map_or(Ok(()), |row| Err(FileError::at(row.line, "only the platform can import slow hashes")))
}

/// Checks the tenant of each row, and that it replaces no login of another owner.
fn check_rows(node: &Node, store: &UserStore, rows: &[Selected]) -> std::result::Result<(), FileError> {
    let added = Vec::from_iter(rows.iter().filter(|(_, known)| known.is_none()).map(|(row, _)| row.name.as_str()));
    store.check_additions(node, &added).map_err(|why| FileError::of_file(why.message))?;
    for (row, known) in rows {
        let user = without_password(node, store, row, known.as_ref())?;
        if store.is_foreign_name(node, &row.name, user.tenant.as_deref()) {
            return Err(FileError::at(row.line, "another login has this name"));
        }
    }
    Ok(())
}

/// Returns the user of a row before it gets its new password.
fn without_password(
    node: &Node,
    store: &UserStore,
    row: &UserRow,
    known: Option<&User>,
) -> std::result::Result<User, FileError> {
    let fields =
        UserFields { is_superuser: row.is_superuser, tenant: row.tenant.clone(), is_platform: row.is_platform };
    let user = known.cloned().unwrap_or_else(|| User::new(String::new(), 0));
    store.with_fields(node, user, &fields).map_err(|why| FileError::at(row.line, why.message))
}

/// Logs the first row whose user exists with another password. Slow hashes are not compared, as that would delay each start.
fn warn_of_kept_password(rows: &[UserRow], find: impl Fn(&str) -> Option<User>) {
    let differs = |row: &&UserRow| {
        find(&row.name).is_some_and(|User { hash, .. }| match &row.secret {
            RowSecret::Hash(given) => *given != hash,
            RowSecret::Password(given) => passwords::is_fast(&hash) && !passwords::verify(&hash, given.as_bytes()),
        })
    };
    if let Some(UserRow { line, name, .. }) = rows.iter().find(differs) {
        tracing::warn!(
            line,
            name,
            "a user of a file keeps its stored password; `users import --overwrite` replaces it"
        );
    }
}

/// A row to write, and the user that it replaces.
type Selected = (UserRow, Option<User>);

/// Returns the users that need a generated password. A superuser stays one unless its row says otherwise.
fn plan_users(mut rows: Vec<Selected>, tenant: Option<&str>) -> Vec<PlannedUser> {
    rows.sort_unstable_by_key(|(row, _)| row.line);
    let plan = |(row, known): Selected| PlannedUser {
        is_superuser: row.is_superuser.or(known.as_ref().map(|user| user.is_superuser)) == Some(true),
        user_id: row.name,
        is_platform: row.is_platform.or(known.as_ref().map(|user| user.is_platform)) == Some(true),
        tenant: row.tenant.or(known.and_then(|user| user.tenant)).or(tenant.map(str::to_owned)),
    };
    rows.into_iter().map(plan).collect()
}

/// Returns the rows that change something, and counts all rows.
fn select_rows(
    rows: Vec<UserRow>,
    find: impl Fn(&str) -> Option<User>,
    options: ImportOptions,
    report: &mut ImportedUsers,
) -> Vec<Selected> {
    let (mut selected, mut repetition, mut outside) = (BTreeMap::<String, Selected>::new(), None, None);
    for row in rows {
        let (known, earlier) = (find(&row.name), selected.get(&row.name).map(|(earlier, _)| earlier.line));
        repetition = repetition.or(earlier.zip(Some(row.line)));
        let is_same = |user: &User| {
            row.is_superuser.is_none_or(|wanted| wanted == user.is_superuser)
                && (row.tenant.is_none() || row.tenant == user.tenant)
                && row.is_platform.is_none_or(|wanted| wanted == user.is_platform)
                && matches!(&row.secret, RowSecret::Hash(hash) if *hash == user.hash)
        };
        if known.is_none() && earlier.is_none() {
            report.added += 1;
        } else if options.overwrite && (earlier.is_some() || !known.as_ref().is_some_and(is_same)) {
            report.overwritten += 1;
        } else {
            report.kept += 1;
            let is_outside = row.tenant.is_some() && known.is_some_and(|user| user.tenant != row.tenant);
            outside = outside.or(is_outside.then_some(row.line));
            continue;
        }
        selected.insert(row.name.clone(), (row, known));
    }
    if let Some((first, second)) = repetition {
        let which = if options.overwrite { "last" } else { "first" };
        report.notes.push(format!("Line {second} repeats the name of line {first}. The {which} row of a name counts."));
    }
    report.notes.extend(
        outside.map(|line| format!("The user of line {line} exists, and stays outside of the tenant of that line.")),
    );
    selected.into_values().collect()
}

/// Returns the records of each row.
fn hash_rows(
    node: &Node,
    store: &UserStore,
    rows: &[Selected],
    job: &ImportJob,
) -> std::result::Result<Vec<Vec<Record>>, FileError> {
    let now = Clock::epoch().0;
    job.begin_hashing(rows.iter().filter(|(row, _)| matches!(row.secret, RowSecret::Password(_))).count());
    let record = |(row, known): &Selected| {
        let failed = || FileError::at(row.line, "the password cannot be hashed");
        let user = without_password(node, store, row, known.as_ref())?;
        let user = (!job.is_cancelled()).then(|| with_password(row, user, store, now)).flatten().ok_or_else(failed)?;
        let mut records = vec![(store.key(&row.name), serde_json::to_vec(&user).map_err(|_| failed())?)];
        if let RowSecret::Password(password) = &row.secret {
            records.extend(store.digest(node, &row.name, &user, password));
            job.count_hash();
        }
        Ok(records)
    };
    if matches!(store.hash, UserHash::Sha256 | UserHash::Scheme(HashScheme::Digest(..))) {
        return rows.iter().map(record).collect();
    }
    let threads = thread::available_parallelism().map_or(1, |cores| cores.get().min(THREADS_MAX));
    let hash_part = |part: &[Selected]| {
        background::lower_thread_priority();
        part.iter().map(record).collect::<Vec<_>>()
    };
    thread::scope(|scope| {
        let parts = rows.chunks(rows.len().div_ceil(threads).max(1));
        let workers: Vec<_> = parts.map(|part| scope.spawn(move || hash_part(part))).collect();
        workers.into_iter().flat_map(|worker| worker.join().expect("hashing does not panic")).collect()
    })
}

fn with_password(row: &UserRow, user: User, store: &UserStore, now: u64) -> Option<User> {
    let has_scram = user.scram.is_some();
    let (hash, scram) = match &row.secret {
        RowSecret::Hash(hash) => (hash.clone(), None),
        RowSecret::Password(password) => (
            passwords::hash_with(store.hash, password)?,
            match store.scram_rounds {
                Some(rounds) => Some(ScramKeys::with_rounds(password, rounds)?),
                None => has_scram.then(|| ScramKeys::from_password(password)).flatten(),
            },
        ),
    };
    Some(User { hash, scram, created_at: now, ..user })
}
