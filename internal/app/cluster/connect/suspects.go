package connect

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/capstan-fs/capstan/internal/triage"
	"github.com/capstan-fs/capstan/mon"
)

// ParseSuspects reads the result of the monitors' command "suspects", which lists the half-broken
// parts. Older monitors refuse it, and know of none.
func ParseSuspects(reply json.RawMessage, err error) ([]triage.Finding, error) {
	if _, older := errors.AsType[*mon.Refused](err); older {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var findings []triage.Finding
	if err := json.Unmarshal(reply, &findings); err != nil {
		return nil, fmt.Errorf("the monitors' list of suspects: %w", err)
	}
	return findings, nil
}
