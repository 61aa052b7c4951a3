package main

import (
	_ "embed"
	"fmt"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/internal/app/cluster/daemon"
	"github.com/capstan-fs/capstan/internal/app/cluster/datadir"
)

// versionFile is in the source, so that a build without tags or git knows its release too.
//
//go:embed VERSION
var versionFile string

func release() string { return strings.TrimSpace(versionFile) }

func init() { daemon.Release = release() }

func revision() string {
	commit, modified := "unknown", ""
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			switch {
			case s.Key == "vcs.revision":
				commit = s.Value
			case s.Key == "vcs.modified" && s.Value == "true":
				modified = ", changed"
			}
		}
	}
	return commit + modified
}

func versionLine() string {
	return fmt.Sprintf("capstan %s (revision %s), data format %d", release(), revision(), datadir.Format)
}

// answerVersionFlag makes --version print what the verb prints.
func answerVersionFlag(root *cobra.Command) {
	root.Version = release()
	root.SetVersionTemplate(versionLine() + "\n")
	root.Flags().Bool("version", false, "print the version")
}

func versionCmd() *cobra.Command {
	return &cobra.Command{Use: "version", Short: "Print the version", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := fmt.Fprintln(cmd.OutOrStdout(), versionLine())
			return err
		}}
}
