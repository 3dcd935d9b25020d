{{- define "emqx.name" -}}
{{ .Values.nameOverride | default .Chart.Name | trunc 63 | trimSuffix "-" }}
{{- end }}

{{- /* All names begin with this. Kubernetes and this chart append up to 11 characters, and 63 are allowed. */}}
{{- define "emqx.fullname" -}}
{{- $name := .Values.nameOverride | default .Chart.Name }}
{{- $both := contains $name .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name $name) }}
{{- .Values.fullnameOverride | default $both | trunc 52 | trimSuffix "-" }}
{{- end }}

{{- define "emqx.labels" -}}
app.kubernetes.io/name: {{ include "emqx.name" . }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- /* The labels of the pods. Services and the StatefulSet select by those of the chart. */}}
{{- define "emqx.podLabels" -}}
{{- $own := include "emqx.labels" . }}
{{- $own }}
{{- range $key, $value := .Values.podLabels }}
{{- if hasKey (fromYaml $own) $key }}{{ fail (printf "podLabels cannot change %s: the chart selects its pods by it." $key) }}{{ end }}
{{ quote $key }}: {{ kindIs "string" $value | ternary $value (toJson $value) | quote }}
{{- end }}
{{- end }}

{{- /* These two have defaults here too, because `helm upgrade --reuse-values` takes the defaults of the older chart. */}}
{{- define "emqx.clusterDomain" -}}
{{ .Values.clusterDomain | default "cluster.local" | trimAll "." | lower }}
{{- end }}
{{- define "emqx.gracePeriod" -}}
{{- $given := .Values.terminationGracePeriodSeconds }}
{{- $seconds := has $given (list nil "") | ternary 60 (int $given) }}
{{- if lt $seconds 10 }}{{ fail "terminationGracePeriodSeconds must be at least 10: a pod needs time to hand over its sessions." }}{{ end }}
{{- $seconds }}
{{- end }}

{{- /* The claim template of a StatefulSet is immutable. So the size of earlier charts stays unless the cluster shows that the release is new. */}}
{{- define "emqx.volumeSize" -}}
{{- $size := .Values.persistence.size }}
{{- if not $size }}
  {{- $all := lookup "apps/v1" "StatefulSet" .Release.Namespace "" }}
  {{- $size = empty $all | ternary "1Gi" "8Gi" }}
  {{- range $all.items }}
    {{- if eq .metadata.name (include "emqx.fullname" $) }}
      {{- range .spec.volumeClaimTemplates }}{{ $size = .spec.resources.requests.storage }}{{ end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- $size }}
{{- end }}

{{- define "emqx.serviceAccountName" -}}
{{ .Values.serviceAccount.name | default (.Values.serviceAccount.create | ternary (include "emqx.fullname" .) "default") }}
{{- end }}

{{- /* The image. That of EMQ X, which the values of its chart name, is replaced. A tag alone counts if it is a version of FlockMQ. */}}
{{- define "emqx.image" -}}
{{- $image := .Values.image }}
{{- $is_named := or $image.repository (regexMatch "^[0-2][.]" (toString $image.tag)) }}
{{- if or (not $is_named) (include "emqx.isForeignImage" .) }}{{ $image = dict }}{{ end }}
{{- printf "%s:%v" ($image.repository | default "flockmq") ($image.tag | default .Chart.AppVersion) }}
{{- end }}
{{- define "emqx.isForeignImage" -}}
{{ regexFind "(^|/)emqx/emqx(-ee)?$" (.Values.image.repository | default "") }}
{{- end }}

{{- /* The settings of the nodes by the names of their variables: the defaults of this chart, and emqxConfig. */}}
{{- define "emqx.config" -}}
{{- /* Without these files the shipped lists count, not the empty files that the chart of 4.4 left in data/. */}}
{{- $config := dict
  "EMQX_NAME" "emqx"
  "EMQX_CLUSTER__DISCOVERY" "k8s"
  "EMQX_MODULES__LOADED_FILE" "etc/files/loaded_modules"
  "EMQX_PLUGINS__LOADED_FILE" "etc/files/loaded_plugins" }}
{{- if .Values.emqxAclConfig }}{{ $_ := set $config "EMQX_ACL_FILE" "etc/files/acl.conf" }}{{ end }}
{{- range $key, $value := .Values.emqxConfig }}
  {{- /* listener.tcp.external, LISTENER__TCP__EXTERNAL and EMQX_LISTENER__TCP__EXTERNAL are the same setting. */}}
  {{- $variable := regexReplaceAll "^EMQX[_.]" ($key | trim | upper) "" | replace "." "__" | printf "EMQX_%s" }}
  {{- if or (kindIs "map" $value) (kindIs "slice" $value) }}
    {{- $value = toJson $value }}
  {{- else if kindIs "float64" $value }}
    {{- /* Some versions of Helm read 1024000 as 1.024e+06. */}}
    {{- $value = eq $value (floor $value) | ternary (int64 $value) $value }}
  {{- end }}
  {{- if not (has $value (list nil "")) }}
    {{- $_ := set $config $variable (tpl (toString $value) $) }}
  {{- end }}
{{- end }}
{{- /* The node ends before Kubernetes kills it. Its clients stay until the service no longer sends them back to this pod. */}}
{{- if $config.EMQX_NODE__STOP_TIMEOUT }}
  {{- fail "Set terminationGracePeriodSeconds instead of node.stop_timeout: Kubernetes kills the pod after that time." }}
{{- end }}
{{- $stop := sub (include "emqx.gracePeriod" .) 5 }}
{{- $_ := merge $config (dict
  "EMQX_NODE__STOP_TIMEOUT" (printf "%ds" $stop)
  "EMQX_NODE__STOP_WAIT_HEALTH_CHECK" (div $stop 5 | min 5 | printf "%ds")) }}
{{- /* Discovery asks for the headless service of this chart, whatever the values say, and makes the names of the nodes. */}}
{{- $service := printf "%s-headless" (include "emqx.fullname" .) }}
{{- $domain := include "emqx.clusterDomain" . }}
{{- $discovery := $config.EMQX_CLUSTER__DISCOVERY }}
{{- if eq $discovery "k8s" }}
  {{- $type := $config.EMQX_CLUSTER__K8S__ADDRESS_TYPE | default "hostname" }}
  {{- $_ := merge $config (dict
    "EMQX_CLUSTER__K8S__APISERVER" "https://kubernetes.default.svc:443"
    "EMQX_CLUSTER__K8S__ADDRESS_TYPE" $type
    "EMQX_CLUSTER__K8S__SUFFIX" (print (eq $type "dns" | ternary "pod." "svc.") $domain)) }}
  {{- $_ := set $config "EMQX_CLUSTER__K8S__SERVICE_NAME" $service }}
  {{- $_ := set $config "EMQX_CLUSTER__K8S__APP_NAME" $config.EMQX_NAME }}
{{- else if eq $discovery "dns" }}
  {{- $_ := merge $config (dict "EMQX_CLUSTER__DNS__TYPE" "srv") }}
  {{- $_ := set $config "EMQX_CLUSTER__DNS__NAME" (printf "%s.%s.svc.%s" $service .Release.Namespace $domain) }}
  {{- $_ := set $config "EMQX_CLUSTER__DNS__APP" $config.EMQX_NAME }}
{{- end }}
{{- /* The node refuses to start with it, too: everybody could connect. */}}
{{- $plugins := regexReplaceAll "{[^}]*false *}" (print .Values.emqxLoadedPlugins) "" | print ($config.EMQX_LOADED_PLUGINS | default "") }}
{{- with regexFind "emqx_lua_hook" $plugins }}
  {{- fail (printf "%s is not available. Take it out of the plugins, and see docs/guide/hook-servers.md." .) }}
{{- end }}
{{- toYaml $config }}
{{- end }}

{{- /* The variables that differ between pods or namespaces, and the cookie. */}}
{{- define "emqx.env" -}}
{{- $config := include "emqx.config" . | fromYaml }}
{{- $name := include "emqx.fullname" . }}
- name: POD_NAME
  valueFrom:
    fieldRef:
      fieldPath: metadata.name
- name: POD_NAMESPACE
  valueFrom:
    fieldRef:
      fieldPath: metadata.namespace
{{- with .Values.rackLabel }}
- name: EMQX_NODE__RACK
  valueFrom:
    fieldRef:
      fieldPath: metadata.labels['{{ . }}']
{{- end }}
{{- if eq $config.EMQX_CLUSTER__DISCOVERY "k8s" }}
- name: EMQX_CLUSTER__K8S__NAMESPACE
  value: $(POD_NAMESPACE)
{{- end }}
{{- /* Nodes whose names are made of addresses find theirs by themselves. */}}
{{- $type := $config.EMQX_CLUSTER__K8S__ADDRESS_TYPE | default $config.EMQX_CLUSTER__DNS__TYPE | default "hostname" }}
{{- if and (not $config.EMQX_HOST) (has $type (list "hostname" "srv")) }}
- name: EMQX_HOST
  value: $(POD_NAME).{{ $name }}-headless.$(POD_NAMESPACE).{{ $config.EMQX_CLUSTER__K8S__SUFFIX | default (print "svc." (include "emqx.clusterDomain" .)) }}
{{- end }}
{{- if include "emqx.loginKeySecret" . }}
- name: EMQX_NODE__LOGIN_KEY_FILE
  value: /run/login-key/token
{{- end }}
- name: EMQX_NODE__COOKIE
  valueFrom:
    secretKeyRef:
      name: {{ include "emqx.cookieSecret" . }}
      key: token
{{- end }}

{{- /* A cookie from the values has a secret of its own, as the type of a secret cannot change. */}}
{{- define "emqx.cookieSecret" -}}
{{- $config := include "emqx.config" . | fromYaml }}
{{- include "emqx.fullname" . }}-{{ or $config.EMQX_NODE_COOKIE $config.EMQX_NODE__COOKIE | empty | ternary "cookie" "own-cookie" }}
{{- end }}

{{- /* The name of the secret with the login key. Empty if the chart makes none. */}}
{{- define "emqx.loginKeySecret" -}}
{{- $name := printf "%s-login-key" (include "emqx.fullname" .) }}
{{- $choice := toString .Values.loginKey }}
{{- if or (eq $choice "false") (include "emqx.config" . | fromYaml).EMQX_NODE__LOGIN_KEY_FILE }}
{{- else if or (eq $choice "true") .Release.IsInstall (lookup "v1" "Secret" .Release.Namespace $name) }}
{{- $name }}
{{- end }}
{{- end }}

{{- /* The files of the nodes that the values contain. */}}
{{- define "emqx.files" -}}
{{- $files := dict "acl.conf" .Values.emqxAclConfig "loaded_plugins" .Values.emqxLoadedPlugins "loaded_modules" .Values.emqxLoadedModules }}
{{- range $file, $text := $files }}{{ if not $text }}{{ $_ := unset $files $file }}{{ end }}{{ end }}
{{- toYaml $files }}
{{- end }}

{{- /* The ports of the listeners. A load balancer may check the first one. */}}
{{- define "emqx.ports" -}}
{{- $config := include "emqx.config" . | fromYaml }}
{{- range list
  (list "mqtt" "LISTENER__TCP__EXTERNAL" 1883)
  (list "mqttssl" "LISTENER__SSL__EXTERNAL" 8883)
  (list "mgmt" "MANAGEMENT__LISTENER__HTTP" 8081)
  (list "ws" "LISTENER__WS__EXTERNAL" 8083)
  (list "wss" "LISTENER__WSS__EXTERNAL" 8084)
  (list "dashboard" "DASHBOARD__LISTENER__HTTP" 18083)
  (list "internalmqtt" "LISTENER__TCP__INTERNAL" nil)
  (list "dashboardtls" "DASHBOARD__LISTENER__HTTPS" nil) }}
  {{- $name := first . }}
  {{- /* 1883, or with an address: 0.0.0.0:1883 */}}
  {{- with get $config (printf "EMQX_%s" (index . 1)) | toString | regexFind "[0-9]+$" | default (last .) }}
- name: {{ $name }}
  containerPort: {{ . }}
  {{- end }}
{{- end }}
{{- /* A gateway has a port only if the service names it. */}}
{{- range list
  (list "mqttsn" "MQTT__SN__PORT" "UDP" 1884)
  (list "stomp" "STOMP__LISTENER" "TCP" 61613)
  (list "coap" "COAP__BIND__UDP__1" "UDP" 5683)
  (list "coaps" "COAP__BIND__DTLS__1" "UDP" 5684)
  (list "lwm2m" "LWM2M__BIND__UDP__1" "UDP" 5683)
  (list "lwm2ms" "LWM2M__BIND__DTLS__1" "UDP" 5684) }}
  {{- if get $.Values.service (first .) | int }}
- name: {{ first . }}
  containerPort: {{ get $config (printf "EMQX_%s" (index . 1)) | toString | regexFind "[0-9]+$" | default (last .) }}
  protocol: {{ index . 2 }}
  {{- end }}
{{- end }}
{{- end }}

{{- /* Not empty if Kubernetes reaches the HTTP API: the values neither switch it off nor give it a single address. */}}
{{- define "emqx.hasHttpApi" -}}
{{- $config := include "emqx.config" . | fromYaml }}
{{- $is_on := or (not .Values.emqxLoadedPlugins) (regexMatch "emqx_management *(, *true|[.])" .Values.emqxLoadedPlugins) }}
{{- if and $is_on (regexMatch "^(0[.]0[.]0[.]0:)?[0-9]*$" ($config.EMQX_MANAGEMENT__LISTENER__HTTP | default "")) }}yes{{ end }}
{{- end }}
