// Package encryption measures an encrypted cluster beside the same one with TLS alone.
//
// The CPU time includes all kernel threads, because those do much of the cipher's work. So nothing else
// on the machine may use the disks.
package encryption

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/bench/internal/rig"
	"github.com/capstan-fs/capstan/internal/base/secret"
)

const mib = 1 << 20

// row has the seconds of each round, for the plain and then the encrypted cluster.
type row struct {
	name      string
	wall, cpu [2][]float64
}

// bench collects the rows of all rounds.
type bench struct {
	rig.Workspace
	group      string // counts the CPU time of all processes
	big, files int
	side       int // of the rows: 1 while the cluster is encrypted
	rows       []*row
}

// Run is the sub-command.
func Run() {
	rounds := rig.Count("rounds", 3, "runs of each cluster, in an order that reverses every round")
	big := rig.Count("big", 1024, "MiB of the large file")
	files := rig.Count("n", 10000, "files of the metadata rows; a fifth as many fsyncs")
	b := &bench{Workspace: rig.Setup()}
	b.group, b.big, b.files = rig.CountCPU(), *big, *files
	for n := range 2 * *rounds {
		b.side = (n + n/2) % 2
		rig.Scope(b.round)
	}
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	text := "\tplain s\tencrypted s\tratio\tplain CPU s\tencrypted CPU s\tratio\n"
	for _, r := range b.rows {
		text += fmt.Sprintf("%s\t%s\t%s\n", r.name, compare(r.wall), compare(r.cpu))
	}
	_, err := io.WriteString(table, text)
	rig.Must(errors.Join(err, table.Flush()))
}

func compare(seconds [2][]float64) string {
	plain, encrypted := rig.Median(seconds[0]), rig.Median(seconds[1])
	return fmt.Sprintf("%.2f\t%.2f\t%.2f", plain, encrypted, encrypted/plain)
}

// newDisk returns a new ext4 file system that can encrypt. Its loop device adds no second cache.
func (b *bench) newDisk() (dir string) {
	work := rig.TempDir(b.Dir, "disk")
	image, dir := filepath.Join(work, "image"), filepath.Join(work, "root")
	rig.Run("fallocate", "--length", fmt.Sprint(4*b.big+2048, "M"), image)
	rig.Run("mkfs.ext4", "-q", "-O", "encrypt", "-T", "largefile", "-E", "nodiscard,lazy_journal_init=1", image)
	loop := strings.TrimSpace(rig.Run("losetup", "--find", "--show", "--direct-io=on", image))
	rig.Defer(func() error { return rig.Do("losetup", "--detach", loop) })
	rig.Must(os.Mkdir(dir, 0o755))
	rig.Mount(dir, "-o", "noinit_itable", loop)
	return dir
}

func (b *bench) round() {
	flags := []string{"--secure", "--osd-size", fmt.Sprint(b.big+512, "MiB")}
	if b.side == 1 {
		rig.Must(os.WriteFile(b.Path("secret"), []byte(secret.New()), 0o600))
		flags = append(flags, "--secret-from", "file:"+b.Path("secret"))
	}
	c := rig.Workspace{Dir: b.newDisk(), Capstan: b.Capstan}.Up(flags...)
	writer := c.Mount()
	b.measure("sequential write", func() { writeAndSync(writer+"/big", mib, b.big, b.big) })
	for _, blocks := range rig.Get(filepath.Glob(c.Dir + "/osd.*/store/block*")) {
		f := rig.Get(os.Open(blocks))
		rig.Must(errors.Join(f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close()))
	}
	reader := c.Mount()
	b.measure("cold read", func() { rig.Run("dd", "if="+reader+"/big", "of=/dev/null", "bs=1M") })
	b.measure("4 KiB write and fsync", func() { writeAndSync(writer+"/log", 4096, b.files/5, 1) })
	b.eachFile("create", writer, func(path string) error { return os.WriteFile(path, nil, 0o644) })
	b.eachFile("cold stat", reader, func(path string) error { return unix.Stat(path, &unix.Stat_t{}) })
	b.eachFile("rename", writer, func(path string) error { return unix.Rename(path, path+".new") })
	b.eachFile("unlink", writer, func(path string) error { return unix.Unlink(path + ".new") })
}

func writeAndSync(path string, size, writes, syncEvery int) {
	data := make([]byte, size)
	rig.Get(rand.Read(data))
	f := rig.Get(os.Create(path))
	for n := range writes {
		rig.Get(f.Write(data))
		if (n+1)%syncEvery == 0 {
			rig.Must(f.Sync())
		}
	}
	rig.Must(f.Close())
}

// eachFile includes the time until the changes are durable.
func (b *bench) eachFile(name, dir string, call func(path string) error) {
	b.measure(name, func() {
		for n := range b.files {
			rig.Must(call(fmt.Sprint(dir, "/file", n)))
		}
		f := rig.Get(os.Open(dir))
		rig.Must(errors.Join(f.Sync(), f.Close()))
	})
}

func (b *bench) measure(name string, work func()) {
	i := slices.IndexFunc(b.rows, func(r *row) bool { return r.name == name })
	if i < 0 {
		i, b.rows = len(b.rows), append(b.rows, &row{name: name})
	}
	r, before, began := b.rows[i], b.readCPU(), time.Now()
	work()
	wall, cpu := time.Since(began).Seconds(), b.readCPU().since(before).Seconds()
	r.wall[b.side] = append(r.wall[b.side], wall)
	r.cpu[b.side] = append(r.cpu[b.side], cpu)
	fmt.Fprintf(os.Stderr, "%s, encrypted %v: %.2f s, %.2f s of CPU\n", name, b.side == 1, wall, cpu)
}

// cpuTimes are those of this run's control group, under the key 0, and of the kernel's threads by pid.
type cpuTimes map[int]time.Duration

func (b *bench) readCPU() cpuTimes {
	times := cpuTimes{0: rig.Get(rig.GroupCPU(b.group))}
	for _, child := range strings.Fields(rig.Read("/proc/2/task/2/children")) { // of kthreadd
		pid := rig.Get(strconv.Atoi(child))
		if user, system, err := rig.ProcessCPU(pid); err == nil { // it may have ended
			times[pid] = user + system
		}
	}
	return times
}

func (now cpuTimes) since(earlier cpuTimes) (sum time.Duration) {
	for pid, used := range now {
		sum += used - earlier[pid]
	}
	return sum
}
