SELECT * FROM guarded;
SELECT * FROM flat;
SELECT * FROM counted;
SELECT * FROM preceding_rows;
SELECT * FROM added_rows;
SELECT n, count(*) FROM sealed GROUP BY n;
