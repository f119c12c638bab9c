package jsonfn

import (
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/plan/jsonpath"
	"github.com/millrace/millrace/record"
)

// pathQueryImpls is the functions of SQL/JSON paths, and the operators @? and @@.
var pathQueryImpls = makePathQueryImpls()

func makePathQueryImpls() map[string]kernel.Impl {
	out := map[string]kernel.Impl{
		"json_path_exists(jsonb, text)": {New: func() kernel.Func { return pathExists(&pathCaller{operator: true}) }},
		"json_path_match(jsonb, text)":  {New: func() kernel.Func { return pathMatch(&pathCaller{operator: true}) }},
	}
	for _, zones := range []bool{false, true} {
		suffix := ""
		if zones {
			suffix = "_tz"
		}
		for _, args := range plan.PathArguments {
			out["jsonb_path_exists"+suffix+args] = kernel.Impl{New: func() kernel.Func { return pathExists(&pathCaller{zones: zones}) }}
			out["jsonb_path_match"+suffix+args] = kernel.Impl{New: func() kernel.Func { return pathMatch(&pathCaller{zones: zones}) }}
			out["jsonb_path_query_array"+suffix+args] = kernel.Impl{New: func() kernel.Func { return pathArray(&pathCaller{zones: zones}) }}
			out["jsonb_path_query_first"+suffix+args] = kernel.Impl{New: func() kernel.Func { return pathFirst(&pathCaller{zones: zones}) }}
		}
	}
	return out
}

// pathCaller runs the path that is argument 1 over the document that is argument 0; variables and whether to be silent may follow. It remembers
// the last path, which mostly is the only one.
type pathCaller struct {
	operator bool // silent, and without variables
	zones    bool
	text     string
	known    bool
	path     *jsonpath.Path
	err      error
	run      pathRun
	found    pathValues
}

var noPathVars = []byte("{}")

// start reads row i's path and the arguments behind it.
func (p *pathCaller) start(args []kernel.Vector, i int, zone *record.Locale) error {
	p.run.zone = zone
	at := func(k int) []byte { return args[k].Col.At(i & args[k].Mask) }
	if text := at(1); !p.known || p.text != string(text) {
		p.text, p.known, p.run.patterns = string(text), true, nil
		p.path, p.err = jsonpath.Parse(p.text)
	}
	if p.err != nil {
		return p.err
	}
	p.run.zones, p.run.throw, p.run.vars = p.zones, !p.operator, noPathVars
	if p.operator {
		p.run.vars = nil
	}
	if len(args) > 2 {
		if p.run.vars = at(2); TypeOf(p.run.vars) != "object" {
			return fault.SQL(fault.Invalid, "22023", `"vars" argument is not an object`)
		}
	}
	if len(args) > 3 {
		p.run.throw = !args[3].Col.Bools[i&args[3].Mask]
	}
	return nil
}

// query returns what the path gives for row i, until the next call.
func (p *pathCaller) query(args []kernel.Vector, i int, zone *record.Locale) ([]pathValue, error) {
	if err := p.start(args, i, zone); err != nil {
		return nil, err
	}
	found, _, err := p.find(args[0].Col.At(i & args[0].Mask))
	return found, err
}

// find runs the path that start read over doc.
func (p *pathCaller) find(doc []byte) ([]pathValue, pathStatus, error) {
	clear(p.found.list) // they hold on to documents
	if p.found.list = p.found.list[:0]; cap(p.found.list) > kernel.MaxKeptElements {
		p.found.list = nil
	}
	s, err := p.run.over(p.path, doc, &p.found)
	return p.found.list, s, err
}

// write appends v to dst; what a path finds may stand in the document more often than once.
func (p *pathCaller) write(dst []byte, v pathValue) ([]byte, error) {
	if !p.run.spend(len(v.json)) {
		return dst, p.run.err
	}
	return v.appendTo(dst), nil
}

func pathExists(p *pathCaller) kernel.Func {
	return func(c *kernel.Call) {
		for i := range c.N {
			if c.Null(i) {
				continue
			}
			err := p.start(c.Args, i, c.Locale)
			var s pathStatus
			if err == nil {
				s, err = p.run.over(p.path, kernel.BytesArg(c, 0, i), nil)
			}
			switch {
			case err != nil:
				c.Fail(i, err)
			case s == pathFailed:
				c.SetNull(i)
			default:
				c.Out.Bools[i] = s == pathFound
			}
		}
	}
}

var errPathMatch = fault.SQL(fault.Invalid, "22038", "single boolean result is expected")

func pathMatch(p *pathCaller) kernel.Func {
	return func(c *kernel.Call) {
		for i := range c.N {
			if c.Null(i) {
				continue
			}
			found, err := p.query(c.Args, i, c.Locale)
			kind := byte(0)
			if len(found) == 1 {
				kind = found[0].kind()
			}
			switch {
			case err != nil:
				c.Fail(i, err)
			case kind == 't':
				c.Out.Bools[i] = found[0].json[0] == 't'
			case kind != 'n' && p.run.throw:
				c.Fail(i, errPathMatch)
			default:
				c.SetNull(i)
			}
		}
	}
}

func pathArray(p *pathCaller) kernel.Func {
	return kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
		found, err := p.query(c.Args, i, c.Locale)
		dst = append(dst, '[')
		for k := 0; k < len(found) && err == nil; k++ {
			if k > 0 {
				dst = append(dst, ", "...)
			}
			dst, err = p.write(dst, found[k])
		}
		return append(dst, ']'), err
	})
}

func pathFirst(p *pathCaller) kernel.Func {
	return kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
		found, err := p.query(c.Args, i, c.Locale)
		if err != nil {
			return dst, err
		}
		if len(found) == 0 {
			c.SetNull(i)
			return dst, nil
		}
		return p.write(dst, found[0])
	})
}

// withPaths adds jsonb_path_query, which gives a row for each item.
func withPaths(m map[string]kernel.SetImpl) map[string]kernel.SetImpl {
	for _, args := range plan.PathArguments {
		m["jsonb_path_query"+args] = kernel.SetImpl{Columns: []record.Type{record.JSONB}, New: pathSeries(false)}
		m["jsonb_path_query_tz"+args] = kernel.SetImpl{Columns: []record.Type{record.JSONB}, New: pathSeries(true)}
	}
	return m
}

func pathSeries(zones bool) func(*kernel.SetCall) kernel.SetFunc {
	return func(*kernel.SetCall) kernel.SetFunc {
		p := &pathCaller{zones: zones}
		var item []byte
		return func(s *kernel.SetCall, i int, next func() bool) error {
			if s.AnyNull(i) {
				return nil
			}
			found, err := p.query(s.Args, i, s.Locale)
			for k := 0; k < len(found) && err == nil; k++ {
				if item, err = p.write(item[:0], found[k]); err != nil {
					break
				}
				s.Elements[0].AppendBytes(item)
				if !next() {
					break
				}
			}
			return err
		}
	}
}
