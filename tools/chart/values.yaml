# docs/operate/containers.md#kubernetes shows how to install this chart.

# 3 or 5. Three nodes survive the loss of one.
nodes: 3

image:
  repository: heliograph
  # Empty means the chart's version.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

keys:
  # A secret with node-1.pem, node-2.pem and so on, from `helio keys init`. With S3 also s3.secret.
  nodeSecret: heliograph-nodes
  # A secret with admin.pem. Only the job that applies `definitions` reads it.
  adminSecret: heliograph-admin

# Inboxes, routes and settings, as `helio definitions export` writes them. They are applied after each install and upgrade.
# If the job fails, `kubectl logs job/RELEASE-definitions` says why. It refuses a change that would delete images: apply that
# yourself with `helio definitions apply`, and upgrade again.
definitions: ""

# Each node's volumes. These values cannot change after the install: enlarge the claims instead.
storage:
  size: 100Gi
  # Empty means the default class.
  className: ""
  # Further volumes for images, of the same size and class.
  # If one volume is lost, delete all claims of that pod: data-RELEASE-N, drive-1-RELEASE-N and so on.
  extraDrives: 0

# A new node runs one core for every two CPUs that it requests, and keeps that number. Its budgets follow the memory limit.
resources:
  requests:
    cpu: 2
    memory: 4Gi
  limits:
    memory: 4Gi

# Further flags of `helio node`, such as --image-bytes-max=256M.
flags: []

# The S3 API on port 9000. It needs s3.secret among the nodes' keys.
s3:
  enabled: false

service:
  type: ClusterIP
  annotations: {}
  # Only with S3, whose consumers must delete at the node that they have downloaded from. ClientIP keeps each at one node.
  # Set None if your cloud makes no load balancer with it, as on AWS. Then turn on the balancer's own stickiness by source
  # address in `annotations`, with the pods as its targets, or let consumers send If-Match with each delete.
  sessionAffinity: ClientIP

# `required` puts each node on a machine of its own. Use `preferred` only for a trial: nodes on one machine fail together.
# To change it after an install on too few machines, uninstall first: an upgrade leaves the pods Pending.
spread: required
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}

# How long a pod that is deleted or updated waits until the cluster can spare its node.
# The node stops anyway if it reaches no majority, or no other node, for 15 seconds. If a pod never ends, uninstall and install
# again. A pod that is not ready can always be evicted, and a frozen one is restarted after about three minutes.
stopWaitSeconds: 86400

seccomp:
  # The profile's path below the kubelet's seccomp directory. The usual profiles forbid io_uring.
  profile: heliograph.json
  # A DaemonSet that puts the profile onto every machine. Its namespace must allow hostPath volumes.
  installer:
    enabled: false
    namespace: kube-system
    image: busybox:1.37
    folder: /var/lib/kubelet/seccomp

# A PodMonitor for the Prometheus Operator.
metrics:
  enabled: false
  # A secret with `token` and `ca.pem`, from a client's key.
  secret: heliograph-metrics
  # So many inboxes get metrics of their own. Any key can then read their names.
  inboxes: 100
  labels: {}

clusterDomain: cluster.local
