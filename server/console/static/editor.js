// The SQL editor: CodeMirror with Millrace's dialect, completion and error marks. worksheet.js connects it to the page.
"use strict";
{
  const cm = CodeMirror;

  // The keywords that completion offers. Each of their words is highlighted.
  const phrases = `SELECT, DISTINCT, DISTINCT ON, FROM, WHERE, GROUP BY, HAVING, ORDER BY, ASC, DESC, NULLS FIRST, NULLS LAST, LIMIT, OFFSET, AS, WITH,
    RECURSIVE, UNION, UNION ALL, INTERSECT, EXCEPT, JOIN, INNER JOIN, LEFT JOIN, RIGHT JOIN, FULL JOIN, CROSS JOIN, ASOF JOIN, LATERAL, ON, USING,
    AND, OR, NOT, IN, IS NULL, IS NOT NULL, BETWEEN, LIKE, ILIKE, EXISTS, ANY, CASE, WHEN, THEN, ELSE, END, CAST, TRUE, FALSE, NULL, INTERVAL,
    OVER, PARTITION BY, FILTER, WITHIN GROUP, ROWS BETWEEN, UNBOUNDED PRECEDING, FOLLOWING, CURRENT ROW, TUMBLE, HOP, MATCH_RECOGNIZE, MEASURES,
    PATTERN, DEFINE, FOR SYSTEM_TIME AS OF, EMIT FINAL, WATERMARK FOR, INSERT INTO, VALUES, ON CONFLICT, DO NOTHING, DO UPDATE, RETURNING, UPDATE,
    SET, DELETE FROM, MERGE INTO, TRUNCATE, BEGIN, COMMIT, ROLLBACK, CREATE, ALTER, DROP, OR REPLACE, IF EXISTS, IF NOT EXISTS, CASCADE, STREAM,
    TABLE, VIEW, MATERIALIZED VIEW, INDEX, SCHEMA, SEQUENCE, FUNCTION, RETURNS, SINK, CONNECTION, SECRET, ALERT, RECEIVER, SILENCE, DASHBOARD, ROLE,
    GRANT, REVOKE, ADD COLUMN, RENAME TO, PRIMARY KEY, UNIQUE, REFERENCES, CHECK, DEFAULT, SUBSCRIBE TO, EXPLAIN, REHEARSE, DESCRIBE, VERIFY, PAUSE, RESUME,
    TRACE, VERIFY VIEW, AS OF TICK, SHOW, STREAMS, TABLES, VIEWS, SOURCES, SINKS, CONNECTIONS, ALERTS, RECEIVERS, NODES, PROBLEMS, GROUPS, TOPICS, ROLES, GRANTS`.split(/,\s+/);
  const types = `BIGINT, INTEGER, INT, SMALLINT, NUMERIC, DOUBLE PRECISION, REAL, BOOLEAN, TEXT, VARCHAR, BYTEA, DATE, TIME, TIMESTAMP, TIMESTAMPTZ,
    JSONB, UUID, INET, GEOMETRY`.split(/,\s+/);

  const dialect = cm.SQLDialect.define({
    keywords: phrases.join(" ").toLowerCase(), types: types.join(" ").toLowerCase(),
    charSetCasts: true, doubleDollarQuotedStrings: true, operatorChars: "+-*/<>=~!@#%^&|?", specialVar: "",
  });

  // --- Tokens

  const tokenPattern = /(?<skipped>--.*|\/\*[^]*?(?:\*\/|$)|'[^']*'?|\d[\w.]*)|"(?<quoted>(?:[^"]|"")*)"?|(?<word>[\p{L}_][\p{L}\p{N}_$]*)|\S/gu;

  // tokenize splits a text. An identifier or keyword has a name, which is folded to lower case unless it is quoted.
  function* tokenize(text) {
    for (const m of text.matchAll(tokenPattern)) {
      const { skipped, quoted, word } = m.groups;
      const name = quoted?.replaceAll('""', '"') ?? word?.replace(/[A-Z]/g, (c) => c.toLowerCase());
      yield { from: m.index, to: m.index + m[0].length, text: m[0], name, quoted: quoted !== undefined, skipped: skipped !== undefined };
    }
  }

  // statementAt returns the tokens of the statement that contains a position.
  function statementAt(text, position) {
    let tokens = [];
    for (const token of tokenize(text)) {
      if (token.text !== ";") tokens.push(token);
      else if (token.from >= position) break;
      else tokens = [];
    }
    return tokens;
  }

  // --- Completion

  const beforeRelation = new Set(["from", "join", "into", "update", "to", "describe", "truncate", "table", "stream", "view", "alert", "trace"]);
  const keywords = [
    ...phrases.map((label) => ({ label, type: "keyword", boost: label === "SELECT" || label === "FROM" || label === "WHERE" ? 1 : -1 })),
    ...types.map((label) => ({ label, type: "type", detail: "type", boost: -2 })),
  ];

  // mentioned returns the relations that a statement names, by the names and aliases that can qualify their columns.
  function mentioned(tokens, relations) {
    const byName = new Map(relations.map((r) => [`${r.schema || "public"}\0${r.name}`, r])), found = new Map();
    tokens.forEach((token, i) => {
      const qualified = tokens[i - 1]?.text === ".", before = tokens[i - (qualified ? 3 : 1)];
      const relation = byName.get(`${qualified ? tokens[i - 2]?.name : "public"}\0${token.name}`);
      if (!relation || !(beforeRelation.has(before?.name) || before?.text === "," || before?.text === "(")) return;
      found.set(relation.name, relation);
      const alias = tokens[i + (tokens[i + 1]?.name === "as" ? 2 : 1)]?.name;
      if (alias) found.set(alias, relation);
    });
    return found;
  }

  function functionOption({ name, signature, description }) {
    return {
      label: name, type: "function", detail: "function", boost: -3,
      info() {
        const box = document.createElement("div");
        box.appendChild(document.createElement("pre")).textContent = signature;
        box.append(description);
        return box;
      },
    };
  }

  // complete returns the options at the cursor: relations after FROM and similar words, the members of a qualifier after a dot, and otherwise
  // the columns of the statement's relations, followed by keywords and functions.
  function complete({ state, pos, explicit }, { relations, functions }) {
    const all = statementAt(state.doc.toString(), pos), current = all.find((t) => t.from < pos && pos <= t.to);
    if (current?.skipped) return null;
    const typing = current?.name !== undefined, start = typing ? current.from : pos, quoted = typing && current.quoted;
    const tokens = all.filter((t) => !t.skipped), [previous, qualifier] = tokens.filter((t) => t.to <= start).reverse();
    if (!typing && !explicit && current?.text !== ".") return null;
    if (quoted && pos === current.to && current.text.length > 1 && current.text.endsWith('"')) return null;

    const option = (label, sql, rest) => ({ label, apply: quoted ? label.replaceAll('"', '""') : sql, ...rest });
    const columnsOf = (list) => list.flatMap((r) => r.columns.map((c) => option(c.name, c.sql, { type: "property", detail: c.type, boost: 5 })));
    const relationOptions = (boost) => relations.filter((r) => !quoted || !r.schema)
      .map((r) => option(r.schema ? `${r.schema}.${r.name}` : r.name, r.sql, { type: "class", detail: r.kind, boost }));
    const named = mentioned(tokens, relations);

    let options;
    if (previous?.text === ".") {
      const relation = named.get(qualifier?.name) ?? relations.find((r) => r.name === qualifier?.name);
      options = relation ? columnsOf([relation]) : relations.filter((r) => (r.schema || "public") === qualifier?.name)
        .map((r) => option(r.name, r.sql.slice(r.schema ? [...tokenize(r.sql)][2].from : 0), { type: "class", detail: r.kind }));
    } else if (beforeRelation.has(previous?.name) && !previous.quoted) {
      options = [...relationOptions(5), ...(typing && !quoted ? keywords : [])];
    } else {
      // Until the statement names a relation, any column may be meant.
      const columns = previous ? columnsOf(named.size ? [...new Set(named.values())] : relations) : [];
      options = [...new Map(columns.map((c) => [c.label, c])).values(), ...(previous ? relationOptions(-2) : [])];
      if (!quoted) options = options.concat(keywords, previous ? functions.map(functionOption) : []);
    }
    return { from: quoted ? start + 1 : start, options, validFor: quoted ? /^[^"]*$/ : /^[\p{L}\p{N}_$]*$/u };
  }

  // --- Errors

  // rangeOf converts the server's position, which counts code points, to a range in the editor, which counts UTF-16 units.
  // Without a length, the range is the token at that position, or the last token if the text ends before it.
  function rangeOf(text, char, length) {
    const points = [...text], from = points.slice(0, char).join("").length;
    if (length) return { from, to: from + points.slice(char, char + length).join("").length };
    let range = { from: 0, to: 0 };
    for (const token of tokenize(text)) {
      range = { from: token.from, to: token.to };
      if (token.to > from) break;
    }
    return range;
  }

  // sqlEditor returns an editor for a text. The vocabulary is a promise of the server's list of relations and functions.
  window.millrace.sqlEditor = ({ text, nonce, vocabulary, onRun, onChange }) => {
    const view = new cm.EditorView({
      doc: text,
      extensions: [
        cm.EditorView.cspNonce.of(nonce),
        cm.keymap.of([
          ...["Ctrl-Enter", "Mod-Enter"].map((key) => ({ key, run: () => (onRun(), true) })),
          { key: "Tab", run: cm.acceptCompletion }, // without a completion list, Tab leaves the editor
          ...cm.closeBracketsKeymap, ...cm.defaultKeymap, ...cm.historyKeymap,
        ]),
        dialect, cm.syntaxHighlighting(cm.classHighlighter), cm.lineNumbers(), cm.highlightSpecialChars(), cm.bracketMatching(),
        cm.closeBrackets(), cm.history(), cm.placeholder("SELECT * FROM ..."), cm.EditorView.lineWrapping,
        cm.autocompletion({ icons: false, override: [async (context) => complete(context, await vocabulary)] }),
        cm.EditorView.contentAttributes.of({ "aria-label": "Statements", "aria-keyshortcuts": "Control+Enter", tabindex: "0" }),
        cm.EditorView.updateListener.of((update) => update.docChanged && onChange()),
      ],
    });
    const currentText = () => view.state.doc.toString();
    return {
      element: view.dom,
      text: currentText,
      cursor: () => view.state.selection.main.head,
      rangeOf: (char, length) => rangeOf(currentText(), char, length),
      focus: () => view.focus(),
      select({ from, to }) {
        view.dispatch({ selection: { anchor: from, head: to }, scrollIntoView: true });
        view.focus();
      },
      replace(insert) {
        view.dispatch({ changes: { from: 0, to: view.state.doc.length, insert } });
        view.focus();
      },
      insert(word) {
        const { from } = view.state.selection.main, joins = /[\p{L}\p{N}_",*]/u.test(view.state.sliceDoc(Math.max(0, from - 1), from));
        view.dispatch(view.state.replaceSelection(joins ? " " + word : word), { scrollIntoView: true });
        view.focus();
      },
      // mark underlines one error, given as {from, to, message}, or removes the mark.
      mark: (error) => view.dispatch(cm.setDiagnostics(view.state, error ? [{ ...error, severity: "error" }] : [])),
    };
  };
}
