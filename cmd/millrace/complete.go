package main

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/chzyer/readline"
	"github.com/rivo/uniseg"

	"github.com/millrace/millrace/client"
)

// keywords are those that people write often; the list needn't be whole.
const keywords = `ACKNOWLEDGE|ADD COLUMN|ALERT|ALERTS|ALTER|AND|AS|ASC|BETWEEN|BIGINT|BOOLEAN|BY|BYTEA|CANCEL|CASE|CAST|COALESCE|COMMIT|CONNECTION|CONNECTIONS|CONNECTOR|COUNT|CREATE|CROSS JOIN|CUMULATE|CURRENT_TIMESTAMP|DATE|
DASHBOARD|DASHBOARDS|DELETE FROM|DESC|DESCRIBE|DISTINCT|DOUBLE PRECISION|DROP|ELSE|END|EXCEPT|EXISTS|EXPLAIN|EXTRACT|FALSE|FILTER|FOR|FROM|FULL JOIN|GROUP BY|HAVING|HOP|IF|IN|INDEX|INDEXES|
INSERT INTO|INTERSECT|INTERVAL|INTO|IS|JOIN|JSONB|KEY|LEFT JOIN|LIKE|LIMIT|MATERIALIZED VIEW|METRIC|METRICS|NODES|NOT|NULL|NUMERIC|OFFSET|ON|OR|ORDER BY|OVER|PARTITION BY|PAUSE|PRIMARY KEY|PROBLEMS|QUEUE|QUEUES|RECEIVE|
RECEIVER|RECEIVERS|REDRIVE|REHEARSE|REPLACE|RESCHEDULE FROM|RESUME|RETURNING|RIGHT JOIN|ROLLBACK|RULES|SECRET|SECRETS|SELECT|SESSION|SET|SHOW|SILENCE|SILENCES|SINK|SINKS|SOURCES|STREAM|STREAMS|SUBSCRIBE TO|TABLE|TABLES|TEXT|THEN|TIMESTAMPTZ|TO|TRUE|TRUNCATE|TUMBLE|UNION|UPDATE|USING|
VALUES|VIEW|VIEWS|WATERMARK FOR|WHEN|WHERE|WINDOW|WITH`

// relationFollows are the words behind which only the name of a stream, table or view makes sense.
var relationFollows = []string{"from", "join", "into", "update", "describe", "to", "truncate", "table", "stream", "view", "alert", "silence"}

// otherNames list what isn't read by name, by the word behind which it stands.
var otherNames = map[string]string{"sink": "SHOW SINKS", "connection": "SHOW CONNECTIONS", "secret": "SHOW SECRETS"}

// completer completes names, keywords and backslash commands for the Tab key.
type completer struct {
	s   *shell
	ctx context.Context

	relations []string
	others    map[string][]string // sinks, connections and secrets, by the word behind which they stand
	columns   map[string][]string // of relations that were asked about
	asked     time.Time
}

const (
	namesStayFor   = 5 * time.Second
	namesWithin    = time.Second // a slow cluster must not hold up the keyboard
	mostCandidates = 200
	mostNames      = 10_000
	mostDescribed  = 100 // relations whose columns are kept
)

// Do implements readline.AutoCompleter: what may follow the cursor, and how many characters before it belong to that.
func (c *completer) Do(line []rune, pos int) (endings [][]rune, length int) {
	before := string(line[:pos])
	word := lastWord(before)
	if takesFile(before) {
		word = before[strings.LastIndexByte(before, ' ')+1:]
	}
	var found []string
	for _, candidate := range c.candidates(strings.TrimSuffix(before, word), word) {
		if len(candidate) >= len(word) && strings.EqualFold(candidate[:len(word)], word) && len(found) < mostCandidates {
			found = append(found, candidate)
		}
	}
	slices.Sort(found)
	found = slices.Compact(found)
	if len(found) > 1 && !fits(word, found, readline.GetScreenWidth()) {
		return nil, 0
	}
	for _, f := range found {
		ending := f[len(word):]
		if !strings.HasSuffix(f, string(filepath.Separator)) {
			ending += " "
		}
		endings = append(endings, []rune(ending))
	}
	return endings, utf8.RuneCountInString(word)
}

// fits tells whether the library can list candidates: it can't those that are wider than the screen, nor behind wide characters.
func fits(word string, found []string, width int) bool {
	for _, f := range found {
		if width > 0 && uniseg.StringWidth(f)+2 >= width {
			return false
		}
	}
	return uniseg.StringWidth(word) == utf8.RuneCountInString(word)
}

// lastWord is what is being typed.
func lastWord(before string) string {
	at := strings.LastIndexFunc(before, func(r rune) bool { return strings.ContainsRune(" \t(),;=<>+-*/|.'", r) })
	return before[at+1:]
}

// candidates returns all that could stand behind before. word is the beginning that is there.
func (c *completer) candidates(before, word string) []string {
	typed := c.s.typed
	if command := strings.TrimSpace(before + word); typed == "" && strings.HasPrefix(command, `\`) {
		switch name, _, argument := strings.Cut(strings.TrimLeft(before+word, " "), " "); {
		case !argument:
			return backslashNames()
		case takesFile(before):
			return files(word)
		case strings.HasPrefix(name, `\d`):
			return c.names()
		}
		return nil
	}
	if openIn(typed+before) != "" {
		return nil
	}
	tokens := client.Tokens(typed + before)
	last := ""
	if len(tokens) > 0 {
		last = strings.ToLower(tokens[len(tokens)-1])
	}
	switch {
	case otherNames[last] != "":
		if c.names(); c.others[last] == nil {
			c.others[last] = c.firstColumn(otherNames[last])
		}
		return c.others[last]
	case slices.Contains(relationFollows, last):
		return c.names()
	case last == "." && len(tokens) > 1:
		return c.columnsOf(c.aliased(tokens, tokens[len(tokens)-2]))
	case word == "":
		return nil
	}
	out := c.names()
	for _, t := range tokens {
		if name, ok := identifier(t); ok && slices.Contains(c.relations, quoteName(name)) {
			out = append(out, c.columnsOf(quoteName(name))...)
		}
	}
	for k := range strings.SplitSeq(strings.ReplaceAll(keywords, "\n", ""), "|") {
		if word == strings.ToLower(word) {
			k = strings.ToLower(k)
		}
		out = append(out, k)
	}
	return out
}

func takesFile(line string) bool {
	name, _, found := strings.Cut(strings.TrimLeft(line, " "), " ")
	return found && slices.Contains([]string{`\i`, `\ir`, `\include`, `\e`, `\edit`}, name)
}

func backslashNames() (out []string) {
	for _, b := range backslashCommands() {
		if b.help != "" {
			out = append(out, `\`+b.names[0])
		}
	}
	return out
}

// files returns the files and folders that a path may become.
func files(path string) []string {
	folder, _ := filepath.Split(path)
	entries, err := os.ReadDir(orText(folder, "."))
	if err != nil {
		return nil
	}
	var out []string
	for _, e := range entries {
		if e.IsDir() {
			out = append(out, folder+e.Name()+string(filepath.Separator))
		} else {
			out = append(out, folder+e.Name())
		}
	}
	return out
}

// names returns the streams, tables, views and alerts. What isn't told within a moment isn't completed.
func (c *completer) names() []string {
	if time.Since(c.asked) < namesStayFor {
		return slices.Clone(c.relations)
	}
	c.relations, c.columns, c.others = nil, map[string][]string{}, map[string][]string{}
	for _, what := range []string{"SHOW STREAMS", "SHOW TABLES", "SHOW VIEWS", "SHOW ALERTS"} {
		c.relations = append(c.relations, c.firstColumn(what)...)
	}
	c.asked = time.Now()
	return slices.Clone(c.relations)
}

func (c *completer) columnsOf(relation string) []string {
	if c.columns[relation] == nil && c.columns != nil && len(c.columns) < mostDescribed {
		c.columns[relation] = c.firstColumn("DESCRIBE " + quoteName(relation))
	}
	return c.columns[relation]
}

// firstColumn returns the names that a statement lists, as they are written in SQL.
func (c *completer) firstColumn(statement string) (out []string) {
	ctx, cancel := context.WithTimeout(c.ctx, namesWithin)
	defer cancel()
	rows, err := c.s.c.Query(ctx, statement)
	if err != nil {
		return nil
	}
	defer rows.Close()
	for rows.Next() && len(out) < mostNames {
		out = append(out, quoteName(string(rows.Values()[0].Bytes)))
	}
	return out
}

// quoteName writes a name as SQL has it.
func quoteName(name string) string {
	if plain, ok := identifier(name); ok && plain == name || strings.HasPrefix(name, `"`) {
		return name
	}
	return `"` + strings.ReplaceAll(name, `"`, `""`) + `"`
}

// aliased returns the relation that a statement calls by a name: FROM relation [AS] name.
func (c *completer) aliased(tokens []string, name string) string {
	names := c.names()
	for i, t := range tokens {
		if i > 0 && strings.EqualFold(t, name) && !slices.Contains(names, t) {
			before := tokens[i-1]
			if strings.EqualFold(before, "as") && i > 1 {
				before = tokens[i-2]
			}
			if slices.Contains(names, before) {
				return before
			}
		}
	}
	return name
}
