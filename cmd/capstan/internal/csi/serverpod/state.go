package serverpod

import (
	"bytes"
	"encoding/json"
	"os"

	"github.com/capstan-fs/capstan/internal/base/atomicfile"
)

// podState is what the process of a pod tells its readiness probe.
type podState struct {
	Waits   string   `json:"waits,omitempty"`   // why the daemons do not run
	Servers []string `json:"servers,omitempty"` // those that have a pod; empty: all
	Pods    string   `json:"pods,omitempty"`    // selects those pods
}

type stateFile struct {
	path    string // empty: there is none
	written []byte
}

func (f *stateFile) write(state podState) error {
	text, err := json.Marshal(state)
	if err != nil || f.path == "" || bytes.Equal(text, f.written) {
		return err
	}
	if err := atomicfile.Write(f.path, text, 0o644); err != nil {
		return err
	}
	f.written = text
	return nil
}

func readState(path string) (state podState, _ error) {
	if path == "" {
		return state, nil
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return state, err
	}
	return state, json.Unmarshal(text, &state)
}
