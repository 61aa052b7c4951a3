package monc

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/msgr"
)

// silentNetwork is one whose TLS handshakes are never answered.
type silentNetwork struct{ msgr.Network }

func (silentNetwork) Dial(ctx context.Context, _ string) (net.Conn, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// Commands print nothing for context.Canceled, which they take for Ctrl-C.
func TestDialOfASilentMonitorReportsItsDeadline(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	_, err := Dial(ctx, Config{Net: silentNetwork{}, Addrs: []string{"monitor:1"}})
	if !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		t.Fatalf("got %v, want the deadline", err)
	}
}
