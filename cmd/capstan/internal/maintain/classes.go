package maintain

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
	osdserver "github.com/capstan-fs/capstan/osd/server"
)

// AssignClasses gives each OSD without a device class that of its disk, as a new OSD gets it. It moves no
// data, and so leaves out a class that a pool selects. say receives a line for each OSD that lacked a class.
func AssignClasses(ctx context.Context, env *connect.Env, say func(line string)) error {
	daemons := env.Admin(ctx, "")
	m := daemons.Maps()
	if m.Err != nil {
		return m.Err
	}
	var ids, names []string
	for _, id := range m.OSD.OSDIDs() {
		if device, placed := m.OSD.Crush.Device(int32(id)); placed && device.Class == "" {
			ids = append(ids, strconv.Itoa(int(id)))
			names = append(names, fmt.Sprint("osd.", id))
		}
	}
	var failure error
	for i, answer := range adminc.Survey[osdserver.StoreState](ctx, daemons, names, "store") {
		class := answer.Value.Class
		switch pool := poolSelecting(m.OSD, class); {
		case answer.Err != nil || answer.Value.Host == "": // version 0.2.0 reports neither
			say(fmt.Sprintf("%s has no device class: run this again when it is upgraded and up", names[i]))
		case class == "": // by its configuration
		case pool != "":
			say(fmt.Sprintf("%s has no device class: `capstan osd crush class %s %s` sets it, and moves data of pool %s there",
				names[i], ids[i], printable.Word(class), pool))
		default:
			if _, err := env.MonCommand(ctx, "osd", "crush", "class", ids[i], class); err != nil {
				failure = errors.Join(failure, fmt.Errorf("set the class of %s: %w", names[i], err))
				continue
			}
			say(fmt.Sprintf("%s now has the device class %s", names[i], class))
		}
	}
	return failure
}

// poolSelecting names a pool that keeps its replicas or shards on a class, or returns "".
func poolSelecting(m *clustermap.OSDMap, class string) (name string) {
	for id, pool := range m.Pools {
		if m.RuleOf(id).Class() == class || pool.Coding.Class == class {
			name = max(name, pool.Name)
		}
	}
	return name
}
