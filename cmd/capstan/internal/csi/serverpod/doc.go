// Package serverpod runs `capstan server` in a pod, without an operator. Each node has a StatefulSet of its
// own, so a pod stays with its data, and a change of one node restarts no other.
//
// The disks are the truth. A Secret holds a copy of the admin configuration, and is where the servers tell
// each other what they hold (board.go). A server that is set up starts without Kubernetes.
//
//	setup.go    create the cluster, join it, or take the place of the node's former server
//	adminkey.go keep the configuration in the Secret valid
//	ready.go    be ready only while a drain would do no harm
//	rollout.go  replace outdated pods, by evictions that obey the disruption budget
//	change.go   what a revision of the chart would do to the servers
//	upgrade.go  the chart's hooks, which check such a change and delete the servers that leave
//
// What failures do to these automatic actions:
//
//   - The Secret is lost. Any server with a quorum fills it again. The first node creates a cluster only when
//     every listed node has reported that it is blank, and says first that it is no longer blank itself.
//   - A node returns blank. It takes the record of its former server only while none of that one's daemons
//     runs, and revokes its key. Its monitor and OSDs then begin as those with replaced disks do. If the old
//     directory appears again, its key is refused.
//   - A pod dies during a rollout, or the API is away. Nothing is remembered: each pod compares itself with its
//     StatefulSet again, and the budget admits one eviction at a time.
//   - Helm fails after the hook has deleted a server. The cluster could spare that server, whose disks stay. The
//     next hook compares its revision with the pods again, and a revision that lists the node brings it back.
//   - A report has a wrong address. It only adds one to try, and TLS decides who answers there.
package serverpod
