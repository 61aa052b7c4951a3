// Package gateways tests the files in deploy/gateways with real servers and clients. Its tests run
// only under `make gateway-test`.
//
//	Linux guest ── NFS, SMB ──▶ gw1, gw2: Ganesha, Samba, CTDB ──▶ mounts ──▶ server
//	                                                     test ──▶ plain mount ──▶ server
//
// Start at gateways_test.go.
package gateways
