package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/direct"
	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

const directHelp = "paths count from the file system's root, and need no mount"

// pathArgs says which arguments of a verb are paths.
type pathArgs struct {
	first, count int    // count 0: all from first on
	flag         string // whose value is a path too
	otherwise    string // the path if there is no argument
	onePass      bool   // the verb walks a tree by descriptors, and so needs no name twice
}

// onMounts has the verbs that work through a mount. With --direct they get one of their own.
var onMounts = map[string]pathArgs{
	"du":            {otherwise: "/", onePass: true},
	"find":          {otherwise: "/", onePass: true},
	"undelete":      {flag: "to"},
	"quota on":      {},
	"quota off":     {},
	"quota set":     {},
	"quota rm":      {},
	"quota report":  {},
	"quota export":  {},
	"quota import":  {count: 1},
	"snap create":   {first: 1},
	"snap ls":       {},
	"snap versions": {},
	"snap du":       {},
	"snap diff":     {},
	"snap restore":  {},
	"snap clone":    {},
	"snap schedule": {},
	"snap protect":  {},
	"snap rmtree":   {},
}

// fromTheRoot has the verbs whose paths always count from the root. They accept the flag, so that it suits all.
var fromTheRoot = []string{"auth create", "s3 bucket add", "volume adopt", "fsck", "damage accept"}

// addDirectFlags gives --direct to the verbs that do not declare it themselves.
func addDirectFlags(cmd *cobra.Command) {
	verb := verbOf(cmd)
	if paths, needsMount := onMounts[verb]; needsMount {
		withOwnMount(cmd, paths)
	} else if slices.Contains(fromTheRoot, verb) {
		cmd.Flags().Bool("direct", false, "changes nothing: paths always count from the file system's root")
	}
	for _, c := range cmd.Commands() {
		addDirectFlags(c)
	}
}

func withOwnMount(cmd *cobra.Command, paths pathArgs) {
	isDirect := cmd.Flags().Bool("direct", false, directHelp)
	hasOwnConf := cmd.Flag("conf") != nil
	if !hasOwnConf {
		cmd.Flags().String("conf", "", "config `file` for --direct")
	}
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !*isDirect && !hasOwnConf && cmd.Flags().Changed("conf") {
			return errors.New("--conf needs --direct: a path on a mount belongs to that mount's cluster")
		}
		if *isDirect && len(args) == 0 && paths.otherwise != "" {
			args = []string{paths.otherwise}
		}
		if !*isDirect || len(args) == 0 {
			return adviseDirect(run(cmd, args), args)
		}
		m, err := startOwnMount(cmd, paths.onePass)
		if err != nil {
			return err
		}
		out, errOut := m.Output(cmd.OutOrStdout()), m.Output(cmd.ErrOrStderr())
		cmd.SetOut(out)
		cmd.SetErr(errOut)
		if err = paths.makeLocal(cmd, m, args); err == nil {
			err = run(cmd, args)
		}
		if err = errors.Join(err, out.Flush(), errOut.Flush(), m.Close()); err != nil {
			return shownError{err, m.Shown(err.Error())}
		}
		return nil
	}
}

// adviseDirect is for a command whose paths lie on no mount, as is usual on a server.
func adviseDirect(err error, args []string) error {
	if err == nil || strings.Contains(err.Error(), "--direct") {
		return err
	}
	if errors.Is(err, localmount.ErrNotOnMount) || errors.Is(err, fs.ErrNotExist) && !slices.ContainsFunc(args, beginsOnMount) {
		return fmt.Errorf("%w; add --direct to count from the root of the file system", err)
	}
	return err
}

// beginsOnMount reports whether the part of a path that exists lies on a Capstan mount.
func beginsOnMount(path string) bool {
	for {
		_, err := os.Stat(path)
		if !errors.Is(err, fs.ErrNotExist) || path == filepath.Dir(path) {
			break
		}
		path = filepath.Dir(path)
	}
	_, err := localmount.Holding(path)
	return err == nil
}

func startOwnMount(cmd *cobra.Command, onePass bool) (*direct.Mount, error) {
	f := confFlags{path: cmd.Flag("conf").Value.String()}
	env, err := f.tool()
	if err != nil {
		return nil, err
	}
	root := "/"
	if key := auth.IdentityOf(env.Net); key != nil {
		root = key.Path
	}
	if onePass {
		return direct.Start(cmd.Context(), conf.Find(f.path), root, "one_pass")
	}
	return direct.Start(cmd.Context(), conf.Find(f.path), root)
}

// makeLocal replaces the paths among the arguments and flags by those on the mount.
func (p pathArgs) makeLocal(cmd *cobra.Command, m *direct.Mount, args []string) (err error) {
	paths := args[p.first:]
	if p.count > 0 {
		paths = paths[:p.count]
	}
	for i := range paths {
		if paths[i], err = m.Local(paths[i]); err != nil {
			return err
		}
	}
	if p.flag == "" || !cmd.Flags().Changed(p.flag) {
		return nil
	}
	value := cmd.Flag(p.flag).Value
	local, err := m.Local(value.String())
	if err != nil {
		return err
	}
	if once, wrapped := value.(*singleValue); wrapped { // which refuses a second value
		value = once.Value
	}
	return value.Set(local)
}

// shownError is an error with another text.
type shownError struct {
	cause error
	text  string
}

func (e shownError) Error() string { return e.text }
func (e shownError) Unwrap() error { return e.cause }
