package conf

import "io/fs"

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
