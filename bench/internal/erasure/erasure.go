// Package erasure compares an erasure-coded pool with replicas on the same OSDs.
package erasure

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

const (
	mib        = 1 << 20
	blockBytes = 4096
)

type bench struct {
	c      rig.Cluster
	bytes  int
	writes int
}

// Run writes one file, and measures it as replicas, as 4+2, and as 4+2 with an OSD down.
func Run() {
	size := rig.Count("mib", 256, "size of the file in MiB")
	writes := rig.Count("writes", 200, "synced 4 KiB writes in each state")
	w := rig.Setup()
	b := &bench{w.Up("--osds", "6", "--osd-size", fmt.Sprint(*size+256, "MiB"), "--balance-every", "0"), *size * mib, *writes}
	time.Sleep(5 * time.Second) // while the PGs move to the OSDs that booted last, leaving copies behind
	f := rig.Get(os.Create(b.c.Mount() + "/file"))
	rig.Get(io.CopyN(f, rand.Reader, int64(b.bytes)))
	rig.Must(errors.Join(f.Sync(), f.Close()))
	b.measure("3 replicas", 0)

	b.c.Run("config", "set", "ec_after", "1ms")
	began := time.Now()
	b.c.Run("pool", "set", "data", "ec", "4+2")
	rig.Await(time.Hour, b.encoded)
	fmt.Printf("encoding: %.0f MiB/s\n", float64(*size)/time.Since(began).Seconds())
	b.c.Run("config", "set", "ec_after", "1h")
	b.measure("4+2", 1)

	b.c.Dev("kill", "osd.0")
	rig.Await(time.Hour, b.dropped)
	b.measure("4+2, an OSD down", 2)
}

type status struct {
	PGs    struct{ Total, Clean, Stuck int }
	OSDs   []struct{ Used int }
	Coding []struct{ Bytes int }
}

func (b *bench) status() (s status) {
	rig.Must(json.Unmarshal([]byte(b.c.Run("status", "--json")), &s))
	return s
}

func (b *bench) encoded() error {
	if s := b.status(); len(s.Coding) == 0 || s.Coding[0].Bytes < b.bytes {
		return fmt.Errorf("not all is encoded: %+v", s.Coding)
	}
	return nil
}

// dropped waits until the PGs go on without the killed OSD.
func (b *bench) dropped() error {
	if s := b.status(); s.PGs.Clean == s.PGs.Total || s.PGs.Stuck > 0 {
		return fmt.Errorf("the PGs are %+v", s.PGs)
	}
	return nil
}

// measure uses a new mount, which has nothing cached. Each round overwrites other blocks.
func (b *bench) measure(state string, round int) {
	f := rig.Get(os.OpenFile(b.c.Mount()+"/file", os.O_RDWR, 0))
	began := time.Now()
	for buf, off := make([]byte, mib), 0; off < b.bytes; off += mib {
		rig.Get(io.ReadFull(f, buf))
	}
	readRate := float64(b.bytes/mib) / time.Since(began).Seconds()
	used := 0
	for _, o := range b.status().OSDs {
		used += o.Used
	}
	var took []time.Duration
	for block, i := make([]byte, blockBytes), 0; i < b.writes; i++ {
		began = time.Now()
		rig.Get(f.WriteAt(block, int64((b.bytes/blockBytes/b.writes*i+round)*blockBytes)))
		rig.Must(f.Sync())
		took = append(took, time.Since(began))
	}
	rig.Must(f.Close())
	fmt.Printf("%s: %.2f times the size, read %.0f MiB/s, 4 KiB write and fsync %v\n",
		state, float64(used)/float64(b.bytes), readRate, rig.Median(took).Round(time.Microsecond))
}
