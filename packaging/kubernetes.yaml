# Three nodes, in any namespace. Change `image` to where you have pushed it.
#   kubectl create secret generic coracle --from-literal=secret="$(openssl rand -hex 32)"
#   kubectl apply -f kubernetes.yaml
# After a change to this file, apply it again and run kubernetes-update.sh.
apiVersion: v1
kind: Service
metadata:
  name: coracle-nodes
spec:
  clusterIP: None
  # Nodes must find each other in order to become ready.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: coracle}
  ports:
    - {name: quic, port: 7400, protocol: UDP}
    - {name: https, port: 7401}
    - {name: bootstrap, port: 7402}
---
apiVersion: v1
kind: Service
metadata:
  name: coracle
spec:
  selector: {app.kubernetes.io/name: coracle}
  # The parts of an upload must all reach one node.
  sessionAffinity: ClientIP
  ports:
    - {name: https, port: 7401}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: coracle
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: coracle}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: coracle
spec:
  serviceName: coracle-nodes
  replicas: 3
  # Start the pods together, because no node becomes ready alone.
  podManagementPolicy: Parallel
  # The controller's own rolling update ignores the disruption budget, and would stop a node while another is down.
  updateStrategy:
    type: OnDelete
  minReadySeconds: 10
  selector:
    matchLabels: {app.kubernetes.io/name: coracle}
  template:
    metadata:
      labels: {app.kubernetes.io/name: coracle}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        # Otherwise Kubernetes would make the private keys group-readable on every start.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app.kubernetes.io/name: coracle}
      containers:
        - name: coracle
          image: localhost/coracle:0.5.0
          args: [start, /var/lib/coracle, --log-format, json]
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: DOMAIN
              value: coracle-nodes.$(NAMESPACE).svc
            - name: CORACLE_ANNOUNCE
              value: $(POD).$(DOMAIN)
            - name: CORACLE_PEERS
              value: coracle-0.$(DOMAIN),coracle-1.$(DOMAIN),coracle-2.$(DOMAIN)
            - name: CORACLE_SECRET
              valueFrom: {secretKeyRef: {name: coracle, key: secret}}
            - name: CORACLE_SETTINGS
              value: |
                tls.names = ["coracle", "coracle.$(NAMESPACE)", "coracle.$(NAMESPACE).svc", "coracle.$(NAMESPACE).svc.cluster.local"]
          ports:
            - {name: quic, containerPort: 7400, protocol: UDP}
            - {name: https, containerPort: 7401}
            - {name: bootstrap, containerPort: 7402}
          # Startup can be slow: a new node waits for its peers, and crash recovery reads the whole log.
          startupProbe:
            httpGet: {path: /livez, port: 7401, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 900
          livenessProbe:
            httpGet: {path: /livez, port: 7401, scheme: HTTPS}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: 7401, scheme: HTTPS}
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            requests: {cpu: 500m, memory: 2Gi}
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/coracle}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: tmp, emptyDir: {}}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
