#!/usr/bin/env bash
# Test: the Helm chart takes the values of EMQ X 4.4; its manifests are valid; pods restart, move, scale down and up without losing data.
# Takes: 120 s
set -euo pipefail
. "$(dirname "$0")/../lab/lib.sh"
tools=$TARGET_DIR/kubernetes chart=deploy/helm/emqx
[[ -x $tools/bin/helm ]] || skip "needs Helm: tools/setup.sh install"
export K8S_DIR=$TARGET_DIR/lab/k8s$$ DNS_DIR=$TARGET_DIR/lab/dns$$ IN=svc K8S_PORT=443 PYTHONPATH=$tools/python
lab 4
trap 'rc=$?; for s in k8s dns; do tests/lab/$s.sh down >/dev/null 2>&1 || true; done; set +e; (exit $rc); end_lab' EXIT

helm() { "$tools/bin/helm" "$@"; }
# valid FILE : checks manifests against the oldest and the newest schema.
valid() {
	local version
	for version in 1.25 1.37; do
		python3 -m kubernetes_validate --strict --quiet -k $version "$1" || fail "Kubernetes $version refuses it"
	done
	echo "ok: $1 is valid"
}
refused() { # WORDS VALUE=...
	local words=$1 got
	shift
	! got=$(helm template x $chart --set "$@" 2>&1 >/dev/null) || fail "Helm accepts $*"
	[[ $got == *"$words"* ]] || fail "$* is refused with: $got"
	echo "ok: $* is refused"
}

echo "-- the chart"
helm lint --strict --quiet $chart
[[ $(sed -n 's/^appVersion: //p' $chart/Chart.yaml) == $(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml) ]] || fail "appVersion in Chart.yaml is not the version in Cargo.toml"
helm template emqx $chart | diff -B deploy/kubernetes/emqx.yaml - || fail "run: helm template emqx $chart >deploy/kubernetes/emqx.yaml"
"$tools/bin/kubectl" kustomize deploy/kubernetes >"$DIR/manifests.yaml"
valid "$DIR/manifests.yaml"
# The clients of this test have no login.
sed -i 's/^  EMQX_NAME: .*/&\n  EMQX_ALLOW_ANONYMOUS: "true"/' "$DIR/manifests.yaml"

echo "-- the values of a user of EMQ X 4.4"
cat >"$DIR/values.yaml" <<'T'
image: {repository: emqx/emqx, tag: 4.4.19}
replicaCount: "1"
persistence: {enabled: true, existingClaim: "{{ .Release.Name }}-data"}
emqxConfig:
  EMQX_NAME: "{{ .Release.Name }}"
  EMQX_CLUSTER__K8S__SERVICE_NAME: "{{ .Release.Name }}-headless"
  EMQX_CLUSTER__K8S__ADDRESS_TYPE: ip
  EMQX_ALLOW_ANONYMOUS: false
  EMQX_NODE__COOKIE: s3cret
  EMQX_DASHBOARD__LISTENER__HTTPS: 18084
  listener.tcp.external: 0.0.0.0:2883
  LISTENER__TCP__INTERNAL: 12883
  listener.tcp.external.max_connections: 1024000
emqxLicneseSecretName: license
emqxAclConfig: >
  {allow, {user, "dashboard"}, subscribe, ["$SYS/#"]}.
  {deny, all}.
emqxLoadedPlugins: >
  {emqx_management, true}.
  {emqx_auth_mnesia, true}.
  {emqx_lua_hook, false}.
initContainers: [{name: wait, image: busybox, command: ["true"]}]
extraEnvFrom: [{secretRef: {name: passwords}}]
extraEnv: [{name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]
extraVolumes: [{name: logs, emptyDir: {}}]
extraVolumeMounts: [{name: logs, mountPath: /opt/emqx/log}]
service: {type: LoadBalancer, mgmt: 8081, nodePorts: {mqtt: 31883, mgmt: 31081}, loadBalancerSourceRanges: [10.0.0.0/8]}
ingress: {wss: {enabled: true, hosts: [a.example]}, dashboard: {enabled: true}}
metrics: {enabled: true, type: prometheus}
T
helm template iot $chart -f "$DIR/values.yaml" >"$DIR/old.yaml"
valid "$DIR/old.yaml"
while IFS= read -r line; do grep -qF -- "$line" "$DIR/old.yaml" || fail "the manifests lack: $line"; done <<'T'
image: flockmq:
replicas: 1
claimName: iot-data
subPathExpr: $(POD_NAME)
EMQX_CLUSTER__K8S__APP_NAME: iot
EMQX_CLUSTER__K8S__SERVICE_NAME: iot-emqx-headless
EMQX_ALLOW_ANONYMOUS: "false"
EMQX_LISTENER__TCP__EXTERNAL__MAX_CONNECTIONS: "1024000"
name: iot-emqx-own-cookie
token: "s3cret"
containerPort: 2883
containerPort: 12883
nodePort: 31883
nodePort: 31081
containerPort: 18084
name: iot-emqx-dashboard
host: "dashboard.emqx.local"
replacement: emqx/default/iot-emqx
{deny, all}.
T
! grep -E "EMQX_(HOST|NODE_COOKIE)|volumeClaimTemplates" "$DIR/old.yaml" || fail "the manifests have something of no use"
for value in image emqxLicenseSecretName; do
	says "WARNING: $value " helm install iot $chart -f "$DIR/values.yaml" --dry-run=client
done
for value in emqxLoadedPlugins="emqx_retainer." emqxConfig.EMQX_MANAGEMENT__LISTENER__HTTP=127.0.0.1:8081; do
	! helm template x $chart --set "$value" | grep /ready || fail "with $value no pod would be ready"
done
helm template x $chart --set podManagementPolicy=OrderedReady | grep -F "/ready?ignore=cluster" >/dev/null || fail "the first pod would wait for the others"
refused "'persistance' not allowed" persistance.enabled=true
refused "/service/type" service.type=Loadbalancer
refused "/replicaCount" replicaCount=three
refused "emqx_lua_hook" emqxConfig.EMQX_LOADED_PLUGINS="emqx_retainer\,emqx_lua_hook"
refused "emqx_lua_hook" emqxLoadedPlugins="emqx_lua_hook."

echo "-- the values of the pods"
renders() { # VALUES WORDS...
	local words got
	got=$(helm template x $chart --set "$1")
	for words in "${@:2}"; do [[ $got == *"$words"* ]] || fail "with $1 the manifests lack: $words"; done
}
renders terminationGracePeriodSeconds=300 "Seconds: 300" "STOP_TIMEOUT: 295s" "HEALTH_CHECK: 5s"
renders terminationGracePeriodSeconds=10 "STOP_TIMEOUT: 5s" "HEALTH_CHECK: 1s"
renders terminationGracePeriodSeconds=null,clusterDomain=null,podLabels=null "STOP_TIMEOUT: 55s" "SUFFIX: svc.cluster.local"
renders emqxConfig.EMQX_NODE__STOP_WAIT_HEALTH_CHECK=20s "HEALTH_CHECK: 20s"
renders priorityClassName=high,podLabels.build=20261228,podLabels.mesh=false 'ClassName: "high"' '"build": "20261228"' '"mesh": "false"'
renders clusterDomain=corp.example. "SUFFIX: svc.corp.example" ").svc.corp.example"$'\n'
renders clusterDomain=corp.example,emqxConfig.EMQX_CLUSTER__DISCOVERY=dns "default.svc.corp.example" ").svc.corp.example"
renders clusterDomain=corp.example,emqxConfig.EMQX_CLUSTER__K8S__ADDRESS_TYPE=dns "SUFFIX: pod.corp.example"
renders service.coap=5683,emqxConfig.EMQX_COAP__BIND__UDP__1=0.0.0.0:6683 "port: 5683" "containerPort: 6683" "protocol: UDP"
renders rackLabel=topology.kubernetes.io/zone "EMQX_NODE__RACK" "metadata.labels['topology.kubernetes.io/zone']"
renders loginKey=auto "EMQX_NODE__LOGIN_KEY_FILE" "secretName: x-emqx-login-key"
says "secretName: x-emqx-login-key" helm template x $chart --is-upgrade --set loginKey=true
for options in --is-upgrade "--is-upgrade --set loginKey=null" "--set loginKey=false" "--set emqxConfig.EMQX_NODE__LOGIN_KEY_FILE=/own"; do
	[[ $(helm template x $chart $options || echo login-key) != *login-key* ]] || fail "with $options the chart makes a login key"
done
renders image.tag=0.1.0 "image: flockmq:0.1.0"
renders image.tag=4.4.19 "$(grep 'image: ' deploy/kubernetes/emqx.yaml)"
refused "at least 10" terminationGracePeriodSeconds=0
refused "/terminationGracePeriodSeconds" terminationGracePeriodSeconds=2m
refused "Set terminationGracePeriodSeconds" emqxConfig.EMQX_NODE__STOP_TIMEOUT=2m
refused "podLabels cannot change" 'podLabels.app\.kubernetes\.io/name=other'

# A small Kubernetes: the pods of the manifests run on hosts of the laboratory. pod.py does the work of their kubelets, and this
# script that of the controllers: it starts and ends pods, and publishes their addresses.
declare -A host=() runs=() # of each pod: its host, and the process that waits for its container
api() { tests/lab/k8s.sh "$@" >/dev/null; }
dns() { tests/lab/dns.sh "$@" >/dev/null; }
fqdn() { printf "$1%s.emqx-headless.default.svc.cluster.local\n" "${@:2}"; }
publish() {
	local pod address targets=() endpoints=()
	for pod in "${!host[@]}"; do
		address=$($NET addr "${host[$pod]}")
		dns set "$(fqdn "" "$pod")" A "$address"
		targets+=("0 1 4370 $(fqdn "" "$pod").")
		endpoints+=("{\"addresses\":[\"$address\"],\"hostname\":\"$pod\",\"conditions\":{\"ready\":false}}")
	done
	dns set emqx-headless.default.svc.cluster.local SRV "${targets[@]}"
	api curl admin /apis/discovery.k8s.io/v1/namespaces/default/endpointslices/emqx-headless -X PUT -d "{\"addressType\":\"IPv4\",
		\"metadata\":{\"name\":\"emqx-headless\",\"labels\":{\"kubernetes.io/service-name\":\"emqx-headless\"}},
		\"endpoints\":[$(IFS=,; echo "${endpoints[*]}")]}"
}
# run POD=HOST... : starts these pods, and waits until they are ready.
run() {
	local pod
	for pod; do host[${pod%=*}]=${pod#*=}; done
	for pod in "${@%=*}"; do
		$NET exec "${host[$pod]}" unshare --mount --pid --fork --kill-child --mount-proc \
			python3 tests/lab/pod.py "$DIR" "$pod" "$($NET addr "${host[$pod]}")" >>"$DIR/$pod.log" 2>&1 &
		runs[$pod]=$!
	done
	# Kubernetes knows the address of a pod only when its containers start.
	publish
	for pod in "${@%=*}"; do until_ok 30 in_pod "$pod" startupProbe && until_ok 30 in_pod "$pod" readinessProbe; done
}
# in_pod POD SCRIPT [ARGUMENT...] : runs a script that pod.py has made, in the container: a probe, or `exec COMMAND...`.
in_pod() {
	local first
	first=$(pgrep -P "${runs[$1]}") || { echo "the container of $1 does not run: $(tail -n 3 "$DIR/$1.log")"; return 1; }
	# A volume of the pod may hide the folder of the script.
	nsenter -t "$first" -m -n -u -p sh -c "$(cat "$DIR/pods/$1/$2" || echo false)" "$2" "${@:3}"
}
# end POD... : deletes the pods, but not their claims.
end() {
	local pod began=$SECONDS
	for pod; do kill -TERM "$(pgrep -P "${runs[$pod]}")"; done
	for pod; do wait "${runs[$pod]}" || fail "$pod ends with status $?: $(tail -n 5 "$DIR/$pod.log")"; done
	((SECONDS - began < 60)) || fail "the pods took $((SECONDS - began)) s to end, which is more than their grace period"
	for pod; do unset "host[$pod]"; rm -r "$DIR/pods/$pod"; done
}
crash() { # POD...
	local pod
	for pod; do kill -KILL "$(pgrep -P "${runs[$pod]}")"; wait "${runs[$pod]}" || true; done
}
# members POD... : waits until each of them lists these running members, and no other.
members() {
	local pod want
	want=$(status $(fqdn emqx@ "$@"))
	for pod; do until_ok 30 lists "$pod" "${want%]}" || fail "$pod does not list $*"; done
	echo "ok: $* are members"
}
lists() { local got; got=$(in_pod "$1" exec emqx_ctl cluster status); [[ $got == "$2"* ]] || { echo "$1 says: $got"; return 1; }; }
client() { $NET exec cli "mosquitto_$1" -h "$(fqdn "" "$2")" -q 1 "${@:3}"; } # sub|pub POD ARGUMENT...
# keep TEXT POD... : expects the retained message on these pods.
keep() {
	local pod
	for pod in "${@:2}"; do until_ok 10 has "$pod" "$1" || fail "$pod lacks the retained message $1"; done
	echo "ok: ${*:2} have the retained message"
}
has() { [[ $(client sub "$1" -t state -C 1 -W 1) == "$2" ]]; }
# passes FROM TO : expects a message from a client of one pod to reach a client of the other.
passes() {
	local subscriber
	client sub "$2" -t news -C 1 -W 60 >"$DIR/news" &
	subscriber=$!
	until_ok 15 publish_until_gone "$1" $subscriber
	[[ $(cat "$DIR/news") == "from $1" ]] || fail "no message from $1 to $2"
	echo "ok: a message from $1 to $2"
}
publish_until_gone() { client pub "$1" -t news -m "from $1"; gone "$2"; }
device() { client sub "$1" -i device -c -t orders "${@:2}"; } # POD ARGUMENT...
is_unready() { ! in_pod "$1" readinessProbe; }

echo "-- kubectl apply -k deploy/kubernetes"
api up fake
dns up
dns set kubernetes.default.svc.cluster.local A "$($NET addr svc)"
# The API server refuses everything that the Role does not allow.
rights=$(python3 - "$DIR/manifests.yaml" <<'T'
import sys, yaml
rules = [rule for o in yaml.safe_load_all(open(sys.argv[1])) if o["kind"] == "Role" for rule in o["rules"]]
print(",".join(f"{kind}:{verb}" for rule in rules for kind in rule["resources"] for verb in rule["verbs"]))
T
)
sed -i "s/serviceaccount:default:emqx default$/& $rights/" "$K8S_DIR/tokens"
ln -s "$K8S_DIR/sa" "$DIR/account"
head -c 700 /dev/urandom | base64 -w 0 | tr +/= -_. >"$DIR/cookie"
mkdir -p "$DIR/image/etc/files" "$DIR/image/data" "$DIR/image/log"
cp -R "$INSTALLATION"/{bin,etc} deploy/image/docker-entrypoint.sh "$DIR/image/"
run emqx-0=s1 emqx-1=s2 emqx-2=s3
members emqx-0 emqx-1 emqx-2
passes emqx-0 emqx-2
! grep "login_key_file.* is not used" "$DIR"/emqx-?.log || fail "a pod cannot read its login key"
# A password that one pod gets counts in all of them, for requests from outside, too.
in_pod emqx-0 exec emqx_ctl mgmt insert admin admin
in_pod emqx-0 exec emqx_ctl mgmt secret admin a-secret
until_ok 10 $NET exec cli curl -fsS -u admin:a-secret "http://$(fqdn "" emqx-2):8081/api/v4/brokers"
client pub emqx-0 -t state -r -m one
keep one emqx-0 emqx-1 emqx-2

echo "-- a rolling restart, while messages wait for a device"
device emqx-2 -E
seq 1500 | client pub emqx-0 -t orders -l
for pod in emqx-2=s3 emqx-1=s2 emqx-0=s1; do
	end ${pod%=*}
	run $pod
done
members emqx-0 emqx-1 emqx-2

echo "-- a container crashes, and is started again"
crash emqx-1
run emqx-1=s2
members emqx-0 emqx-1 emqx-2
keep one emqx-1

echo "-- a pod moves to another host with its volume; another one is removed"
end emqx-1 emqx-2
run emqx-1=s4
members emqx-0 emqx-1
keep one emqx-1
passes emqx-0 emqx-1
client pub emqx-1 -t state -r -m two

echo "-- it returns, with its old volume"
run emqx-2=s3
members emqx-0 emqx-1 emqx-2
keep two emqx-2
passes emqx-2 emqx-1

echo "-- a network split: no pod is restarted, and only the majority gets clients"
all_vote() { [[ $(in_pod emqx-1 exec emqx_ctl durable status | grep ^Voters:) == *emqx-0*emqx-1*emqx-2* ]]; }
until_ok 30 all_vote
$NET partition s1 s3,s4
members emqx-0
until_ok 15 is_unready emqx-0 || fail "a pod without a quorum is ready"
until_ok 15 in_pod emqx-1 readinessProbe || fail "a pod of the majority is not ready"
for pod in emqx-0 emqx-1; do in_pod $pod livenessProbe >/dev/null || fail "the livenessProbe of $pod fails"; done
$NET heal

echo "-- all pods end at once, and start at other addresses"
end emqx-0 emqx-1 emqx-2
run emqx-0=s4 emqx-1=s1 emqx-2=s2
members emqx-0 emqx-1 emqx-2
keep two emqx-0 emqx-1 emqx-2
[[ $(device emqx-1 -C 1500 -W 120) == "$(seq 1500)" ]] || fail "the device lacks messages"
# A pod that starts before any address is in the slices looks for Endpoints too, and does without them.
# A pod that is killed during a handshake has asked for nothing.
! grep -v -e ' TLS: .*\(EOF\|Connection reset\|Broken pipe\)' -e '" 20[01] -$' -e '/endpoints/emqx-headless HTTP/1.1" 403 -$' "$K8S_DIR/log" || fail "discovery asks for more than the Role allows"

echo "-- discovery by DNS, without volumes; a pod returns empty"
crash emqx-0 emqx-1 emqx-2
host=()
helm template emqx $chart --set persistence.enabled=false,emqxConfig.EMQX_CLUSTER__DISCOVERY=dns,emqxConfig.EMQX_ALLOW_ANONYMOUS=true >"$DIR/manifests.yaml"
run emqx-0=s1 emqx-1=s2
members emqx-0 emqx-1
client pub emqx-0 -t state -r -m three
keep three emqx-1
crash emqx-1
rm -r "$DIR/pods/emqx-1"
run emqx-1=s3
members emqx-0 emqx-1
keep three emqx-1
passes emqx-1 emqx-0
