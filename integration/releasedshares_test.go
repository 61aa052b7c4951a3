package integration

import (
	"bytes"
	"crypto/md5"
	"fmt"
	"io"
	"os"
	"reflect"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/s3/registry"
	"github.com/capstan-fs/capstan/internal/app/s3/store"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/app/volume"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

// storedAdoptions are two adopted volumes, which exist since 0.4.0: a directory and its snapshot.
type storedAdoptions struct {
	t     *testing.T
	c     *harness.Cluster
	keys  string // a directory with a key for each volume
	infos []volume.Info
}

func (s *storedAdoptions) write(mnt string) {
	t, c := s.t, s.c
	s.keys = t.TempDir()
	sh(t, mnt, "mkdir adopted; echo old >adopted/f; mkdir adopted/.snap/s; echo new >adopted/f; sync adopted/f")
	c.Must("volume", "adopt", "live", "/adopted")
	c.Must("volume", "adopt", "frozen", "/adopted/.snap/s")
	for _, name := range []string{"live", "frozen"} {
		c.Must("volume", "key", name, "--out", s.keys+"/"+name)
		s.infos = append(s.infos, resultOf[volume.Info](t, c, "volume", "info", name))
	}
}

func (s *storedAdoptions) checkAndRemove(mnt string) {
	t, c := s.t, s.c
	for _, want := range s.infos {
		if got := resultOf[volume.Info](t, c, "volume", "info", want.Name); !got.Adopted || !reflect.DeepEqual(got, want) {
			t.Errorf("an adopted volume after the upgrade: %+v, want %+v", got, want)
		}
	}
	live, frozen := c.Mount("--conf", s.keys+"/live"), c.Mount("--conf", s.keys+"/frozen")
	sh(t, live, "echo upgraded >>f")
	wantContents(t, frozen+"/f", []byte("old\n"))
	failsWith(t, "a write to an adopted snapshot", writeSynced(frozen+"/g", nil), syscall.EROFS)
	c.Unmount(live)
	c.Unmount(frozen)

	c.Must("volume", "rm", "live")
	c.Must("volume", "rm", "frozen")
	wantContents(t, mnt+"/adopted/f", []byte("new\nupgraded\n"))
	sh(t, mnt, "rmdir adopted/.snap/s; rm -r adopted")
}

// storedBucket is what S3 stores since 0.4.0: a bucket, a key, an object and an unfinished upload.
type storedBucket struct {
	t       *testing.T
	c       *harness.Cluster
	version string
	key     registry.Key
	data    []byte // of the object, and of the upload's part
}

func (s *storedBucket) write(mnt string) {
	t, c := s.t, s.c
	must(t, os.Chown(mkdir(t, mnt+"/bucket"), 1000, 1000))
	add := []string{"s3", "bucket", "add", "results", "/bucket"}
	if releasedSince(s.version, "0.5.0") {
		add = append(add, "--umask", "027")
	}
	c.Must(add...)
	s.key = resultOf[registry.Key](t, c, "s3", "key", "create", "--user", "1000", "--groups", "1000,50")
	s.data = noise(3, store.MinPartBytes)
	file := t.TempDir() + "/data"
	must(t, os.WriteFile(file, s.data, 0o600))
	mustExec(t, "../.ci/release-run", s.version, "testdata/objects/main.go", c.Conf(), "results", file)
}

func (s *storedBucket) checkAndRemove(mnt string) {
	s.checkObjects()
	if releasedSince(s.version, "0.5.0") {
		says(s.t, s.c, []string{`"umask": "027"`}, "s3", "bucket", "ls", "--json")
	}
	wantContents(s.t, mnt+"/bucket/dir/put", s.data)
	s.c.Must("s3", "key", "rm", s.key.ID)
	s.c.Must("s3", "bucket", "rm", "results")
	sh(s.t, mnt, "rm -r bucket .s3")
}

// checkObjects acts as a gateway of this build.
func (s *storedBucket) checkObjects() {
	t := s.t
	config, err := conf.Load(s.c.Conf())
	must(t, err)
	env, err := connect.ToolEnv(config)
	must(t, err)
	session, err := vfs.Connect(t.Context(), env, "test", "")
	must(t, err)
	defer func() { must(t, session.Close(t.Context())) }()
	objects, err := store.New(session, zerolog.New(t.Output()))
	must(t, err)
	key, err := objects.Registry.Key(s.key.ID)
	if err != nil || key.Secret == "" || !reflect.DeepEqual(key, s.key) {
		t.Fatalf("the access key after the upgrade: %+v, %v, want %+v", key, err, s.key)
	}
	bucket, err := objects.Open("results", key.Creds())
	must(t, err)
	defer bucket.Close()

	etag := fmt.Sprintf("%x", md5.Sum(s.data))
	if got := s.wantObject(bucket, "dir/put", s.data).ETag; got != etag {
		t.Errorf("the ETag after the upgrade is %s, want %s", got, etag)
	}
	s.finishUpload(bucket, etag)
}

func (s *storedBucket) finishUpload(bucket *store.Bucket, firstETag string) {
	const key, end = "dir/parts", "upgraded"
	t := s.t
	uploads, err := bucket.Uploads()
	if err != nil || len(uploads) != 1 {
		t.Fatalf("uploads after the upgrade: %+v, %v, want one", uploads, err)
	}
	upload, err := bucket.Upload(key, uploads[0].ID)
	must(t, err)
	last, err := upload.PutPart(2, store.Body{Reader: strings.NewReader(end), Size: int64(len(end))})
	must(t, err)
	parts := []store.PartRef{{Number: 1, ETag: firstETag}, {Number: 2, ETag: last.ETag}}
	_, err = bucket.Complete(store.Completion{Key: key, ID: uploads[0].ID, Parts: parts})
	must(t, err)
	s.wantObject(bucket, key, slices.Concat(s.data, []byte(end)))
}

func (s *storedBucket) wantObject(bucket *store.Bucket, key string, want []byte) store.Object {
	t := s.t
	t.Helper()
	r, err := bucket.Get(key)
	must(t, err)
	defer r.Close()
	if got, err := io.ReadAll(io.NewSectionReader(r, 0, r.Size)); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%s is wrong: %d of %d bytes, %v", key, len(got), len(want), err)
	}
	if r.Headers["Content-Type"] != "text/csv" || r.User["run"] != "7" || r.Tags["team"] != "blue" {
		t.Errorf("%s lacks its metadata: %+v", key, r.Object)
	}
	return r.Object
}
