//! The built-in users in a manifest.

use std::collections::BTreeMap;
use std::sync::Arc;

use auth::passwords::LegacyHash;
use auth::{Kind, User};
use config::ClusterValues;
use config::secrets::HIDDEN;
use node::Node;

use super::login_of;
use crate::access::users::{self, Secret, UserChange, UserStore};
use crate::access::{hashing, moved_users};
use crate::manifest::document::Entries;
use crate::manifest::entries::UserEntry;
use crate::manifest::owners::{EntryKey, Section};
use crate::manifest::plan::{Plan, differing};
use crate::manifest::progress;
use crate::refusal::Mistake;
use crate::{Policy, Refusal, Result};

const SECTION: Section = Section::Users;
/// Number of users that are compared, written or dumped at once. A crash loses no more hashes than that.
const BATCH: usize = 2_000;

/// A valid entry.
struct Declared {
    index: usize,
    offset: u32,
    key: EntryKey,
    kind: Kind,
    change: UserChange,
}

pub struct Writes {
    entries: Entries<UserEntry>,
    legacy: LegacyHash,
    /// The offset of each entry to write, and true if its password is new.
    written: Vec<(u32, bool)>,
    removed: Vec<EntryKey>,
    /// The users whose clients must log in again.
    pub disconnected: Vec<(Kind, String)>,
    /// The tenant that a user leaves.
    former_tenant: Option<Option<String>>,
}

pub fn check(entries: &Entries<UserEntry>, legacy: LegacyHash, plan: &mut Plan) {
    for_each_batch(entries, legacy, plan, |_, _| {});
}

/// Checks and declares all entries, and visits the valid ones.
fn for_each_batch(
    entries: &Entries<UserEntry>,
    legacy: LegacyHash,
    plan: &mut Plan,
    mut visit: impl FnMut(&[Declared], &mut Plan),
) {
    let (mut offsets, mut batch) = (Vec::new(), Vec::new());
    for (index, (offset, entry)) in entries.iter().enumerate() {
        offsets.push(offset);
        let outcome = entry.and_then(|entry| {
            let group = entry.group.clone();
            let (kind, change) = to_change(entry, legacy)?;
            let (key, tenant) =
                (EntryKey(SECTION, change.name.clone(), kind.as_str().to_owned(), group), &change.tenant);
            plan.declare(&key)?;
            plan.check_tenant(tenant.as_ref().and_then(Option::as_deref))?;
            let namesake =
                plan.keys.namesakes(SECTION, &key.1).find_map(|at| plan.keys.slots[at].position.checked_sub(1));
            match namesake.is_none_or(|first| Some(entries.at(offsets[first as usize]).tenant) == *tenant) {
                true => Ok(Declared { index, offset, key, kind, change }),
                false => Err(("tenant", "a login of another tenant has this name".to_owned())),
            }
        });
        batch.extend(plan.checked(SECTION, index, outcome));
        if batch.len() == BATCH {
            visit(&batch, plan);
            batch.clear();
        }
    }
    visit(&batch, plan);
}

/// Translates and checks an entry. It declares each field, but may leave out the secret.
fn to_change(entry: UserEntry, legacy: LegacyHash) -> std::result::Result<(Kind, UserChange), Mistake> {
    let (kind, name) = login_of(&entry.username, &entry.clientid)?.ok_or(("", "username is missing".to_owned()))?;
    if entry.group.contains('\0') {
        return Err(("group", "a group has no NUL in its name".to_owned()));
    }
    let secret = match (entry.password, entry.password_hash) {
        (Some(_), Some(_)) => return Err(("password_hash", "a user has either password or password_hash".to_owned())),
        (Some(password), _) if password != HIDDEN => Some(Secret::password(password, entry.password_is_random)),
        (_, Some(hash)) if hash != HIDDEN => Some(Secret::parse_hash(&hash, legacy)?),
        _ => None,
    };
    let keep_old = entry.keep_old.as_deref().map(config::human::age).transpose().map_err(|why| ("keep_old", why))?;
    let change = UserChange {
        name: name.to_owned(),
        keep_old: keep_old.filter(|_| secret.is_some()),
        secret,
        scram: Some(entry.scram),
        is_superuser: Some(entry.is_superuser),
        tenant: Some(entry.tenant),
        is_platform: Some(entry.is_platform),
        bound_clientid: Some(entry.bound_clientid),
    };
    change.check(kind)?;
    Ok((kind, change))
}

fn store_of(node: &Node, EntryKey(_, _, kind, group): &EntryKey) -> UserStore {
    UserStore::of_group(&node.settings(), group, Kind::parse(kind).unwrap_or(Kind::Username))
}

/// `settings` are those of the manifest, which may name a new group.
pub fn plan(node: &Node, entries: Entries<UserEntry>, settings: &ClusterValues, plan: &mut Plan) -> Writes {
    progress::begin_step("comparing users", entries.count());
    let (legacy, mut stores) = (LegacyHash::from_settings(&node.settings()), BTreeMap::new());
    let (written, removed, disconnected) = Default::default();
    let mut writes = Writes { entries: entries.clone(), legacy, written, removed, disconnected, former_tenant: None };
    for_each_batch(&entries, legacy, plan, |batch, plan| {
        for Declared { index, key: key @ EntryKey(.., group), kind, .. } in batch {
            stores.entry((group.clone(), *kind)).or_insert_with(|| {
                if !UserStore::is_known_group(node, group) && !settings.values().any(|it| it == group) {
                    plan.add_problem(
                        SECTION,
                        Some(*index),
                        "group",
                        format!("no zone or source has the group {group}"),
                    );
                }
                store_of(node, key)
            });
        }
        let compare = |user: &Declared| {
            progress::advance();
            compare(node, &stores[&(user.key.3.clone(), user.kind)], &user.change)
        };
        let outcomes = match batch.iter().any(|user| user.change.password().is_some()) {
            true => hashing::map_in_parallel(batch, compare),
            false => batch.iter().map(compare).collect(),
        };
        for (user, outcome) in batch.iter().zip(outcomes) {
            plan.checked(SECTION, user.index, outcome).into_iter().for_each(|present| writes.add(user, present, plan));
        }
    });
    if let Some(former) = &writes.former_tenant {
        plan.warn(moved_users::left_behind(node, former.as_deref()));
    }
    let exists = |key: &EntryKey| store_of(node, key).find(node, &key.1).is_some();
    writes.removed = plan.removals(SECTION, exists);
    // An interrupted run may have removed a user whose clients are still connected.
    let gone = plan.dropped(SECTION).filter(|key| plan.prunes && !exists(key));
    let logins = gone.chain(writes.removed.iter().cloned()).filter_map(|key| Some((Kind::parse(&key.2)?, key.1)));
    writes.disconnected.extend(logins);
    writes
}

/// Returns the present record of a user, and the fields that differ.
fn compare(
    node: &Node,
    store: &UserStore,
    change: &UserChange,
) -> std::result::Result<Option<(User, Vec<String>)>, Mistake> {
    let known = store.find(node, &change.name);
    if known.is_none() && change.secret.is_none() {
        return Err(("", "a new user needs password, password_env, password_file or password_hash".to_owned()));
    }
    let user = store.admit(node, change, known.as_ref())?;
    let Some(known) = known else { return Ok(None) };
    if user.tenant != known.tenant && change.secret.is_none() {
        return Err(super::moved_without_secret("password"));
    }
    let has_password = |password| store.has_password(node, &change.name, &known, password);
    let fields = differing([
        ("password", user.hash != known.hash || !change.password().is_none_or(has_password)),
        ("scram", store.scram_rounds.is_none() && change.scram != Some(known.scram.is_some())),
        ("tenant", user.tenant != known.tenant),
        ("is_superuser", user.is_superuser != known.is_superuser),
        ("is_platform", user.is_platform != known.is_platform),
        ("bound_clientid", user.client_id != known.client_id),
    ]);
    Ok(Some((known, fields)))
}

impl Writes {
    /// Notes the result of [`compare`].
    fn add(&mut self, user: &Declared, present: Option<(User, Vec<String>)>, plan: &mut Plan) {
        let (known, fields) = present.unzip();
        let has = |name: &str| fields.iter().flatten().any(|field| field == name);
        if ["tenant", "is_superuser", "is_platform", "bound_clientid"].into_iter().any(has) {
            self.disconnected.push((user.kind, user.key.1.clone()));
        }
        let has_new_password = known.is_none() || has("password") || (has("scram") && user.change.scram == Some(true));
        if has("tenant") {
            self.former_tenant = known.map(|known| known.tenant);
        }
        if plan.compare(&user.key, fields) {
            self.written.push((user.offset, has_new_password));
        }
    }

    pub async fn write(&mut self, node: &Arc<Node>) -> Result<()> {
        progress::begin_step("writing users", self.written.len());
        for batch in self.written.chunks(BATCH) {
            let mut by_store = BTreeMap::<_, Vec<_>>::new();
            for (offset, has_new_password) in batch {
                let entry = self.entries.at(*offset);
                let group = entry.group.clone();
                let (kind, mut change) =
                    to_change(entry, self.legacy).map_err(|(_, why)| Refusal::bad_parameter(why))?;
                if !has_new_password {
                    (change.secret, change.keep_old) = (None, None);
                }
                by_store.entry((group, kind)).or_default().push(change);
            }
            for ((group, kind), changes) in by_store {
                let store = UserStore::of_group(&node.settings(), &group, kind);
                let count = |_: &UserChange| {
                    progress::advance();
                    true
                };
                let hashed = store.hash(node, changes, count).await?;
                store.write_all(node, hashed, Policy::Replace).await?.map_err(|(_, why)| why)?;
            }
        }
        Ok(())
    }

    pub async fn remove(&self, node: &Arc<Node>) -> Result<()> {
        let user = |EntryKey(_, name, kind, group): &EntryKey| Some((group.clone(), Kind::parse(kind)?, name.clone()));
        users::remove(node, self.removed.iter().filter_map(user).collect()).await
    }
}

/// Reads the users batch by batch, so that no change waits for the whole dump.
pub fn dump(node: &Node) -> impl Iterator<Item = UserEntry> {
    let groups = Vec::from_iter(node.access_control().lists().user_groups().map(str::to_owned));
    let stores = groups.into_iter().flat_map(|group| [(group.clone(), Kind::Username), (group, Kind::ClientId)]);
    stores.flat_map(move |(group, kind)| {
        let mut last = None::<String>;
        let next_batch = move || {
            let lists = node.access_control().lists();
            let users = lists.users_after(&group, kind, last.as_deref()).take(BATCH);
            let batch = Vec::from_iter(users.map(|(name, user)| to_entry(&group, kind, name, user.decode())));
            last = batch.last().and_then(|it| it.username.clone().or(it.clientid.clone()));
            last.is_some().then_some(batch)
        };
        std::iter::from_fn(next_batch).flatten()
    })
}

fn to_entry(group: &str, kind: Kind, name: &str, user: User) -> UserEntry {
    UserEntry {
        username: (kind == Kind::Username).then(|| name.to_owned()),
        clientid: (kind == Kind::ClientId).then(|| name.to_owned()),
        group: group.to_owned(),
        tenant: user.tenant,
        scram: user.scram.is_some(),
        is_superuser: user.is_superuser,
        is_platform: user.is_platform,
        bound_clientid: user.client_id,
        ..UserEntry::default()
    }
}
