package tempfile

import (
	"bytes"
	"cmp"
	"crypto/subtle"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestRandomWrites(t *testing.T) {
	f, err := New(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var model []byte
	rng, keyStreams := rand.New(rand.NewPCG(1, 2)), map[string]bool{}
	for step := range 300 {
		at, data := rng.IntN(len(model)+1), bytes.Repeat([]byte{byte(step)}, 16+rng.IntN(3*pageBytes))
		if step%2 == 0 {
			at -= at % pageBytes
		}
		model = slices.Replace(model, at, min(at+len(data), len(model)), data...)
		_, err := f.WriteAt(data, int64(at))
		from := rng.IntN(len(model))
		if got, other := io.ReadAll(io.NewSectionReader(f, int64(from), 1<<30)); cmp.Or(err, other) != nil || !bytes.Equal(got, model[from:]) {
			t.Fatalf("step %d: the content differs: %v, %v", step, err, other)
		}
		stream := make([]byte, 16)
		_, err = f.file.ReadAt(stream, int64(at))
		if subtle.XORBytes(stream, stream, data); err != nil || keyStreams[string(stream)] {
			t.Fatalf("step %d: a key stream was used twice: %v", step, err)
		}
		keyStreams[string(stream)] = true
	}
}
