// Package xlsx reads the cell values of a workbook in the Office Open XML format (ECMA-376), row by row.
//
// It holds the shared strings and one row in memory, both within limits, and ignores the dimensions that a sheet declares. It evaluates no
// formulas; it returns the results that the workbook stores.
//
// The row reader of github.com/xuri/excelize (2.11.1) cannot replace this package, although its 15 CPU seconds of compilation would be acceptable:
//
//   - It returns only strings. The number 1, the text "1" and TRUE look alike in its raw mode, as do an empty cell and a formula without a result.
//     Type inference and the warnings about formulas and totals need the difference.
//   - Asking for a cell's type loads the whole sheet, which needs 345 MiB for 100,000 rows of 5 numbers.
//   - It has no limit for a row. A workbook of 290 KB with one long cell needs 266 MiB.
//   - It extracts large sheets to unencrypted temporary files.
package xlsx

import (
	"archive/zip"
	"encoding/xml"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
)

// maxSheets bounds the sheets of a workbook, and its relationships.
const maxSheets = 10_000

// Sheet is a worksheet.
type Sheet struct {
	Name   string
	Hidden bool
	part   string
}

// Limits bound what a Workbook holds, in bytes.
type Limits struct {
	Strings int64 // of the shared strings
	Row     int   // of the text in a row
}

// Workbook is an open workbook.
type Workbook struct {
	Sheets []Sheet

	archive *zip.Reader
	limits  Limits
	from04  bool // dates count from 1904
	styles  []style
	strings []byte
	ends    []uint32 // of each shared string in strings
}

const workbookPart = "xl/workbook.xml"

// Is reports whether an archive is a workbook.
func Is(archive *zip.Reader) bool { return find(archive, workbookPart) != nil }

func find(archive *zip.Reader, name string) *zip.File {
	i := slices.IndexFunc(archive.File, func(f *zip.File) bool { return strings.EqualFold(f.Name, name) })
	if i < 0 {
		return nil
	}
	return archive.File[i]
}

// Open reads everything in a workbook but its sheets.
func Open(archive *zip.Reader, limits Limits) (*Workbook, error) {
	w := &Workbook{archive: archive, limits: limits}
	worksheets, others := map[string]string{}, map[string]string{} // parts by the ID of their relationship, and by its type
	err := w.eachElement("xl/_rels/workbook.xml.rels", func(_ *parser, e xml.StartElement) error {
		target, absolute := strings.CutPrefix(attribute(e, "Target"), "/")
		if !absolute {
			target = path.Join("xl", target)
		}
		switch kind := path.Base(attribute(e, "Type")); kind {
		case "worksheet":
			worksheets[attribute(e, "Id")] = target
		case "styles", "sharedStrings":
			others[kind] = target
		}
		return atMost(len(worksheets), maxSheets, "sheets")
	})
	if err != nil {
		return nil, err
	}
	err = w.eachElement(workbookPart, func(_ *parser, e xml.StartElement) error {
		if part, ok := worksheets[attribute(e, "id")]; ok && e.Name.Local == "sheet" {
			state := attribute(e, "state")
			w.Sheets = append(w.Sheets, Sheet{attribute(e, "name"), state != "" && state != "visible", part})
		} else if value := attribute(e, "date1904"); value == "1" || value == "true" {
			w.from04 = true
		}
		return atMost(len(w.Sheets), maxSheets, "sheets")
	})
	if part := others["styles"]; err == nil && find(archive, part) != nil {
		err = w.readStyles(part)
	}
	if part := others["sharedStrings"]; err == nil && find(archive, part) != nil {
		err = w.readStrings(part)
	}
	return w, err
}

func atMost(n, limit int, what string) error {
	if n > limit {
		return fmt.Errorf("the workbook has more than %d %s", limit, what)
	}
	return nil
}

func (w *Workbook) readStrings(part string) error {
	limit := min(w.limits.Strings, 1<<31)
	tooLarge := fmt.Errorf("the workbook's shared strings exceed %d MiB; save the sheet as CSV", limit>>20)
	if find(w.archive, part).UncompressedSize64 > 2*uint64(limit) {
		return tooLarge
	}
	return w.eachElement(part, func(p *parser, e xml.StartElement) (err error) {
		if e.Name.Local != "si" {
			return nil
		}
		w.strings, err = p.appendRichText(w.strings, "si")
		if w.ends = append(w.ends, uint32(len(w.strings))); int64(len(w.strings)+4*len(w.ends)) > limit {
			return tooLarge
		}
		return err
	})
}

// maxMetadata bounds the parts that are read before the first row, other than the shared strings, in bytes.
const maxMetadata = 32 << 20

// eachElement calls f with the start of each element of a part.
func (w *Workbook) eachElement(part string, f func(*parser, xml.StartElement) error) error {
	p, err := w.parse(part)
	if err != nil {
		return err
	}
	defer p.close()
	if p.size > max(maxMetadata, 2*uint64(w.limits.Strings)) {
		return fmt.Errorf("the workbook's part %.100q has %d MiB; save the sheet as CSV", part, p.size>>20)
	}
	for {
		token, err := p.next()
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		if e, ok := token.(xml.StartElement); ok {
			if err := f(p, e); err != nil {
				return err
			}
		}
	}
}
