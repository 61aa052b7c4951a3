package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/app/cluster/encryption"
	"github.com/capstan-fs/capstan/internal/app/cluster/exits"
	"github.com/capstan-fs/capstan/internal/app/cluster/monbackup"
	"github.com/capstan-fs/capstan/internal/base/metrics"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/mon"
)

// openStore unlocks the daemon's store, or encrypts a new one.
func (d *Daemon) openStore(ctx context.Context) (*encryption.Store, error) {
	source, err := encryption.SourceOf(d.env.Conf)
	if err != nil {
		return nil, err
	}
	store, err := encryption.OpenStore(ctx, d.dir, source)
	if err != nil {
		return nil, err
	}
	store.SetHost(d.env.Conf)
	d.serveEncryption(ctx, store.Agent(d.env.Conf))
	return store, store.EncryptIfNew()
}

func (d *Daemon) openMonStore(ctx context.Context) error {
	store, err := d.openStore(ctx)
	if err != nil {
		return err
	}
	ca := ""
	if key := d.env.Conf.AuthDaemonKey; key != "" {
		if ca, err = auth.Fingerprint(key); err != nil {
			return err
		}
	}
	if err := store.ConvertByCopy(ca); err != nil { // the quorum may need this monitor; health warns
		d.env.Log.Error().Err(err).Msg("cannot encrypt the monitor's store; the next start tries again")
	}
	return nil
}

// openOSDStore returns the raw disk for the store, if it has one.
func (d *Daemon) openOSDStore(ctx context.Context) (device string, _ error) {
	if err := d.finishErasing(); err != nil {
		return "", err
	}
	store, err := d.openStore(ctx)
	if err != nil {
		return "", err
	}
	if err := store.HideFile(exits.CrashFile); err != nil { // a panic may quote a file's name
		d.env.Log.Warn().Err(err).Msg("the trace of a crash would not be encrypted")
	}
	device, err = store.OpenDevice(ctx, d.env.Conf.OSDDevice)
	d.encryption.SetDevice(device)
	return device, err
}

// serveEncryption adds the admin commands. Call it before the daemon listens: tools take one without
// them for an older release, which needs no secret.
func (d *Daemon) serveEncryption(ctx context.Context, agent *encryption.Agent) {
	d.encryption = agent
	ctx = context.WithoutCancel(ctx) // it may be that of the start alone
	d.admin.Register(encryption.CommandReport, func(json.RawMessage) (any, error) { return agent.Report(ctx, false) })
	d.admin.Register(encryption.CommandCheck, func(json.RawMessage) (any, error) { return agent.Report(ctx, true) })
	d.admin.Register(encryption.CommandRotate, func(json.RawMessage) (any, error) { return agent.Rotate(ctx) })
}

// addEncryptedMetric does nothing for a daemon without a store.
func (d *Daemon) addEncryptedMetric() {
	places, err := d.encryption.StorePlaces()
	if err != nil {
		d.env.Log.Warn().Err(err).Msg("cannot tell whether the store is encrypted")
	}
	if err != nil || places == nil {
		return
	}
	others := d.source
	d.source = func(k *metrics.Sink) {
		others(k)
		k.Put("encrypted", boolGauge(!slices.ContainsFunc(places, encryption.PlaceReport.IsPlain)))
	}
}

// admitServer keeps a server without this monitor's secret from joining.
func (d *Daemon) admitServer(offered []string) error {
	if !d.encryption.HasSource() {
		return nil
	}
	if len(offered) == 0 {
		return errors.New("the cluster is encrypted: join with --secret-from")
	}
	own, err := d.encryption.Fingerprints()
	if err != nil {
		return fmt.Errorf("%s cannot compare secrets: %w", d.Name, err)
	}
	if !slices.ContainsFunc(offered, func(f string) bool { return slices.Contains(own, f) }) {
		return fmt.Errorf("wrong secret: the cluster's has the fingerprint %s, and this host has %s", own[0], strings.Join(offered, ", "))
	}
	return nil
}

func (d *Daemon) backup(ctx context.Context, index uint64, state mon.State) (monbackup.Snapshot, error) {
	if !d.encryption.HasSource() {
		return monbackup.Snapshot{Index: index, State: state.Encode()}, nil
	}
	secrets, err := d.encryption.SealingSecrets(context.WithoutCancel(ctx))
	if err != nil {
		return monbackup.Snapshot{}, err
	}
	return monbackup.Seal(index, state, secrets)
}
