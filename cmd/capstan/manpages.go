package main

import (
	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
)

// manPagesCmd serves make install and make package.
func manPagesCmd() *cobra.Command {
	return &cobra.Command{Use: "man-pages DIR", Short: "Write a man page for each verb", Hidden: true, Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			cmd.Root().DisableAutoGenTag = true
			header := &doc.GenManHeader{Section: "8", Source: "Capstan " + release(), Manual: "Capstan Manual"}
			return doc.GenManTree(cmd.Root(), header, args[0])
		}}
}
