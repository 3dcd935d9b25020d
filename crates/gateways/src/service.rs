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
use protocols::{coap, lwm2m, sn};
use tokio::sync::{Mutex, oneshot, watch};
use tokio::task::JoinSet;

use crate::registrations::restorer::{Restorer, set_serving};
use crate::thread::Running;
use crate::topic_ids::{ClusterStore, member_changes};
use crate::{object_files, registrations, tcp, udp};

/// The longest time for which the start of the LwM2M gateway waits for its stored devices. The others follow in the background.
const RESTORE_WAIT: Duration = Duration::from_secs(2);

/// The gateways of a node.
pub struct Gateways {
    node: Arc<Node>,
    member_changes: watch::Receiver<()>,
    running: Mutex<BTreeMap<Kind, Gateway>>,
}

impl Gateways {
    /// Nothing runs before the listeners are open and [`Gateways::apply`] is called.
    pub fn new(node: Arc<Node>) -> Arc<Gateways> {
        Arc::new(Gateways { member_changes: member_changes(&node), node, running: Mutex::default() })
    }

    /// Starts, restarts and stops gateways until they match the settings and the open ports. The others keep their clients.
    pub async fn apply(&self) {
        let mut running = self.running.lock().await;
        // All stop before any starts, as one may get the port of another.
        for kind in Kind::ALL {
            let wanted = self.setup(kind).await;
            if running.get(&kind).map(|gateway| &gateway.setup) != wanted.as_ref()
                && let Some(outdated) = running.remove(&kind)
            {
                outdated.stop().await;
            }
        }
        let (listeners, control) = (&self.node.listeners, &self.node.control);
        listeners.bind_gateways(control);
        for kind in Kind::ALL {
            let Some(setup) = self.setup(kind).await.filter(|_| !running.contains_key(&kind)) else {
                continue;
            };
            match self.start(kind, &setup).await {
                Ok(thread) => drop(running.insert(kind, Gateway { setup, thread })),
                Err(error) => {
                    listeners.fail_gateway(kind, &format!("its gateway cannot start: {error}"), control)
                }
            }
        }
        if !running.contains_key(&Kind::Lwm2m) {
            set_serving(&self.node, &self.node.name, false);
        }
    }

    /// The same, but this gateway also restarts if its object files have changed.
    pub async fn reload(&self, kind: Kind) {
        let mut running = self.running.lock().await;
        if let Some(Gateway { setup, thread: Thread::Lwm2m(_, objects, _) }) = running.get(&kind)
            && let Options::Lwm2m(options) = &setup.options
            && read_objects(options).await.is_ok_and(|read| read != *objects)
            && let Some(outdated) = running.remove(&kind)
        {
            outdated.stop().await;
        }
        drop(running);
        self.apply().await;
    }

    /// Serves the ports that open later, for as long as it is polled.
    pub async fn keep_up(self: Arc<Self>) {
        loop {
            self.node.listeners.changed().await;
            self.apply().await;
        }
    }

    /// Returns the LwM2M gateway, if it runs.
    pub async fn lwm2m(&self) -> Option<Arc<Running<lwm2m::Gateway>>> {
        match &self.running.lock().await.get(&Kind::Lwm2m)?.thread {
            Thread::Lwm2m(thread, ..) => Some(thread.clone()),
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

    /// Returns `None` if the gateway must not run.
    async fn setup(&self, kind: Kind) -> Option<Setup> {
        let ports = self.node.listeners.of_gateway(kind).await;
        let options = self.node.settings().gateways.iter().find(|it| it.kind == kind)?.options.clone();
        (!ports.is_empty()).then_some(Setup { options, ports })
    }

    async fn start(&self, kind: Kind, Setup { options, ports }: &Setup) -> io::Result<Thread> {
        let (name, node) = (kind.word(), self.node.clone());
        let (seed, now) = (Seed(platform::random::bytes()), node.shared.clock.now());
        let sockets =
            || ports.iter().map(|port| Ok((port.clone(), port.socket()?.into()))).collect::<io::Result<_>>();
        Ok(match options.clone() {
            Options::Sn(options) => {
                let store =
                    ClusterStore::start(node.clone(), self.member_changes.clone(), options.idle_timeout)
                        .await;
                let machine = sn::Gateway::new(options, seed, now).with_store(Box::new(store));
                Thread::Sn(udp::start(name, node, sockets()?, machine)?)
            }
            Options::Coap(_) => Thread::Coap(udp::start(name, node, sockets()?, coap::Gateway::new(seed))?),
            Options::Lwm2m(options) => {
                let objects = read_objects(&options).await?;
                let bytes_max = options.max_stored_bytes;
                let store = Box::new(registrations::ClusterStore::new(node.clone(), bytes_max));
                let machine = lwm2m::Gateway::new(options, objects.clone(), seed, now).with_store(store);
                let gateway = Arc::new(udp::start(name, node.clone(), sockets()?, machine)?);
                let (restorer, mut task) =
                    (Restorer { node, gateway: gateway.clone(), bytes_max }, JoinSet::new());
                let (first_pass, has_passed) = oneshot::channel();
                task.spawn(restorer.run(self.member_changes.clone(), first_pass));
                let _ = tokio::time::timeout(RESTORE_WAIT, has_passed).await;
                Thread::Lwm2m(gateway, objects, task)
            }
            Options::Stomp(options) => Thread::Stomp(tcp::start(name, node, ports, options)?),
        })
    }
}

/// A gateway that runs.
struct Gateway {
    setup: Setup,
    thread: Thread,
}

impl Gateway {
    /// Ends its sessions, and releases its ports.
    async fn stop(self) {
        match self.thread {
            Thread::Sn(thread) => thread.stop().await,
            Thread::Stomp(thread) => thread.stop().await,
            Thread::Coap(thread) => thread.stop().await,
            Thread::Lwm2m(thread, _, restorer) => {
                drop(restorer);
                thread.stop().await;
            }
        }
    }
}

/// The inputs of a gateway that cannot change while it runs. Zone, limits and TLS can.
struct Setup {
    options: Options,
    /// Never empty.
    ports: Vec<Arc<GatewayListener>>,
}

impl PartialEq for Setup {
    fn eq(&self, other: &Setup) -> bool {
        self.options == other.options
            && self.ports.iter().map(Arc::as_ptr).eq(other.ports.iter().map(Arc::as_ptr))
    }
}

enum Thread {
    Sn(Running<sn::Gateway>),
    Stomp(Running<()>),
    Coap(Running<coap::Gateway>),
    Lwm2m(Arc<Running<lwm2m::Gateway>>, Arc<Objects>, JoinSet<()>),
}

/// A slow disk must not block the control thread.
async fn read_objects(options: &config::gateways::Lwm2m) -> io::Result<Arc<Objects>> {
    let dir = options.xml_dir.clone();
    Ok(tokio::task::spawn_blocking(move || Arc::new(object_files::read(&dir))).await?)
}
