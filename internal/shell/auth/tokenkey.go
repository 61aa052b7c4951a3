package auth

import (
	"crypto/sha256"
	"slices"
)

// Matches reports whether key, a value of auth_key or auth_daemon_key, is of the token's cluster.
func (t Token) Matches(key string) bool {
	cs, err := parseCredentials(key)
	return err == nil && slices.ContainsFunc(cs, func(c *credential) bool { return sha256.Sum256(c.ca.Raw) == t.caHash })
}

// NameOfKey returns the name under which `auth ls` lists key.
func NameOfKey(key string) (string, error) {
	c, err := parseCredential(key)
	if err != nil {
		return "", err
	}
	return c.identity.Name, nil
}
