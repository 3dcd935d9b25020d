{{- with include "emqx.loginKeySecret" . }}
# Kubernetes fills this secret once, so no upgrade changes the key. The account has no rights.
apiVersion: v1
kind: Secret
metadata:
  name: {{ . }}
  labels: {{- include "emqx.labels" $ | nindent 4 }}
  annotations:
    kubernetes.io/service-account.name: {{ . }}
type: kubernetes.io/service-account-token
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ . }}
  labels: {{- include "emqx.labels" $ | nindent 4 }}
automountServiceAccountToken: false
{{- end }}
