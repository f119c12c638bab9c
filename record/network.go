package record

import (
	"encoding/hex"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/excerpt"
	"github.com/millrace/millrace/internal/fault"
)

// An INET is an address with the length of its network's prefix, a CIDR one without a bit behind that. Their bytes are in PostgreSQL's order: the family
// (4 or 6), the address without what is behind the prefix, the prefix's length, and the whole address, unless that is the same.

// AppendNetwork appends the bytes of a value of INET or CIDR.
func AppendNetwork(dst []byte, p netip.Prefix) []byte {
	addr, network := p.Addr().AsSlice(), p.Masked().Addr().AsSlice()
	family := byte(4)
	if len(addr) > 4 {
		family = 6
	}
	dst = append(append(append(dst, family), network...), byte(p.Bits()))
	if string(addr) != string(network) {
		dst = append(dst, addr...)
	}
	return dst
}

// NetworkOf returns the value of INET or CIDR that has these bytes.
func NetworkOf(v []byte) netip.Prefix {
	size := 4
	if len(v) > 0 && v[0] == 6 {
		size = 16
	}
	if len(v) < size+2 {
		return netip.Prefix{}
	}
	addr := v[1 : size+1]
	if rest := v[size+2:]; len(rest) == size {
		addr = rest
	}
	a, _ := netip.AddrFromSlice(addr)
	return netip.PrefixFrom(a, int(v[size+1]))
}

// AppendNetworkText appends a network as a cast to TEXT has it: with its prefix's length, whatever that is.
func AppendNetworkText(dst, v []byte) []byte {
	p := NetworkOf(v)
	if !p.IsValid() {
		return dst
	}
	return strconv.AppendInt(append(appendAddress(dst, p.Addr()), '/'), int64(p.Bits()), 10)
}

// appendInet appends an INET as it is printed: with its prefix's length where that leaves something out.
func appendInet(dst, v []byte) []byte {
	if p := NetworkOf(v); p.IsSingleIP() {
		return appendAddress(dst, p.Addr())
	}
	return AppendNetworkText(dst, v)
}

// appendAddress appends an address as PostgreSQL prints it: one of version 6 that begins with 96 zeros as its last four bytes.
func appendAddress(dst []byte, a netip.Addr) []byte {
	if a.Is6() && !a.Is4In6() {
		b := a.As16()
		if string(b[:12]) == string(make([]byte, 12)) && (b[12] != 0 || b[13] != 0) {
			return netip.AddrFrom4([4]byte(b[12:])).AppendTo(append(dst, "::"...))
		}
	}
	return a.AppendTo(dst)
}

// appendNetworkFrom appends the bytes of the INET or CIDR that a text stands for, as PostgreSQL reads it.
func appendNetworkFrom(dst []byte, t Type, s string) ([]byte, error) {
	p, ok := parseAddress6(s)
	if strings.IndexByte(s, ':') < 0 {
		p, ok = parseAddress4(s, t == CIDR)
	}
	if !ok {
		return dst, syntaxError(t, s)
	}
	if t == CIDR && p != p.Masked() {
		return dst, fault.SQL(fault.Invalid, "22P02", "invalid cidr value: %s; it has bits set to right of mask", excerpt.Quote(s))
	}
	return AppendNetwork(dst, p), nil
}

func parseAddress6(s string) (netip.Prefix, bool) {
	text, length, given := strings.Cut(s, "/")
	addr, err := netip.ParseAddr(text)
	bits, ok := 128, true
	if given {
		bits, ok = prefixLength(length, 128)
	}
	return netip.PrefixFrom(addr, bits), ok && err == nil && addr.Is6() && addr.Zone() == ""
}

// parseAddress4 reads one to four numbers. Fewer than four need a length; a CIDR's has one by its class, and by how many there are.
func parseAddress4(s string, cidr bool) (netip.Prefix, bool) {
	text, length, given := strings.Cut(s, "/")
	numbers := strings.Split(text, ".")
	if len(numbers) > 4 {
		return netip.Prefix{}, false
	}
	var addr [4]byte
	for i, n := range numbers {
		v, ok := prefixLength(n, 255)
		if !ok {
			return netip.Prefix{}, false
		}
		addr[i] = byte(v)
	}
	bits, ok := 32, given || cidr || len(numbers) == 4
	switch {
	case given:
		if bits, ok = prefixLength(length, 32); !cidr {
			ok = ok && bits/8 <= len(numbers)
		}
	case cidr && len(numbers) < 4:
		bits = max(classLength(addr[0]), 8*len(numbers))
		if bits == 8 && addr[0] == 224 {
			bits = 4
		}
	}
	return netip.PrefixFrom(netip.AddrFrom4(addr), bits), ok
}

// classLength is the length of a network's prefix by its first byte, as it was before there were others.
func classLength(first byte) int {
	switch {
	case first >= 240:
		return 32
	case first >= 224:
		return 8
	case first >= 192:
		return 24
	case first >= 128:
		return 16
	}
	return 8
}

// prefixLength reads digits.
func prefixLength(s string, most int) (n int, ok bool) {
	for i := range len(s) {
		if !isDigit(s[i]) {
			return 0, false
		}
		if n = 10*n + int(s[i]-'0'); n > most {
			return 0, false
		}
	}
	return n, s != ""
}

// appendMAC appends the 6 bytes of v as PostgreSQL prints a macaddr.
func appendMAC(dst, v []byte) []byte {
	for i, b := range v {
		if i > 0 {
			dst = append(dst, ':')
		}
		dst = hex.AppendEncode(dst, []byte{b})
	}
	return dst
}

// macShapes are the texts of a macaddr whose twelve digits stand together, or in two or three groups.
var macShapes = []string{"xxxxxx:xxxxxx", "xxxxxx-xxxxxx", "xxxx.xxxx.xxxx", "xxxx-xxxx-xxxx", "xxxxxxxxxxxx"}

func appendMACText(dst []byte, s string) ([]byte, error) {
	s = trimSpace(s)
	for _, mark := range []string{":", "-"} {
		if parts := strings.Split(s, mark); len(parts) == 6 {
			return appendOctets(dst, parts, s)
		}
	}
	digits, shape := make([]byte, 0, 12), []byte(s)
	for i, c := range shape {
		if _, ok := unhex(c); ok {
			digits = append(digits, c)
			shape[i] = 'x'
		}
	}
	if len(digits) == 12 && slices.Contains(macShapes, string(shape)) {
		return hex.AppendDecode(dst, digits)
	}
	return dst, syntaxError(MACAddr, s)
}

// appendOctets appends numbers with one or two digits each.
func appendOctets(dst []byte, parts []string, s string) ([]byte, error) {
	for _, part := range parts {
		n, err := strconv.ParseUint(part, 16, 8)
		if err != nil || part[0] == '+' {
			return dst, syntaxError(MACAddr, s)
		}
		dst = append(dst, byte(n))
	}
	return dst, nil
}
