package files

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/millrace/millrace/internal/tempfile"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/datafile"
	"github.com/millrace/millrace/record/parquetfile"
)

// parquetMemory bounds the footer of a Parquet file, and the pages that are decoded at the same time, in bytes.
const parquetMemory = 1 << 30

// parquetRecords are the rows of a Parquet file. It is copied to a temporary file without a name, because its metadata is at its end.
type parquetRecords struct {
	temp    *tempfile.File
	file    *parquetfile.Reader
	folders []folderValue
}

func newParquetRecords(in io.Reader, spec fileSpec) (_ *parquetRecords, err error) {
	temp, err := tempfile.New("")
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			temp.Close()
		}
	}()
	size, err := io.Copy(temp, in)
	if err != nil {
		return nil, err
	}
	r := &parquetRecords{temp: temp, folders: spec.folders}
	if r.file, err = parquetfile.Open(temp, size, parquetfile.Limits{Memory: parquetMemory, Record: maxRecord}); err != nil {
		return nil, err
	}
	return r, r.match(spec.columns)
}

// match binds the file's columns to the stream's by their names, as for CSV. columns is empty if the stream's are not known yet.
func (r *parquetRecords) match(columns record.Schema) error {
	names, from := columnNames(columns), map[int]string{}
	var all []string
	for at, c := range r.file.Schema() {
		all = append(all, c.Name)
		i := names.Find(c.Name)
		if i < 0 {
			continue
		}
		if other, twice := from[i]; twice {
			return fmt.Errorf("%q and %q would both be column %q", other, c.Name, columns[i].Name)
		}
		from[i] = c.Name
		r.file.Bind(at, columns[i].Name, columns[i].Type)
	}
	if len(from) > 0 || len(columns) == 0 || len(all) == 0 || len(r.folders) > 0 {
		return nil
	}
	return fmt.Errorf("none of the file's columns matches a column of the stream; the file has %.200s", strings.Join(all, ", "))
}

func (r *parquetRecords) next() ([]byte, error) {
	value, err := r.file.Next()
	if _, bad := errors.AsType[*datafile.LineError](err); err != nil && !bad && !errors.Is(err, io.EOF) {
		return nil, &brokenFile{err}
	}
	if err != nil || len(r.folders) == 0 {
		return value, err
	}
	return addFolders(value, r.folders), nil
}

func (r *parquetRecords) skip(n int64) error {
	if err := r.file.Skip(n); err != nil {
		return &brokenFile{err}
	}
	return nil
}

func (r *parquetRecords) where() string { return fmt.Sprintf("row %d", r.file.Row()) }

func (r *parquetRecords) close() {
	r.file.Close()
	r.temp.Close()
}
