# A Kubernetes of one host, whose components are plain processes in the sandbox. Sourced after lib.sh.
: "${DOMAIN:=cluster.local}"
export KUBECONFIG=/etc/kubernetes/super-admin.conf
PKI=/etc/kubernetes/pki SERVICES=10.96.0.0/16 PODS=10.244.0.0/24

start_kubernetes() {
	step "Kubernetes starts"
	start_control_plane
	start_kubelet
	start_network
	make_volumes
	patiently kubectl wait --for condition=Ready node/sandbox
	record_pods
	kubectl version
}

start_control_plane() {
	local phase
	cat >/run/kubeadm.yaml <<-T
	---
	{apiVersion: kubeadm.k8s.io/v1beta4, kind: ClusterConfiguration, kubernetesVersion: v1.34.0, encryptionAlgorithm: ECDSA-P256,
	 networking: {serviceSubnet: $SERVICES, dnsDomain: $DOMAIN}}
	T
	for phase in certs kubeconfig; do quiet "kubeadm has failed" kubeadm init phase $phase all --config /run/kubeadm.yaml; done
	daemon etcd --data-dir /run/etcd
	daemon kube-apiserver --etcd-servers http://127.0.0.1:2379 --service-cluster-ip-range $SERVICES --authorization-mode Node,RBAC \
		--client-ca-file $PKI/ca.crt --tls-cert-file $PKI/apiserver.crt --tls-private-key-file $PKI/apiserver.key \
		--kubelet-client-certificate $PKI/apiserver-kubelet-client.crt --kubelet-client-key $PKI/apiserver-kubelet-client.key \
		--service-account-key-file $PKI/sa.pub --service-account-signing-key-file $PKI/sa.key \
		--service-account-issuer "https://kubernetes.default.svc.$DOMAIN"
	patiently kubectl get --raw /readyz
	kubectl create clusterrolebinding exec-and-logs --clusterrole system:kubelet-api-admin --user kube-apiserver-kubelet-client
	# On a busy machine a leader would lose its lease, and the host would count as dead.
	daemon kube-controller-manager --kubeconfig $KUBECONFIG --leader-elect=false --secure-port 0 --node-monitor-grace-period 1h \
		--root-ca-file $PKI/ca.crt --service-account-private-key-file $PKI/sa.key --flex-volume-plugin-dir /run/volume-plugins
	daemon kube-scheduler --kubeconfig $KUBECONFIG --leader-elect=false --secure-port 0
}

start_kubelet() {
	local archive
	mkdir -p /etc/cni/net.d
	cat >/etc/cni/net.d/pods.conflist <<-T
	{"cniVersion": "0.4.0", "name": "pods", "plugins": [
	 {"type": "bridge", "isDefaultGateway": true, "hairpinMode": true, "ipam": {"type": "host-local", "subnet": "$PODS"}}]}
	T
	start_containerd
	make_pause_image
	for archive in "$DIR"/*/*.tar; do ctr --namespace k8s.io images import "$archive"; done
	cat >/run/kubelet.yaml <<-T
	apiVersion: kubelet.config.k8s.io/v1beta1
	kind: KubeletConfiguration
	authentication: {x509: {clientCAFile: $PKI/ca.crt}}
	clusterDNS: [$SANDBOX_ADDRESS]
	clusterDomain: $DOMAIN
	volumePluginDir: /run/volume-plugins
	cgroupDriver: cgroupfs
	# The kubelet takes the machine as it is.
	failSwapOn: false
	oomScoreAdj: 0
	maxOpenFiles: $(ulimit -Hn)
	featureGates: {KubeletInUserNamespace: true}
	evictionHard: {nodefs.available: 0%, imagefs.available: 0%}
	imageGCHighThresholdPercent: 100
	T
	daemon kubelet --config /run/kubelet.yaml --kubeconfig /etc/kubernetes/kubelet.conf
}

# The first container of each pod only holds its namespaces.
make_pause_image() {
	mkdir "$DIR/pause"
	cp /bin/busybox "$DIR/pause/"
	printf '%s\n' 'FROM scratch' 'COPY busybox /' 'ENTRYPOINT ["/busybox", "sleep", "1d"]' >"$DIR/pause/Containerfile"
	quiet "buildah has failed" buildah --storage-driver vfs build --tag "docker-archive:$DIR/pause/pause.tar:localhost/pause:1" "$DIR/pause"
}

start_network() {
	daemon kube-proxy --kubeconfig $KUBECONFIG --proxy-mode iptables --cluster-cidr $PODS --oom-score-adj 0 \
		--conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0
	# As in most clusters, the name of a new pod may have its old address for 30 s.
	cat >/run/Corefile <<-T
	. {
		kubernetes $DOMAIN {
			kubeconfig $KUBECONFIG $(kubectl config current-context)
			ttl 30
		}
		cache 30
	}
	T
	daemon coredns -conf /run/Corefile
}

make_volumes() {
	local n
	for n in {1..10}; do
		mkdir -p /var/lib/volumes/$n
		cat <<-T
		---
		{apiVersion: v1, kind: PersistentVolume, metadata: {name: volume-$n}, spec: {
		 capacity: {storage: 8Gi}, accessModes: [ReadWriteOnce], local: {path: /var/lib/volumes/$n},
		 nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}}}
		T
	done | kubectl create --validate=false --filename - >/dev/null
}

# record_pods : keeps the exit status and the output of each container in $DIR/logs. The kubelet deletes them with the pod.
record_pods() {
	kubectl get pods --watch --output 'jsonpath={.metadata.name} {..state.terminated.exitCode}{"\n"}' >"$DIR/logs/exits" &
	while sleep 2; do cp -Rln "$DIR/var/log/pods" "$DIR/logs/" || true; done 2>/dev/null &
	trap 'kubectl describe pods >"$DIR/logs/pods.txt"' EXIT
}
