//! Keeps a thread running for each loaded gateway. The node owns the ports, so nothing here can refuse new settings.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use config::gateways::{Kind, Options};
use node::Node;
use node::listeners::GatewayListener;
use protocols::lwm2m::Objects;
use protocols::seed::Seed;
use protocols::{lwm2m, sn};
use tokio::sync::{Mutex, oneshot, watch};
use tokio::task::JoinSet;

use crate::coap_values::CoapGateway;
use crate::registrations::restorer::{RegistrationRestorer, set_serving};
use crate::thread::GatewayHandle;
use crate::topic_ids::{ClusterTopicStore, watch_member_changes};
use crate::{object_files, registrations, tcp, udp};

/// Maximum time that the start of the LwM2M gateway waits for stored devices to be restored. The rest follows in the
/// background.
const RESTORE_WAIT: Duration = Duration::from_secs(2);

/// The gateways of a node.
pub struct Gateways {
    node: Arc<Node>,
    member_changes: watch::Receiver<()>,
    running: Mutex<BTreeMap<Kind, RunningGateway>>,
}

impl Gateways {
    /// Nothing runs before the listeners are open and [`Gateways::apply`] is called.
    pub fn new(node: Arc<Node>) -> Arc<Gateways> {
        Arc::new(Gateways { member_changes: watch_member_changes(&node), node, running: Mutex::default() })
    }

    /// Starts, restarts and stops gateways until they match the settings and the open ports. Unchanged gateways keep their
    /// clients.
    pub async fn apply(&self) {
        let mut running = self.running.lock().await;
        // Stop all outdated gateways before starting any, because a gateway may get the port of another.
        for kind in Kind::ALL {
            let wanted = self.wanted_setup(kind).await;
            if running.get(&kind).map(|gateway| &gateway.setup) != wanted.as_ref()
                && let Some(outdated) = running.remove(&kind)
            {
                outdated.stop().await;
            }
        }
        let (listeners, alarms) = (self.node.listeners(), self.node.alarms());
        listeners.bind_gateways(alarms);
        for kind in Kind::ALL {
            let Some(setup) = self.wanted_setup(kind).await.filter(|_| !running.contains_key(&kind)) else {
                continue;
            };
            match self.start(kind, &setup).await {
                Ok(thread) => drop(running.insert(kind, RunningGateway { setup, thread })),
                Err(error) => listeners.fail_gateway(kind, &format!("its gateway cannot start: {error}"), alarms),
            }
        }
        if !running.contains_key(&Kind::Lwm2m) {
            set_serving(&self.node, self.node.name(), false);
        }
    }

    /// Like [`Gateways::apply`], but the gateway `kind` also restarts if its LwM2M object files have changed.
    pub async fn reload(&self, kind: Kind) {
        let mut running = self.running.lock().await;
        if let Some(RunningGateway { setup, thread: GatewayThread::Lwm2m(_, objects, _) }) = running.get(&kind)
            && let Options::Lwm2m(options) = &setup.options
            && read_objects(options).await.is_ok_and(|read| read != *objects)
            && let Some(outdated) = running.remove(&kind)
        {
            outdated.stop().await;
        }
        drop(running);
        self.apply().await;
    }

    /// Applies each change of the listeners, so that ports that open later are served. Runs until the future is dropped.
    pub async fn follow_listener_changes(self: Arc<Self>) {
        loop {
            self.node.listeners().wait_for_change().await;
            self.apply().await;
        }
    }

    /// Returns the LwM2M gateway, if it runs.
    pub async fn lwm2m(&self) -> Option<Arc<GatewayHandle<lwm2m::Gateway>>> {
        match &self.running.lock().await.get(&Kind::Lwm2m)?.thread {
            GatewayThread::Lwm2m(thread, ..) => Some(thread.clone()),
            _ => None,
        }
    }

    /// Stops all gateways, as the node stops.
    pub async fn stop(&self) {
        let all = std::mem::take(&mut *self.running.lock().await);
        for gateway in all.into_values() {
            gateway.stop().await;
        }
    }

    /// Returns the options and ports with which a gateway should run; `None` if it must not run.
    async fn wanted_setup(&self, kind: Kind) -> Option<GatewaySetup> {
        let ports = self.node.listeners().open_ports_of_gateway(kind).await;
        let options = self.node.settings().gateways.iter().find(|it| it.kind == kind)?.options.clone();
        (!ports.is_empty()).then_some(GatewaySetup { options, ports })
    }

    async fn start(&self, kind: Kind, GatewaySetup { options, ports }: &GatewaySetup) -> io::Result<GatewayThread> {
        let (name, node) = (kind.listener_prefix(), self.node.clone());
        let (seed, now) = (Seed(platform::random::bytes()), node.now());
        let sockets = || ports.iter().map(|port| Ok((port.clone(), port.socket()?.into()))).collect::<io::Result<_>>();
        Ok(match options.clone() {
            Options::Sn(options) => {
                let store =
                    ClusterTopicStore::start(node.clone(), self.member_changes.clone(), options.idle_timeout).await;
                let machine = sn::Gateway::new(options, seed, now).with_store(Box::new(store));
                GatewayThread::Sn(udp::start(name, node, sockets()?, machine)?)
            }
            Options::Coap(_) => GatewayThread::Coap(CoapGateway::start(name, node, sockets()?, seed).await?),
            Options::Lwm2m(options) => {
                let objects = read_objects(&options).await?;
                let bytes_max = options.max_stored_bytes;
                let store = Box::new(registrations::ClusterRegistrationStore::new(node.clone(), bytes_max));
                let machine = lwm2m::Gateway::new(options, objects.clone(), seed, now).with_store(store);
                let gateway = Arc::new(udp::start(name, node.clone(), sockets()?, machine)?);
                let (restorer, mut task) =
                    (RegistrationRestorer { node, gateway: gateway.clone(), bytes_max }, JoinSet::new());
                let (first_pass, has_passed) = oneshot::channel();
                task.spawn(restorer.run(self.member_changes.clone(), first_pass));
                let _ = tokio::time::timeout(RESTORE_WAIT, has_passed).await;
                GatewayThread::Lwm2m(gateway, objects, task)
            }
            Options::Stomp(options) => GatewayThread::Stomp(tcp::start(name, node, ports, options)?),
        })
    }
}

/// A running gateway, with the setup that it was started with.
struct RunningGateway {
    setup: GatewaySetup,
    thread: GatewayThread,
}

impl RunningGateway {
    /// Ends the gateway's sessions, and releases its ports.
    async fn stop(self) {
        match self.thread {
            GatewayThread::Sn(thread) => thread.stop().await,
            GatewayThread::Stomp(thread) => thread.stop().await,
            GatewayThread::Coap(thread) => thread.stop().await,
            GatewayThread::Lwm2m(thread, _, restorer) => {
                drop(restorer);
                thread.stop().await;
            }
        }
    }
}

/// The settings of a gateway that cannot change while it runs. Zone, limits and TLS are not among them.
struct GatewaySetup {
    options: Options,
    /// The listeners of the gateway. There is at least one.
    ports: Vec<Arc<GatewayListener>>,
}

impl PartialEq for GatewaySetup {
    fn eq(&self, other: &GatewaySetup) -> bool {
        self.options == other.options && self.ports.iter().map(Arc::as_ptr).eq(other.ports.iter().map(Arc::as_ptr))
    }
}

enum GatewayThread {
    Sn(GatewayHandle<sn::Gateway>),
    Stomp(GatewayHandle<()>),
    Coap(CoapGateway),
    Lwm2m(Arc<GatewayHandle<lwm2m::Gateway>>, Arc<Objects>, JoinSet<()>),
}

/// Reads the LwM2M object files on a blocking thread, because a slow disk must not block the control thread.
async fn read_objects(options: &config::gateways::Lwm2m) -> io::Result<Arc<Objects>> {
    let dir = options.xml_dir.clone();
    platform::task::spawn_blocking(move || object_files::load_objects(&dir)).await?.map(Arc::new)
}
