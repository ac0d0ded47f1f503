# Values for the official NATS Helm chart: three Dunlin servers with replicated streams, without root.
#
# 1. Build the image and push it where the cluster can pull it. Put its name into "image" below.
#      docker build -f deploy/Dockerfile -t registry.example.com/dunlin:1 . && docker push registry.example.com/dunlin:1
# 2. helm repo add nats https://nats-io.github.io/k8s/helm/charts/
#    helm install dunlin nats/nats --set fullnameOverride=dunlin -f deploy/kubernetes/values.yaml
#
# Clients connect to nats://dunlin:4222. As in the chart, they need no password until you add users in config.merge.
# Do not apply this to a release in which nats-server has streams: docs/operations.md says how to move them.

config:
  cluster: { enabled: true, replicas: 3 }
  jetstream: { enabled: true }

container:
  image:
    repository: registry.example.com/dunlin
    tag: "1"
  merge:
    securityContext:
      allowPrivilegeEscalation: false
      readOnlyRootFilesystem: true
      capabilities: { drop: [ALL] }
    # The chart allows 15 minutes, and reading large streams can take longer.
    startupProbe:
      failureThreshold: 8640
    # Unlike the chart's path, this one fails on a volume with the streams of nats-server. An update then stops at the first pod.
    readinessProbe:
      httpGet: { path: "/healthz?js-enabled-only=true" }

podTemplate:
  # Spreads the servers over the nodes, because two on one node would fail together.
  topologySpreadConstraints:
    kubernetes.io/hostname: { maxSkew: 1, whenUnsatisfiable: DoNotSchedule }
  merge:
    metadata:
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "8222"
        prometheus.io/path: /metrics
    spec:
      # For the whole pod, because the reloader can only signal a server of its own user.
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }

statefulSet:
  merge:
    spec:
      # An update restarts the next server when the last one has been ready for this long: its replicas need the time to catch up.
      minReadySeconds: 60
