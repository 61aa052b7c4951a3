package ranks

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

// load is what all clients do. work is called again and again.
type load struct {
	name     string
	parent   string // of its directory
	changing bool   // its rate varies, so every run takes the whole time
	prepare  func(builder)
	work     func(*worker)
}

const (
	dirsPerClient = 20 // of the load wide
	jobLength     = 6 * time.Second
	phaseLength   = 12 * time.Second
	phases        = 4
	packages      = 16
	scannedTrees  = 8 // by each client
)

var loads = []load{
	{name: "private", prepare: builder.private, work: (*worker).createOwn},
	{name: "wide", changing: true, prepare: builder.wide, work: func(w *worker) {
		w.create(path(w.groupOf(w.top, w.id), dirsPerClient*w.id+w.turn%dirsPerClient))
	}},
	{name: "volume", parent: "volumes", prepare: builder.volume, work: (*worker).createOwn},
	{name: "shared", prepare: builder.shared, work: func(w *worker) { w.create(w.top) }},
	{name: "untar", prepare: builder.private, work: (*worker).untar},
	{name: "jobs", changing: true, prepare: builder.groups, work: (*worker).job},
	{name: "moving", changing: true, prepare: builder.moving, work: func(w *worker) {
		w.create(path(w.top, int(time.Since(w.began)/phaseLength)%phases, w.id))
	}},
	{name: "rename", changing: true, prepare: builder.private, work: func(w *worker) { w.passOn(os.Rename) }},
	{name: "link", changing: true, prepare: builder.private, work: func(w *worker) { w.passOn(os.Link) }},
	{name: "imports", changing: true, prepare: func(b builder) { b.trees(packages, 4, 4) }, work: (*worker).imports},
	{name: "flat", changing: true, prepare: builder.flat, work: (*worker).sampleFiles},
	{name: "scan", changing: true, prepare: func(b builder) { b.trees(scannedTrees*b.clients, 16, 1) }, work: (*worker).scan},
}

func loadNames() (names []string) {
	for _, l := range loads {
		names = append(names, l.name)
	}
	return names
}

func chooseLoads(names []string) []load {
	for _, name := range names {
		if !slices.Contains(loadNames(), name) {
			rig.Failf("-only: there is no load %q; there are %s", name, strings.Join(loadNames(), ", "))
		}
	}
	return slices.DeleteFunc(slices.Clone(loads), func(l load) bool { return !slices.Contains(names, l.name) })
}

func path(dir string, numbers ...int) string {
	for _, n := range numbers {
		dir += "/" + strconv.Itoa(n)
	}
	return dir
}

func mkdir(dir string) { rig.Must(os.MkdirAll(dir, 0o755)) }
func put(file string)  { rig.Must(os.WriteFile(file, []byte("x"), 0o644)) }

func setxattr(dir, name string, value int) {
	rig.Must(os.NewSyscallError("set "+name+" of "+dir, unix.Setxattr(dir, name, []byte(strconv.Itoa(value)), 0)))
}

// groupOf is where a client makes its directories: with pins, in the directory of its rank.
func (s setup) groupOf(top string, client int) string {
	if s.Pinned {
		return path(top, client%s.Ranks)
	}
	return top
}

// builder makes the tree of a load.
type builder struct {
	*cluster
	top string
}

// trees makes directories that ideal pins deal out to the ranks, with subdirectories and files in those.
func (b builder) trees(count, dirs, files int) {
	for i := range count {
		mkdir(path(b.top, i))
		if b.Pinned {
			setxattr(path(b.top, i), "ceph.dir.pin", i%b.Ranks)
		}
		for j := range dirs {
			mkdir(path(b.top, i, j))
			for k := range files {
				put(path(b.top, i, j, k))
			}
		}
	}
}

func (b builder) private() { b.trees(b.clients, 0, 0) }

func (b builder) groups() {
	mkdir(b.top)
	if b.Pinned {
		b.trees(b.Ranks, 0, 0)
	}
}

func (b builder) wide() {
	b.groups()
	for i := range dirsPerClient * b.clients {
		mkdir(path(b.groupOf(b.top, i/dirsPerClient), i))
	}
}

// volume sets what `capstan volume create` does.
func (b builder) volume() {
	mkdir(filepath.Dir(b.top))
	setxattr(filepath.Dir(b.top), "ceph.dir.pin.distributed", 1)
	mkdir(b.top)
	setxattr(b.top, "ceph.quota.max_bytes", 1<<30)
	b.private()
}

func (b builder) shared() {
	mkdir(b.top)
	if b.Pinned && !strings.HasSuffix(b.peer.Script, "ceph.sh") { // which has no such pin
		setxattr(b.top, "ceph.dir.pin.shared", 1)
		time.Sleep(warmUp)
	}
}

func (b builder) flat() {
	b.shared()
	for i := range b.files {
		put(path(b.top, i))
	}
}

func (b builder) moving() {
	for phase := range phases {
		builder{b.cluster, path(b.top, phase)}.private()
	}
}

// worker is the one thread of a client.
type worker struct {
	*cluster
	*progress
	id, turn int
	top      string
	changes  int
	jobDir   string
}

// changed counts an operation. Without the fsync, thousands would count that only the mount has seen.
func (w *worker) changed(dir string) {
	const syncEvery = 16
	w.ops.Add(1)
	if w.changes++; w.changes%syncEvery == 0 {
		f := rig.Get(os.Open(dir))
		rig.Must(errors.Join(f.Sync(), f.Close()))
	}
}

func (w *worker) create(dir string) {
	rig.Must(rig.Get(os.OpenFile(fmt.Sprintf("%s/f.%d.%d", dir, w.id, w.turn), os.O_CREATE|os.O_WRONLY, 0o644)).Close())
	w.changed(dir)
}

func (w *worker) createOwn() { w.create(path(w.top, w.id)) }

func (w *worker) job() {
	dir := fmt.Sprintf("%s/job%d-%d", w.groupOf(w.top, w.id), time.Since(w.began)/jobLength, w.id)
	if dir != w.jobDir {
		mkdir(dir)
		w.jobDir = dir
	}
	w.create(dir)
}

func (w *worker) untar() {
	source, old := path(w.top, w.id)+"/src", time.Unix(1, 0)
	for j := range 3 {
		mkdir(path(source, j))
		for k := range 5 {
			put(path(source, j, k))
			rig.Must(os.Chtimes(path(source, j, k), old, old))
			w.changed(path(source, j))
		}
	}
	rig.Must(os.RemoveAll(source))
}

// passOn gives a new file a name in the next client's directory.
func (w *worker) passOn(name func(from, to string) error) {
	file := path(w.top, w.id, w.turn)
	put(file)
	rig.Must(name(file, path(w.top, (w.id+1)%w.clients, -1-w.turn)))
	w.changed(path(w.top, w.id))
}

func (w *worker) read(file string) {
	rig.Get(os.ReadFile(file))
	w.ops.Add(1)
}

// imports is the start of a program on a new host.
func (w *worker) imports() {
	for i := range 4 * packages {
		dir := path(w.top, i/4, i%4)
		rig.Get(os.ReadDir(dir))
		if _, err := os.Stat(dir + "/none"); !errors.Is(err, fs.ErrNotExist) {
			rig.Failf("stat of %s/none: %v", dir, err)
		}
		w.read(path(dir, 0))
		w.read(path(dir, 1))
	}
	w.remount(mountName(w.id))
}

func (w *worker) sampleFiles() {
	random := rand.New(rand.NewPCG(uint64(w.id), uint64(w.turn)))
	for range 100 {
		w.read(path(w.top, random.IntN(w.files)))
	}
	w.remount(mountName(w.id))
}

func (w *worker) scan() {
	for i := range scannedTrees {
		rig.Must(filepath.WalkDir(path(w.top, i*w.clients+w.id), func(name string, entry fs.DirEntry, err error) error {
			if err == nil && !entry.IsDir() {
				w.read(name)
			}
			return err
		}))
	}
	w.remount(mountName(w.id))
}
