package textfn

import (
	"math/big"
	"net/netip"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// networkImpls is functions of network addresses.
var networkImpls = map[string]kernel.Impl{
	"shift_left(inet, inet)":       ofNetworks(func(a, b netip.Prefix) bool { return a.Bits() > b.Bits() && covers(b, a) }),
	"within(inet, inet)":           ofNetworks(func(a, b netip.Prefix) bool { return covers(b, a) }),
	"shift_right(inet, inet)":      ofNetworks(func(a, b netip.Prefix) bool { return a.Bits() < b.Bits() && covers(a, b) }),
	"encloses(inet, inet)":         ofNetworks(covers),
	"array_overlaps(inet, inet)":   ofNetworks(func(a, b netip.Prefix) bool { return covers(a, b) || covers(b, a) }),
	"inet_same_family(inet, inet)": ofNetworks(func(a, b netip.Prefix) bool { return a.Addr().BitLen() == b.Addr().BitLen() }),
	"inet_merge(inet, inet)":       kernel.BinaryBytes(kernel.GetBytes, kernel.GetBytes, mergeNetworks),
	"bit_and(inet, inet)":          kernel.BinaryBytes(kernel.GetBytes, kernel.GetBytes, bitsOfNetworks("AND", func(a, b byte) byte { return a & b })),
	"bit_or(inet, inet)":           kernel.BinaryBytes(kernel.GetBytes, kernel.GetBytes, bitsOfNetworks("OR", func(a, b byte) byte { return a | b })),
	"bit_not(inet)":                changedAddress(func(b []byte, _ int) { invert(b) }, false),
	"broadcast(inet)":              changedAddress(func(b []byte, bits int) { setFrom(b, bits, 0xff) }, false),
	"netmask(inet)":                changedAddress(func(b []byte, bits int) { setFrom(b, 0, 0xff); setFrom(b, bits, 0) }, true),
	"hostmask(inet)":               changedAddress(func(b []byte, bits int) { setFrom(b, 0, 0); setFrom(b, bits, 0xff) }, true),
	"network(inet)":                changedAddress(func(b []byte, bits int) { setFrom(b, bits, 0) }, false),
	"add(inet, bigint)": kernel.BinaryBytes(kernel.GetBytes, kernel.GetInt, func(dst, a []byte, n int64) ([]byte, error) {
		return moveAddress(dst, a, big.NewInt(n))
	}),
	"add(bigint, inet)": kernel.BinaryBytes(kernel.GetInt, kernel.GetBytes, func(dst []byte, n int64, a []byte) ([]byte, error) {
		return moveAddress(dst, a, big.NewInt(n))
	}),
	"sub(inet, bigint)": kernel.BinaryBytes(kernel.GetBytes, kernel.GetInt, func(dst, a []byte, n int64) ([]byte, error) {
		return moveAddress(dst, a, new(big.Int).Neg(big.NewInt(n)))
	}),
	"sub(inet, inet)": kernel.Binary(kernel.GetBytes, kernel.GetBytes, kernel.SetInt, addressesApart),
	"family(inet)":    kernel.Pure(kernel.GetBytes, kernel.SetInt, func(a []byte) int64 { return int64(a[0]) }),
	"masklen(inet)":   kernel.Pure(kernel.GetBytes, kernel.SetInt, func(a []byte) int64 { return int64(record.NetworkOf(a).Bits()) }),
	"host(inet)":      kernel.UnaryBytes(kernel.GetBytes, hostOf),
	"abbrev(inet)": kernel.UnaryBytes(kernel.GetBytes, func(dst, a []byte) ([]byte, error) {
		return record.AppendTextValue(dst, record.Value{Type: record.Inet, Bytes: a}), nil
	}),
	"abbrev(cidr)": kernel.UnaryBytes(kernel.GetBytes, shortNetwork),
	"set_masklen(inet, bigint)": kernel.BinaryBytes(kernel.GetBytes, kernel.GetInt, func(dst, a []byte, n int64) ([]byte, error) {
		return withLength(dst, a, n, false)
	}),
	"set_masklen(cidr, bigint)": kernel.BinaryBytes(kernel.GetBytes, kernel.GetInt, func(dst, a []byte, n int64) ([]byte, error) {
		return withLength(dst, a, n, true)
	}),
	"trunc(macaddr)": kernel.UnaryBytes(kernel.GetBytes, func(dst, a []byte) ([]byte, error) {
		return append(append(dst, a[:3]...), 0, 0, 0), nil
	}),
	"bit_not(macaddr)": kernel.UnaryBytes(kernel.GetBytes, func(dst, a []byte) ([]byte, error) {
		dst = append(dst, a...)
		invert(dst[len(dst)-len(a):])
		return dst, nil
	}),
	"bit_and(macaddr, macaddr)": kernel.BinaryBytes(kernel.GetBytes, kernel.GetBytes, bitsOfMACs(func(a, b byte) byte { return a & b })),
	"bit_or(macaddr, macaddr)":  kernel.BinaryBytes(kernel.GetBytes, kernel.GetBytes, bitsOfMACs(func(a, b byte) byte { return a | b })),
}

func ofNetworks(holds func(a, b netip.Prefix) bool) kernel.Impl {
	return kernel.Binary(kernel.GetBytes, kernel.GetBytes, kernel.SetBool, func(a, b []byte) (bool, error) { return holds(record.NetworkOf(a), record.NetworkOf(b)), nil })
}

// covers tells whether all of b is in a's network.
func covers(a, b netip.Prefix) bool { return a.Bits() <= b.Bits() && a.Contains(b.Addr()) }

func invert(b []byte) {
	for i := range b {
		b[i] = ^b[i]
	}
}

// setFrom makes the bits of b from one on those of v, which is all ones or zeros.
func setFrom(b []byte, bit int, v byte) {
	for i := range b {
		keep := byte(0)
		if left := bit - 8*i; left >= 8 {
			continue
		} else if left > 0 {
			keep = 0xff << (8 - left)
		}
		b[i] = b[i]&keep | v&^keep
	}
}

// changedAddress is a function of an address's bytes and its prefix's length. whole: the result has the longest prefix.
func changedAddress(change func(b []byte, bits int), whole bool) kernel.Impl {
	return kernel.UnaryBytes(kernel.GetBytes, func(dst, a []byte) ([]byte, error) {
		p := record.NetworkOf(a)
		b, bits := p.Addr().AsSlice(), p.Bits()
		if change(b, bits); whole {
			bits = 8 * len(b)
		}
		return appendAddress(dst, b, bits), nil
	})
}

func appendAddress(dst, b []byte, bits int) []byte {
	addr, _ := netip.AddrFromSlice(b) // of 4 or 16 bytes
	return record.AppendNetwork(dst, netip.PrefixFrom(addr, bits))
}

func hostOf(dst, a []byte) ([]byte, error) {
	p := record.NetworkOf(a)
	whole := record.AppendNetwork(nil, netip.PrefixFrom(p.Addr(), p.Addr().BitLen()))
	return record.AppendTextValue(dst, record.Value{Type: record.Inet, Bytes: whole}), nil
}

// shortNetwork leaves out the bytes of a network of version 4 that are behind its prefix.
func shortNetwork(dst, a []byte) ([]byte, error) {
	text := record.AppendNetworkText(nil, a)
	p := record.NetworkOf(a)
	if p.Addr().Is4() {
		left := max((p.Bits()+7)/8, 1)
		for i, dots := 0, 0; i < len(text); i++ {
			if text[i] == '.' {
				dots++
			}
			if dots == left && text[i] == '.' {
				slash := i
				for text[slash] != '/' {
					slash++
				}
				text = append(text[:i:i], text[slash:]...)
				break
			}
		}
	}
	return append(dst, text...), nil
}

func withLength(dst, a []byte, n int64, cidr bool) ([]byte, error) {
	p := record.NetworkOf(a)
	most := int64(p.Addr().BitLen())
	if n == -1 {
		n = most
	}
	if n < 0 || n > most {
		return dst, fault.SQL(fault.Invalid, "22023", "invalid mask length: %d", n)
	}
	if p = netip.PrefixFrom(p.Addr(), int(n)); cidr {
		p = p.Masked()
	}
	return record.AppendNetwork(dst, p), nil
}

func mergeNetworks(dst, a, b []byte) ([]byte, error) {
	p, q := record.NetworkOf(a), record.NetworkOf(b)
	if p.Addr().BitLen() != q.Addr().BitLen() {
		return dst, fault.SQL(fault.Invalid, "22023", "cannot merge addresses from different families")
	}
	for bits := min(p.Bits(), q.Bits()); ; bits-- {
		if out := netip.PrefixFrom(p.Addr(), bits).Masked(); out.Contains(q.Addr()) {
			return record.AppendNetwork(dst, out), nil
		}
	}
}

func bitsOfNetworks(name string, of func(a, b byte) byte) func(dst, a, b []byte) ([]byte, error) {
	return func(dst, a, b []byte) ([]byte, error) {
		p, q := record.NetworkOf(a), record.NetworkOf(b)
		x, y := p.Addr().AsSlice(), q.Addr().AsSlice()
		if len(x) != len(y) {
			return dst, fault.SQL(fault.Invalid, "22023", "cannot %s inet values of different sizes", name)
		}
		for i := range x {
			x[i] = of(x[i], y[i])
		}
		return appendAddress(dst, x, max(p.Bits(), q.Bits())), nil
	}
}

func bitsOfMACs(of func(a, b byte) byte) func(dst, a, b []byte) ([]byte, error) {
	return func(dst, a, b []byte) ([]byte, error) {
		for i := range a {
			dst = append(dst, of(a[i], b[i]))
		}
		return dst, nil
	}
}

// moveAddress adds to an address.
func moveAddress(dst, a []byte, by *big.Int) ([]byte, error) {
	p := record.NetworkOf(a)
	b := p.Addr().AsSlice()
	n := new(big.Int).SetBytes(b)
	if n.Add(n, by); n.Sign() < 0 || n.BitLen() > 8*len(b) {
		return dst, fault.SQL(fault.Invalid, "22003", "result is out of range")
	}
	return appendAddress(dst, n.FillBytes(b), p.Bits()), nil
}

func addressesApart(a, b []byte) (int64, error) {
	x, y := record.NetworkOf(a).Addr().AsSlice(), record.NetworkOf(b).Addr().AsSlice()
	if len(x) != len(y) {
		return 0, fault.SQL(fault.Invalid, "22023", "cannot subtract inet values of different sizes")
	}
	n := new(big.Int).SetBytes(x)
	if n.Sub(n, new(big.Int).SetBytes(y)); !n.IsInt64() {
		return 0, fault.SQL(fault.Invalid, "22003", "result is out of range")
	}
	return n.Int64(), nil
}

// ToCIDR appends the cast of an INET to CIDR, which clears the host bits.
func ToCIDR(dst, a []byte) ([]byte, error) {
	return record.AppendNetwork(dst, record.NetworkOf(a).Masked()), nil
}
