package e2e

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/testkit/seeds"
)

// The model is a map of keys. Who may read is left to the kernel, which judges calls on the mount.

const (
	team    = 70100   // a group
	teamDir = "team/" // closed to all but that group; everybody may change the other directories
)

// actor is a user with a key, who also works on the mount.
type actor struct {
	bucket
	uid    int
	groups []int // besides that with the user's number
}

// onMount runs call with the user's credentials.
func (a actor) onMount(call func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	before, err := unix.Getgroups()
	must(a.t, errors.Join(err, unix.Setgroups(a.groups), unix.Setfsgid(a.uid), unix.Setfsuid(a.uid)))
	defer func() { must(a.t, errors.Join(unix.Setfsuid(0), unix.Setfsgid(os.Getegid()), unix.Setgroups(before))) }()
	return call()
}

func (a actor) enters(key string) bool {
	return !strings.HasPrefix(key, teamDir) || slices.Contains(a.groups, team)
}

type modelFile struct {
	data, label string // label is metadata
	owner       int
}

type model struct {
	t      *testing.T
	rng    *rand.Rand
	actors []actor // the first is in the team
	files  map[string]modelFile
	dirs   map[string]bool // by key; true if it was uploaded
	steps  []string
}

func pick[T any](m *model, choices ...T) T { return choices[m.rng.IntN(len(choices))] }

func (m *model) fail(format string, args ...any) {
	m.t.Helper()
	m.t.Fatalf("%s, after:\n%s", fmt.Sprintf(format, args...), strings.Join(m.steps, "\n"))
}

func (m *model) path(key string) string { return filepath.Join(m.actors[0].dir, key) }

// dirOf returns the key of the directory above key, which is "./" at the top.
func dirOf(key string) string { return path.Dir(strings.TrimSuffix(key, "/")) + "/" }

func (m *model) addDirsOf(key string) {
	for dir := dirOf(key); dir != "./"; dir = dirOf(dir) {
		if !m.dirs[dir] {
			m.dirs[dir] = false
		}
	}
}

func (m *model) isEmpty(dir string) bool {
	all := slices.AppendSeq(slices.Collect(maps.Keys(m.files)), maps.Keys(m.dirs))
	return !slices.ContainsFunc(all, func(key string) bool { return dirOf(key) == dir })
}

func (m *model) prune(dir string) {
	for ; dir != "./" && dir != teamDir && !m.dirs[dir] && m.isEmpty(dir); dir = dirOf(dir) {
		delete(m.dirs, dir)
	}
}

// allowed checks that a request was refused if and only if it had to be.
func (m *model) allowed(may bool, err error) bool {
	m.t.Helper()
	if may && err != nil || !may && codeOf(err) != "AccessDenied" {
		m.fail("allowed: %v, got %v", may, err)
	}
	return may
}

// called reports whether the mount has allowed a call.
func (m *model) called(a actor, call func() error) bool {
	m.t.Helper()
	err := a.onMount(call)
	if err != nil && !errors.Is(err, fs.ErrPermission) {
		m.fail("user %d on the mount: %v", a.uid, err)
	}
	return err == nil
}

// readers returns the users who can read a file on the mount, and checks what they read.
func (m *model) readers(key string) (uids []int) {
	for _, a := range m.actors {
		if m.called(a, func() error {
			data, err := os.ReadFile(m.path(key))
			if err == nil && string(data) != m.files[key].data {
				return fmt.Errorf("%s has %q, want %q", key, data, m.files[key].data)
			}
			return err
		}) {
			uids = append(uids, a.uid)
		}
	}
	return uids
}

func (m *model) checkObject(key string) {
	want, exists := m.files[key]
	if !exists {
		return
	}
	readers := m.readers(key)
	for _, a := range m.actors {
		out, err := a.GetObject(m.t.Context(), &s3.GetObjectInput{Bucket: a.name, Key: &key})
		if !m.allowed(slices.Contains(readers, a.uid), err) {
			continue
		}
		data, err := io.ReadAll(out.Body)
		if err := errors.Join(err, out.Body.Close()); err != nil || string(data) != want.data || out.Metadata["label"] != want.label {
			m.fail("%s has %q and %v, %v; want %+v", key, data, out.Metadata, err, want)
		}
	}
}

func (m *model) checkListings() {
	keys := slices.Collect(maps.Keys(m.files))
	names := slices.Clone(keys)
	for dir, uploaded := range m.dirs {
		names = append(names, path.Clean(dir))
		if uploaded || m.isEmpty(dir) {
			keys = append(keys, dir)
		}
	}
	var listed, walked []string
	for in := (&s3.ListObjectsInput{Bucket: m.actors[0].name, MaxKeys: new(int32(5)), Marker: new("")}); in.Marker != nil; {
		page, err := m.actors[0].ListObjects(m.t.Context(), in)
		m.allowed(true, err)
		for _, o := range page.Contents {
			listed = append(listed, *o.Key)
		}
		in.Marker = page.NextMarker
	}
	must(m.t, fs.WalkDir(os.DirFS(m.path(".")), ".", func(name string, _ fs.DirEntry, err error) error {
		walked = append(walked, name)
		return err
	}))
	slices.Sort(keys)
	slices.Sort(names)
	if !slices.Equal(listed, keys) || !slices.Equal(walked[1:], names) {
		m.fail("listed %q, want %q; the mount has %q, want %q", listed, keys, walked[1:], names)
	}
}

func TestRequestsAndCallsFollowAModel(t *testing.T) {
	gateway, other := startGateway(t), startGateway(t)
	b := newBucket(t, gateway, "--umask", "000")
	defer unix.Umask(unix.Umask(0))
	m := &model{t: t, rng: seeds.Rand(t), files: map[string]modelFile{}, dirs: map[string]bool{teamDir: false}}
	for i, groups := range [][]int{{team}, {team, userID}, {userID}, nil} {
		key, err := cluster.Key(userID+i, groups...)
		must(t, err)
		m.actors = append(m.actors, actor{b.via(gateway, key), userID + i, groups})
		gateway, other = other, gateway
	}
	closed := m.path(teamDir)
	must(t, errors.Join(os.Chmod(b.dir, 0o777), os.Mkdir(closed, 0), os.Chown(closed, 0, team), unix.Chmod(closed, 0o2770)))
	for range *modelSteps {
		op, a, key := pick(m, modelOps...), pick(m, m.actors...), m.someKey()
		if _, exists := m.files[key]; op.needsFile && !exists {
			continue
		}
		m.steps = append(m.steps, fmt.Sprint(a.uid, " ", op.name, " ", key))
		op.run(m, a, key)
		m.checkObject(key)
		m.checkListings()
	}
	for key := range m.files {
		m.checkObject(key)
	}
}
