// Package csi is Capstan's driver for the Container Storage Interface.
//
//	sidecars ──▶ controller ──▶ volume.Manager, attach.Registry
//	                 │ a key for one volume on one node, sealed, in the publish context
//	                 ▼
//	kubelet ───▶   node ──▶ capstan mount, on the host ──▶ staging path ── bind ──▶ pods
//
// The driver serves no file system itself and keeps nothing in memory that a restart would lose.
// Each call records its intent before it acts, so that repeating it completes it. Detaching a
// volume revokes the node's key, which fences the node whether it has unmounted or not.
//
// Start at server.go, then controller.go and node.go.
package csi
