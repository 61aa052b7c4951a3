// Package kube tests the Helm chart and the CSI driver in a real Kubernetes of three nodes. Its tests
// run only under `make kube-test`, which starts that Kubernetes.
//
// It starts a control plane and the nodes with kubelet and containerd, and installs the chart with
// three servers and with a cluster outside. Halfway it encrypts the servers, which also replaces
// the CA. Further clusters upgrade from released charts, and change the nodes in safe and in unsafe
// ways. As on GKE, the API server admits the system priority classes only where a quota covers them.
//
// It needs root, PostgreSQL, apt-get and micromamba, and unpacks its programs in the cache. The
// first run also compiles the sidecars, which takes about nine CPU minutes. Everything runs in
// namespaces of its own, with no route out and with the machine's kernel settings read-only.
// `.ci/kube-test bash` opens a shell there, with the chart in `./chart`.
//
// TestCSISanity, in package integration, runs csi-sanity against a real cluster without Kubernetes.
package kube
