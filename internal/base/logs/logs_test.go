package logs

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
)

func TestRepeatedErrorsAreFolded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		f := newFolder(&out)
		log := zerolog.New(f).With().Timestamp().Logger()
		for i := range 50 {
			log.Error().Str("from", fmt.Sprint("127.0.0.1:", 40000+i)).Msg("refused")
			log.Error().Int("ino", i).Msg("lost")
			log.Warn().Msg("audit")
			time.Sleep(foldWindow / 100)
		}
		time.Sleep(3 * foldWindow)
		log.Error().Str("from", "127.0.0.1:1").Msg("refused")
		for text, want := range map[string]int{`"refused"}`: 2, `"refused","repeated":49}`: 1, "lost": 50, "audit": 50} {
			if got := strings.Count(out.String(), text); got != want {
				t.Errorf("%d lines with %s, want %d", got, text, want)
			}
		}
		if len(f.seen) != 1 {
			t.Errorf("%d lines are tracked, want the last one only", len(f.seen))
		}
	})
}

func TestTerminalLinesCannotBeForged(t *testing.T) {
	var out strings.Builder
	log := zerolog.New(console(&out))
	log.Info().Str("file", "a\nb").Msg("c\nd")
	if strings.Count(out.String(), "\n") != 1 {
		t.Errorf("got %q", out.String())
	}
}

func TestMountAlwaysHasALog(t *testing.T) {
	state, temp := t.TempDir(), t.TempDir()
	t.Setenv("TMPDIR", temp)
	for home, want := range map[string]string{state: state + "/capstan/mount-mnt-a.log", os.DevNull: temp + "/capstan-mount-"} {
		t.Setenv("XDG_STATE_HOME", home)
		if got, err := MountFile(filepath.Join(temp, "x.conf"), "/mnt/a"); err != nil || !strings.HasPrefix(got, want) {
			t.Errorf("got %q, %v, want %q", got, err, want)
		}
	}
}
