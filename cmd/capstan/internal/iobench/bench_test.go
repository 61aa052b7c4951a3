package iobench

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// run checks that the benchmark leaves its parent directory as it was.
func run(ctx context.Context, t *testing.T, client FS, onResult func(Result) error) (Report, error) {
	dir := t.TempDir()
	b := Bench{Clients: slices.Repeat([]FS{client}, 3), Bytes: 3 * hardTransfer, Files: 5, Time: time.Hour,
		OnProgress: func(Result) {}, OnResult: onResult, OnAbort: func(string) {}}
	report, err := b.Run(ctx, dir)
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
	return report, err
}

func ignore(Result) error { return nil }

func TestPhasesCoverAllThatWasWritten(t *testing.T) {
	report, err := run(t.Context(), t, Local{}, ignore)
	var got []int64
	for _, r := range report.Phases {
		got = append(got, r.Amount)
	}
	const easyBytes, hardBytes = 3 * easyTransfer, 9 * hardTransfer
	want := []int64{easyBytes, 15, hardBytes, 15, 30, easyBytes, 15, hardBytes, 15, 15, 15, 15}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("amounts %v, %v; want %v", got, err, want)
	}
}

func TestInterruptedRunCleansUp(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	_, err := run(ctx, t, Local{}, func(Result) error { cancel(); return nil })
	if !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

// misreading returns the data of a later offset for the files whose path has a word.
type misreading struct {
	Local
	word string
}

type shiftedFile struct{ File }

func (f shiftedFile) ReadAt(b []byte, off int64) (int, error) { return f.File.ReadAt(b, off+8) }

func (m misreading) OpenFile(name string, flags int) (File, error) {
	f, err := m.Local.OpenFile(name, flags)
	if err == nil && strings.Contains(name, m.word) {
		f = shiftedFile{f}
	}
	return f, err
}

func TestWrongDataFailsTheRun(t *testing.T) {
	for _, word := range []string{"ior-easy", "ior-hard", "mdtest-hard"} {
		_, err := run(t.Context(), t, misreading{word: word}, ignore)
		if err == nil || !strings.HasPrefix(err.Error(), word+"-read") || !strings.Contains(err.Error(), "not what was written") {
			t.Errorf("%s: %v", word, err)
		}
	}
}
