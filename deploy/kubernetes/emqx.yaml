---
# Source: emqx/templates/statefulset.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: emqx
  labels:
    app.kubernetes.io/name: emqx
    app.kubernetes.io/instance: emqx
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: emqx
      app.kubernetes.io/instance: emqx

---
# Source: emqx/templates/configuration.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: emqx-cookie
  labels:
    app.kubernetes.io/name: emqx
    app.kubernetes.io/instance: emqx
automountServiceAccountToken: false

---
# Source: emqx/templates/discovery.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: emqx
  labels:
    app.kubernetes.io/name: emqx
    app.kubernetes.io/instance: emqx
automountServiceAccountToken: false
---
# Source: emqx/templates/login-key.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: emqx-login-key
  labels:
    app.kubernetes.io/name: emqx
    app.kubernetes.io/instance: emqx
automountServiceAccountToken: false

---
# Source: emqx/templates/configuration.yaml
# The cookie, which the nodes of a cluster share.
apiVersion: v1
kind: Secret
metadata:
  name: emqx-cookie
  labels:
    app.kubernetes.io/name: emqx
    app.kubernetes.io/instance: emqx
  # Kubernetes fills a secret of this type with a token that nobody can guess, and keeps it. The account has no rights.
  annotations:
    kubernetes.io/service-account.name: emqx-cookie
type: kubernetes.io/service-account-token
---
# Source: emqx/templates/login-key.yaml
# Kubernetes fills this secret once, so no upgrade changes the key. The account has no rights.
apiVersion: v1
kind: Secret
metadata:
  name: emqx-login-key
  labels:
    app.kubernetes.io/name: emqx
    app.kubernetes.io/instance: emqx
  annotations:
    kubernetes.io/service-account.name: emqx-login-key
type: kubernetes.io/service-account-token
---
# Source: emqx/templates/configuration.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: emqx-env
  labels:
    app.kubernetes.io/name: emqx
    app.kubernetes.io/instance: emqx
data:
  EMQX_CLUSTER__DISCOVERY: k8s
  EMQX_CLUSTER__K8S__ADDRESS_TYPE: hostname
  EMQX_CLUSTER__K8S__APISERVER: https://kubernetes.default.svc:443
  EMQX_CLUSTER__K8S__APP_NAME: emqx
  EMQX_CLUSTER__K8S__SERVICE_NAME: emqx-headless
  EMQX_CLUSTER__K8S__SUFFIX: svc.cluster.local
  EMQX_MODULES__LOADED_FILE: etc/files/loaded_modules
  EMQX_NAME: emqx
  EMQX_NODE__STOP_TIMEOUT: 295s
  EMQX_NODE__STOP_WAIT_HEALTH_CHECK: 5s
  EMQX_PLUGINS__LOADED_FILE: etc/files/loaded_plugins
---
# Source: emqx/templates/discovery.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: emqx
  labels:
    app.kubernetes.io/name: emqx
    app.kubernetes.io/instance: emqx
rules:
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list, watch]
---
# Source: emqx/templates/discovery.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: emqx
  labels:
    app.kubernetes.io/name: emqx
    app.kubernetes.io/instance: emqx
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: emqx
subjects:
  - kind: ServiceAccount
    name: emqx

---
# Source: emqx/templates/clients.yaml
apiVersion: v1
kind: Service
metadata:
  name: emqx
  labels:
    app.kubernetes.io/name: emqx
    app.kubernetes.io/instance: emqx
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: emqx
    app.kubernetes.io/instance: emqx
  ports:
    - name: mqtt
      port: 1883
      targetPort: mqtt
    - name: mqttssl
      port: 8883
      targetPort: mqttssl
    - name: mgmt
      port: 8081
      targetPort: mgmt
    - name: ws
      port: 8083
      targetPort: ws
    - name: wss
      port: 8084
      targetPort: wss
    - name: dashboard
      port: 18083
      targetPort: dashboard

---
# Source: emqx/templates/discovery.yaml
# The names of the pods. A node needs them before it is ready, to join the others, and while it stops, to hand over its sessions.
apiVersion: v1
kind: Service
metadata:
  name: emqx-headless
  labels:
    app.kubernetes.io/name: emqx
    app.kubernetes.io/instance: emqx
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: emqx
    app.kubernetes.io/instance: emqx
  ports:
    - name: ekka
      port: 4370
      targetPort: ekka
---
# Source: emqx/templates/statefulset.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: emqx
  labels:
    app.kubernetes.io/name: emqx
    app.kubernetes.io/instance: emqx
spec:
  serviceName: emqx-headless
  podManagementPolicy: Parallel
  replicas: 3
  selector:
    matchLabels:
      app.kubernetes.io/name: emqx
      app.kubernetes.io/instance: emqx
  template:
    metadata:
      labels:
        app.kubernetes.io/name: emqx
        app.kubernetes.io/instance: emqx
      annotations:
        checksum/config: 004a7edb0378b5b5528f11e9446fe75b4578ef94c49f856d37553cdb91ce65ff
    spec:
      serviceAccountName: emqx
      automountServiceAccountToken: true
      # On SIGTERM the node hands over its clients and sessions within EMQX_NODE__STOP_TIMEOUT, which must be shorter.
      terminationGracePeriodSeconds: 300
      securityContext:
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1000
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: emqx
          image: flockmq:0.7.0
          imagePullPolicy: IfNotPresent
          envFrom:
            - configMapRef:
                name: emqx-env
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: EMQX_CLUSTER__K8S__NAMESPACE
              value: $(POD_NAMESPACE)
            - name: EMQX_HOST
              value: $(POD_NAME).emqx-headless.$(POD_NAMESPACE).svc.cluster.local
            - name: EMQX_NODE__LOGIN_KEY_FILE
              value: /run/login-key/token
            - name: EMQX_NODE__COOKIE
              valueFrom:
                secretKeyRef:
                  key: token
                  name: emqx-cookie
          ports:
            - name: mqtt
              containerPort: 1883
            - name: mqttssl
              containerPort: 8883
            - name: mgmt
              containerPort: 8081
            - name: ws
              containerPort: 8083
            - name: wss
              containerPort: 8084
            - name: dashboard
              containerPort: 18083
            - name: ekka
              containerPort: 4370
          # `ping` succeeds as long as the node answers operators: under any load, when it is evacuated, and on each side of a network split.
          startupProbe:
            exec:
              command: [/opt/emqx/bin/emqx, ping]
            # The repair of a damaged disk may take minutes.
            periodSeconds: 1
            timeoutSeconds: 20
            failureThreshold: 600
          readinessProbe:
            # Keeps new clients away from a node that would refuse them.
            httpGet:
              path: /ready
              port: mgmt
            # Other nodes can find a new pod only after some seconds. If it joins them later, its first clients are disconnected.
            initialDelaySeconds: 10
            periodSeconds: 5
            timeoutSeconds: 20
          # Only a node that hangs for five minutes is killed.
          livenessProbe:
            exec:
              command: [/opt/emqx/bin/emqx, ping]
            periodSeconds: 30
            timeoutSeconds: 20
            failureThreshold: 10
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          volumeMounts:
            - name: emqx-data
              mountPath: /opt/emqx/data
            - name: emqx-login-key
              mountPath: /run/login-key
              readOnly: true
            - name: emqx-scratch
              mountPath: /opt/emqx/log
              subPath: log
            - name: emqx-scratch
              mountPath: /tmp
              subPath: tmp
      volumes:
        - name: emqx-scratch
          emptyDir: {}
        - name: emqx-login-key
          secret:
            secretName: emqx-login-key
            items:
              - key: token
                path: token
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: emqx
              app.kubernetes.io/instance: emqx
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: emqx
              app.kubernetes.io/instance: emqx
  volumeClaimTemplates:
    - metadata:
        name: emqx-data
        labels:
          app.kubernetes.io/name: emqx
          app.kubernetes.io/instance: emqx
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            # WARNING: one queue of the shipped limit fills this volume. Ask for 8Gi before you first apply it.
            storage: 1Gi
