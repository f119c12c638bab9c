package jsonscan

// notNumbers maps the words that some programs write for NaN and the infinities to their JSON strings.
var notNumbers = map[string]string{
	"NaN": `"NaN"`, "-NaN": `"NaN"`, "nan": `"NaN"`, "Infinity": `"Infinity"`, "-Infinity": `"-Infinity"`, "inf": `"Infinity"`, "-inf": `"-Infinity"`,
}

// AppendQuotedNaN appends value to dst, with each bare NaN or infinity in quotes. ok reports whether value had any.
func AppendQuotedNaN(dst, value []byte) (out []byte, ok bool) {
	text := false
	for i := 0; i < len(value); {
		c := value[i]
		if text || !isWord(c) {
			dst = append(dst, c)
			if c == '\\' && i+1 < len(value) {
				i++
				dst = append(dst, value[i])
			} else if c == '"' {
				text = !text
			}
			i++
			continue
		}
		end := i
		for end < len(value) && isWord(value[end]) {
			end++
		}
		if quoted, is := notNumbers[string(value[i:end])]; is {
			dst, ok = append(dst, quoted...), true
		} else {
			dst = append(dst, value[i:end]...)
		}
		i = end
	}
	return dst, ok
}

func isWord(c byte) bool {
	return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '-' || c == '+' || c == '.'
}
