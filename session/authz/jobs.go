package authz

import (
	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql/syntax"
)

// SeesJob reports whether SHOW JOBS lists a job: those of the roles that the session's role is a member of, and those on the relations that it sees.
func (pr *Principal) SeesJob(job *internalv1.Job) bool {
	p, who := pr.catalog.Policy(), pr.Current()
	return p.Monitor(who, "") == nil || job.Owner != 0 && p.Member(who.Role, job.Owner) || pr.Sees(job.Name)
}

// mayCancelJob allows the owner of the job's relation, and the members of the role that started it. As for statements, only a superuser may cancel the
// job of a superuser.
func (pr *Principal) mayCancelJob(st *syntax.CancelJob) error {
	p, who := pr.catalog.Policy(), pr.Current()
	job := catalog.FindJob(pr.catalog.State(), st.ID)
	switch {
	case job == nil:
		return errUnknownObject{}
	case p.IsSuperuser(who):
		return nil
	case !p.RoleByID(job.Owner).GetSuperuser() && (job.Owner != 0 && p.Member(who.Role, job.Owner) || pr.Owns(job.Name) == nil):
		return nil
	}
	return fault.New(fault.Denied, "permission denied to cancel job %d; ask the role that started it, or a superuser", st.ID)
}
