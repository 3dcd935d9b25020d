//! The delay of healthy devices while the database refuses all readings of some others.

use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;

use super::publishers::Publishers;
use super::server::{Server, System};
use super::table::Table;
use crate::Fallible;
use crate::durable::{Cluster, Kind, Options, Setup, retry};
use crate::rules::READING;

const DEVICES: u64 = 37;
const BAD_DEVICES: u64 = 5;
const INTERVAL: Duration = Duration::from_millis(200);
/// It covers the time before the first dead letters, and as long a time after them.
const SECONDS: usize = 50;

pub(super) fn delay(options: &Options) -> Fallible<()> {
    let server = Server::create(System::Postgres, &options.dir)?;
    let mut table = Table::open(&server)?;
    table.database.query("ALTER TABLE readings ADD sent bigint, ADD stored timestamptz DEFAULT clock_timestamp()")?;
    let cluster = Cluster::start(options, &Setup::ours(options, Kind::Quorum, 1))?;
    create_rule(&cluster, &server)?;
    let mut publishers = Publishers::connect_some(&cluster, &[0], READING.len(), DEVICES)?;
    // The first readings wait for the lease and for connections.
    table.await_ids(publishers.send(1)?)?;
    let rounds = options.scaled(SECONDS) as u32 * (1_000 / INTERVAL.as_millis() as u32);

    let quiet = healthy_p99_ms(&mut publishers, &mut table, rounds)?;
    table.database.query(&format!(
        "CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE EXCEPTION 'implausible'; END $$;
         CREATE TRIGGER refuse BEFORE INSERT ON readings FOR EACH ROW WHEN ({}) EXECUTE FUNCTION refuse()",
        is_bad("NEW.clientid")
    ))?;
    let disturbed = healthy_p99_ms(&mut publishers, &mut table, rounds)?;
    println!("p99 delay of healthy devices to PostgreSQL, with at_least_once:");
    println!("- quiet: {quiet} ms");
    println!(
        "- while {BAD_DEVICES} of {DEVICES} send refused records: {disturbed} ms (goal {} ms)",
        (2 * quiet).max(1_000)
    );
    Ok(())
}

fn create_rule(cluster: &Cluster, server: &Server) -> Fallible<()> {
    let config = json!({"server": server.address().to_string(), "database": "postgres", "username": "postgres"});
    let sql = "INSERT INTO readings (clientid, payload, sent) VALUES (${clientid}, ${payload}, ${timestamp})";
    let params = json!({"$resource": "postgres", "delivery": "at_least_once", "sql": sql});
    let (node, actions) = (&cluster.nodes[0], json!([{"name": "data_to_pgsql", "params": params}]).to_string());
    node.control(&["resources", "create", "backend_pgsql", "-i", "postgres", "-c", &config.to_string()])?;
    let select = r#"SELECT clientid, payload, timestamp FROM "in/+""#;
    // A new cluster refuses `at_least_once` until its log says that all members support it.
    retry(|| node.control(&["rules", "create", select, &actions]).map(drop))
}

fn is_bad(client_id: &str) -> String {
    format!("split_part({client_id}, '-', 2)::int < {BAD_DEVICES}")
}

/// Each device publishes once in each round. Fails if a reading of a healthy device does not arrive.
fn healthy_p99_ms(publishers: &mut Publishers, table: &mut Table, rounds: u32) -> Fallible<u64> {
    table.clear()?;
    let begun = Instant::now();
    for round in 1..=rounds {
        publishers.send(1)?;
        thread::sleep((INTERVAL * round).saturating_sub(begun.elapsed()));
    }
    let healthy = format!("FROM readings WHERE NOT {}", is_bad("clientid"));
    let count = u64::from(rounds) * (DEVICES - BAD_DEVICES);
    table.await_number(&format!("SELECT count(DISTINCT (clientid, payload)) {healthy}"), count)?;
    let delay = "greatest(0, extract(epoch FROM stored) * 1000 - sent)";
    Ok(table
        .database
        .number(&format!("SELECT (percentile_disc(0.99) WITHIN GROUP (ORDER BY {delay}))::bigint {healthy}"))?)
}
