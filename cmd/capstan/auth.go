package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

func authCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "auth", Short: "Manage keys and join tokens"}
	cmd.AddCommand(authCreateCmd(), authListCmd(), authRevokeCmd(), authTokenCmd(), authEnableCmd(), authRequireCmd(),
		authCACmd(), authReplaceCACmd(), authRenewCmd())
	return cmd
}

// authCall is one run of an auth verb.
type authCall struct {
	ctx     context.Context
	args    []string
	admin   auth.Admin
	network msgr.Network
	conf    *conf.Config
}

// authVerb completes cmd with --conf and an action that returns the line to print.
func authVerb(cmd *cobra.Command, run func(authCall) (string, error)) *cobra.Command {
	var f confFlags
	f.add(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		env, err := f.tool()
		if err != nil {
			return err
		}
		line, err := run(authCall{ctx: cmd.Context(), args: args, admin: env.MonCommand, network: env.Net, conf: env.Conf})
		if err == nil && line != "" {
			_, err = fmt.Fprintln(cmd.OutOrStdout(), line)
		}
		return err
	}
	return cmd
}

func authCreateCmd() *cobra.Command {
	var id wire.Identity
	var role, out string
	cmd := &cobra.Command{Use: "create NAME --out FILE", Short: "Create a key and a configuration to mount with", Args: cobra.ExactArgs(1),
		Long: `Writes a configuration with a new key. The file is all that another host needs to mount.
It holds the only copy of the private key.`}
	cmd.Flags().StringVar(&id.Path, "path", "/", "confine the key to this `directory` of the file system")
	cmd.Flags().BoolVar(&id.ReadOnly, "ro", false, "allow only reading")
	cmd.Flags().BoolVar(&id.RootSquash, "root-squash", false, "treat root as user nobody")
	cmd.Flags().BoolVar(&id.Snapshots, "snapshots", false, "let a key with --path, --ro or --root-squash take and delete snapshots")
	cmd.Flags().StringVar(&role, "role", "client", "role of the key: client, admin or daemon")
	cmd.Flags().StringVar(&out, "out", "", "new `file` for the configuration, or - for standard output")
	return authVerb(cmd, func(c authCall) (line string, err error) {
		switch {
		case out == "":
			return "", errors.New("auth create: --out FILE names the configuration to write")
		case id.Path == "": // an unset shell variable must not grant everything
			return "", errors.New("auth create: --path is empty: name a directory, or / for the whole file system")
		}
		id.Name, id.Path = c.args[0], strings.TrimRight(id.Path, "/")
		if id.Role, err = wire.ParseRole(role); err != nil {
			return "", err
		}
		warnOfMissingPath(cmd, id.Path)
		if out != "-" {
			return fmt.Sprintf("created %v key %s in %s", id.Role, id.Name, out), createKeyFile(c, id, out)
		}
		created, err := c.admin.Create(c.ctx, id)
		if err != nil {
			return "", err
		}
		return strings.TrimSpace(created.Text()), nil
	})
}

// warnOfMissingPath allows a key for a directory that is yet to be made. It says nothing if the file system does
// not answer soon, since keys are also made while it is down.
func warnOfMissingPath(cmd *cobra.Command, path string) {
	if !filepath.IsAbs(path) {
		return
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), 2*time.Second)
	defer cancel()
	err := withSession(ctx, &confFlags{path: cmd.Flag("conf").Value.String()}, func(s *vfs.Session) error {
		return s.Do("auth create", func(c *vfs.Call) error {
			c.K.Cancel = ctx.Done()
			_, err := c.ResolveDir(path)
			return err
		})
	})
	if errors.Is(err, unix.ENOENT) {
		warnf(cmd, "the file system has no directory %s yet; --path counts from its root, and not from a mountpoint", path)
	}
}

// createKeyFile leaves both the key and its file, or neither.
func createKeyFile(c authCall, id wire.Identity, path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s exists and may hold the only copy of a key: choose another --out", path)
	}
	if err != nil {
		return err
	}
	created, err := c.admin.Create(c.ctx, id)
	if err != nil {
		return errors.Join(err, f.Close(), os.Remove(path))
	}
	if err := errors.Join(f.Close(), created.Save(path)); err != nil {
		return errors.Join(err, c.admin.Revoke(c.ctx, id.Name), os.Remove(path))
	}
	return nil
}

func authListCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "ls", Short: "List keys and join tokens", Args: cobra.NoArgs}
	asJSON := cmd.Flags().Bool("json", false, "print JSON")
	return authVerb(cmd, func(c authCall) (string, error) {
		entries, err := c.admin.List(c.ctx)
		if err != nil {
			return "", err
		}
		if *asJSON {
			return "", printJSON(cmd, entries)
		}
		rows := []string{"NAME\tROLE\tPATH\tACCESS\tCREATED\tEXPIRES"}
		for _, e := range entries {
			rows = append(rows, keyRow(e))
		}
		w := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
		_, err = fmt.Fprintln(w, strings.Join(rows, "\n"))
		return "", errors.Join(err, w.Flush())
	})
}

func keyRow(e auth.Entry) string {
	access, expires := "rw", "-"
	if e.ReadOnly {
		access = "ro"
	}
	if e.RootSquash {
		access += ",root-squash"
	}
	if e.Snapshots {
		access += ",snapshots"
	}
	if !e.Expires.IsZero() {
		expires = e.Expires.Format(time.RFC3339)
	}
	quoted := strconv.Quote(e.Path)
	return strings.Join([]string{e.Name, e.Role, quoted[1 : len(quoted)-1], access, e.Created.Format(time.DateOnly), expires}, "\t")
}

func authRevokeCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "revoke NAME", Short: "Revoke a key or a join token", Args: cobra.ExactArgs(1),
		Long: `Revokes a key for good. Its mounts lose their locks and unwritten data, and its daemons
stop. Revoking a join token keeps the keys that were enrolled with it.`}
	return authVerb(cmd, func(c authCall) (string, error) {
		err := c.admin.Revoke(c.ctx, c.args[0])
		if strings.HasPrefix(c.args[0], "server.") && err == nil {
			warnf(cmd, "the OSDs of a server that still uses this key stop, and cannot start with it again")
		}
		return "revoked " + c.args[0], err
	})
}

func authTokenCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "token", Short: "Print a new join token", Args: cobra.NoArgs}
	clientOnly := cmd.Flags().Bool("client", false, "let the token enrol only clients")
	ttl := cmd.Flags().Duration("ttl", auth.DefaultTokenTTL, "how long the token lasts")
	return authVerb(cmd, func(c authCall) (string, error) { return c.admin.Token(c.ctx, *ttl, *clientOnly) })
}

func authEnableCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "enable", Short: "Give this host of an open cluster a key", Args: cobra.NoArgs,
		Long: `Adds a key to this host's configuration, and creates the cluster's CA if it has none.
Run it on every host and restart the daemons and mounts one at a time. The cluster stays
open until "capstan auth require".`}
	client := cmd.Flags().Bool("client", false, "this host only mounts")
	return authVerb(cmd, func(c authCall) (string, error) {
		if c.conf.HasKey() {
			return c.conf.Path + " already has a key", nil
		}
		host, err := os.Hostname()
		if err != nil {
			return "", err
		}
		setting, id := "auth_daemon_key", wire.Identity{Name: auth.KeyName("server", host), Role: wire.RoleDaemon}
		if *client {
			setting, id = "auth_key", wire.Identity{Name: auth.KeyName("client", host), Role: wire.RoleClient}
		}
		if err := unix.Access(filepath.Dir(c.conf.Path), unix.W_OK); err != nil {
			return "", fmt.Errorf("cannot add a key to %s: %w", c.conf.Path, err)
		}
		created, err := c.admin.Enable(c.ctx, id)
		if err != nil {
			return "", err
		}
		line := fmt.Sprintf("added a %v key to %s: restart this host's daemons and mounts\n"+
			"the cluster stays open until `capstan auth require`", id.Role, c.conf.Path)
		created.Path = c.conf.Path
		return line, created.Update("auth_optional", setting)
	})
}

func authRequireCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "require", Short: "Refuse connections without a key", Args: cobra.NoArgs,
		Long: `Closes the cluster for good, and clears auth_optional in this host's configuration.
Run it on a server first, then on every other host.`}
	force := cmd.Flags().Bool("force", false, "cut off mounts, OSDs and MDSs that have no key")
	return authVerb(cmd, func(c authCall) (string, error) {
		// The maps tell whether keys are required, also to a client key, which may not ask.
		if err := c.admin.Require(c.ctx, *force); err != nil && !auth.Required(c.network) {
			return "", err
		}
		const line = "the cluster requires keys"
		if !c.conf.AuthOptional {
			return line, nil
		}
		c.conf.AuthOptional = false
		return line, c.conf.Update("auth_optional")
	})
}
