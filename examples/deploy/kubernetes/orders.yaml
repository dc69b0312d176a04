apiVersion: v1
kind: Service
metadata:
  # The name of the muon service, and the namespace in muon.json.
  name: orders
  labels: { muon.namespace: shop }
spec:
  clusterIP: None
  selector: { app: orders }
  ports: [{ name: muon, port: 8080 }]
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: orders }
spec:
  replicas: 3
  strategy: { rollingUpdate: { maxUnavailable: 0 } }
  selector: { matchLabels: { app: orders } }
  template:
    metadata: { labels: { app: orders } }
    spec:
      serviceAccountName: muon
      # Otherwise each Service becomes variables such as CATALOG_PORT=tcp://…, which a program may take for its settings.
      enableServiceLinks: false
      # The time of preStop, and twice the time that muon gives running calls at a stop.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: orders
          image: app
          args: [orders.ts]
          env:
            - { name: MUON_REGISTRY, value: "kubernetes:?mode=services" }
            - { name: MUON_KV, valueFrom: { secretKeyRef: { name: database, key: url } } }
            - { name: MUON_BROKER, valueFrom: { secretKeyRef: { name: database, key: url } } }
            - { name: MUON_SERVER_ADDRESS, value: "0.0.0.0:8080" }
            - { name: MUON_INSECURE, value: "true" }
          ports: [{ containerPort: 8080 }]
          # The other probes begin when this one has passed. It allows five minutes.
          startupProbe: { httpGet: { path: /healthz, port: 8080 }, periodSeconds: 2, failureThreshold: 150 }
          livenessProbe: { httpGet: { path: /healthz, port: 8080 }, timeoutSeconds: 5 }
          readinessProbe: { httpGet: { path: /readyz, port: 8080 }, periodSeconds: 2, timeoutSeconds: 5 }
          # Proxies still send requests for a moment after the deletion of a pod has begun.
          lifecycle: { preStop: { sleep: { seconds: 5 } } }
          resources: { requests: { cpu: 100m, memory: 256Mi } }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: tmp, mountPath: /tmp }
            - { name: operator, mountPath: /state/muon, readOnly: true }
      volumes:
        - { name: tmp, emptyDir: {} }
        # The key with which the muon command in one pod reads the logs and traces of all pods.
        - { name: operator, secret: { secretName: operator, defaultMode: 0440 } }
