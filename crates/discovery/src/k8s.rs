//! `cluster.discovery = k8s`: the endpoints of a Kubernetes service are the nodes.
//!
//! The EndpointSlices of the service are read, or its Endpoints if the server has no slices or the account may not read them.
//! Addresses that are not ready count too, because a node becomes ready only after it was found. If the API server allows a
//! watch, rounds use its result, and every change starts a round at once.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use config::value::without_login;
use config::{AddressType, ClientTls};
use hyper::StatusCode;
use net::http;
use serde_json::Value;

use super::DiscoveryHandle;

/// Directory with the pod's credentials for the API server. Kubernetes renews the token in it from time to time.
const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// Time limit for a list. It is long, because an API server is slow after a power cut, and retries would make it slower.
const LIST_LIMIT: Duration = Duration::from_secs(15);
/// Pause between two watches.
const WATCH_PAUSE: Duration = Duration::from_millis(500);
/// Duration of one watch, in seconds.
const WATCH_SECS: u64 = 240;
/// Time limit for the whole request of a watch.
const WATCH_LIMIT: Duration = Duration::from_secs(WATCH_SECS + 30);
/// Longest event of a watch. A slice has at most 1,000 addresses.
const EVENT_BYTES_MAX: usize = 4 << 20;

/// The service, and the rules for node names.
#[derive(Clone)]
pub(super) struct Naming {
    pub app: String,
    pub kind: AddressType,
    pub suffix: String,
    pub namespace: String,
    pub service: String,
    /// Prefer IPv6 addresses, like the one of this node. A dual-stack service has a slice for each family.
    pub ipv6: bool,
}

/// One address of a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Endpoint {
    /// Name of the node at this address.
    node: String,
    ipv6: bool,
    /// Key that all addresses of one pod share, if the API server reports one.
    pod: Option<String>,
}

/// Kind of the Kubernetes objects that list the addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Slices,
    Endpoints,
}

/// Endpoints by the name of the object that lists them.
type Endpoints = BTreeMap<String, Vec<Endpoint>>;

/// The Kubernetes strategy.
pub(super) struct K8s {
    server: Rc<Server>,
    kind: Kind,
    /// Current endpoints, as long as a watch is open.
    watched: Rc<RefCell<Option<Endpoints>>>,
    watch: Option<tokio::task::JoinHandle<()>>,
    handle: Arc<DiscoveryHandle>,
    remark: String,
    /// The reason why the last round has found no address.
    why_empty: Option<String>,
}

struct Server {
    url: String,
    naming: Naming,
}

impl K8s {
    pub fn new(apiserver: &str, naming: Naming, handle: Arc<DiscoveryHandle>) -> K8s {
        K8s {
            server: Rc::new(Server { url: apiserver.trim_end_matches('/').to_owned(), naming }),
            kind: Kind::Slices,
            watched: Rc::default(),
            watch: None,
            handle,
            remark: String::new(),
            why_empty: None,
        }
    }

    pub fn query(&self) -> String {
        let Naming { namespace, service, .. } = &self.server.naming;
        let objects = if self.kind == Kind::Slices { "EndpointSlices" } else { "Endpoints" };
        let (server, _) = without_login(&self.server.url);
        format!("Kubernetes at {server} for the {objects} of {namespace}/{service}")
    }

    pub fn remark(&self) -> String {
        self.why_empty.as_ref().unwrap_or(&self.remark).clone()
    }

    pub async fn ask(&mut self) -> Result<Vec<String>, String> {
        self.why_empty = None;
        if let Some(endpoints) = &*self.watched.borrow()
            && endpoints.values().any(|nodes| !nodes.is_empty())
        {
            return Ok(self.server.naming.node_names(endpoints));
        }
        self.remark.clear();
        let (kind, (endpoints, version)) = match self.server.list(Kind::Slices).await {
            Ok(slices) if slices.0.values().any(|nodes| !nodes.is_empty()) => (Kind::Slices, slices),
            // Either there are none yet, as this is the first pod, and the watch reports them. Or the service has only Endpoints, which
            // the account may not be allowed to read.
            Ok(slices) => match self.server.list(Kind::Endpoints).await {
                Ok(endpoints) if endpoints.0.values().any(|nodes| !nodes.is_empty()) => {
                    (Kind::Endpoints, endpoints)
                }
                endpoints => {
                    self.why_empty = Some(self.server.naming.explain_empty(endpoints.err()));
                    (Kind::Slices, slices)
                }
            },
            // Kubernetes before 1.21 has only Endpoints, and the account may be allowed to read only those.
            Err(Failure::Denied(why)) => {
                self.remark = format!("the EndpointSlices are not to be had: {why}");
                (Kind::Endpoints, self.server.list(Kind::Endpoints).await?)
            }
            Err(Failure::Other(why)) => return Err(why),
        };
        self.kind = kind;
        let nodes = self.server.naming.node_names(&endpoints);
        self.start_watch(kind, endpoints, version);
        Ok(nodes)
    }

    /// Starts a watch for changes after this list.
    fn start_watch(&mut self, kind: Kind, endpoints: Endpoints, version: String) {
        if let Some(watch) = self.watch.take() {
            watch.abort();
        }
        *self.watched.borrow_mut() = None;
        let (server, watched, handle) = (self.server.clone(), self.watched.clone(), self.handle.clone());
        self.watch = Some(tokio::task::spawn_local(async move {
            let why = server.watch(kind, endpoints, version, &watched, &handle).await;
            *watched.borrow_mut() = None;
            tracing::debug!("the watch has ended, the next round reads a new list: {why}");
        }));
    }
}

impl Drop for K8s {
    fn drop(&mut self) {
        if let Some(watch) = &self.watch {
            watch.abort();
        }
    }
}

/// Reason why a list could not be read.
enum Failure {
    /// Status 403 or 404: the account has no permission, or the server has no such objects.
    Denied(String),
    Other(String),
}

impl From<Failure> for String {
    fn from(failure: Failure) -> String {
        match failure {
            Failure::Denied(why) | Failure::Other(why) => why,
        }
    }
}

impl Server {
    /// Returns the endpoints, and the resource version for a watch that continues from here.
    async fn list(&self, kind: Kind) -> Result<(Endpoints, String), Failure> {
        let Naming { namespace, service, .. } = &self.naming;
        let path = match kind {
            Kind::Slices => format!(
                "/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices?labelSelector=kubernetes.io/service-name%3D{service}"
            ),
            // Get the object by its name: the account may have no permission to list.
            Kind::Endpoints => format!("/api/v1/namespaces/{namespace}/endpoints/{service}"),
        };
        let answer = self.get(&path, LIST_LIMIT).await.map_err(Failure::Other)?;
        let status = answer.status();
        let bytes = answer.body(http::BODY_BYTES_MAX).await.map_err(Failure::Other)?;
        let document: Option<Value> = serde_json::from_slice(&bytes).ok();
        if !status.is_success() {
            let words = document.as_ref().and_then(|d| d["message"].as_str()).unwrap_or_default();
            let why = format!("{} {words}", status.as_u16());
            let is_denied = matches!(status, StatusCode::FORBIDDEN | StatusCode::NOT_FOUND);
            return Err(if is_denied { Failure::Denied(why) } else { Failure::Other(why) });
        }
        let Some(document) = document else {
            return Err(Failure::Other("what answers is no API server of Kubernetes".into()));
        };
        let version = document["metadata"]["resourceVersion"].as_str().unwrap_or_default().to_owned();
        let objects = match kind {
            Kind::Slices => list(&document["items"]),
            Kind::Endpoints => std::slice::from_ref(&document),
        };
        let endpoints =
            objects.iter().map(|object| (name_of(object), self.naming.endpoints(kind, object))).collect();
        Ok((endpoints, version))
    }

    /// Keeps `watched` up to date until the watch fails, and returns the reason.
    async fn watch(
        &self,
        kind: Kind,
        mut endpoints: Endpoints,
        mut version: String,
        watched: &RefCell<Option<Endpoints>>,
        handle: &DiscoveryHandle,
    ) -> String {
        let Naming { namespace, service, .. } = &self.naming;
        loop {
            // A proxy may end every watch at once: do not repeat it without a pause.
            tokio::time::sleep(WATCH_PAUSE).await;
            let rest = format!("&watch=true&resourceVersion={version}&timeoutSeconds={WATCH_SECS}");
            let path = match kind {
                Kind::Slices => format!(
                    "/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices?labelSelector=kubernetes.io/service-name%3D{service}{rest}"
                ),
                Kind::Endpoints => {
                    format!(
                        "/api/v1/namespaces/{namespace}/endpoints?fieldSelector=metadata.name%3D{service}{rest}"
                    )
                }
            };
            let mut answer = match self.get(&path, WATCH_LIMIT).await {
                Ok(answer) if answer.status().is_success() => answer,
                Ok(answer) => return format!("{}", answer.status().as_u16()),
                Err(why) => return why,
            };
            *watched.borrow_mut() = Some(endpoints.clone());
            let mut lines = Vec::new();
            loop {
                match answer.chunk().await {
                    Ok(Some(bytes)) => lines.extend_from_slice(&bytes),
                    // The time of this watch is over.
                    Ok(None) => break,
                    Err(error) => return error,
                }
                while let Some(end) = lines.iter().position(|byte| *byte == b'\n') {
                    let line: Vec<u8> = lines.drain(..=end).collect();
                    let Ok(event) = serde_json::from_slice::<Value>(&line) else {
                        return "an event that is no JSON".into();
                    };
                    let object = &event["object"];
                    match event["type"].as_str() {
                        Some("ADDED" | "MODIFIED") => {
                            endpoints.insert(name_of(object), self.naming.endpoints(kind, object));
                        }
                        Some("DELETED") => drop(endpoints.remove(&name_of(object))),
                        Some("BOOKMARK") => {}
                        _ => return object["message"].as_str().unwrap_or("an error").to_owned(),
                    }
                    if let Some(newer) = object["metadata"]["resourceVersion"].as_str() {
                        version = newer.to_owned();
                    }
                    *watched.borrow_mut() = Some(endpoints.clone());
                    handle.start_round();
                }
                if lines.len() > EVENT_BYTES_MAX {
                    return "an event that is too long".into();
                }
            }
        }
    }

    async fn get(&self, path: &str, limit: Duration) -> Result<http::Response, String> {
        let authorities = Path::new(ACCOUNT).join("ca.crt");
        let files =
            ClientTls { cacertfile: authorities.exists().then_some(authorities), ..ClientTls::default() };
        let client = http::Client::new(&self.url, &files)?;
        let url = format!("{}{path}", self.url);
        let mut request = client.get(&url).timeout(limit).header("accept", "application/json");
        // Read the token for each request, because Kubernetes renews it.
        if let Ok(token) = std::fs::read_to_string(Path::new(ACCOUNT).join("token")) {
            request = request.header("authorization", &format!("Bearer {}", token.replace(['\n', '\r'], "")));
        }
        // The long limit of a watch is for its body, not for the connection.
        let answer = tokio::time::timeout(LIST_LIMIT, request.send()).await;
        answer.map_err(|_| "no answer in time")?
    }
}

impl Naming {
    /// Describes a service without EndpointSlices. `failure` is that of the query for its Endpoints.
    fn explain_empty(&self, failure: Option<Failure>) -> String {
        let service = format!("{}/{}", self.namespace, self.service);
        match failure.map(String::from) {
            None => format!("the service {service} has no addresses: its selector matches no pod"),
            Some(why) => format!(
                "the service {service} does not exist, or has no addresses yet ({why}): check cluster.k8s.service_name and \
                 cluster.k8s.namespace"
            ),
        }
    }

    /// Returns the node names: one for each pod. If a pod has addresses of both families, the one of this node's family counts.
    fn node_names(&self, endpoints: &Endpoints) -> Vec<String> {
        let all = || endpoints.values().flatten();
        let is_preferred = |endpoint: &Endpoint| endpoint.ipv6 == self.ipv6;
        let pods: BTreeSet<&str> = all()
            .filter(|endpoint| is_preferred(endpoint))
            .filter_map(|endpoint| endpoint.pod.as_deref())
            .collect();
        let has_better = |other: &Endpoint| {
            !is_preferred(other) && other.pod.as_deref().is_some_and(|pod| pods.contains(pod))
        };
        let mut nodes: Vec<String> =
            all().filter(|endpoint| !has_better(endpoint)).map(|endpoint| endpoint.node.clone()).collect();
        nodes.sort();
        nodes.dedup();
        nodes
    }

    /// Returns the endpoints in one object.
    fn endpoints(&self, kind: Kind, object: &Value) -> Vec<Endpoint> {
        let mut found = Vec::new();
        match kind {
            Kind::Slices => {
                for endpoint in list(&object["endpoints"]) {
                    let addresses = list(&endpoint["addresses"]).iter().filter_map(Value::as_str);
                    found.extend(addresses.filter_map(|address| self.endpoint(address, endpoint)));
                }
            }
            Kind::Endpoints => {
                for subset in list(&object["subsets"]) {
                    for one in list(&subset["addresses"]).iter().chain(list(&subset["notReadyAddresses"])) {
                        found.extend(self.endpoint(one["ip"].as_str().unwrap_or_default(), one));
                    }
                }
            }
        }
        found
    }

    fn endpoint(&self, address: &str, of: &Value) -> Option<Endpoint> {
        let hostname = of["hostname"].as_str();
        let node = self.node(address, hostname)?;
        let target = &of["targetRef"];
        let pod = target["uid"].as_str().or(target["name"].as_str()).or(hostname);
        Some(Endpoint { node, ipv6: address.contains(':'), pod: pod.map(str::to_owned) })
    }

    fn node(&self, address: &str, hostname: Option<&str>) -> Option<String> {
        let Naming { app, suffix, namespace, service, .. } = self;
        let host = match self.kind {
            AddressType::Ip => address.to_owned(),
            AddressType::Dns => {
                let dashed = address.replace(['.', ':'], "-");
                if suffix.is_empty() { dashed } else { format!("{dashed}.{namespace}.{suffix}") }
            }
            AddressType::Hostname => {
                let hostname = hostname?;
                if suffix.is_empty() {
                    hostname.to_owned()
                } else {
                    format!("{hostname}.{service}.{namespace}.{suffix}")
                }
            }
        };
        (!address.is_empty()).then(|| format!("{app}@{host}"))
    }
}

fn name_of(object: &Value) -> String {
    object["metadata"]["name"].as_str().unwrap_or_default().to_owned()
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map(Vec::as_slice).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn naming(kind: AddressType, suffix: &str) -> Naming {
        Naming {
            app: "emqx".into(),
            kind,
            suffix: suffix.into(),
            namespace: "default".into(),
            service: "mq".into(),
            ipv6: false,
        }
    }

    fn names_of(naming: &Naming, kind: Kind, objects: &[&Value]) -> Vec<String> {
        let endpoints =
            objects.iter().enumerate().map(|(n, object)| (n.to_string(), naming.endpoints(kind, object)));
        naming.node_names(&endpoints.collect())
    }

    #[test]
    fn a_pod_with_addresses_of_two_families_is_one_node() {
        let pod = |name: &str| json!({ "kind": "Pod", "name": name, "uid": format!("uid-of-{name}") });
        let four = json!({ "addressType": "IPv4", "endpoints": [
            { "addresses": ["10.0.0.1"], "targetRef": pod("a") },
            { "addresses": ["10.0.0.2"], "targetRef": { "name": "b" } },
            { "addresses": ["10.0.0.3"], "hostname": "c" },
            { "addresses": ["10.0.0.4"] },
        ] });
        let six = json!({ "addressType": "IPv6", "endpoints": [
            { "addresses": ["fd00::1"], "targetRef": pod("a") },
            { "addresses": ["fd00::2"], "targetRef": { "name": "b" } },
            { "addresses": ["fd00::3"], "hostname": "c" },
            { "addresses": ["fd00::5"], "targetRef": pod("six-alone") },
        ] });
        let mut naming = naming(AddressType::Ip, "");
        let both = [&four, &six];
        let rows: [(bool, &[&Value], &[&str]); 4] = [
            (false, &both, &["10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4", "fd00::5"]),
            (true, &both, &["10.0.0.4", "fd00::1", "fd00::2", "fd00::3", "fd00::5"]),
            // Only the slice of one family exists.
            (true, &[&four], &["10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4"]),
            (false, &[&six], &["fd00::1", "fd00::2", "fd00::3", "fd00::5"]),
        ];
        for (ipv6, objects, hosts) in rows {
            naming.ipv6 = ipv6;
            let expected: Vec<String> = hosts.iter().map(|host| format!("emqx@{host}")).collect();
            assert_eq!(names_of(&naming, Kind::Slices, objects), expected, "{ipv6}");
        }
        naming.kind = AddressType::Dns;
        assert_eq!(names_of(&naming, Kind::Slices, &both)[0], "emqx@10-0-0-1");
    }

    #[test]
    fn node_names_are_those_of_4_4_and_include_addresses_that_are_not_ready() {
        let slice = json!({ "endpoints": [
            { "addresses": ["172.17.0.3"], "hostname": "emqx-0", "conditions": { "ready": true } },
            { "addresses": ["172.17.0.4"], "conditions": { "ready": false } },
        ] });
        let endpoints = json!({ "subsets": [{
            "addresses": [{ "ip": "172.17.0.3", "hostname": "emqx-0" }],
            "notReadyAddresses": [{ "ip": "172.17.0.4" }],
        }] });
        for (kind, object) in [(Kind::Slices, &slice), (Kind::Endpoints, &endpoints)] {
            for (naming, names) in [
                (naming(AddressType::Ip, "pod.local"), &["emqx@172.17.0.3", "emqx@172.17.0.4"][..]),
                (naming(AddressType::Dns, ""), &["emqx@172-17-0-3", "emqx@172-17-0-4"]),
                (
                    naming(AddressType::Dns, "pod.cluster.local"),
                    &[
                        "emqx@172-17-0-3.default.pod.cluster.local",
                        "emqx@172-17-0-4.default.pod.cluster.local",
                    ],
                ),
                (naming(AddressType::Hostname, ""), &["emqx@emqx-0"]),
                (
                    naming(AddressType::Hostname, "svc.cluster.local"),
                    &["emqx@emqx-0.mq.default.svc.cluster.local"],
                ),
            ] {
                assert_eq!(names_of(&naming, kind, &[object]), names);
            }
        }
    }

    #[test]
    fn unexpected_documents_contain_no_endpoints() {
        let naming = naming(AddressType::Ip, "");
        for document in [json!(null), json!({ "endpoints": 1, "subsets": [1, { "addresses": [{}] }] })] {
            assert_eq!(naming.endpoints(Kind::Slices, &document), []);
            assert_eq!(naming.endpoints(Kind::Endpoints, &document), []);
        }
    }
}
