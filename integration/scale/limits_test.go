package scale

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// limit is a line of docs/reference/limits.md. Both functions get a file of their own.
type limit struct {
	name   string
	long   bool                    // reaching it takes too long for make scale-short
	reach  func(path string) error // goes exactly to the limit, which must work
	exceed func(path string) error
	want   unix.Errno
}

// sized makes a limit from a call that takes a size.
func sized(name string, most int64, want unix.Errno, call func(path string, size int64) error) limit {
	return limit{
		name: name, want: want,
		reach:  func(path string) error { return call(path, most) },
		exceed: func(path string) error { return call(path, most+1) },
	}
}

// numbered makes a limit from a call that adds item i.
func numbered(name string, most int, want unix.Errno, add func(path string, i int) error) limit {
	return limit{
		name: name, want: want, long: most > 1000,
		reach:  func(path string) error { return repeat(most, func(i int) error { return add(path, i) }) },
		exceed: func(path string) error { return add(path, most) },
	}
}

func letters(n int64) string { return strings.Repeat("x", int(n)) }

func limits() []limit {
	const largestFile = 16 << 40
	sibling := func(path, name string) string { return filepath.Join(filepath.Dir(path), name) }
	return []limit{
		sized("truncate", largestFile, unix.EFBIG, unix.Truncate),
		sized("write", largestFile, unix.EFBIG, func(path string, size int64) error {
			return withFile(path, unix.O_WRONLY, func(fd int) error { return writeAt(fd, []byte{1}, size-1) })
		}),
		sized("name", 255, unix.ENAMETOOLONG, func(path string, size int64) error {
			return create(sibling(path, letters(size)))
		}),
		sized("symlink target", 4095, unix.ENAMETOOLONG, func(path string, size int64) error {
			return unix.Symlink(letters(size), fmt.Sprint(path, size))
		}),
		sized("xattr name", 255, unix.ERANGE, func(path string, size int64) error {
			return unix.Setxattr(path, "user."+letters(size-5), nil, 0)
		}),
		sized("xattr value", 64<<10, unix.E2BIG, func(path string, size int64) error {
			return unix.Setxattr(path, "user.a", make([]byte, size), 0)
		}),
		numbered("xattrs of an inode", 256/4-1, unix.ENOSPC, func(path string, i int) error {
			return unix.Setxattr(path, fmt.Sprint("user.", i), make([]byte, 4<<10), 0)
		}),
		// The link that passes 1 MiB is the last to be accepted.
		numbered("names of hard links", (1<<20)/(255+16)+1, unix.EMLINK, func(path string, i int) error {
			return unix.Link(path, sibling(path, fmt.Sprintf("%0255d", i)))
		}),
		{
			name: "quota", want: unix.EINVAL,
			reach:  func(path string) error { return setQuota(filepath.Dir(path), 1<<63-1) },
			exceed: func(path string) error { return setQuota(filepath.Dir(path), 1<<63) },
		},
	}
}

func setQuota(dir string, bytes uint64) error {
	return unix.Setxattr(dir, "ceph.quota.max_bytes", fmt.Append(nil, bytes), 0)
}

// refusalCosts is the most that a refusal may cost: lookups and the request, and nothing stored.
var refusalCosts = [numCosts]float64{work: 100, requests: 4, reads: 0.5, writes: 0.5, journal: 50}

// refusals checks that input past a limit is refused cheaply and with the right error.
func refusals(t *testing.T) {
	s := newSite(t)
	b := s.newBench("limits")
	root := b.mount()
	for i, l := range limits() {
		if l.long && testing.Short() {
			continue
		}
		path := file(root, i) + "/f"
		must(t, errors.Join(os.Mkdir(filepath.Dir(path), 0o755), create(path)))
		if err := l.reach(path); err != nil {
			t.Errorf("%s, up to the limit: %v", l.name, err)
			continue
		}
		b.measure(l.name, calls(), func(int) error {
			if err := l.exceed(path); !errors.Is(err, l.want) {
				return fmt.Errorf("got %v, want %v", err, l.want)
			}
			return nil
		})
		for c, got := range b.results[len(b.results)-1].counted {
			if got > refusalCosts[c] {
				t.Errorf("%s: a refusal costs %.1f %s; at most %.1f is allowed", l.name, got, costs[c].name, refusalCosts[c])
			}
		}
	}
	must(t, printRuns("limits", []run{{1, b.results}}))

	for _, tc := range []struct {
		command []string
		limit   string
	}{
		{[]string{"fs", "set", "ranks", "257"}, "256"},
		{[]string{"pool", "set", "data", "pg_num", "131072"}, "65536"},
		{[]string{"volume", "create", letters(81), "--size", "1MiB"}, "80"},
	} {
		if out, err := s.cluster.Run(tc.command...); err == nil || !strings.Contains(out, tc.limit) {
			t.Errorf("capstan %s must fail and name the limit of %s; got %v:\n%s", tc.command, tc.limit, err, out)
		}
	}
}
