package opstate

// prefixState is the part of a State whose keys begin with prefix. It lets a nested fragment number its operators from 0.
type prefixState struct {
	state  State
	prefix []byte
	key    []byte
}

func (s *prefixState) full(key []byte) []byte {
	s.key = append(append(s.key[:0], s.prefix...), key...)
	return s.key
}

func (s *prefixState) Get(key []byte) ([]byte, bool, error) { return s.state.Get(s.full(key)) }
func (s *prefixState) Set(key, value []byte) error          { return s.state.Set(s.full(key), value) }
func (s *prefixState) Delete(key []byte) error              { return s.state.Delete(s.full(key)) }

func (s *prefixState) Scan(lo, hi []byte, fn func(key, value []byte) (bool, error)) error {
	n := len(s.prefix)
	end := PrefixEnd(s.prefix)
	if hi != nil {
		end = append(s.prefix[:n:n], hi...)
	}
	return s.state.Scan(append(s.prefix[:n:n], lo...), end, func(key, value []byte) (bool, error) { return fn(key[n:], value) })
}

// WithPrefix returns the part of a State whose keys begin with prefix. The result adds and removes the prefix itself.
func WithPrefix(state State, prefix []byte) State { return &prefixState{state: state, prefix: prefix} }
