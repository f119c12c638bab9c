package plancache

import (
	"reflect"
	"slices"
	"sync"

	"github.com/millrace/millrace/internal/invariants"
	"github.com/millrace/millrace/internal/lru"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// Cache is a bounded cache that evicts the least recently used text. It is safe for concurrent use. Its results are shared, and must not be modified.
type Cache struct {
	mu    sync.Mutex
	texts lru.Map[textKey, *cachedText]
	ends  map[string][]syntax.Statement // of texts that begin or end a transaction, which every transaction has
	trees map[syntax.Statement]*cachedTree
}

// Bounds of Cache. A tree and its plans take about a hundred times the length of their text.
const (
	maxBytes     = 256 << 10 // of all texts together
	maxTextBytes = 16 << 10  // of one: longer ones are mostly values
	textOverhead = 64        // what a text counts for besides its length
	maxVariants  = 4         // ways to understand one text, and to plan one tree
)

type textKey struct {
	database, text string
	resolved       bool // with the session's names
}

type cachedText struct {
	trees []syntax.Statement // by what the names in it mean
	none  bool               // of a shape: it isn't one of a statement
}

// cachedTree is what was made of a statement.
type cachedTree struct {
	plans     []made[*plan.Plan]
	told      []made[*compile.Description]
	templates []madeTemplate
}

// made is something that was made for whoever gets the same answers.
type made[T any] struct {
	of    *answers
	given []record.Type // of parameters
	it    T
}

// New returns an empty cache.
func New() *Cache {
	return &Cache{ends: map[string][]syntax.Statement{}, trees: map[syntax.Statement]*cachedTree{}}
}

// Parse is a cached p.Parse.
func (k *Cache) Parse(p *parser.Parser, text string) ([]syntax.Statement, error) {
	return k.parse(p, text, false)
}

// ParseToRun is Parse for statements that are executed without being prepared. It may replace their literals with parameters that have values.
func (k *Cache) ParseToRun(p *parser.Parser, text string) ([]syntax.Statement, error) {
	return k.parse(p, text, true)
}

func (k *Cache) parse(p *parser.Parser, text string, runs bool) ([]syntax.Statement, error) {
	if len(text) > maxTextBytes {
		return p.Parse(text)
	}
	key := textKey{p.Database, text, p.Names != nil}
	for _, st := range k.parsed(key) {
		if syntax.Means(st, p.Names) {
			return []syntax.Statement{st}, nil
		}
	}
	if out := k.end(text); out != nil {
		return out, nil
	}
	if runs {
		if st := k.shaped(p, key); st != nil {
			return []syntax.Statement{st}, nil
		}
	}
	out, err := p.Parse(text)
	switch {
	case err != nil || len(out) != 1:
	case syntax.Share(out):
		k.keep(key, out[0])
	default:
		k.keepEnd(text, out)
	}
	return out, err
}

// maxEnds bounds the texts of transactions' ends.
const maxEnds = 64

func (k *Cache) end(text string) []syntax.Statement {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.ends[text]
}

// keepEnd keeps BEGIN, COMMIT and the like, which mean the same to everybody.
func (k *Cache) keepEnd(text string, list []syntax.Statement) {
	t, ok := list[0].(*syntax.Transaction)
	if !ok || t.Name != "" { // savepoints have many
		return
	}
	t.Src.Names = nil // a session's
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.ends) < maxEnds {
		k.ends[text] = list
	}
}

// shaped returns the statement of a text whose shape has come before, with its literals as values of parameters; nil: it has to be parsed as it is.
func (k *Cache) shaped(p *parser.Parser, key textKey) syntax.Statement {
	shape, values, ok := shapeOf(key.text)
	if !ok {
		return nil
	}
	text := key.text
	written := func() (syntax.Statement, error) {
		out, err := p.Parse(text)
		if err != nil {
			return nil, err
		}
		return out[0], nil
	}
	key.text = shape
	for _, st := range k.parsed(key) {
		if syntax.Means(st, p.Names) {
			if !k.worthwhile(st) {
				return nil
			}
			return bindWritten(st, values, text, written)
		}
	}
	if !k.cameBefore(key) {
		return nil
	}
	out, err := p.Parse(shape)
	if err != nil || !syntax.Share(out) {
		k.refuse(key)
		return nil
	}
	k.keep(key, out[0])
	return bindWritten(out[0], values, text, written)
}

// worthwhile tells whether a statement has a template, or may get one: else its plan is rather kept for each text.
func (k *Cache) worthwhile(st syntax.Statement) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	t := k.trees[st]
	return t != nil && (len(t.templates) == 0 || slices.ContainsFunc(t.templates, func(m madeTemplate) bool { return m.it != nil }))
}

// cameBefore tells whether a shape has come before that may be a statement's, and notes that it came.
func (k *Cache) cameBefore(key textKey) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if e := k.texts.Peek(key); e != nil {
		return !e.none
	}
	k.note(key)
	k.drop()
	return false
}

func (k *Cache) refuse(key textKey) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if e := k.texts.Peek(key); e != nil {
		e.none = true
	}
}

// note adds a text. The lock is held.
func (k *Cache) note(key textKey) *cachedText {
	t := &cachedText{}
	k.texts.Put(key, t, int64(len(key.text)+textOverhead))
	return t
}

func (k *Cache) parsed(key textKey) []syntax.Statement {
	k.mu.Lock()
	defer k.mu.Unlock()
	e := k.texts.Get(key)
	if e == nil {
		return nil
	}
	return e.trees
}

// keep adds a tree, and drops what was used longest ago.
func (k *Cache) keep(key textKey, st syntax.Statement) {
	k.mu.Lock()
	defer k.mu.Unlock()
	t := k.texts.Peek(key)
	if t == nil {
		t = k.note(key)
	}
	if len(t.trees) == maxVariants {
		delete(k.trees, t.trees[0])
		t.trees = t.trees[1:]
	}
	t.trees = append(slices.Clip(t.trees), st) // others read the slice
	k.trees[st] = &cachedTree{}
	k.drop()
}

// drop forgets texts that came long ago. The lock is held.
func (k *Cache) drop() {
	k.texts.Trim(maxBytes, func(t *cachedText) {
		for _, st := range t.trees {
			delete(k.trees, st)
		}
	})
}

// PlanSelect is a cached compile.PlanSelect.
func (k *Cache) PlanSelect(s *syntax.Select, c sql.Catalog) (*plan.Plan, error) {
	if s.Bound != nil {
		p, err := k.planBound(s, c, func(s syntax.Statement, c sql.Catalog) (planned, error) {
			p, err := compile.PlanSelect(s.(*syntax.Select), c)
			return planned{plan: p}, err
		})
		return p.plan, err
	}
	return cached(k, s, nil, c, func(t *cachedTree) *[]made[*plan.Plan] { return &t.plans }, func(c sql.Catalog) (*plan.Plan, error) { return compile.PlanSelect(s, c) })
}

// Prepare is a cached compile.Prepare.
func (k *Cache) Prepare(s syntax.Statement, given []record.Type, c sql.Catalog) (*compile.Description, error) {
	return cached(k, s, given, c, func(t *cachedTree) *[]made[*compile.Description] { return &t.told }, func(c sql.Catalog) (*compile.Description, error) { return compile.Prepare(s, given, c) })
}

// cached returns what was made of s for who gets c's answers, or makes it. in is its place in a cachedTree.
func cached[T any](k *Cache, s syntax.Statement, given []record.Type, c sql.Catalog, in func(*cachedTree) *[]made[T], makes func(sql.Catalog) (T, error)) (T, error) {
	k.mu.Lock()
	var there []made[T]
	tree := k.trees[s]
	if tree != nil {
		there = *in(tree)
	}
	k.mu.Unlock()
	asked, whole := c.(sessionCatalog)
	if tree == nil || !whole {
		return makes(c)
	}
	for _, m := range there {
		if slices.Equal(m.given, given) && m.of.hold(asked) {
			if invariants.Enabled {
				checkCached(m, asked, makes)
			}
			return m.it, nil
		}
	}
	of := &answers{locale: asked.Locale()}
	out, err := makes(asking{asked, of})
	if err != nil || of.others {
		return out, err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	at := in(tree)
	if len(*at) == maxVariants {
		*at = (*at)[1:]
	}
	*at = append(slices.Clip(*at), made[T]{of, slices.Clone(given), out}) // others read the slice
	return out, nil
}

// checkCached compares what was kept with what would be made now.
func checkCached[T any](m made[T], c sessionCatalog, makes func(sql.Catalog) (T, error)) {
	now, err := makes(m.of.withSizes(c))
	if err == nil && !reflect.DeepEqual(now, m.it) && !sameEncoding(now, m.it) && m.of.hold(c) { // else the session or the cluster has changed meanwhile
		invariants.Failed("the cached plan of a statement differs from its current plan: %+v, %+v", m.it, now)
	}
}

// sameEncoding reports whether two values are plans with the same encoding. A plan with the constant NaN is not deeply equal to itself.
func sameEncoding(a, b any) bool {
	encode := func(v any) (encoded []byte) {
		if p, ok := v.(*plan.Plan); ok {
			encoded, _ = plan.Marshal(p) // nil after an error
		}
		return encoded
	}
	encoded := encode(a)
	return encoded != nil && slices.Equal(encoded, encode(b))
}
