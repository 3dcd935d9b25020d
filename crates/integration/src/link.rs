//! A *link* is the connection to another MQTT broker through which a bridge or a source receives (decisions/rules.md#bridges-and-sources).
//!
//! ```text
//! other broker → Client → Receiver: drops echoes, marks → SourceChannel → acknowledgement
//! ```
//!
//! A bridge also sends through its link. An election decides which node of a cluster has a link that must exist only once.

pub mod echoes;
pub(crate) mod election;
pub(crate) mod fixed_session;
pub(crate) mod mark;
pub(crate) mod own_echoes;
pub(crate) mod receiver;
pub(crate) mod subscribed;
pub(crate) mod target;
pub(crate) mod topics;

use std::sync::Arc;

use connectors::Server;
use connectors::mqtt::{Client, Options, Status, Subscriptions};
use parking_lot::Mutex;
use tokio::task::JoinSet;

use crate::source::SourceChannel;
use receiver::Receiver;
use subscribed::RemoteFilterFile;

/// The owner of a client, and of the tasks that serve it. They run on the thread `sinks`, and end with the link.
pub(crate) struct Link {
    pub client: Arc<Client>,
    channel: Arc<SourceChannel>,
    tasks: Mutex<JoinSet<()>>,
}

impl Link {
    /// Connects as soon as the calling task waits. `report` gets each change of the status.
    pub fn open(
        channel: &Arc<SourceChannel>,
        client: Client,
        mut report: impl FnMut(&Status) + Send + 'static,
    ) -> Link {
        let client = Arc::new(client);
        let link = Link { client: client.clone(), channel: channel.clone(), tasks: Mutex::default() };
        link.spawn(async move {
            let mut status = client.status();
            let _ = client.wait_connected().await;
            while status.changed().await.is_ok() {
                report(&status.borrow_and_update().clone());
            }
        });
        link
    }

    /// Opens a link with the subscriptions of some settings. A persistent session loses those of earlier settings.
    pub async fn subscribe(
        (server, options): (&Server, Options),
        receiver: &Arc<Receiver>,
        subscriptions: &Subscriptions,
        report: impl FnMut(&Status) + Send + 'static,
    ) -> Link {
        let file = RemoteFilterFile::load(&receiver.channel, &options, subscriptions).await;
        let link = Link::open(&receiver.channel, Client::new(server.clone(), options, Some(receiver.clone())), report);
        link.client.subscribe(subscriptions.clone());
        if let Some(file) = file {
            link.spawn(file.sync_with_client(&link.client));
        }
        link.spawn(receiver.clone().announce_periodically());
        link
    }

    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.lock().spawn(platform::task::boxed(task));
    }

    pub async fn close(&self) {
        let mut tasks = std::mem::take(&mut *self.tasks.lock());
        tasks.shutdown().await;
        if self.channel.is_deleted() {
            self.client.abandon_session();
        }
        self.client.close().await;
    }
}
