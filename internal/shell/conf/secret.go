package conf

import (
	"io/fs"
	"os"
	"path/filepath"
)

// PrivateDir is the encrypted directory of a host, into which the name of its configuration leads.
const PrivateDir = "private"

// isLocked judges a path that leads to no file. A locked directory shows no plain names.
func isLocked(path string) bool {
	target, err := os.Readlink(path)
	return err == nil && filepath.Dir(target) == PrivateDir
}

// HasKey reports whether the configuration holds a private key.
func (c *Config) HasKey() bool { return c.AuthKey != "" || c.AuthDaemonKey != "" }

// Secure reports whether every connection uses TLS.
func (c *Config) Secure() bool { return c.HasKey() && !c.AuthOptional }

func (c *Config) fileMode() fs.FileMode {
	if c.HasKey() {
		return 0o600
	}
	return 0o644
}

// shown is the knob's value for display.
func (k *Knob) shown(c *Config) string {
	if text := k.text(c); !k.Secret || text == `""` {
		return text
	}
	return `"(hidden)"`
}
