package client_test

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/client/fakerank"
	"github.com/capstan-fs/capstan/wire"
)

// The new rank would wait for a session that is left behind, and make everybody else wait too.
func TestCloseFollowsAFailover(t *testing.T) {
	for range 20 {
		for _, stillKnown := range []bool{true, false} {
			rank := fakerank.New()
			c, err := client.New(t.Context(), client.Config{Cluster: rank})
			if err != nil {
				t.Fatal(err)
			}
			rank.Fail(stillKnown)
			if err := c.Close(t.Context()); err != nil {
				t.Fatal(err)
			}
			sent := func(kind wire.Type) bool {
				return slices.ContainsFunc(rank.Sent(), func(m wire.Message) bool { return m.WireType() == kind })
			}
			if !sent(wire.TReconnect) || stillKnown && !sent(wire.TSessionClose) {
				t.Fatalf("the rank got only %v", rank.Sent())
			}
		}
	}
}
