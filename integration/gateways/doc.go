// Package gateways tests the files in deploy/gateways with real servers and clients. Its tests run
// only under `make gateway-test`.
//
//	Linux guest ── NFS, SMB ──▶ gw1, gw2: Ganesha, Samba, CTDB ──▶ mounts ──▶ server
//	                                                     test ──▶ plain mount ──▶ server
//
// Start at gateways_test.go.
//
// `make gateway-test` runs Ganesha, Samba and CTDB on two hosts with the files of
// `deploy/gateways`, unchanged. Each host has its own network, mount and PID namespaces, and the
// test starts the daemons itself. The clients are libnfs, smbclient, and the NFS and SMB clients of
// Linux 6.1 in QEMU.
//
// `make gateway-test-short` omits the loss of a CTDB node, and `RUN=locks/nfs` selects subtests.
// Both targets need root and `/dev/net/tun`, and install Debian's packages without starting them.
// On a host with systemd, those packages do start at the next boot.
package gateways
