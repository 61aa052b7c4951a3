package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/s3/registry"
	"github.com/capstan-fs/capstan/internal/app/s3/serving"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/printable"
)

const s3Timeout = 2 * time.Minute

func s3Cmd() *cobra.Command {
	bucket := &cobra.Command{Use: "bucket", Short: "Manage the directories that S3 shows"}
	bucket.AddCommand(s3BucketAddCmd(), s3BucketListCmd(), s3BucketRemoveCmd())
	key := &cobra.Command{Use: "key", Short: "Manage S3 access keys"}
	key.AddCommand(s3KeyCreateCmd(), s3KeyListCmd(), s3KeyRemoveCmd())
	cmd := &cobra.Command{Use: "s3", Short: "Serve directories as S3 buckets"}
	cmd.AddCommand(bucket, key, s3ServeCmd())
	return cmd
}

// withRegistry ends its session also after a signal, which fails the calls that wait.
func withRegistry(ctx context.Context, env *connect.Env, run func(*registry.Registry) error) error {
	ctx, cancel := context.WithTimeout(ctx, s3Timeout)
	defer cancel()
	s, err := vfs.Connect(ctx, env, "s3 admin", "")
	if err != nil {
		return err
	}
	closed := make(chan error, 1)
	context.AfterFunc(ctx, func() {
		closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
		defer cancel()
		closed <- s.Close(closing)
	})
	r, err := registry.Open(s)
	if err == nil {
		err = run(r)
	}
	cancel()
	return errors.Join(err, <-closed)
}

// s3Verb completes cmd with --conf, --json and an action whose result text formats.
func s3Verb[T any](cmd *cobra.Command, text func(T) string, run func(r *registry.Registry, args []string) (T, error)) *cobra.Command {
	var f confFlags
	f.add(cmd)
	asJSON := cmd.Flags().Bool("json", false, "print JSON")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		env, err := f.tool()
		if err != nil {
			return err
		}
		return withRegistry(cmd.Context(), env, func(r *registry.Registry) error {
			result, err := run(r, args)
			if err != nil {
				return err
			}
			return printResult(cmd, *asJSON, result, text)
		})
	}
	return cmd
}

func s3BucketAddCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "add NAME DIR", Short: "Show a directory as a bucket", Args: cobra.ExactArgs(2),
		Long: `DIR is a path from the root of the file system, without the mount point and without symbolic links.
It may lie in a snapshot. Its permissions decide who can use the bucket.`}
	mask := cmd.Flags().String("umask", "", "octal mask for uploads, such as 007 for a group (default: the gateway's)")
	text := func(b registry.Bucket) string {
		return fmt.Sprintf("bucket %s shows %s", b.Name, printable.Escape(b.Path))
	}
	return s3Verb(cmd, text, func(r *registry.Registry, args []string) (registry.Bucket, error) {
		if !cmd.Flags().Changed("umask") {
			return r.AddBucket(args[0], args[1])
		}
		var umask registry.Umask
		if err := umask.UnmarshalText([]byte(*mask)); err != nil {
			return registry.Bucket{}, err
		}
		return r.AddBucketWithUmask(args[0], args[1], &umask)
	})
}

func s3BucketListCmd() *cobra.Command {
	table := func(buckets []registry.Bucket) string {
		rows := []string{"NAME\tCREATED\tDIRECTORY\tUMASK"}
		for _, b := range buckets {
			rows = append(rows, printable.Escape(b.Name)+"\t"+b.Created.Format(time.DateOnly)+"\t"+printable.Escape(b.Path)+"\t"+b.UmaskText())
		}
		return strings.Join(rows, "\n")
	}
	return s3Verb(&cobra.Command{Use: "ls", Short: "List buckets", Args: cobra.NoArgs}, table,
		func(r *registry.Registry, _ []string) ([]registry.Bucket, error) { return r.Buckets() })
}

func s3BucketRemoveCmd() *cobra.Command {
	text := func(b registry.Bucket) string {
		return fmt.Sprintf("removed bucket %s; the files in %s stay", printable.Escape(b.Name), printable.Escape(b.Path))
	}
	return s3Verb(&cobra.Command{Use: "rm NAME", Short: "Remove a bucket, and keep its files", Args: cobra.ExactArgs(1)}, text,
		func(r *registry.Registry, args []string) (registry.Bucket, error) { return r.RemoveBucket(args[0]) })
}

func s3KeyCreateCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "create --user USER", Short: "Create an access key that acts as a user", Args: cobra.NoArgs,
		Long: `Prints the key and its secret as variables for a shell. The key keeps the groups that the user has
now. When those change, create another key and remove this one.`}
	name := cmd.Flags().String("user", "", "`name` or number of the user")
	groups := cmd.Flags().StringSlice("groups", nil, "`list` of names or numbers, the primary first (default: the user's)")
	return s3Verb(cmd, s3KeyText, func(r *registry.Registry, _ []string) (registry.Key, error) {
		if *name == "" {
			return registry.Key{}, errors.New("say whose key it is, as in --user alice")
		}
		user, err := registry.LookUpUser(cmd.Context(), *name, *groups)
		if err != nil {
			return registry.Key{}, err
		}
		return r.CreateKey(user)
	})
}

func s3KeyText(k registry.Key) string {
	return fmt.Sprintf("export AWS_ACCESS_KEY_ID=%s\nexport AWS_SECRET_ACCESS_KEY=%s", k.ID, k.Secret)
}

func s3KeyListCmd() *cobra.Command {
	table := func(keys []registry.Key) string {
		rows := []string{"ACCESS KEY\tUSER\tUID\tCREATED\tGROUPS"}
		for _, k := range keys {
			groups := strings.ReplaceAll(strings.Trim(fmt.Sprint(k.Groups), "[]"), " ", ",")
			rows = append(rows, fmt.Sprintf("%s\t%s\t%d\t%s\t%s", printable.Escape(k.ID), printable.Escape(k.Name), k.UID,
				k.Created.Format(time.DateOnly), groups))
		}
		return strings.Join(rows, "\n")
	}
	return s3Verb(&cobra.Command{Use: "ls", Short: "List access keys, without their secrets", Args: cobra.NoArgs}, table,
		func(r *registry.Registry, _ []string) ([]registry.Key, error) { return r.Keys() })
}

func s3KeyRemoveCmd() *cobra.Command {
	type removed struct {
		ID string `json:"access_key"`
	}
	text := func(k removed) string { return "removed key " + printable.Escape(k.ID) }
	return s3Verb(&cobra.Command{Use: "rm ACCESS_KEY", Short: "Revoke an access key at all gateways", Args: cobra.ExactArgs(1)}, text,
		func(r *registry.Registry, args []string) (removed, error) {
			return removed{args[0]}, r.RemoveKey(args[0])
		})
}

func s3ServeCmd() *cobra.Command {
	var o serving.Options
	cmd := &cobra.Command{Use: "serve", Short: "Run an S3 gateway", Args: cobra.NoArgs,
		Long: `Runs the program ` + serving.ProgramName + `. It needs no root and no mount, but a key of the cluster that does not
map root to nobody. Any number of gateways can serve the same buckets.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			program, err := serving.Program()
			if err != nil {
				return err
			}
			args := []string{program}
			cmd.Flags().Visit(func(f *pflag.Flag) { args = append(args, "--"+f.Name+"="+f.Value.String()) })
			return fmt.Errorf("run %s: %w", program, syscall.Exec(program, args, os.Environ()))
		}}
	o.Flags(cmd.Flags())
	return cmd
}
