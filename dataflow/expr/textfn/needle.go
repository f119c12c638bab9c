package textfn

import "bytes"

// Needle searches many short strings for one substring, by the byte of it that is likely to be the rarest.
type Needle struct {
	text []byte
	rare int // place of that byte
}

// Text returns the substring.
func (n *Needle) Text() []byte { return n.text }

// NewNeedle prepares a search for text.
func NewNeedle(text string) Needle {
	n := Needle{text: []byte(text)}
	for i, c := range n.text {
		if frequency(c) < frequency(n.text[n.rare]) {
			n.rare = i
		}
	}
	return n
}

// frequency ranks bytes by how often names, URLs and lines of logs have them, roughly.
func frequency(c byte) int {
	switch {
	case bytes.IndexByte([]byte("aeinorst /.-"), c) >= 0:
		return 4
	case 'a' <= c && c <= 'z', '0' <= c && c <= '9':
		return 3
	case 'A' <= c && c <= 'Z', bytes.IndexByte([]byte(`:=&,"`), c) >= 0:
		return 2
	case c >= 0x80: // many characters of a script begin alike
		return 4
	}
	return 1
}

// maxMisses is how many rare bytes outside the text index looks at before it leaves the rest to package bytes.
const maxMisses = 4

// Index returns the offset of the first occurrence in s, or -1.
func (n *Needle) Index(s []byte) int {
	if len(n.text) == 0 {
		return 0
	}
	c, from := n.text[n.rare], 0
	for range maxMisses {
		if len(s)-from < len(n.text) {
			return -1
		}
		at := bytes.IndexByte(s[from+n.rare:], c)
		if at < 0 {
			return -1
		}
		if from += at; bytes.HasPrefix(s[from:], n.text) {
			return from
		}
		from++
	}
	at := bytes.Index(s[from:], n.text)
	if at < 0 {
		return -1
	}
	return from + at
}
