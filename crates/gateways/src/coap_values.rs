//! Keeps the values of CoAP's `/ps` in a file of the node, so that they outlive a restart (decisions/gateways.md#last-values-of-coap).

use std::io::{self, ErrorKind};
use std::net::UdpSocket;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use node::Node;
use node::listeners::GatewayListener;
use platform::Clock;
use platform::task::spawn_blocking;
use protocols::coap::{Gateway, ValuesSnapshot};
use protocols::seed::Seed;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::thread::GatewayHandle;
use crate::udp;

const FILE: &str = "coap.values";
/// The pause between two writes. Each writes all values, so a millisecond is added for each `BYTES_PER_MS` of the file.
const PAUSE: Duration = Duration::from_secs(1);
const BYTES_PER_MS: usize = 2_000;
const FAILURE_PAUSE: Duration = Duration::from_secs(10);

/// A running CoAP gateway, with the task that saves its values. Both end when it is dropped.
pub struct CoapGateway {
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl CoapGateway {
    pub async fn start(
        name: &str,
        node: Arc<Node>,
        sockets: Vec<(Arc<GatewayListener>, UdpSocket)>,
        seed: Seed,
    ) -> io::Result<CoapGateway> {
        let file = ValueFile { path: node.settings().node.data_dir.join(FILE), node: node.clone(), version: 0 };
        let machine = file.load(Gateway::new(seed)).await?;
        let (thread, (stop, stopped)) = (udp::start(name, node, sockets, machine)?, oneshot::channel());
        Ok(CoapGateway { stop, task: tokio::spawn(file.follow(thread, stopped)) })
    }

    /// Ends the sessions, and waits until the last values are saved.
    pub async fn stop(self) {
        drop(self.stop);
        let _ = self.task.await;
    }
}

struct ValueFile {
    node: Arc<Node>,
    path: PathBuf,
    /// The version of the values in the file.
    version: u64,
}

impl ValueFile {
    async fn load(&self, mut machine: Gateway) -> io::Result<Gateway> {
        let (path, now) = (self.path.clone(), self.node.now());
        let load = move || {
            let error = match std::fs::read(&path) {
                Ok(saved) if machine.load_values(&saved, now, Clock::epoch()) => return machine,
                Err(error) if error.kind() == ErrorKind::NotFound => return machine,
                Ok(_) => "it is damaged".to_owned(),
                Err(error) => error.to_string(),
            };
            tracing::error!(file = %path.display(), error, "CoAP starts without some of its values under /ps");
            machine
        };
        Ok(spawn_blocking(load).await?)
    }

    async fn follow(mut self, thread: GatewayHandle<Gateway>, mut stopped: oneshot::Receiver<()>) {
        let mut pause = PAUSE;
        while timeout(pause, &mut stopped).await.is_err() {
            let version = self.version;
            pause = self.save(thread.ask(move |gateway| gateway.values_after(version)).await.flatten()).await;
        }
        let version = self.version;
        self.save(thread.stop_and_ask(move |gateway| gateway.values_after(version)).await.flatten()).await;
    }

    /// Returns the pause before the next write.
    async fn save(&mut self, changed: Option<ValuesSnapshot>) -> Duration {
        let Some(snapshot) = changed else { return PAUSE };
        let (path, version, now, epoch) = (self.path.clone(), snapshot.version, self.node.now(), Clock::epoch());
        let write = move || {
            let bytes = snapshot.encode(now, epoch);
            platform::atomic_file::write_atomically(&path, &bytes).map(|()| bytes.len())
        };
        match spawn_blocking(write).await.map_err(io::Error::from).flatten() {
            Ok(bytes) => {
                self.version = version;
                PAUSE + Duration::from_millis((bytes / BYTES_PER_MS) as u64)
            }
            Err(error) => {
                tracing::warn!(file = %self.path.display(), %error, "the values of CoAP under /ps cannot be saved");
                FAILURE_PAUSE
            }
        }
    }
}
