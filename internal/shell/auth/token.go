package auth

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/internal/shell/auth/keyring"
)

// How long a join token lasts.
const (
	DefaultTokenTTL = 24 * time.Hour
	MaxTokenTTL     = 365 * 24 * time.Hour
)

const tokenPrefix = "capstan1-"

// Token is a join token. The hash proves the cluster to the host, the secret the host to the cluster.
type Token struct {
	Addrs  []string // of the monitors
	caHash [sha256.Size]byte
	secret [16]byte
}

func newToken(addrs []string) (Token, error) {
	t := Token{Addrs: addrs}
	_, err := rand.Read(t.secret[:])
	return t, err
}

// encode ends in a checksum, which tells a copying mistake from a refusal.
func (t Token) encode() string {
	b := slices.Concat(t.caHash[:], t.secret[:], []byte(strings.Join(t.Addrs, ",")))
	return tokenPrefix + base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b)))
}

// ParseToken checks the syntax of a join token.
func ParseToken(s string) (t Token, err error) {
	text, ok := strings.CutPrefix(strings.TrimSpace(s), tokenPrefix)
	if !ok {
		return t, errors.New("this is not a join token, which starts with " + tokenPrefix + ": `capstan auth token` prints one")
	}
	b, err := base64.RawURLEncoding.Strict().DecodeString(text)
	end := len(b) - crc32.Size
	if err != nil || end <= len(t.caHash)+len(t.secret) || crc32.ChecksumIEEE(b[:end]) != binary.BigEndian.Uint32(b[end:]) {
		return t, errors.New("the join token is incomplete or mistyped: copy it again")
	}
	n := copy(t.caHash[:], b)
	n += copy(t.secret[:], b[n:])
	t.Addrs = strings.Split(string(b[n:end]), ",")
	return t, nil
}

// tokenRecord is what the monitors keep of a token.
func tokenRecord(hash [sha256.Size]byte, now time.Time, ttl time.Duration, clientOnly bool) (*keyring.Token, error) {
	if ttl < time.Second || ttl > MaxTokenTTL {
		return nil, fmt.Errorf("a join token lasts from 1 second to 365 days, not %v", ttl)
	}
	return &keyring.Token{Hash: hash, ClientOnly: clientOnly, Created: now.UnixMicro(), Expires: now.Add(ttl).UnixMicro()}, nil
}
