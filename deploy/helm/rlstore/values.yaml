image:
  repository: rlstore # build it from the Dockerfile and push it to your registry
  tag: ""             # default: the chart's appVersion. Quote a tag such as "1.10", or YAML parses it as 1.1
  pullSecrets: []

# Three nodes can survive losing one; five can survive losing two, unless replicationFactor is 3. New pods join
# automatically. Before scaling down, run 'rlstore node drain' and then 'rlstore cluster remove' for each surplus pod.
replicas: 3

# The number of shards in a new cluster; 1 if empty. An existing cluster keeps its shards until 'rlstore cluster split'.
shards: ""

# The number of replicas per shard: all, 3 or 5. With 3 or 5, adding pods increases throughput. If empty, the chart
# doesn't change the cluster's setting, which defaults to all.
replicationFactor: ""

# How long a member can be unresponsive before the cluster repairs it, such as 5m, or off. If empty, the chart doesn't
# change the cluster's setting, which defaults to 5m, or to off if the cluster was created before 0.6.0.
autoRepair: ""

backup:
  to: ""       # s3://BUCKET/PREFIX; empty means no backups. A directory must be below /data, and is lost with its volume
  interval: "" # default: 1h; "off" (in quotes) disables scheduled backups
  keep: ""     # retention period; default: 7d; "off" keeps all backups
  # A secret with variables such as AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL. Pods read it
  # when they start.
  existingSecret: ""

# An existing service account for the nodes, such as one with a web identity for backups.
serviceAccountName: ""

# The pod field that contains its zone. Kubernetes 1.35 and later copy this label from the pod's host.
zoneField: metadata.labels['topology.kubernetes.io/zone']

# With a value such as 100ms, takes don't wait for the disk. If a majority of machines lose power
# simultaneously, up to one interval of takes is lost.
fsyncInterval: 0

# The chart rejects upgrades that could stop the cluster. To force one, set this to the value given in the error.
forceRevision: 0

# helm upgrade and helm rollback refuse to delete pods that are still in the cluster. This adds an admission policy that also
# covers kubectl scale and Argo CD. It requires Kubernetes 1.30 and permission to create ValidatingAdmissionPolicies.
shrinkPolicy: false

# A secret with the key "token": a random admin token of at least 20 characters.
rootTokenSecret: rlstore-root

# A secret with the key "secret", which signs webhooks: whsec_ followed by base64. Pods read it when they start.
webhookSecret: ""

# Set either certManager or secret.
tls:
  certManager: false # cert-manager creates a CA for this cluster, unless you set issuerRef
  issuerRef: {}      # such as {kind: ClusterIssuer, name: internal}; it must provide ca.crt
  secret: ""         # your own secret with ca.crt, tls.crt and tls.key
  # The nodes' certificate needs the DNS name node.CLUSTERNAME. Default: STATEFULSET-NAMESPACE. Set it only for a new cluster.
  clusterName: ""

# Disables certificates and access tokens. Use this only for experiments.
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
podAnnotations: {} # also added to the job that applies the settings
clusterDomain: cluster.local

redis: false # also serve Redis clients, on port 6379
env: [] # additional RLSTORE_* or OTEL_* variables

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
  edgeTokenKey: token # the key in edge.callerTokenSecret that Prometheus sends. It must contain exactly one token
  edgeServerName: "" # a name in the edges' certificate. Default: their Service name, such as rlstore-edge.limits.svc

# Stateless processes that serve hot keys from leases. They share image, insecure, nodeSelector, tolerations,
# priorityClassName, podAnnotations and networkPolicy with the nodes.
edge:
  enabled: false
  endpoints: []        # the URLs of an external cluster. If set, this release has no nodes
  onlyEndpoints: false # connect only to these endpoints, for a cluster behind a gateway
  failOpen: []         # policies to allow if an edge starts during an outage; edges then become ready without the cluster
  replicas: 2
  redis: false # also serve Redis clients, on port 6379
  env: []
  resources:
    requests: {cpu: 500m, memory: 256Mi}
    limits: {memory: 1Gi}

  # The names of secrets.
  tokenSecret: rlstore-edge                # "token": an access token with the take role
  callerTokenSecret: rlstore-edge-callers  # "token": the callers' tokens, one per line, 20 or more random characters each
  tlsSecret: rlstore-edge-tls              # tls.crt and tls.key for the edges' Service; never use a node's certificate
  caSecret: "" # ca.crt of the cluster. Default: the CA of this release's nodes, or with endpoints, the system's CAs
