//! The usage of tenants, and its exchange between the nodes (decisions/tenants.md#usage-and-limits).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use management::Admin;
use platform::Clock;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use tokio::task::{AbortHandle, JoinSet};

use crate::rest::page::Listing;
use crate::rest::schema::JsonOrCsv;
use crate::rest::{Answer, Endpoint, Refusal, Request, Result, endpoint_table, query, query_table};
pub use management::usage::Usage;
use management::usage::census::{TENANT_RECORDS, has_tenants};
use management::usage::history::UsageSample;
use management::usage::ledger::TenantLedgers;
use management::usage::report::{Changes, Cursor};
use management::usage::{RATE_ROUNDS, ROUND_MS, signals};

const SAVE_EVERY: Duration = Duration::from_secs(2);
const SAVE_PAUSE_PER_TENANT: Duration = Duration::from_micros(500);

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/tenant_usage" [Tenants] list, "Lists the usage of the tenants in the cluster. With format=csv and no page, the file has all of them." -> JsonOrCsv<Listing<NamedUsage>> where ["format"];
    GET "/api/v4/tenants/{name}/usage" [Tenants] show, "Returns the usage of a tenant, with its history of up to a day. With format=csv, returns the history as a file." -> JsonOrCsv<UsageWithHistory> where ["format"];
};

query_table! {
    "TenantUsage1" ReadChanges(known: Cursor) -> Changes = |admin| admin.usage.lock().changes_after(known);
    "TenantLedgers1" ReadLedgers(after: String) -> Vec<(String, TenantLedgers)> = |admin| admin.usage.lock().ledgers.page_after(&after);
}

#[derive(Default, Serialize, JsonSchema)]
struct NamedUsage {
    name: String,
    #[serde(flatten)]
    usage: Usage,
}

#[derive(Serialize, JsonSchema)]
struct UsageWithHistory {
    #[serde(flatten)]
    usage: Usage,
    /// The oldest first. The last one has the present values.
    history: Vec<UsageSample>,
}

/// Returns the usage of a tenant in the cluster. It asks no peer, and the caller must not hold the lock of the lists.
pub fn usage_of(admin: &Admin, name: &str) -> Usage {
    admin.usage.lock().usage(&admin.node, name)
}

async fn list(admin: &Admin, request: Request) -> Result<Answer> {
    let (is_csv, page) = (wants_csv(&request)?, request.page()?);
    let names: Vec<Arc<str>> = match request.tenant() {
        Some(own) => vec![own.into()],
        None => admin.node.access_control().lists().tenants().map(|(name, _)| name.clone()).collect(),
    };
    let names = if is_csv && !request.has_paging() {
        Listing { count: names.len(), items: names }
    } else {
        page.select_from(names.into_iter())
    };
    let rows = names.map(|name| NamedUsage { name: name.to_string(), usage: usage_of(admin, &name) });
    if is_csv { Ok(Answer::Csv("tenant-usage.csv".into(), csv(&rows.items))) } else { Answer::list(&rows, page) }
}

async fn show(admin: &Admin, request: Request) -> Result<Answer> {
    let (is_csv, name) = (wants_csv(&request)?, request.path_part("name"));
    if request.tenant().is_some_and(|own| own != name) || admin.node.access_control().lists().tenant(&name).is_none() {
        return Err(Refusal::not_found("there is no such tenant"));
    }
    let (usage, now) = (usage_of(admin, &name), Clock::epoch_secs());
    let mut history = admin.usage.lock().history(&name, now);
    history.retain(|sample| sample.time < now);
    history.push(usage.sample(now));
    if is_csv {
        return Ok(Answer::Csv(format!("usage-{name}.csv"), csv(&history)));
    }
    Answer::data(&UsageWithHistory { usage, history })
}

fn wants_csv(request: &Request) -> Result<bool> {
    match request.query("format") {
        None | Some("json") => Ok(false),
        Some("csv") => Ok(true),
        Some(_) => Err(Refusal::bad_parameter("format must be json or csv")),
    }
}

/// Writes a header and a line for each row.
fn csv<T: Default + Serialize>(rows: &[T]) -> String {
    fn text(value: &Value) -> String {
        match value {
            Value::String(text) => text.clone(),
            Value::Array(items) => items.iter().map(text).collect::<Vec<_>>().join(" "),
            other => other.to_string(),
        }
    }
    let fields = |row: &T| json!(row).as_object().cloned().unwrap_or_default();
    let mut out = csv::WriterBuilder::new().terminator(csv::Terminator::CRLF).flexible(true).from_writer(Vec::new());
    // Writing into the memory cannot fail.
    let _ = out.write_record(fields(&T::default()).keys());
    let _ = rows.iter().try_for_each(|row| out.write_record(fields(row).values().map(text)));
    String::from_utf8_lossy(&out.into_inner().unwrap_or_default()).into_owned()
}

/// Measures the usage on this node, and fetches that of the peers. It sleeps while there is no tenant.
pub async fn run_exchange(admin: Arc<Admin>) {
    let (node, mut alarmed) = (&admin.node, signals::Alarmed::new());
    let (changed, mut raised) = (node.watch_records(TENANT_RECORDS), Default::default());
    // Each peer has its own task, so that a silent one delays no other.
    let (mut tasks, mut fetches) = (JoinSet::new(), BTreeMap::<String, AbortHandle>::new());
    for round in (0..RATE_ROUNDS).cycle() {
        let running = node.cluster_status().await.running_nodes.into_iter();
        let is_needed = has_tenants(node);
        let peers: BTreeSet<String> = running.filter(|peer| is_needed && peer != node.name()).collect();
        let data_dir = node.settings().node.data_dir.clone();
        let disk_space = platform::task::spawn_blocking(move || platform::host::disk_space(&data_dir)).await;
        {
            let mut table = admin.usage.lock();
            table.disk_space = disk_space.ok().flatten();
            table.keep_peers(&peers);
            table.measure(node);
            if round == 0 {
                table.sample(node, Clock::epoch_secs());
            }
            signals::update_alarms(node, &table, &mut alarmed);
            signals::update_shared_alarms(node, &table, &mut raised);
        }
        while tasks.try_join_next().is_some() {}
        fetches.retain(|_, fetch| !fetch.is_finished());
        for peer in peers {
            fetches.entry(peer.clone()).or_insert_with(|| tasks.spawn_local(fetch_changes(admin.clone(), peer)));
        }
        if is_needed {
            tokio::time::sleep(Duration::from_millis(ROUND_MS)).await;
        }
        let has_changed = tokio::select! {
            biased;
            () = changed.notified() => true,
            () = std::future::ready(()), if is_needed => false,
        };
        if has_changed {
            admin.usage.lock().note_changed_records();
        }
    }
}

/// Writes the counts for bills to the disk now and then. It sleeps while there is no tenant.
pub async fn run_saving(admin: Arc<Admin>) {
    let (changed, mut next) = (admin.node.watch_records(TENANT_RECORDS), Default::default());
    loop {
        while !has_tenants(&admin.node) {
            changed.notified().await;
        }
        let tenants = admin.usage.lock().ledgers.names().len() as u32;
        tokio::time::sleep(SAVE_EVERY + SAVE_PAUSE_PER_TENANT * tenants).await;
        save(&admin).await;
        next = fetch_ledgers(&admin, next).await;
    }
}

/// Fetches the ledgers behind the name of a tenant from the peer whose turn it is. Returns the next turn and name. A new node learns in
/// this way what the nodes have counted that are gone.
async fn fetch_ledgers(admin: &Admin, (turn, after): (usize, String)) -> (usize, String) {
    let peers = query::running_peers(&admin.node).await;
    let Some(peer) = peers.get(turn % peers.len().max(1)) else { return Default::default() };
    let page = query::send(&admin.node, peer, query::TIMEOUT, &ReadLedgers(after)).await;
    let mut page = page.and_then(|page| page.ok()).unwrap_or_default();
    for (name, of_peer) in &page {
        if let Some(meter) = admin.node.open_tenant_meter(name) {
            admin.usage.lock().ledgers.merge((name, meter.created_at()), of_peer);
        }
    }
    page.pop().map_or((turn + 1, String::new()), |(last, _)| (turn, last))
}

pub async fn save(admin: &Admin) {
    // An earlier state must not be written after a later one.
    static TURN: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    let _turn = TURN.lock().await;
    let changed = {
        let mut table = admin.usage.lock();
        std::mem::take(&mut table.ledgers.has_changed).then(|| table.ledgers.clone())
    };
    if let Some(ledgers) = changed {
        let data_dir = admin.node.settings().node.data_dir.clone();
        drop(management::refusal::run_blocking(move || ledgers.save(&data_dir)).await);
    }
}

async fn fetch_changes(admin: Arc<Admin>, peer: String) {
    let mut next = Some(admin.usage.lock().begin_fetch(&peer));
    while let Some(known) = next
        && let Some(Ok(changes)) = query::send(&admin.node, &peer, query::TIMEOUT, &ReadChanges(known)).await
    {
        next = changes.has_more.then_some(changes.cursor);
        admin.usage.lock().apply_changes(&admin.node, &peer, changes);
    }
}
