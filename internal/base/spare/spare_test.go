package spare

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/internal/base/repairlog"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// No program can change a file and keep its stamp, so the faults of a disk are tried on the decision.
func TestOnlyAProgramChangesTheStamp(t *testing.T) {
	current, earlier, unknown := stamp{2, 20}, stamp{1, 10}, stamp{2, 30}
	r := record{Content: []byte("a=1"), Stamps: []stamp{current, earlier}}
	for _, c := range []struct {
		content string
		stamp   stamp
		want    string
	}{
		{"a=1", current, ""},
		{"a=1", unknown, ""},
		{"a=3", unknown, ""},
		{"a=1 b=2", current, ""},
		{"a=3", current, "was garbled"},
		{"a=", current, "was cut"},
		{"a=0", earlier, "had gone back to an older version"},
	} {
		if got := r.damageOf(version{content: []byte(c.content), stamp: c.stamp}, true); got != c.want {
			t.Errorf("%q with %v: %q, want %q", c.content, c.stamp, got, c.want)
		}
	}
}

func TestMendKeepsEditsAndUndoesDamage(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "f.json")
	write := func(path, text string) { must(t, os.WriteFile(path, []byte(text), 0o640)) }
	mend := func(want, logged string) {
		t.Helper()
		must(t, Mend(path, JSON))
		v, err := readVersion(path)
		must(t, err)
		log, err := repairlog.Read(dir)
		must(t, err)
		if text := strings.Join(log, "\n"); string(v.content) != want || v.mode != 0o640 || !strings.Contains(text, logged) || logged == "" && text != "" {
			t.Fatalf("the file has %q and mode %v, and the log %q", v.content, v.mode, text)
		}
		_, err = repairlog.Clear(dir)
		must(t, err)
	}
	const edited = `{"a": 22}`
	write(path, `{"a": 1}`)
	mend(`{"a": 1}`, "")
	write(path, edited)
	mend(edited, "")
	must(t, os.Remove(path))
	mend(edited, "f.json was missing")
	write(path, strings.Repeat("\x00", 20))
	mend(edited, "f.json was garbled")
	write(PathOf(path), `{"format": 1}`)
	mend(edited, "spare.new was damaged")

	write(path, `{"a": 22,, "b": 3}`)
	if err := Mend(path, JSON); err == nil || !strings.Contains(err.Error(), "`mv "+path+" "+path+".bad`") {
		t.Fatalf("after a mistaken edit: %v", err)
	}
	must(t, os.Rename(path, path+".bad"))
	mend(edited, "was missing")
}
