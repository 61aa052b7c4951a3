package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/msgr"
)

const (
	renewTimeout   = 20 * time.Second
	replacePoll    = 500 * time.Millisecond
	shownDependent = 20 // lines of a refusal
)

func authCACmd() *cobra.Command {
	cmd := &cobra.Command{Use: "ca", Short: "Show the CA's fingerprint and the state of its replacement", Args: cobra.NoArgs}
	asJSON := cmd.Flags().Bool("json", false, "print JSON")
	return authVerb(cmd, func(c authCall) (_ string, err error) {
		var s struct {
			auth.CAStatus
			Dependents []string `json:"dependents,omitempty"`
		}
		if s.CAStatus, err = c.admin.CA(c.ctx); err == nil && s.Next != "" {
			s.Dependents, err = c.admin.Dependents(c.ctx)
		}
		if err != nil {
			return "", err
		}
		if *asJSON {
			return "", printJSON(cmd, s)
		}
		lines := []string{"fingerprint  " + s.Fingerprint}
		if s.ExposedBy != nil {
			lines = append(lines, "exposed by   "+strings.Join(s.ExposedBy, ", "))
		}
		if s.Next != "" {
			lines = append(lines, "next CA      "+s.Next)
		}
		for _, d := range s.Dependents {
			lines = append(lines, "waits for    "+d)
		}
		return strings.Join(lines, "\n"), nil
	})
}

func authRenewCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "renew", Short: "Write the cluster's new CA into a key file", Args: cobra.NoArgs,
		Long: `Updates the keys in a configuration while "capstan auth replace-ca" waits for them.
Running daemons and mounts do this by themselves. Once the old CA is retired, it takes
--ca with the fingerprint that "capstan auth ca" prints on a server.`}
	pin := cmd.Flags().String("ca", "", "trust the CA with this fingerprint")
	return authVerb(cmd, func(c authCall) (string, error) {
		names, err := renewKeys(c.ctx, c.conf, *pin)
		if names != nil {
			_, printErr := fmt.Fprintf(cmd.OutOrStdout(), "renewed %s in %s\n", strings.Join(names, " and "), c.conf.Path)
			err = errors.Join(err, printErr)
		}
		return "", err
	})
}

func renewKeys(ctx context.Context, c *conf.Config, pin string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, renewTimeout)
	defer cancel()
	return auth.Renew(ctx, msgr.TCP(), c, pin, func(setting string) error { return c.Update(setting) })
}

func authReplaceCACmd() *cobra.Command {
	cmd := &cobra.Command{Use: "replace-ca", Short: "Replace the CA while the cluster serves", Args: cobra.NoArgs,
		Long: `Creates a new CA, waits until every process and every key file has it, and then ends the
trust in the old one. If something still needs the old CA, the command names it and fails.
Both CAs then stay trusted until you run it again.`}
	wait := cmd.Flags().Duration("wait", time.Minute, "how long to wait for what needs the old CA")
	force := cmd.Flags().Bool("force", false, "after the wait, cut off what still needs the old CA")
	return authVerb(cmd, func(c authCall) (string, error) {
		return replaceCA(c, cmd.OutOrStdout(), cmd.ErrOrStderr(), *wait, *force)
	})
}

func replaceCA(c authCall, out, progress io.Writer, wait time.Duration, force bool) (string, error) {
	ca, err := c.admin.ReplaceCA(c.ctx)
	if err != nil {
		return "", err
	}
	if _, err := fmt.Fprintf(out, "the cluster trusts the old and the new CA\n"); err != nil {
		return "", err
	}
	if _, err := renewKeys(c.ctx, c.conf, ""); err != nil {
		// The monitors wait for these keys like for any other.
		if _, err := fmt.Fprintln(progress, "warning:", err); err != nil {
			return "", err
		}
	}
	p, err := awaitRetirement(c, progress, ca.NextGeneration, wait, force)
	if err != nil {
		return "", fmt.Errorf("%w\nboth CAs are trusted until you run `capstan auth replace-ca` again", err)
	}
	if ca, err = c.admin.CA(c.ctx); err != nil {
		return "", err
	}
	return describeRetirement(p, ca), nil
}

// awaitRetirement asks the monitors to retire the old CA once nothing needs it, or the time is up.
func awaitRetirement(c authCall, progress io.Writer, generation uint64, wait time.Duration, force bool) (p auth.Progress, err error) {
	deadline := time.Now().Add(wait)
	var shown time.Time
	for {
		late := time.Now().After(deadline)
		if p.Dependents, err = c.admin.Dependents(c.ctx); err == nil && (len(p.Dependents) == 0 || late) {
			p, err = c.admin.RetireCA(c.ctx, generation, force && late)
		}
		switch {
		case p.Finished && err == nil, err != nil && (late || msgr.AuthFailed(err)):
			return p, err
		case late && (!force || time.Since(deadline) > renewTimeout): // with force, only for the monitors
			return p, fmt.Errorf("the old CA is still needed:\n  %s", abridge(p.Dependents))
		case len(p.Dependents) > 0 && time.Since(shown) > 5*time.Second:
			shown = time.Now()
			if _, err := fmt.Fprintf(progress, "%d left: %s\n", len(p.Dependents), p.Dependents[0]); err != nil {
				return p, err
			}
		}
		select {
		case <-c.ctx.Done():
			return p, c.ctx.Err()
		case <-time.After(replacePoll):
		}
	}
}

func abridge(lines []string) string {
	if more := len(lines) - shownDependent; more > 0 {
		lines = append(lines[:shownDependent:shownDependent], fmt.Sprintf("and %d more", more))
	}
	return strings.Join(lines, "\n  ")
}

func describeRetirement(p auth.Progress, ca auth.CAStatus) string {
	lines := []string{"the old CA is retired", "fingerprint " + ca.Fingerprint}
	if len(p.Revoked) > 0 {
		lines = append(lines, "revoked "+strings.Join(p.Revoked, ", "))
	}
	if len(p.Dependents) > 0 {
		lines = append(lines, "cut off until `capstan auth renew --ca FINGERPRINT`:\n  "+strings.Join(p.Dependents, "\n  "))
	}
	if len(ca.ExposedBy) > 0 {
		lines = append(lines, strings.Join(ca.ExposedBy, ", ")+" may hold the new CA's key too: run `capstan auth replace-ca` again")
	}
	return strings.Join(append(lines, "older backups of the monitors are useless now: run `capstan mon backup FILE`"), "\n")
}
