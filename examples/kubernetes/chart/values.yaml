# The image that examples/containers/Containerfile makes. The pods inherit its memory settings: NODE_OPTIONS,
# MALLOC_TRIM_THRESHOLD_, MALLOC_MMAP_THRESHOLD_ and MALLOC_ARENA_MAX. To change one, name it in `settings` or `settingsFrom`.
image:
  repository: starling
  tag: ""
# 1, 3, 5 or 7. Before you lower it, the last nodes must leave the cluster: `helm get notes` shows the commands.
replicas: 3
region: local
# Where a node gets its zone, so that the copies of a shard and the voters are spread over zones.
# `pod`: from its pod's label, which Kubernetes sets since 1.35. Without the label, the node has no zone.
# `node`: from the Kubernetes API, at any version. The chart then makes a ClusterRole that may read nodes.
zoneFrom: pod
# How long a node may take to open its port before Kubernetes restarts it.
startupSeconds: 1800
# An existing ServiceAccount for the pods, such as one with an IAM role for backups.
serviceAccountName: ""
# The DNS domain of the Kubernetes cluster. Certificates have the names of the services in it.
clusterDomain: cluster.local
storage:
  size: 10Gi
  class: ""
resources:
  requests: { cpu: 500m, memory: 1Gi }
  limits: { memory: 2Gi }
# The name of a Secret whose key `secret` lets nodes into the cluster. Without a name, the chart makes a Secret, which stays when the
# release is deleted.
secretName: ""
# Each gateway that is on gets its usual port in the pods and the services: 9000, 11371, 8500, 8600, 5432 and 6379.
gateways: { s3: false, hkp: false, consul: false, dns: false, postgres: false, redis: false }
# A service RELEASE-public of the type LoadBalancer.
loadBalancer:
  # What it publishes: `client` for the HTTP API, and gateways that are on. Empty: there is no such service.
  publish: []
  # The networks that may connect. Required for whatever answers without a token, such as dns and hkp.
  sourceRanges: []
  annotations: {}
  # How a published redis or consul port keeps each client at one pod. `auto` is `aws` at EKS, and `service` elsewhere.
  # `service`: by sessionAffinity, which the controllers of some clouds refuse.
  # `aws`: by annotations for the AWS Load Balancer Controller, which must be installed.
  # `none`: not at all, unless your annotations do it.
  affinity: auto
# More settings, such as STARLING_BACKUP_TO: s3://backups/birds
# A gateway that is bound here is on, too, at the port that you name: STARLING_S3_BIND: 0.0.0.0:9443
# The gateway dns needs the networks that may send queries: STARLING_DNS_NETWORKS: 10.0.0.0/8
settings: {}
# Secrets or ConfigMaps whose keys become environment variables, such as AWS_ACCESS_KEY_ID.
settingsFrom: []
