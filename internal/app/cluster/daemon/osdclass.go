package daemon

import (
	"cmp"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/base/blockdev"
)

// osdClass returns the device class that an OSD announces. The monitors use it only for a new OSD,
// and `capstan mon finalize` for an older one.
func osdClass(e *connect.Env, dir string) string {
	switch e.Conf.OSDClass {
	case "none":
		return ""
	case "":
		class, err := blockdev.Class(cmp.Or(e.Conf.OSDDevice, dir))
		if err != nil {
			e.Log.Warn().Err(err).Msg("cannot tell whether the disk rotates; set osd_class")
		}
		return class
	}
	return e.Conf.OSDClass
}
