package store

import (
	"bytes"
	"crypto/md5"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/internal/testkit/clustertest"
)

func TestMain(m *testing.M) { clustertest.Main(m) }

var (
	// owner is the user of the test's mount, without root's capabilities.
	owner = perm.Creds{UID: uint32(os.Geteuid()), GID: uint32(os.Getegid())}
	alice = perm.Creds{UID: 70001, GID: 70001}
	bob   = perm.Creds{UID: 70002, GID: 70002}
)

// fixture is a bucket, a gateway's store and the bucket's directory on a mount.
type fixture struct {
	*testing.T
	store  *Store
	bucket string
	dir    string
}

func newFixture(t *testing.T) fixture {
	outer := clustertest.Dir(t)
	f := fixture{T: t, dir: filepath.Join(outer, "bucket")}
	f.must(os.Mkdir(f.dir, 0o777))
	f.must(os.Chmod(outer, 0o755))
	f.must(os.Chmod(f.dir, 0o777))
	return f.otherGateway().bucketAt(f.dir)
}

func (f fixture) otherGateway() fixture {
	session := clustertest.Session(f, clustertest.Admin(f))
	session.Umask = 0o022
	var err error
	f.store, err = New(session, zerolog.New(failingLog{f.T}).Level(zerolog.WarnLevel))
	f.must(err)
	return f
}

type failingLog struct{ t *testing.T }

func (l failingLog) Write(line []byte) (int, error) {
	l.t.Errorf("the store warns: %s", line)
	return len(line), nil
}

func (f fixture) bucketAt(dir string) fixture {
	f.bucket, f.dir = strings.ToLower(rand.Text()), dir
	_, err := f.store.Registry.AddBucket(f.bucket, clustertest.ClusterPath(f, dir))
	f.must(err)
	return f
}

func (f fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f fixture) fails(what string, err, want error) {
	f.Helper()
	if !errors.Is(err, want) {
		f.Errorf("%s: got %v, want %v", what, err, want)
	}
}

// as runs one request.
func (f fixture) as(user perm.Creds, request func(*Bucket) error) error {
	b, err := f.store.Open(f.bucket, user)
	if err != nil {
		return err
	}
	defer b.Close()
	return request(b)
}

func bodyOf(data string) Body { return Body{Reader: strings.NewReader(data), Size: int64(len(data))} }

func (f fixture) putBody(user perm.Creds, key string, body Body, cond Condition) error {
	return f.as(user, func(b *Bucket) error {
		_, err := b.Put(key, body, Meta{}, nil, cond)
		return err
	})
}

func (f fixture) put(user perm.Creds, key, data string) error {
	return f.putBody(user, key, bodyOf(data), nil)
}

func (f fixture) get(user perm.Creds, key string) (data string, o Object, err error) {
	err = f.as(user, func(b *Bucket) error {
		r, err := b.Get(key)
		if err != nil {
			return err
		}
		defer r.Close()
		var all bytes.Buffer
		_, err = io.CopyBuffer(struct{ io.Writer }{&all}, io.NewSectionReader(r, 0, r.Size), make([]byte, min(r.Size+1, chunkBytes)))
		data, o = all.String(), r.Object
		return err
	})
	return data, o, err
}

func (f fixture) getError(user perm.Creds, key string) error {
	_, _, err := f.get(user, key)
	return err
}

func (f fixture) holds(key, want string) Object {
	f.Helper()
	got, o, err := f.get(owner, key)
	if err != nil || got != want {
		f.Fatalf("%s: %d bytes %.20q, %v; want %d bytes %.20q", key, len(got), got, err, len(want), want)
	}
	return o
}

func (f fixture) deleteIf(user perm.Creds, key string, cond Condition) error {
	return f.as(user, func(b *Bucket) error {
		outcomes, err := b.Delete(Deletion{key, cond})
		return errors.Join(outcomes[0], err)
	})
}

func (f fixture) delete(user perm.Creds, key string) error { return f.deleteIf(user, key, nil) }

func (f fixture) page(user perm.Creds, q Query) (page Page, err error) {
	err = f.as(user, func(b *Bucket) error {
		page, err = b.List(q)
		return err
	})
	return page, err
}

// list returns the keys and common prefixes of all pages. A prefix ends in "*".
func (f fixture) list(q Query) (rows []string) {
	f.Helper()
	for {
		page, err := f.page(owner, q)
		f.must(err)
		onPage := slices.Clone(page.Prefixes)
		for _, o := range page.Objects {
			onPage = append(onPage, o.Key)
		}
		slices.Sort(onPage)
		for _, row := range onPage {
			if slices.Contains(page.Prefixes, row) {
				row += "*"
			}
			rows = append(rows, row)
		}
		if !page.Truncated {
			return rows
		}
		if len(onPage) != q.Max {
			f.Fatalf("%+v: a page before the last has %q", q, onPage)
		}
		q.After, q.Began = page.Last, page.Began
	}
}

func (f fixture) path(name string) string { return filepath.Join(f.dir, name) }

func (f fixture) write(name, data string, mode fs.FileMode) {
	f.Helper()
	f.must(os.MkdirAll(filepath.Dir(f.path(name)), 0o755))
	f.must(os.WriteFile(f.path(name), []byte(data), mode))
	f.must(os.Chmod(f.path(name), mode))
}

func (f fixture) mkdir(name string, mode fs.FileMode) {
	f.Helper()
	f.must(os.MkdirAll(f.path(name), mode))
	f.must(os.Chmod(f.path(name), mode))
}

// shows checks all names below the bucket's directory, as the mount sees them.
func (f fixture) shows(want ...string) {
	f.Helper()
	var got []string
	f.must(fs.WalkDir(os.DirFS(f.dir), ".", func(name string, _ fs.DirEntry, err error) error {
		got = append(got, name)
		return err
	}))
	if !slices.Equal(got[1:], want) {
		f.Errorf("the mount shows %q, want %q", got[1:], want)
	}
}

func md5Of(data string) string {
	sum := md5.Sum([]byte(data))
	return hex.EncodeToString(sum[:])
}

var errCondition = errors.New("the condition does not hold")

// ifETag with "" asks for no object.
func ifETag(etag string) Condition {
	return func(o *Object) error {
		if o == nil && etag == "" || o != nil && o.ETag == etag {
			return nil
		}
		return errCondition
	}
}
