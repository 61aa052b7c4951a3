package registry

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"time"

	"github.com/capstan-fs/capstan/internal/base/perm"
)

// User is whom a key stands for.
type User struct {
	Name   string   `json:"user"` // for people
	UID    uint32   `json:"uid"`
	GID    uint32   `json:"gid"`
	Groups []uint32 `json:"groups"`
}

// Creds are the user's credentials. Root has all capabilities, and others have none.
func (u User) Creds() perm.Creds {
	creds := perm.Assumed(u.UID, u.GID)
	creds.Groups = u.Groups
	return creds
}

// Key is an access key. Signature version 4 needs the secret itself, so no hash can replace it.
type Key struct {
	ID     string `json:"access_key"`
	Secret string `json:"secret_key,omitempty"`
	User
	Created time.Time `json:"created"`
}

// CreateKey makes and stores a key, of the same lengths as Amazon's.
func (r *Registry) CreateKey(user User) (Key, error) {
	var secret [30]byte
	if _, err := rand.Read(secret[:]); err != nil {
		return Key{}, err
	}
	key := Key{ID: "CAPS" + rand.Text()[:16], Secret: base64.RawURLEncoding.EncodeToString(secret[:]), User: user, Created: now()}
	if err := r.keys.Add(key.ID, key); err != nil {
		return Key{}, fmt.Errorf("store the key: %w", err)
	}
	return key, nil
}

// Key returns a key, or ErrNotFound.
func (r *Registry) Key(id string) (Key, error) {
	key, err := r.keys.Get(id)
	if err == nil && (key.ID != id || key.Secret == "") {
		return Key{}, fmt.Errorf("the file of key %s has another id, or no secret", id)
	}
	return key, err
}

// Keys returns all keys, without their secrets.
func (r *Registry) Keys() ([]Key, error) {
	keys, err := r.keys.All()
	for i := range keys {
		keys[i].Secret = ""
	}
	return keys, err
}

// RemoveKey revokes a key. Requests that have begun go on.
func (r *Registry) RemoveKey(id string) error {
	if err := r.keys.Remove(id); err != nil {
		return fmt.Errorf("key %q: %w", id, err)
	}
	return nil
}

func now() time.Time { return time.Now().UTC().Truncate(time.Second) }
