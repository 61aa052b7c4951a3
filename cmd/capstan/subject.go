package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

// The subject of a command is the mount that its paths lie on, or in which its process waits.

var (
	// treeVerbs go by the inode numbers that a mount shows. A word stands for all verbs below it.
	treeVerbs = strings.Fields("audit copy du find migrate mirror purge snap undelete")
	// subjectVerbs take paths on a mount.
	subjectVerbs = append(strings.Fields("caps locks quota top warmup watch why"), treeVerbs...)
	// optionalPath finds the verbs that take the working directory if they get no path.
	optionalPath = regexp.MustCompile(`^(du|find|ls) \[(PATH|DIR)`)
)

// prepareCommand runs before each verb.
func prepareCommand(cmd *cobra.Command, args []string) error {
	if err := checkSlips(cmd, args, os.Args); err != nil {
		return err
	}
	verb, _, _ := strings.Cut(verbOf(cmd), " ")
	if direct, err := cmd.Flags().GetBool("direct"); !slices.Contains(subjectVerbs, verb) || err == nil && direct {
		return nil
	}
	paths := args
	if len(args) == 0 && optionalPath.MatchString(cmd.Use) {
		paths = []string{"."}
	}
	if slices.Contains(treeVerbs, verb) {
		if err := refuseFoldedMounts(paths); err != nil {
			return err
		}
	}
	flag := cmd.Flag("conf")
	if flag == nil || flag.Changed || cmd.Flags().Changed("dir") || hostHasConfiguration() {
		return nil
	}
	file := configurationOf(paths, verb != "why") // a link may lead to the mount that hangs
	if pid, err := strconv.Atoi(strings.Join(args, "")); verb == "why" && (err == nil || file == "") {
		file = localmount.ConfigurationFor(pid)
	}
	if file == "" && verb == "why" && os.Geteuid() != 0 {
		return errors.New("this host has no configuration, and only root can use the key of its mounts: run `sudo capstan why`, or add --conf")
	}
	if file == "" {
		return nil
	}
	return flag.Value.Set(file)
}

func hostHasConfiguration() bool {
	_, err := os.Lstat(conf.SystemFile)
	return os.Getenv("CAPSTAN_CONF") != "" || conf.Find("") != conf.SystemFile || !errors.Is(err, fs.ErrNotExist)
}

// configurationOf returns the configuration file of the last path that has one, or "". A name may precede the paths.
func configurationOf(paths []string, followLinks bool) string {
	for _, path := range slices.Backward(paths) {
		m, err := localmount.Containing(path)
		if followLinks {
			m, err = localmount.Holding(path)
		}
		if err != nil && followLinks { // the path does not exist yet
			m, err = localmount.Holding(filepath.Dir(path))
		}
		if err == nil && m.Configuration() != "" {
			return m.Configuration()
		}
	}
	return ""
}

func refuseFoldedMounts(paths []string) error {
	for _, path := range paths {
		m, err := localmount.Holding(path)
		if err != nil { // the path does not exist yet, or is on no mount
			m, err = localmount.Containing(path)
		}
		if err == nil && m.FoldsNumbers() {
			return fmt.Errorf("%s is on a mount with the option ino32, whose inode numbers this command cannot rely on: use a mount without it", path)
		}
	}
	return nil
}
