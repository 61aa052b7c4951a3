package site

import (
	"fmt"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/userxattr"
)

// AcceptLosses lets the programs of a victim delete and overwrite files again, as its operator would.
// Mounts before version 0.6.0 stop no program, and lack the xattr.
func (c *Client) AcceptLosses() error {
	out, err := c.Run("LC_ALL=C getfattr -n " + userxattr.AcceptAll + " mnt")
	if err != nil && !strings.Contains(out, "No such attribute") {
		return fmt.Errorf("%s: accept the losses: %w\n%s", c.Name, err, out)
	}
	return nil
}
