package joins

import (
	"github.com/millrace/millrace/test/kit/process"
)

const (
	starColumns = "SELECT facts.id, amount, customers.name AS customer, products.name AS product, stores.name AS store, days.name AS day "
	starQuery   = starColumns + "FROM facts JOIN customers ON customers.id = c JOIN products ON products.id = p JOIN stores ON stores.id = s JOIN days ON days.id = d"
	lookupQuery = "SELECT e.id, a.name FROM events e JOIN accounts a ON a.id = e.account"
)

// createStar creates four dimensions, and the facts as a TABLE or a STREAM.
func createStar(n *process.Node, kind string, facts int) {
	for name, rows := range map[string]int{"customers": facts / 30, "products": facts / 300, "stores": 100, "days": 365} {
		n.SQL("CREATE TABLE %s (id BIGINT PRIMARY KEY, name TEXT, region BIGINT); "+
			"INSERT INTO %[1]s SELECT i, '%[1]s ' || i, i %% 50 FROM generate_series(0, %d) i", name, rows-1)
	}
	n.SQL("CREATE %s facts (id BIGINT %s, c BIGINT, p BIGINT, s BIGINT, d BIGINT, amount BIGINT) %s", kind,
		map[string]string{"TABLE": "PRIMARY KEY"}[kind], map[string]string{"STREAM": "WITH (key = 'id')"}[kind])
	n.SQL("INSERT INTO facts SELECT i, i * 7919 %% 1000003 %% %d, i * 104729 %% 999983 %% %d, i * 31 %% 10007 %% 100, i %% 365, i %% 997 "+
		"FROM generate_series(1::bigint, %d) i", facts/30, facts/300, facts)
}

func filteredStar(from string) string {
	return starColumns + "FROM " + from + " WHERE customers.id = c AND products.id = p AND stores.id = s AND days.id = d AND stores.region = 3"
}

// createLookup creates a table, and 1,000 records that refer to it.
func createLookup(n *process.Node, rows int) {
	n.SQL("CREATE TABLE accounts (id BIGINT PRIMARY KEY, name TEXT); CREATE STREAM events (id BIGINT, account BIGINT)")
	n.SQL("INSERT INTO accounts SELECT i, md5(i::text) FROM generate_series(1, %d) i", rows)
	n.SQL("INSERT INTO events SELECT i, i * %d FROM generate_series(1, 1000) i", rows/1000)
}
