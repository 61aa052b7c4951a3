package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/repair"
	"github.com/capstan-fs/capstan/fsck/walk"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/base/printable"
)

func rmDataPoolCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "rm-data-pool NAME", Short: "Take an unused pool out of the file system", Args: cobra.ExactArgs(1),
		Long: `If files, directories or snapshots still name the pool, it lists them and fails. It reads every
directory twice, and deletes nothing.`}
	return withDamageFlags(cmd, func(cmd *cobra.Command, env *connect.Env, args []string, prog walk.Progress) (*walk.PoolUse, string, error) {
		use, err := repair.RemoveDataPool(cmd.Context(), env, args[0], prog)
		switch {
		case err != nil:
			return nil, "", err
		case use.None():
			return &use, fmt.Sprintf("the file system no longer has the pool %q; `capstan pool rm` deletes it\n", args[0]), nil
		case len(use.Paths) == 0:
			return &use, "", fmt.Errorf("the pool %q still has %d objects: wait until deleted files and snapshots are freed, or run `capstan fsck`",
				args[0], use.Objects)
		}
		var b strings.Builder
		for _, path := range use.Paths {
			printable.Writef(&b, "%s\n", path)
		}
		if use.More {
			b.WriteString("and more\n")
		}
		return &use, b.String(), fmt.Errorf("the pool %q stays, because the layouts of these paths name it: "+
			"change those of directories, move files with `capstan migrate PATH --pool POOL`, and delete the snapshots", args[0])
	})
}
