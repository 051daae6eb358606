# See docs/guides/KUBERNETES.md.

image:
  repository: localhost/keelfs
  tag: ""  # default: the chart's appVersion
  pullPolicy: IfNotPresent
  pullSecrets: []  # such as [{name: my-registry}]

clusterDomain: cluster.local

members:
  enabled: true
  # After a change, also change the cluster with 'keelfs machine replace' or
  # 'keelfs machine remove'.
  replicas: 3
  # Create an empty cluster at installation. Set it to false to restore a backup
  # instead, or if a tool applies the output of 'helm template' repeatedly.
  create: true
  # The name of a Secret whose key "secret" has at least 24 random characters.
  # Default: the chart generates one, which 'helm template' changes each time.
  existingSecret: ""
  storage:
    size: 10Gi  # for the data, and up to 4 GiB of backups
    className: ""  # default: the cluster's default class
  # With an image, a sidecar runs the command for each new backup, whose path is
  # in $BACKUP. The image needs sh. The Secret's keys become variables.
  backupCopy:
    image: ""
    command: ""  # such as: rclone copy "$BACKUP" "vault:"
    secret: ""
    resources: {}
  # required: one member on a node. preferred: members may share a node.
  antiAffinity: required
  # Settings of 'keelfs server', such as {ETCD_QUOTA_BACKEND_BYTES: "4294967296"}.
  env: {}
  # A member admits one client connection for each 128 KiB of a memory limit, so 10,000 need 2Gi.
  resources:
    requests: {cpu: 100m, memory: 256Mi}
  # On OpenShift, set the three IDs to null.
  podSecurityContext:
    runAsNonRoot: true
    runAsUser: 65534
    runAsGroup: 65534
    fsGroup: 65534
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: {type: RuntimeDefault}
  nodeSelector: {}
  tolerations: []

driver:
  enabled: true
  # Pods give this name in their volumes. A second keelfs cluster needs another.
  name: csi.keelfs
  # The cluster's client URLs, as a list. Default: this release's members.
  endpoints: []
  kubeletDir: /var/lib/kubelet
  # How long a mount may take to restart. It must load its keys in half of this.
  timeout: 1m
  # How long calls on a volume wait while no driver runs. This is longer than the
  # five minutes for which the kubelet may delay the restart of a container.
  keeperTimeout: 6m
  # For all volumes of a node together. Their open files share half of a memory
  # limit; the other half must hold their copies of the keys.
  resources:
    requests: {cpu: 10m, memory: 64Mi}
  priorityClassName: system-node-critical
  podAnnotations: {}
  nodeSelector: {kubernetes.io/os: linux}
  tolerations: [{operator: Exists}]
