package main

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/csi"
	"github.com/capstan-fs/capstan/internal/app/volume"
)

// kubernetesList is what `kubectl create -f` takes.
type kubernetesList struct {
	APIVersion string                 `json:"apiVersion"`
	Kind       string                 `json:"kind"`
	Items      []csi.PersistentVolume `json:"items"`
}

func volumePVsCmd() *cobra.Command {
	var f confFlags
	cmd := &cobra.Command{Use: "pvs", Short: "Print PersistentVolumes for a new Kubernetes cluster", Args: cobra.NoArgs,
		Long: `Prints a PersistentVolume for each volume, as JSON for kubectl create. Each is reserved for
the claim that it was made for, and is kept when that claim is deleted.`}
	f.add(cmd)
	driver := cmd.Flags().String("driver-name", csi.DefaultName, "`name` of the driver")
	class := cmd.Flags().String("storage-class", "capstan", "`name` of the StorageClass that the claims ask for")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		env, err := f.tool()
		if err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(cmd.Context(), volumeTimeout)
		defer cancel()
		m := volume.NewManager(env)
		volumes, err := m.List(ctx)
		if err := errors.Join(err, m.Close()); err != nil {
			return err
		}
		items, err := csi.PersistentVolumes(ctx, env, volumes, *driver, *class)
		if err != nil {
			return err
		}
		return printJSON(cmd, kubernetesList{"v1", "List", items})
	}
	return cmd
}
