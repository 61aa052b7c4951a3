// Package keyring is the monitors' record of a cluster's CA, keys and join tokens. A Ring is an
// immutable value that Raft replicates as a series of edits. The package does no cryptography and
// reads no clock.
package keyring

import (
	"fmt"
	"path"
	"regexp"
	"strings"

	"github.com/capstan-fs/capstan/wire"
)

// Limits of a ring.
const (
	MaxKeys   = 250_000
	FewKeys   = 20_000 // the limit before version 0.6.0
	MaxTokens = 1000   // that have not expired
	MaxName   = 128
	MaxPath   = 4095
)

// Ring holds secrets: it must never be sent to a client or logged.
type Ring struct {
	// Epoch rises with every edit but Renewed, at least to the time in Unix microseconds. Key ids are epochs, so
	// they stay unique after the monitors are restored from a backup.
	Epoch    uint64
	CACert   []byte // DER
	CAKey    []byte // Ed25519 seed
	Required bool   // false while an open cluster is being secured
	Tokens   []Token

	Departures []Departure // oldest first
	Generation uint64      // of the CA; 0 for the first
	Next       *NextCA     // nil unless the CA is being replaced

	keys    table
	pending idSet // in place of Next.Pending
}

// Key is a key in force.
type Key struct {
	_msgpack struct{} `msgpack:",as_array"`
	Identity wire.Identity
	Public   []byte // Ed25519
	Created  int64  // Unix microseconds
	Private  []byte `wire:"optional"`   // Ed25519 seed, only of a shared key
	Unused   bool   `wire:"optional,3"` // of a shared key: no file has its present private half
}

// Token lets hosts enrol until it expires.
type Token struct {
	_msgpack   struct{} `msgpack:",as_array"`
	Hash       [32]byte // SHA-256 of its secret
	ClientOnly bool
	Created    int64 // Unix microseconds
	Expires    int64
	Creator    wire.KeyID `wire:"optional,3"` // 0: unknown
	CA         uint64     `wire:"optional,3"` // the generation of the CA that it names
}

// Name identifies the token in listings. The colon sets it apart from the names of keys.
func (t Token) Name() string { return fmt.Sprintf("token:%x", t.Hash[:6]) }

var validName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._@-]*$`)

// Check reports whether a key may have this identity.
func Check(id wire.Identity) error {
	if _, err := wire.ParseRole(id.Role.String()); err != nil {
		return err
	}
	switch p := id.Path; {
	case len(id.Name) > MaxName || !validName.MatchString(id.Name):
		return fmt.Errorf("key name %.150q: use 1 to %d letters, digits and . _ @ -, starting with a letter or digit", id.Name, MaxName)
	case len(p) > MaxPath:
		return fmt.Errorf("the path has %d bytes; the limit is %d", len(p), MaxPath)
	case p != "" && (p == "/" || p[0] != '/' || path.Clean(p) != p || strings.ContainsRune(p, 0)):
		return fmt.Errorf("path %q: give a directory from the root of the file system, such as /projects/a, without . or .. in it", p)
	case id.Role != wire.RoleClient && (p != "" || id.ReadOnly || id.RootSquash):
		return fmt.Errorf("only a client key can be restricted: with role %v it could create an unrestricted one", id.Role)
	}
	return nil
}
