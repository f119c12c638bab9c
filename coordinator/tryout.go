package coordinator

import (
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// tryOut refuses a command that a node couldn't decode, apply or act upon: once it is in Raft's log it would end every node, at each
// start. What the applier merely refuses goes on to it, as the state may be another one when its turn comes.
func (l *leadership) tryOut(cmd *internalv1.Command) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fault.New(fault.Invalid, "nodes cannot apply the command: %v", p)
		}
	}()
	b, err := catalog.EncodeCommand(cmd)
	if err != nil {
		return err
	}
	if cmd, err = catalog.DecodeCommand(b); err != nil { // whose words are for what lies on a disk
		return fault.New(fault.Invalid, "a command has a field or value that this node does not support; check that all nodes run the same version")
	}
	was := l.c.State()
	st, _, refused := catalog.Apply(was, was.Index+1, cmd)
	if refused != nil || st == was {
		return nil
	}
	if len(b) >= smallCommand {
		if size := proto.Size(st); size > maxCatalog && size > proto.Size(was) {
			return fault.SQL(fault.TooLarge, "54000", "the definitions of all objects would exceed %d MiB; drop large objects first", maxCatalog>>20)
		}
	}
	if l.c.cfg.Check == nil {
		return nil
	}
	switch cmd.Op.(type) {
	case *internalv1.Command_CreateStream, *internalv1.Command_CreateTable, *internalv1.Command_CreateView, *internalv1.Command_CreatePlainView,
		*internalv1.Command_CreateIndex, *internalv1.Command_AlterColumns, *internalv1.Command_AlterType:
		return l.c.cfg.Check(was, st)
	}
	if cmd.GetUpdateJob().GetDeployment() != nil {
		return l.c.cfg.Check(was, st)
	}
	return nil // it brings no definition
}

// maxCatalog bounds the encoded state, which must fit into a snapshot and a backup's manifest. Measuring it takes time, so commands below
// smallCommand are exempt; the limit on the number of objects keeps their sum within maxSnapshot.
const maxCatalog, smallCommand = maxSnapshot / 2, 4 << 10
