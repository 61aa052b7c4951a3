package dashboard

import (
	"context"
	"encoding/json"
	"maps"
	"time"
)

const (
	inodeAge     = 1500 * time.Millisecond // for which all pages get the same answer
	inodeSpacing = 500 * time.Millisecond  // between two questions to ranks
	inodeTimeout = 3 * time.Second         // for a rank's answer
	inodeQueue   = 8 * time.Second         // for a page's turn
)

// inodeAnswer is what `capstan locks --json` prints, or why there is nothing.
type inodeAnswer struct {
	Value json.RawMessage `json:"value,omitempty"`
	Error string          `json:"error,omitempty"`

	at time.Time
}

// inodeCache asks about one inode at a time, so that ranks get at most two questions a second
// whatever the pages ask. That also bounds its size.
type inodeCache struct {
	ask func(ctx context.Context, name string) (json.RawMessage, error)

	turn    chan struct{} // its one slot guards the rest
	answers map[string]inodeAnswer
	last    time.Time
}

func newInodeCache(ask func(context.Context, string) (json.RawMessage, error)) *inodeCache {
	return &inodeCache{ask: ask, turn: make(chan struct{}, 1), answers: map[string]inodeAnswer{}}
}

func (c *inodeCache) get(ctx context.Context, name string) inodeAnswer {
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
	case <-ctx.Done():
		return inodeAnswer{Error: ctx.Err().Error()}
	case <-time.After(inodeQueue):
		return inodeAnswer{Error: "too many pages ask about different paths"}
	}
	maps.DeleteFunc(c.answers, func(_ string, a inodeAnswer) bool { return time.Since(a.at) > inodeAge })
	a, ok := c.answers[name]
	if !ok {
		time.Sleep(inodeSpacing - time.Since(c.last))
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), inodeTimeout) // other pages share the answer
		defer cancel()
		var err error
		if a.Value, err = c.ask(ctx, name); err != nil {
			a.Error = err.Error()
		}
		a.at = time.Now()
		c.answers[name], c.last = a, a.at
	}
	return a
}
