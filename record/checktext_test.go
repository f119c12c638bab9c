package record

import (
	"bytes"
	"testing"
)

func TestCheckTextFindsABadByteAnywhere(t *testing.T) {
	for size := range 140 {
		text := bytes.Repeat([]byte{1, 0x7f}, size)[:size]
		if err := CheckText(text); err != nil {
			t.Errorf("%d valid bytes: %v", size, err)
		}
		for at, valid := range bytes.Clone(text) {
			for _, text[at] = range []byte{0, 0x80, 0xff} {
				if CheckText(text) == nil {
					t.Errorf("%#x at %d of %d bytes is accepted", text[at], at, size)
				}
			}
			text[at] = valid
		}
	}
}
