image:
  repository: rlstore # build it from the Dockerfile, and push it to your registry
  tag: ""             # default: the chart's appVersion. Quote a tag such as "1.10", or YAML makes it 1.1
  pullSecrets: []

# Three nodes can survive losing one; five can survive losing two, unless replicationFactor is 3. New pods join by
# themselves. Before you lower this, run 'rlstore node drain' and then 'rlstore cluster remove' for each pod that goes.
replicas: 3
shards: 3 # only for a new cluster; later, run 'rlstore cluster split'

# How many nodes hold each shard: all, 3 or 5. With a number, more replicas carry more takes. If it is empty, the chart
# leaves the cluster's setting alone, which is all at first.
replicationFactor: ""

# How long a member may be silent before the cluster repairs it, such as 5m, or off. If it is empty, the chart leaves
# the cluster's setting alone, which is 5m in a new cluster and off in an upgraded one. There, set it only after finalize-upgrade.
autoRepair: ""

backup:
  to: ""       # s3://BUCKET/PREFIX; empty means no backups. A directory must be below /data, and is lost with its volume
  interval: "" # default: 1h; "off", in quotes, writes nothing
  keep: ""     # how long; default: 7d; "off" deletes nothing
  # A secret with variables such as AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL. Pods read it
  # when they start.
  existingSecret: ""

# An existing service account for the nodes, such as one with a web identity for backups.
serviceAccountName: ""

# The field of a pod that has its zone. Kubernetes 1.35 and later copy this label from the pod's machine.
zoneField: metadata.labels['topology.kubernetes.io/zone']

# With a value such as 100ms, takes don't wait for the disk. If most machines lose power at once, the
# takes of that interval are lost.
fsyncInterval: 0

# An upgrade is refused while it could stop the cluster. Its error says what to set here to upgrade anyway, once.
forceRevision: 0

# helm upgrade and helm rollback refuse to delete pods that are still in the cluster. This adds an admission policy that also
# covers kubectl scale, Argo CD, and rollbacks to a chart up to 0.4.0. It needs Kubernetes 1.30, and the right to create
# ValidatingAdmissionPolicies.
shrinkPolicy: false

# A secret with the key "token": a random admin token of at least 32 characters.
rootTokenSecret: rlstore-root

# A secret with the key "secret", which signs webhooks: whsec_ followed by base64. Pods read it when they start.
webhookSecret: ""

# Set one of these.
tls:
  certManager: false # cert-manager creates a CA for this cluster, unless you set issuerRef
  issuerRef: {}      # such as {kind: ClusterIssuer, name: internal}; it must provide ca.crt
  secret: ""         # your own secret with ca.crt, tls.crt and tls.key
  # The nodes' certificate needs the DNS name node.CLUSTERNAME. Default: STATEFULSET-NAMESPACE. Set it only for a new cluster.
  clusterName: ""

# No certificates and no tokens. Use this only for experiments.
insecure: false

storage:
  size: 10Gi # to change it later, see "Enlarge the volumes" in docs/kubernetes.md
  directory: /data/node # change it only after rlstore recover
  className: "" # choose SSDs, because every take waits for a write

# There is no CPU limit, because throttling delays takes and causes elections.
resources:
  requests: {cpu: "1", memory: 4Gi}
  limits: {memory: 4Gi}

antiAffinity: true # no two pods share a machine
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {} # also for the job that applies the settings
clusterDomain: cluster.local

redis: false # also serve Redis clients, on port 6379
env: [] # more RLSTORE_* or OTEL_* variables

service:
  # Without a majority, no pod is ready. Set this if callers should still reach the pods, so that
  # the pods can apply on_unavailable: open or local.
  publishNotReadyAddresses: false

networkPolicy:
  enabled: true
  clients: [] # who may reach the API, including Prometheus, as NetworkPolicy peers; empty means everyone

serviceMonitor:
  enabled: false
  labels: {}
  tokenSecret: rlstore-metrics # a secret with the key "token": a token with the metrics role
  edgeTokenKey: token # the key in edge.callerTokenSecret that Prometheus sends. It must have a single token
  edgeServerName: "" # a name in the edges' certificate. Default: that of their Service, such as rlstore-edge.limits.svc

# Processes without state that answer busy keys from leases. They share image, insecure, nodeSelector, tolerations,
# priorityClassName, podAnnotations and networkPolicy with the nodes.
edge:
  enabled: false
  endpoints: []        # the URLs of a cluster elsewhere. If you set them, this release has no nodes
  onlyEndpoints: false # connect to no other address, for a cluster behind a gateway
  failOpen: []         # policies to allow if an edge starts in an outage; it is then ready without the cluster
  replicas: 2
  redis: false # also serve Redis clients, on port 6379
  env: []
  resources:
    requests: {cpu: 500m, memory: 256Mi}
    limits: {memory: 1Gi}

  # The names of secrets.
  tokenSecret: rlstore-edge                # "token": an access token with the role take
  callerTokenSecret: rlstore-edge-callers  # "token": what callers may send; 20 or more random characters per line
  tlsSecret: rlstore-edge-tls              # tls.crt and tls.key for the edges' Service; never those of a node
  caSecret: "" # ca.crt of the cluster. Default: the CA of this release's nodes, or with endpoints, the system's CAs
