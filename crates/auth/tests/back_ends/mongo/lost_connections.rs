//! A firewall forgets all open connections to MongoDB without closing them.

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;

use super::*;

#[derive(Default)]
struct Firewall {
    opened: AtomicUsize,
    /// The connections with a lower number pass no more requests.
    forgotten: AtomicUsize,
    lost_queries: AtomicUsize,
}

impl Firewall {
    fn pass(&self, mut client: TcpStream, port: u16) -> io::Result<()> {
        let number = self.opened.fetch_add(1, Relaxed);
        let (mut server, mut bytes) = (TcpStream::connect(("127.0.0.1", port))?, [0; 4_096]);
        let (mut from, mut to) = (server.try_clone()?, client.try_clone()?);
        thread::spawn(move || io::copy(&mut from, &mut to));
        while let length @ 1.. = client.read(&mut bytes)? {
            if number >= self.forgotten.load(Relaxed) {
                server.write_all(&bytes[..length])?;
            } else if bytes[..length].windows(9).any(|word| word == b"mqtt_user") {
                self.lost_queries.fetch_add(1, Relaxed);
            }
        }
        Ok(())
    }
}

#[tokio::test]
async fn one_timeout_replaces_all_connections() {
    let Some(server) = Server::new("") else { return };
    fill(&server).await;
    let (listener, firewall) = (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::new(Firewall::default()));
    let mongo = back_end(PLUGIN, &format!("{}{SHORT_LIMIT}", settings(listener.local_addr().unwrap().port())));
    let (shared, port) = (firewall.clone(), server.port);
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let firewall = shared.clone();
            thread::spawn(move || firewall.pass(client, port));
        }
    });
    // Concurrent logins fill the pool.
    let user = client("u");
    eventually("many logins", async || {
        let many = (0..20).map(|_| login(&*mongo, &user, Some("p")));
        futures_util::future::join_all(many).await.iter().all(|answer| answer == "in")
    })
    .await;

    firewall.forgotten.store(firewall.opened.load(Relaxed), Relaxed);
    comes_to(&*mongo, "in").await;
    assert!(firewall.lost_queries.load(Relaxed) <= 1);
}
