package ddl

import (
	"cmp"
	"context"
	"maps"
	"strconv"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/internaltable"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/session/txn"
	"github.com/millrace/millrace/sql/syntax"
)

// splitRetention takes the retention options out of an ALTER. It returns them as the topic settings that Kafka's clients see.
func splitRetention(st *syntax.AlterColumns) (rest *syntax.AlterColumns, settings map[string]string, err error) {
	copied := *st
	copied.Options, settings = nil, map[string]string{}
	tiering, err := st.Src.TieringConfigs(st.Options)
	if err != nil {
		return nil, nil, err
	}
	maps.Copy(settings, tiering)
	for _, o := range st.Options {
		var n int64
		switch o.Name {
		case syntax.OptionRetention:
			if o.Value != "0" {
				n, err = st.Src.Duration(o.ValueAt, o.Value)
			}
			if n%1000 != 0 {
				n += 1000 - n%1000
			}
			settings["retention.ms"] = strconv.FormatInt(cmp.Or(n/1000, -1), 10)
		case syntax.OptionRetentionBytes:
			n, err = st.Src.ByteCount(o)
			settings["retention.bytes"] = strconv.FormatInt(cmp.Or(n, -1), 10)
		case syntax.OptionLocalRetention, syntax.OptionArchive, syntax.OptionSealAfter:
		default:
			copied.Options = append(copied.Options, o)
		}
		if err != nil {
			return nil, nil, err
		}
	}
	return &copied, settings, nil
}

// AlterRelation runs an ALTER that may set the retention. The retention changes last, because removed records cannot be brought back if the rest fails.
func (al *Alterer) AlterRelation(ctx context.Context, st *syntax.AlterColumns, out result.Output) (string, error) {
	rest, settings, err := splitRetention(st)
	if err != nil {
		return "", err
	}
	if len(settings) == 0 {
		return al.alterColumns(ctx, st, out)
	}
	tag := "ALTER TABLE"
	if st.Kind == syntax.ObjectStream {
		tag = "ALTER STREAM"
	}
	if err := al.tx.BeginDDL(tag); err != nil {
		return "", err
	}
	if _, err := al.catalog.Lookup(ctx, func(c *catalogcache.Snapshot) bool { return c.Known(st.Name) }); err != nil {
		return "", err
	}
	o := al.catalog.Snapshot().ByName[st.Name]
	if o == nil {
		return al.alterColumns(ctx, st, out) // which reports it, and knows IF EXISTS
	}
	// Other internal streams hold state that is read from their beginning.
	// The audit log is the only internal stream whose retention a superuser may choose.
	if st.Name != internaltable.Audit || al.catalog.Policy().Superuser(al.auth.Current(), tag) != nil {
		if err := al.auth.CheckNotInternal(ctx, st.Name); err != nil {
			return "", err
		}
	}
	if err := txn.HasOwnRecords(o, "ALTER STREAM "+syntax.Quoted(o.Topic)+" SET (...)"); err != nil {
		return "", err
	}
	if len(rest.Options) > 0 {
		_, err = al.alterColumns(ctx, rest, out)
	} else if err = al.tx.CommitBeforeDDL(ctx); err == nil {
		err = al.tx.EndDDL(tag, out)
	}
	if err == nil {
		_, err = al.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_AlterTopic{AlterTopic: &internalv1.AlterTopic{Name: st.Name, Set: settings}}})
	}
	if err == nil {
		err = warnWithoutArchive(al.catalog.Snapshot(), settings, out)
	}
	if err == nil && catalog.CompactsOnly(al.catalog.Snapshot().Streams[ids.StreamID(o.ID)]) {
		err = out.Notice("01000", "the retention of topic "+strconv.Quote(o.Name)+" has no effect while its cleanup.policy is compact; set it to compact,delete with kafka-configs")
	}
	return tag, err
}

// warnWithoutArchive sends a notice if a statement asks for tiered storage in a cluster that has no archive.
func warnWithoutArchive(c *catalogcache.Snapshot, configs map[string]string, out result.Output) error {
	if c.State.Archive != nil || configs[catalog.ConfigLocalRetention] == "" && configs[catalog.ConfigArchive] != "true" {
		return nil
	}
	return out.Notice("01000", "all records stay on the local disks until the cluster has an archive; set one with millrace cluster archive URL")
}
