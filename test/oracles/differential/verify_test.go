package main

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/test/kit/process"
)

// TestVerifyViewAcceptsTheCorpus replays cases on a node. Their views are correct, so any difference that VERIFY VIEW reports is false.
// Every second case loses the records of its streams halfway.
func TestVerifyViewAcceptsTheCorpus(t *testing.T) {
	testsize.Slow(t)
	files, err := filepath.Glob("testdata/*.json")
	if err != nil {
		t.Fatal(err)
	}
	node := process.Start(t, "--partitions", fmt.Sprint(processPartitions))
	cl := process.Dial(t, []string{node.GRPC})
	var checked, unchecked [2]int // with complete input, and after TRUNCATE
	for i, path := range files[:testsize.Pick(8, len(files))] {
		c, err := readCase(path)
		if err != nil {
			t.Fatal(path, err)
		}
		d, _, err := (&processes{any: cl}).open(c)
		if err != nil {
			t.Fatal(path, err)
		}
		replay(t, d.(*deployed), i%2 == 1)
		for _, v := range c.Views {
			whole, err := verifyView(cl, v.Name)
			if err == nil {
				err = verifyOneValue(cl, v.Name)
			}
			if err != nil {
				t.Errorf("%s: %v\n%s", path, err, v.SQL)
				continue
			}
			rows, _ := strconv.Atoi(whole["rows"])
			left, _ := strconv.Atoi(whole["unchecked"])
			checked[i%2], unchecked[i%2] = checked[i%2]+rows, unchecked[i%2]+left
			if i%2 == 0 && whole["unchecked_reason"] != null {
				t.Logf("%s: %s: %d unchecked: %s", path, v.Name, left, whole["unchecked_reason"])
			}
		}
		if err := d.close(); err != nil {
			t.Fatal(path, err)
		}
	}
	t.Logf("with complete and truncated input: %v rows checked, %v unchecked", checked, unchecked)
	if checked[0] < 4*unchecked[0] || checked[1] == 0 || unchecked[1] == 0 {
		t.Error("too few rows were checked, or TRUNCATE has had no effect")
	}
}

// replay creates the views of a case and sends its records.
func replay(t *testing.T, d *deployed, truncate bool) {
	exec := func(text string) {
		if _, err := d.p.any.Exec(t.Context(), text); err != nil {
			t.Fatalf("%s: %v", text, err)
		}
	}
	for step := range d.c.Steps {
		for _, v := range d.c.Views {
			if v.After == step {
				exec(v.SQL)
			}
		}
		for _, o := range d.c.Objects {
			if truncate && step == len(d.c.Steps)/2 && !o.Table {
				exec("TRUNCATE " + o.Name)
			}
		}
		if _, err := d.apply(step); err != nil {
			t.Fatal(err)
		}
	}
}

// verifyOneValue verifies the rows that share a value with one of the view's rows.
func verifyOneValue(c *client.Client, view string) error {
	schema, rows, err := ask(c, "SELECT * FROM "+view)
	if err != nil || len(rows) == 0 {
		return err
	}
	column := len(rows) % len(schema)
	value := slices.MaxFunc(rows, func(a, b []string) int { return cmp.Compare(a[column], b[column]) })[column]
	condition := " = " + syntax.Literal(value)
	if value == null {
		condition = " IS NULL"
	}
	_, err = verifyView(c, view+" WHERE "+syntax.NameText(schema[column].Name)+condition)
	return err
}
