// Command objects CONF BUCKET FILE stores FILE twice, as the S3 gateway of a release does: as the
// object "dir/put", and as the first part of an unfinished upload of "dir/parts". .ci/release-run
// builds it with the release's store, because a whole gateway takes minutes to compile.
package main

import (
	"bytes"
	"context"
	"log"
	"os"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/s3/store"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}

func main() {
	ctx := context.Background()
	env := must(connect.ToolEnv(must(conf.Load(os.Args[1]))))
	session := must(vfs.Connect(ctx, env, "test", ""))
	objects := must(store.New(session, zerolog.New(os.Stderr)))
	bucket := must(objects.Open(os.Args[2], perm.Creds{UID: 1000, GID: 1000}))
	data := must(os.ReadFile(os.Args[3]))

	body := func() store.Body { return store.Body{Reader: bytes.NewReader(data), Size: int64(len(data))} }
	meta := store.Meta{Headers: map[string]string{"Content-Type": "text/csv"}, User: map[string]string{"run": "7"}}
	tags := map[string]string{"team": "blue"}
	must(bucket.Put("dir/put", body(), meta, tags, nil))
	id := must(bucket.BeginUpload("dir/parts", meta, tags, store.Checksum{}))
	upload := must(bucket.Upload("dir/parts", id))
	must(upload.PutPart(1, body()))

	bucket.Close()
	if err := session.Close(ctx); err != nil {
		log.Fatal(err)
	}
}
