//! `cluster.discovery = k8s`: the endpoints of a Kubernetes service are the nodes.
//!
//! The node reads the service's EndpointSlices, or its Endpoints if the server has no slices or the account may not read
//! them. Addresses that are not ready count too, because a node becomes ready only after it was found. If the API server
//! allows a watch, discovery rounds use its result, and every change starts a round at once.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use config::value::split_credentials;
use config::{AddressType, ClientTls, K8sDiscovery};
use hyper::StatusCode;
use net::http;
use serde_json::Value;

use super::DiscoveryHandle;

/// Directory with the pod's credentials for the API server. Kubernetes renews the token in it from time to time.
const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// Time limit for a list request. It is long, because an API server is slow after a power cut, and retries add load.
const LIST_LIMIT: Duration = Duration::from_secs(15);
/// Pause between two watches.
const WATCH_PAUSE: Duration = Duration::from_millis(500);
/// Duration of one watch, in seconds.
const WATCH_SECS: u64 = 240;
/// Time limit for the whole request of a watch.
const WATCH_LIMIT: Duration = Duration::from_secs(WATCH_SECS + 30);
/// Maximum size of one watch event, in bytes. An EndpointSlice has at most 1,000 addresses.
const EVENT_BYTES_MAX: usize = 4 << 20;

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
enum ObjectKind {
    Slices,
    Endpoints,
}

/// Endpoints by the name of the object that lists them.
type Endpoints = BTreeMap<String, Vec<Endpoint>>;

/// The Kubernetes strategy.
pub(super) struct K8s {
    service: Rc<Service>,
    kind: ObjectKind,
    /// Current endpoints, as long as a watch is open.
    watched: Rc<RefCell<Option<Endpoints>>>,
    watch: Option<tokio::task::JoinHandle<()>>,
    handle: Arc<DiscoveryHandle>,
    remark: String,
    /// The reason why the last round has found no address.
    why_empty: Option<String>,
}

/// The Kubernetes service to query, and the rules that turn its addresses into node names.
struct Service {
    settings: K8sDiscovery,
    /// Whether to prefer IPv6 addresses, as this node uses IPv6. A dual-stack service has a slice for each family.
    ipv6: bool,
}

impl K8s {
    pub fn new(settings: K8sDiscovery, ipv6: bool, handle: Arc<DiscoveryHandle>) -> K8s {
        K8s {
            service: Rc::new(Service { settings, ipv6 }),
            kind: ObjectKind::Slices,
            watched: Rc::default(),
            watch: None,
            handle,
            remark: String::new(),
            why_empty: None,
        }
    }

    pub fn describe_query(&self) -> String {
        let K8sDiscovery { namespace, service_name, .. } = &self.service.settings;
        let objects = if self.kind == ObjectKind::Slices { "EndpointSlices" } else { "Endpoints" };
        let (server, _) = split_credentials(self.service.server_url());
        format!("Kubernetes at {server} for the {objects} of {namespace}/{service_name}")
    }

    pub fn diagnostic_text(&self) -> String {
        self.why_empty.as_ref().unwrap_or(&self.remark).clone()
    }

    pub async fn discover_nodes(&mut self) -> Result<Vec<String>, String> {
        self.why_empty = None;
        if let Some(endpoints) = &*self.watched.borrow()
            && has_addresses(endpoints)
        {
            return Ok(self.service.node_names(endpoints));
        }
        self.remark.clear();
        let (kind, (endpoints, version)) = match self.service.list(ObjectKind::Slices).await {
            Ok(slices) if has_addresses(&slices.0) => (ObjectKind::Slices, slices),
            // No EndpointSlice has an address, so try Endpoints. Either this is the first pod, and the watch will report the
            // slices later. Or the service has only Endpoints, which the service account may not be allowed to read.
            Ok(slices) => match self.service.list(ObjectKind::Endpoints).await {
                Ok(endpoints) if has_addresses(&endpoints.0) => (ObjectKind::Endpoints, endpoints),
                endpoints => {
                    self.why_empty = Some(self.service.explain_empty(endpoints.err()));
                    (ObjectKind::Slices, slices)
                }
            },
            // Kubernetes before 1.21 has only Endpoints, and the account may be allowed to read only those.
            Err(ListError::Denied(why)) => {
                self.remark = format!("the EndpointSlices are not to be had: {why}");
                (ObjectKind::Endpoints, self.service.list(ObjectKind::Endpoints).await?)
            }
            Err(ListError::Other(why)) => return Err(why),
        };
        self.kind = kind;
        let nodes = self.service.node_names(&endpoints);
        self.start_watch(kind, endpoints, version);
        Ok(nodes)
    }

    /// Starts a watch for the changes after the list that returned `endpoints` and `version`.
    fn start_watch(&mut self, kind: ObjectKind, endpoints: Endpoints, version: String) {
        if let Some(watch) = self.watch.take() {
            watch.abort();
        }
        *self.watched.borrow_mut() = None;
        let (service, watched, handle) = (self.service.clone(), self.watched.clone(), self.handle.clone());
        self.watch = Some(platform::task::spawn_local(async move {
            let why = service.watch(kind, endpoints, version, &watched, &handle).await;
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
enum ListError {
    /// Status 403 or 404: the account has no permission, or the server has no such objects.
    Denied(String),
    Other(String),
}

impl From<ListError> for String {
    fn from(failure: ListError) -> String {
        match failure {
            ListError::Denied(why) | ListError::Other(why) => why,
        }
    }
}

impl Service {
    fn server_url(&self) -> &str {
        self.settings.apiserver.trim_end_matches('/')
    }

    fn slices_path(&self) -> String {
        let K8sDiscovery { namespace, service_name, .. } = &self.settings;
        format!(
            "/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices?labelSelector=kubernetes.io/service-name%3D{service_name}"
        )
    }

    /// Returns the endpoints, and the resource version for a watch that continues from here.
    async fn list(&self, kind: ObjectKind) -> Result<(Endpoints, String), ListError> {
        let K8sDiscovery { namespace, service_name: service, .. } = &self.settings;
        let path = match kind {
            ObjectKind::Slices => self.slices_path(),
            // Get the object by its name: the account may have no permission to list.
            ObjectKind::Endpoints => format!("/api/v1/namespaces/{namespace}/endpoints/{service}"),
        };
        let answer = self.get(&path, LIST_LIMIT).await.map_err(ListError::Other)?;
        let status = answer.status();
        let bytes = answer.body(http::BODY_BYTES_MAX).await.map_err(ListError::Other)?;
        let document: Option<Value> = serde_json::from_slice(&bytes).ok();
        if !status.is_success() {
            let words = document.as_ref().and_then(|d| d["message"].as_str()).unwrap_or_default();
            let why = format!("{} {words}", status.as_u16());
            let is_denied = matches!(status, StatusCode::FORBIDDEN | StatusCode::NOT_FOUND);
            return Err(if is_denied { ListError::Denied(why) } else { ListError::Other(why) });
        }
        let Some(document) = document else {
            return Err(ListError::Other("what answers is no API server of Kubernetes".into()));
        };
        let version = document["metadata"]["resourceVersion"].as_str().unwrap_or_default().to_owned();
        let objects = match kind {
            ObjectKind::Slices => json_array(&document["items"]),
            ObjectKind::Endpoints => std::slice::from_ref(&document),
        };
        let endpoints = objects.iter().map(|object| (object_name(object), self.endpoints(kind, object))).collect();
        Ok((endpoints, version))
    }

    /// Keeps `watched` up to date until the watch fails, and returns the reason.
    async fn watch(
        &self,
        kind: ObjectKind,
        mut endpoints: Endpoints,
        mut version: String,
        watched: &RefCell<Option<Endpoints>>,
        handle: &DiscoveryHandle,
    ) -> String {
        let K8sDiscovery { namespace, service_name: service, .. } = &self.settings;
        loop {
            // A proxy may end every watch at once: do not repeat it without a pause.
            tokio::time::sleep(WATCH_PAUSE).await;
            let rest = format!("&watch=true&resourceVersion={version}&timeoutSeconds={WATCH_SECS}");
            let path = match kind {
                ObjectKind::Slices => self.slices_path() + &rest,
                ObjectKind::Endpoints => {
                    format!("/api/v1/namespaces/{namespace}/endpoints?fieldSelector=metadata.name%3D{service}{rest}")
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
                    // The watch has reached its timeout, so start a new one.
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
                            endpoints.insert(object_name(object), self.endpoints(kind, object));
                        }
                        Some("DELETED") => drop(endpoints.remove(&object_name(object))),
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
        let client = http::Client::new(self.server_url(), &tls_files())?;
        let url = format!("{}{path}", self.server_url());
        let mut request = client.get(&url).timeout(limit).header("accept", "application/json");
        // Read the token for each request, because Kubernetes renews it.
        if let Ok(token) = std::fs::read_to_string(Path::new(ACCOUNT).join("token")) {
            request = request.header("authorization", &format!("Bearer {}", token.replace(['\n', '\r'], "")));
        }
        // The long time limit of a watch applies only to its body; connecting has the shorter limit.
        let answer = tokio::time::timeout(LIST_LIMIT, request.send()).await;
        answer.map_err(|_| "no answer in time")?
    }

    /// Explains why a service has no EndpointSlices. `failure` is the error of the query for its Endpoints, if any.
    fn explain_empty(&self, failure: Option<ListError>) -> String {
        let service = format!("{}/{}", self.settings.namespace, self.settings.service_name);
        match failure.map(String::from) {
            None => format!("the service {service} has no addresses: its selector matches no pod"),
            Some(why) => format!(
                "the service {service} does not exist, or has no addresses yet ({why}): check cluster.k8s.service_name and \
                 cluster.k8s.namespace"
            ),
        }
    }

    /// Returns one node name for each pod. If a pod has IPv4 and IPv6 addresses, this node's address family is used.
    fn node_names(&self, endpoints: &Endpoints) -> Vec<String> {
        let all = || endpoints.values().flatten();
        let is_preferred = |endpoint: &Endpoint| endpoint.ipv6 == self.ipv6;
        let pods: BTreeSet<&str> =
            all().filter(|endpoint| is_preferred(endpoint)).filter_map(|endpoint| endpoint.pod.as_deref()).collect();
        let has_better =
            |other: &Endpoint| !is_preferred(other) && other.pod.as_deref().is_some_and(|pod| pods.contains(pod));
        let mut nodes: Vec<String> =
            all().filter(|endpoint| !has_better(endpoint)).map(|endpoint| endpoint.node.clone()).collect();
        nodes.sort();
        nodes.dedup();
        nodes
    }

    /// Returns the endpoints that one EndpointSlice or Endpoints object lists.
    fn endpoints(&self, kind: ObjectKind, object: &Value) -> Vec<Endpoint> {
        let mut found = Vec::new();
        match kind {
            ObjectKind::Slices => {
                for endpoint in json_array(&object["endpoints"]) {
                    let addresses = json_array(&endpoint["addresses"]).iter().filter_map(Value::as_str);
                    found.extend(addresses.filter_map(|address| self.parse_endpoint(address, endpoint)));
                }
            }
            ObjectKind::Endpoints => {
                for subset in json_array(&object["subsets"]) {
                    for one in json_array(&subset["addresses"]).iter().chain(json_array(&subset["notReadyAddresses"])) {
                        found.extend(self.parse_endpoint(one["ip"].as_str().unwrap_or_default(), one));
                    }
                }
            }
        }
        found
    }

    fn parse_endpoint(&self, address: &str, of: &Value) -> Option<Endpoint> {
        let hostname = of["hostname"].as_str();
        let node = self.node_name(address, hostname)?;
        let target = &of["targetRef"];
        let pod = target["uid"].as_str().or(target["name"].as_str()).or(hostname);
        Some(Endpoint { node, ipv6: address.contains(':'), pod: pod.map(str::to_owned) })
    }

    fn node_name(&self, address: &str, hostname: Option<&str>) -> Option<String> {
        let K8sDiscovery { app_name: app, suffix, namespace, service_name: service, .. } = &self.settings;
        let host = match self.settings.address_type {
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

fn has_addresses(endpoints: &Endpoints) -> bool {
    endpoints.values().any(|nodes| !nodes.is_empty())
}

fn object_name(object: &Value) -> String {
    object["metadata"]["name"].as_str().unwrap_or_default().to_owned()
}

fn json_array(value: &Value) -> &[Value] {
    value.as_array().map(Vec::as_slice).unwrap_or_default()
}

/// The CA of the API server, if the pod has one.
pub(super) fn tls_files() -> ClientTls {
    let authorities = Path::new(ACCOUNT).join("ca.crt");
    ClientTls { cacertfile: authorities.exists().then_some(authorities), ..ClientTls::default() }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn naming(address_type: AddressType, suffix: &str) -> Service {
        let settings = K8sDiscovery {
            apiserver: String::new(),
            app_name: "emqx".into(),
            address_type,
            suffix: suffix.into(),
            namespace: "default".into(),
            service_name: "mq".into(),
        };
        Service { settings, ipv6: false }
    }

    fn names_of(naming: &Service, kind: ObjectKind, objects: &[&Value]) -> Vec<String> {
        let endpoints = objects.iter().enumerate().map(|(n, object)| (n.to_string(), naming.endpoints(kind, object)));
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
            assert_eq!(names_of(&naming, ObjectKind::Slices, objects), expected, "{ipv6}");
        }
        naming.settings.address_type = AddressType::Dns;
        assert_eq!(names_of(&naming, ObjectKind::Slices, &both)[0], "emqx@10-0-0-1");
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
        for (kind, object) in [(ObjectKind::Slices, &slice), (ObjectKind::Endpoints, &endpoints)] {
            for (naming, names) in [
                (naming(AddressType::Ip, "pod.local"), &["emqx@172.17.0.3", "emqx@172.17.0.4"][..]),
                (naming(AddressType::Dns, ""), &["emqx@172-17-0-3", "emqx@172-17-0-4"]),
                (
                    naming(AddressType::Dns, "pod.cluster.local"),
                    &["emqx@172-17-0-3.default.pod.cluster.local", "emqx@172-17-0-4.default.pod.cluster.local"],
                ),
                (naming(AddressType::Hostname, ""), &["emqx@emqx-0"]),
                (naming(AddressType::Hostname, "svc.cluster.local"), &["emqx@emqx-0.mq.default.svc.cluster.local"]),
            ] {
                assert_eq!(names_of(&naming, kind, &[object]), names);
            }
        }
    }

    #[test]
    fn unexpected_documents_contain_no_endpoints() {
        let naming = naming(AddressType::Ip, "");
        for document in [json!(null), json!({ "endpoints": 1, "subsets": [1, { "addresses": [{}] }] })] {
            assert_eq!(naming.endpoints(ObjectKind::Slices, &document), []);
            assert_eq!(naming.endpoints(ObjectKind::Endpoints, &document), []);
        }
    }
}
