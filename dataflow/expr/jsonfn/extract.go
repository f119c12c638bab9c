package jsonfn

import (
	"bytes"
	"strconv"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/record"
)

// jsonPathImpls is the jsonb operators that take an array of text: #>, #>>, ?| and ?&.
var jsonPathImpls = map[string]kernel.Impl{
	"json_get_path(jsonb, text[])":      {New: func() kernel.Func { return jsonPath(false) }},
	"json_get_path_text(jsonb, text[])": {New: func() kernel.Func { return jsonPath(true) }},
	"json_get_array(jsonb, text)":       {New: jsonArrayField},
	"json_exists_any(jsonb, text[])":    {New: func() kernel.Func { return jsonHasKeys(true) }},
	"json_exists_all(jsonb, text[])":    {New: func() kernel.Func { return jsonHasKeys(false) }},
}

func jsonPath(text bool) kernel.Func {
	texts := record.NewColumn(record.Text, 0)
	return kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
		if err := kernel.ArrayArg(c, &texts, 1, i); err != nil {
			return dst, err
		}
		v := kernel.BytesArg(c, 0, i)
		for e := 0; e < texts.N && v != nil; e++ {
			v = jsonStep(v, &texts, e)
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

// jsonArrayField is ->> that writes an array as the text of an array, {1,2}, which can be cast to one.
func jsonArrayField() kernel.Func {
	return kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
		found := jsonField(kernel.BytesArg(c, 0, i), kernel.BytesArg(c, 1, i))
		switch {
		case found == nil || found[0] == 'n':
			c.SetNull(i)
			return dst, nil
		case found[0] == '"':
			return append(dst, unquote(found)...), nil
		}
		return appendAsArray(dst, found), nil
	})
}

func appendAsArray(dst, v []byte) []byte {
	if v[0] != '[' {
		return append(dst, v...)
	}
	dst = append(dst, '{')
	eachElement(v, func(e []byte) bool {
		switch e[0] {
		case '[':
			dst = appendAsArray(dst, e)
		case 'n':
			dst = append(dst, "NULL"...)
		case '"':
			dst = record.AppendArrayElement(dst, unquote(e))
		default:
			dst = record.AppendArrayElement(dst, e)
		}
		dst = append(dst, ',')
		return true
	})
	return append(bytes.TrimSuffix(dst, []byte(",")), '}')
}

// jsonStep goes from v to its field or element of that name; nil where there is none.
func jsonStep(v []byte, names *record.Column, e int) []byte {
	if names.Null(e) {
		return nil
	}
	switch TypeOf(v) {
	case "object":
		return jsonField(v, names.At(e))
	case "array":
		at, err := strconv.ParseInt(string(names.At(e)), 10, 64)
		if err != nil {
			return nil
		}
		return jsonElement(v, at)
	}
	return nil
}

// jsonHasKeys tells whether any, or each, of the keys exists.
func jsonHasKeys(any bool) kernel.Func {
	texts := record.NewColumn(record.Text, 0)
	return func(c *kernel.Call) {
		for i := range c.N {
			if c.Null(i) {
				continue
			}
			if err := kernel.ArrayArg(c, &texts, 1, i); err != nil {
				c.Fail(i, err)
				continue
			}
			found := !any
			for e := range texts.N {
				if texts.Null(e) {
					continue
				}
				if jsonExists(kernel.BytesArg(c, 0, i), texts.At(e)) == any {
					found = any
					break
				}
			}
			c.Out.Bools[i] = found
		}
	}
}
