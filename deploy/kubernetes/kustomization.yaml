# kubectl apply -k deploy/kubernetes
# kubectl delete -k deploy/kubernetes --ignore-not-found     (Kubernetes itself deletes the cookie with its service account)
#
# emqx.yaml is made from the Helm chart: helm template emqx deploy/helm/emqx >deploy/kubernetes/emqx.yaml
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [emqx.yaml]
images:
  - name: flockmq
    # newName: REGISTRY/flockmq
