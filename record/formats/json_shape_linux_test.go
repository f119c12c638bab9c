package formats

import (
	"os"
	"syscall"
	"testing"

	"github.com/millrace/millrace/record/jsonscan"
)

// TestJSONShapeAtEndOfMemory reads records that end at each distance from a page that cannot be read.
func TestJSONShapeAtEndOfMemory(t *testing.T) {
	page := os.Getpagesize()
	memory, err := syscall.Mmap(-1, 0, 2*page, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Munmap(memory)
	if err := syscall.Mprotect(memory[page:], syscall.PROT_NONE); err != nil {
		t.Fatal(err)
	}
	const whole = `{"s":"some text","n":12345,"a_name_that_is_longer_than_one_vector":1}`
	var shape jsonShape
	shape.learn([]byte(whole), &jsonscan.Splitter{})
	for gap := range 2 * maxSeparator {
		for size := range len(whole) + 1 {
			record := memory[page-gap-size : page-gap]
			copy(record, whole)
			if got := shape.walk(record, canWalkVector(record)); got != (size == len(whole)) {
				t.Fatalf("%q, %d bytes before the end: got %v", record, gap, got)
			}
		}
	}
}
