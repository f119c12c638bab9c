package access

import (
	"cmp"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Roles that are always there, by ids below those that are given out. Nobody logs in as one of them; other roles are their members.
const (
	monitor    = 1
	readAll    = 2
	writeAll   = 3
	javaScript = 4

	// FirstRole is the lowest id of a role that somebody has made.
	FirstRole = 100
)

// Builtin are the names of the roles that are always there, by id.
var Builtin = map[uint64]string{monitor: "pg_monitor", readAll: "pg_read_all_data", writeAll: "pg_write_all_data", javaScript: JavaScriptRole}

// JavaScriptRole is the built-in role whose members may create JavaScript functions.
const JavaScriptRole = "pg_create_javascript"

// BuiltinRole returns the id of a role that is always there; 0: none has the name.
func BuiltinRole(name string) uint64 {
	for id, known := range Builtin {
		if known == name {
			return id
		}
	}
	return 0
}

// PublicRole stands for everybody in GRANT and REVOKE.
const PublicRole = "public"

// Policy is who may do what, by one state of the catalog. It never changes.
type Policy struct {
	def            *internalv1.Access
	byID           map[uint64]*internalv1.RoleDef
	byName         map[string]*internalv1.RoleDef
	holds          map[uint64]map[uint64]bool // of each role: itself, and all that it is a member of, directly or not
	objects        map[objectKey]*internalv1.ObjectAccess
	schemas        map[string]bool // those that somebody has made
	tokens         map[[sha256.Size]byte]tokenOf
	gaps           map[string][]gap  // by derived relation
	filteredGaps   map[string][]gap  // the same, for a reader whose plan enforces restrictions
	exposes        map[string]string // see Derived.Exposes
	auditsReads    bool
	restrictsCalls bool
	secret         []byte
	clock          func() time.Time
}

type objectKey struct {
	class Class
	name  string
}

type tokenOf struct {
	role *internalv1.RoleDef
	def  *internalv1.TokenDef
}

// spare signs where the catalog has no secret, as after a restore: what it signed counts on this node, until its process ends.
var spare = random()

func random() []byte {
	b := make([]byte, sha256.Size)
	rand.Read(b) // never fails
	return b
}

// NewPolicy makes the policy of a catalog, which mustn't change any more; nil: an open cluster's. schemas are those besides public.
func NewPolicy(def *internalv1.Access, schemas ...*internalv1.SchemaDef) *Policy {
	p := &Policy{
		def: def, byID: map[uint64]*internalv1.RoleDef{}, byName: map[string]*internalv1.RoleDef{}, holds: map[uint64]map[uint64]bool{},
		objects: map[objectKey]*internalv1.ObjectAccess{}, tokens: map[[sha256.Size]byte]tokenOf{}, secret: def.GetSecret(), clock: time.Now,
	}
	if len(p.secret) == 0 {
		p.secret = spare
	}
	if len(schemas) > 0 {
		p.schemas = make(map[string]bool, len(schemas))
	}
	for _, s := range schemas {
		p.schemas[s.Name] = true
	}
	for _, r := range def.GetRoles() {
		p.byID[r.Id], p.byName[r.Name] = r, r
		for _, t := range r.Tokens {
			if len(t.Sha256) == sha256.Size {
				p.tokens[[sha256.Size]byte(t.Sha256)] = tokenOf{r, t}
			}
		}
	}
	for _, r := range def.GetRoles() {
		held := map[uint64]bool{}
		p.gather(r.Id, held)
		p.holds[r.Id] = held
	}
	for id := range Builtin {
		p.holds[id] = map[uint64]bool{id: true}
	}
	for _, o := range def.GetObjects() {
		p.objects[objectKey{o.Class, o.Name}] = o
		p.auditsReads = p.auditsReads || o.AuditReads
		p.restrictsCalls = p.restrictsCalls || !PublicExecutes(o.Grants)
	}
	return p
}

// By lets p go by another clock than this machine's, as to what is out of date. It is called before anybody else has p, and returns it.
func (p *Policy) By(clock func() time.Time) *Policy {
	p.clock = clock
	return p
}

// Time is the time by which passwords, tokens and logins end.
func (p *Policy) Time() time.Time { return p.clock() }

// past tells whether a time in microseconds has passed; 0: never.
func (p *Policy) past(us int64) bool { return us != 0 && p.clock().UnixMicro() >= us }

// gather adds a role and all that it is a member of.
func (p *Policy) gather(role uint64, to map[uint64]bool) {
	if to[role] {
		return
	}
	to[role] = true
	for _, m := range p.byID[role].GetMemberOf() {
		p.gather(m.Role, to)
	}
}

// Open tells that nobody has to log in.
func (p *Policy) Open() bool { return !p.def.GetClosed() }

// Role returns the role of a name; nil: there is none that somebody has made.
func (p *Policy) Role(name string) *internalv1.RoleDef { return p.byName[name] }

// RoleByID returns a role; nil: it is gone.
func (p *Policy) RoleByID(id uint64) *internalv1.RoleDef { return p.byID[id] }

// As returns who somebody is after SET ROLE: he has to be a member of the role, or a superuser.
func (p *Policy) As(who Identity, name string) (Identity, error) {
	if err := p.Standing(who); err != nil {
		return Identity{}, err
	}
	id := p.byName[name].GetId()
	if id == 0 {
		if id = BuiltinRole(name); id == 0 {
			return Identity{}, fault.SQL(fault.NotFound, "42704", "role %q does not exist", printableName(name))
		}
	}
	if !p.IsSuperuser(who) && !p.holds[who.Role][id] {
		return Identity{}, fault.New(fault.Denied, "permission denied to set role %q: only its members can set it", name)
	}
	out := who
	out.Role, out.Name, out.login, out.acts = id, name, who.Role, true
	return out, nil
}

// Administers tells whether a role may change another one, and make others its members.
func (p *Policy) Administers(role, of uint64) bool {
	for held := range p.holds[role] {
		for _, m := range p.byID[held].GetMemberOf() {
			if m.Role == of && m.Admin {
				return true
			}
		}
	}
	return false
}

// Roles lists the roles that somebody has made, by id.
func (p *Policy) Roles() []*internalv1.RoleDef { return p.def.GetRoles() }

// Objects lists whose objects are, and what was granted on them. The caller doesn't change it.
func (p *Policy) Objects() []*internalv1.ObjectAccess { return p.def.GetObjects() }

// Defaults lists what is granted on objects to come. The caller doesn't change it.
func (p *Policy) Defaults() []*internalv1.DefaultPrivileges { return p.def.GetDefaults() }

// Standing tells whether somebody still is who he was when he logged in: his role, and the token that he came with, must be there. Whoever serves
// something that goes on for long asks again when the catalog has changed.
func (p *Policy) Standing(who Identity) error {
	if who.acts {
		login := who
		login.Role, login.acts = who.login, false
		if err := p.Standing(login); err != nil {
			return err
		}
		if Builtin[who.Role] == "" && p.byID[who.Role] == nil || !p.IsSuperuser(login) && !p.holds[who.login][who.Role] {
			return fault.New(fault.Denied, "role %q was dropped, or its membership changed; run RESET ROLE", who.Name)
		}
		return nil
	}
	switch who.How {
	case ByNode, ByFolder:
		return nil
	case Unasked:
		if p.Open() {
			return nil
		}
		// The code is that of a node that stops: drivers and pools connect again then, with the login that they were given.
		return fault.SQL(fault.Unauthenticated, "57P01", "authentication was turned on after this connection was opened; reconnect with a user name and password, a token or a certificate")
	case ByPassword, ByToken, ByCertificate, ByJWT:
		r := p.byID[who.Role]
		if r == nil || !r.Login {
			return fault.New(fault.Unauthenticated, "role %q is no longer permitted to log in", who.Name)
		}
		if who.How == ByToken && !p.tokenValid(who.Role, who.token) {
			return fault.New(fault.Unauthenticated, "the token that role %q authenticated with was dropped or has expired", who.Name)
		}
		return cmp.Or(p.checkSession(who, r), p.checkUser(who))
	}
	return fault.New(fault.Unauthenticated, "the client is not authenticated; provide a user name and password, a token or a certificate")
}

// IsSuperuser tells whether who may do everything. Who may not log in any more isn't.
func (p *Policy) IsSuperuser(who Identity) bool {
	if who.acts || who.Role != 0 {
		return p.byID[who.Role].GetSuperuser() && p.Standing(who) == nil
	}
	return p.Standing(who) == nil
}

// Superuser refuses everybody else; what names the thing that he asked for.
func (p *Policy) Superuser(who Identity, what string) error {
	if err := p.Standing(who); err != nil || p.IsSuperuser(who) {
		return err
	}
	return fault.New(fault.Denied, "permission denied: %s needs a superuser", what)
}

// Check refuses a client that may not use an object with all the privileges in want: see Granted, CheckAllRows and Sources.
func (p *Policy) Check(who Identity, want Privilege, on Object) error {
	if err := p.Granted(who, want, on); err != nil || p.IsSuperuser(who) {
		return err
	}
	return cmp.Or(p.CheckAllRows(who, want, on), p.Sources(want, on))
}

// Sees reports whether lists and statistics show an object to a client: the client has some privilege on it, or is a member of pg_monitor.
func (p *Policy) Sees(who Identity, on Object) bool {
	if p.Standing(who) != nil {
		return false
	}
	has, _ := p.Privileges(who.Role, on)
	return has|p.OnAnyColumn(who.Role, on) != 0 || p.IsSuperuser(who) || p.holds[who.Role][monitor]
}

// schemaOf returns the schema of a relation that is not in public.
func (p *Policy) schemaOf(on Object) (Object, bool) {
	schema, _, ok := strings.Cut(on.Name, ".")
	return Object{Class: Schema, Name: schema}, ok && on.Class == Relation && p.schemas[schema]
}

// MayCreate refuses a client that lacks CREATE on the schema which a relation of that name would be in.
func (p *Policy) MayCreate(who Identity, name string) error {
	if schema, ok := p.schemaOf(Object{Class: Relation, Name: name}); ok {
		return p.Check(who, Create, schema)
	}
	return p.Check(who, Create, Public)
}

// Granted refuses a client that lacks one of the privileges in want, or USAGE on the relation's schema. Every role may use the schema public.
func (p *Policy) Granted(who Identity, want Privilege, on Object) error {
	if err := p.Standing(who); err != nil || p.IsSuperuser(who) {
		return err
	}
	if schema, ok := p.schemaOf(on); ok {
		if err := p.Granted(who, Usage, schema); err != nil {
			return err
		}
	}
	has, _ := p.Privileges(who.Role, on)
	if lacks := want &^ has; lacks != 0 {
		return errNotGranted(who, lacks.String(), on)
	}
	return nil
}

func errNotGranted(who Identity, privileges string, on Object) error {
	hint := "GRANT " + privileges + " ON " + on.target() + " TO " + Quoted(who.Name)
	message := "permission denied for " + on.kind() + " " + printableName(on.Name)
	e := fault.New(fault.Denied, "%s; its owner or a superuser can allow it: %s", message, hint)
	e.On = on.Name
	e.Place = &fault.Place{Message: message, Hint: "Its owner or a superuser can allow it: " + hint + ";"}
	return e
}

// Owns refuses who isn't a superuser or, himself or as a member, the owner.
func (p *Policy) Owns(who Identity, o Object) error {
	if err := p.Standing(who); err != nil || p.IsSuperuser(who) || p.owns(who.Role, o) {
		return err
	}
	e := fault.New(fault.Denied, "must be owner of %s %s", o.kind(), printableName(o.Name))
	e.On = o.Name
	return e
}

func (p *Policy) owns(role uint64, o Object) bool {
	owner := p.objects[objectKey{o.Class, o.Name}].GetOwner()
	return owner != 0 && p.holds[role][owner]
}

// Monitor refuses who may not see how the cluster itself is: superusers, and members of pg_monitor.
func (p *Policy) Monitor(who Identity, what string) error {
	if err := p.Standing(who); err != nil || p.IsSuperuser(who) || p.holds[who.Role][monitor] {
		return err
	}
	return fault.New(fault.Denied, "permission denied: %s requires membership in pg_monitor; a superuser can allow it: GRANT pg_monitor TO %s", what, Quoted(who.Name))
}

// CreateJavaScript denies all but superusers and the members of JavaScriptRole.
func (p *Policy) CreateJavaScript(who Identity) error {
	if err := p.Standing(who); err != nil || p.IsSuperuser(who) || p.holds[who.Role][javaScript] {
		return err
	}
	return fault.New(fault.Denied, "permission denied for language javascript; a superuser can allow it: GRANT %s TO %s", JavaScriptRole, Quoted(who.Name))
}

// Privileges returns what a role may do with an object, and what of it it may grant to others.
func (p *Policy) Privileges(role uint64, on Object) (has, grantable Privilege) {
	if on.isFunction() {
		return p.onFunction(role, on)
	}
	all := All(on.Class)
	if r := p.byID[role]; r.GetSuperuser() || p.owns(role, on) {
		return all, all
	}
	if on == Public {
		has = Usage
	}
	held := p.holds[role]
	if on.Class == Schema && (held[readAll] || held[writeAll]) {
		has |= Usage
	}
	if on.Class == Relation && held[readAll] {
		has |= Select
	}
	if on.Class == Relation && held[writeAll] {
		has |= Insert | Update | Delete
	}
	granted, grantable := p.among(role, p.Grants(on))
	return (has | granted) & all, grantable & all
}

// Member tells whether a role is, directly or not, a member of another one, or that itself.
func (p *Policy) Member(role, of uint64) bool { return p.holds[role][of] }

// Memberships lists what a role is a member of, directly or not, by id, itself among them.
func (p *Policy) Memberships(role uint64) []uint64 { return slices.Sorted(maps.Keys(p.holds[role])) }

// Owner returns whose an object is; 0: the superusers'.
func (p *Policy) Owner(o Object) uint64 { return p.objects[objectKey{o.Class, o.Name}].GetOwner() }

// Grants returns what was granted on an object. The caller doesn't change it.
func (p *Policy) Grants(o Object) []*internalv1.Grant {
	return p.objects[objectKey{o.Class, o.Name}].GetGrants()
}

// Sign returns a code that only this cluster's nodes can make of what, for a purpose: two purposes never share a code.
func (p *Policy) Sign(purpose string, what []byte) []byte {
	mac := hmac.New(sha256.New, p.secret)
	mac.Write([]byte(purpose))
	mac.Write([]byte{0})
	mac.Write(what)
	return mac.Sum(nil)
}

// printableName keeps what users name from breaking a message into lines.
func printableName(name string) string { return strings.Map(printable, name) }
