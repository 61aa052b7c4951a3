// Command library uses the Go library and mounts nothing. It is linked, never run.
package main

import (
	"context"
	"log"

	"github.com/capstan-fs/capstan/capstanfs"
)

func main() {
	ctx := context.Background()
	fsys, err := capstanfs.Connect(ctx, capstanfs.Options{})
	if err != nil {
		log.Fatal(err)
	}
	log.Print(fsys.WriteFile("/a", nil, 0o644))
	log.Print(fsys.ReadFile("/a"))
	log.Print(fsys.Close(ctx))
}
