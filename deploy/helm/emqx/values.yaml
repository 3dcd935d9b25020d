# The values of the chart of EMQ X 4.4. `helm install` names those without effect.

replicaCount: 3

image:
  # repository: flockmq
  # tag: the version of the chart
  pullPolicy: IfNotPresent
  # pullSecrets: [my-registry]

# Settings of the nodes, named as in etc/emqx.conf or as variables. Quote "on" and "off". Templates are evaluated.
emqxConfig: {}
#   zone.external.max_packet_size: 4MB
#   EMQX_LOG__LEVEL: info

# Contents of etc/acl.conf, data/loaded_plugins and data/loaded_modules. Without them those of the image count.
emqxAclConfig: ""
emqxLoadedPlugins: ""
emqxLoadedModules: ""

# Restarts the pods, one by one, when their configuration changes.
recreatePods: true

# Persistent sessions with their queues, retained messages, users, rights and bans, which every pod stores. One queue may occupy a quarter.
# Choose the size at the installation: `helm upgrade` cannot change it.
persistence:
  enabled: true
  # Empty: 8Gi for a new release, and the present size for an existing one. `helm template` cannot tell them apart, and takes 1Gi.
  size: ""
  accessMode: ReadWriteOnce
  # storageClass: that of the cluster
  # existingClaim: one claim for all pods

# Ports of the service. 0 leaves one out.
service:
  type: ClusterIP
  mqtt: 1883
  mqttssl: 8883
  ws: 8083
  wss: 8084
  # The HTTP API for applications, and for users.
  mgmt: 8081
  dashboard: 18083
  # Used if the setting dashboard.listener.https is there.
  dashboardtls: 18084
  # Used if the setting listener.tcp.internal is there.
  internalmqtt: 11883
  # Gateways, such as `coap: 5683`; coaps and lwm2ms are for DTLS. Load their plugins by emqxConfig.EMQX_LOADED_PLUGINS.
  mqttsn: 0
  stomp: 0
  coap: 0
  coaps: 0
  lwm2m: 0
  lwm2ms: 0
  # ClientIP: a device reaches the same node when its UDP port changes.
  # sessionAffinity: None
  nodePorts: {}
  annotations: {}
  externalIPs: []
  # loadBalancerIP:
  loadBalancerSourceRanges: []
  # Local: the nodes see the addresses of the clients.
  externalTrafficPolicy: Cluster

ingress:
  annotations: {}
  # MQTT over WebSocket.
  wss:
    enabled: false
    # ingressClassName: nginx
    annotations: {}
    path: /mqtt
    pathType: ImplementationSpecific
    hosts: [wss.emqx.local]
    tls: []
  # The HTTP API for applications.
  mgmt:
    enabled: false
    annotations: {}
    path: /
    pathType: ImplementationSpecific
    hosts: [api.emqx.local]
    tls: []
  # The HTTP API for users.
  dashboard:
    enabled: false
    annotations: {}
    path: /
    pathType: ImplementationSpecific
    hosts: [dashboard.emqx.local]
    tls: []

# Lets the Prometheus Operator, which has to be there, read the metrics of all pods.
metrics:
  enabled: false
  type: prometheus

resources: {}

serviceAccount:
  create: true
  name: ""
  annotations: {}

# With OrderedReady a pod without a quorum counts as ready and gets clients, as the others would never start.
podManagementPolicy: Parallel
# The time of a pod to hand over its clients and sessions: at least 10. The setting node.stop_timeout is 5 s less.
# At a scale-down the pods stop together, and may have to copy their volumes. A pod with nothing to hand over ends at once.
terminationGracePeriodSeconds: 300
# The DNS domain of the Kubernetes cluster. It is part of the node names.
clusterDomain: cluster.local
priorityClassName: ""
podLabels: {}
podAnnotations: {}
nodeSelector: {}
tolerations: []
affinity: {}

# Makes a secret for node.login_key_file, with which built-in users log in quickly after a restart: true, false or auto.
# With auto a new installation gets one, and an upgrade changes nothing.
loginKey: auto

# A label of the pod that names its zone, for node.rack. Kubernetes 1.35 copies topology.kubernetes.io/zone from the host to each pod.
rackLabel: ""

# initContainers: []
extraArgs: []
extraEnv: []
extraEnvFrom: []
extraVolumes: []
extraVolumeMounts: []

podSecurityContext:
  enabled: true
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault

containerSecurityContext:
  enabled: true
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
