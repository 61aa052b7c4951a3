package osd

// Tune takes from cfg what may change while the OSD runs: GraceNs, HeartbeatNs, ScrubNs,
// RecoveryBytes, SlowNs and CodeAfterNs.
func (o *OSD) Tune(cfg Config) {
	cfg.defaults()
	if cfg.HeartbeatNs < o.cfg.HeartbeatNs { // peers have been silent only because nobody pinged them
		for id := range o.heard {
			o.heard[id] = o.env.Now
		}
		o.nextPing = o.env.Now
	}
	o.cfg.GraceNs, o.cfg.HeartbeatNs, o.cfg.ScrubNs = cfg.GraceNs, cfg.HeartbeatNs, cfg.ScrubNs
	o.cfg.RecoveryBytes, o.cfg.SlowNs = cfg.RecoveryBytes, cfg.SlowNs
	o.coders.RestNs = cfg.CodeAfterNs
	o.env.GraceNs = cfg.GraceNs
	o.disk.SetCopyRate(cfg.RecoveryBytes)
}
