package kernelstate

import (
	"testing"

	"github.com/capstan-fs/capstan/client/internal/extent"
)

func TestAShortReadAfterAnOutageIsAnsweredOnlyWhenItIsRepeated(t *testing.T) {
	const page = 4096
	var k State[struct{}]
	k.MayHaveSize(8 * page)
	ahead, firstPage := extent.At(0, 4*page), extent.At(0, page)
	if k.RefusesShortRead(ahead, 100, false) {
		t.Error("a READ is refused without an outage")
	}
	k.AfterOutage()
	if k.RefusesShortRead(extent.At(7*page, 2*page), 8*page, false) {
		t.Error("a READ is refused that ends where the kernel expects it")
	}
	if !k.RefusesShortRead(ahead, 100, false) || k.RefusesShortRead(firstPage, 100, false) {
		t.Error("the first READ must fail, and its repetition must not")
	}
	if !k.RefusesShortRead(extent.At(4*page, page), 4*page, false) {
		t.Error("another old READ is answered")
	}
}

func TestAnEmptyReadOfASharedFileFailsUntilTheKernelHasTheSize(t *testing.T) {
	const page = 4096
	var k State[struct{}]
	k.MayHaveSize(8 * page)
	k.AfterOutage()
	atEnd := extent.At(2*page, page)
	for range 2 {
		if !k.RefusesShortRead(atEnd, atEnd.Off, true) {
			t.Error("the kernel may ignore this end, and show a page of zeros")
		}
	}
	k.Adopted(atEnd.Off, atEnd.Off)
	if k.RefusesShortRead(atEnd, atEnd.Off, true) {
		t.Error("the end of the file stays an error")
	}
}
