package site

import (
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// MountKind is a key and the mount options that usually go with it.
type MountKind string

// The kinds of mount.
const (
	Plain    MountKind = "plain"    // an unrestricted key; a crash of the process ends the mount
	Pod      MountKind = "pod"      // a volume, mounted as the CSI driver does
	Squashed MountKind = "squashed" // a key that squashes root, mounted as in the HPC guide
)

// podVolume is the volume that all pod mounts share.
const podVolume = "pods"

// ChosenMountKind returns the kind that $MOUNT names, or else the one that the seed decides.
func ChosenMountKind(t *testing.T, seed uint64) MountKind {
	kinds := []MountKind{Squashed, Plain, Pod}
	chosen := MountKind(os.Getenv("MOUNT"))
	if chosen == "" {
		return kinds[seed%uint64(len(kinds))]
	}
	if !slices.Contains(kinds, chosen) {
		t.Fatalf("MOUNT=%q: want one of %q", chosen, kinds)
	}
	return chosen
}

// Flags are those of `capstan mount`.
func (k MountKind) Flags() string {
	return map[MountKind]string{
		Plain:    "-o allow_other",
		Pod:      "-o allow_other,nosuid,nodev,restart,cache_root_acl",
		Squashed: "-o allow_other,restart",
	}[k]
}

// Root is the directory of the file system that the mounts show. It is empty if they show all of it.
func (k MountKind) Root() string {
	if k == Pod {
		return "/volumes/" + podVolume
	}
	return ""
}

// prepareRoot lets root on the clients write to the top of their mounts.
func (c *Cluster) prepareRoot() {
	switch c.Mounts {
	case Pod:
		c.Admin.Must("capstan volume create " + podVolume + " --size 100GiB --mode 0755")
	case Squashed:
		c.onAdminsMount(fmt.Sprintf("chown %d:%[1]d mnt", wire.Nobody))
	case Plain:
	}
}

// restrictKey replaces the key that a host got when it joined. The workloads take snapshots.
func (c *Cluster) restrictKey(client *Client, kind MountKind) {
	client.kind = kind
	if kind == Plain {
		return
	}
	restriction := "--root-squash"
	if kind == Pod {
		restriction = "--path " + kind.Root()
		client.flags += " --subdir " + kind.Root()
	}
	c.Admin.Must(fmt.Sprintf("capstan auth create %s-%s %s --snapshots --out %s/restricted.conf", kind, client.Name, restriction, client.Dir))
	client.Must("mv restricted.conf $CAPSTAN_CONF")
}
