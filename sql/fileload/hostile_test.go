package fileload

import (
	"archive/zip"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"
)

// small has limits like those of a node, scaled down.
var small = Options{MaxRecord: 1 << 20, MaxBytes: 8 << 20, MaxRecords: 10_000, Memory: 8 << 20}

func workbookOf(t testing.TB, sharedStrings, sheet string) string {
	return zipOf(t, "xl/workbook.xml", `<workbook><sheet name="a" id="1"/></workbook>`,
		"xl/_rels/workbook.xml.rels", `<r><Relationship Id="1" Type="worksheet" Target="1.xml"/><Relationship Id="2" Type="sharedStrings" Target="s.xml"/></r>`,
		"xl/s.xml", "<sst>"+sharedStrings+"</sst>", "xl/1.xml", "<worksheet>"+sheet+"</worksheet>")
}

func avroOf(schema, codec string, count, size int64, block string) string {
	b := binary.AppendVarint([]byte("Obj\x01"), 2)
	for _, text := range []string{"avro.schema", schema, "avro.codec", codec} {
		b = append(binary.AppendVarint(b, int64(len(text))), text...)
	}
	const sync = "0123456789abcdef"
	b = binary.AppendVarint(binary.AppendVarint(append(append(b, 0), sync...), count), size)
	return string(b) + block + sync
}

func withFooter(pages, footer string) string {
	return "PAR1" + pages + footer + string(binary.LittleEndian.AppendUint32(nil, uint32(len(footer)))) + "PAR1"
}

// parquetOf returns a file with one optional column and one page, whose header declares a number of values and a size.
func parquetOf(t testing.TB, codec format.CompressionCodec, rows int64, values, size int32, page string) string {
	marshal := func(v any) string {
		b, err := thrift.Marshal(new(thrift.CompactProtocol), v)
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	pages := marshal(&format.PageHeader{UncompressedPageSize: size, CompressedPageSize: int32(len(page)),
		DataPageHeader: thrift.New(format.DataPageHeader{NumValues: values, DefinitionLevelEncoding: format.RLE, RepetitionLevelEncoding: format.RLE})}) + page
	chunk := format.ColumnMetaData{Type: format.Int64, Encoding: []format.Encoding{format.Plain}, PathInSchema: []string{"a"}, Codec: codec, NumValues: int64(values),
		TotalCompressedSize: int64(len(pages)), DataPageOffset: 4}
	return withFooter(pages, marshal(&format.FileMetaData{Version: 1, NumRows: rows,
		Schema:    []format.SchemaElement{{Name: "r", NumChildren: thrift.New(int32(1))}, {Name: "a", Type: thrift.New(format.Int64), RepetitionType: thrift.New(format.Optional)}},
		RowGroups: []format.RowGroup{{NumRows: rows, Columns: []format.ColumnChunk{{MetaData: chunk}}}}}))
}

// nulls returns a page with a run of NULLs.
func nulls(n uint64) string {
	run := append(binary.AppendUvarint(nil, n<<1), 0)
	return string(binary.LittleEndian.AppendUint32(nil, uint32(len(run)))) + string(run)
}

func declaredZipBomb(t *testing.T) string {
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	if _, err := w.CreateRaw(&zip.FileHeader{Name: "a.csv", Method: zip.Deflate, UncompressedSize64: 1 << 40}); err != nil {
		t.Fatal(err)
	}
	w.Close()
	return b.String()
}

func TestHostileFiles(t *testing.T) {
	var wide strings.Builder
	for i := range 100_000 {
		fmt.Fprintf(&wide, "{\"c%d\":1}\n", i)
	}
	const intRecord = `{"type":"record","name":"r","fields":[{"name":"a","type":"int"}]}`
	var members []string
	for i := range maxMembers + 1 {
		members = append(members, fmt.Sprint(i, ".csv"), "")
	}
	header := `<row><c t="inlineStr"><is><t>a</t></is></c></row>`
	for name, c := range map[string]struct{ file, want string }{
		"a million columns":  {strings.Repeat(",", 1_000_000) + "a\n1\n", "more than 16384 fields"},
		"2,000 columns":      {strings.Repeat("a,", 2000) + "a\n" + strings.Repeat("1,", 2000) + "1\n", "more than 1600 columns"},
		"many keys":          {"{" + strings.Repeat(`"a":1,`, 100_000) + `"a":1}`, "more than 16384 fields"},
		"new keys":           {wide.String(), "more than 1600 columns"},
		"long first line":    {strings.Repeat("x", 3<<20), "exceeds the record size limit"},
		"long line of NULs":  {strings.Repeat("\x00", 3<<20), "exceeds the record size limit"},
		"long later line":    {"a,b\n1,2\n" + strings.Repeat("x", 3<<20), "line 3 exceeds the record size limit"},
		"deep JSON":          {`{"a":` + strings.Repeat("[", 500_000), "malformed"},
		"gzip bomb":          {gzipOf("a\n1\n" + strings.Repeat(strings.Repeat(" ", 1000)+"\n", 10_000)), "exceeds 8 MiB"},
		"many rows":          {"a\n" + strings.Repeat("1\n", 10_001), "more than 10000 records"},
		"zip bomb":           {declaredZipBomb(t), "decompression bomb"},
		"many files":         {zipOf(t, members...), "more than 10000 files"},
		"zip in a zip":       {zipOf(t, "a.zip", zipOf(t, "a.csv", "a\n1\n")), "another archive"},
		"shared strings":     {workbookOf(t, strings.Repeat("<si><t>"+strings.Repeat("x", 1000)+"</t></si>", 5000), header), "shared strings exceed"},
		"long token":         {workbookOf(t, "<si><t>"+strings.Repeat("x", 2<<20)+"</t></si>", header), "a tag or a text exceeds"},
		"repeated string":    {workbookOf(t, "<si><t>"+strings.Repeat("x", 500_000)+"</t></si>", "<row>"+strings.Repeat(`<c t="s"><v>0</v></c>`, 10_000)+"</row>"), "row 1 exceeds"},
		"far cell":           {workbookOf(t, "", `<dimension ref="A1:XFD1048576"/>`+header+`<row r="1048576"><c r="XFD1048576"><v>1</v></c></row>`), "more than 1600 columns"},
		"Avro block size":    {avroOf(intRecord, "null", 1, 1<<40, "\x02"), "declares 1099511627776 bytes"},
		"Avro count":         {avroOf(`"null"`, "null", 1<<60, 0, ""), "declares 1152921504606846976 values"},
		"Avro snappy size":   {avroOf(intRecord, "snappy", 1, 9, "\xff\xff\xff\xff\x07abcd"), "after decompression"},
		"Avro array":         {avroOf(`{"type":"array","items":"null"}`, "null", 1, 6, "\xfe\xff\xff\xff\xff\x7f"), "too large"},
		"Parquet footer":     {"PAR1\x15\xff\xff\xff\x7fPAR1", "declares a footer"},
		"Parquet nesting":    {withFooter("\x15", strings.Repeat("\x1c", 1<<20)), "nesting"},
		"Parquet list":       {withFooter("\x15", "\x29\xfc\xff\xff\x3f"+strings.Repeat("\x00", 1<<20)), "footer needs more"},
		"Parquet page size":  {parquetOf(t, format.Snappy, 1, 1, 1<<31-1, "x"), "need more than 8 MiB"},
		"Parquet values":     {parquetOf(t, format.Uncompressed, 1, 1<<31-1, 10, nulls(1<<31-1)), "need more than 8 MiB"},
		"Parquet run":        {parquetOf(t, format.Uncompressed, 1, 1, 10, nulls(1<<31-1)), "more values than it declares"},
		"Parquet rows":       {parquetOf(t, format.Uncompressed, 1000, 1, 6, nulls(1)), "the row group declares"},
		"Parquet row bomb":   {parquetOf(t, format.Uncompressed, 1<<60, 1, 6, nulls(1)), "decompression bomb"},
		"Parquet gzip bomb":  {parquetOf(t, format.Gzip, 1, 1, 6, gzipOf(strings.Repeat("\x00", 1<<20))), "larger than it declares"},
		"truncated Parquet":  {string(readFile(t, "pyarrow.parquet")[:1000]), "truncated"},
		"truncated Avro":     {string(readFile(t, "fastavro-null.avro")[:720]), "truncated"},
		"truncated workbook": {string(readFile(t, "openpyxl.xlsx")[:3000]), "truncated"},
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := Infer(t.Context(), textFiles(c.file), small)
		runtime.ReadMemStats(&after)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %.300v, want %q", name, err, c.want)
		}
		if allocated := (after.TotalAlloc - before.TotalAlloc) >> 20; allocated > 64 {
			t.Errorf("%s: allocated %d MiB", name, allocated)
		}
	}
}

// A bomb is refused long before the parser has reached the limit of its size.
func TestBombsAreRefusedEarly(t *testing.T) {
	for name, file := range map[string]string{
		"gzip":     gzipOf("a\n") + strings.Repeat(gzipOf(strings.Repeat("123456789\n", 100_000)), 70),
		"workbook": workbookOf(t, "", strings.Repeat("<row><c><v>1</v></c></row>", 400_000)),
	} {
		if _, err := Infer(t.Context(), textFiles(file), Options{MaxRecords: 300_000}); err == nil || !strings.Contains(err.Error(), "decompression bomb") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

type endless struct{}

func (endless) Read(b []byte) (int, error) { return copy(b, bytes.Repeat([]byte("x"), len(b))), nil }

func TestEndlessLine(t *testing.T) {
	err := load(t, []File{Pipe("stdin", io.MultiReader(strings.NewReader("day\n"), endless{}))}, small, io.Discard)
	if err == nil {
		t.Error("the line was accepted")
	}
	if _, _, err := Spool(t.Context(), Pipe("stdin", endless{})); err == nil || !strings.Contains(err.Error(), "record size limit") {
		t.Errorf("Spool: %v", err)
	}
}

// FuzzInfer checks that no file crashes a reader.
func FuzzInfer(f *testing.F) {
	entries, err := os.ReadDir("testdata/files")
	if err != nil {
		f.Fatal(err)
	}
	for _, e := range entries {
		f.Add(readFile(f, e.Name()), false)
	}
	f.Add([]byte("Title\n\na;b;\"c\"\n1,5;01/02/2025 1:00 PM;\"x\n\"\n"), false)
	f.Add([]byte(`{"data":[{"a":1e5,"b":"31 Dec 2025"}]}`), false)
	f.Add([]byte(`<row r="2"><c r="B2" t="s"><v>0</v></c><c t="inlineStr"><is><t>_x0041_</t></is></c></row><row><c><f>1</f><v>1.5</v></c></row>`), true)
	f.Fuzz(func(t *testing.T, data []byte, isSheet bool) {
		files := textFiles(string(data))
		if isSheet {
			files = textFiles(workbookOf(t, "<si><t>day</t></si>", string(data)))
		}
		_ = load(t, files, small, io.Discard)
		if table, err := Infer(t.Context(), files, small); err == nil {
			_, _ = table.Preview(t.Context(), 10)
		}
	})
}
