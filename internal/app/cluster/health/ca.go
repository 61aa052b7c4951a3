package health

import (
	"context"
	"encoding/json"
	"errors"
	"strings"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/monc"
	"github.com/capstan-fs/capstan/wire"
)

// addCA warns while a removed server's disk holds the CA's key, or while the CA is being replaced.
// Older monitors refuse the question.
func (s *Status) addCA(ctx context.Context, e *connect.Env, m *monc.Client) error {
	if id := auth.IdentityOf(e.Net); id == nil || id.Role == wire.RoleClient {
		return nil
	}
	ca, err := auth.Admin(func(ctx context.Context, words ...string) (json.RawMessage, error) {
		return connect.MonCommand(ctx, m, words...)
	}).CA(ctx)
	if _, refused := errors.AsType[*mon.Refused](err); refused {
		return nil
	}
	if ca.Next != "" {
		s.warn(warn("CA_REPLACING", "cluster", "", "the CA is being replaced, and the old one is still trusted"))
	}
	if len(ca.ExposedBy) > 0 {
		s.warn(warn("CA_EXPOSED", "cluster", "", "the CA's private key is on the disk of a removed server: %s", strings.Join(ca.ExposedBy, ", ")))
	}
	return err
}
