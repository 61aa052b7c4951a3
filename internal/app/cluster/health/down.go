package health

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/monc"
	"github.com/capstan-fs/capstan/wire"
)

// fetchNotes asks what the monitors know about the OSDs that are down. Older monitors have no notes.
func fetchNotes(ctx context.Context, m *monc.Client) (notes map[wire.OSDID]mon.OSDNote, err error) {
	om := m.OSDMap()
	if !slices.ContainsFunc(om.OSDIDs(), func(id wire.OSDID) bool { return !om.OSDs[id].Up }) {
		return nil, nil
	}
	text, err := connect.MonCommand(ctx, m, "osd", "notes")
	if refused := new(mon.Refused); errors.As(err, &refused) {
		return nil, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &notes)
	}
	return notes, err
}

// diskHasFailed reports whether an OSD has ended, or cannot start, with EIO.
func diskHasFailed(note mon.OSDNote) bool {
	return strings.Contains(note.Ended+note.StartError, syscall.EIO.Error())
}

// nextStep is the one thing to do first about an OSD that is down.
func nextStep(note mon.OSDNote, howToStart string) string {
	switch {
	case diskHasFailed(note):
		return "replace the disk, which returns errors; `capstan server` tries to start the OSD by itself"
	case note.StartError != "":
		return "its server keeps trying to start it: check or replace " + cmp.Or(note.Device, "its disk")
	}
	return fmt.Sprintf("start it (%s)", howToStart)
}

// describeDown says where an OSD is and why it is down, as far as that is known.
func describeDown(om *clustermap.OSDMap, id wire.OSDID, note mon.OSDNote) string {
	text := fmt.Sprintf("osd.%d is down", id)
	if note.Device != "" {
		text += fmt.Sprintf(" (%s on %s)", note.Device, note.Host)
	} else if host, ok := om.Crush.Parent(int32(id)); ok {
		text += fmt.Sprintf(" (on %s)", host.Name)
	}
	switch {
	case note.Ended != "":
		text += ": " + note.Ended
	case note.Device != "" && !om.InstanceEnded(om.OSDs[id].Instance):
		text += ": it has stopped answering, and its host has reported no cause"
	}
	if note.StartError != "" {
		text += "; it cannot start: " + note.StartError
	}
	return text
}
