# Point your Ingress or load balancer, which terminates TLS, at this Service.
apiVersion: v1
kind: Service
metadata: { name: gateway }
spec:
  selector: { app: gateway }
  ports: [{ name: http, port: 80, targetPort: 8080 }]
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: gateway }
spec:
  replicas: 3
  strategy: { rollingUpdate: { maxUnavailable: 0 } }
  selector: { matchLabels: { app: gateway } }
  template:
    metadata: { labels: { app: gateway } }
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
        - name: gateway
          image: app
          args: [gateway.ts]
          env:
            - { name: MUON_REGISTRY, value: "kubernetes:?mode=services" }
            - { name: MUON_API_ADDRESS, value: "0.0.0.0:8080" }
            - { name: MUON_API_HOST, value: shop.example }
            - { name: MUON_API_EXPECT, value: "catalog,orders" }
            - { name: MUON_API_TRUSTED_PROXIES, value: "1" }
            # The guards of the methods decide who may call.
            - { name: MUON_API_AUTH, value: none }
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
      volumes:
        - { name: tmp, emptyDir: {} }
