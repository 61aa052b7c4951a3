package weakdisk

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestPowerCutDropsAndTearsOnlyWhatIsUnflushed(t *testing.T) {
	const part = 32 * PageBytes
	image, err := os.Create(filepath.Join(t.TempDir(), "image"))
	if err != nil {
		t.Fatal(err)
	}
	m, ones, dropped := newMedium(image), bytes.Repeat([]byte{1}, part), 0
	err = errors.Join(image.Truncate(3*part), m.write(ones, 0))
	m.flush()
	err = errors.Join(err, m.write(ones, part), m.CutPower(1, &dropped), m.write(ones, 2*part))
	m.flush()
	left := make([]byte, 3*part)
	if err := errors.Join(err, m.RestorePower(true, nil), m.read(left, 0), image.Close()); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(left[:part], ones) || bytes.Contains(left[2*part:], []byte{1}) {
		t.Error("a flushed write is gone, or one after the cut is there")
	}
	pagesBySectors := map[int]int{}
	for at := part; at < 2*part; at += PageBytes {
		lost := bytes.Count(left[at:][:PageBytes], []byte{0}) / SectorBytes
		pagesBySectors[lost]++
		dropped -= lost
	}
	if dropped != 0 || pagesBySectors[0] == 0 || pagesBySectors[8] == 0 || len(pagesBySectors) < 3 {
		t.Errorf("pages by their lost sectors: %v; %d more were reported", pagesBySectors, dropped)
	}
}
