// Package node sets up and runs one host of a cluster: `capstan init`, `join` and `server`.
//
//	D/capstan.conf   settings and keys; written last, so without it a set-up can start over
//	D/server.json    the server's identity and disks
//	D/*.spare.new    copies of those two, from which a start restores them (mend.go)
//	D/mon.NAME/  D/mds.NAME/  D/osd.N/   the daemons' directories, or links to them
//	D/private/       on an encrypted server: the file to which capstan.conf is a link
//
// The monitors decide a server's name, its OSD ids and whether it runs a monitor (mon/servers.go).
// The server asks with keys that it has saved first, so every step can be repeated.
//
// Start at setup.go, then server.go.
package node
