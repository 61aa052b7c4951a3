package purge

import (
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func TestStripedFileIsCutAndProbedAtEverySize(t *testing.T) {
	const written = 50
	layout := wire.Layout{Pool: 3, ObjectSize: 6, StripeUnit: 2, StripeCount: 3}
	for size := range uint64(written) {
		f, io := setup(t)
		file, tr := f.write(1, 0), NewTruncator(io)
		for off := range uint64(written) {
			index, within, _ := layout.Locate(off)
			f.apply(wire.DataObject(3, 1, index), wire.ObjOp{Kind: wire.ObjWrite, Off: within, Data: []byte{1}})
		}
		file.Rec.SetLayout(layout)
		file.Rec.Size = size
		var probed, left uint64
		tr.Start(file, written, false, func() {
			file.Rec.Size = size / 2
			io.ProbeSize(file, 90, func(n uint64) { probed = n })
		})
		f.settle(func() { tr.Run(7) })
		for _, o := range f.objects {
			left += uint64(len(o.Data))
		}
		if probed != size || left != size {
			t.Errorf("cut to %d: %d bytes are left, and the probe finds %d", size, left, probed)
		}
	}
}
