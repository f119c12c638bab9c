package convert

import (
	"strings"

	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/sql/syntax"
)

// Flink's older SQL has windows in GROUP BY: SELECT TUMBLE_START(t, INTERVAL '1' HOUR), count(*) FROM x GROUP BY TUMBLE(t, INTERVAL '1' HOUR). That
// is GROUP BY window_start, window_end FROM TUMBLE(x, t, INTERVAL '1 hour').

// groupWindow moves a window from GROUP BY to FROM.
func (c *converter) groupWindow(s *syntax.Select) error {
	for i, g := range s.GroupBy {
		w, ok := g.Expr.(*syntax.Call)
		if !ok || syntax.WindowUsage[w.Name] == "" {
			continue
		}
		if len(s.From) != 1 || s.From[0].Kind == syntax.FromJoin {
			return c.src.Unsupported(w.Pos(), "use a subquery in FROM, or write "+syntax.WindowUsage[w.Name][len("write "):]+" in FROM", "a window in GROUP BY is supported only when FROM has a single relation")
		}
		in := s.From[0]
		s.From[0] = &syntax.FromItem{At: w.At, Kind: syntax.FromWindow, Name: w.Name, NameAt: w.Pos(), Input: in, Args: w.Args, Alias: syntax.TableName(in), Grouped: true}
		s.GroupBy[i].Expr = &syntax.ColumnRef{At: w.At, Name: "window_start"}
		s.GroupBy = append(s.GroupBy, syntax.GroupItem{At: w.At, Expr: &syntax.ColumnRef{At: w.At, Name: "window_end"}})
		return nil
	}
	return nil
}

// windowFormals are the names that Flink gives the arguments of windows.
var windowFormals = map[string][]string{
	"tumble": {"data", "timecol", "size"}, "hop": {"data", "timecol", "slide", "size"}, "cumulate": {"data", "timecol", "step", "size"},
	"session": {"data", "timecol", "gap"},
}

// windowArguments puts arguments like size => INTERVAL '1 hour' where they belong.
func (c *converter) windowArguments(name string, args []*pgquery.Node) ([]*pgquery.Node, error) {
	if len(args) == 0 || args[0].GetNamedArgExpr() == nil {
		return args, nil
	}
	var out []*pgquery.Node
	for _, formal := range windowFormals[name] {
		for _, a := range args {
			if n := a.GetNamedArgExpr(); n.GetName() == formal {
				out = append(out, n.Arg)
			}
		}
	}
	if len(out) != len(args) || len(out) != len(windowFormals[name]) {
		return nil, c.src.Fail(c.at(args[0].GetNamedArgExpr().Location), syntax.StateSyntax, syntax.WindowUsage[name], "invalid arguments for %s", strings.ToUpper(name))
	}
	return out, nil
}

// windowBoundOf maps Flink's TUMBLE_START etc. to window_start and window_end.
var windowBoundOf = map[string]string{
	"tumble_start": "window_start", "hop_start": "window_start", "session_start": "window_start",
	"tumble_end": "window_end", "hop_end": "window_end", "session_end": "window_end",
}
