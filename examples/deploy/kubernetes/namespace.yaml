apiVersion: v1
kind: Namespace
metadata:
  name: shop
  labels: { pod-security.kubernetes.io/enforce: restricted }
---
# muon reads from the API server which pods are behind each Service. It changes nothing there.
apiVersion: v1
kind: ServiceAccount
metadata: { name: muon }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: { name: muon }
rules:
  - { apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: muon }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: muon }
subjects: [{ kind: ServiceAccount, name: muon }]
---
# The services and the database have no TLS, so other namespaces may reach only the gateway.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: { name: only-the-gateway }
spec:
  podSelector: { matchExpressions: [{ key: app, operator: NotIn, values: [gateway] }] }
  ingress: [{ from: [{ podSelector: {} }] }]
