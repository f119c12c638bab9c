package javascript_test

import (
	"os"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/javascript"
	"github.com/millrace/millrace/internal/javascript/worker"
)

func TestMain(m *testing.M) {
	worker.Main()
	os.Exit(m.Run())
}

// call returns the result or the exception of one call as text.
func call(body, args string, conversions ...javascript.Conversion) (out string, err error) {
	f := &javascript.Function{Name: "f", Source: "function (x) {" + body + "\n}", Args: conversions}
	err = javascript.Call(nil, f, [][]byte{[]byte(args)}, func(_ int, result []byte, exception error) {
		if out = string(result); exception != nil {
			out = exception.Error()
		}
	})
	return out, err
}

func TestCalls(t *testing.T) {
	for _, c := range []struct {
		body, args string
		conversion javascript.Conversion
		want       string
	}{
		{"return x.a[1]", `[{"a":[1,"b\n"]}]`, javascript.AsIs, `{"result":"b\n"}`},
		{"return -x", `["Infinity"]`, javascript.AsNumber, `{"result":"-Infinity"}`},
		{"return x.map(d => d && d.getHours())", `[["2026-01-02T03:04:05.123456Z",null,"2026-01-02T07:00:00"]]`, javascript.AsDate, `{"result":[3,null,7]}`},
		{"return x", `[9007199254740993]`, javascript.AsInteger, "cannot hold this BIGINT exactly"},
		{"return BigInt(x) + 1n", `["9007199254740993"]`, javascript.AsIs, `{"result":"9007199254740994"}`},
		{"const n = {}; n.constructor = n.toString = 1; return n", `[1]`, javascript.AsIs, `"constructor":1`},
		{"const e = new Error('a\\nb'); e.name = 'Mine'; throw e", `[1]`, javascript.AsIs, "failed: Mine: a b"},
		{"throw {toString() { throw 1 }}", `[1]`, javascript.AsIs, "cannot be converted"},
		{"const f = () => f(); f()", `[1]`, javascript.AsIs, "nested more than"},
		{"return Date.now()", `[1]`, javascript.AsIs, "current time is not available"},
		{"return new Date()", `[1]`, javascript.AsIs, "current time is not available"},
		{"return Math.random()", `[1]`, javascript.AsIs, "Math.random is not available"},
		{"return 'a'.repeat(9 << 20)", `[1]`, javascript.AsIs, "result exceeds"},
		{"return [typeof require, typeof process, typeof fetch].join()", `[1]`, javascript.AsIs, "undefined,undefined,undefined"},
	} {
		if got, err := call(c.body, c.args, c.conversion); err != nil || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %.200s, %v; want %s", c.body, got, err, c.want)
		}
	}
}

func TestCallsCannotKeepState(t *testing.T) {
	for _, body := range []string{
		"leak = 1", "globalThis.leak = 1", "(0, eval)('var leak = 1')", "Math.leak = 1", "Array.prototype.leak = 1", "JSON.stringify = null",
		"Object.prototype.toString = null", "Object.getOwnPropertyDescriptor(Object.prototype, 'valueOf').set.leak = 1", "({}).toString.leak = 1",
		"Object.getPrototypeOf([].values()).leak = 1", "Object.getPrototypeOf(Int8Array).leak = 1", "(function* () {}).constructor.leak = 1",
		"(async () => {}).constructor.leak = 1", "arguments.callee.leak = 1", "Object.getOwnPropertyDescriptor(arguments, 'callee').get.leak = 1",
	} {
		if got, err := call(body, "[1]"); err != nil || !strings.Contains(got, "Error") {
			t.Errorf("%s: got %s, %v; want an exception", body, got, err)
		}
	}
	if _, err := call("}, (() => { let n = 0; return () => n++ })() || function () {", "[1]"); err == nil || !strings.Contains(err.Error(), "unbalanced") {
		t.Errorf("a body that ends its function: %v", err)
	}
}

func TestLimits(t *testing.T) {
	for body, want := range map[string]string{
		"for (;;) {}": "CPU time",
		"const all = []; for (;;) all.push(new Uint8Array(1 << 20))": "of memory",
		"return new Uint8Array(2 ** 31).fill(1).length":              "of memory",
		"return (": "invalid JavaScript",
	} {
		if got, err := call(body, "[1]"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %s, %v; want an error about %s", body, got, err, want)
		}
		if got, err := call("return x + 1", "[1]"); err != nil || got != `{"result":2}` {
			t.Fatalf("after %s: got %s, %v", body, got, err)
		}
	}
}

func BenchmarkCall(b *testing.B) {
	f := &javascript.Function{Name: "f", Source: "function (x) { return x + 1 }", Args: []javascript.Conversion{javascript.AsInteger}}
	calls := make([][]byte, javascript.MaxCalls)
	for i := range calls {
		calls[i] = []byte("[1]")
	}
	for b.Loop() {
		if err := javascript.Call(nil, f, calls, func(int, []byte, error) {}); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(b.N*len(calls))/b.Elapsed().Seconds(), "calls/s")
}
