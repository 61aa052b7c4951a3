package site

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/userxattr"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/internal/testkit/witness"
)

// AcceptLosses lets the programs of a victim sync, delete and overwrite again, as its operator would.
// Mounts before version 0.6.0 stop no program, and lack the xattr.
func (c *Client) AcceptLosses() error {
	out, err := c.Run("LC_ALL=C getfattr -n " + userxattr.AcceptAll + " mnt")
	if err != nil && !strings.Contains(out, "No such attribute") {
		return fmt.Errorf("%s: accept the losses: %w\n%s", c.Name, err, out)
	}
	if c.kind != Squashed {
		return nil
	}
	// Through the xattr, a squashed root accepts only its own losses. Version 0.6.0 lacks the flag.
	if err := Shell(c.Node, "capstan lost --accept mnt"); err != nil && !strings.Contains(err.Error(), "unknown flag") {
		return err
	}
	return nil
}

// Sync runs `capstan sync` as root. It fails while the mount has a loss that is not accepted.
func (c *Client) Sync() error { return Shell(c.Node, "capstan sync mnt") }

// Settle waits until the mount has stored all that it can, and accepts the loss of the rest.
func (c *Client) Settle() {
	c.t.Helper()
	testkit.Await(c.t, "a sync after the acceptance of losses", func() error { return errors.Join(c.AcceptLosses(), c.Sync()) })
}

// Losses returns what `capstan lost` lists.
func (c *Client) Losses() []witness.Loss {
	c.t.Helper()
	var report struct{ Losses []witness.Loss }
	must(c.t, json.Unmarshal([]byte(c.Must("capstan lost --json mnt")), &report))
	return report.Losses
}
