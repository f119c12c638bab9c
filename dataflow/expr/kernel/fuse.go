package kernel

// WithFusion declares that both computes outer(im(a, ...), b, ...) without the intermediate value, where outer is the
// function with the given signature. Its arguments are those of im, followed by the remaining ones of outer. Both functions
// must be strict.
func WithFusion(im Impl, signature string, both Impl) Impl {
	im.within = map[string]Impl{signature: both}
	return im
}

// Fuse returns the implementation and the arguments that compute a function together with the call in its first argument, if
// WithFusion has declared one.
func Fuse(signature string, args []Expression) (both Impl, all []Expression, ok bool) {
	if len(args) == 0 {
		return Impl{}, nil, false
	}
	inner, ok := args[0].(*Call)
	if !ok {
		return Impl{}, nil, false
	}
	if both, ok = inner.within[signature]; !ok {
		return Impl{}, nil, false
	}
	return both, append(inner.exprs[:len(inner.exprs):len(inner.exprs)], args[1:]...), true
}
