package pgcatalog

import (
	"math"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
)

// Locks is what a Source may be besides: its session can hold advisory locks.
type Locks interface {
	// Lock takes a lock, for the transaction or the session. Without wait it returns false where another session holds it.
	Lock(l Lock, transaction, wait bool) (got bool, err error)
	// Unlock undoes one Lock for the session; it returns false where there was none.
	Unlock(l Lock) (held bool, err error)
	// UnlockAll undoes all of them.
	UnlockAll() error
}

// Lock is an advisory lock.
type Lock struct {
	Key    int64
	Pair   bool // Key is two numbers of 32 bits, which have locks of their own
	Shared bool // with others that are, too
}

// locks returns what the session's locks are asked of.
func (x *execution) locks() (Locks, error) {
	if l, ok := x.src.(Locks); ok {
		return l, nil
	}
	return nil, fault.SQL(fault.Unsupported, "0A000", "advisory locks are not supported here")
}

// lockOf reads the arguments: one number of 64 bits, or two of 32.
func lockOf(a []Value, shared bool) (Lock, error) {
	n, _ := a[0].(int64)
	if len(a) == 1 {
		return Lock{Key: n, Shared: shared}, nil
	}
	m, _ := a[1].(int64)
	for _, v := range []int64{n, m} {
		if v < math.MinInt32 || v > math.MaxInt32 {
			return Lock{}, fault.SQL(fault.Invalid, "22003", "integer out of range: %d; the two keys of an advisory lock must be 32-bit integers", v)
		}
	}
	return Lock{Key: n<<32 | m&math.MaxUint32, Pair: true, Shared: shared}, nil
}

// addLocks adds pg_advisory_lock and its kin.
func addLocks(f map[string]function) {
	add := func(name string, result uint32, shared bool, call func(Locks, Lock) (Value, error)) {
		f[name] = function{result: result, args: []uint32{int8OID, int8OID}, least: 1, most: 2, volatile: true, call: func(x *execution, a []Value) (Value, error) {
			locks, err := x.locks()
			if err != nil {
				return nil, err
			}
			l, err := lockOf(a, shared)
			if err != nil {
				return nil, err
			}
			return call(locks, l)
		}}
	}
	for end, shared := range map[string]bool{"": false, "_shared": true} {
		for middle, transaction := range map[string]bool{"": false, "_xact": true} {
			add("pg_advisory"+middle+"_lock"+end, oidVoid, shared, func(s Locks, l Lock) (Value, error) {
				_, err := s.Lock(l, transaction, true)
				return "", err
			})
			try := "pg_try_advisory" + middle + "_lock" + end
			add(try, boolOID, shared, func(s Locks, l Lock) (Value, error) { return s.Lock(l, transaction, false) })
			f[plan.LimitedLockFunction(try)] = limited(f[try])
		}
		add("pg_advisory_unlock"+end, boolOID, shared, func(s Locks, l Lock) (Value, error) { return s.Unlock(l) })
	}
	f["pg_advisory_unlock_all"] = function{result: oidVoid, volatile: true, call: func(x *execution, _ []Value) (Value, error) {
		locks, err := x.locks()
		if err != nil {
			return nil, err
		}
		return "", locks.UnlockAll()
	}}
}

// limited returns the variant of a function that plan.LimitedLockFunction describes.
func limited(try function) function {
	return function{result: boolOID, args: append([]uint32{int8OID, int8OID}, try.args...), least: 2 + try.least, most: 2 + try.most, volatile: true,
		call: func(x *execution, a []Value) (Value, error) {
			site, _ := a[0].(int64)
			if limit, _ := a[1].(int64); x.acquired[site] >= limit {
				return false, nil
			}
			got, err := try.call(x, a[2:])
			if got == true {
				if x.acquired == nil {
					x.acquired = map[int64]int64{}
				}
				x.acquired[site]++
			}
			return got, err
		}}
}
