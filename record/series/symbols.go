package series

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
	"sort"
	"strings"
	"unsafe"

	"github.com/prometheus/prometheus/model/labels"
)

// A file's symbols are sorted and numbered. Each is stored as:
//
//	name, or nothing if it repeats; value; number of entries; their postings, or the extent of the page that has them
const (
	pageSymbols = 256
	// inlinePostings is the most entries that a symbol lists itself.
	inlinePostings = 16
)

type fileSymbol struct {
	labels.Label
	entries  int
	postings []byte
}

func compareLabels(a, b labels.Label) int {
	return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(a.Value, b.Value))
}

// writeSymbols writes the symbols of the head in an order, with their postings.
func (w *writer) writeSymbols(order []uint32) {
	var page, postings []byte
	for part := range slices.Chunk(order, pageSymbols) {
		page = page[:0]
		for i, id := range part {
			s := &w.head.symbols[id]
			postings = postings[:0]
			previous := uint32(0)
			for _, e := range s.entries {
				postings, previous = binary.AppendUvarint(postings, uint64(e-previous)), e
			}
			if len(s.entries) > inlinePostings {
				postings = w.writePage(postings).append(postings[:0])
			}
			name := s.Name
			if w.values[name]++; i > 0 && name == w.head.symbols[part[i-1]].Name {
				name = ""
			}
			page = appendBytes(appendCount(appendBytes(appendBytes(page, name), s.Value), len(s.entries)), postings)
		}
		w.symbolPages = append(w.symbolPages, symbolPage{w.writePage(page), w.head.symbols[part[0]].Label})
	}
}

func (f *File) symbolsOf(page int) (symbols []fileSymbol, err error) {
	if f.loaded == nil {
		f.loaded = make([][]fileSymbol, len(f.symbolPages))
	}
	if page >= len(f.loaded) {
		return nil, errDamaged
	}
	if f.loaded[page] == nil {
		f.loaded[page], err = cached(f, cachedSymbols, int64(page), func() ([]fileSymbol, int, error) { return f.readSymbols(page) })
	}
	return f.loaded[page], err
}

func (f *File) readSymbols(page int) (symbols []fileSymbol, bytes int, err error) {
	content, err := f.readPage(f.symbolPages[page].extent)
	in, name := input{rest: content}, ""
	for len(in.rest) > 0 {
		name = cmp.Or(string(in.bytes()), name)
		symbols = append(symbols, fileSymbol{labels.Label{Name: name, Value: string(in.bytes())}, in.count(f.entries), in.bytes()})
	}
	if err := cmp.Or(err, in.err()); err != nil {
		return nil, 0, err
	}
	return symbols, 2*len(content) + cap(symbols)*int(unsafe.Sizeof(fileSymbol{})), nil
}

func (f *File) symbol(id uint32) (*fileSymbol, error) {
	symbols, err := f.symbolsOf(int(id / pageSymbols))
	if int(id%pageSymbols) >= len(symbols) {
		return &fileSymbol{}, cmp.Or[error](err, errDamaged)
	}
	return &symbols[id%pageSymbols], nil
}

func (f *File) label(symbol uint32) (labels.Label, error) {
	s, err := f.symbol(symbol)
	return s.Label, err
}

func (d *directory) names() []string { return slices.Sorted(maps.Keys(d.values)) }

func (d *directory) countValues(name string) int { return d.values[name] }

func (f *File) eachValue(name, prefix string, exact bool, fn func(value string, s symbolRef)) error {
	least := labels.Label{Name: name, Value: prefix}
	after := sort.Search(len(f.symbolPages), func(i int) bool { return compareLabels(f.symbolPages[i].first, least) > 0 })
	for page := max(after-1, 0); page < len(f.symbolPages) && f.values[name] > 0; page++ {
		symbols, err := f.symbolsOf(page)
		if err != nil {
			return err
		}
		for i := sort.Search(len(symbols), func(i int) bool { return compareLabels(symbols[i].Label, least) >= 0 }); i < len(symbols); i++ {
			s := &symbols[i]
			if s.Name != name || !strings.HasPrefix(s.Value, prefix) || exact && s.Value != prefix {
				return nil
			}
			fn(s.Value, symbolRef{uint32(page*pageSymbols + i), s.entries})
		}
	}
	return nil
}

func (f *File) postings(symbol uint32) ([]uint32, error) {
	s, err := f.symbol(symbol)
	in := input{rest: s.postings}
	if s.entries > inlinePostings {
		in.rest, err = f.readPage(readExtent(&in))
	}
	entries, last := make([]uint32, s.entries), 0
	for i := range entries {
		last += in.count(f.entries - 1 - last)
		entries[i] = uint32(last)
	}
	return entries, cmp.Or(err, in.err())
}
