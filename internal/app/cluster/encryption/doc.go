// Package encryption keeps the keys with which the kernel encrypts a server's disks.
//
// A place is a directory with a key file, and an inner directory that fscrypt protects:
//
//	osd.3/sealed-keys.json   random keys, sealed with the site's secret   D/sealed-keys.json
//	osd.3/store/             all that the OSD or monitor stores           D/private/capstan.conf
//	osd.3/device.json        which LUKS2 volume is its raw disk           D/capstan.conf, a link to it
//
// Each daemon opens its own place, so a disk can move to another server. The place of a host, on the
// right, holds the configuration with its private keys. Its key file also remembers the source of the
// secret.
//
// What holds:
//   - The key file is durable before anything is encrypted with it, and it is never made for a
//     directory that is encrypted already. So a wrong or missing secret changes nothing.
//   - A secret seals only if two readings of its source agree, and it is no stray text (sealing.go).
//   - A rotation replaces the key file atomically, and rewrites no data.
//   - The key file has a spare, which is overwritten whenever the key file is (mend.go).
//   - Nothing is encrypted in place. A monitor's store is copied. That of an OSD is erased, and the
//     cluster refills it.
//
// Start at place.go, then store.go and agent.go.
package encryption
