package logs

import (
	"fmt"
	"os"
	"regexp"
	"testing"

	"golang.org/x/sys/unix"
)

func TestOnlyTheJournalGetsPriorities(t *testing.T) {
	for want, ofJournal := range map[string]bool{`^<4>\{.*\n<6>\{.*\n$`: true, `^\{.*\n\{.*\n$`: false} {
		f, err := os.Create(t.TempDir() + "/log")
		if err != nil {
			t.Fatal(err)
		}
		var st unix.Stat_t
		if err := unix.Stat(f.Name(), &st); err != nil {
			t.Fatal(err)
		}
		if !ofJournal {
			st.Ino++
		}
		t.Setenv("JOURNAL_STREAM", fmt.Sprintf("%d:%d", st.Dev, st.Ino))
		log, err := New("info", f)
		if err != nil {
			t.Fatal(err)
		}
		log.Warn().Msg("first")
		log.Info().Msg(`"level":"error"`)
		if got, err := os.ReadFile(f.Name()); err != nil || !regexp.MustCompile(want).Match(got) {
			t.Errorf("the log is %q: %v", got, err)
		}
	}
}
