package files

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/storage/objstore"
)

var (
	asJSON    = map[string]string{"format": "json"}
	asIceberg = map[string]string{"format": "iceberg"}
	byID      = []int{0}
)

func eachFormat(t *testing.T, test func(t *testing.T, d *driver)) {
	for _, options := range []map[string]string{asJSON, asIceberg} {
		t.Run(options["format"], func(t *testing.T) { test(t, newDriver(t, newMemory(), nil, options)) })
	}
}

// TestLostResponse answers every conditional write as S3 does when the client has repeated it.
func TestLostResponse(t *testing.T) {
	eachFormat(t, func(t *testing.T, d *driver) {
		d.m.afterCreate = func(string) error { return objstore.ErrExists }
		d.must(d.start(), d.write(1, false, 1), d.write(2, false, 2), d.start(), d.write(3, false, 3))
		d.expect(1, 2, 3)
	})
}

func TestDeletedDirectory(t *testing.T) {
	for name, notice := range map[string]func(d *driver) error{
		"idle":    (*driver).idle,
		"writing": func(d *driver) error { return d.write(3, false, 3) },
		"committing": func(d *driver) error {
			d.must(d.start(), d.write(2, false, 1, 2))
			d.m.afterCreate = func(name string) error { // everything else is deleted between the sink's check and its write
				content := d.m.files[name]
				d.m.remove("out/")
				d.m.files[name], d.m.afterCreate = content, nil
				return nil
			}
			return d.write(3, false, 3)
		},
	} {
		t.Run(name, func(t *testing.T) {
			eachFormat(t, func(t *testing.T, d *driver) {
				d.must(d.start(), d.write(1, false, 1), d.write(2, false, 2))
				d.m.remove("out/")
				if err := notice(d); !errors.Is(err, errDeleted) {
					t.Fatalf("got %v", err)
				}
				if d.must(d.start()); d.at != 0 {
					t.Fatalf("the position is %d", d.at)
				}
				d.must(d.write(4, false, 1, 2, 3))
				d.expect(1, 2, 3)
			})
		})
	}
}

// TestDeletionMissesNewFiles lets the sink commit between the listing of a recursive deletion and the deletions.
func TestDeletionMissesNewFiles(t *testing.T) {
	d := newDriver(t, newMemory(), nil, asJSON)
	d.must(d.start(), d.write(1, false, 1))
	listed := d.m.names()
	d.must(d.write(2, false, 2), d.write(3, false, 3))
	for i, name := range listed {
		if i == len(listed)-1 { // the journal is gone, and the first data file is not
			d.fails(d.idle(), "was deleted")
			d.fails(d.start(), "to have all rows written again")
			d.expect(1, 2, 3)
		}
		d.m.remove(name)
	}
	d.must(d.start(), d.write(4, false, 1, 2, 3))
	d.expect(1, 2, 3)
}

func TestPartlyDeletedDirectory(t *testing.T) {
	eachFormat(t, func(t *testing.T, d *driver) {
		d.must(d.start(), d.write(1, false, 1))
		d.m.remove("out/_millrace/")
		d.m.remove("out/data/")
		if d.idle() == nil {
			t.Fatal("the sink continues")
		}
		d.fails(d.start(), "to have all rows written again")
		d.m.remove("out/")
		d.must(d.start(), d.write(2, false, 1, 2))
		d.expect(1, 2)
	})
}

// TestRepeatedFiles fails between the files of two partitions. The next writer then receives those changes in smaller commits.
func TestRepeatedFiles(t *testing.T) {
	options := map[string]string{"format": "json", "partition_by": "v"}
	first, second := change(1, 1, "b", false), change(2, 2, "a", false)
	for calls := range 4 {
		d := newDriver(t, newMemory(), nil, options)
		d.must(d.start())
		d.m.left = calls
		if d.commit(2, false, []connect.Change{first, second}) == nil {
			t.Fatal("the store did not fail")
		}
		d.m.left = -1
		d.must(d.start(), d.commit(1, false, []connect.Change{first}), d.commit(2, false, []connect.Change{second}))
		d.expect(1, 2)
	}
}

// TestResumeFromEarliest follows the remedy that ErrCantReplace recommends.
func TestResumeFromEarliest(t *testing.T) {
	d := newDriver(t, newMemory(), byID, asJSON)
	d.must(d.start(), d.write(1, true, 1), d.start())
	if err := d.write(1, true, 2); !errors.Is(err, connect.ErrCantReplace) {
		t.Fatalf("got %v", err)
	}
	d.at = 0
	d.must(d.write(1, true, 2), d.write(2, false, 3))
	d.expect(1, 2, 3)
}

func TestFilesOfOthersRemain(t *testing.T) {
	m := newMemory()
	other := newDriver(t, m, nil, asJSON).named("other-cluster/1", "s")
	other.must(other.start(), other.write(5, true, 1))
	m.files["out/_millrace/c/1/notes.txt"] = []byte("x")
	d := newDriver(t, m, nil, asJSON)
	d.must(d.start())
	m.left = 2 // the first snapshot is interrupted after its file was written
	if d.write(5, true, 2) == nil {
		t.Fatal("the store did not fail")
	}
	m.left = -1
	d.expect(1, 2)
	d.must(d.start(), d.write(6, true, 2), d.sink.(connect.Dropper).Drop(t.Context()))
	d.expect(1, 2)
	if m.files["out/_millrace/c/1/notes.txt"] == nil {
		t.Error("DROP deleted a file of the user")
	}
}

// TestJournalOfEarlierRelease finishes a write that a release without tags began.
func TestJournalOfEarlierRelease(t *testing.T) {
	d := newDriver(t, newMemory(), nil, asJSON)
	d.m.files["out/_millrace/c/1/00000000000000000007.json"] = []byte(`{"epoch":1,"tick":1}`)
	d.m.files["out/_millrace/c/1/00000000000000000008.json"] = []byte(`{"epoch":1,"tick":1,"writing":2}`)
	d.m.files["out/s-0000000000000001-0000.json.gz"] = packed(`{"id":1}`, false)
	d.m.files["out/s-0000000000000002-0000.json.gz"] = packed(`{"id":2}`, false)
	d.must(d.start(), d.write(2, false, 2), d.write(3, false, 3))
	d.expect(1, 2, 3)
}

func TestManyPartitions(t *testing.T) {
	d := newDriver(t, newMemory(), nil, map[string]string{"format": "json", "partition_by": "v"})
	var ids []int64
	for id := range int64(maxOpen + 30) {
		ids = append(ids, id)
	}
	d.must(d.start(), d.write(1, false, ids...))
	d.expect(ids...)
}

func TestPartitionValues(t *testing.T) {
	p := partition{column: 1, name: "v"}
	for _, value := range []string{nullFolder, "NULL", "a/b=c%41", "..", " ü "} {
		folder, err := p.appendFolder(nil, change(1, 1, value, false).Row)
		if got := folderValues(string(folder), sinkColumns); err != nil || len(got) != 1 || string(got[0].json) != `"`+value+`"` {
			t.Errorf("%q is stored as %s and read as %s: %v", value, folder, got, err)
		}
	}
	for _, value := range []string{"", strings.Repeat("/", 90)} {
		if _, err := p.appendFolder(nil, change(1, 1, value, false).Row); err == nil {
			t.Errorf("%q is accepted", value)
		}
	}
}

func TestRoundNumeric(t *testing.T) {
	for _, round := range []bool{true, false} {
		spec := sinkSpec(t, nil, map[string]string{"round_numeric": fmt.Sprint(round)})
		spec.Columns = record.Schema{{Name: "mean", Type: record.Numeric}}
		s := newSinkShapes(spec.Columns, spec.Options)[0]
		_, exact := s.decimal([]byte("0.500000000000000"))
		_, inexact := s.decimal([]byte("0.00000000001"))
		if exact != nil || (inexact == nil) != round || (roundingNotice(spec) != nil) != round {
			t.Errorf("round_numeric = %t: %v, %v, %q", round, exact, inexact, roundingNotice(spec))
		}
	}
}

// unconditional is a server that ignores If-None-Match.
type unconditional struct{ *memory }

func (u unconditional) Create(ctx context.Context, name string, content []byte) error {
	return u.Put(ctx, name, content)
}

func TestServerWithoutConditionalWrites(t *testing.T) {
	m := newMemory()
	if err := checkWritable(t.Context(), unconditional{m}, "out"); err == nil || !strings.Contains(err.Error(), "If-None-Match") || len(m.files) > 0 {
		t.Errorf("got %v and the files %q", err, m.names())
	}
}

func TestSourceFileChangesWhileUnfinished(t *testing.T) {
	for reason, disturb := range map[string]func(m *memory){
		"changed": func(m *memory) { m.files["out/a.json"] = []byte(strings.Repeat("{\"id\":2}\n", 1500)) },
		"deleted": func(m *memory) { m.remove("out/a.json") },
	} {
		m, in := newMemory(), &intake{positions: connect.Positions{}}
		m.files["out/a.json"] = []byte(strings.Repeat("{\"id\":1}\n", 2500))
		in.read(t, m, 2, map[string]string{})
		disturb(m)
		in.read(t, m, -1, map[string]string{})
		in.read(t, m, -1, map[string]string{})
		if rest := in.committed[batchRecords:]; len(rest) != 1 || !strings.Contains(rest[0], "after 1000 records: the file") || !strings.Contains(rest[0], reason) {
			t.Errorf("%s: %.200q", reason, rest)
		}
	}
}

func TestSourceNameIsReused(t *testing.T) {
	in := &intake{positions: connect.Positions{}, left: -1}
	var d doneFiles
	if err := d.load(nil); err != nil {
		t.Fatal(err)
	}
	monday, tuesday := objstore.Entry{Name: "export.csv", Version: "1"}, objstore.Entry{Name: "export.csv", Version: "2"}
	d.add(monday, in)
	overwritten := d.see(tuesday)
	d.beginListing()
	d.endListing()
	if got := []fileState{overwritten, d.see(tuesday), d.see(monday)}; !slices.Equal(got, []fileState{fileChanged, fileNew, fileRead}) {
		t.Errorf("got %v", got)
	}
}

func TestSourcePositionOfEarlierRelease(t *testing.T) {
	m := newMemory()
	m.files["out/a.json"], m.files["out/b.json"] = []byte(`{"id":1}`), []byte("{\"id\":2}\n{\"id\":3}")
	in := &intake{positions: connect.Positions{"done/0": base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint64(nil, digestOf("out/a.json"))), "file": `{"file":"out/b.json","row":1}`}}
	in.read(t, m, -1, map[string]string{})
	in.read(t, m, -1, map[string]string{})
	if !slices.Equal(in.committed, []string{`{"id":3}`}) {
		t.Errorf("got %q", in.committed)
	}
}

func TestSourceRefusesTables(t *testing.T) {
	d := newDriver(t, newMemory(), nil, asIceberg)
	d.must(d.start(), d.write(1, false, 1))
	options, err := connect.ParseOptions(SourceOptions, map[string]string{"path": "out"})
	d.must(err)
	source, err := OpenSource(t.Context(), connect.SourceSpec{Options: options, Columns: sinkColumns}, d.m.open)
	d.must(err)
	_, err = source.Describe(t.Context())
	d.fails(err, "deleted and uncommitted rows")
}

func FuzzDonePosition(f *testing.F) {
	f.Add("done/0", ".AAAAAAAAAAAAAAAA")
	f.Add("done/-1", "AAAAAAAAAAA")
	f.Fuzz(func(t *testing.T, split, text string) {
		var d doneFiles
		if d.load(connect.Positions{split: text}) != nil {
			return
		}
		e := objstore.Entry{Name: "a", Version: "1"}
		if d.add(e, &intake{positions: connect.Positions{}}); d.see(e) != fileRead {
			t.Error("the file is not remembered")
		}
	})
}
