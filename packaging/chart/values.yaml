# Number of nodes. Scaling down drains the removed nodes for up to terminationGracePeriodSeconds.
# Scaling to 0 stops all nodes and keeps their data.
replicas: 3

image:
  repository: millrace
  tag: "" # default: the chart's appVersion
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Flags of `millrace serve`. `partitions` and `replicas` (of each partition) apply only when the cluster is created.
serve:
  partitions: 8
  # zone: a
  # console-host: [db.example.com] # the names under which browsers reach the console; a list repeats its flag
  # memory: 8GiB # default: a quarter of resources.limits.memory

certs:
  # Secret with ca.crt, node.crt, node.key and gossip.key, as created by `millrace certs`:
  #   millrace certs certs --host '*.millrace-peers.NAMESPACE.svc.cluster.local' --host millrace.NAMESPACE.svc.cluster.local
  #   kubectl create secret generic millrace-certs --from-file=certs/ca.crt --from-file=certs/node.crt --from-file=certs/node.key --from-file=certs/gossip.key
  secret: ""
  # TLS mode: require, or prefer while a running cluster migrates to TLS.
  mode: require

# Must be true to run without certificates. If the cluster has neither certificates nor roles, any client
# that can reach its ports has full access.
insecure: false

# Secret with the password of the role admin. It is used only when the cluster is created.
adminPassword:
  secret: ""
  key: password

# Secret with the master key for encryption at rest.
encryptionKey:
  secret: ""
  key: key

# Further environment variables, volumes and mounts of the nodes, in the format of Kubernetes.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

storage:
  size: 20Gi
  class: "" # empty: the default storage class

resources:
  requests:
    cpu: "1"
    memory: 2Gi
  limits:
    memory: 4Gi

# DNS domain of the Kubernetes cluster.
clusterDomain: cluster.local

# Maximum time to drain a node when the StatefulSet scales down. A restart takes only seconds.
terminationGracePeriodSeconds: 3600

service:
  type: ClusterIP
  annotations: {}

podAnnotations: {}
nodeSelector: {}
tolerations: []
# By default, pods are scheduled on different machines where possible.
affinity: {}
