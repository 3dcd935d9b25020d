//! Imports the users of a CSV or JSON file. No user is written before the whole file is read and all passwords are hashed.

use std::collections::BTreeMap;
use std::sync::Arc;

use auth::user_file::{self, Format, RowSecret, SecretColumn, SuperuserWords, UserRow};
use auth::{FileError, User, passwords};
use config::{BuiltInSource, UserHash};
use node::Node;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use super::import_jobs::{ImportJob, ListedJob};
use super::users::{Secret, UserChange, UserStore};
use crate::Policy;
use crate::refusal::{Code, Refusal, Result, run_blocking};

/// Locked during an import, so that only one at a time takes memory and processors.
static TURN: Mutex<()> = Mutex::const_new(());
/// The same for the accounts of tenants, whose imports must not delay those of the platform.
static TENANT_TURN: Mutex<()> = Mutex::const_new(());

/// Maximum number of rows in a file from the account of a tenant.
const TENANT_ROWS_MAX: usize = 10_000;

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
    if store.namespace.is_by_tenant() && ImportJob::find(&store.namespace, None).len() > 1 {
        return Err(Refusal::new(Code::Unknown, "busy", "another import of this tenant is running"));
    }
    let queue = if store.namespace.is_by_tenant() { &TENANT_TURN } else { &TURN };
    let _turn = tokio::select! {
        turn = queue.lock() => turn,
        () = job.0.cancelled() => return Err(cancelled()),
    };
    let policy = if options.overwrite { Policy::Replace } else { Policy::AddIfMissing };
    let report = read_and_write(node, &store, (file, bytes), options, policy, &job).await?;
    if report.total == 0 {
        return Err(Refusal::bad_parameter(FileError::of_file("it has no user").in_file(file)));
    }
    Ok(report)
}

async fn read_and_write(
    node: &Arc<Node>,
    store: &UserStore,
    (file, bytes): (&str, Vec<u8>),
    options: ImportOptions,
    policy: Policy,
    ListedJob(job): &ListedJob,
) -> Result<ImportedUsers> {
    let in_file = |error: FileError| Refusal::bad_parameter(error.in_file(file));
    let (reader, of_file) = (node.clone(), store.clone());
    let (lines, changes, report) =
        run_blocking(move || read_changes(&reader, &of_file, &bytes, options)).await?.map_err(in_file)?;
    if options.is_dry_run {
        return Ok(report);
    }
    job.begin_hashing(changes.iter().filter_map(UserChange::password).count());
    let counted = job.clone();
    let hashed = store.hash(node, changes, move |_| counted.begin_hash()).await;
    if !job.begin_writing() {
        return Err(cancelled());
    }
    let written = store.write_all(node, hashed?, policy).await?;
    written.map(|()| report).map_err(|(at, why)| in_file(FileError::at(lines[at], why.message)))
}

/// Reads and checks a file. Returns the lines that change something, and their changes.
fn read_changes(
    node: &Node,
    store: &UserStore,
    bytes: &[u8],
    options: ImportOptions,
) -> std::result::Result<(Vec<usize>, Vec<UserChange>, ImportedUsers), FileError> {
    let ImportOptions { column, superusers, hash, .. } = options;
    let read =
        user_file::read(bytes, Format { kind: store.kind, column, superusers, hash: hash.unwrap_or(store.hash) })?;
    if store.namespace.is_by_tenant() && read.users.len() > TENANT_ROWS_MAX {
        return Err(FileError::of_file(format!("it has more than {TENANT_ROWS_MAX} users; split it")));
    }
    let mut report = ImportedUsers { total: read.users.len(), notes: read.notes, ..ImportedUsers::default() };
    if !options.overwrite && !options.is_dry_run {
        warn_of_kept_password(&read.users, |name| store.find(node, name));
    }
    let rows = select_rows(read.users, |name| store.find(node, name), options, &mut report);
    let moves =
        |(row, known): &&Selected| known.as_ref().is_some_and(|it| row.tenant.is_some() && row.tenant != it.tenant);
    if let Some((_, Some(known))) = rows.iter().find(moves) {
        report.notes.push(super::moved_users::left_behind(node, known.tenant.as_deref()));
    }
    // One short password shows that the file is not from a generator.
    let is_short = |(row, _): &Selected| matches!(&row.secret, RowSecret::Password(it) if it.len() < passwords::RANDOM_PASSWORD_BYTES_MIN);
    let is_random = options.has_random_passwords && !rows.iter().any(is_short);
    let to_change = |(UserRow { line, name, secret, is_superuser, tenant, is_platform }, _): Selected| {
        let secret = match secret {
            // The command generates the password later.
            RowSecret::Password(_) if column == SecretColumn::Absent => Secret::Password("generated".to_owned()),
            RowSecret::Password(password) => Secret::password(password, is_random),
            RowSecret::Hash(hash) => Secret::Hash(hash),
        };
        let (secret, tenant) = (Some(secret), tenant.map(Some));
        (line, UserChange { name, secret, is_superuser, tenant, is_platform, ..UserChange::default() })
    };
    let (lines, changes): (Vec<_>, Vec<_>) = rows.into_iter().map(to_change).unzip();
    for ((line, change), outcome) in lines.iter().zip(&changes).zip(store.admit_all(node, &changes, Policy::Replace)) {
        let user = outcome.map_err(|why| FileError::at(*line, why.message))?;
        if let Some(User { is_superuser, tenant, is_platform, .. }) = user.filter(|_| column == SecretColumn::Absent) {
            report.users.push(PlannedUser { user_id: change.name.clone(), is_superuser, tenant, is_platform });
        }
    }
    Ok((lines, changes, report))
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
        let (store, job) = (UserStore::of_source(source), ListedJob::hidden());
        let report = read_and_write(node, &store, (&file, bytes), options, Policy::Bootstrap, &job).await?;
        report.notes.iter().for_each(|note| tracing::warn!(file, note, "a remark about a bootstrap file"));
        Ok::<_, Refusal>(Some(report.added))
    };
    match created.await {
        Ok(Some(created)) => tracing::info!(file, created, "read the users of a bootstrap file"),
        Ok(None) => tracing::info!(file, "a bootstrap file of users does not exist"),
        Err(why) => tracing::error!(why = why.message, "no user of a bootstrap file is created"),
    }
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
    let mut rows = Vec::from_iter(selected.into_values());
    rows.sort_unstable_by_key(|(row, _)| row.line);
    rows
}
