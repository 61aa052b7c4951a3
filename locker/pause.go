package locker

import "slices"

// mayPause reports whether xsyn would serve the readers that wait for l.
func (e *Engine) mayPause(l *Lock) bool {
	needsData := func(w waiter) bool { return w.set.NeedsData }
	return e.Pause && (l.ext == nil || !slices.ContainsFunc(l.ext.waiters, needsData)) &&
		(e.MayPause == nil || e.MayPause(l.obj))
}

// awaitsData reports whether s must not read l yet, because a paused loner may have a buffer.
func (s *LockSet) awaitsData(l *Lock, m Mode) bool { return s.NeedsData && m == Rd && l.row().paused }
