package capstanfs_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log"

	"github.com/capstan-fs/capstan/capstanfs"
)

func Example() {
	if err := saveResult(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func saveResult(ctx context.Context) (err error) {
	fsys, err := capstanfs.Connect(ctx, capstanfs.Options{Conf: "/etc/capstan/capstan.conf"})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, fsys.Close(ctx)) }()

	if err := fsys.MkdirAll("/scratch/run1", 0o755); err != nil {
		return err
	}
	if err := fsys.WriteFile("/scratch/run1/result", []byte("42\n"), 0o644); err != nil {
		return err
	}
	results, err := fs.Glob(fsys.DirFS("/scratch"), "*/result")
	fmt.Println(results)
	return err
}
