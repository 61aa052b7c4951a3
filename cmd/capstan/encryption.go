package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/maintain"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/base/secret"
)

func encryptionCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "encryption", Short: "Manage the encryption of the servers' disks"}
	cmd.AddCommand(newSecretCmd(), encryptionStatusCmd(), rotateCmd(), convertCmd(), unlockCmd(), destroyCmd())
	return cmd
}

func newSecretCmd() *cobra.Command {
	return &cobra.Command{Use: "new-secret", Short: "Print a new random secret", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := fmt.Fprintln(cmd.OutOrStdout(), secret.New())
			return err
		}}
}

func encryptionStatusCmd() *cobra.Command {
	var e *health.Encryption
	v := &serverVerb{run: func(ctx context.Context, c *maintain.Cluster, _ []string) (_ any, text string, err error) {
		if e, err = c.Encryption(ctx); err == nil {
			text, err = encryptionText(e)
		}
		return e, text, err
	}}
	cmd := v.command(&cobra.Command{Use: "status", Short: "Show how each directory and disk is encrypted", Args: cobra.NoArgs,
		Long: `Asks all daemons, which read their secrets again. Exits with 0 only if everything is
encrypted, under one secret that all servers can get.`})
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := v.execute(cmd, args); err != nil {
			return err
		}
		if len(e.Plain())+len(e.Unknown)+len(e.Warnings()) > 0 {
			return exitError(1)
		}
		return nil
	}
	return cmd
}

func encryptionText(e *health.Encryption) (string, error) {
	var text strings.Builder
	rows := "HOST\tHOLDS\tPATH\tENCRYPTION\tSECRET\n"
	for _, p := range e.Places {
		cells := []string{p.Host, p.Holds, p.Path, string(p.Method), cmp.Or(p.Secret, "-")}
		for i := range cells {
			cells[i] = printable.Escape(cells[i])
		}
		rows += strings.Join(cells, "\t") + "\n"
	}
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	_, err := table.Write([]byte(rows))
	err = errors.Join(err, table.Flush())
	lines := []string{fmt.Sprintf("%d of %d places are encrypted", len(e.Places)-len(e.Plain()), len(e.Places))}
	for _, cause := range e.Unknown {
		lines = append(lines, "unknown: "+printable.Escape(cause))
	}
	for _, w := range e.Warnings() {
		lines = append(lines, fmt.Sprintf("%s: %s\n  → %s", w.Code, printable.Escape(w.What), w.Do))
	}
	return text.String() + strings.Join(append(lines, residueNotes(e)...), "\n"), err
}

// residueNotes says where a conversion may have left plain text.
func residueNotes(e *health.Encryption) []string {
	var discarded, kept []string
	for _, p := range e.Places {
		switch name := printable.Escape(p.Holds); {
		case p.Converted == nil || p.IsPlain():
		case p.Converted.Discarded:
			discarded = append(discarded, name)
		default:
			kept = append(kept, name)
		}
	}
	var notes []string
	if kept != nil {
		notes = append(notes, "note: old plain text is still in the free blocks of "+strings.Join(kept, ", "))
	}
	if discarded != nil {
		notes = append(notes, "note: old plain text was discarded, which is no secure erase, on "+strings.Join(discarded, ", "))
	}
	return notes
}

func rotateCmd() *cobra.Command {
	v := &serverVerb{run: func(ctx context.Context, c *maintain.Cluster, _ []string) (any, string, error) {
		r, err := c.Rotate(ctx)
		text := fmt.Sprintf("all keys are sealed with the secret %s; %d key files were changed", r.Secret, r.Resealed)
		if len(r.Unneeded) > 0 {
			text += fmt.Sprintf("\nno disk needs %s any more: run `capstan mon backup FILE`, and then destroy it", strings.Join(r.Unneeded, ", "))
		}
		return r, text, err
	}}
	return v.command(&cobra.Command{Use: "rotate", Short: "Seal all keys with a new secret", Args: cobra.NoArgs,
		Long: `Seals the key of every directory and disk with the first secret of its server's source.
First put the new secret on the line before the old one, on all servers. It rewrites no
data, and can be repeated.`})
}

// conversionResult is what `encryption convert --json` prints.
type conversionResult struct {
	Rebuilt    []string `json:"rebuilt"`
	ReplacedCA bool     `json:"replaced_ca"`
	*health.Encryption
}

func convertCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "convert", Short: "Encrypt the OSDs of a running cluster", Args: cobra.NoArgs,
		Long: `Erases the plain OSDs of one server at a time, and waits until the cluster has refilled
them encrypted. Meanwhile the data has one replica fewer. Then it replaces the CA.
First restart each server with --secret-from. If it is interrupted, repeat it.`}
	v := &serverVerb{}
	v.run = func(ctx context.Context, c *maintain.Cluster, _ []string) (any, string, error) {
		rebuilt, e, err := c.Convert(ctx)
		if ctx.Err() != nil {
			err = errors.New("interrupted: the cluster refills what was erased, and `capstan encryption convert` does the rest")
		}
		if err != nil && rebuilt != nil {
			err = fmt.Errorf("%w\nso far, %s were told to erase their plain stores", err, strings.Join(rebuilt, ", "))
		}
		if err != nil {
			return nil, "", err
		}
		lines := []string{"all OSDs are encrypted"}
		if rebuilt != nil {
			lines[0] += "; erased and refilled " + strings.Join(rebuilt, ", ")
		}
		said, err := replaceExposedCA(cmd, &v.confFlags, e)
		if err != nil {
			return nil, "", fmt.Errorf("%s, but the CA, whose key was stored in plain text, is not replaced: %w", lines[0], err)
		}
		lines = slices.Concat(lines, said, residueNotes(e))
		return conversionResult{append([]string{}, rebuilt...), said != nil, e}, strings.Join(lines, "\n"), nil
	}
	return v.command(cmd)
}

// replaceExposedCA replaces the CA if a monitor has stored its key in plain text, and says so.
func replaceExposedCA(cmd *cobra.Command, f *confFlags, e *health.Encryption) (said []string, _ error) {
	env, err := f.tool()
	if err != nil || !env.Conf.HasKey() {
		return nil, err
	}
	c := authCall{ctx: cmd.Context(), admin: env.MonCommand, network: env.Net, conf: env.Conf}
	ca, err := c.admin.CA(c.ctx)
	exposed := func(p health.Place) bool {
		return p.Converted != nil && p.Converted.CA != "" && (p.Converted.CA == ca.Fingerprint || p.Converted.CA == ca.Next)
	}
	if err != nil || !slices.ContainsFunc(e.Places, exposed) {
		return nil, err
	}
	text, err := replaceCA(c, cmd.ErrOrStderr(), cmd.ErrOrStderr(), time.Minute, false)
	return []string{text}, err
}
