package accounts

import (
	"context"
	"fmt"
	"os/exec"
	"os/user"
	"strings"
	"time"
)

// idOfDigits returns the id of the account whose name is these digits, or "". Numbers must work while
// the directory service is down, so that gives "" too.
func (d *Directory) idOfDigits(digits string) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !isNumber(digits) || d.paused() {
		return ""
	}
	id, err := d.asName(digits)
	d.failure, d.failedAt = err, time.Now()
	return id
}

// uidOfLogin asks id(1), which takes digits for a login first, and else for a uid.
func uidOfLogin(digits string) (string, error) {
	if u, err := user.Lookup(digits); err == nil {
		return u.Uid, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), callLimit)
	defer cancel()
	cmd := exec.CommandContext(ctx, "id", "-u", digits)
	cmd.WaitDelay = time.Second
	if out, err := cmd.Output(); err == nil {
		return strings.TrimSpace(string(out)), nil
	}
	if ctx.Err() != nil {
		return "", fmt.Errorf("`id` %w", errSlow)
	}
	return "", nil // there is no such user, or no such program
}

// gidOfName knows only /etc/group in a static program, because no usual command makes this lookup.
func gidOfName(digits string) (string, error) {
	if g, err := user.LookupGroup(digits); err == nil {
		return g.Gid, nil
	}
	return "", nil
}
