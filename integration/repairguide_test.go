package integration

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/fsck/walk"
	"github.com/capstan-fs/capstan/integration/harness"
)

// The tests of this file type the shell-session blocks of the repair guide on three servers with two
// disks each. Then one disk of each server dies while a client writes.

func TestRepairGuideAfterThreeLostDisks(t *testing.T) {
	d := newDisaster(t, 1)
	d.do("Verify replicas", "Check the metadata", "Repair a directory", "Check a stopped OSD")
	d.strike(false)
	d.do("Replace the disks", "Give up the lost PGs")
	d.stopLoad()
	d.do("List the damage")
	d.wantWholeOrListed()
	d.restore()
	d.do("Check the result")
}

func TestRepairGuideAfterALostJournal(t *testing.T) { newDisaster(t, 1).loseJournal() }

func TestLongRepairGuideAfterALostJournalOfRank1(t *testing.T) {
	needLong(t)
	newDisaster(t, 2).loseJournal()
}

func (d *disaster) loseJournal() {
	d.strike(true)
	d.do("Replace the disks", "If a journal is lost too")
	d.stopLoad()
	d.do("List the damage")
	d.wantWholeOrListed()
	d.restore()
	d.do("Check the result")
}

type disaster struct {
	*guideSite
	admin, writer *harness.Node
	stopLoad      func()
	journal       string // the prefix of the objects of the last rank's journal

	mu     sync.Mutex
	files  map[string][]byte // that were written and synced, by their paths from the root
	recent map[string]bool   // only the journal has their names
}

// newDisaster fills directories with small and large files, and snapshots and clones some of them.
// The last of the ranks has /work.
func newDisaster(t *testing.T, ranks int) *disaster {
	d := &disaster{guideSite: newGuideSite(t, 2), files: map[string][]byte{}, recent: map[string]bool{}}
	d.admin, d.writer = d.host("node1"), d.mount("client1")
	d.journal = fmt.Sprintf("journal.%d.", ranks-1)
	if ranks > 1 {
		d.admin.Must(fmt.Sprint("capstan fs set ranks ", ranks))
		d.writer.Must(fmt.Sprintf("mkdir mnt/work && setfattr -n ceph.dir.pin -v %d mnt/work", ranks-1))
		awaitCommand(t, d.admin, "capstan fs subtrees", func(out string) bool { return strings.Contains(out, "/work") })
	}
	for i := range 160 {
		must(t, d.write(fmt.Sprintf("/work/d%d/f%d", i%16, i), []int{100, 20_000, 20_000, 300_000, 20_000}[i%5]))
	}
	must(t, d.write("/work/large", 20<<20))
	d.admin.Must("capstan mount mnt && mkdir mnt/work/.snap/s && capstan snap clone mnt/work/.snap/s mnt/clone && capstan umount mnt")
	for name, data := range maps.Clone(d.files) {
		d.files[strings.Replace(name, "/work", "/work/.snap/s", 1)] = data
		d.files[strings.Replace(name, "/work", "/clone", 1)] = data
	}
	for i := range 32 {
		must(t, d.write(fmt.Sprintf("/work/d%d/f%d", i%16, i), 30_000))
	}
	d.do("Repair with fsck") // the restart also stores all directories
	return d
}

func (d *disaster) do(headings ...string) {
	for _, heading := range headings {
		d.follow(guidePage(d.t, "repair.md").Section(heading))
	}
}

func (d *disaster) write(name string, size int) error {
	text := fmt.Appendf(nil, "%s of %d bytes\n", name, size)
	data, file := bytes.Repeat(text, size/len(text)+1), filepath.Join(d.writer.Dir, "mnt", name)
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	f, err := os.Create(file)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.files[name] = data
	return nil
}

// strike starts the load, and destroys three disks that hold the journal's header, or none of the journal.
func (d *disaster) strike(journal bool) {
	awaitHealthy(d.t, d.admin, 3)
	victims := d.chooseOSDs(journal)
	ctx, cancel := context.WithCancel(d.t.Context())
	ended := make(chan struct{})
	d.stopLoad = func() {
		cancel()
		<-ended
	}
	go func() {
		defer close(ended)
		for i := 0; ctx.Err() == nil; i++ {
			name := fmt.Sprintf("/work/d%d/new%d", i%16, i)
			d.recent[name] = journal
			if err := d.write(name, 20_000); err != nil {
				d.t.Logf("the load goes on after: %v", err)
			}
			time.Sleep(20 * time.Millisecond)
		}
	}()
	time.Sleep(time.Second)
	var wg sync.WaitGroup
	for _, id := range victims {
		wg.Go(func() {
			const script = `disk=$(readlink -f var/lib/capstan/osd.%d) && pid=$(capstan daemon osd.%[1]d status | awk '$1 == "pid" {print $2}') &&
				kill -STOP $pid && sleep 1 && mv $disk srv/dead && touch $disk && kill -9 $pid && sleep 1 && rm $disk`
			if out, err := d.hosts[fmt.Sprint("node", id/2+1)].Run(fmt.Sprintf(script, id)); err != nil {
				d.t.Errorf("destroy osd.%d: %v\n%s", id, err, out)
			}
		})
	}
	wg.Wait()
	awaitCommand(d.t, d.admin, "capstan health", func(out string) bool {
		return strings.Contains(out, "PG_LOST") && !strings.Contains(out, "OSD_DOWN")
	})
}

func (d *disaster) chooseOSDs(journal bool) []int {
	type pg struct {
		PG, Pool string
		InSync   []int `json:"in_sync"`
	}
	var pgs []pg
	must(d.t, json.Unmarshal([]byte(d.admin.Must("capstan pg ls --json")), &pgs))
	pgs = slices.DeleteFunc(pgs, func(p pg) bool { return p.Pool != "meta" })
	for _, p := range pgs { // the first server keeps its copies for a minute after the others have joined
		awaitCommand(d.t, d.admin, "capstan pg copies "+p.PG, func(out string) bool { return strings.Count(out, "osd.") <= 3 })
	}
	holders := func(object string) []int {
		return slices.Sorted(slices.Values(pgs[clustermap.PGNumOf(object, uint32(len(pgs)))].InSync))
	}
	if journal {
		return holders(d.journal + "head")
	}
	for _, p := range pgs {
		osds := slices.Sorted(slices.Values(p.InSync))
		has := func(part string) bool { return slices.Equal(holders(d.journal+part), osds) }
		if !slices.ContainsFunc([]string{"head", "00000000", "00000001", "00000002", "00000003"}, has) {
			return osds
		}
	}
	d.t.Fatal("every three disks have a part of the journal")
	return nil
}

func (d *disaster) listed() (list []walk.Hurt) {
	must(d.t, json.Unmarshal([]byte(d.admin.Must("capstan damage ls --json 2>>log")), &list))
	return list
}

// wantWholeOrListed reads through a new mount. No file may have wrong data without an error.
func (d *disaster) wantWholeOrListed() {
	reader, list := d.mount("client2"), d.listed()
	var whole, unreadable int
	for name, want := range d.files {
		got, err := os.ReadFile(filepath.Join(reader.Dir, "mnt", name))
		listed := slices.ContainsFunc(list, func(h walk.Hurt) bool {
			lostBelow := h.Cause == walk.CauseDirectory || h.Cause == walk.CauseNamesLost && errors.Is(err, syscall.ENOENT)
			return h.Path == name || lostBelow && strings.HasPrefix(name, strings.TrimSuffix(h.Path, "/")+"/") ||
				h.Cause == walk.CauseSnapshotsLost && strings.Contains(name, "/.snap/")
		})
		switch {
		case err == nil && bytes.Equal(got, want):
			whole++
		case err == nil:
			d.t.Errorf("%s has %d bytes of wrong data; listed: %v", name, len(got), listed)
		case d.recent[name] && errors.Is(err, syscall.ENOENT):
		case !listed:
			d.t.Errorf("%s is not listed: %v", name, err)
		default:
			unreadable++
		}
	}
	d.t.Logf("%d files are whole, and %d are unreadable and listed", whole, unreadable)
	if whole == 0 || unreadable == 0 {
		d.t.Error("the disks have taken everything, or nothing")
	}
}

// restore applies each remedy of the guide's table to some of the live files.
func (d *disaster) restore() {
	root := filepath.Join(d.hosts["client2"].Dir, "mnt")
	list := d.listed()
	for i, h := range list {
		switch file := path.Join(root, h.Path); {
		case h.In == "snapshot" || h.Path == "" || h.Cause == walk.CauseNamesLost:
		case h.Cause == walk.CauseRecordLost && d.files[h.Path] == nil:
			must(d.t, os.Chmod(file, 0o755))
		case h.WholeIn != "":
			sh(d.t, root, `cp --remove-destination ".$1" ".$2"`, h.WholeIn, h.Path)
		case i%2 == 0 && h.Cause == walk.CausePGLost && h.Note == "":
			must(d.t, os.WriteFile(file, d.files[h.Path], 0o644))
			sh(d.t, root, `cat ".$1" >/dev/null`, h.Path)
		default:
			must(d.t, os.Remove(file))
		}
	}
	if slices.ContainsFunc(list, func(h walk.Hurt) bool { return h.Cause == walk.CauseDirectory }) {
		d.admin.Must("capstan mount mnt && rmdir mnt/work/.snap/s && capstan umount mnt")
	}
	unmountAndWait(d.t, d.hosts["client2"])
}
