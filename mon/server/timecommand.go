package server

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/wire"
)

// answerTime answers the command "time", for which the core has no clock. It returns nil for any other.
func answerTime(m *wire.MonCommand) *wire.MonCommandReply {
	var words []string
	if json.Unmarshal(m.Args, &words) != nil || !slices.Equal(words, []string{"time"}) {
		return nil
	}
	return &wire.MonCommandReply{JSON: fmt.Appendf(nil, "%q", time.Now().UTC().Format(time.RFC3339Nano))}
}
