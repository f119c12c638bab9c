package authz

import (
	"github.com/millrace/millrace/access"
	"github.com/millrace/millrace/sql/syntax"
)

func queueObject(name string) access.Object {
	return access.Object{Class: access.Relation, Name: name, Kind: string(syntax.ObjectQueue)}
}

// MayReceive requires SELECT and UPDATE on a queue. A role that may only read must not take jobs from the workers.
func (pr *Principal) MayReceive(queue string) error {
	return pr.Check(access.Select|access.Update, queueObject(queue))
}

// MayReport requires UPDATE on a queue.
func (pr *Principal) MayReport(queue string) error {
	return pr.Check(access.Update, queueObject(queue))
}

func (pr *Principal) mayRunReceive(st *syntax.Receive) error {
	if pr.catalog.Snapshot().Queue(st.Queue) == nil {
		return errUnknownObject{}
	}
	return pr.MayReceive(st.Queue)
}
