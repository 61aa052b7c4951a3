package scratch

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/internal/testkit/clustertest"
	"github.com/capstan-fs/capstan/internal/testkit/errtest"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
	"github.com/capstan-fs/capstan/wire"
)

// A negative age puts the cut-off after every time in the scene, whatever the cluster's clock lags.
const anyAge = -time.Hour

func (s *scene) print(pr *Printer, age time.Duration) error {
	pr.Progress = s.Log
	return pr.Run(s.Context(), s.env, &s.purge, Tree{Path: s.clusterPath("tree")}, age)
}

func TestFilesYoungerThanTheAgeStay(t *testing.T) {
	s := newScene(t, files{"tree/file": "data"})
	s.cutOff()
	var out bytes.Buffer
	treetest.Must(t, s.print(&Printer{Out: &out}, 24*time.Hour))

	if !strings.HasPrefix(out.String(), "deleted 0 of 1 files") {
		t.Errorf("the output is %q", &out)
	}
	clustertest.Expect(t, s.dir, files{"tree/file": "data"})
}

func TestFileNameCannotForgeALineOfTheReport(t *testing.T) {
	s := newScene(t, files{"tree/" + treetest.OddName: ""})
	s.cutOff()
	var out bytes.Buffer
	treetest.Must(t, s.print(&Printer{Out: &out}, anyAge))

	if text := out.String(); strings.Count(text, "\n") != 2 || strings.Contains(text, "\x1b") || !strings.Contains(text, "tree/odd") {
		t.Errorf("the output is %q, want a line for the file and the summary", text)
	}
}

func TestJSONReportHasEachFileAndASummary(t *testing.T) {
	s := newScene(t, files{"tree/file": "data"})
	s.cutOff()
	s.purge.Apply = false
	var out bytes.Buffer
	treetest.Must(t, s.print(&Printer{Out: &out, JSON: true}, anyAge))

	var file File
	var summary Summary
	lines := json.NewDecoder(&out)
	treetest.Must(t, lines.Decode(&file), lines.Decode(&summary))
	if file.Outcome != Unused || file.Path != s.clusterPath("tree/file") || file.Size != 4 {
		t.Errorf("the file is reported as %+v", file)
	}
	if summary.Applied || summary.Totals != (Totals{Dirs: 1, Files: 1, Unused: 1, Bytes: 4}) {
		t.Errorf("the summary is %#v", summary)
	}
}

func TestCommandFailsIfItsOutputIsLost(t *testing.T) {
	s := newScene(t, files{"tree/file": ""})
	s.cutOff()
	reader, writer := io.Pipe()
	treetest.Must(t, reader.Close())
	if err := s.print(&Printer{Out: writer}, anyAge); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("got %v", err)
	}
}

func TestCommandFailsIfAFileCouldNotBeDeleted(t *testing.T) {
	s := newScene(t, files{"tree/file": ""})
	treetest.Must(t, os.Chmod(s.dir, 0o755), os.Chmod(s.dir+"/tree", 0o555))
	s.cutOff()
	s.env = clustertest.ClientKey(t, wire.Identity{RootSquash: true})
	errtest.Contains(t, s.print(&Printer{Out: io.Discard}, anyAge), "1 files or directories could not be purged")
}
