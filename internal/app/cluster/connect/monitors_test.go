package connect

import (
	"context"
	"errors"
	"net"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/msgr"
)

func TestUnreachableMonitorIsReportedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := &Env{Net: refusingNetwork{}, Conf: conf.Default()}
		e.Conf.MonAddrs = []string{"127.0.0.1:1"}
		_, err := e.DialMonitors(t.Context())
		const want = "no monitor answers at 127.0.0.1:1 within 10 s: is the cluster running? (dial: connection refused)"
		if !errors.Is(err, syscall.ECONNREFUSED) || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	})
}

type refusingNetwork struct{ msgr.Network }

func (refusingNetwork) Dial(context.Context, string) (net.Conn, error) {
	return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
}
