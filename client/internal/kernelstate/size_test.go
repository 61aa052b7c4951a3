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
	if k.RefusesShortRead(ahead, 100) {
		t.Error("a READ is refused without an outage")
	}
	k.AfterOutage()
	if k.RefusesShortRead(extent.At(7*page, 2*page), 8*page) {
		t.Error("a READ is refused that ends where the kernel expects it")
	}
	if !k.RefusesShortRead(ahead, 100) || k.RefusesShortRead(firstPage, 100) {
		t.Error("the first READ must fail, and its repetition must not")
	}
	if !k.RefusesShortRead(extent.At(4*page, page), 4*page) {
		t.Error("another old READ is answered")
	}
}
