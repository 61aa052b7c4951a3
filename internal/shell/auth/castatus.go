package auth

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"strconv"

	"github.com/capstan-fs/capstan/internal/shell/auth/keyring"
)

// CAStatus describes the cluster's CA.
type CAStatus struct {
	Fingerprint string   `json:"fingerprint"`
	ExposedBy   []string `json:"exposed_by,omitempty"` // removed servers whose disks hold its key

	// While it is being replaced:
	Next           string `json:"next_fingerprint,omitempty"`
	NextGeneration uint64 `json:"next_generation,omitempty"`
}

// Progress is the answer to an attempt to retire the old CA.
type Progress struct {
	Finished   bool     `json:"finished"`
	Dependents []string `json:"dependents"` // what still needs the old CA, with advice
	Revoked    []string `json:"revoked"`    // join tokens, which name the old CA
}

// fingerprint identifies a CA's certificate.
func fingerprint(der []byte) string {
	sum := sha256.Sum256(der)
	return hex.EncodeToString(sum[:])
}

func caStatus(ring *keyring.Ring) CAStatus {
	s := CAStatus{Fingerprint: fingerprint(ring.CACert), ExposedBy: ring.ExposedBy()}
	if ring.Next != nil {
		s.Next, s.NextGeneration = fingerprint(ring.Next.Cert), ring.Next.Generation
	}
	return s
}

func trusts(ring *keyring.Ring, ca []byte) bool {
	return bytes.Equal(ca, ring.CACert) || bytes.Equal(ca, ring.NewestCert())
}

// SharesCA reports whether a monitor with this key could serve from ring.
func SharesCA(key string, ring *keyring.Ring) bool {
	cs, err := parseCredentials(key)
	return err == nil && (trusts(ring, cs[0].ca.Raw) || trusts(ring, cs.newest().ca.Raw))
}

// ReplaceCA makes the cluster trust a second CA, unless it does already.
func (a Admin) ReplaceCA(ctx context.Context) (CAStatus, error) {
	reply, err := a.call(ctx, "replace-ca")
	return reply.CA, err
}

// Dependents describes what still needs the old CA.
func (a Admin) Dependents(ctx context.Context) ([]string, error) {
	reply, err := a.call(ctx, "ca-dependents")
	return reply.Progress.Dependents, err
}

// RetireCA leaves only the CA of a generation, if nothing needs the old one. With force, only the
// running monitors count.
func (a Admin) RetireCA(ctx context.Context, generation uint64, force bool) (Progress, error) {
	verb := "retire-ca"
	if force {
		verb += "-force"
	}
	reply, err := a.call(ctx, verb, strconv.FormatUint(generation, 10))
	return reply.Progress, err
}

// CA returns the state of the cluster's CA.
func (a Admin) CA(ctx context.Context) (CAStatus, error) {
	reply, err := a.call(ctx, "ca")
	return reply.CA, err
}

// CheckRemoval returns what `server rm` would revoke. It fails if that includes the caller's key.
func (a Admin) CheckRemoval(ctx context.Context, server string) (Removal, error) {
	reply, err := a.call(ctx, "check-removal", server)
	return reply.Removal, err
}
