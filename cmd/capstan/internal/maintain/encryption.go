package maintain

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/app/cluster/encryption"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
	"github.com/capstan-fs/capstan/mon"
)

type reports = []adminc.Answer[encryption.Report]

// admin returns a client that follows the monitors' maps.
func (c *Cluster) admin(ctx context.Context) *adminc.Client {
	admin := c.env.Admin(ctx, "")
	admin.Maps = func() adminc.Maps {
		return adminc.Maps{OSD: c.mons.OSDMap(), FS: c.mons.FSMap(), Mons: c.mons.MonMap().Mons}
	}
	return admin
}

// Encryption asks all daemons, and makes them read their secrets again.
func (c *Cluster) Encryption(ctx context.Context) (*health.Encryption, error) {
	e, _, err := c.checkEncryption(ctx)
	return e, err
}

func (c *Cluster) checkEncryption(ctx context.Context) (*health.Encryption, reports, error) {
	servers, err := c.Servers(ctx)
	if err != nil {
		return nil, nil, err
	}
	admin := c.admin(ctx)
	answers := adminc.SurveyPatiently[encryption.Report](ctx, admin, admin.Names(""), encryption.CommandCheck)
	e := health.EncryptionOf(answers)
	for _, s := range servers {
		if !speaksFor(answers, s) {
			e.Unknown = append(e.Unknown, fmt.Sprintf("server %s: none of its daemons runs", s.Name))
		}
	}
	return e, answers, nil
}

// speaksFor reports whether a daemon of the server was asked. The maps lack those that never started.
func speaksFor(answers reports, s mon.ServerRow) bool {
	names := []string{"mon." + s.Name, "mds." + s.Name}
	for _, d := range s.Disks {
		names = append(names, fmt.Sprintf("osd.%d", d.OSD))
	}
	return slices.ContainsFunc(answers, func(a adminc.Answer[encryption.Report]) bool { return slices.Contains(names, a.Daemon) })
}

// Rotation is the result of Rotate.
type Rotation struct {
	Secret   string   `json:"secret"`   // the fingerprint of the one that seals all keys now
	Resealed int      `json:"resealed"` // key files
	Unneeded []string `json:"unneeded"` // the other secrets of the sources
}

// Rotate makes all daemons seal their keys with the first secret of their sources. It fails unless
// every place of the cluster is known to need no other afterwards.
func (c *Cluster) Rotate(ctx context.Context) (r Rotation, _ error) {
	before, answers, err := c.checkEncryption(ctx)
	if err != nil {
		return r, err
	}
	for _, a := range answers {
		if a.Value.Stray != "" {
			return r, fmt.Errorf("%s: %s; nothing was changed", a.Value.Host, a.Value.Stray)
		}
	}
	if r.Secret, err = commonSecret(before); err != nil {
		return r, fmt.Errorf("%w; nothing was changed", err)
	}
	admin := c.admin(ctx)
	var failures []string
	for _, a := range adminc.SurveyPatiently[encryption.Report](ctx, admin, admin.Names(""), encryption.CommandRotate) {
		if a.Err != nil {
			failures = append(failures, a.Err.Error())
		}
	}
	after, err := c.Encryption(ctx)
	if err != nil {
		return r, fmt.Errorf("keep the old secret, and repeat this command: %w", err)
	}
	if !slices.Equal(after.Secrets(), []string{r.Secret}) || len(after.Unknown) > 0 {
		causes := slices.Compact(slices.Sorted(slices.Values(slices.Concat(failures, after.Unknown))))
		return r, fmt.Errorf("the rotation is not finished: keep the old secret, and repeat this command once all daemons run\n  %s",
			strings.Join(causes, "\n  "))
	}
	if _, err := commonSecret(after); err != nil { // a new reading must have opened every key
		return r, fmt.Errorf("keep the old secret, and repeat this command: %w", err)
	}
	for _, p := range before.Places {
		if p.HasKeyFile() && p.Secret != r.Secret {
			r.Resealed++
		}
	}
	r.Unneeded = []string{}
	for _, s := range after.Sources {
		r.Unneeded = append(r.Unneeded, s.Secrets[min(1, len(s.Secrets)):]...)
	}
	slices.Sort(r.Unneeded)
	r.Unneeded = slices.DeleteFunc(slices.Compact(r.Unneeded), func(f string) bool { return f == r.Secret })
	return r, nil
}

// commonSecret returns the first secret, if all sources work and agree on it.
func commonSecret(e *health.Encryption) (string, error) {
	if len(e.Sources) == 0 {
		return "", errors.New("no daemon has a secret: restart each server with --secret-from first")
	}
	first := e.Sources[0]
	for _, s := range e.Sources {
		if s.Problem != "" || len(s.Secrets) == 0 {
			return "", fmt.Errorf("%s: %s", s.Host, s.Problem)
		}
		if s.Secrets[0] != first.Secrets[0] {
			return "", fmt.Errorf("the first secret is %s on %s, and %s on %s: give all servers the same", first.Secrets[0], first.Host, s.Secrets[0], s.Host)
		}
	}
	return first.Secrets[0], nil
}
