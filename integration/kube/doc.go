// Package kube tests the Helm chart and the CSI driver in a real Kubernetes of two nodes. Its tests
// run only under `make kube-test`, which starts that Kubernetes.
package kube
