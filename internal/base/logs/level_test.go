package logs

import (
	"strings"
	"testing"

	"github.com/rs/zerolog"
)

func TestDerivedLoggersFollowTheLevel(t *testing.T) {
	var out strings.Builder
	log, level := Adjustable(zerolog.New(&out).Level(zerolog.InfoLevel))
	derived := log.With().Str("daemon", "osd.0").Logger()
	derived.Debug().Msg("hidden")
	if err := level.Set("debug"); err != nil {
		t.Fatal(err)
	}
	derived.Debug().Msg("shown")
	derived.Trace().Msg("hidden")
	if text := out.String(); strings.Contains(text, "hidden") || !strings.Contains(text, "shown") {
		t.Error(text)
	}
}
