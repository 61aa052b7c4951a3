package integration

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/differ"
	"github.com/capstan-fs/capstan/integration/internal/printed"
	"github.com/capstan-fs/capstan/integration/leash"
	"github.com/capstan-fs/capstan/internal/base/batchio"
	"github.com/capstan-fs/capstan/internal/doctest"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// listing returns the code in one language below a heading of the manual.
func listing(t *testing.T, path, heading, language string) (code string) {
	t.Helper()
	pages, err := doctest.Pages("..")
	must(t, err)
	page := pages[slices.IndexFunc(pages, func(p doctest.Page) bool { return p.Path == path })]
	for _, line := range page.Section(heading).Lines {
		if line.Block == language {
			code += line.Text + "\n"
		}
	}
	return code
}

// batchCat compiles the manual's example, for all users.
func batchCat(t *testing.T) string {
	t.Helper()
	need(t, "gcc")
	dir := leash.Dir(t, "example")
	must(t, os.WriteFile(dir+"/batchcat.c", []byte(listing(t, "docs/reference/interfaces.md", "An example in C", "c")), 0o644))
	sh(t, dir, "chmod 755 .; gcc -static -Wall -Wextra -Werror -o batchcat batchcat.c")
	return dir + "/batchcat"
}

func whole(paths ...string) (items []batchio.Item) {
	for _, path := range paths {
		items = append(items, batchio.Item{Path: path, Length: batchio.ToEnd})
	}
	return items
}

func wantBatched(t *testing.T, dir, path string, errno unix.Errno, data string) {
	t.Helper()
	results, err := batchio.Read(dir, whole(path)...)
	must(t, err)
	if r := results[0]; r.Errno != errno || string(r.Data) != data {
		t.Errorf("%s: errno %d and %.30q, want %d and %.30q", path, r.Errno, r.Data, errno, data)
	}
}

func batchedItems(t *testing.T, c *harness.Cluster, mnt string) int {
	t.Helper()
	return mountCounter(t, c, mnt, "mount_batch_items_total", `"read"`)
}

// The kernel is the oracle. The mount must also have read all that is plain and allowed.
func TestBatchesReturnWhatOpenAndReadDo(t *testing.T) {
	need(t, "setfacl")
	c := harness.Up(t, harness.Args("--ranks", "1"))
	a := c.Mount()
	sh(t, a, `mkdir -p set/{open,closed,blind,acl,striped}; cd set; head -c 110000 /dev/urandom >open/all; echo inline >small; : >empty
		for f in own group other named denied root closed/f blind/f acl/f; do cp open/all $f; echo $f >>$f; done
		chown 1001 own; chmod 400 own; chgrp 2000 group other; chmod 640 group; chmod 604 other; chmod 600 root named
		setfacl -m u:1002:r named; setfacl -m u:1001:- denied; chmod 700 closed acl; chmod 711 blind; setfacl -m g:2000:x acl
		truncate -s 3M sparse; echo data | dd of=sparse bs=1 seek=70000 conv=notrunc; head -c 5M /dev/urandom >large
		setfattr -n ceph.dir.layout -v 'stripe_unit=65536 stripe_count=3 object_size=131072' striped; head -c 999999 large >striped/f
		ln -s closed/f link; ln -s open dirlink; ln -s loop loop; ln -s ../dirlink/all open/chain; ln -s absent dangling
		ln -s ../small closed/out; ln -s /dev/null absolute; ln -s small/ slash; mkdir -m 1777 public; ln -s ../small public/link
		mkdir .snap/s`)
	c.Unmount(a)
	const plain = "open/all ./open//all small empty own group other named denied root closed/f blind/f acl/f sparse striped/f " +
		"absent open/absent/f closed/absent link dirlink/all dirlink/chain dangling closed/out"
	const unusual = "loop absolute slash public/link open small/f open/../small small/ ."
	var users []*differ.Process
	for _, id := range []differ.Identity{{UID: 0}, {UID: 1001}, {UID: 1002, Groups: []int{2000}}} {
		user, err := differ.StartProcess(id)
		must(t, err)
		defer func() { must(t, user.Stop()) }()
		users = append(users, user)
	}
	compare := func(user *differ.Process, s differ.Step, batches bool) {
		t.Helper()
		s.Op = "batch"
		got, err := user.Do(s, time.Minute)
		must(t, err)
		s.Op = "reads"
		want, err := user.Do(s, time.Minute)
		must(t, err)
		allowed := 0
		if batches {
			allowed = len(strings.Fields(s.Arg)) - strings.Count(want.Text, "EACCES")
		}
		if got.String() != want.String() || want.Errno != 0 || int(got.Count) != allowed {
			t.Errorf("%s, %d items in the batch:\n got %v\nwant %v, %d", s.Call(), got.Count, got, want, allowed)
		}
	}
	for _, dir := range []string{
		c.Mount("-o", "allow_other,batch") + "/set",
		c.Mount("-o", "allow_other,batch,cache_root_acl,cache_dir="+c.CacheDir(), "--conf", createKey(c, "volume", "--path", "/set")),
		c.Mount("-o", "allow_other,batch", "--conf", createKey(c, "squashed", "--root-squash")) + "/set",
	} {
		for _, user := range users {
			for _, top := range []string{dir, dir + "/.snap/s"} {
				compare(user, differ.Step{Path: top, Arg: plain, Len: -1}, true)
				compare(user, differ.Step{Path: top, Arg: plain + " large", Off: 65000, Len: 70000}, true)
				compare(user, differ.Step{Path: top + "/open", Arg: "chain", Len: -1}, false)
				compare(user, differ.Step{Path: top, Arg: unusual + " large", Len: -1}, false)
			}
			compare(user, differ.Step{Path: dir + "/.snap", Arg: "s/small s/root absent/f", Len: -1}, true)
			compare(user, differ.Step{Path: dir, Arg: ".snap/s/small", Len: -1}, false)
		}
	}
}

func TestBatchesSeeEveryEarlierChange(t *testing.T) {
	c := harness.Up(t)
	a := c.Mount()
	for cache, options := range map[string]string{"memory": "batch", "disk": "batch,cache_dir=" + c.CacheDir()} {
		mkdir(t, a+"/"+cache)
		b := c.Mount("-o", options)
		t.Run(cache, func(t *testing.T) { batchesSeeChanges(t, a+"/"+cache, b+"/"+cache) })
	}
}

func batchesSeeChanges(t *testing.T, a, b string) {
	mkdir(t, a+"/d")
	for _, want := range []string{"one", strings.Repeat("longer", 9000), strings.Repeat("LONGER", 9000), "", "two"} {
		must(t, os.WriteFile(a+"/d/f", []byte(want), 0o644))
		wantBatched(t, b, "d/f", 0, want)
		wantContents(t, b+"/d/f", []byte(want)) // the kernel's caches stay right too
	}
	must(t, os.Rename(a+"/d", a+"/e"))
	wantBatched(t, b, "d/f", unix.ENOENT, "")
	wantBatched(t, b, "e/f", 0, "two")

	mapped, err := os.OpenFile(b+"/e/f", os.O_RDWR, 0)
	must(t, err)
	pages, err := unix.Mmap(int(mapped.Fd()), 0, 3, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, err)
	copy(pages, "new")
	wantBatched(t, b, "e/f", batchio.Declined, "")
	must(t, errors.Join(unix.Munmap(pages), mapped.Close()))

	// Another host appends to one file, and replaces a second by versions of other sizes.
	version := func(n int) []byte { return bytes.Repeat([]byte{byte(n)}, 1+n%7*3000) }
	must(t, errors.Join(os.WriteFile(a+"/e/v", version(0), 0o644), os.WriteFile(a+"/e/log", nil, 0o644)))
	const last = 60
	var done atomic.Int32
	var writer errgroup.Group
	writer.Go(func() error {
		defer done.Store(last)
		log, err := os.OpenFile(a+"/e/log", os.O_WRONLY|os.O_APPEND, 0)
		for n := 1; n <= last && err == nil; n++ {
			err = errors.Join(csiErr(log.Write([]byte{1})), os.WriteFile(a+"/e/next", version(n), 0o644), os.Rename(a+"/e/next", a+"/e/v"))
			done.Store(int32(n))
		}
		return errors.Join(err, log.Close())
	})
	for least := 0; least < last; {
		least = int(done.Load())
		results, err := batchio.Read(b, whole("e/v", "e/log")...)
		must(t, err)
		if v := results[0]; v.Errno != batchio.Declined && (len(v.Data) == 0 || int(v.Data[0]) < least || !bytes.Equal(v.Data, version(int(v.Data[0])))) {
			t.Errorf("after version %d: errno %d, %d bytes %.3q", least, v.Errno, len(v.Data), v.Data)
		}
		if log := results[1]; log.Errno != batchio.Declined && bytes.Count(log.Data, []byte{1}) < least {
			t.Errorf("after %d appends: errno %d, %d bytes", least, log.Errno, len(log.Data))
		}
	}
	must(t, writer.Wait())
}

func TestASecondEpochOfBatchesComesFromMemory(t *testing.T) {
	c := harness.Up(t)
	a, b := c.Mount(), c.Mount("-o", "batch")
	for i, writer := range []string{a, a, b, b} {
		want := strings.Repeat(fmt.Sprint(i), 100_000)
		f, err := os.OpenFile(writer+"/f", os.O_WRONLY|os.O_CREATE, 0o644)
		must(t, err)
		must(t, errors.Join(csiErr(f.WriteString(want)), f.Close(), os.Chtimes(writer+"/f", time.Unix(1, 0), time.Unix(1, 0))))
		hits := func() int { return mountCounter(t, c, b, "mount_batch_cache_hit_bytes_total") }
		before := hits()
		testkit.Await(t, "a read from memory", func() bool {
			wantBatched(t, b, "f", 0, want)
			return hits() > before
		})
	}
}

func TestBatchFileRefusesMisuse(t *testing.T) {
	c := harness.Up(t)
	a, b := c.Mount(), c.Mount("-o", "batch")
	sh(t, a, "mkdir d; head -c 1M /dev/urandom >d/f; echo x >d/g")
	wantErr := func(what string, err, want error) {
		t.Helper()
		if !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", what, err, want)
		}
	}
	wantErr("without the option", csiErr(batchio.Open(a)), unix.ENAMETOOLONG)
	f, err := batchio.Open(b + "/d")
	must(t, err)
	wantErr("half an item", f.SubmitBytes(make([]byte, 16)), unix.EINVAL)
	wantErr("a negative offset", f.Submit(batchio.Item{Path: "g"}, batchio.Item{Path: "g", Offset: 1 << 63}), unix.EINVAL)
	wantErr("nothing is queued", csiErr(f.Next()), io.EOF)

	const state = "ls -lAn --full-time . d; getfattr -d d"
	before, name := sh(t, b, state), b+"/d/"+batchio.FileName
	for i, err := range []error{os.WriteFile(name, nil, 0), os.Chmod(name, 0), os.Truncate(name, 0), os.Remove(name), os.Link(name, b+"/l"),
		os.Rename(name, b+"/r"), os.Rename(b+"/d/g", name), unix.Setxattr(name, "user.a", nil, 0)} {
		if err == nil {
			t.Errorf("change %d of the batch file succeeded", i)
		}
	}
	if after := sh(t, b, state); after != before {
		t.Errorf("the tree was\n%s and is\n%s", before, after)
	}

	// A program that stops reading keeps a bounded amount, and holds up neither a writer nor a reader.
	memory := func() int { return mountCounter(t, c, b, "mount_batch_memory_bytes") }
	must(t, f.Submit(slices.Repeat(whole("f"), batchio.MaxQueued)...))
	wantErr("one item too many", f.Submit(whole("g")...), unix.ENOBUFS)
	testkit.Await(t, "results wait", func() bool { return batchedItems(t, c, b) > 10 })
	must(t, os.WriteFile(a+"/d/f", []byte("new"), 0o644))
	wantBatched(t, b, "d/f", 0, "new")
	if n := memory(); n > 21<<20 {
		t.Errorf("it keeps %d bytes", n)
	}
	must(t, f.Close())
	testkit.Await(t, "the memory is free", func() bool { return memory() == 0 })

	f, err = batchio.Open(b + "/d")
	must(t, err)
	must(t, f.Submit(whole("g")...))
	c.Must("mount", "--takeover", b)
	wantErr("a read after a takeover", csiErr(f.Next()), unix.ESTALE)
	wantErr("a submission after a takeover", f.Submit(whole("g")...), unix.ESTALE)
	must(t, f.Close())
	wantBatched(t, b+"/d", "g", 0, "x\n")
}

func TestBatchesCountAsUse(t *testing.T) {
	cat, c := batchCat(t), harness.Up(t, harness.Args("--ranks", "1"))
	a, b := c.Mount(), c.Mount("-o", "allow_other,batch")
	sh(t, a, "head -c 1M /dev/urandom >f; ln -s f link; touch -h -d 2020-01-01 f link")
	c.Must("rate", "set", "user", "1001", "--bytes", "64KiB")
	reader := scriptOf(1001, b, `cd "$1"; while :; do `+cat+` . f link >/dev/null; done`)
	keepRunning(t, reader)
	testkit.Await(t, "a new access time on another host", func() bool { return sh(t, a, "find f link -atime +1") == "" })
	saysEventually(t, c, []string{"the rate limit of user 1001"}, "why")
	c.Must("rate", "set", "user", "1001", "--bytes", "4MiB")
	testkit.Await(t, "the user's bytes in top", func() bool {
		var frame printed.Frame
		must(t, json.Unmarshal([]byte(c.Must("top", "--by", "user", "--json")), &frame))
		return slices.ContainsFunc(frame.Tables[0].Rows, func(row printed.TopRow) bool { return row.Read > 0 })
	})
}

// A pod has its own PID and mount namespaces, and sees a read-only bind mount of a volume.
func TestBatchesWorkInAPod(t *testing.T) {
	need(t, "perl")
	cat, c := batchCat(t), harness.Up(t)
	d := startCSI(t, c, "node1")
	d.use.GetMount().MountFlags = []string{"batch"}
	id := d.create("data")
	must(t, errors.Join(d.attach(id), d.stage(id)))
	sh(t, d.dir, `chmod 755 . stage; cd stage; mkdir covered; echo hidden >covered/f; echo private >p; chmod 600 p
		seq 100000 >long; echo short >short; ln -s short link; ln -s covered/f under`)
	must(t, d.publish(id, "pod", true))
	inPod := func(script string) (string, error) {
		out, err := exec.Command("unshare", "--pid", "--fork", "--mount-proc", "sh", "-ec", `cd "$1"; mount -t tmpfs none covered
			echo shown >covered/f; setpriv --reuid 1001 --regid 1001 --clear-groups `+script, "sh", d.path("pod")).CombinedOutput()
		return string(out), err
	}
	numbers, err := os.ReadFile(filepath.Join(d.path("pod"), "long"))
	must(t, err)
	const rootless = "unshare --map-root-user --mount "
	for _, wrapper := range []string{"", "unshare --map-current-user ", rootless} {
		before := batchedItems(t, c, d.path("stage"))
		out, err := inPod(wrapper + cat + " . short long link covered/f under")
		items := batchedItems(t, c, d.path("stage")) - before
		if want := fmt.Sprintf("short\n%sshort\nshown\nshown\n", numbers); err != nil || out != want || items != 3 {
			t.Errorf("%q: %v, %d items in the batch: %.300q", wrapper, err, items, out)
		}
	}
	// The working directory stays outside the new root, so the mount table lacks what covers a part of it.
	jail := filepath.Dir(cat)
	const keepDirectory = `perl -e 'chroot shift or die $!; exec @ARGV' `
	for script, want := range map[string]string{
		cat + " . p":            "p: Permission denied",
		cat + " . absent":       "absent: No such file",
		rootless + cat + " . p": "p: Permission denied",
		rootless + keepDirectory + jail + " /batchcat . covered/f": "submit: Operation not permitted",
	} {
		if out, err := inPod(script); err == nil || !strings.Contains(out, want) {
			t.Errorf("%s: %v, %q; want %q", script, err, out, want)
		}
	}
	must(t, errors.Join(d.unpublish(id, "pod"), d.unstage(id)))
}
