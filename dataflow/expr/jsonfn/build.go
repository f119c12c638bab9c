package jsonfn

import (
	"bytes"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/jsonscan"
)

// jsonBuildImpls is the functions that make jsonb of other values.
var jsonBuildImpls = makeJSONBuildImpls()

func makeJSONBuildImpls() map[string]kernel.Impl {
	m := map[string]kernel.Impl{
		"jsonb_build_array(jsonb)":                           {New: func() kernel.Func { return kernel.EachBytes(jsonBuildArray) }},
		"jsonb_build_object(jsonb)":                          {New: func() kernel.Func { return kernel.EachBytes(jsonBuildObject) }},
		"json_array_absent(jsonb)":                           {New: func() kernel.Func { return kernel.EachBytes(jsonArrayAbsent) }},
		"json_object_absent(jsonb)":                          {New: func() kernel.Func { return kernel.EachBytes(jsonObjectAbsent) }},
		"is_json(text, text)":                                kernel.Binary(kernel.GetBytes, kernel.GetBytes, kernel.SetBool, isJSON),
		"jsonb_object(text[])":                               {New: jsonObject},
		"jsonb_object(text[], text[])":                       {New: jsonObject},
		"jsonb_insert(jsonb, text[], jsonb)":                 {New: jsonInsert},
		"jsonb_insert(jsonb, text[], jsonb, boolean)":        {New: jsonInsert},
		"jsonb_set_lax(jsonb, text[], jsonb, boolean, text)": {New: jsonSetLax},
		"jsonb_extract_path(jsonb, text)":                    {New: func() kernel.Func { return jsonExtract(false) }},
		"jsonb_extract_path_text(jsonb, text)":               {New: func() kernel.Func { return jsonExtract(true) }},
	}
	for _, t := range record.Types() {
		m["to_jsonb("+t.String()+")"] = ToJSONB(t)
	}
	return m
}

// ToJSONB returns the implementation of to_jsonb for one type.
func ToJSONB(t record.Type) kernel.Impl {
	elem := t
	if t.IsArray() {
		elem = t.Elem()
	}
	again := elem == record.Double || elem == record.Numeric || elem == record.Geometry || t.IsArray()
	if elem == record.Timestamp || elem == record.TimestampTZ {
		return kernel.Impl{New: func() kernel.Func { return timeJSON(t) }}
	}
	k := kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
		a := c.Args[0]
		v := a.Col.Value(i & a.Mask)
		if again {
			return AppendCanonical(dst, record.AppendJSONValue(nil, v))
		}
		return record.AppendJSONValue(dst, v), nil
	})
	return kernel.Impl{New: func() kernel.Func { return k }}
}

// timeJSON is to_jsonb of timestamps and their arrays, in PostgreSQL's form of ISO 8601: as many digits of the second as there are, and
// the zone with its minutes.
func timeJSON(t record.Type) kernel.Func {
	elems := record.NewColumn(t.Elem(), 0)
	return kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
		if !t.IsArray() {
			return appendTimeJSON(dst, c.Args[0].Col.Value(i&c.Args[0].Mask), c.Locale), nil
		}
		elems.Reset()
		if err := record.DecodeArray(kernel.BytesArg(c, 0, i), &elems); err != nil {
			return dst, err
		}
		return AppendCanonical(dst, record.AppendArrayJSON(nil, kernel.BytesArg(c, 0, i), &elems, func(dst []byte, e int) []byte {
			return appendTimeJSON(dst, elems.Value(e), c.Locale)
		}))
	})
}

// appendTimeJSON appends a timestamp as to_jsonb has it.
func appendTimeJSON(dst []byte, v record.Value, l *record.Locale) []byte {
	var buffer [48]byte
	text := record.TextStyle{Locale: l.InJSON()}.Append(buffer[:0], v)
	day, clock, ok := bytes.Cut(text, []byte(" "))
	if !ok { // infinity
		return append(append(append(dst, '"'), text...), '"')
	}
	dst = append(append(append(dst, '"'), day...), 'T')
	if at := bytes.IndexAny(clock, "+-"); at >= 0 && (len(clock) == at+3 || clock[at+3] == ' ') {
		dst = append(append(dst, clock[:at+3]...), ":00"...)
		clock = clock[at+3:]
	}
	return append(append(dst, clock...), '"')
}

// jsonArg returns argument k at row i, null where it is NULL.
func jsonArg(c *kernel.Call, k, i int) []byte {
	if c.Args[k].Null(i) {
		return []byte("null")
	}
	return kernel.BytesArg(c, k, i)
}

func jsonBuildArray(c *kernel.Call, dst []byte, i int) ([]byte, error) {
	w := openJSON(dst, '[')
	for k := range c.Args {
		w.element(jsonArg(c, k, i))
	}
	return w.end(']'), nil
}

var (
	errOddArguments = fault.SQL(fault.Invalid, "22023", "argument list must have even number of elements")
	errKeyKind      = fault.SQL(fault.Invalid, "22023", "key value must be scalar, not array, composite, or json")
	errArrayPairs   = fault.SQL(fault.Invalid, "2202E", "array must have even number of elements")
	errArrayLengths = fault.SQL(fault.Invalid, "2202E", "mismatched array dimensions")
	errKeyNull      = fault.SQL(fault.Invalid, "22004", "null value not allowed for object key")
	errKeyExists    = fault.SQL(fault.Invalid, "22023", "cannot replace existing key; use jsonb_set to replace it")
	errNullHandling = fault.SQL(fault.Invalid, "22023", `null_value_treatment must be "delete_key", "return_target", "use_json_null", or "raise_exception"`)
	errNullValue    = fault.SQL(fault.Invalid, "22004", "JSON value must not be null")
)

// jsonArrayAbsent is jsonBuildArray without what is NULL.
func jsonArrayAbsent(c *kernel.Call, dst []byte, i int) ([]byte, error) {
	w := openJSON(dst, '[')
	for k := range c.Args {
		if !c.Args[k].Null(i) {
			w.element(kernel.BytesArg(c, k, i))
		}
	}
	return w.end(']'), nil
}

func jsonBuildObject(c *kernel.Call, dst []byte, i int) ([]byte, error) {
	return jsonObjectOf(c, dst, i, false)
}

func jsonObjectAbsent(c *kernel.Call, dst []byte, i int) ([]byte, error) {
	return jsonObjectOf(c, dst, i, true)
}

// jsonObjectOf makes an object of keys and values by turns; absent leaves those out that have no value.
func jsonObjectOf(c *kernel.Call, dst []byte, i int, absent bool) ([]byte, error) {
	if len(c.Args)%2 != 0 {
		return dst, errOddArguments
	}
	w := openJSON(dst, '{')
	var previous []byte
	canonical := true // the keys are in order, and the nesting needs no check
	for k := 0; k < len(c.Args); k += 2 {
		if c.Args[k].Null(i) {
			return dst, fault.SQL(fault.Invalid, "22023", "argument %d: key must not be null", k+1)
		}
		key := kernel.BytesArg(c, k, i)
		switch key[0] {
		case '{', '[':
			return dst, errKeyKind
		case '"':
		default: // a number or boolean, as its text
			key = append(append([]byte{'"'}, key...), '"')
		}
		if !absent || !c.Args[k+1].Null(i) {
			value := jsonArg(c, k+1, i)
			w.member(key, value)
			follows := len(previous) < len(key) || len(previous) == len(key) && bytes.Compare(previous, key) < 0
			canonical, previous = canonical && follows && bytes.IndexByte(key, '\\') < 0 && value[0] != '{' && value[0] != '[', key
		}
	}
	if canonical {
		return w.end('}'), nil
	}
	return AppendCanonical(dst, w.end('}')[len(dst):])
}

// isJSON tells whether a text is JSON of one of plan.IsJSONKinds.
func isJSON(text, kind []byte) (bool, error) {
	want, unique := bytes.CutSuffix(kind, []byte(" unique"))
	if !jsonscan.IsValid(text, unique) {
		return false, nil
	}
	switch first := bytes.TrimLeft(text, " \t\r\n")[0]; string(want) {
	case "object":
		return first == '{', nil
	case "array":
		return first == '[', nil
	case "scalar":
		return first != '{' && first != '[', nil
	}
	return true, nil
}

// jsonText appends element at of an array as a string of JSON, null where it is NULL.
func jsonText(elems *record.Column, at int) []byte {
	if elems.Null(at) {
		return []byte("null")
	}
	return record.AppendJSONValue(nil, record.Value{Type: record.Text, Bytes: elems.At(at)})
}

// jsonObject is jsonb_object of keys and values by turns, or of an array of each.
func jsonObject() kernel.Func {
	texts, second := record.NewColumn(record.Text, 0), record.NewColumn(record.Text, 0)
	return kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
		if err := kernel.ArrayArg(c, &texts, 0, i); err != nil {
			return dst, err
		}
		keys, values, step := &texts, &texts, 2
		if len(c.Args) == 2 {
			if err := kernel.ArrayArg(c, &second, 1, i); err != nil {
				return dst, err
			}
			values, step = &second, 1
		}
		switch {
		case step == 2 && keys.N%2 != 0:
			return dst, errArrayPairs
		case keys.N != values.N:
			return dst, errArrayLengths
		}
		w := openJSON(nil, '{')
		for at := 0; at < keys.N; at += step {
			if keys.Null(at) {
				return dst, errKeyNull
			}
			w.member(jsonText(keys, at), jsonText(values, at+step-1))
		}
		return AppendCanonical(dst, w.end('}'))
	})
}

// jsonExtract is #> with the path's parts as arguments.
func jsonExtract(text bool) kernel.Func {
	path := record.NewColumn(record.Text, 0)
	return kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
		path.Reset()
		for _, a := range c.Args[1:] {
			path.AppendFrom(a.Col, i&a.Mask)
		}
		v := kernel.BytesArg(c, 0, i)
		for e := 0; e < path.N && v != nil; e++ {
			v = jsonStep(v, &path, e)
		}
		if v == nil || text && v[0] == 'n' {
			c.SetNull(i)
			return dst, nil
		}
		if text && v[0] == '"' {
			v = unquote(v)
		}
		return append(dst, v...), nil
	})
}

// jsonInsert is jsonb_insert: before the element at the path, or behind it with the last argument; or a new key.
func jsonInsert() kernel.Func {
	texts := record.NewColumn(record.Text, 0)
	return kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
		if err := kernel.ArrayArg(c, &texts, 1, i); err != nil {
			return dst, err
		}
		v := kernel.BytesArg(c, 0, i)
		switch kind := TypeOf(v); {
		case kind != "object" && kind != "array":
			return dst, errSetScalar
		case texts.N == 0:
			return append(dst, v...), nil
		}
		e := jsonEdit{path: &texts, put: kernel.BytesArg(c, 2, i), create: true, insert: true}
		if len(c.Args) == 4 {
			e.behind = c.Args[3].Col.Bools[i&c.Args[3].Mask]
		}
		return e.append(dst, v, 0)
	})
}

// jsonSetLax is jsonb_set that says what to do with a NULL as the new value.
func jsonSetLax() kernel.Func {
	texts := record.NewColumn(record.Text, 0)
	return kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
		for _, arg := range []int{0, 1, 3} {
			if c.Args[arg].Null(i) {
				c.SetNull(i)
				return dst, nil
			}
		}
		if err := kernel.ArrayArg(c, &texts, 1, i); err != nil {
			return dst, err
		}
		v, put := kernel.BytesArg(c, 0, i), jsonArg(c, 2, i)
		if c.Args[4].Null(i) {
			return dst, errNullHandling
		}
		if c.Args[2].Null(i) {
			switch string(kernel.BytesArg(c, 4, i)) {
			case "raise_exception":
				return dst, errNullValue
			case "return_target":
				return append(dst, v...), nil
			case "delete_key":
				return deletePath(dst, v, &texts)
			case "use_json_null":
			default:
				return dst, errNullHandling
			}
		}
		return setPath(dst, v, &texts, put, c.Args[3].Col.Bools[i&c.Args[3].Mask])
	})
}
