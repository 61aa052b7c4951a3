package main

import (
	"strings"
	"testing"
)

func TestVersionIsAVerbAndAFlag(t *testing.T) {
	for _, arg := range []string{"version", "--version"} {
		var out strings.Builder
		cmd := root()
		cmd.SetOut(&out)
		cmd.SetArgs([]string{arg})
		if err := cmd.Execute(); err != nil || !strings.HasPrefix(out.String(), "capstan "+release()+" (revision ") {
			t.Errorf("capstan %s prints %q: %v", arg, &out, err)
		}
	}
}
