{{- $config := include "emqx.config" . | fromYaml }}
# The names of the pods. A node needs them before it is ready, to join the others, and while it stops, to hand over its sessions.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "emqx.fullname" . }}-headless
  labels: {{- include "emqx.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "emqx.labels" . | nindent 4 }}
  ports:
    - name: ekka
      port: 4370
      targetPort: ekka
{{- if .Values.serviceAccount.create }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "emqx.serviceAccountName" . }}
  labels: {{- include "emqx.labels" . | nindent 4 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
{{- if eq $config.EMQX_CLUSTER__DISCOVERY "k8s" }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "emqx.fullname" . }}
  labels: {{- include "emqx.labels" . | nindent 4 }}
rules:
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "emqx.fullname" . }}
  labels: {{- include "emqx.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "emqx.fullname" . }}
subjects:
  - kind: ServiceAccount
    name: {{ include "emqx.serviceAccountName" . }}
{{- end }}
{{- end }}
