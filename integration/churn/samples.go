package churn

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/integration/internal/site"
)

// samples are the contents of linked, cloned and striped files in both pools, by their paths. They meet
// the disaster whatever the workers have left.
type samples map[string][]byte

// samplesScript takes a pool. It writes whole objects of 1 MiB, which are encoded as they arrive. The
// last step outdates the path in the snapshot's row.
const samplesScript = `set -e; mkdir -p mnt/samples/%[1]s/new; cd mnt/samples/%[1]s
setfattr -n ceph.dir.layout -v 'pool=%[1]s object_size=1048576 stripe_unit=1048576' new
touch new/plain new/striped
setfattr -n ceph.file.layout -v 'stripe_unit=65536 stripe_count=2' new/striped
for f in plain striped; do seq 400000 | head -c 2M | dd of=new/$f bs=2M iflag=fullblock conv=notrunc,fsync status=none; done
mkdir new/.snap/s
capstan snap clone new/.snap/s clone
echo changed | dd of=clone/striped conv=notrunc,fsync status=none
ln new/striped link
ln clone/plain clone/link
mv new source`

func (d *director) makeSamples() samples {
	c, made := d.cluster.Clients[0], samples{}
	for _, pool := range []string{"data", thinPool} {
		c.Must(fmt.Sprintf(samplesScript, pool))
		for _, name := range []string{"source/plain", "source/striped", "source/.snap/s/plain", "source/.snap/s/striped",
			"link", "clone/plain", "clone/striped", "clone/link"} {
			name = filepath.Join("/samples", pool, name)
			data, err := os.ReadFile(c.Mountpoint() + name)
			d.must(err)
			made[name] = data
		}
	}
	return made
}

// restoreSamples wants each sample right, or unreadable and named. It then overwrites the live ones in
// place, and reads them through another mount.
func (d *director) restoreSamples(all samples, named []string) {
	writer, reader := d.cluster.Clients[0], d.cluster.Clients[1]
	var damaged []string
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if d.sampleIsWhole(writer, name, all[name]) {
			continue
		}
		if !slices.Contains(named, name) {
			d.must(d.judge(finding{rule: damageIsNamed, where: name}))
		}
		if !strings.Contains(name, "/.snap/") {
			damaged = append(damaged, name)
		}
	}
	for _, name := range damaged {
		d.operations.add("restore-sample")
		if err := overwrite(writer.Mountpoint()+name, all[name]); err != nil {
			d.must(d.judge(finding{rule: damageEnds, where: name, text: err.Error()}))
		}
		if !d.sampleIsWhole(reader, name, all[name]) {
			d.must(d.judge(finding{rule: damageEnds, where: name, text: "it still fails with EIO"}))
		}
	}
}

// sampleIsWhole reports false for EIO. Any other result but the right data is a finding.
func (d *director) sampleIsWhole(c *site.Client, name string, want []byte) bool {
	got, err := os.ReadFile(c.Mountpoint() + name)
	if errors.Is(err, syscall.EIO) {
		return false
	}
	if err != nil || !bytes.Equal(got, want) {
		d.must(d.judge(finding{rule: rightOrEIO, where: name, text: fmt.Sprintf("%d other bytes: %v", len(got), err)}))
	}
	return true
}

// overwrite syncs pieces that are smaller than an object, so that a clone must copy from its origin.
func overwrite(name string, data []byte) (err error) {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_SYNC, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	for piece := range slices.Chunk(data, objectBytes) {
		if _, err := f.Write(piece); err != nil {
			return err
		}
	}
	return nil
}
