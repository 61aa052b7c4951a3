package churn

import (
	"errors"
	"slices"

	"github.com/capstan-fs/capstan/integration/internal/filetree"
)

// checkEvictions borrows a worker, which is idle while the gate is locked.
func (d *director) checkEvictions() {
	d.alone(func() { d.must(d.crew.workers[0].judgeEvictions()) })
}

// unlessEvicted returns the failure of an operation, unless an eviction that is a known failure has
// come to light since the operation began. A worker often meets the loss before the director looks.
func (wk *worker) unlessEvicted(failure error, resyncsAtStart int) error {
	wk.gate.Lock()
	defer wk.gate.Unlock()
	// The operation may have left files open or mapped.
	if err := errors.Join(wk.processes.stop(false), wk.judgeEvictions()); err != nil {
		return errors.Join(failure, err)
	}
	if wk.resyncs == resyncsAtStart {
		return failure
	}
	return wk.resync(wk.home)
}

// judgeEvictions reads the ranks' logs. The gate must be locked.
func (wk *worker) judgeEvictions() error {
	findings := wk.evictions.unexcused(wk.serverLogs())
	if err := wk.judge(findings...); err != nil || findings == nil {
		return err
	}
	wk.resyncs++
	for _, h := range wk.homes {
		if err := wk.resync(h); err != nil {
			return err
		}
	}
	return nil
}

// resync follows an eviction, which loses what the mount had buffered. The model adopts the entries
// that differ, and forgets the snapshots that were taken after the loss.
func (wk *worker) resync(h *home) error {
	t := wk.newTurn("resync", wk.soundMount())
	for _, s := range slices.Clone(h.snapshots) {
		got, err := t.read(t.abs(s.dir))
		if err != nil {
			return err
		}
		if filetree.Diff(withoutQuotas(got), withoutQuotas(s.tree)) != nil {
			h.forget(s.dir)
		}
	}
	got, err := t.read(t.abs(h.dir()))
	if err != nil {
		return err
	}
	got, _ = withoutDamage(got, h.tree)
	return h.adopt(got)
}
