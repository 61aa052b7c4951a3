package clustertest

import (
	"context"
	"crypto/rand"
	"testing"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/wire"
)

// Session connects a client without a mount, until the test ends.
func Session(t testing.TB, env *connect.Env) *vfs.Session {
	t.Helper()
	s, err := vfs.Connect(t.Context(), env, "test", "")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), testkit.TimeLeft(t))
		defer cancel()
		if err := s.Close(ctx); err != nil {
			t.Errorf("close the session: %v", err)
		}
	})
	return s
}

// ClientKey returns the environment of a tool with a new client key, which has the limits of id.
func ClientKey(t testing.TB, id wire.Identity) *connect.Env {
	t.Helper()
	id.Name, id.Role = "test."+rand.Text(), wire.RoleClient
	c, err := auth.Admin(Admin(t).MonCommand).Create(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	return Env(t, c)
}
