package syntax

// ObjectKind is the kind of an Object.
type ObjectKind string

const (
	ObjectStream    ObjectKind = "stream"
	ObjectView      ObjectKind = "materialized view"
	ObjectPlainView ObjectKind = "view" // a name for a query
	ObjectTable     ObjectKind = "table"
	ObjectAlert     ObjectKind = "alert"
	ObjectSystem    ObjectKind = "system catalog" // a relation of PostgreSQL's own
	// These are no Objects: only DROP and SHOW CREATE have them.
	ObjectIndex    ObjectKind = "index"
	ObjectReceiver ObjectKind = "receiver"
	ObjectSilence  ObjectKind = "silence"

	ObjectSecret     ObjectKind = "secret"
	ObjectConnection ObjectKind = "connection"
	ObjectSink       ObjectKind = "sink"
	ObjectToken      ObjectKind = "token"
	ObjectSchema     ObjectKind = "schema"
	ObjectSequence   ObjectKind = "sequence"
	ObjectType       ObjectKind = "type"
	ObjectDomain     ObjectKind = "domain"
	ObjectFunction   ObjectKind = "function"
	ObjectDashboard  ObjectKind = "dashboard"
	ObjectQueue      ObjectKind = "queue"
)

// One is the kind with its article.
func (k ObjectKind) One() string {
	if k == ObjectAlert || k == ObjectIndex {
		return "an " + string(k)
	}
	return "a " + string(k)
}
