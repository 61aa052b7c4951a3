package archtest

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// Package client imports kernelcache, but only the calls of a mount may reach its code.
func TestLibraryDoesNotLinkTheKernelCache(t *testing.T) {
	t.Parallel()
	program := filepath.Join(t.TempDir(), "library")
	build := exec.CommandContext(t.Context(), "go", "build", "-o", program, "./testdata/library")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	linked, err := os.ReadFile(program)
	if err != nil {
		t.Fatal(err)
	}
	// A Go program holds the name of each of its functions, for stack traces.
	if !bytes.Contains(linked, []byte("client/internal/fileio.(*Files).")) {
		t.Fatal("the program lacks the names of functions that it needs")
	}
	if bytes.Contains(linked, []byte("client/internal/kernelcache.(*Cache).")) {
		t.Error("the library links kernelcache.Cache; go build -ldflags=-dumpdep shows through what")
	}
}
