# Set either cluster.secret or servers.nodes.

cluster:
  # A Secret whose entry capstan.conf holds an admin key of a cluster outside Kubernetes.
  secret: ""

servers:
  # The nodes that run a server each. With three, any one may fail. Change one name at a time.
  nodes: []
  # Those of them whose pods run without their daemons, for a repair.
  idle: []
  # Holds the monitor and the keys on each of them, and the data unless there are disks.
  dataDir: /var/lib/capstan
  # Empty directories that exist on each of them, one on each disk. Use one below the mount point,
  # such as /mnt/disk1/osd, so that no OSD starts there while the disk is not mounted. A blank device,
  # such as /dev/disk/by-id/..., makes the server's pod privileged.
  disks: []
  # Takes the place of that list on some nodes, such as {node4: [/mnt/nvme1/osd]}.
  nodeDisks: {}
  # A label of the nodes, such as topology.kubernetes.io/zone. Replicas are then kept in different zones,
  # once there are enough.
  zoneLabel: ""
  # The most that an OSD may store, such as 500GiB. The default is nine tenths of its file system.
  # On kubelet's own disk it is half of the space that is left until kubelet evicts pods.
  osdSize: ""
  # A Secret whose entry "secret" encrypts the servers' disks; `capstan encryption new-secret` prints
  # one. dataDir and disks must be on ext4 with the feature "encrypt", or on LUKS. Keep a copy outside
  # Kubernetes: without it all data is lost.
  encryptionSecret: ""
  # Keeps the servers on this tag, 0.6.0 or later, when image.tag changes.
  imageTag: ""
  # With OnDelete, a change restarts no server until you delete its pod.
  updateStrategy: RollingUpdate
  # How long a restarted server must have caught up before an update or a drain stops the next one.
  minReadySeconds: 20
  metrics:
    # Serves each server's metrics on this port of its node, such as 9283, without authentication.
    port: 0
    # These add a PodMonitor and the alert rules for the Prometheus operator, with these labels.
    podMonitor: false
    rules: false
    labels: {}
  priorityClassName: system-node-critical
  tolerations: []
  # The metadata cache may grow to a quarter of the requested memory.
  resources:
    requests: {cpu: 250m, memory: 2Gi}

# The image of `make image` or the Dockerfile. It holds capstan, its S3 gateway and the CSI sidecars.
image:
  repository: localhost/capstan
  tag: "" # the chart's appVersion
  pullPolicy: IfNotPresent
  pullSecrets: [] # such as {name: my-registry}

# Each release in one Kubernetes cluster needs its own driverName and storageClass.name.
driverName: csi.capstan-fs.github.io
logLevel: info

# Adds a ResourceQuota for the system priority classes that the pods use. Without such a quota, GKE
# creates those pods only in kube-system.
priorityQuota: true

# The SELinux type of the server and node pods, which use directories of their nodes. Nodes without
# SELinux ignore it. Bottlerocket calls this type super_t.
seLinuxType: spc_t

# A Secret whose entry "secret" has 32 or more random characters. It encrypts keys on their way to
# the nodes. By default the controller makes one, and keeps it in the file system.
sealSecret: ""

storageClass:
  create: true
  name: capstan
  default: false
  reclaimPolicy: Delete
  # maxFiles, maxBytesPerSecond, maxOpsPerSecond, pool, stripeUnit, stripeCount, objectSize, mode, uid
  # and gid; all as strings.
  parameters: {}
  mountOptions: []

snapshots:
  # Runs the snapshotter, and adds a VolumeSnapshotClass with the name and policy of the StorageClass.
  # With auto it does so if Kubernetes has the VolumeSnapshot CRDs.
  enabled: auto
  # Likewise for VolumeGroupSnapshots, whose CRDs must have version v1.
  groups: auto

controller:
  replicas: 1
  priorityClassName: system-cluster-critical
  nodeSelector: {kubernetes.io/os: linux}
  tolerations: []
  resources: # of each container
    requests: {cpu: 10m, memory: 32Mi}

node:
  kubeletDir: /var/lib/kubelet
  # Holds the mounts' program, keys and logs. It must not be mounted noexec.
  stateDir: /var/lib/capstan-csi
  # A directory on each node's local disk, in which all its volumes cache the file data that they read.
  cacheDir: ""
  cacheSize: "" # such as 500Gi; by default most of the disk's free space
  priorityClassName: system-node-critical
  nodeSelector: {kubernetes.io/os: linux}
  tolerations:
    - operator: Exists
  resources: # of each container; mounts run outside the pod
    requests: {cpu: 10m, memory: 32Mi}

s3:
  replicas: 0 # of the S3 gateway
  # A Secret whose entry capstan.conf holds a client key. Gateways face users, so they get no admin key.
  secret: ""
  # A Secret of type kubernetes.io/tls. Without one, the gateways serve plain HTTP.
  tlsSecret: ""
  region: us-east-1
  serviceType: ClusterIP
  podMonitor: false # with servers.metrics.labels
  nodeSelector: {kubernetes.io/os: linux}
  tolerations: []
  resources:
    requests: {cpu: 250m, memory: 512Mi}
