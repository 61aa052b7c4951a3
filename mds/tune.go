package mds

// Tune takes CacheBytes, MaxCaps and RootSnapshotsOnly from cfg. The next step begins to trim and to recall.
func (r *Rank) Tune(cfg Config) {
	cfg.fill()
	r.cfg.CacheBytes, r.cfg.MaxCaps = cfg.CacheBytes, cfg.MaxCaps
	r.cache.SetLimit(cfg.CacheBytes)
	r.recall.MaxCaps = cfg.MaxCaps
	if admin := r.snaps.admin; admin != nil {
		admin.RootOnly = cfg.RootSnapshotsOnly
	}
}

// Tune takes CacheBytes from cfg.
func (s *Standby) Tune(cfg Config) {
	cfg.fill()
	s.follower.SetLimit(cfg.CacheBytes)
}
