package spatial

import "testing"

func TestVectorDistances(t *testing.T) {
	db := startMillrace(t)
	db.rows("CREATE TABLE items (id int PRIMARY KEY, v real[]); INSERT INTO items VALUES (1, '{3,4}'), (2, '{-4,3}'), (3, '{0,0}'), (4, NULL), (5, '{6,8}')")
	db.rows("CREATE MATERIALIZED VIEW nearest AS SELECT id FROM items ORDER BY v <-> '[6,8]' LIMIT 2")
	db.expect("SELECT v <-> ARRAY[3, 4], v <=> '{3,4}', v <#> '[3,4]' FROM items WHERE id <> 2 ORDER BY id", "0|0|-25; 5|NaN|-0; NULL|NULL|NULL; 5|0|-50")
	db.expect("SELECT cosine_distance(v, ARRAY[3, 4]), cosine_distance(v, ARRAY[8, -6]) FROM items WHERE id = 2", "1|2")
	db.rows("DELETE FROM items WHERE id = 1")
	db.await("SELECT id FROM nearest ORDER BY id", "3; 5")
	for operand, code := range map[string]string{"{1}": "22000", "{}": "22000", "{{1},{2}}": "22000", "{1,NaN}": "22000", "{1,1e300}": "22000", "{1,NULL}": "22004"} {
		db.expect("SELECT ARRAY[1, 2] <-> '"+operand+"'::float8[]", "ERROR "+code)
	}
}
