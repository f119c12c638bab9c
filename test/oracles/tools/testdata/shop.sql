CREATE SCHEMA depot;
CREATE TYPE depot.size AS ENUM ('s', 'm', 'l');
CREATE DOMAIN depot.label AS TEXT;
CREATE DOMAIN depot.stock AS INTEGER CHECK (VALUE >= 0);
CREATE TABLE items (
    id INTEGER PRIMARY KEY, name VARCHAR(20) NOT NULL UNIQUE, size depot.size, sizes depot.size[], label depot.label, stock depot.stock,
    price NUMERIC(8, 2), weight REAL, ratio DOUBLE PRECISION, active BOOLEAN, tags TEXT[], bins INTEGER[], spec JSON, extras JSONB, code UUID,
    photo BYTEA, since DATE, opens TIME, seen TIMESTAMP, changed TIMESTAMPTZ, lead INTERVAL);
INSERT INTO items VALUES (1, 'tea', 's', '{s,l}', 'grün', 5, 2.50, 0.25, 0.1, true, '{a,NULL}', '{1,2}', '{"a": 1}', '{"b": [2]}',
    '00112233-4455-6677-8899-aabbccddeeff', '\x00ff', '2025-01-31', '09:30', '2025-01-31 10:00:00.5', '2025-01-31 10:00+00', '1 day 2 hours');
INSERT INTO items (id, name, changed) VALUES (2, 'ink', '2025-01-01 00:00+00');
CREATE TABLE sales (nr BIGINT, item INTEGER, region TEXT, units SMALLINT, day DATE);
INSERT INTO sales VALUES (1, 1, 'north', 3, '2025-03-01'), (2, 1, 'south', 4, '2025-03-02'), (3, 2, NULL, 1, '2025-03-02'), (4, 2, 'north', 2, '2025-04-01');
CREATE VIEW plain AS SELECT item, sum(units) AS units, max(item) + 1 AS next FROM sales GROUP BY item;
CREATE VIEW specs AS SELECT id, spec, size, weight * weight AS square FROM items;
CREATE MATERIALIZED VIEW live AS SELECT item, sum(units) AS units, count(*) AS n, min(units) AS least FROM sales GROUP BY item;
CREATE MATERIALIZED VIEW above AS SELECT item, units, spec FROM live JOIN items ON id = item;
CREATE TABLE frozen AS SELECT * FROM above;
CREATE TABLE grouped AS SELECT region, sum(units) AS units FROM sales GROUP BY region;
