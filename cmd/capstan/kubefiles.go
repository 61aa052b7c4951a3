package main

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/internal/base/atomicfile"
)

// maxPutBytes is the size of the largest backup of the monitors.
const maxPutBytes = 256 << 20

// kubeFileCmds stand in for the shell that the image lacks, as far as a repair needs it.
func kubeFileCmds() []*cobra.Command {
	return []*cobra.Command{
		{Use: "get FILE", Short: "Print a file", Args: cobra.ExactArgs(1), RunE: printFile},
		{Use: "put FILE", Short: "Save the standard input in a file", Args: cobra.ExactArgs(1), RunE: saveInput},
		{Use: "move OLD NEW", Short: "Rename a file or directory", Args: cobra.ExactArgs(2), RunE: moveFile},
	}
}

func printFile(cmd *cobra.Command, args []string) error {
	f, err := os.Open(args[0])
	if err != nil {
		return err
	}
	_, err = io.Copy(cmd.OutOrStdout(), f)
	return errors.Join(err, f.Close())
}

func saveInput(cmd *cobra.Command, args []string) error {
	data, err := io.ReadAll(io.LimitReader(cmd.InOrStdin(), maxPutBytes+1))
	switch {
	case err != nil:
		return err
	case len(data) == 0:
		return errors.New("the input is empty: use `kubectl exec -i`")
	case len(data) > maxPutBytes:
		return fmt.Errorf("the input has more than %d MiB", maxPutBytes>>20)
	}
	if err := checkAbsent(args[0]); err != nil {
		return err
	}
	return atomicfile.Write(args[0], data, 0o600)
}

func moveFile(_ *cobra.Command, args []string) error {
	if err := checkAbsent(args[1]); err != nil {
		return err
	}
	return os.Rename(args[0], args[1])
}

func checkAbsent(path string) error {
	if _, err := os.Lstat(path); err == nil {
		return fmt.Errorf("%s exists: choose another name", path)
	}
	return nil
}
