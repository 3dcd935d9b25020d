{{- $config := include "emqx.config" . | fromYaml }}
{{- $name := include "emqx.fullname" . }}
{{- $has_files := include "emqx.files" . | fromYaml }}
{{- $is_claimed := and .Values.persistence.enabled (not .Values.persistence.existingClaim) }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "emqx.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}-headless
  podManagementPolicy: {{ .Values.podManagementPolicy }}
  replicas: {{ .Values.replicaCount }}
  selector:
    matchLabels: {{- include "emqx.labels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "emqx.podLabels" . | nindent 8 }}
      annotations:
        {{- if .Values.recreatePods }}
        checksum/config: {{ include (print $.Template.BasePath "/configuration.yaml") . | sha256sum }}
        {{- end }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      serviceAccountName: {{ include "emqx.serviceAccountName" . }}
      automountServiceAccountToken: {{ eq $config.EMQX_CLUSTER__DISCOVERY "k8s" }}
      # On SIGTERM the node hands over its clients and sessions within EMQX_NODE__STOP_TIMEOUT, which must be shorter.
      terminationGracePeriodSeconds: {{ include "emqx.gracePeriod" . }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      {{- if .Values.podSecurityContext.enabled }}
      securityContext: {{- omit .Values.podSecurityContext "enabled" | toYaml | nindent 8 }}
      {{- end }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ . }}
        {{- end }}
      {{- end }}
      {{- with .Values.initContainers }}
      initContainers: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: emqx
          image: {{ include "emqx.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          {{- with .Values.extraArgs }}
          args: {{- toYaml . | nindent 12 }}
          {{- end }}
          envFrom:
            - configMapRef:
                name: {{ $name }}-env
            {{- with .Values.extraEnvFrom }}{{ toYaml . | nindent 12 }}{{ end }}
          env:
            {{- $set := list }}
            {{- range .Values.extraEnv }}{{ $set = append $set .name }}{{ end }}
            {{- with .Values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
            {{- range include "emqx.env" . | fromYamlArray }}
            {{- if not (has .name $set) }}
            {{- list . | toYaml | nindent 12 }}
            {{- end }}
            {{- end }}
          ports: {{- include "emqx.ports" . | trim | nindent 12 }}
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
            {{- if include "emqx.hasHttpApi" . }}
            # Keeps new clients away from a node that would refuse them.
            httpGet:
              {{- if eq .Values.podManagementPolicy "OrderedReady" }}
              # The next pod starts only when this one is ready, so this one must not wait for a quorum.
              path: /ready?ignore=cluster
              {{- else }}
              path: /ready
              {{- end }}
              port: mgmt
            {{- else }}
            exec:
              command: [/opt/emqx/bin/emqx, ping]
            {{- end }}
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
          {{- if .Values.containerSecurityContext.enabled }}
          securityContext: {{- omit .Values.containerSecurityContext "enabled" | toYaml | nindent 12 }}
          {{- end }}
          {{- with .Values.resources }}
          resources: {{- toYaml . | nindent 12 }}
          {{- end }}
          volumeMounts:
            - name: emqx-data
              mountPath: /opt/emqx/data
              {{- if .Values.persistence.existingClaim }}
              # All pods share the claim, but not the directory.
              subPathExpr: $(POD_NAME)
              {{- end }}
            {{- if $has_files }}
            - name: emqx-files
              mountPath: /opt/emqx/etc/files
            {{- end }}
            {{- if include "emqx.loginKeySecret" . }}
            - name: emqx-login-key
              mountPath: /run/login-key
              readOnly: true
            {{- end }}
            {{- $mounted := list }}
            {{- range .Values.extraVolumeMounts }}{{ $mounted = append $mounted .mountPath }}{{ end }}
            {{- range $path := list "/opt/emqx/log" "/tmp" }}
            {{- if not (has $path $mounted) }}
            - name: emqx-scratch
              mountPath: {{ $path }}
              subPath: {{ base $path }}
            {{- end }}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        {{- if not $is_claimed }}
        - name: emqx-data
          {{- if .Values.persistence.enabled }}
          persistentVolumeClaim:
            claimName: {{ tpl .Values.persistence.existingClaim . }}
          {{- else }}
          emptyDir: {}
          {{- end }}
        {{- end }}
        - name: emqx-scratch
          emptyDir: {}
        {{- if $has_files }}
        - name: emqx-files
          configMap:
            name: {{ $name }}-files
        {{- end }}
        {{- with include "emqx.loginKeySecret" . }}
        - name: emqx-login-key
          secret:
            secretName: {{ . }}
            items:
              - key: token
                path: token
        {{- end }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
      topologySpreadConstraints:
        {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
        - topologyKey: {{ . }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "emqx.labels" $ | nindent 14 }}
        {{- end }}
      {{- range $key := list "nodeSelector" "affinity" "tolerations" }}
      {{- with get $.Values $key }}
      {{ $key }}: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- end }}
  {{- if $is_claimed }}
  volumeClaimTemplates:
    - metadata:
        name: emqx-data
        labels: {{- include "emqx.labels" . | nindent 10 }}
      spec:
        accessModes: [{{ .Values.persistence.accessMode }}]
        {{- with .Values.persistence.storageClass }}
        # "-" means: no dynamic volumes.
        storageClassName: {{ eq . "-" | ternary "" . | quote }}
        {{- end }}
        resources:
          requests:
            {{- if eq (include "emqx.volumeSize" .) "1Gi" }}
            # WARNING: one queue of the shipped limit fills this volume. Ask for 8Gi before you first apply it.
            {{- end }}
            storage: {{ include "emqx.volumeSize" . }}
  {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "emqx.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "emqx.labels" . | nindent 6 }}
